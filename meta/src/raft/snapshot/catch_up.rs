//! The members that catch up from a snapshot, for which the leader keeps its log.
//!
//! The leader makes no new snapshot for as long as a member needs the current one, or entries that would be purged. So a
//! transfer that breaks off can continue, and the member finds all later entries, however long it takes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use env::{Lock, Monotonic};
use proto::wire;

/// The log is no longer kept for a member that has made no progress for this long.
const IDLE_MAX: Duration = Duration::from_mins(10);
/// A snapshot may be replaced after this many refusals, since it may be their cause.
const REFUSALS_MAX: u32 = 3;

/// The members that catch up. Clones share one set.
#[derive(Clone, Debug, Default)]
pub struct CatchUps(Arc<Lock<BTreeMap<u64, CatchUp>>>);

#[derive(Debug, Default)]
struct CatchUp {
    /// The member needs all entries behind this one.
    needs_after: u64,
    /// `None` once the snapshot is installed.
    progress: Option<wire::SnapshotProgress>,
    /// Attempts that are under way.
    attempts: u32,
    refusals: u32,
    /// When the member was first found without an attempt or progress.
    idle_since: Option<Monotonic>,
}

/// An attempt to send a snapshot, until this is dropped.
pub(in crate::raft) struct Attempt<'a> {
    all: &'a CatchUps,
    member: u64,
}

impl CatchUps {
    /// Begins an attempt to send the snapshot whose last entry is `index`.
    pub(in crate::raft) fn attempt(&self, member: u64, index: u64) -> Attempt<'_> {
        let mut all = self.0.lock();
        let known = all.entry(member).or_default();
        known.progress.get_or_insert_default();
        (known.needs_after, known.attempts, known.idle_since) = (index, known.attempts + 1, None);
        Attempt { all: self, member }
    }

    /// Notes that the member has the log up to `index`.
    pub(in crate::raft) fn matched(&self, member: u64, index: u64) {
        if let Some(known) = self.0.lock().get_mut(&member).filter(|known| index > known.needs_after) {
            (known.needs_after, known.progress, known.idle_since) = (index, None, None);
        }
    }

    /// The progress of the snapshot that the member is receiving.
    pub(in crate::raft) fn progress(&self, member: u64) -> Option<wire::SnapshotProgress> {
        self.0.lock().get(&member)?.progress
    }

    /// Whether a member still needs the current snapshot, or entries up to `purged`. Forgets the other members.
    pub(in crate::raft) fn need_log(&self, purged: u64, now: Monotonic) -> bool {
        let mut all = self.0.lock();
        let mut is_needed = false;
        all.retain(|_, known| {
            let is_idle = known.attempts == 0 && now.since(*known.idle_since.get_or_insert(now)) >= IDLE_MAX;
            let is_behind = known.progress.is_some() || known.needs_after < purged;
            let is_hopeless = known.refusals >= REFUSALS_MAX;
            known.refusals %= REFUSALS_MAX;
            let needs = is_behind && !is_idle && !is_hopeless;
            is_needed |= needs;
            needs || known.attempts > 0
        });
        is_needed
    }
}

impl Attempt<'_> {
    pub(in crate::raft) fn set_progress(&self, progress: wire::SnapshotProgress) {
        self.change(|known| known.progress = Some(progress));
    }

    pub(in crate::raft) fn sent(&self, bytes: usize) {
        self.change(|known| known.progress.get_or_insert_default().bytes_sent += bytes as u64);
    }

    pub(in crate::raft) fn installed(self) {
        self.change(|known| (known.progress, known.refusals) = (None, 0));
    }

    pub(in crate::raft) fn refused(self) {
        self.change(|known| known.refusals += 1);
    }

    fn change(&self, change: impl FnOnce(&mut CatchUp)) {
        if let Some(known) = self.all.0.lock().get_mut(&self.member) {
            change(known);
        }
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        self.change(|known| known.attempts -= 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn minute(minutes: u64) -> Monotonic {
        Monotonic::new(Duration::from_mins(minutes))
    }

    /// The log is kept during a transfer of any length, over a break, and until the member has the entries.
    #[test]
    fn the_log_is_kept_until_the_member_has_it() {
        let all = CatchUps::default();
        let attempt = all.attempt(2, 100);
        assert!(all.need_log(0, minute(0)) && all.need_log(900, minute(600)));
        drop(attempt);
        assert!(all.need_log(0, minute(601)) && all.need_log(0, minute(610)));
        all.attempt(2, 100).installed();
        assert!(all.need_log(900, minute(620)));
        all.matched(2, 899);
        assert!(all.need_log(900, minute(640)));
        all.matched(2, 900);
        assert!(!all.need_log(900, minute(640)) && !all.need_log(9_000, minute(640)));
    }

    /// A member that is gone, or refuses the snapshot again and again, does not keep the log.
    #[test]
    fn the_log_is_not_kept_in_vain() {
        let all = CatchUps::default();
        drop(all.attempt(2, 100));
        assert!(all.need_log(900, minute(0)) && !all.need_log(900, minute(10)));
        (0..REFUSALS_MAX).for_each(|_| all.attempt(3, 100).refused());
        assert!(!all.need_log(900, minute(10)));
    }
}
