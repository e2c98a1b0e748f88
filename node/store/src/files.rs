//! A cache of open segment files.
//!
//! A disk has thousands of segments, and a process has a limit of open files for all its disks, indexes and peers. So
//! only the files that were used last stay open. Other files are opened when they are needed.

use std::collections::BTreeMap;

use super::record::SegmentId;
use env::{Lock, LockGuard};

/// The most files of one disk that stay open.
const OPEN_MAX: usize = 256;

/// A cache of the files that were used last; see the module.
pub(super) struct Files<F>(Lock<Open<F>>);

struct Open<F> {
    /// Each file, with the number of its last use.
    files: BTreeMap<SegmentId, (u64, F)>,
    uses: u64,
}

impl<F: Clone> Files<F> {
    /// A cache without files.
    pub(super) fn new() -> Self {
        Self(Lock::new(Open { files: BTreeMap::new(), uses: 0 }))
    }

    /// The file of a segment, if it is open.
    pub(super) fn get(&self, segment: SegmentId) -> Option<F> {
        let mut open = self.open();
        open.uses += 1;
        let uses = open.uses;
        let (used, file) = open.files.get_mut(&segment)?;
        *used = uses;
        Some(file.clone())
    }

    /// Keeps a file that was opened. A full cache drops the file with the oldest use; its current users keep their
    /// handles.
    pub(super) fn keep(&self, segment: SegmentId, file: F) {
        let mut open = self.open();
        open.uses += 1;
        let uses = open.uses;
        open.files.insert(segment, (uses, file));
        if open.files.len() > OPEN_MAX {
            let oldest = open.files.iter().min_by_key(|(_, (used, _))| *used).map(|(segment, _)| *segment);
            let closed = oldest.and_then(|oldest| open.files.remove(&oldest));
            // Closing a file may take a while, so the lock is released first.
            drop(open);
            drop(closed);
        }
    }

    fn open(&self) -> LockGuard<'_, Open<F>> {
        self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The files that were used last stay open, and never more than `OPEN_MAX`.
    #[test]
    fn the_last_used_stay() {
        let files = Files::new();
        let max = u32::try_from(OPEN_MAX).unwrap();
        (0..max).for_each(|id| files.keep(SegmentId(id), id));
        assert_eq!(files.get(SegmentId(0)), Some(0));
        (max..max + 9).for_each(|id| files.keep(SegmentId(id), id));
        assert_eq!(files.open().files.len(), OPEN_MAX);
        let open = |id| files.get(SegmentId(id)).is_some();
        assert!(open(0) && open(10) && open(max + 8) && !(1..10).any(open));
    }
}
