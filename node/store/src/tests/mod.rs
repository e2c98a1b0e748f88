//! Tests of single promises of the store, on a disk in memory that can lose power, fail and rot.
//! [`model`](super::model) tests that the store keeps its promises in any order of events.

mod basics;
mod batches;
mod damage;
mod failures;
mod fixtures;
mod free_space;
mod hostile;
mod index;
mod logs;
mod offline;
mod packs;
mod runs;
mod strangers;

use std::future::Future;

use bytes::Bytes;
use env::{Disk, Kv, Priority, StorageErrorKind};
use futures_util::future::join;
use proto::{
    ClusterId, DiskUuid, Epoch, ExtentId, GroupId, ShardName, SlotIndex, StripeIndex, TenantTag, Timestamp,
};
use simhost::disk::SimDisk;
use simhost::kv::ScratchKv;
use tokio::task::yield_now;

use crate::record::SegmentId;
use crate::shard::RecordPlace;
use crate::superblock::Superblock;
use crate::testing::block_on;
use crate::*;

type Store = ShardStore<SimDisk, ScratchKv>;

const SEGMENT_BYTES: u64 = 256 << 10;
const SUPERBLOCK: Superblock = Superblock {
    cluster: ClusterId(1),
    uuid: DiskUuid(2),
    created: Timestamp::ZERO,
    salt: 0x5a17,
    segment_bytes: SEGMENT_BYTES,
};
const TAG: TenantTag = TenantTag(7);
const EPOCH: Epoch = Epoch(3);

fn disk() -> SimDisk {
    SimDisk::scratch(16 * SEGMENT_BYTES)
}

fn kv() -> ScratchKv {
    ScratchKv::new(INDEX_TABLES)
}

/// Opens the store, runs `work` once the store is idle, and closes the store.
fn with<T>(disk: &SimDisk, kv: &ScratchKv, work: impl AsyncFnOnce(Store) -> T) -> T {
    block_on(async {
        let (store, writer) = open(disk, kv).await.unwrap();
        let work = async {
            settle().await;
            work(store).await
        };
        join(work, writer).await.0
    })
}

/// Waits until all background work has ended.
async fn settle() {
    for _ in 0..1_000 {
        yield_now().await;
    }
}

/// The store, and its writer, which the caller has to run.
async fn open(disk: &SimDisk, kv: &ScratchKv) -> Result<(Store, impl Future<Output = ()>), StoreError> {
    ShardStore::open(disk.clone(), kv.clone(), SUPERBLOCK, None).await
}

/// The error with which the store cannot be opened.
fn refusal(disk: &SimDisk, kv: &ScratchKv) -> Option<StoreError> {
    block_on(open(disk, kv)).err()
}

fn name(group: u32, extent: u128, stripe: u32, slot: u8) -> ShardName {
    ShardName {
        group: GroupId(group),
        extent: ExtentId(extent),
        stripe: StripeIndex(stripe),
        slot: SlotIndex(slot),
    }
}

/// The name with this number.
fn numbered(number: u32) -> ShardName {
    name(1, u128::from(number), 0, 0)
}

fn content(seed: u32, length: usize) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9e37_79b9).wrapping_add(1);
    let byte = |_| {
        state = state.wrapping_mul(0x0019_660d).wrapping_add(0x3c6e_f35f);
        state.to_be_bytes()[0]
    };
    (0..length).map(byte).collect()
}

fn shard(name: ShardName, bytes: &[u8]) -> CheckedShard {
    let mut shard = NewShard::new(name, EPOCH, TAG, bytes.len()).unwrap();
    bytes.chunks(1000).for_each(|chunk| shard.push(chunk).unwrap());
    shard.with_hint(hint(bytes)).unwrap().seal().unwrap()
}

/// The hint of a shard with these bytes, which is empty for the shortest ones.
fn hint(bytes: &[u8]) -> Bytes {
    Bytes::copy_from_slice(&bytes[64.min(bytes.len())..bytes.len().min(200)])
}

async fn put<D: Disk, K: Kv>(
    store: &ShardStore<D, K>,
    name: ShardName,
    bytes: &[u8],
) -> Result<(), StoreError> {
    store.put(shard(name, bytes), Priority::Client).await.map(|_| ())
}

async fn get<D: Disk, K: Kv>(store: &ShardStore<D, K>, name: ShardName) -> Result<Vec<u8>, StoreError> {
    let read = store.read(name, 0, 0, Priority::Client).await?;
    assert_eq!(read.hint, hint(&read.bytes), "{name}");
    Ok(read.bytes.to_vec())
}

/// Where a shard lies: the file, and the offset of its record.
fn place(store: &Store, name: ShardName) -> (String, usize) {
    let RecordPlace { file, offset, .. } = store.place(name).unwrap().unwrap();
    (file.to_string(), usize::try_from(offset).unwrap())
}

/// Bytes of the record of a shard of this length.
fn record_bytes(length: usize) -> u64 {
    (HEADER_BYTES + length.next_multiple_of(HEADER_BYTES)) as u64
}
