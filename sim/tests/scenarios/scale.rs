//! The behaviour that large clusters need, on small ones.

use std::time::Duration;

use proto::{ByteSize, wire};
use sim::run::large_node;
use sim::run::rehearsal::{Event, Rehearsal, rehearse};
use sim::world::cluster::{BUCKET, Cluster, TENANT, index_of};
use sim::world::plan::{NodePlan, Plan};
use simhost::Death;
use simhost::net::Link;

use crate::calls::Calls;
use crate::small::*;
use crate::{leader_and_followers, scenario, scenario_within, wait_for};

/// Followers answer reads with the latest version although they lag, and reads go on without them.
#[test]
fn followers_answer_reads() {
    let mut plan = plan(3);
    (plan.metas, plan.tunables.follower_reads) = (3, true);
    scenario(plan, async |cluster, world| {
        let ((leader, followers), calls, bucket) =
            (leader_and_followers(cluster), Calls::watch(world), bucket(cluster).await);
        let hosts = [&leader, &followers[0], &followers[1]].map(|meta| meta.process.host().id());
        // The client learns the voters with its next list of servers.
        world.sleep(301 * SECOND).await;
        world.network().set_link(hosts[0], hosts[1], Link::Slow { extra_us: 40_000 });
        for size in 1..=60 {
            if size == 31 {
                assert_eq!(
                    [1, 2].map(|follower| calls.times("raft-read-index", hosts[follower]).len()),
                    [10, 10]
                );
                followers[0].process.kill(Death::Power, 900 * SECOND);
            }
            put_inline(cluster, 0..1, size).await;
            assert_eq!(bucket.head(&"0".parse().unwrap()).await.unwrap().size, size as u64);
        }
    });
}

/// New disks get new groups, and no stored shard moves for that. The map and the status have many pages by then.
#[test]
fn groups_come_with_disks() {
    let mut plan = plan(3);
    (plan.profile.slots_per_disk, plan.tunables.out_after, plan.tunables.page_bytes) = (6, 20 * SECOND, 300);
    scenario(plan, async |cluster, world| {
        put(cluster, "old", 2).await;
        let (before, admin) = (extent(cluster).group, cluster.admin().await.unwrap());
        (1..=9).for_each(|node| drop(cluster.add_node(node % 3 + 1, &NodePlan { disks: vec![16 << 20] })));
        wait_for(cluster, "each disk has its slots", |status| {
            status.disks.len() == 12 && status.disks.iter().all(|disk| disk.slots >= 10)
        })
        .await;
        world.sleep(5 * SECOND).await;
        assert_eq!(extent(cluster).group, before);
        assert_eq!(admin.map().await.unwrap(), metadata(cluster).machine.map().into());
        for number in 0..20 {
            put(cluster, &number.to_string(), 1).await;
        }
        let new = metadata(cluster)
            .committed()
            .into_iter()
            .filter(|extent| extent.group.slots[0].disk.0 > 3)
            .count();
        assert!(new >= 10, "{new} of 20 objects are on new disks");
    });
}

async fn delete_bucket(cluster: &Cluster) {
    let (tenant, bucket, kind) = (TENANT.into(), BUCKET.into(), wire::TaskKind::DeleteBucket.into());
    let begin = wire::BeginTask { kind, tenant, bucket, ..Default::default() };
    cluster.admin().await.unwrap().begin_task(begin).await.unwrap();
}

/// A deleted bucket is emptied in few commands, at the configured rate.
#[test]
fn deletions_keep_to_their_rate() {
    let mut plan = plan(3);
    plan.tunables.delete_objects_per_s = 500;
    scenario(plan, async |cluster, world| {
        put_inline(cluster, 0..2_500, 1).await;
        let (began, first) = (world.now(), metadata(cluster).rows.applied);
        delete_bucket(cluster).await;
        wait_for(cluster, "the objects are gone", |status| status.objects == 0).await;
        let (took, entries) = (world.now() - began, metadata(cluster).rows.applied - first);
        assert!((4 * SECOND..7 * SECOND).contains(&took) && entries < 10, "{took:?}, {entries} entries");
    });
}

