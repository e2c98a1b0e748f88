//! Puts whose shards are overdue. They leave an unresponsive rack within a second, and slowness weakens no receipt.

use std::time::Duration;

use bytes::Bytes;
use client::{PutOptions, Receipt};
use env::{Env, Spawn};
use futures_util::future::join_all;
use proto::{DiskId, StripeIndex};
use sim::world::cluster::{BUCKET, Cluster, TENANT};
use sim::world::oracle;
use sim::world::plan::{NodePlan, Plan};
use simhost::disk::DiskFaults;
use simhost::net::Link;
use simhost::{Death, DiskDevice, Host};

use crate::calls::Calls;
use crate::small::{self, SECOND, metadata};
use crate::{leader_and_followers, scenario};

/// The sizes of an object that is replicated, of one with a single stripe, and of one with twelve stripes.
const COPIED: usize = 8_000;
const CODED: usize = 20_000;
const LARGE: usize = 3 << 20;

/// One of three racks loses power, so every group of 4 + 2 lacks two slots. A large put is in the middle of its extent, and short
/// puts begin under a shared lease.
#[test]
fn a_rack_without_power_costs_a_put_less_than_a_second() {
    scenario(Plan::bench(5), async |cluster, world| {
        put(cluster, CODED).await;
        let calls = Calls::watch(world);
        let (large, short) = tokio::join!(put(cluster, LARGE), async {
            while sent(cluster, &calls, "write-shard") < 5 * 6 {
                world.sleep(SECOND / 10_000).await;
            }
            cut_power(cluster, 3 * SECOND);
            puts(cluster, 20).await
        });
        assert!(large.1 < SECOND && longest(&short) < SECOND, "{large:?}, {short:?}");
        assert!(short[19].1 < SECOND / 20, "a later put waits for nothing: {:?}", short[19]);
        for (receipt, _) in short.iter().chain([&large]) {
            // Three copies on two racks still tolerate the loss of a rack.
            let expected = if receipt.size == COPIED as u64 { (false, 1) } else { (true, 0) };
            assert_eq!((receipt.below_policy, receipt.tolerates.racks), expected, "{receipt:?}");
            assert_eq!((receipt.tolerates.disks, receipt.slots_missing), (2, 0));
        }
        let (state, disks) = (metadata(cluster), oracle::disks(cluster));
        assert_eq!(state.committed().len(), 1 + 20 + 2, "the large object has two extents");
        for extent in state.committed() {
            for stripe in (0..state.stripes(&extent)).map(StripeIndex) {
                assert_eq!(disks.intact(&state, &extent, stripe).len(), extent.group.slots.len());
            }
        }
        world.sleep(5 * SECOND).await;
        assert_full_strength(&puts(cluster, 4).await);
    });
}

/// With a fourth rack, the puts stay legal. The client has no connection to any node when the rack fails.
#[test]
fn a_spare_rack_keeps_receipts_strong() {
    let mut plan = Plan::bench(5);
    plan.racks.push(plan.racks[0].clone());
    scenario(plan, async |cluster, _| {
        cut_power(cluster, 60 * SECOND);
        let puts = puts(cluster, 20).await;
        assert!((SECOND / 2..SECOND).contains(&longest(&puts)), "{puts:?}");
        assert_full_strength(&puts);
    });
}

/// Without disks for a substitute group, puts leave out the slot in the rack, and say so.
#[test]
fn without_another_group_a_slot_is_missing() {
    let mut plan = Plan::bench(5);
    plan.racks = vec![vec![NodePlan { disks: vec![16 << 20] }]; 6];
    scenario(plan, async |cluster, _| {
        cut_power(cluster, 60 * SECOND);
        for limit in [SECOND, SECOND / 20] {
            let (receipt, took) = put(cluster, CODED).await;
            assert!(took < limit, "{took:?}");
            assert_eq!((receipt.tolerates.disks, receipt.slots_missing), (1, 1));
        }
    });
}

/// If the leader is in the rack, its successor probes the nodes during the election.
#[test]
fn a_rack_with_the_leader_costs_a_put_less_than_a_second() {
    for seed in 1..=8 {
        scenario(Plan::bench(seed), async |cluster, world| {
            put(cluster, CODED).await;
            let (puts, ()) = tokio::join!(puts(cluster, 20), async {
                world.sleep(Duration::from_micros(50_000 + 700 * seed)).await;
                leader_and_followers(cluster).0.process.kill(Death::Power, 60 * SECOND);
                cut_power(cluster, 60 * SECOND);
            });
            assert!(longest(&puts) < SECOND, "seed {seed}: {:?}", longest(&puts));
        });
    }
}

/// While all racks answer, a leader may stand still for longer than its lease.
#[test]
fn a_short_pause_deposes_no_leader() {
    scenario(Plan::bench(5), async |cluster, world| {
        put(cluster, CODED).await;
        let leader = leader_and_followers(cluster).0;
        leader.process.host().pause();
        world.sleep(SECOND * 2 / 3).await;
        leader.process.host().resume();
        assert_full_strength(&puts(cluster, 4).await);
        assert_eq!(leader_and_followers(cluster).0.id, leader.id);
    });
}

