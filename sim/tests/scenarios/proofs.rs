//! A proof finds and names every shortfall, and takes no deletion or move for one.

use std::pin::pin;

use bytes::Bytes;
use client::Precondition;
use codec::block_checksums;
use env::Expect;
use env::rpc::{Caller, Leader, Target};
use futures_util::future::{join, select};
use proof::{Fault, Options, OwnerKind, Progress, Prover, Report, Tolerated, Verdict};
use proto::{CommandId, ExtentId, Identity, NodeId, Request, TenantTag, Timestamp, wire};
use sim::world::cluster::{BUCKET, Cluster, TENANT};
use sim::world::plan::Plan;
use simhost::{Death, SimEnv};

use crate::calls::Calls;
use crate::small::*;
use crate::{kill_rack, leader_and_followers, scenario, wait_for};

pub(crate) fn auditor(cluster: &Cluster) -> SimEnv {
    cluster.world.add_host("auditor", "operator/auditor".parse().unwrap()).boot()
}

async fn prove(cluster: &Cluster, env: &SimEnv, options: Options) -> Report {
    let prover = Prover::new(env.clone(), cluster.meta_addresses(), Options { page_extents: 2, ..options });
    prover.run(&|_| {}).await.unwrap().report
}

/// The key of each finding with its only fault, and whether it is readable.
fn faults(report: &Report) -> Vec<(&str, Fault, Option<usize>, bool)> {
    let mut found = Vec::from_iter(report.findings.iter().map(|finding| {
        assert_eq!(finding.faults.len(), 1, "{finding:?}");
        let fault = finding.faults[0];
        (finding.objects[0].key.as_str(), fault.kind, fault.slot, finding.readable)
    }));
    found.sort();
    found
}

/// Commits a stripe of zeros as complete, although the shard of one slot is absent or filled with another byte.
pub(crate) async fn put_faulty(
    cluster: &Cluster,
    env: &SimEnv,
    key: &'static str,
    faulty_slot: u32,
    fill: Option<u8>,
) {
    let caller = Caller::new(env.clone(), cluster.operator().await.unwrap().local().clone());
    let leader = Leader::new(caller, cluster.meta_addresses());
    let (tenant, bucket, size) = (TENANT.to_owned(), BUCKET.to_owned(), 4 * SHARD_BYTES as u64);
    let open = wire::OpenPut {
        tenant: tenant.clone(),
        bucket: bucket.clone(),
        bytes_hint: size,
        ..Default::default()
    };
    let mut lease = leader.ask(open, 10 * SECOND).await.unwrap();
    let wire::Placement { group, epoch, places, .. } = lease.groups.remove(0);
    let granted = Timestamp::from_millis(lease.granted_ms);
    let id = ExtentId::new(granted, faulty_slot.into()).to_wire();
    for (slot, place) in (0..).zip(places) {
        let Some(byte) = (if slot == faulty_slot { fill } else { Some(0) }) else { continue };
        let bytes = Bytes::from(vec![byte; SHARD_BYTES]);
        let write = wire::WriteShard {
            shard: Some(wire::ShardName { group, extent: id.clone(), stripe: 0, slot }),
            disk: place.disk,
            epoch,
            tenant_tag: TenantTag::of(&TENANT.parse().unwrap()).0,
            block_crc32c: block_checksums(&bytes),
            ..Default::default()
        };
        let node =
            Target { address: place.address, expect: Expect::Exactly(Identity::Node(NodeId(place.node))) };
        leader.caller().call(&node, write.into_call(), vec![bytes], 10 * SECOND).await.unwrap();
    }
    let extents = vec![wire::Extent { id, group, epoch, length: size, missing: 0 }];
    let command_id = CommandId::new(granted, faulty_slot.into()).to_wire();
    let commit = wire::CommitObject {
        tenant,
        bucket,
        key: key.into(),
        command_id,
        size,
        extents,
        ..Default::default()
    };
    leader.ask(commit, 10 * SECOND).await.unwrap();
}

