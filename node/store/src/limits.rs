//! The bounds of a store's batches and steps.

use crate::record::TOMBSTONES_MAX;

/// The bounds of a store's batches and steps. They decide only the speed, and leave no trace in the format.
///
/// Simulations set small ones, since their disks have too few shards to meet the defaults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoreLimits {
    /// The most shards that one record deletes. The default is the most that a record can hold.
    pub delete_shards: usize,
    /// The most records that share a write and a flush.
    pub batch_records: usize,
    /// The index is flushed after this many records of the log, at the latest.
    pub checkpoint_records: usize,
    /// The bytes that one step of a compaction copies at most, apart from its last record. They share a write and a flush.
    pub compaction_step_bytes: u64,
    /// The most shards that a compaction takes from the index at once, when the scan of their segment has missed them.
    pub missed_shards: usize,
}

impl StoreLimits {
    /// The limits of every real disk.
    pub const DEFAULT: Self = Self {
        delete_shards: TOMBSTONES_MAX,
        batch_records: 256,
        checkpoint_records: 4096,
        compaction_step_bytes: 4 << 20,
        missed_shards: 1024,
    };

    /// Whether a store can work with these limits: none is 0, and a deletion fits into a record.
    pub fn are_valid(&self) -> bool {
        let counts = [self.batch_records, self.checkpoint_records, self.missed_shards];
        (1..=TOMBSTONES_MAX).contains(&self.delete_shards)
            && self.compaction_step_bytes > 0
            && !counts.contains(&0)
    }
}