/// A put that has no other place keeps its writes, and waits for the rack.
#[test]
fn a_strict_profile_waits_for_the_rack() {
    let mut plan = Plan::bench(5);
    plan.profile.refuse_below_policy = true;
    scenario(plan, async |cluster, world| {
        let (calls, nodes) = (Calls::watch(world), cluster.nodes());
        let rack = || nodes.iter().filter(|node| node.rack == 2).map(|node| node.process.host());
        rack().for_each(Host::pause);
        let (put, ()) = tokio::join!(put(cluster, CODED), async {
            world.sleep(2 * SECOND).await;
            rack().for_each(Host::resume);
        });
        assert_full_strength(&[put]);
        assert_eq!(sent(cluster, &calls, "write-shard"), 6);
        assert!(sent(cluster, &calls, "open-put") <= 4);
    });
}

/// A few puts leave a slow disk, and later puts avoid it.
#[test]
fn a_slow_disk_moves_few_puts() {
    let (rewritten, longest) = despite(|cluster| slow_down(&small::device(cluster, DiskId(1)), 1_500_000));
    assert!((1..=70).contains(&rewritten) && longest < 3 * SECOND, "{rewritten} shards, {longest:?}");
}

/// No put moves when all disks or all nodes are slow.
#[test]
fn general_slowness_moves_no_put() {
    let slow_disks = despite(|cluster| {
        let disks = cluster.nodes().into_iter().flat_map(|node| node.process.host().disks().into_values());
        disks.for_each(|disk| slow_down(&disk, 400_000));
    });
    let slow_nodes = despite(|cluster| {
        let peers = [cluster.operator_host().id(), leader_and_followers(cluster).0.process.host().id()];
        for node in cluster.nodes() {
            let link = Link::Slow { extra_us: 150_000 + 50_000 * u64::from(node.rack) };
            peers
                .iter()
                .for_each(|peer| cluster.world.network().set_link(*peer, node.process.host().id(), link));
        }
    });
    assert_eq!((slow_disks.0, slow_nodes.0), (0, 0));
}

/// A client that is paused while its shards are on their way moves no put.
#[test]
fn a_paused_client_moves_no_put() {
    scenario(Plan::bench(5), async |cluster, world| {
        let host = world.add_host("paused", format!("tenant/{TENANT}").parse().unwrap());
        let (env, calls, options) =
            (host.boot(), Calls::watch(world), client::Options::new(cluster.meta_addresses()));
        let client = client::Cluster::connect(env.clone(), options).await.unwrap();
        let bucket = client.tenant(TENANT.parse().unwrap()).bucket(BUCKET.parse().unwrap());
        env.spawn().spawn("put", async move {
            let bytes = Bytes::from(vec![7; CODED]);
            bucket.put(&"key".parse().unwrap(), bytes, PutOptions::default()).await.unwrap();
        });
        while calls.times("commit-object", host.id()).is_empty() {
            world.sleep(SECOND / 2_000).await;
            host.pause();
            world.sleep(SECOND / 3).await;
            host.resume();
        }
        assert_eq!(calls.times("write-shard", host.id()).len(), 6);
    });
}

/// Runs 60 puts under a fault that must weaken no receipt, change no health, and form no group. Returns the number of shards that
/// were written in vain, and the longest put.
fn despite(fault: impl FnOnce(&Cluster)) -> (usize, Duration) {
    let mut result = Default::default();
    scenario(Plan::bench(5), async |cluster, world| {
        puts(cluster, 20).await;
        let (calls, before) = (Calls::watch(world), metadata(cluster).machine.totals().map_version);
        fault(cluster);
        let puts = puts(cluster, 60).await;
        assert_full_strength(&puts);
        assert_eq!(metadata(cluster).machine.totals().map_version, before);
        result = (sent(cluster, &calls, "write-shard") - 30 * (3 + 6), longest(&puts));
    });
    result
}

fn slow_down(disk: &DiskDevice, flush_us: u64) {
    disk.configure(DiskFaults { flush_us: (flush_us, flush_us), ..DiskFaults::default() });
}

fn cut_power(cluster: &Cluster, rest: Duration) {
    cluster
        .nodes()
        .iter()
        .filter(|node| node.rack == 2)
        .for_each(|node| node.process.kill(Death::Power, rest));
}

/// Puts an object under a new key. Returns the receipt, and how long the put took.
async fn put(cluster: &Cluster, bytes: usize) -> (Receipt, Duration) {
    let (bucket, began) = (small::bucket(cluster).await, cluster.world.now());
    let key = format!("{bytes}-{}", began.as_nanos()).parse().unwrap();
    let receipt = bucket.put(&key, Bytes::from(vec![7; bytes]), PutOptions::default()).await.unwrap();
    (receipt, cluster.world.now() - began)
}

/// Begins a short put every 50 ms. Replicated and erasure-coded objects take turns.
async fn puts(cluster: &Cluster, count: u32) -> Vec<(Receipt, Duration)> {
    join_all((0..count).map(async |number| {
        cluster.world.sleep(number * SECOND / 20).await;
        put(cluster, if number % 2 == 0 { COPIED } else { CODED }).await
    }))
    .await
}

fn longest(puts: &[(Receipt, Duration)]) -> Duration {
    puts.iter().map(|(_, took)| *took).max().unwrap()
}

fn sent(cluster: &Cluster, calls: &Calls, name: &str) -> usize {
    calls.times(name, cluster.operator_host().id()).len()
}

fn assert_full_strength(puts: &[(Receipt, Duration)]) {
    for (receipt, _) in puts {
        assert!(
            !receipt.below_policy && receipt.slots_missing == 0 && receipt.tolerates.racks > 0,
            "{receipt:?}"
        );
    }
}
