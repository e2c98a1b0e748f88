//! The operations on the shards of one disk.

use std::future::Future;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use env::disk::Hardware;
use env::{Disk, Kv, Lock, Priority, StorageError, StorageErrorKind};
use futures_util::{StreamExt, stream};
use proto::wire::DiskTrouble;
use proto::{ExtentId, GroupId, Level, ShardName, SlotIndex};
use tokio::sync::{Notify, mpsc, oneshot};

use crate::error::{Durable, StoreError};
use crate::files::Files;
use crate::free_space::FreeSpace;
use crate::index::{Index, IndexProblem};
use crate::inner::{Claim, Inner, Names};
use crate::keyed::KeyedLocks;
use crate::limits::StoreLimits;
use crate::read::Unreadable;
use crate::record::{ShardMeta, Tombstone};
use crate::shard::{
    CheckedShard, Code, Held, Presence, RecordPlace, Removed, ShardHeader, ShardPage, ShardRead, ShardStat,
    StoreReport,
};
use crate::superblock::{self, Superblock, SuperblockError};
use crate::writer::{self, Append, RecordBody, Reply, Request};
use crate::{mark, recover};

/// The most requests that wait for the writer.
const QUEUE_MAX: usize = 1024;
/// The most shards that a listing looks up at the same time.
const LIST_IN_FLIGHT: usize = 16;

/// The shards of one disk. Clones share one store.
pub struct ShardStore<D: Disk, K: Kv> {
    pub(crate) inner: Arc<Inner<D, K>>,
    requests: mpsc::Sender<Request>,
}

impl<D: Disk, K: Kv> Clone for ShardStore<D, K> {
    fn clone(&self) -> Self {
        Self { inner: self.inner.clone(), requests: self.requests.clone() }
    }
}

impl<D: Disk, K: Kv> std::fmt::Debug for ShardStore<D, K> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ShardStore").field("superblock", &self.inner.superblock).finish_non_exhaustive()
    }
}

impl<D: Disk, K: Kv> ShardStore<D, K> {
    /// Opens the log of a formatted disk, which may take at most `limit_bytes`, and brings its index up to date. The
    /// log is read from the index's position on, or from all segments when the index is missing or does not match the
    /// log.
    ///
    /// The second part of the result is the writer. The caller has to run this future, which ends when the last clone
    /// of the store is dropped.
    ///
    /// # Errors
    ///
    /// `Failed` when disk or index cannot be read or written; `IndexDamaged` when the index has to be
    /// removed before the next attempt.
    pub async fn open(
        disk: D,
        kv: K,
        superblock: Superblock,
        limit_bytes: Option<u64>,
    ) -> Result<(Self, impl Future<Output = ()> + Send + 'static), StoreError> {
        Self::open_counting(disk, kv, superblock, limit_bytes, StoreLimits::DEFAULT, &AtomicU64::new(0)).await
    }

