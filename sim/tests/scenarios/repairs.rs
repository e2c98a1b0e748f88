//! Slots move while single calls fail or disks are full.

use bytes::Bytes;
use placement::SlotState;
use proto::wire::command::Action;
use proto::{ByteSize, ShardName, SlotIndex, wire};
use sim::world::cluster::Cluster;
use sim::world::plan::NodePlan;
use simhost::kv::KvDamage;

use crate::calls::Calls;
use crate::scenario;
use crate::small::*;

fn is_moved(cluster: &Cluster) -> bool {
    extent(cluster).group.slots[0].state == SlotState::Whole
}

/// A node asks for its work as soon as it has the map with its new slot, not at its next heartbeat.
#[test]
fn a_rebuild_begins_with_the_new_map() {
    scenario(plan(4), async |cluster, world| {
        put(cluster, "a", 1).await;
        world.sleep(3 * SECOND).await;
        let (calls, to) = (Calls::watch(world), spare_disk(cluster));
        move_slot(cluster, to).await;
        until(cluster, || is_moved(cluster)).await;
        let first = |call| calls.times(call, node_of(cluster, to).process.host().id())[0];
        assert!(first("read-shard") < first("get-node-map") + SECOND / 10);
    });
}

/// However long its sources fail, a rebuilt slot has each shard or is known to miss it.
#[test]
fn a_rebuild_forgets_no_failed_extent() {
    for outage in [SECOND / 50, SECOND, 60 * SECOND] {
        scenario(plan(4), async |cluster, world| {
            put(cluster, "a", 1).await;
            let (calls, to) = (Calls::watch(world), spare_disk(cluster));
            let host = node_of(cluster, to).process.host().id();
            calls.break_only(Some(("read-shard", host)));
            move_slot(cluster, to).await;
            until(cluster, || !calls.times("read-shard", host).is_empty()).await;
            let end = world.now() + outage;
            until(cluster, || world.now() >= end || is_moved(cluster)).await;
            calls.break_only(None);
            until(cluster, || is_moved(cluster)).await;
            let extent = extent(cluster);
            assert!(extent.missing == 1 || has(cluster, first_shard(&extent)), "after {outage:?}");
        });
    }
}

/// Extents whose shards are gone do not hold up the repair of the extents behind them.
#[test]
fn lost_extents_do_not_hold_up_a_rebuild() {
    scenario(plan(4), async |cluster, world| {
        for number in 0..60 {
            put(cluster, &number.to_string(), 1).await;
        }
        let group = extent(cluster).group;
        let of_group =
            || Vec::from_iter(metadata(cluster).committed().into_iter().filter(|it| it.group.id == group.id));
        let mut lost = of_group();
        let intact = lost.pop().unwrap();
        assert!(lost.len() > 20, "{}", lost.len());
        for extent in &lost {
            let (shard, disk) = first_shard(extent);
            damage(cluster, (shard, disk));
            damage(cluster, (ShardName { slot: SlotIndex(1), ..shard }, group.slots[1].disk));
        }
        let to = spare_disk(cluster);
        move_slot(cluster, to).await;
        world.sleep(5 * SECOND).await;
        assert!(is_moved(cluster) && has(cluster, (first_shard(&intact).0, to)));
        for extent in of_group() {
            assert_eq!(extent.missing & 1 == 0, extent.id == intact.id, "extent {}", extent.id);
        }
    });
}

/// A slot that moves to a full disk loses no shard that its former disk still has.
#[test]
fn a_move_to_a_full_disk_costs_no_redundancy() {
    scenario(plan(4), async |cluster, world| {
        put(cluster, "a", 1).await;
        let (before, to) = (first_shard(&extent(cluster)), spare_disk(cluster));
        let node = node_of(cluster, to);
        node.capacities.lock().unwrap().insert(node.disks[0].clone(), ByteSize(128 << 10));
        node.process.kill(simhost::Death::Process, SECOND / 10);
        move_slot(cluster, to).await;
        for _ in 0..150 {
            world.sleep(SECOND / 5).await;
            assert_eq!(extent(cluster).missing, 0);
        }
        assert_eq!((has(cluster, before), has(cluster, (before.0, to))), (true, false));
    });
}

