//! Concurrent commits and deletes share an append, and from level 3 on an entry of the log.

use env::{DaemonEnv, Rounds};
use futures_util::StreamExt;
use openraft::errors::{ClientWriteError, Fatal, RaftError};
use proto::{Failure, Level, wire};

use super::{RaftNode, checked_size};
use crate::raft::core::Core;
use crate::raft::types::{Proposal, TypeConfig};

/// The most commands of one entry. The lag of a follower is counted in entries, so they must not differ too much.
const ENTRY_COMMANDS_MAX: usize = 16;
/// Commands share an entry only up to this many bytes.
const ENTRY_BYTES_MAX: usize = 128 << 10;

/// A command with its encoded length.
type Measured = (wire::Command, usize);
type Written = Result<wire::Outcome, RaftError<TypeConfig, ClientWriteError<TypeConfig>>>;
/// The rounds in which commands are appended.
pub(super) type Appends = Rounds<Measured, Written>;

impl<E: DaemonEnv> RaftNode<E> {
    /// Like [`propose`](Self::propose), but concurrent commands share one flush and one message to each follower.
    /// Later proposals may overtake the command, and [`settle`](Self::settle) does not wait for it.
    pub(crate) async fn propose_shared(&self, command: wire::Command) -> Result<wire::Outcome, Failure> {
        let bytes = checked_size(&command)?;
        let written = self.appends.join(&self.env, (command, bytes), &self.core, append).await;
        written.unwrap_or(Err(RaftError::Fatal(Fatal::Stopped))).map_err(|error| self.write_failed(error))
    }
}

/// Returns the results in the order of the commands. The last ones are missing if the server stops.
async fn append<E: DaemonEnv>(core: Core<E>, commands: Vec<Measured>) -> Vec<Written> {
    let (proposals, counts): (Vec<_>, Vec<_>) =
        entries(commands).iter().map(|first| (Proposal::new(first), 1 + first.following.len())).unzip();
    // The stream of results needs the host's clock, too, when openraft stops.
    let writing = core.ask(|raft| async move {
        match raft.client_write_many(proposals, openraft::raft::WriteOption::default()).await {
            Ok(results) => results.collect().await,
            Err(fatal) => vec![Err(fatal)],
        }
    });
    let results = writing.await;
    let of_entry = results.into_iter().zip(counts).flat_map(|(result, count)| match result {
        Ok(Ok(written)) => written.response.0.into_iter().map(Ok).collect(),
        Ok(Err(error)) => vec![Err(RaftError::APIError(error)); count],
        Err(fatal) => vec![Err(RaftError::Fatal(fatal)); count],
    });
    of_entry.collect()
}

/// Puts consecutive commands together. Older servers read only the level of an entry's first command, so all must have that level.
fn entries(commands: Vec<Measured>) -> Vec<wire::Command> {
    let (mut entries, mut entry_bytes) = (Vec::<wire::Command>::new(), 0);
    for (command, bytes) in commands {
        entry_bytes += bytes;
        let has_room = |first: &&mut wire::Command| {
            first.level == command.level
                && Level::from_wire(first.level) >= Level::SHARED_ENTRIES
                && 1 + first.following.len() < ENTRY_COMMANDS_MAX
                && entry_bytes <= ENTRY_BYTES_MAX
        };
        if let Some(first) = entries.last_mut().filter(has_room) {
            first.following.push(wire::Command { software: String::new(), ..command });
        } else {
            entries.push(command);
            entry_bytes = bytes;
        }
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbered(levels_and_bytes: &[(u32, usize)]) -> Vec<wire::Command> {
        let command = |(proposed_ms, &(level, bytes))| {
            (wire::Command { proposed_ms, level, ..Default::default() }, bytes)
        };
        entries((1..).zip(levels_and_bytes).map(command).collect())
    }

    /// Entries keep the order of the commands, stay within their limits, and are not shared at a released level.
    #[test]
    fn commands_share_entries() {
        let counts = |commands: &[(u32, usize)]| {
            let entries = numbered(commands);
            let order =
                entries.iter().cloned().flat_map(wire::Command::into_commands).map(|it| it.proposed_ms);
            assert!(order.eq(1..=commands.len() as u64));
            entries.iter().map(|first| 1 + first.following.len()).collect::<Vec<_>>()
        };
        assert_eq!(counts(&[(3, 300); 35]), [16, 16, 3]);
        assert_eq!(counts(&[(3, 60_000), (3, 60_000), (3, 60_000), (3, 900_000), (3, 1)]), [2, 1, 1, 1]);
        assert_eq!(counts(&[0, 0, 2, 2, 3, 3, 2].map(|level| (level, 300))), [1, 1, 1, 1, 2, 1]);
    }

    /// The bytes of a shared entry never change.
    #[test]
    fn golden_entry() {
        let entry = Proposal::new(&numbered(&[(3, 4); 2])[0]);
        assert_eq!(proto::text::hex(&entry.0), "08011003c20c0408021003");
    }
}
