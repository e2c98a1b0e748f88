//! Puts that take long, and uploads that are resumed.

use std::time::Duration;

use bytes::Bytes;
use client::{Bucket, GetOptions, Precondition, PutError, PutOptions, Resumed, Source, SourceError};
use env::{Env, Spawn};
use placement::SlotState;
use proto::wire::UploadKind::{Resumable, SlowPut};
use proto::{ErrorCode, ObjectKey, wire};
use sim::history::{ValueId, content};
use sim::world::cluster::{Cluster, TENANT};
use sim::world::oracle;
use sim::world::plan::Plan;
use simhost::{Death, SimEnv, World};

use crate::small::*;
use crate::{leader_and_followers, scenario, scenario_within};

const STRIPE: u64 = 2 * SHARD_BYTES as u64;
/// A put of at most 1 MiB is read to its end before it is sent.
const SIZE: u64 = 20 * STRIPE + 100;
const HOUR: Duration = Duration::from_hours(1);

/// The bytes of `range` of an object, with a pause before each piece.
struct Slow {
    world: World,
    range: std::ops::Range<u64>,
    piece: u64,
    pause: Duration,
}

impl Source for Slow {
    async fn read(&mut self, _: usize) -> Result<Option<Bytes>, SourceError> {
        self.world.sleep(self.pause).await;
        let mut piece = vec![0; self.piece.min(self.range.end - self.range.start).try_into().unwrap()];
        content::fill(ValueId(1), self.range.start, &mut piece);
        self.range.start += piece.len() as u64;
        Ok((!piece.is_empty()).then(|| piece.into()))
    }
}

/// One source after another.
struct Chained(Slow, Slow);

impl Source for Chained {
    async fn read(&mut self, max: usize) -> Result<Option<Bytes>, SourceError> {
        if self.0.range.is_empty() { self.1.read(max).await } else { self.0.read(max).await }
    }
}

/// A source that gives half of the object after each 20 s.
fn stalling(world: &World) -> Slow {
    Slow { world: world.clone(), range: 0..SIZE, piece: SIZE / 2 + 1, pause: 20 * SECOND }
}

fn patient() -> PutOptions {
    PutOptions { timeout: Some(600 * SECOND), ..PutOptions::default() }
}

fn key() -> ObjectKey {
    "long".parse().unwrap()
}

/// The get also compares the checksum of the whole object.
async fn assert_stored(bucket: &Bucket<SimEnv>, size: u64) {
    let mut stream = bucket.get(&key(), GetOptions::default()).await.unwrap();
    let mut offset = 0;
    while let Some(piece) = stream.next().await.unwrap() {
        content::verify(ValueId(1), size, offset, &piece).unwrap();
        offset += piece.len() as u64;
    }
    assert_eq!(offset, size);
}

/// Moves one slot of each erasure-coded group to another disk, and waits for the moves.
async fn move_everywhere(cluster: &Cluster, slot: u32) {
    let map = metadata(cluster).machine.map().clone();
    let server = leader_and_followers(cluster).0.server().unwrap();
    for group in map.groups().values().filter(|group| group.slots.len() == 3) {
        // The disks that still have to drop a slot of the group are refused.
        let mut refusals = Vec::new();
        let spares =
            Vec::from_iter(map.disks().keys().filter(|disk| group.disks().all(|other| other != **disk)));
        for to_disk in &spares {
            let call =
                wire::MoveSlot { group: group.id.0, slot, epoch: group.epoch.0, to_disk: to_disk.0, task: 0 };
            let Err(refusal) = server.propose(wire::command::Action::MoveSlot(call)).await else { break };
            refusals.push(refusal);
        }
        assert!(refusals.len() < spares.len(), "{refusals:?}");
    }
    let is_whole = |group: &placement::Group| group.slots.iter().all(|slot| slot.state == SlotState::Whole);
    until(cluster, || metadata(cluster).machine.map().groups().values().all(is_whole)).await;
}

fn shards_on_disks(cluster: &Cluster) -> usize {
    oracle::disks(cluster).by_uuid.values().map(|disk| disk.survey.shards.len()).sum()
}

/// Fewer heartbeats let hours pass sooner.
fn plan_for_hours(racks: usize) -> Plan {
    let mut plan = plan(racks);
    let timing = &mut plan.tunables;
    (timing.raft_heartbeat, timing.election_min, timing.election_max) =
        (5 * SECOND, 10 * SECOND, 15 * SECOND);
    (timing.node_heartbeat, timing.suspect_after, timing.down_after) =
        (20 * SECOND, 60 * SECOND, 120 * SECOND);
    (timing.disk_retry, timing.timeout) = (600 * SECOND, 120 * SECOND);
    plan
}

