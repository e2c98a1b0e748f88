//! Repairs and moves in runs, their limits, and the disks that they read from.

use std::time::Duration;

use monitor::health::problems;
use placement::SlotState;
use proto::{DiskId, ShardName, SlotIndex, StripeIndex, wire};
use sim::world::cluster::Cluster;
use sim::world::plan::Plan;
use simhost::disk::DiskFaults;

use crate::calls::Calls;
use crate::small::*;
use crate::{scenario, wait_for};

fn runs_of_four() -> Plan {
    let mut plan = plan(4);
    plan.tunables.run_shards = 4;
    plan
}

/// A shard of the first extent, and its disk.
fn shard(cluster: &Cluster, stripe: u32, slot: u8) -> (ShardName, DiskId) {
    let extent = extent(cluster);
    let name = ShardName { stripe: StripeIndex(stripe), slot: SlotIndex(slot), ..first_shard(&extent).0 };
    (name, extent.group.slots[usize::from(slot)].disk)
}

/// Moves the first slot, and returns the time until it is whole.
async fn moved(cluster: &Cluster) -> Duration {
    let began = cluster.world.now();
    move_slot(cluster, spare_disk(cluster)).await;
    until(cluster, || extent(cluster).group.slots[0].state == SlotState::Whole).await;
    cluster.world.now() - began
}

fn slow_down(cluster: &Cluster, disk: DiskId, millis: u64) {
    device(cluster, disk)
        .configure(DiskFaults { latency_us: (millis * 1000, millis * 1000), ..DiskFaults::default() });
}

/// A move asks once for each run.
#[test]
fn a_move_copies_whole_runs() {
    scenario(runs_of_four(), async |cluster, world| {
        put(cluster, "a", 8).await;
        let calls = Calls::watch(world);
        let to = spare_disk(cluster);
        moved(cluster).await;
        assert_eq!(calls.times("read-shard", node_of(cluster, to).process.host().id()).len(), 2);
        assert!((0..8).all(|stripe| has(cluster, shard(cluster, stripe, 0))));
    });
}

/// No disk has the whole run undamaged, but each stripe has enough shards.
#[test]
fn damaged_shards_cost_no_neighbour() {
    scenario(runs_of_four(), async |cluster, _| {
        put(cluster, "a", 4).await;
        [(0, 0), (1, 1), (2, 2)]
            .into_iter()
            .for_each(|(stripe, slot)| damage(cluster, shard(cluster, stripe, slot)));
        moved(cluster).await;
        assert!((0..4).all(|stripe| has(cluster, shard(cluster, stripe, 0))));
    });
}

/// A copy of 10 runs would wait for the dying disk for at least 10 s.
#[test]
fn a_dying_disk_is_not_waited_for() {
    scenario(runs_of_four(), async |cluster, world| {
        put(cluster, "a", 40).await;
        let calls = Calls::watch(world);
        let from = shard(cluster, 0, 0).1;
        slow_down(cluster, from, 2_000);
        let took = moved(cluster).await;
        let asked = calls.received("read-shard", node_of(cluster, from).process.host().id());
        assert!(asked <= 2 && took < 8 * SECOND, "{asked} reads in {took:?}");
    });
}

/// A limit holds without a restart, also for a move that is under way, and ends in the same way.
#[test]
fn limits_change_at_once() {
    scenario(runs_of_four(), async |cluster, world| {
        put(cluster, "a", 40).await;
        let admin = cluster.admin().await.unwrap();
        let one_shard = Some(SHARD_BYTES as u64);
        admin
            .set_node_limits(Some(wire::NodeLimits { move_bytes_per_s: one_shard, ..Default::default() }))
            .await
            .unwrap();
        world.sleep(3 * SECOND).await;
        let reset = async {
            world.sleep(10 * SECOND).await;
            admin.set_node_limits(None).await.unwrap();
        };
        let (took, ()) = futures_util::join!(moved(cluster), reset);
        assert!((10 * SECOND..15 * SECOND).contains(&took), "{took:?}");
    });
}

/// A slow disk looks well whenever clients avoid it. Its problem lasts nevertheless, also under a new leader.
#[test]
fn relapses_of_a_slow_disk_are_remembered() {
    let mut plan = plan(6);
    plan.profile.slots_per_disk = 6;
    scenario(plan, async |cluster, world| {
        world.network().set_tap(None);
        let has = |status: &wire::GetStatusReply, code| problems(status).iter().any(|it| it.code == code);
        slow_down(cluster, DiskId(1), 150);
        while !has(&cluster.admin().await.unwrap().status().await.unwrap(), "DISK_OFTEN_SLOW") {
            for number in 0..20 {
                put(cluster, &number.to_string(), 1).await;
                world.sleep(SECOND / 4).await;
            }
        }
        slow_down(cluster, DiskId(1), 1);
        cluster.metas()[0].process.kill(simhost::Death::Power, SECOND);
        world.sleep(120 * SECOND).await;
        wait_for(cluster, "only the history tells", |status| {
            has(status, "DISK_OFTEN_SLOW") && !has(status, "DISK_SLOW")
        })
        .await;

        let admin = cluster.admin().await.unwrap();
        let left = problems(&admin.status().await.unwrap());
        assert!(left.iter().any(|problem| problem.next.ends_with("clusterctl disk clear 1")), "{left:?}");
        admin.clear_disk(DiskId(1)).await.unwrap();
        assert!(!has(&admin.status().await.unwrap(), "DISK_OFTEN_SLOW"));
    });
}
