//! Adds a metadata server, and waits while it receives the state, which may take longer than any call.

use std::time::Duration;

use client::{Admin, Error};
use proto::{MetaId, wire};

use super::output::{note, size};
use super::progress;

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The wait ends when the new server has not answered its leader for this long.
const SILENT_MS_MAX: u64 = 60_000;
/// The call is repeated when the new server has no more entries than this to apply.
const LAG_ENTRIES_MAX: u64 = 1_000;

/// Returns when the server is a voter.
///
/// # Errors
///
/// When the change is refused, or a server does not answer.
pub(crate) async fn add_member(admin: &Admin<os::Host>, id: MetaId, address: &str) -> Result<(), Error> {
    let add = || admin.add_member(id, address.to_owned());
    let late = match add().await {
        Err(late @ Error::Unavailable(_)) => late,
        result => return result,
    };
    let spinner = progress::spinner(&format!("meta-{id} catches up"));
    let mut is_told = false;
    loop {
        let Ok(status) = admin.status().await else { return Err(late) };
        let is_new =
            |status: &&wire::MemberStatus| status.member.as_ref().is_some_and(|member| member.id == id.0);
        let answers =
            |status: &&wire::MemberStatus| status.answered_ms_ago.is_some_and(|ago| ago < SILENT_MS_MAX);
        let Some(member) = status.members.iter().find(is_new).filter(answers) else { return Err(late) };
        let lag = status
            .applied_index
            .saturating_sub(member.matched_index.saturating_sub(member.unapplied_entries));
        if member.snapshot.is_none() && lag <= LAG_ENTRIES_MAX {
            spinner.finish_and_clear();
            return add().await;
        }
        if !std::mem::replace(&mut is_told, true) {
            let text = format!(
                "meta-{id} is receiving the state; if you interrupt this, repeat the command to make it a voter"
            );
            spinner.suspend(|| note(&text));
        }
        spinner.set_message(format!("meta-{id} {}", activity(member.snapshot, lag)));
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

fn activity(snapshot: Option<wire::SnapshotProgress>, lag: u64) -> String {
    match snapshot.map(|progress| (progress.bytes_sent, progress.bytes_total)) {
        None => format!("has {lag} log entries to apply"),
        Some((sent, 0)) => format!("has received {}", size(sent)),
        Some((sent, total)) if sent < total => format!("has received {} of {}", size(sent), size(total)),
        Some((_, total)) => format!("verifies {}", size(total)),
    }
}