/// Three uploads get no part for seven hours. The leader aborts that of the dead put, and keeps those of the running put and of the
/// resumable one.
#[test]
fn the_leader_aborts_the_upload_of_a_dead_put() {
    scenario_within(9 * HOUR, plan_for_hours(3), async |cluster, world| {
        let bucket = bucket(cluster).await;
        // After the first half, a byte arrives in each five minutes.
        let trickle =
            || Slow { world: world.clone(), range: SIZE / 2..SIZE / 2 + 90, piece: 1, pause: 300 * SECOND };
        let source = || Chained(Slow { range: 0..SIZE / 2, ..stalling(world) }, trickle());
        let host = world.add_host("dying", format!("tenant/{TENANT}").parse().unwrap());
        let env = host.boot();
        let client =
            client::Cluster::connect(env.clone(), client::Options::new(cluster.meta_addresses())).await;
        let own = client.unwrap().tenant(bucket.tenant().clone()).bucket(bucket.name().clone());
        let resumable =
            own.create_resumable(&"resumable".parse().unwrap(), Default::default()).await.unwrap();
        let (first, second) = (source(), source());
        env.spawn().spawn("puts", async move {
            let key = "dead".parse().unwrap();
            drop(futures_util::join!(own.put(&key, first, patient()), resumable.put(second, patient())));
        });
        let kinds = async || {
            let list = wire::ListUploads { with_hidden: true, with_details: true, ..Default::default() };
            let uploads = bucket.uploads(list).await.unwrap().uploads;
            Vec::from_iter(uploads.into_iter().map(|upload| upload.details.unwrap().kind()))
        };
        let watch = async {
            world.sleep(HOUR / 4).await;
            host.kill(Death::Process);
            world.sleep(5 * HOUR).await;
            assert_eq!(kinds().await, [SlowPut, SlowPut, Resumable]);
            world.sleep(2 * HOUR).await;
            assert_eq!(kinds().await, [SlowPut, Resumable]);
        };
        let key = key();
        let (put, ()) = futures_util::join!(bucket.put(&key, source(), patient()), watch);
        assert_stored(&bucket, put.unwrap().size).await;
    });
}

/// Each hour the leader dies and a slot of each group moves. The object has its lock, and its condition is checked at the end.
#[test]
fn a_put_takes_a_day() {
    let plan = Plan { metas: 3, ..plan_for_hours(6) };
    scenario_within(26 * HOUR, plan, async |cluster, world| {
        let bucket = bucket(cluster).await;
        bucket
            .set(wire::SetBucket { versioning: Some(wire::Versioning::Enabled.into()), ..Default::default() })
            .await
            .unwrap();
        bucket.set_object_lock(Some(wire::DefaultRetention::default()), None).await.unwrap();
        let until_ms = cluster.operator().await.unwrap().now().after(48 * HOUR).as_millis();
        let retention = Some(wire::Retention { mode: wire::LockMode::Compliance.into(), until_ms });
        let lock = Some(wire::Lock { retention, ..Default::default() });
        let began = world.now();
        let source =
            Slow { world: world.clone(), range: 0..288 * 20_000, piece: 20_000, pause: 300 * SECOND };
        let options =
            PutOptions { precondition: Precondition::IfAbsent, size_hint: Some(288 * 20_000), ..patient() };
        let key = key();
        let put =
            bucket.put_described(&key, source, options, Some(wire::S3Facts { lock, ..Default::default() }));
        let faults = async {
            for hour in 1..24 {
                world.sleep_until(began + hour * HOUR).await;
                move_everywhere(cluster, hour % 3).await;
                leader_and_followers(cluster).0.process.kill(Death::Power, 60 * SECOND);
            }
        };
        let (put, ()) = futures_util::join!(put, faults);
        let (receipt, _) = put.unwrap();
        assert!(world.now() - began >= 24 * HOUR);
        assert_eq!((receipt.tolerates.racks, receipt.slots_missing), (1, 0));
        assert_stored(&bucket, receipt.size).await;
        let (object, _) = bucket.describe(&key, 0).await.unwrap();
        assert_eq!((object.facts.lock, object.info.crc32c), (lock, receipt.crc32c));
        assert_eq!(bucket.settings().await.unwrap().upload_bytes, 0);
    });
}

/// The shards of the first half would be left behind on the old disks if they were not committed.
#[test]
fn all_slots_move_during_a_stall() {
    scenario(plan(6), async |cluster, world| {
        let bucket = bucket(cluster).await;
        let moves = async {
            world.sleep(23 * SECOND).await;
            for slot in 0..3 {
                move_everywhere(cluster, slot).await;
            }
        };
        let key = key();
        let (put, ()) = futures_util::join!(bucket.put(&key, stalling(world), patient()), moves);
        assert_eq!(put.unwrap().size, SIZE);
        assert_stored(&bucket, SIZE).await;
    });
}