    /// Opens the store as [`open`](Self::open) does, with these `limits`, and counts the segments that it reads for that. A rebuild
    /// of the index reads all segments, which takes hours on a large disk.
    ///
    /// # Errors
    ///
    /// Those of `open`, and `Invalid` for limits that are not [valid](StoreLimits::are_valid).
    pub async fn open_counting(
        disk: D,
        kv: K,
        superblock: Superblock,
        limit_bytes: Option<u64>,
        limits: StoreLimits,
        segments_read: &AtomicU64,
    ) -> Result<(Self, impl Future<Output = ()> + Send + use<D, K>), StoreError> {
        if !limits.are_valid() {
            return Err(StoreError::Invalid(format!("a store cannot work with {limits:?}")));
        }
        let (identity, segment_bytes) = (superblock.identity(), superblock.segment_bytes);
        let recovered = recover::recover(&disk, kv, identity, segment_bytes, segments_read).await;
        if matches!(recovered, Err(StoreError::IndexDamaged(_))) {
            mark::leave(&disk).await;
        }
        let (index, tail) = recovered?;
        let space = disk.space().await.map_err(|error| StoreError::failed(&error))?;
        let free_space = FreeSpace::new(limit_bytes, space, segment_bytes, index.segments().len());
        let inner = Arc::new(Inner {
            disk,
            superblock,
            identity,
            segment_bytes,
            limits,
            index,
            files: Files::new(),
            names: KeyedLocks::default(),
            making: tokio::sync::Mutex::new(()),
            free_space: Arc::new(Lock::new(free_space)),
            damaged: Lock::default(),
            failure: OnceLock::new(),
            index_damaged: Notify::new(),
            silence: Lock::default(),
            damaged_blocks: AtomicU64::new(tail.damaged_records),
            may_have_changed: AtomicBool::new(tail.is_rebuilt || tail.damaged_records > 0),
            durable_to: AtomicU64::new(tail.last),
            observed_to: AtomicU64::new(0),
            confirmed_to: AtomicU64::new(0),
            packs: AtomicBool::new(false),
        });
        inner.note_read_only().await;
        let (requests, queue) = mpsc::channel(QUEUE_MAX);
        let work = writer::run(inner.clone(), queue, tail);
        Ok((Self { inner, requests }, work))
    }

    /// Raises the superblock to the version that belongs to the level of the cluster, and uses the formats of that
    /// level from then on.
    ///
    /// # Errors
    ///
    /// When the disk cannot be read or written.
    pub async fn raise_format(&self, level: Level) -> Result<(), SuperblockError> {
        superblock::raise(&self.inner.disk, &self.inner.superblock, level).await?;
        self.inner.packs.fetch_or(level >= Level::PACKS, Ordering::Relaxed);
        Ok(())
    }

    /// The superblock, which identifies the disk.
    pub fn superblock(&self) -> &Superblock {
        &self.inner.superblock
    }

    /// Writes a shard.
    ///
    /// If the shard is already there with the same bytes, all of it is verified, and the call succeeds. A damaged
    /// shard is replaced: the old one is deleted first, so that no later loss of the index brings it back. A client's put
    /// fails if the disk cannot read the old record, since other bytes might then replace an intact shard.
    ///
    /// # Errors
    ///
    /// `Conflict`, `Full`, `Busy`, `Failed`, and `Invalid` for a shard that no segment has room for. After an error
    /// the next start may still find the shard, and a damaged shard that was to be replaced may be gone.
    pub async fn put(
        &self,
        shard: CheckedShard,
        priority: Priority,
    ) -> Result<Durable<ShardStat>, StoreError> {
        let inner = &*self.inner;
        let name = shard.name();
        let names = Arc::new(vec![inner.names.lock(name).await]);
        inner.check_works()?;
        let record_bytes = shard.record_bytes();
        inner.check_fits(record_bytes)?;
        let parts = shard.into_parts();
        let stat = ShardStat { name, shard_bytes: parts.shard_bytes, epoch: parts.epoch };
        let is_known = inner.locate(name)?.is_some();
        let unreadable =
            if priority == Priority::Client { Unreadable::IsUnknown } else { Unreadable::IsDamage };
        if is_known && let Some(there) = inner.meta_if_there(name, priority, unreadable).await? {
            let same = there.shard_bytes == parts.shard_bytes && there.block_crcs == parts.block_crcs;
            if !same {
                return Err(StoreError::Conflict(name));
            }
            if let Presence::Whole(stat) = self.check(name, priority).await? {
                return Ok(Durable::proven(stat));
            }
        }
        let reserved = inner.reserve(record_bytes, priority)?;
        if is_known {
            self.delete_held(vec![name], &names).await?;
        }
        let meta = ShardMeta {
            name,
            epoch: parts.epoch,
            tenant_tag: parts.tenant_tag,
            profile: parts.code.profile,
            matrix: parts.code.matrix,
            created: 0,
            from: None,
            shard_bytes: parts.shard_bytes,
            hint: parts.hint,
            block_crcs: parts.block_crcs,
        };
        let claim = Claim { _names: names, _reserved: Some(reserved) };
        let written = self.append(RecordBody::Shard(Box::new(meta), parts.buf), priority, claim).await;
        inner.free_space().learn(record_bytes, &written);
        written.map(|()| Durable::proven(stat))
    }

