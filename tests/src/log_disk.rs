//! A disk with a log and its index, in a directory of a real file system, without a node.

use std::path::Path;
use std::time::Duration;

use env::{Disks, Kvs, StorageErrorKind};
use os::disk::{EngineChoice, OsDisk, OsDisks};
use os::kv::{OsKv, OsKvs};
use proto::{ClusterId, DiskUuid, ExtentId, GroupId, ShardName, SlotIndex, StripeIndex, Timestamp};
use store::superblock::{self, DiskState, Superblock};
use store::{INDEX_TABLES, ShardStore};
use tokio::task::JoinHandle;

const CLUSTER: ClusterId = ClusterId(1);

/// The shard store of such a disk.
pub type Store = ShardStore<OsDisk, OsKv>;

/// The settings of the disk.
#[derive(Clone, Copy, Debug)]
pub struct LogDisk {
    /// The I/O engine.
    pub engine: EngineChoice,
    /// Segment size for formatting.
    pub segment_bytes: u64,
    /// Capacity of the disk.
    pub limit_bytes: u64,
}

impl LogDisk {
    /// Opens the disk in `dir/disk` without its index. Retries for a moment, because the previous user may still hold
    /// the disk.
    ///
    /// # Errors
    ///
    /// The error of the engine.
    pub async fn disk(&self, dir: &Path) -> Result<OsDisk, String> {
        let path = dir.join("disk");
        let mut attempts_left = 1000;
        loop {
            match OsDisks::new(self.engine).open(path.to_str().unwrap_or_default()).await {
                Err(error) if error.kind() == StorageErrorKind::Locked && attempts_left > 0 => {
                    attempts_left -= 1
                }
                opened => return opened.map_err(|error| error.to_string()),
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Opens the store, with its index in `dir/data`, and starts its writer. An empty directory is formatted.
    ///
    /// # Errors
    ///
    /// The error of the disk, the index or the store.
    pub async fn open(&self, dir: &Path) -> Result<(Store, JoinHandle<()>), String> {
        std::fs::create_dir_all(dir.join("disk")).map_err(|error| error.to_string())?;
        let disk = self.disk(dir).await?;
        let superblock = match superblock::inspect(&disk, CLUSTER).await.map_err(|error| error.to_string())? {
            DiskState::Ours(superblock) => superblock,
            DiskState::Fresh => {
                let (uuid, created, segment_bytes) = (DiskUuid(2), Timestamp::ZERO, self.segment_bytes);
                let superblock = Superblock { cluster: CLUSTER, uuid, created, salt: 3, segment_bytes };
                superblock::format(&disk, &superblock).await.map_err(|error| error.to_string())?;
                superblock
            }
        };
        let kvs = OsKvs::new(Some(dir.join("data")));
        let index = kvs.open("index-d", INDEX_TABLES).await.map_err(|error| error.to_string())?;
        let opened = ShardStore::open(disk, index, superblock, Some(self.limit_bytes)).await;
        let (store, writer) = opened.map_err(|error| error.to_string())?;
        Ok((store, tokio::spawn(writer)))
    }
}

/// The name of the shard with this number. The shards belong to several groups.
pub fn name(number: u64) -> ShardName {
    let (group, stripe) = (GroupId(u32::try_from(number % 3).unwrap_or_default()), StripeIndex(0));
    ShardName { group, extent: ExtentId(u128::from(number)), stripe, slot: SlotIndex(2) }
}