/// An order to drop a slot may be old, so a node follows it only after it has fetched the newest map.
#[test]
fn no_slot_is_dropped_without_the_newest_map() {
    scenario(plan(4), async |cluster, world| {
        put(cluster, "a", 1).await;
        let (calls, before) = (Calls::watch(world), first_shard(&extent(cluster)));
        let host = node_of(cluster, before.1).process.host().id();
        calls.break_only(Some(("take-work", host)));
        move_slot(cluster, spare_disk(cluster)).await;
        until(cluster, || is_moved(cluster)).await;
        world.sleep(3 * SECOND).await;
        calls.break_only(Some(("get-node-map", host)));
        world.sleep(30 * SECOND).await;
        assert!(has(cluster, before));
        calls.break_only(None);
        world.sleep(90 * SECOND).await;
        assert!(!has(cluster, before));
    });
}

/// A damaged shard that compaction meets is repaired, although neither a client nor a scrub reads it.
#[test]
fn compaction_reports_damage() {
    scenario(plan(3), async |cluster, world| {
        world.sleep(30 * SECOND).await;
        put(cluster, "damaged", 1).await;
        let shard = first_shard(&extent(cluster));
        damage(cluster, shard);
        // The segment of the damaged shard gets the most dead space.
        for number in 0..200 {
            let key = if number > 2 && number % 3 > 0 { number } else { 0 };
            put(cluster, &key.to_string(), 1).await;
            world.sleep(SECOND / 2).await;
        }
        assert!(has(cluster, shard));
    });
}

/// A disk that returns in an older state drops the shards of slots that have left it since.
#[test]
fn strays_are_dropped() {
    let mut plan = plan(4);
    plan.tunables.orphan_period = 10 * SECOND;
    scenario(plan, async |cluster, world| {
        put(cluster, "a", 1).await;
        let before = first_shard(&extent(cluster));
        let (node, older) = (node_of(cluster, before.1), device(cluster, before.1).copy());
        move_slot(cluster, spare_disk(cluster)).await;
        world.sleep(30 * SECOND).await;
        assert!(!has(cluster, before));
        node.process.kill(simhost::Death::Process, SECOND);
        node.process.host().insert_copy(&node.disks[0], &older);
        node.process.host().kvs().remove_at_rest(&sim::world::cluster::index_of(&node.disks[0]));
        assert!(has(cluster, before));
        world.sleep(60 * SECOND).await;
        assert!(!has(cluster, before) && has(cluster, first_shard(&extent(cluster))));
    });
}

/// The code needs all slots, and the nodes accept the shards since they do not know yet that a slot has moved.
#[test]
fn a_short_put_is_written_again_after_a_move() {
    scenario(plan(4), async |cluster, world| {
        world.sleep(10 * SECOND).await;
        let (bucket, key) = (bucket(cluster).await, "a".parse().unwrap());
        let put = async || bucket.put(&key, Bytes::from(vec![7; SHARD_BYTES]), Default::default()).await;
        put().await.unwrap();
        for group in metadata(cluster).machine.map().groups().values() {
            let to_disk = (1..).find(|disk| group.disks().all(|it| it.0 != *disk)).unwrap();
            let slot = wire::MoveSlot { group: group.id.0, slot: 0, epoch: group.epoch.0, to_disk, task: 0 };
            cluster.metas()[0].server().unwrap().propose(Action::MoveSlot(slot)).await.unwrap();
        }
        let calls = Calls::watch(world);
        assert_eq!(put().await.unwrap().slots_missing, 0);
        assert_eq!(calls.received("commit-object", cluster.metas()[0].process.host().id()), 2);
    });
}

/// Lets each node copy one shard a second.
async fn limit_moves(cluster: &Cluster) {
    let limits = wire::NodeLimits { move_bytes_per_s: Some(SHARD_BYTES as u64), ..Default::default() };
    cluster.admin().await.unwrap().set_node_limits(Some(limits)).await.unwrap();
    cluster.world.sleep(3 * SECOND).await;
}

