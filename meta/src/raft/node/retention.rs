//! The one policy for snapshots and for the purge of the log. openraft's own policy counts only entries, and is switched off.
//!
//! The log keeps the configured number of commands, as far as they fit its bytes. The bytes are measured in the store, so their
//! limit also holds for entries from before the start. Each such entry counts as one command.

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::Ordering;

use env::{Clock, DaemonEnv, Space, Spawn};
use openraft::async_runtime::watch::WatchReceiver;
use proto::{ErrorCode, Failure};

use super::RaftNode;
use crate::options::RaftTimings;
use crate::raft::peers::volumes::reserve_bytes;

/// The log has at most these bytes, and at most a sixteenth of its volume.
const LOG_BYTES_MAX: u64 = 2_000_000_000;
/// A follower accepts no entries while more committed bytes wait for `apply`, since openraft reads them all into memory.
const BACKLOG_BYTES_MAX: u64 = 64 << 20;
/// A backlog of up to this many entries is not measured.
const BACKLOG_ENTRIES_FREE: u64 = 32;
/// The log between two snapshots is measured in about this many spans.
const SPANS: u64 = 16;

/// Consecutive entries of the log, up to the index `last`.
#[derive(Clone, Copy, Debug, Default)]
struct Span {
    last: u64,
    commands: u64,
    bytes: u64,
}

impl Span {
    fn join(self, next: &Self) -> Self {
        Self { last: next.last, commands: self.commands + next.commands, bytes: self.bytes + next.bytes }
    }
}

/// One server's account of the applied entries in its log.
#[derive(Default)]
pub(crate) struct Retention {
    timings: RaftTimings,
    bytes_max: u64,
    /// The oldest first.
    spans: VecDeque<Span>,
    /// The replica's count of commands at the end of the last span.
    commands: u64,
    /// The last entry of the snapshot that the latest purge has followed.
    purged_for: u64,
    /// The last entry whose space has returned to the file system.
    reclaimed: u64,
    /// The most free space since the last snapshot.
    available_max: u64,
}

impl Retention {
    pub(crate) fn new(timings: RaftTimings) -> Self {
        Self { timings, bytes_max: LOG_BYTES_MAX, ..Self::default() }
    }

    fn fit(&mut self, volume: Space) {
        let usable = volume.available_bytes.saturating_add(self.after(0).bytes);
        self.bytes_max = LOG_BYTES_MAX.min(volume.capacity_bytes / 16).min(usable / 8);
        self.available_max = self.available_max.max(volume.available_bytes);
    }

    fn push(&mut self, span: Span) {
        let joined =
            self.spans.back().map(|last| last.join(&span)).filter(|joined| !self.fills(*joined, SPANS));
        if joined.is_some() {
            self.spans.pop_back();
        }
        self.spans.push_back(joined.unwrap_or(span));
    }

    /// The sum of the spans that end after an entry.
    fn after(&self, index: u64) -> Span {
        self.spans.iter().filter(|span| span.last > index).fold(Span::default(), Span::join)
    }

    /// Whether `count` such spans fill the interval between two snapshots.
    fn fills(&self, span: Span, count: u64) -> bool {
        span.commands * count >= self.timings.snapshot_every_entries
            || span.bytes * count > self.bytes_max / 4
    }

    /// The last entry that need not be kept; 0 for none. The rest leaves room for the entries until the next snapshot.
    fn last_unneeded(&self) -> u64 {
        let mut rest = self.after(0);
        let mut last = rest.last.saturating_sub(self.timings.entries_kept);
        for span in &self.spans {
            rest.commands -= span.commands;
            if rest.commands < self.timings.entries_kept && rest.bytes <= self.bytes_max / 2 {
                break;
            }
            rest.bytes -= span.bytes;
            last = last.max(span.last);
        }
        last
    }
}

