//! Reads a disk that no node serves, for operators who examine the disk or rescue its shards.
//!
//! The log is read as by a store that has lost its index, with the index in memory. So the result is what a store
//! would find. Nothing on the disk is changed or healed: all writes to the disk are dropped.

use env::{
    AlignedBuf, Disk, DiskFile, FileName, Kv, KvRead, MemoryKv, Priority, Read, Space, StorageError, Write,
};
use proto::{Epoch, ExtentId, GroupId, ShardName};

use super::index::{Location, TABLES, peek_extent, peek_position, peek_segment};
use super::parts::index_failed;
use super::record::{parse_segment_file, segment_file};
use crate::error::StoreError;
pub use crate::shard::RecordPlace;
use crate::shard::{Presence, ShardStat};
use crate::shards::ShardStore;
use crate::superblock::{self, Superblock, SuperblockError};

/// Shards that are listed at once.
const PAGE_SHARDS: usize = 1024;

/// A disk that is never changed: writes and flushes are dropped.
#[derive(Clone, Debug)]
pub struct Unchanged<T>(T);

/// A file of such a disk; none for a file that would have been created.
#[derive(Clone, Debug)]
pub struct UnchangedFile<F>(Option<F>);

/// The read-only store of a disk.
pub type OfflineReader<D, K = MemoryKv> = ShardStore<Unchanged<D>, K>;

/// Why a disk cannot be examined.
#[derive(Debug, thiserror::Error)]
pub enum OfflineError {
    /// The directory is not a disk of a cluster.
    #[error("no superblock and no header of a segment is whole: is this the directory of a disk?")]
    NoDisk,
    /// The superblock cannot be read.
    #[error(transparent)]
    Superblock(#[from] SuperblockError),
    /// The log cannot be read.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// The content of a disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inventory {
    /// The identity of the disk.
    pub superblock: Superblock,
    /// Every shard whose record can be found, in the order of names.
    pub shards: Vec<InventoryEntry>,
    /// Number of damaged places in the log that have cost a record, or may have.
    pub damaged_records: u64,
}

/// One shard of a disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InventoryEntry {
    /// The name of the shard.
    pub name: ShardName,
    /// The epoch of the group when the shard was written.
    pub epoch: Epoch,
    /// Length of the shard in bytes.
    pub shard_bytes: u32,
    /// True when every block matches its checksum.
    pub whole: bool,
    /// Where the record of the shard lies.
    pub place: RecordPlace,
}

/// Opens the log of a disk for reading.
///
/// # Errors
///
/// See [`OfflineError`].
pub async fn open<D: Disk>(disk: D) -> Result<OfflineReader<D>, OfflineError> {
    open_with(disk, MemoryKv::new(TABLES)).await
}

/// As [`open`], with an index that may be older than the log. The index is brought up to date, as in a store.
///
/// # Errors
///
/// See [`OfflineError`].
pub async fn open_with<D: Disk, K: Kv>(disk: D, index: K) -> Result<OfflineReader<D, K>, OfflineError> {
    let superblock = superblock::peek(&disk).await?.ok_or(OfflineError::NoDisk)?;
    let (store, _) = ShardStore::open(Unchanged(disk), index, superblock, None).await?;
    Ok(store)
}

/// Lists and verifies all shards of a disk.
///
/// Cancelling this future leaves nothing behind.
///
/// # Errors
///
/// See [`OfflineError`].
pub async fn inventory<D: Disk>(disk: D) -> Result<Inventory, OfflineError> {
    open(disk).await?.inventory().await
}

/// The shards of an extent and their places, according to an index that another process may have open.
///
/// # Errors
///
/// `Failed` when the index cannot be read.
pub fn places<K: KvRead>(
    index: &K,
    group: GroupId,
    extent: ExtentId,
) -> Result<Vec<(ShardName, RecordPlace)>, StoreError> {
    let all = peek_extent(index, group, extent).map_err(|problem| index_failed(&problem))?;
    let place = |(name, at): (ShardName, Location)| (name, RecordPlace::of(&at));
    Ok(all.into_iter().map(place).collect())
}