    /// Reads `blocks` whole 64 KiB blocks from `first_block` on, or up to the end when `blocks` is 0,
    /// and verifies each.
    ///
    /// # Errors
    ///
    /// `NoSuchShard`, `Damaged`, `Busy`, `Failed` while the disk is unresponsive, and `Invalid` for blocks that the
    /// shard does not have.
    pub async fn read(
        &self,
        name: ShardName,
        first_block: u32,
        blocks: u32,
        priority: Priority,
    ) -> Result<ShardRead, StoreError> {
        let wanted = (first_block as usize, blocks as usize);
        let (meta, bytes, range) = self.inner.read_verified(name, wanted, priority).await?;
        let block_crcs = meta.block_crcs.get(range).unwrap_or_default().to_vec();
        let ShardMeta { shard_bytes, tenant_tag, hint, .. } = meta;
        Ok(ShardRead { bytes, block_crcs, shard_bytes, tenant_tag, hint })
    }

    /// Returns the fields of a shard's record without reading its blocks; none when the shard is absent or its record
    /// damaged.
    ///
    /// # Errors
    ///
    /// `Busy`, `Failed`.
    pub async fn header(
        &self,
        name: ShardName,
        priority: Priority,
    ) -> Result<Option<ShardHeader>, StoreError> {
        let meta = self.inner.meta_if_there(name, priority, Unreadable::IsDamage).await?;
        Ok(meta.map(|ShardMeta { shard_bytes, epoch, tenant_tag, profile, matrix, hint, .. }| ShardHeader {
            stat: ShardStat { name, shard_bytes, epoch },
            tenant_tag,
            code: Code { profile, matrix },
            hint,
        }))
    }

    /// Reads and verifies a whole shard without handing it out.
    ///
    /// # Errors
    ///
    /// `Busy`, `Failed`. A missing or damaged shard is not an error but part of the result.
    pub async fn check(&self, name: ShardName, priority: Priority) -> Result<Presence, StoreError> {
        presence(self.inner.read_verified(name, (0, 0), priority).await.map(|(meta, _, _)| meta))
    }

    /// Reads whole shards as [`read`](Self::read) does, each with its own result. Shards that follow each other in the log share one
    /// transfer. The caller bounds their bytes.
    pub async fn read_run(
        &self,
        names: &[ShardName],
        priority: Priority,
    ) -> Vec<Result<ShardRead, StoreError>> {
        let whole = |(ShardMeta { block_crcs, shard_bytes, tenant_tag, hint, .. }, bytes)| ShardRead {
            bytes,
            block_crcs,
            shard_bytes,
            tenant_tag,
            hint,
        };
        self.inner.read_run(names, priority).await.into_iter().map(|read| read.map(whole)).collect()
    }

    /// Checks shards as [`check`](Self::check) does, with the transfers of [`read_run`](Self::read_run).
    pub async fn check_run(
        &self,
        names: &[ShardName],
        priority: Priority,
    ) -> Vec<Result<Presence, StoreError>> {
        let read = self.inner.read_run(names, priority).await;
        read.into_iter().map(|read| presence(read.map(|(meta, _)| meta))).collect()
    }

    /// Deletes one shard, if there is one.
    ///
    /// # Errors
    ///
    /// `Busy`, `Failed`. After an error the shard may be there again after a crash.
    pub async fn delete(&self, name: ShardName) -> Result<Durable<Removed>, StoreError> {
        self.delete_batch(vec![name]).await.map(Durable::proven)
    }

