//! The seeks that each kind of work costs on hard disks. With `--nocapture`, these tests print the figures of docs/operators/set-up/sizing.md.

use bytes::Bytes;
use client::{GetOptions, PutOptions};
use env::Priority;
use futures_util::future::join;
use futures_util::{StreamExt, stream};
use proto::wire::{self, TaskKind};
use proto::{
    ClusterId, DiskId, DiskUuid, Epoch, ExtentId, GroupId, Level, ObjectKey, SlotIndex, StripeIndex,
    TenantTag, Timestamp,
};
use sim::world::cluster::Cluster;
use sim::world::oracle;
use sim::world::plan::{NodePlan, Plan};
use simhost::disk::SimDisk;
use simhost::kv::ScratchKv;
use simhost::{DiskDevice, World, WorldOptions};
use store::superblock::Superblock;
use store::{NewShard, ShardStore};

use crate::scenario;
use crate::small::{self, SECOND, bucket, device};

const DISKS: u32 = 7;
const SEGMENT_BYTES: usize = 16 << 20;

/// Prints the seeks for one of `count` units of work, and checks their bound.
fn check(work: &str, seeks: u64, count: usize, seeks_max: f64) {
    let seeks = seeks as f64 / count as f64;
    println!("{work}: {seeks:.1} seeks");
    assert!(seeks > 0.0 && seeks <= seeks_max, "{work}: {seeks} seeks, expected at most {seeks_max}");
}

/// Counts the seeks of all disks.
struct Meter {
    world: World,
    object_bytes: usize,
    disks: Vec<DiskDevice>,
}

impl Meter {
    /// Makes the disks as slow as hard disks, since their speed decides which writes share a flush.
    fn install(cluster: &Cluster, disks: u32, object_bytes: usize) -> Self {
        let disks = Vec::from_iter((1..=disks).map(|disk| device(cluster, DiskId(disk))));
        disks.iter().for_each(|disk| disk.make_hard_disk(1));
        Self { world: cluster.world.clone(), object_bytes, disks }
    }

    async fn check(&self, name: &str, count: usize, seeks_max: f64, work: impl Future<Output = ()>) {
        // A log that has become idle confirms its end.
        self.world.sleep(3 * SECOND).await;
        let seeks = || self.disks.iter().map(|disk| disk.counters().seeks).sum::<u64>();
        let before = seeks();
        work.await;
        check(
            &format!("objects of {} KiB, {name}", self.object_bytes >> 10),
            seeks() - before,
            count,
            seeks_max,
        );
    }
}

fn key(number: usize) -> ObjectKey {
    number.to_string().parse().unwrap()
}

async fn scrub(cluster: &Cluster) {
    let admin = cluster.admin().await.unwrap();
    admin.begin_task(wire::BeginTask { kind: TaskKind::Scrub.into(), ..Default::default() }).await.unwrap();
    while admin.tasks().await.unwrap().tasks.iter().any(wire::Task::is_active) {
        cluster.world.sleep(SECOND).await;
    }
}

async fn lose(cluster: &Cluster, disk: DiskId) {
    device(cluster, disk).set_gone(true);
    loop {
        cluster.world.sleep(SECOND).await;
        let status = cluster.admin().await.unwrap().status().await.unwrap();
        if status.disks[disk.0 as usize - 1].slots == 0 && status.slots_rebuilding == 0 {
            return;
        }
    }
}

/// Puts, gets, scrubs and repairs objects under `rs-4-2`. `max` has the bounds of these steps, in their order.
fn count_seeks(object_bytes: usize, objects: usize, max: [f64; 5]) {
    let mut plan = Plan::bench(5);
    (plan.metas, plan.racks) = (1, vec![vec![NodePlan { disks: vec![256 << 30] }]; DISKS as usize]);
    (plan.profile.shard_bytes, plan.profile.small_bytes_max) = (1 << 20, 64 << 10);
    (plan.tunables.out_after, plan.tunables.run_shards) = (20 * SECOND, 5);
    scenario(plan, async |cluster, world| {
        world.network().set_tap(None);
        // The first scrub ends while the disks are empty.
        world.sleep(75 * SECOND).await;
        let (meter, bucket) = (Meter::install(cluster, DISKS, object_bytes), bucket(cluster).await);
        let content = Bytes::from(vec![7; object_bytes]);
        let put = async |number| {
            bucket.put(&key(number), content.clone(), PutOptions::default()).await.unwrap();
        };
        let get = async |number| {
            let mut object = bucket.get(&key(number), GetOptions::default()).await.unwrap();
            while object.next().await.unwrap().is_some() {}
        };
        meter.check("a lone put", 1, max[0], put(objects)).await;
        let puts = stream::iter(0..objects).for_each_concurrent(None, &put);
        meter.check(&format!("one of {objects} concurrent puts"), objects, max[1], puts).await;
        meter.check("a get", objects, max[2], stream::iter(0..objects).for_each(&get)).await;
        let disks = cluster.admin().await.unwrap().status().await.unwrap().disks;
        let shards = disks.into_iter().map(|disk| disk.report.unwrap());
        let shards =
            Vec::from_iter(shards.map(|report| (usize::try_from(report.shards).unwrap(), report.disk)));
        meter
            .check(
                "the scrub of a shard",
                shards.iter().map(|(count, _)| count).sum(),
                max[3],
                scrub(cluster),
            )
            .await;
        let (lost, fullest) = shards.into_iter().max().unwrap();
        meter.check("the repair of a shard", lost, max[4], lose(cluster, DiskId(fullest))).await;
    });
}

