//! The state that readers and the writer of a store share.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use env::{Disk, Kv, Lock, LockGuard, Priority, StorageError, StorageErrorKind};
use proto::ShardName;
use proto::wire::DiskTrouble;
use tokio::sync::Notify;
use tracing::error;

use crate::error::StoreError;
use crate::fault_cause;
use crate::files::Files;
use crate::free_space::{self, FreeSpace, Reserved};
use crate::index::{Index, IndexProblem};
use crate::keyed::{KeyGuard, KeyedLocks};
use crate::limits::StoreLimits;
use crate::record::{DiskIdentity, PAGE_BYTES, SegmentId, segment_file};
use crate::superblock::Superblock;

/// The most damaged shards that are remembered until `ShardStore::take_damaged` returns them.
const DAMAGED_MAX: usize = 4096;

/// Names of shards that no other task may change.
pub(crate) type Names = Arc<Vec<KeyGuard<ShardName>>>;

/// Locks and room that a change holds until it is durable or has failed, even when its caller no longer waits.
pub(crate) struct Claim {
    pub(crate) _names: Names,
    pub(crate) _reserved: Option<Reserved>,
}

/// Why the disk takes no more writes, as long as this store is open.
pub(crate) struct WriteFailure {
    pub(crate) cause: String,
    pub(crate) trouble: DiskTrouble,
}

pub(crate) struct Inner<D: Disk, K: Kv> {
    pub(crate) disk: D,
    pub(crate) superblock: Superblock,
    pub(crate) identity: DiskIdentity,
    pub(crate) segment_bytes: u64,
    pub(crate) limits: StoreLimits,
    pub(crate) index: Index<K>,
    pub(crate) files: Files<D::File>,
    pub(crate) names: KeyedLocks<ShardName>,
    /// Held while a segment is created.
    pub(crate) making: tokio::sync::Mutex<()>,
    pub(crate) free_space: Arc<Lock<FreeSpace>>,
    /// Damaged shards that compaction found, until `ShardStore::take_damaged` returns them.
    pub(crate) damaged: Lock<Vec<ShardName>>,
    pub(crate) failure: OnceLock<WriteFailure>,
    /// Notified when the index turns out to be damaged.
    pub(crate) index_damaged: Notify,
    /// Why the disk is unresponsive to reads; `None` while it can be read.
    pub(crate) silence: Lock<Option<String>>,
    pub(crate) damaged_blocks: AtomicU64,
    /// The store was opened with a rebuilt index or a damaged log, and its owner does not know that yet.
    pub(crate) may_have_changed: AtomicBool,
    /// All records up to this sequence are durable.
    pub(crate) durable_to: AtomicU64,
    /// The value of `durable_to` at the last call of `confirm_end`.
    pub(crate) observed_to: AtomicU64,
    /// The writer was asked to confirm the records up to this sequence in a header.
    pub(crate) confirmed_to: AtomicU64,
    /// Small shards are packed. It is set once the superblock keeps software away that does not know packs.
    pub(crate) packs: AtomicBool,
}

impl<D: Disk, K: Kv> Inner<D, K> {
    pub(crate) fn free_space(&self) -> LockGuard<'_, FreeSpace> {
        self.free_space.lock()
    }

    pub(crate) fn damaged(&self) -> LockGuard<'_, Vec<ShardName>> {
        self.damaged.lock()
    }

    /// Counts damaged shards, and remembers their names so that they are repaired.
    pub(crate) fn note_damaged(&self, shards: impl IntoIterator<Item = ShardName>) {
        let mut damaged = self.damaged();
        for shard in shards {
            self.damaged_blocks.fetch_add(1, Ordering::Relaxed);
            // The next scrub finds the rest.
            if damaged.len() < DAMAGED_MAX {
                damaged.push(shard);
            }
        }
    }

    pub(crate) fn check_fits(&self, record_bytes: u64) -> Result<(), StoreError> {
        let most = self.segment_bytes.saturating_sub(2 * PAGE_BYTES as u64);
        if record_bytes <= most {
            return Ok(());
        }
        Err(StoreError::Invalid(format!(
            "a shard of {record_bytes} bytes with its header: segments of this disk hold {most}"
        )))
    }

    pub(crate) fn check_works(&self) -> Result<(), StoreError> {
        self.failure.get().map_or(Ok(()), |failed| Err(StoreError::Failed(failed.cause.clone())))
    }

    /// Files that were opened on a read-only file system stay read-only: the disk takes no writes until it is opened
    /// anew.
    pub(crate) async fn note_read_only(&self) {
        if self.failure.get().is_none() && matches!(self.disk.is_read_only().await, Ok(true)) {
            self.fail_for(DiskTrouble::ReadOnly, "its file system is read-only".to_owned());
        }
    }

    /// Stops all writes to the disk. Only the first cause is kept.
    pub(crate) fn fail_for(&self, trouble: DiskTrouble, cause: String) -> StoreError {
        error!(disk = %self.identity.disk, error = %cause, "disk failed: it takes no more writes");
        StoreError::Failed(self.failure.get_or_init(|| WriteFailure { cause, trouble }).cause.clone())
    }

    /// Handles the error of a change. Unless the disk was only full or busy, it takes no more writes.
    pub(crate) fn fail(&self, error: &StorageError) -> StoreError {
        match error.kind() {
            StorageErrorKind::Full => return StoreError::Full { used_bytes: self.index.used_bytes() },
            StorageErrorKind::Busy => return StoreError::failed(error),
            _ => {}
        }
        self.fail_in_doubt(error)
    }

    /// Stops all writes to the disk, whatever kind of error it was, because it is unknown what the disk has written.
    pub(crate) fn fail_in_doubt(&self, error: &StorageError) -> StoreError {
        let trouble = match fault_cause::of_disk(error) {
            known @ (DiskTrouble::ReadOnly | DiskTrouble::Refused) => known,
            _ => DiskTrouble::Broken,
        };
        self.fail_for(trouble, error.to_string())
    }

    /// Handles an error of the index: without the index, shards cannot be located and changes cannot be acknowledged.
    pub(crate) fn index_failed(&self, problem: &IndexProblem) -> StoreError {
        if problem.is_damage() {
            self.index_damaged.notify_one();
        }
        self.fail_for(DiskTrouble::Index, format!("its index: {problem}"))
    }

    /// The file of a segment.
    pub(crate) async fn file(&self, segment: SegmentId) -> Result<D::File, StorageError> {
        if let Some(file) = self.files.get(segment) {
            return Ok(file);
        }
        let file = self.disk.open(&segment_file(segment)).await?;
        self.files.keep(segment, file.clone());
        Ok(file)
    }

    /// Reserves room for a record.
    pub(crate) fn reserve(&self, bytes: u64, priority: Priority) -> Result<Reserved, StoreError> {
        free_space::reserve(&self.free_space, self.index.used_bytes(), bytes, priority)
    }
}
