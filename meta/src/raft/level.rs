//! Log entries of newer software. A server that does not know everything in an entry must not take part.
//!
//! Such an entry should not enter the log before every server knows its level. A server that meets one nevertheless stops before
//! it changes anything. If it skipped the action, its state would differ from the state of the other servers, and it might become
//! the leader.

use std::fmt;

use bytes::Bytes;
use env::{StorageError, StorageErrorKind};
use proto::level::SOFTWARE;
use proto::prost::Message;
use proto::{Level, wire};

/// The level that a command needs; `index` is its place in the log.
///
/// # Errors
///
/// When this software does not know that level. `knows` is the newest level that it knows.
pub(crate) fn of_command(index: u64, command: &Bytes, knows: Level) -> Result<Level, StorageError> {
    head_of(index, command, knows).map(|head| Level::from_wire(head.level))
}

fn head_of(index: u64, command: &Bytes, knows: Level) -> Result<wire::CommandHead, StorageError> {
    let head = wire::CommandHead::decode(command.clone()).unwrap_or_default();
    let level = Level::from_wire(head.level);
    if level > knows { Err(unknown(index, format_args!("needs level {level}"), &head)) } else { Ok(head) }
}

/// Reads a whole command.
///
/// # Errors
///
/// When this software does not know everything in the command. `knows` is the newest level that it knows.
pub(crate) fn parse_command(index: u64, command: Bytes, knows: Level) -> Result<wire::Command, StorageError> {
    let head = head_of(index, &command, knows)?;
    let length = command.len();
    match wire::Command::decode(command) {
        Ok(read) if read.action.is_none() => Err(unknown(index, "has an unknown action", &head)),
        Ok(read) if !read.following.iter().all(may_follow) => {
            Err(unknown(index, "has an unknown following command", &head))
        }
        // Decoding drops unknown fields, so the command is shorter when it is encoded again.
        Ok(read) if read.encoded_len() != length => Err(unknown(index, "has unknown fields", &head)),
        Ok(read) => Ok(read),
        Err(error) => Err(unknown(index, format_args!("cannot be read ({error})"), &head)),
    }
}

/// Whether a command may follow another one in its entry. Such a command has no signatures.
pub(crate) fn may_follow(command: &wire::Command) -> bool {
    command.is_of_one_object() && command.following.is_empty()
}

fn unknown(index: u64, problem: impl fmt::Display, head: &wire::CommandHead) -> StorageError {
    let newer = if head.software.is_empty() { "a newer version" } else { &head.software };
    let sentence = format!(
        "entry {index} of the log {problem}, which {SOFTWARE} does not know: install {newer} or later on this metadata \
         server; nothing was changed"
    );
    StorageError::new(StorageErrorKind::Invalid, sentence)
}

#[cfg(test)]
mod tests {
    use proto::wire::command::Action;

    use super::*;

    fn encoded(command: &wire::Command) -> Bytes {
        command.encode_to_vec().into()
    }

    /// The bytes in front of an action never change. A command of the first level has no such bytes. Older servers can read both.
    #[test]
    fn golden_head() {
        let raise = Action::RaiseLevel(wire::RaiseLevel { level: 2 });
        let command = wire::Command {
            proposed_ms: 1,
            level: 2,
            software: "cadole 0.2.0".into(),
            action: Some(raise),
            ..Default::default()
        };
        let golden = b"\x08\x01\x10\x02\x1a\x0ccadole 0.2.0\xf2\x01\x02\x08\x02";
        assert_eq!(encoded(&command).escape_ascii().to_string(), golden.escape_ascii().to_string());
        let tick =
            wire::Command { proposed_ms: 1, action: Some(Action::Tick(wire::Tick {})), ..Default::default() };
        assert_eq!(&encoded(&tick)[..], b"\x08\x01\xaa\x01\x00");
    }

    /// A command of a newer level, with an unknown action or an unknown field, is refused with the version that knows it.
    #[test]
    fn what_is_unknown_is_refused() {
        let tick = wire::Command { action: Some(Action::Tick(wire::Tick {})), ..Default::default() };
        let parse = |bytes| parse_command(7, bytes, Level::NEWEST);
        assert_eq!(parse(encoded(&tick)).expect("known"), tick);
        let later = wire::Command {
            level: Level::NEWEST.number() + 1,
            software: "cadole 9.1.0".into(),
            ..tick.clone()
        };
        let refusal = parse(encoded(&later)).expect_err("a newer level").to_string();
        assert!(refusal.contains("entry 7") && refusal.contains("cadole 9.1.0"), "{refusal}");
        assert!(of_command(7, &encoded(&later), Level::NEWEST).is_err());
        // No message here has a field 900. The first command has it instead of the action, the second one in addition.
        let unknown_field = b"\xa2\x38\x01x";
        assert!(parse(Bytes::from_static(unknown_field)).is_err());
        assert!(parse([&encoded(&tick)[..], unknown_field].concat().into()).is_err());
        let delete =
            wire::Command { action: Some(Action::DeleteObject(Default::default())), ..Default::default() };
        let followed_by =
            |command: &wire::Command| wire::Command { following: vec![command.clone()], ..delete.clone() };
        assert!(parse(encoded(&followed_by(&delete))).is_ok());
        assert!(parse(encoded(&followed_by(&tick))).is_err());
        assert!(parse(encoded(&followed_by(&followed_by(&delete)))).is_err());
        assert!(parse(Bytes::new()).is_err());
        assert!(parse(Bytes::from_static(b"\xff")).is_err());
    }
}
