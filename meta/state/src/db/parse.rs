//! Parses the fields of commands, once, and makes the ids and short texts that rows store.

use std::time::Duration;

use proto::limits::GRANT_MS;
use proto::{CommandId, ErrorCode, ExtentId, Timestamp, wire};

use crate::db::error::{Result, invalid, refuse};

const GRANT: Duration = Duration::from_millis(GRANT_MS);

/// Largest cluster time. Ids have 48 bits for it.
pub(crate) const TIME_MS_MAX: u64 = (1 << 48) - 1;

/// Whether a grant, or the life of a command, that began at `began` is over.
pub(crate) fn is_over(began: Timestamp, now: Timestamp) -> bool {
    began.after(GRANT) < now
}

/// Whether an id is further ahead of cluster time than a leader's clock can be wrong. Such ids would never expire.
pub(crate) fn is_far_ahead(began: Timestamp, now: Timestamp) -> bool {
    now.after(GRANT) < began
}

/// Parses the id of a command.
pub(crate) fn command_id(bytes: &[u8]) -> Result<CommandId> {
    let id = CommandId::from_wire(bytes)?;
    if id == CommandId(0) {
        return Err(invalid("the command id is 0; make one from cluster time and random bits"));
    }
    Ok(id)
}

/// Checks that a command with this id is still accepted.
pub(crate) fn check_age(id: CommandId, now: Timestamp) -> Result<()> {
    if is_over(id.made(), now) {
        let sentence = format!(
            "the command was made at {}, more than {} minutes before cluster time {now}; whether it was carried \
             out can no longer be told: look at the result, then send a new command",
            id.made(),
            GRANT_MS / 60_000
        );
        return Err(refuse(ErrorCode::CommandExpired, sentence));
    }
    if is_far_ahead(id.made(), now) {
        let sentence =
            format!("the command id is of {}, far ahead of cluster time {now}: use cluster time", id.made());
        return Err(invalid(sentence));
    }
    Ok(())
}

/// Parses the id of an extent, whose grant must not be over.
pub(crate) fn granted_extent(bytes: &[u8], now: Timestamp) -> Result<ExtentId> {
    let id = ExtentId::from_wire(bytes)?;
    let granted = id.granted();
    if id == ExtentId(0) {
        return Err(invalid("an extent has the id 0; make one from the grant and random bits"));
    }
    if is_over(granted, now) {
        let sentence = format!(
            "the grant of extent {id} began at {granted} and is over at cluster time {now}: put the object again"
        );
        return Err(refuse(ErrorCode::CommandExpired, sentence));
    }
    if is_far_ahead(granted, now) {
        let sentence = format!("the grant of extent {id} is of {granted}, far ahead of cluster time {now}");
        return Err(invalid(sentence));
    }
    Ok(id)
}

/// Checks the condition of a put or delete against the version that exists.
pub(crate) fn check_precondition(
    precondition: Option<&wire::Precondition>,
    found: Option<u64>,
) -> Result<()> {
    use wire::precondition::Condition;
    let Some(precondition) = precondition else { return Ok(()) };
    let (holds, wanted) = match &precondition.condition {
        Some(Condition::IfAbsent(true)) => (found.is_none(), "no object".to_owned()),
        Some(Condition::IfVersion(version)) if *version > 0 => {
            (found == Some(*version), format!("version {version}"))
        }
        Some(Condition::IfAbsent(false) | Condition::IfVersion(_)) | None => {
            return Err(invalid(
                "the precondition says nothing: set if_absent to true, if_version to a version, or leave it out",
            ));
        }
    };
    if holds {
        return Ok(());
    }
    let found = found.map_or("no object".to_owned(), |version| format!("version {version}"));
    Err(refuse(
        ErrorCode::PreconditionFailed,
        format!("expected {wanted} under the key, found {found}: read it again, then decide"),
    ))
}

/// The first `bytes_max` bytes of a text, without a part of a character at the end.
pub fn shortened(text: &str, bytes_max: usize) -> String {
    let mut end = text.len().min(bytes_max);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    text.get(..end).unwrap_or_default().to_owned()
}

/// An id from a counter that begins at 1, and the counter after it.
pub(crate) fn next_id(counter: u32, of: &str) -> Result<(u32, u32)> {
    let id = counter.max(1);
    let next = id.checked_add(1).ok_or_else(|| invalid(format!("the ids of {of} are used up")))?;
    Ok((id, next))
}