    /// Deletes all shards that `slot` has of an extent.
    ///
    /// # Errors
    ///
    /// As [`delete`](Self::delete). Some of the shards may have been deleted.
    pub async fn delete_extent(
        &self,
        group: GroupId,
        extent: ExtentId,
        slot: SlotIndex,
    ) -> Result<Durable<Removed>, StoreError> {
        let wanted = |name: &ShardName| (name.group, name.extent, name.slot) == (group, extent, slot);
        self.delete_all(wanted, |index| {
            index.of_extent(group, extent, self.inner.limits.delete_shards, wanted)
        })
        .await
    }

    /// Deletes all shards that `slot` has of a group.
    ///
    /// # Errors
    ///
    /// As [`delete`](Self::delete). Some of the shards may have been deleted.
    pub async fn delete_slot(&self, group: GroupId, slot: SlotIndex) -> Result<Durable<Removed>, StoreError> {
        let wanted = |name: &ShardName| (name.group, name.slot) == (group, slot);
        self.delete_all(wanted, |index| index.of_group(group, None, self.inner.limits.delete_shards, wanted))
            .await
    }

    /// Lists at most `limit` shards of a group after `after`, in order. Reads only the index.
    ///
    /// # Errors
    ///
    /// `Failed` when the index cannot be read.
    pub async fn list(
        &self,
        group: GroupId,
        after: Option<ShardName>,
        limit: usize,
    ) -> Result<ShardPage, StoreError> {
        let inner = &*self.inner;
        let names = inner.index.of_group(group, after, limit.saturating_add(1), |_| true);
        let mut names = names.map_err(|error| inner.index_failed(&error))?;
        let more = names.len() > limit;
        names.truncate(limit);
        let stat = |name| async move {
            Ok::<_, StoreError>(inner.locate(name)?.map(|at| ShardStat {
                name,
                shard_bytes: at.shard_bytes,
                epoch: at.epoch,
            }))
        };
        let mut stats = stream::iter(names).map(stat).buffered(LIST_IN_FLIGHT);
        let mut shards = Vec::new();
        while let Some(stat) = stats.next().await {
            shards.extend(stat?);
        }
        Ok(ShardPage { shards, more })
    }

    /// The groups that have shards on this disk, in order.
    ///
    /// # Errors
    ///
    /// `Failed` when the index cannot be read.
    pub fn groups(&self) -> Result<Vec<GroupId>, StoreError> {
        self.inner.index.groups().map_err(|error| self.inner.index_failed(&error))
    }

    /// Lists the shards of the group's extents after `after` and up to `through`, by extent and slot. The list ends
    /// with the extent that brings it to `shards_max` shards or more. The second part of the result is true when
    /// other extents follow.
    ///
    /// # Errors
    ///
    /// `Failed` when the index cannot be read.
    pub fn held(
        &self,
        group: GroupId,
        after: Option<ExtentId>,
        through: ExtentId,
        shards_max: usize,
    ) -> Result<(Vec<Held>, bool), StoreError> {
        let held = self.inner.index.held(group, after, through, shards_max);
        held.map_err(|error| self.inner.index_failed(&error))
    }

    /// Bytes that the shards take, headers and padding included.
    pub fn used_bytes(&self) -> u64 {
        self.inner.index.used_bytes()
    }

    /// The number of shards.
    pub fn shards(&self) -> u64 {
        self.inner.index.shards()
    }

    /// The device of the disk.
    pub async fn hardware(&self) -> Hardware {
        self.inner.disk.hardware().await
    }

    /// Whether the disk's file system is read-only now.
    ///
    /// # Errors
    ///
    /// When the disk does not answer.
    pub async fn is_read_only(&self) -> Result<bool, StorageError> {
        self.inner.disk.is_read_only().await
    }

    /// The state of the store. Asks the disk for its free room. If the disk was unresponsive, tries whether it can be
    /// read again.
    pub async fn report(&self) -> StoreReport {
        let inner = &*self.inner;
        inner.note_read_only().await;
        // A disk that does not report its free room cannot be written to either: it is reported before a write fails.
        let silent = match inner.disk.space().await {
            Ok(space) => {
                inner.free_space().set_space(space, inner.index.segments().len());
                inner.silence().await
            }
            Err(error) => (error.kind() != StorageErrorKind::Busy).then(|| error.to_string()),
        };
        self.report_with(silent)
    }

