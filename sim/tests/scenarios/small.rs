//! A small cluster, in which a story can follow single shards.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use proto::{DiskId, ShardName, SlotIndex, StripeIndex, wire};
use sim::world::cluster::{BUCKET, Cluster, NodeHost, TENANT};
use sim::world::oracle::{self, Committed, Metadata};
use sim::world::plan::{NodePlan, Plan};
use simhost::DiskDevice;
use simhost::disk::Damage;

pub(crate) const SECOND: Duration = Duration::from_secs(1);
pub(crate) const SHARD_BYTES: usize = 64 << 10;

/// One metadata server, and racks of one node with one disk. The code is 2 + 1.
pub(crate) fn plan(racks: usize) -> Plan {
    let mut plan = Plan::bench(5);
    (plan.metas, plan.racks) = (1, vec![vec![NodePlan { disks: vec![16 << 20] }]; racks]);
    (plan.profile.k, plan.profile.m, plan.profile.small_bytes_max, plan.profile.slots_per_disk) =
        (2, 1, 0, 1);
    plan
}

pub(crate) async fn bucket(cluster: &Cluster) -> client::Bucket<simhost::SimEnv> {
    cluster.operator().await.unwrap().tenant(TENANT.parse().unwrap()).bucket(BUCKET.parse().unwrap())
}

/// Puts objects with these numbers as their keys, which lie in the metadata.
pub(crate) async fn put_inline(cluster: &Cluster, numbers: std::ops::Range<u32>, bytes: usize) {
    let bucket = bucket(cluster).await;
    for number in numbers {
        let key = number.to_string().parse().unwrap();
        bucket.put(&key, Bytes::from(vec![7; bytes]), client::PutOptions::default()).await.unwrap();
    }
}

/// Puts an object of this many stripes.
pub(crate) async fn put(cluster: &Cluster, key: &str, stripes: usize) {
    let (bucket, bytes) = (bucket(cluster).await, Bytes::from(vec![7; stripes * 2 * SHARD_BYTES]));
    bucket.put(&key.parse().unwrap(), bytes, client::PutOptions::default()).await.unwrap();
}

/// Whether a get returns the object of [`put`].
pub(crate) async fn is_readable(cluster: &Cluster, key: &str, stripes: usize) -> bool {
    let mut stream = bucket(cluster).await.get(&key.parse().unwrap(), Default::default()).await.unwrap();
    let mut bytes = Vec::new();
    while let Ok(Some(piece)) = stream.next().await {
        bytes.extend_from_slice(&piece);
    }
    bytes == vec![7; stripes * 2 * SHARD_BYTES]
}

pub(crate) fn metadata(cluster: &Cluster) -> Metadata {
    oracle::latest(cluster).unwrap()
}

/// The first committed extent.
pub(crate) fn extent(cluster: &Cluster) -> Committed {
    metadata(cluster).committed().remove(0)
}

/// The first shard of an extent, and its disk.
pub(crate) fn first_shard(extent: &Committed) -> (ShardName, DiskId) {
    (oracle::shard_name(extent.group.id, extent.id, StripeIndex(0), SlotIndex(0)), extent.group.slots[0].disk)
}

/// Whether the shard is on the disk, and undamaged.
pub(crate) fn has(cluster: &Cluster, (shard, disk): (ShardName, DiskId)) -> bool {
    oracle::disks(cluster).has(&metadata(cluster), disk, &shard)
}

pub(crate) fn node_of(cluster: &Cluster, disk: DiskId) -> Arc<NodeHost> {
    let id = metadata(cluster).machine.map().disks()[&disk].node;
    cluster.nodes().into_iter().find(|node| node.id == id).unwrap()
}

pub(crate) fn device(cluster: &Cluster, disk: DiskId) -> DiskDevice {
    let node = node_of(cluster, disk);
    node.process.host().disk(&node.disks[0]).unwrap()
}

pub(crate) fn damage(cluster: &Cluster, (shard, disk): (ShardName, DiskId)) {
    let place = &oracle::disks(cluster).by_uuid[&metadata(cluster).disk_uuid(disk).unwrap()].places[&shard];
    assert!(device(cluster, disk).damage(&place.file, Damage::Flip { offset: place.shard.start, mask: 1 }));
}

/// A disk without a slot of the first extent.
pub(crate) fn spare_disk(cluster: &Cluster) -> DiskId {
    let slots = extent(cluster).group.slots;
    (1..).map(DiskId).find(|disk| slots.iter().all(|slot| slot.disk != *disk)).unwrap()
}

/// Moves the first slot of the first extent.
pub(crate) async fn move_slot(cluster: &Cluster, to: DiskId) {
    let group = extent(cluster).group;
    let slot = wire::MoveSlot { group: group.id.0, slot: 0, epoch: group.epoch.0, to_disk: to.0, task: 0 };
    cluster.metas()[0].server().unwrap().propose(wire::command::Action::MoveSlot(slot)).await.unwrap();
}

/// Waits until the condition holds. The scenario fails at its time limit.
pub(crate) async fn until(cluster: &Cluster, holds: impl Fn() -> bool) {
    while !holds() {
        cluster.world.sleep(SECOND / 50).await;
    }
}