/// A put removes its parts when it is dropped or refused. If the put cannot, they expire. The model of the metadata checks
/// that they do so after a week at the latest.
#[test]
fn an_abandoned_put_leaves_no_byte() {
    for end in ["dropped", "refused", "forgotten"] {
        let mut plan = plan(3);
        plan.tunables.orphan_period = 20 * SECOND;
        scenario(plan, async |cluster, world| {
            let bucket = bucket(cluster).await;
            let key = key();
            let options =
                PutOptions { precondition: Precondition::IfVersion(proto::Version(1)), ..patient() };
            let mut put = Box::pin(bucket.put(&key, stalling(world), options));
            futures_util::future::select(put.as_mut(), Box::pin(world.sleep(30 * SECOND))).await;
            assert_eq!(bucket.settings().await.unwrap().upload_bytes, 10 * STRIPE);
            match end {
                "dropped" => drop(put),
                "refused" => assert!(matches!(put.await, Err(PutError::PreconditionFailed(_)))),
                _ => {
                    std::mem::forget(put);
                    let rules = vec![wire::ExpiryRule {
                        id: "old".into(),
                        uploads_after_ms: 60_000,
                        ..Default::default()
                    }];
                    bucket
                        .set(wire::SetBucket {
                            expiry: Some(wire::ExpiryRules { rules }),
                            ..Default::default()
                        })
                        .await
                        .unwrap();
                }
            }
            bucket.settle().await;
            world.sleep(120 * SECOND).await;
            assert_eq!(shards_on_disks(cluster), 0, "{end}");
            assert_eq!(
                (bucket.settings().await.unwrap().upload_bytes, metadata(cluster).committed().len()),
                (0, 0),
                "{end}"
            );
        });
    }
}

/// A freeze ends a slow put, and refuses its abort, too. The parts go soon after the thaw.
#[test]
fn the_parts_of_a_frozen_put_go_after_the_thaw() {
    scenario(plan(3), async |cluster, world| {
        let (bucket, admin, key) = (bucket(cluster).await, cluster.admin().await.unwrap(), key());
        let freeze = async {
            world.sleep(30 * SECOND).await;
            admin.freeze(Some(bucket.tenant())).await.unwrap();
        };
        let (put, ()) = futures_util::join!(bucket.put(&key, stalling(world), patient()), freeze);
        assert_eq!(put.unwrap_err().code(), Some(ErrorCode::Locked));
        bucket.settle().await;
        assert_ne!(bucket.settings().await.unwrap().upload_bytes, 0);
        admin.thaw(Some(bucket.tenant())).await.unwrap();
        world.sleep(40 * SECOND).await;
        assert_eq!(bucket.settings().await.unwrap().upload_bytes, 0);
    });
}

/// A slow put replaces an object under a quota that has no room for both. It cannot go further than a fast one.
#[test]
fn parts_fit_the_quota_of_their_object() {
    scenario(plan(3), async |cluster, world| {
        let bucket = bucket(cluster).await;
        let quota = Some(wire::Quota { bytes: Some(SIZE), objects: Some(1) });
        bucket.set(wire::SetBucket { quota, ..Default::default() }).await.unwrap();
        for _ in 0..2 {
            bucket.put(&key(), stalling(world), patient()).await.unwrap();
        }
        let larger = bucket.put(&key(), Slow { range: 0..2 * SIZE, ..stalling(world) }, patient()).await;
        assert_eq!(larger.unwrap_err().code(), Some(ErrorCode::QuotaExceeded));
        bucket.settle().await;
        assert_eq!(bucket.settings().await.unwrap().upload_bytes, 0);
        assert_stored(&bucket, SIZE).await;
    });
}

/// A process that was taken for dead replaces a part of its successor by a shorter one. The completion notices that, and a further
/// attempt continues behind the shorter part.
#[test]
fn a_late_part_never_changes_a_resumed_object() {
    scenario(plan(3), async |cluster, world| {
        let bucket = bucket(cluster).await;
        let key = key();
        let late = bucket.create_resumable(&key, Default::default()).await.unwrap();
        let id = late.id();
        let resume = async || match bucket.resume(&key, id).await.unwrap() {
            Resumed::Open(upload) => upload,
            Resumed::Completed(version) => panic!("completed as {version}"),
        };
        let successor = resume().await.put(stalling(world), patient());
        let zombie = late.put(Slow { piece: 9 * STRIPE, pause: 25 * SECOND, ..stalling(world) }, patient());
        let zombie = futures_util::future::select(Box::pin(zombie), Box::pin(world.sleep(30 * SECOND)));
        let (refused, ()) = futures_util::join!(successor, async { drop(zombie.await) });
        assert_eq!(refused.unwrap_err().code(), Some(ErrorCode::InvalidRequest));
        let upload = resume().await;
        assert_eq!(upload.offset(), 9 * STRIPE);
        let receipt =
            upload.put(Slow { range: 9 * STRIPE..SIZE, ..stalling(world) }, patient()).await.unwrap();
        assert_stored(&bucket, SIZE).await;
        assert_eq!(receipt.crc32c, bucket.head(&key).await.unwrap().crc32c);
        assert!(
            matches!(bucket.resume(&key, id).await, Ok(Resumed::Completed(version)) if version == receipt.version)
        );
    });
}