/// A proof that continues from any checkpoint has the same result, and skips the groups that have passed.
#[test]
fn a_proof_continues_from_its_checkpoints() {
    scenario(Plan::bench(5), async |cluster, world| {
        Calls::watch(world);
        world.sleep(30 * SECOND).await;
        let env = auditor(cluster);
        for number in 0..10 {
            put(cluster, &number.to_string(), 2).await;
        }
        put_faulty(cluster, &env, "parity", 5, Some(1)).await;
        let checkpoints = env::Lock::new(Vec::new());
        let save = |progress: Progress<'_>| {
            if let Progress::Passed(passed) = progress {
                checkpoints.lock().push(passed.clone());
            }
        };
        let prove = async |checkpoint| {
            let options = Options { checkpoint, ..Options::default() };
            let signed = Prover::new(env.clone(), cluster.meta_addresses(), options).run(&save).await;
            (Report { ended_ms: 0, ..signed.unwrap().report }, std::mem::take(&mut *checkpoints.lock()))
        };
        let (whole, all) = prove(None).await;
        assert!(whole.findings.len() == 1 && all.last().unwrap().counts.extents > 0);
        for at in [0, all.len() / 2, all.len() - 1] {
            let (report, later) = prove(Some(all[at].clone())).await;
            assert_eq!((&report, later.len()), (&whole, all.len() - 1 - at));
        }
    });
}

/// A lost shard is found without a sample, and is then repaired. Wrong content is found by reading.
#[test]
fn lost_and_wrong_shards_are_found() {
    scenario(Plan::bench(5), async |cluster, world| {
        // The simulator's own tap would object to the faulty puts.
        Calls::watch(world);
        world.sleep(30 * SECOND).await;
        let env = auditor(cluster);
        put(cluster, "whole", 5).await;
        let report = prove(cluster, &env, Options::default()).await;
        assert_eq!((report.verdict, report.counts.bytes_read), (Verdict::Passed, 15 * SHARD_BYTES as u64));
        assert_eq!(
            report.tolerates,
            Some(Tolerated { disks: 2, nodes: 2, racks: 1, sites: 0, further_disks: 0 })
        );

        put_faulty(cluster, &env, "lost", 1, None).await;
        put_faulty(cluster, &env, "data", 2, Some(1)).await;
        put_faulty(cluster, &env, "parity", 5, Some(1)).await;
        let report = prove(cluster, &env, Options { sample: Some(0), ..Options::default() }).await;
        assert_eq!(faults(&report), [("lost", Fault::Lost, Some(1), true)]);
        assert_eq!((report.verdict, report.confidence), (Verdict::Degraded, None));
        assert_eq!(
            report.tolerates,
            Some(Tolerated { disks: 1, nodes: 1, racks: 0, sites: 0, further_disks: 0 })
        );

        world.sleep(10 * SECOND).await;
        let wrong = [("data", Fault::Wrong, Some(2), false), ("parity", Fault::Wrong, Some(5), true)];
        assert_eq!(faults(&prove(cluster, &env, Options::default()).await), wrong);
        let report = prove(cluster, &env, Options { findings_max: 1, ..Options::default() }).await;
        assert_eq!(faults(&report), wrong[..1]);
        assert_eq!((report.verdict, report.counts.extents_degraded), (Verdict::Unreadable, 1));
    });
}

/// An object in a substitute group has all its shards, and falls short until they have moved to legal places.
#[test]
fn an_illegal_place_is_found() {
    scenario(Plan::bench(5), async |cluster, _| {
        let env = auditor(cluster);
        kill_rack(cluster, 60 * SECOND);
        put(cluster, "a", 2).await;
        let report = prove(cluster, &env, Options::default()).await;
        let finding = &report.findings[0];
        assert_eq!(
            (report.verdict, finding.faults.len(), finding.tolerates.racks),
            (Verdict::Degraded, 0, 0)
        );
        assert!(finding.violations[0].contains("at most 2") && finding.objects[0].key == "a", "{finding:?}");
        wait_for(cluster, "all places are legal", |status| {
            status.groups_below_policy + status.slots_rebuilding == 0
        })
        .await;
        assert_eq!(prove(cluster, &env, Options::default()).await.verdict, Verdict::Passed);
    });
}

