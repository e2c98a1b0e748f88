//! Counts the commands of shared entries towards the limits of the log.
//!
//! openraft takes snapshots and purges the log by the number of entries. With shared entries, the log would take up to 16 times
//! the space that operators have planned for. The count begins anew with each start, and with each snapshot from a leader.

use std::collections::VecDeque;

use env::{Clock, DaemonEnv};

use super::RaftNode;
use crate::options::RaftTimings;

/// A place in the log, with the number of commands up to it.
#[derive(Clone, Copy)]
struct Mark {
    index: u64,
    commands: u64,
}

/// The places at which snapshots were due, the oldest first.
#[derive(Default)]
pub(crate) struct Retention(VecDeque<Mark>);

impl Retention {
    /// If a snapshot is due, returns the last entry that may be purged, which is 0 for none.
    fn advance(&mut self, now: Mark, timings: &RaftTimings) -> Option<u64> {
        let Some(last) = self.0.back().copied().filter(|last| last.commands <= now.commands) else {
            self.0 = [now].into();
            return None;
        };
        if now.commands - last.commands < timings.snapshot_every_entries {
            return None;
        }
        let old = self.0.partition_point(|mark| now.commands - mark.commands >= timings.entries_kept);
        let purged = self.0.drain(..old).next_back().map_or(0, |mark| mark.index);
        self.0.push_back(now);
        let has_shared_entries = now.index.saturating_sub(last.index) < now.commands - last.commands;
        has_shared_entries.then_some(purged)
    }
}

impl<E: DaemonEnv> RaftNode<E> {
    /// Takes a snapshot and purges the log, if enough commands were applied. Every server calls this about once a second.
    pub(crate) async fn bound_log(&self, retention: &mut Retention, timings: &RaftTimings) {
        let now = {
            let live = self.replica().live();
            Mark { index: live.applied_index(), commands: live.commands }
        };
        let Some(purged) = retention.advance(now, timings) else { return };
        if self.peers.keep_log(self.id.0, purged, self.env.clock().now()) {
            return;
        }
        let triggered = self.core.ask(|raft| async move {
            if purged > 0 {
                // openraft keeps the entries that no snapshot has.
                raft.trigger().purge_log(purged).await?;
            }
            raft.trigger().snapshot().await
        });
        // An error says that this server is stopping.
        drop(triggered.await);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The log keeps the configured number of commands. Without shared entries, openraft decides alone.
    #[test]
    fn commands_count_as_entries() {
        let timings = RaftTimings { snapshot_every_entries: 100, entries_kept: 200, ..Default::default() };
        let mut retention = Retention::default();
        let marks = [(50, 0), (59, 90), (60, 100), (70, 200), (80, 300), (180, 400), (900, 0), (910, 100)];
        assert_eq!(
            marks.map(|(index, commands)| retention.advance(Mark { index, commands }, &timings)),
            [None, None, Some(0), Some(50), Some(60), None, None, Some(0)]
        );
    }
}
