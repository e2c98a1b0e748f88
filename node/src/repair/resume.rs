//! The progress of a rebuild that broke off, kept for the next attempt.

use std::collections::{BTreeMap, BTreeSet};

use env::{Lock, LockGuard};
use proto::ExtentId;

use crate::repair::scheduler::Job;

/// The progress of a rebuild: all extents up to `after` are whole, except those in `left`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(crate) after: Option<ExtentId>,
    /// No extents follow `after`.
    pub(crate) at_end: bool,
    /// Extents that failed, and are tried again when the others are done.
    pub(crate) left: BTreeSet<ExtentId>,
}

impl Progress {
    /// Records that the extent failed. Returns whether there was room for it among `left_max` such extents.
    pub(crate) fn leave(&mut self, extent: ExtentId, left_max: usize) -> bool {
        let has_room = self.left.len() < left_max || self.left.contains(&extent);
        if has_room {
            self.left.insert(extent);
        }
        has_room
    }
}

/// The progress of each slot that is being rebuilt, by job. A slot that has been on another disk meanwhile has a new
/// job, so its rebuild begins anew.
#[derive(Debug, Default)]
pub(crate) struct Resume(Lock<BTreeMap<Job, Progress>>);

impl Resume {
    /// Takes out the progress of the job. A job without progress begins anew.
    pub(crate) fn take(&self, job: &Job) -> Progress {
        self.all().remove(job).unwrap_or_default()
    }

    /// Keeps the progress for the next attempt.
    pub(crate) fn keep(&self, job: Job, progress: Progress) {
        self.all().insert(job, progress);
    }

    /// Forgets the progress of work that is no longer offered.
    pub(crate) fn retain(&self, is_known: impl Fn(&Job) -> bool) {
        self.all().retain(|job, _| is_known(job));
    }

    fn all(&self) -> LockGuard<'_, BTreeMap<Job, Progress>> {
        self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use proto::{DiskId, Epoch, GroupId, SlotIndex};

    use super::*;

    const LEFT_MAX: usize = 5;

    fn job(since: u64) -> Job {
        Job::Rebuild { disk: DiskId(1), group: GroupId(1), slot: SlotIndex(0), since: Epoch(since) }
    }

    /// An attempt continues where the one before broke off. It begins anew when the slot has come back from another
    /// disk, or when its work was no longer offered.
    #[test]
    fn goes_on_where_it_was() {
        let (resume, mut progress) = (Resume::default(), Progress::default());
        assert_eq!(resume.take(&job(1)), progress);
        progress.after = Some(ExtentId(7));
        assert!(progress.leave(ExtentId(3), LEFT_MAX));
        resume.keep(job(1), progress.clone());
        assert_eq!(resume.take(&job(2)), Progress::default());
        assert_eq!(resume.take(&job(1)), progress);
        resume.keep(job(1), progress);
        resume.retain(|known| *known == job(2));
        assert_eq!(resume.take(&job(1)), Progress::default());
    }

    /// The number of failed extents is bounded.
    #[test]
    fn is_bounded() {
        let mut progress = Progress::default();
        assert!((0..LEFT_MAX as u128).all(|extent| progress.leave(ExtentId(extent), LEFT_MAX)));
        assert!(!progress.leave(ExtentId(u128::MAX), LEFT_MAX));
        assert!(progress.leave(ExtentId(0), LEFT_MAX), "it is remembered already");
        assert_eq!(progress.left.len(), LEFT_MAX);
    }
}