    /// The largest shard that fits a segment, beside its header and those of the segment.
    pub fn shard_bytes_max(&self) -> u64 {
        self.inner.segment_bytes.saturating_sub(3 * crate::record::PAGE_BYTES as u64)
    }

    /// Returns true, once, if the store was opened with a rebuilt index or a damaged log. Shards of any age may then be gone, and
    /// deleted ones may be back.
    pub fn take_may_have_changed(&self) -> bool {
        self.inner.may_have_changed.swap(false, Ordering::Relaxed)
    }

    /// The state of the store, as far as it is known without asking the disk.
    pub fn last_report(&self) -> StoreReport {
        self.report_with(self.inner.last_silence())
    }

    /// `silence` says why the disk cannot be read.
    fn report_with(&self, silence: Option<String>) -> StoreReport {
        let inner = &*self.inner;
        let failed = inner.failure.get();
        let is_unreadable = silence.is_some();
        let (failure, trouble) = match (failed, silence) {
            (Some(failed), _) => (Some(failed.cause.clone()), failed.trouble),
            (None, Some(silence)) => (Some(silence), DiskTrouble::Broken),
            (None, None) => (None, DiskTrouble::Unspecified),
        };
        let used_bytes = inner.index.used_bytes();
        let free_space = inner.free_space();
        let usable_bytes = free_space.expected_usable_bytes(used_bytes);
        StoreReport {
            capacity_bytes: free_space.capacity_bytes(),
            used_bytes,
            usable_bytes,
            unused_end_bytes: free_space.gross_bytes(Priority::Client) - usable_bytes,
            shards: inner.index.shards(),
            failure,
            trouble,
            is_unreadable,
            engine: inner.disk.engine(),
            damaged_blocks: inner.damaged_blocks.load(Ordering::Relaxed),
            full: free_space.is_full(used_bytes),
        }
    }

    /// Bytes that a shard takes, if it is there: its record, or its share of a pack.
    ///
    /// # Errors
    ///
    /// `Failed` when the index cannot be read.
    pub fn record_bytes(&self, name: ShardName) -> Result<Option<u64>, StoreError> {
        Ok(self.inner.locate(name)?.map(|at| at.used_bytes()))
    }

    /// The length of a shard, if it is there.
    ///
    /// # Errors
    ///
    /// `Failed` when the index cannot be read.
    pub fn shard_bytes(&self, name: ShardName) -> Result<Option<u32>, StoreError> {
        Ok(self.inner.locate(name)?.map(|at| at.shard_bytes))
    }

    /// Where a shard lies, if it is there.
    ///
    /// # Errors
    ///
    /// `Failed` when the index cannot be read.
    pub fn place(&self, name: ShardName) -> Result<Option<RecordPlace>, StoreError> {
        Ok(self.inner.locate(name)?.as_ref().map(RecordPlace::of))
    }

    /// Returns the damaged shards that compaction has found since the last call. Without this report, their damage
    /// might stay unknown until a client reads them.
    pub fn take_damaged(&self) -> Vec<ShardName> {
        std::mem::take(&mut *self.inner.damaged())
    }

    /// Records on the disk that the last records of the log are durable, if the log has not grown since the previous call. The
    /// owner calls this at intervals. It does not wait for the write.
    ///
    /// Otherwise only the next record says so. Until then, a rebuild of the index takes damage there for a torn write, and cuts
    /// off the intact records after it.
    pub fn confirm_end(&self) {
        let inner = &*self.inner;
        let end = inner.durable_to.load(Ordering::Acquire);
        if inner.observed_to.swap(end, Ordering::Relaxed) == end
            && inner.confirmed_to.swap(end, Ordering::Relaxed) < end
            && self.send(Request::ConfirmEnd).is_err()
        {
            inner.confirmed_to.store(0, Ordering::Relaxed);
        }
    }

