//! The parts of a log while its index is brought up to date, and the errors that can prevent it.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicU64;

use env::{Disk, Kv};

use crate::error::StoreError;
use crate::index::{Index, IndexProblem};
use crate::record::{DiskIdentity, SegmentId};

/// Why an index cannot be brought up to date.
pub(super) enum RecoveryError {
    /// The disk, or the key-value store of the index, failed.
    Store(StoreError),
    /// The index does not match this log: it has to be rebuilt from the segments.
    Unfit(String),
}

impl From<StoreError> for RecoveryError {
    fn from(error: StoreError) -> Self {
        Self::Store(error)
    }
}

impl From<IndexProblem> for RecoveryError {
    fn from(problem: IndexProblem) -> Self {
        match problem {
            IndexProblem::Storage(_) => Self::Store(index_failed(&problem)),
            problem => Self::Unfit(problem.to_string()),
        }
    }
}

/// For a rebuild, which has no other index to fall back to.
impl From<RecoveryError> for StoreError {
    fn from(obstacle: RecoveryError) -> Self {
        match obstacle {
            RecoveryError::Store(error) => error,
            RecoveryError::Unfit(problem) => StoreError::IndexDamaged(format!("its index: {problem}")),
        }
    }
}

/// The parts of a log.
pub(super) struct LogParts<'a, D: Disk, K: Kv> {
    pub(super) disk: &'a D,
    pub(super) identity: DiskIdentity,
    pub(super) segment_bytes: u64,
    pub(super) index: Index<K>,
    /// The segments whose files exist.
    pub(super) there: BTreeSet<SegmentId>,
    /// Counts each segment that is opened to be read.
    pub(super) segments_read: &'a AtomicU64,
}

/// The store's error for a problem of its index.
pub(super) fn index_failed(problem: &IndexProblem) -> StoreError {
    let text = format!("its index: {problem}");
    if problem.is_damage() { StoreError::IndexDamaged(text) } else { StoreError::IndexFailed(text) }
}