/// A node that the leader takes for dead loses its new slot, while it goes on copying. Its copy does not stay.
#[test]
fn a_rebuild_ends_when_its_slot_has_left() {
    let mut plan = plan(4);
    plan.tunables.out_after = plan.tunables.down_after + SECOND;
    scenario(plan, async |cluster, world| {
        put(cluster, "a", 80).await;
        limit_moves(cluster).await;
        let (calls, (shard, from)) = (Calls::watch(world), first_shard(&extent(cluster)));
        let to = spare_disk(cluster);
        move_slot(cluster, to).await;
        until(cluster, || has(cluster, (shard, to))).await;
        calls.break_only(Some(("heartbeat", node_of(cluster, to).process.host().id())));
        until(cluster, || extent(cluster).group.slots[0].disk == from).await;
        calls.break_only(None);
        world.sleep(120 * SECOND).await;
        assert!(is_moved(cluster) && has(cluster, (shard, from)) && !has(cluster, (shard, to)));
    });
}

/// A slot returns to its source in the middle of a copy to another disk of the same node, since the leader takes that disk for dead.
#[test]
fn a_rebuild_ends_when_its_slot_has_returned() {
    let mut plan = plan(3);
    plan.racks.iter_mut().for_each(|rack| rack[0].disks = vec![16 << 20; 2]);
    scenario(plan, async |cluster, world| {
        put(cluster, "a", 20).await;
        limit_moves(cluster).await;
        let (shard, from) = first_shard(&extent(cluster));
        let disks = metadata(cluster).machine.map().disks().clone();
        let to = disks.values().find(|it| it.node == disks[&from].node && it.id != from).unwrap().id;
        move_slot(cluster, to).await;
        until(cluster, || has(cluster, (shard, to))).await;
        let down =
            wire::DiskHealth { disk: to.0, health: wire::Health::Down.into(), reason: "a slip".into() };
        let down = Action::SetHealth(wire::SetHealth { nodes: Vec::new(), disks: vec![down] });
        cluster.metas()[0].server().unwrap().propose(down).await.unwrap();
        move_slot(cluster, from).await;
        world.sleep(120 * SECOND).await;
        assert_eq!(first_shard(&extent(cluster)), (shard, from));
        assert!(is_moved(cluster) && has(cluster, (shard, from)) && !has(cluster, (shard, to)));
    });
}

/// The moves of a cancelled task go on. That also holds if the task was paused, and nothing else changes the map.
#[test]
fn the_cancellation_of_a_paused_task_ends_the_pause() {
    let mut plan = plan(3);
    plan.profile.slots_per_disk = 4;
    scenario(plan, async |cluster, world| {
        for key in 0..8 {
            put(cluster, &key.to_string(), 10).await;
        }
        limit_moves(cluster).await;
        cluster.add_node(1, &NodePlan { disks: vec![16 << 20] });
        world.sleep(5 * SECOND).await;
        let admin = cluster.admin().await.unwrap();
        let rebalance = wire::BeginTask { kind: wire::TaskKind::Rebalance.into(), ..Default::default() };
        admin.begin_task(rebalance).await.unwrap();
        let moving = || metadata(cluster).machine.slots_rebuilding();
        until(cluster, || moving() > 0).await;
        for state in [wire::TaskState::Paused, wire::TaskState::Cancelled] {
            world.sleep(3 * SECOND).await;
            assert!(moving() > 0);
            admin.set_task(wire::SetTask { id: 1, state: state.into(), ..Default::default() }).await.unwrap();
        }
        until(cluster, || moving() == 0).await;
    });
}

/// A node needs neither the store of its voters nor that of its scrubs to drop garbage, so their damage keeps no disk full.
#[test]
fn drops_need_no_store_but_the_index() {
    scenario(plan(3), async |cluster, world| {
        put(cluster, "a", 1).await;
        let shard = first_shard(&extent(cluster));
        let node = node_of(cluster, shard.1);
        for store in ["voters", "scrub"] {
            node.process.host().kvs().damage(store, KvDamage::Root);
        }
        node.process.kill(simhost::Death::Process, SECOND);
        world.sleep(30 * SECOND).await;
        put(cluster, "a", 1).await;
        sim::faults::leap(cluster);
        until(cluster, || !has(cluster, shard)).await;
    });
}