impl<E: DaemonEnv> RaftNode<E> {
    /// Takes a snapshot and purges the log, if that is due. Every server calls this about once a second.
    ///
    /// A snapshot holds the files that compactions have replaced. So it is also renewed if `is_compacted`, or after a quarter of the
    /// free space has gone.
    pub(crate) async fn bound_log(&self, retention: &mut Retention, is_compacted: bool) -> io::Result<()> {
        let (purged, last_logged) = self.log.purged_and_last();
        if std::mem::replace(&mut retention.reclaimed, purged) < purged {
            self.log.reclaim(purged).await?;
        }
        let volume = self.volume().unwrap_or(Space { capacity_bytes: u64::MAX, available_bytes: u64::MAX });
        retention.fit(volume);
        self.measure_log(retention, purged, last_logged)?;

        let snapshot = self.core.metrics().borrow_watched().snapshot.map_or(0, |last| last.index);
        let bytes = retention.after(0).bytes;
        let is_too_long = bytes > retention.bytes_max;
        let purges = is_too_long || snapshot > retention.purged_for;
        let takes_snapshot = retention.fills(retention.after(snapshot), 1)
            || is_compacted
            || volume.available_bytes < retention.available_max / 4 * 3;
        let unneeded = retention.last_unneeded();
        let can_wait = bytes < volume.capacity_bytes / 4 && volume.available_bytes > reserve_bytes(volume);
        if !(purges || takes_snapshot)
            || can_wait && self.peers.catch_ups.need_log(unneeded, self.env.clock().now())
        {
            return Ok(());
        }
        // An error of a trigger says that this server is stopping.
        if purges {
            retention.purged_for = snapshot;
            let last = unneeded.min(snapshot);
            if last > purged {
                drop(self.core.ask(|raft| async move { raft.trigger().purge_log(last).await }).await);
            }
            if is_too_long {
                self.peers.withheld_to.fetch_max(last, Ordering::Relaxed);
            }
        }
        if takes_snapshot {
            retention.available_max = 0;
            drop(self.core.ask(|raft| async move { raft.trigger().snapshot().await }).await);
        }
        Ok(())
    }

    /// Forgets the purged entries, and adds those that were applied since the last call.
    fn measure_log(&self, retention: &mut Retention, purged: u64, last_logged: u64) -> io::Result<()> {
        let (applied, count) = {
            let live = self.replica().live();
            // A snapshot from the leader is ahead of the log until the log is purged. After a restore, it is ahead by trillions.
            (live.applied_index().min(last_logged), live.commands)
        };
        retention.spans.retain(|span| span.last > purged);
        let mut measured = retention.spans.back().map_or(purged, |span| span.last);
        let entries = applied.saturating_sub(measured);
        let commands = count.saturating_sub(std::mem::replace(&mut retention.commands, count)).max(entries);
        if entries == 0 {
            return Ok(());
        }
        self.env.spawn().compute(|| {
            while measured < applied {
                let last = applied.min(measured + entries.div_ceil(SPANS));
                let bytes = self.log.bytes_between(measured, last)?;
                retention.push(Span {
                    last,
                    commands: (commands * (last - measured)).div_ceil(entries),
                    bytes,
                });
                measured = last;
            }
            Ok(())
        })
    }

    /// Refuses further entries while this follower is far behind with `apply`. It can purge only entries that it has applied.
    pub(super) fn check_backlog(&self) -> Result<(), Failure> {
        let applied = self.applied_index();
        let committed = self.log.committed_index();
        if committed <= applied + BACKLOG_ENTRIES_FREE {
            return Ok(());
        }
        let bytes_max =
            BACKLOG_BYTES_MAX.min(self.volume().map_or(u64::MAX, |volume| volume.capacity_bytes / 16));
        // `apply` meets an error of the store, too, and ends the server.
        if self.log.bytes_between(applied, committed).is_ok_and(|bytes| bytes > bytes_max) {
            return Err(Failure::new(
                ErrorCode::Unavailable,
                "this metadata server has to apply its log first",
            ));
        }
        Ok(())
    }

    /// The file system with the stores of this server, if it is known.
    pub(crate) fn volume(&self) -> Option<Space> {
        self.peers.volumes.space_of(self.id.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 100 entries, each with these commands and bytes, on a volume of 64 000 bytes.
    fn log_of(commands: u64, bytes: u64) -> Retention {
        let mut retention = Retention::new(RaftTimings {
            snapshot_every_entries: 100,
            entries_kept: 200,
            ..Default::default()
        });
        retention.fit(Space { capacity_bytes: 64_000, available_bytes: 40_000 });
        (1..=100).for_each(|last| retention.push(Span { last, commands, bytes }));
        retention
    }

    /// The stricter of both limits decides how many entries are kept, and how many lie between two snapshots.
    #[test]
    fn commands_and_bytes_bound_the_log() {
        for (commands, bytes, kept, between) in
            [(10, 1, 20, 10), (1, 200, 10, 6), (50, 200, 4, 2), (1, 9_000, 0, 1)]
        {
            let log = log_of(commands, bytes);
            assert_eq!(100 - log.last_unneeded(), kept);
            assert_eq!((0..100).find(|entries| log.fills(log.after(100 - entries), 1)), Some(between));
        }
    }

    /// Small entries share spans, and are kept until other files fill the volume.
    #[test]
    fn the_log_yields_to_other_files() {
        let mut log = log_of(1, 10);
        assert_eq!((log.spans.len(), log.last_unneeded()), (17, 0));
        log.fit(Space { capacity_bytes: 64_000, available_bytes: 600 });
        assert_eq!(log.last_unneeded(), 90);
    }
}