/// During a bulk deletion, drops are held back for up to a minute. They are offered at once while disks are short of space, and
/// when the leader has crashed and finished the deletion.
#[test]
fn a_bulk_deletion_drops_in_batches() {
    for (crashes, is_full) in [(false, false), (true, false), (false, true)] {
        let mut plan = plan(3);
        // The first command is followed by a pause of 100 s.
        (plan.profile.slots_per_disk, plan.tunables.delete_objects_per_s) = (30, 20);
        scenario(plan, async |cluster, world| {
            for number in 0..40 {
                put(cluster, &format!("-{number}"), 1).await;
            }
            let shards: Vec<_> = metadata(cluster).committed().iter().map(first_shard).collect();
            let left = || shards.iter().filter(|shard| has(cluster, **shard)).count();
            put_inline(cluster, 0..2_500, 1).await;
            if is_full {
                // Each disk has 2.5 MiB of shards.
                for node in cluster.nodes() {
                    node.capacities.lock().unwrap().insert(node.disks[0].clone(), ByteSize(3 << 20));
                    node.process.kill(Death::Process, SECOND / 10);
                }
                world.sleep(30 * SECOND).await;
            }
            delete_bucket(cluster).await;
            world.sleep(5 * SECOND).await;
            assert!(if is_full { left() == 0 } else { left() >= 20 }, "{} of 40 extents are left", left());
            if crashes {
                cluster.metas()[0].process.kill(Death::Power, SECOND);
            }
            world.sleep(if crashes { 15 } else { 60 } * SECOND).await;
            assert_eq!(left(), 0);
        });
    }
}

/// After a restart, the search for orphans leaves out the ten pages of old extents. After the loss of the index it begins anew.
#[test]
fn the_search_for_orphans_keeps_its_position() {
    let mut plan = plan(3);
    (plan.tunables.page_max, plan.tunables.orphan_period) = (2, 600 * SECOND);
    scenario_within(Duration::from_hours(2), plan, async |cluster, world| {
        for number in 0..20 {
            put(cluster, &number.to_string(), 1).await;
        }
        // The grants of these objects are over by then.
        world.sleep(Duration::from_mins(85)).await;
        let node = &cluster.nodes()[0];
        let mut pages = Vec::new();
        for loses_index in [false, true] {
            let (calls, host) = (Calls::watch(world), node.process.host());
            node.process.kill(Death::Process, SECOND);
            assert!(!loses_index || host.kvs().remove_at_rest(&index_of(&node.disks[0])));
            world.sleep(60 * SECOND).await;
            pages.push(calls.times("list-group-extents", host.id()).len());
        }
        assert!(pages[0] <= 2 && pages[1] >= 10, "{pages:?}");
    });
}

/// The rehearsal of a small cluster ends, no client fails, and no rate exceeds that of the hardware.
#[test]
fn a_small_rehearsal() {
    for (event, bytes_per_s) in
        [(Event::Node, 50_000_000..400_000_000), (Event::Growth, 70_000_000..200_000_000)]
    {
        let mut rehearsal = Rehearsal { puts_per_s: 1, ..Rehearsal::of_290_disks(event, 300, 1) };
        let Plan { racks, profile, .. } = &mut rehearsal.plan;
        (*racks, profile.slots_per_disk) = (vec![vec![NodePlan { disks: vec![128 << 20; 2] }]; 7], 6);
        let findings = rehearse(&rehearsal, simhost::TraceOutput::Off).unwrap();
        assert!(bytes_per_s.contains(&findings.bytes_per_s), "{findings}");
        let all = [&findings.before, &findings.waiting, &findings.working];
        assert!(all.into_iter().flatten().all(|latencies| latencies.failed == 0), "{findings}");
        assert!(
            findings.before[0].percentile(50) > Duration::from_millis(20),
            "a put of 18 MB takes time: {findings}"
        );
    }
}

/// Clients send far more shards than the node has memory for. Those that wait must not block those that hold the memory.
#[test]
fn an_overloaded_node_keeps_its_disks_busy() {
    for (shard_kib, quic) in [(1024, false), (4096, false), (1024, true), (4096, true)] {
        let options =
            large_node::Options { disks: 12, shard_kib, object_kib: 32_768, streams: 48, quic, trace: false };
        let rates = large_node::measure(&options, simhost::TraceOutput::Off).unwrap();
        println!("{options:?}: {rates}");
        assert!(rates.written_bytes_per_s.min(rates.read_bytes_per_s) > 12 * 60_000_000, "{rates}");
    }
}