#[test]
fn copies_cost_few_seeks() {
    count_seeks(16 << 10, 64, [6.0, 1.0, 2.0, 2.0, 4.5]);
}

#[test]
fn single_stripes_cost_few_seeks() {
    count_seeks(1 << 20, 16, [12.0, 4.0, 4.0, 1.0, 7.0]);
}

#[test]
fn large_objects_cost_few_seeks() {
    count_seeks(16 << 20, 2, [48.0, 48.0, 16.0, 0.5, 2.5]);
}

/// The small puts of a client share flushes even if the cluster has far more disks than the client has puts under way.
#[test]
fn small_puts_meet_in_a_large_cluster() {
    let mut plan = Plan::bench(5);
    (plan.metas, plan.racks) = (1, vec![vec![NodePlan { disks: vec![256 << 30; 10] }]; 6]);
    (plan.profile.small_bytes_max, plan.profile.slots_per_disk) = (64 << 10, 6);
    scenario(plan, async |cluster, world| {
        world.network().set_tap(None);
        world.sleep(75 * SECOND).await;
        let (meter, bucket) = (Meter::install(cluster, 60, 16 << 10), bucket(cluster).await);
        let put = async |number| {
            bucket.put(&key(number), Bytes::from(vec![7; 16 << 10]), PutOptions::default()).await.unwrap();
        };
        let puts = stream::iter(0..320).for_each_concurrent(16, &put);
        meter.check("one of 16 puts at a time on 60 disks", 320, 3.0, puts).await;
    });
}

/// The scheduled scrub of a disk with large and small shards does not read the small ones in a burst.
#[test]
fn scheduled_scrubs_spread_their_seeks() {
    let mut plan = small::plan(3);
    plan.tunables.audit_period = 100 * SECOND;
    scenario(plan, async |cluster, world| {
        world.sleep(30 * SECOND).await;
        small::put(cluster, "large", 40).await;
        let bucket = bucket(cluster).await;
        for number in 0..40 {
            bucket.put(&key(number), Bytes::from(vec![7; 5000]), PutOptions::default()).await.unwrap();
        }
        let (disk, mut reads) = (device(cluster, DiskId(1)), Vec::new());
        // This ends before the period does, since a late scrub hurries.
        for _ in 0..75 {
            let before = disk.counters().reads;
            world.sleep(SECOND).await;
            reads.push(disk.counters().reads - before);
        }
        assert!(reads.iter().sum::<u64>() >= 10 && reads.iter().all(|reads| *reads <= 3), "{reads:?}");
    });
}

/// The seeks of a compaction depend on the bytes of the segment, and not on the number of its shards.
#[test]
fn compaction_costs_few_seeks() {
    for shard_bytes in [16 << 10, 256 << 10, 1 << 20] {
        let world = World::new(WorldOptions::new(1));
        let seeks = world.run(SECOND, compact_half(shard_bytes)).unwrap();
        check(
            &format!("shards of {} KiB, the compaction of a MiB", shard_bytes >> 10),
            seeks,
            SEGMENT_BYTES >> 20,
            2.0,
        );
    }
}

/// Fills a segment, deletes every second shard, and returns the seeks of the compaction. No put or deletion flushes the index.
async fn compact_half(shard_bytes: usize) -> u64 {
    let segment_bytes = SEGMENT_BYTES as u64;
    let (disk, index) = (SimDisk::scratch(64 * segment_bytes), ScratchKv::new(store::INDEX_TABLES));
    let superblock = Superblock {
        cluster: ClusterId(1),
        uuid: DiskUuid(2),
        created: Timestamp::ZERO,
        salt: 3,
        segment_bytes,
    };
    let (store, writer) = ShardStore::open(disk.clone(), index.clone(), superblock, None).await.unwrap();
    let work = async move {
        store.raise_format(Level::PACKS).await.unwrap();
        let name =
            |number| oracle::shard_name(GroupId(1), ExtentId(number as u128), StripeIndex(0), SlotIndex(0));
        let put = async |name| {
            let mut shard = NewShard::new(name, Epoch(1), TenantTag(1), shard_bytes).unwrap();
            shard.push(&vec![7; shard_bytes]).unwrap();
            store.put(shard.seal().unwrap(), Priority::Client).await.unwrap();
        };
        let delete = async |name| assert_eq!(store.delete(name).await.unwrap().get().shards, 1);
        let (names, flushes) = ((0..SEGMENT_BYTES / shard_bytes).map(name), index.flushes());
        stream::iter(names.clone()).for_each_concurrent(8, &put).await;
        stream::iter(names.step_by(2)).for_each_concurrent(8, &delete).await;
        let seeks = disk.device().counters().seeks;
        assert!(store.compact().await.unwrap());
        assert_eq!(
            index.flushes() - flushes,
            2,
            "the index is flushed before and after the segment is freed"
        );
        disk.device().counters().seeks - seeks
    };
    join(work, writer).await.0
}