/// Deleted and noncurrent versions, copies and parts are checked and named.
#[test]
fn every_kind_of_owner_is_named() {
    let mut plan = plan(3);
    plan.tunables.grace = 3600 * SECOND;
    scenario(plan, async |cluster, _| {
        let (env, bucket, key) = (auditor(cluster), bucket(cluster).await, "b".parse().unwrap());
        put(cluster, "a", 1).await;
        put(cluster, "a", 1).await;
        let versioning = Some(wire::Versioning::Enabled.into());
        bucket.set(wire::SetBucket { versioning, ..Default::default() }).await.unwrap();
        let source = bucket.versions(wire::ListVersions::default()).await.unwrap().versions.remove(0);
        bucket.copy(&key, &bucket, source, Precondition::None).await.unwrap();
        put(cluster, "a", 1).await;
        let upload = bucket.create_upload(&key, wire::CreateUpload::default()).await.unwrap();
        let facts = async { Ok(Some(wire::S3Facts { md5: vec![0; 16].into(), ..Default::default() })) };
        bucket
            .put_part(&key, (upload, 3), Bytes::from(vec![7; 100_000]), None, Bytes::new(), facts)
            .await
            .unwrap();

        cluster.nodes().iter().for_each(|node| node.process.kill(Death::Process, 600 * SECOND));
        let report = prove(cluster, &env, Options::default()).await;
        let owners = Vec::from_iter(report.findings.iter().flat_map(|finding| &finding.objects));
        assert_eq!((report.counts.extents_unreadable, owners.len()), (4, 5), "{report:?}");
        use OwnerKind::{Current, Deleted, Noncurrent, Part};
        for (key, kind) in [("a", Deleted), ("a", Noncurrent), ("a", Current), ("b", Current), ("b", Part)] {
            let mut names =
                owners.iter().map(|owner| (&*owner.tenant, &*owner.bucket, &*owner.key, owner.kind));
            assert!(names.any(|name| name == (TENANT, BUCKET, key, kind)), "{key} {kind:?}: {owners:?}");
        }
    });
}

/// Shards vanish from their disk in the middle of a slow proof, because their slot moves or their object is deleted.
#[test]
fn a_move_or_a_deletion_is_no_loss() {
    for is_move in [true, false] {
        scenario(plan(4), async |cluster, world| {
            put(cluster, "a", 8).await;
            let (env, shard, began) = (auditor(cluster), first_shard(&extent(cluster)), world.now());
            let change = async {
                world.sleep(SECOND).await;
                if is_move {
                    move_slot(cluster, spare_disk(cluster)).await;
                } else {
                    bucket(cluster).await.delete(&"a".parse().unwrap(), Precondition::None).await.unwrap();
                }
                world.sleep(100 * SECOND).await;
                assert!(!has(cluster, shard));
            };
            let (report, ()) =
                join(prove(cluster, &env, Options { bytes_per_s: 8192, ..Options::default() }), change).await;
            assert_eq!(
                (report.verdict, report.counts.extents),
                (Verdict::Passed, is_move.into()),
                "{report:?}"
            );
            assert!(!is_move || world.now() - began >= 192 * SECOND, "the rate limit holds");
        });
    }
}

/// Proofs pass and skip no lasting extent while objects are replaced, a node is drained, and the leader dies.
#[test]
fn a_busy_cluster_raises_no_alarm() {
    scenario(Plan::bench(2), async |cluster, world| {
        let env = auditor(cluster);
        for key in 0..40 {
            put(cluster, &key.to_string(), 1).await;
        }
        let drain = wire::BeginTask { kind: wire::TaskKind::DrainNode.into(), node: 1, ..Default::default() };
        cluster.admin().await.unwrap().begin_task(drain).await.unwrap();
        let replace = async {
            for key in (0..10).cycle() {
                put(cluster, &key.to_string(), 1).await;
                world.sleep(SECOND / 10).await;
            }
        };
        let proofs = async {
            for round in 0..10 {
                if round == 3 {
                    leader_and_followers(cluster).0.process.kill(Death::Process, SECOND);
                }
                let options = Options {
                    sample: (round % 2 == 1).then_some(3),
                    bytes_per_s: 1 << 20,
                    ..Options::default()
                };
                let report = prove(cluster, &env, options).await;
                assert!(report.verdict == Verdict::Passed && report.counts.extents >= 30, "{report:?}");
            }
        };
        select(pin!(replace), pin!(proofs)).await;
        world.sleep(5 * SECOND).await;
        assert_eq!(prove(cluster, &env, Options::default()).await.counts.extents, 40);
    });
}