/// The number of live shards in the segment of this file, and the segment's incarnation, according to an index. None
/// when the index does not know the segment.
///
/// # Errors
///
/// `Failed` when the index cannot be read.
pub fn shards_in<K: KvRead>(index: &K, file: &FileName) -> Result<Option<(u64, u64)>, StoreError> {
    let Some(segment) = parse_segment_file(file) else { return Ok(None) };
    let row = peek_segment(index, segment).map_err(|problem| index_failed(&problem))?;
    Ok(row.map(|row| (row.live_shards, row.incarnation)))
}

/// The position up to which an index has everything of the log: the file of a segment, and an offset in it. None
/// before the first record.
///
/// # Errors
///
/// `Failed` when the index cannot be read.
pub fn known_to<K: KvRead>(index: &K) -> Result<Option<(FileName, u64)>, StoreError> {
    let position = peek_position(index).map_err(|problem| index_failed(&problem))?;
    Ok(position.filter(|at| at.sequence > 0).map(|at| (segment_file(at.segment), at.end)))
}

impl<D: Disk, K: Kv> OfflineReader<D, K> {
    /// Lists all shards whose places are known, without reading them.
    ///
    /// # Errors
    ///
    /// As [`ShardStore::list`].
    pub async fn listed(&self) -> Result<Vec<(ShardStat, RecordPlace)>, StoreError> {
        let mut shards = Vec::new();
        for group in self.groups()? {
            let mut after = None;
            loop {
                let page = self.list(group, after, PAGE_SHARDS).await?;
                after = page.shards.last().map(|stat| stat.name);
                for stat in page.shards {
                    if let Some(place) = self.place(stat.name)? {
                        shards.push((stat, place));
                    }
                }
                if !page.more {
                    break;
                }
            }
        }
        Ok(shards)
    }

    /// Lists and verifies all shards.
    ///
    /// # Errors
    ///
    /// As [`ShardStore::list`] and [`ShardStore::check`].
    pub async fn inventory(&self) -> Result<Inventory, OfflineError> {
        let damaged_records = self.report().await.damaged_blocks;
        let mut shards = Vec::new();
        for (stat, place) in self.listed().await? {
            let whole = matches!(self.check(stat.name, Priority::Scrub).await?, Presence::Whole(_));
            let ShardStat { name, epoch, shard_bytes } = stat;
            shards.push(InventoryEntry { name, epoch, shard_bytes, whole, place });
        }
        Ok(Inventory { superblock: *self.superblock(), shards, damaged_records })
    }
}

impl<D: Disk> Disk for Unchanged<D> {
    type File = UnchangedFile<D::File>;

    async fn list(&self) -> Result<Vec<FileName>, StorageError> {
        self.0.list().await
    }

    async fn open(&self, name: &FileName) -> Result<Self::File, StorageError> {
        self.0.open(name).await.map(|file| UnchangedFile(Some(file)))
    }

    async fn create(&self, _: &FileName, _: u64) -> Result<Self::File, StorageError> {
        Ok(UnchangedFile(None))
    }

    async fn rename(&self, _: &FileName, _: &FileName) -> Result<(), StorageError> {
        Ok(())
    }

    async fn remove(&self, _: &FileName) -> Result<(), StorageError> {
        Ok(())
    }

    async fn flush_names(&self) -> Result<(), StorageError> {
        Ok(())
    }

    async fn space(&self) -> Result<Space, StorageError> {
        self.0.space().await
    }

    fn engine(&self) -> String {
        self.0.engine()
    }
}

impl<F: DiskFile> DiskFile for UnchangedFile<F> {
    async fn write(&self, _: Vec<Write>, _: Priority) -> Result<(), StorageError> {
        Ok(())
    }

    async fn read(&self, batch: Vec<Read>, priority: Priority) -> Vec<Result<AlignedBuf, StorageError>> {
        match &self.0 {
            Some(file) => file.read(batch, priority).await,
            None => batch.into_iter().map(|read| Ok(emptied(read.buf))).collect(),
        }
    }

    async fn flush(&self) -> Result<(), StorageError> {
        Ok(())
    }

    async fn size(&self) -> Result<u64, StorageError> {
        match &self.0 {
            Some(file) => file.size().await,
            None => Ok(0),
        }
    }
}

fn emptied(mut buf: AlignedBuf) -> AlignedBuf {
    buf.set_len(0);
    buf
}