    /// Compacts one segment, if one has enough dead space: copies its live records to the end of the log, and frees
    /// it.
    ///
    /// # Errors
    ///
    /// `Full`, `Busy`, `Failed`. Copies that were already made stay.
    pub async fn compact(&self) -> Result<bool, StoreError> {
        let (reply, answer) = oneshot::channel();
        self.send(Request::Compact(reply))?;
        answer.await.map_err(|_| StoreError::closed())?
    }

    /// Deletes the shards that `next` finds.
    ///
    /// Writes of such shards that are under way are awaited first: they go on even when their callers are gone, and
    /// the index learns of them only at their end.
    async fn delete_all(
        &self,
        wanted: impl Fn(&ShardName) -> bool,
        next: impl Fn(&Index<K>) -> Result<Vec<ShardName>, IndexProblem>,
    ) -> Result<Durable<Removed>, StoreError> {
        self.inner.names.wait(wanted).await;
        let mut all = Removed::default();
        loop {
            let batch = next(&self.inner.index).map_err(|error| self.inner.index_failed(&error))?;
            let last = batch.len() < self.inner.limits.delete_shards;
            let Removed { shards, bytes } = self.delete_batch(batch).await?;
            all = Removed { shards: all.shards + shards, bytes: all.bytes + bytes };
            if last {
                return Ok(Durable::proven(all));
            }
        }
    }

    /// The names are locked in order, so that two deletions never wait for each other.
    async fn delete_batch(&self, batch: Vec<ShardName>) -> Result<Removed, StoreError> {
        let mut alone = Vec::with_capacity(batch.len());
        for name in &batch {
            alone.push(self.inner.names.lock(*name).await);
        }
        self.delete_held(batch, &Arc::new(alone)).await
    }

    /// Deletes those shards of `batch` that exist. The caller holds the locks of their names.
    async fn delete_held(&self, batch: Vec<ShardName>, names: &Names) -> Result<Removed, StoreError> {
        let inner = &*self.inner;
        inner.check_works()?;
        let (mut removed, mut tombstones) = (Removed::default(), Vec::new());
        for name in batch {
            // A shard without a row is durably deleted: the index forgets a shard only after the flush of its
            // tombstone.
            let Some(at) = inner.locate(name)? else { continue };
            removed.shards += 1;
            removed.bytes += at.used_bytes();
            let row = inner.index.segment(at.segment).ok_or_else(|| {
                StoreError::IndexDamaged(format!(
                    "the index has shard {name}, but not its segment {}",
                    at.segment
                ))
            })?;
            let incarnation = row.incarnation;
            tombstones.push(Tombstone { name, segment: at.segment, incarnation, sequence: 0 });
        }
        if !tombstones.is_empty() {
            let claim = Claim { _names: names.clone(), _reserved: None };
            self.append(RecordBody::Tombstones(tombstones), Priority::Client, claim).await?;
        }
        Ok(removed)
    }

    /// Passes a record to the writer, and waits until the record is durable.
    async fn append(&self, what: RecordBody, priority: Priority, claim: Claim) -> Result<(), StoreError> {
        let (to, answer) = oneshot::channel();
        self.send(Request::Append(Append { what, priority, replies: vec![Reply::new(to, Some(claim))] }))?;
        answer.await.map_err(|_| StoreError::closed())?
    }

    fn send(&self, request: Request) -> Result<(), StoreError> {
        self.requests.try_send(request).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => StoreError::busy(),
            mpsc::error::TrySendError::Closed(_) => StoreError::closed(),
        })
    }
}

fn presence(read: Result<ShardMeta, StoreError>) -> Result<Presence, StoreError> {
    match read {
        Ok(ShardMeta { name, epoch, shard_bytes, .. }) => {
            Ok(Presence::Whole(ShardStat { name, shard_bytes, epoch }))
        }
        Err(StoreError::NoSuchShard(_)) => Ok(Presence::Absent),
        Err(StoreError::Damaged { .. }) => Ok(Presence::Damaged),
        Err(error) => Err(error),
    }
}
