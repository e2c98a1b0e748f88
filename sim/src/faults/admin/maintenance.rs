//! An operator announces work on a node or a rack, and switches its nodes off for longer than the cluster waits for a disk.
//!
//! No slot may leave these nodes for a repair meanwhile, unless its group has another failure. The maintenance has to end by
//! itself. The operator also changes the limits of the nodes.
//!
//! Tasks and other faults move slots at the same time. So the judge takes each move from the log, and asks for its reason.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use placement::{AdminState, ClusterMap, Group, Health, Slot, SlotState};
use proto::wire::can_stop::Daemons;
use proto::wire::command::Action;
use proto::wire::{MoveSlot, NodeLimits};
use proto::{DiskId, Epoch, GroupId, NodeId};
use simhost::Death;

use crate::faults::fault::{Fault, Outcome};
use crate::faults::operators::operate;
use crate::faults::victims;
use crate::world::cluster::Cluster;
use crate::world::oracle::{self, Metadata};
use crate::world::process::lock;
use crate::world::verdict::{Kind, MAINTENANCE};

/// Interval between two checks.
const LOOK: Duration = Duration::from_millis(500);
/// A move that the leader has decided for an earlier reason is in the log within this time.
const DECIDED_WITHIN: Duration = Duration::from_millis(1_500);
/// The longest absence.
const AWAY_MAX: Duration = Duration::from_secs(30);

pub(in super::super) fn maintain(fault: &Fault<'_>) -> Outcome {
    let mut nodes = victims::nodes(fault.cluster);
    let Some(chosen) = fault.pick(&nodes) else { return Outcome::Nobody };
    let is_rack = fault.draws.chance(250_000);
    nodes.retain(|node| if is_rack { node.rack == chosen.rack } else { node.id == chosen.id });
    let daemons =
        if is_rack { Daemons::Rack(format!("r{}", chosen.rack)) } else { Daemons::Node(chosen.id.0) };
    let tunables = &fault.cluster.plan.tunables;
    let away = (tunables.down_after + tunables.out_after + fault.lasting(3_000, 8_000)).min(AWAY_MAX);
    // The work may take longer than announced.
    let announced = if fault.draws.chance(200_000) { away / 2 } else { away + fault.lasting(3_000, 10_000) };
    let [is_forced, is_ended] = [200_000, 500_000].map(|ppm| fault.draws.chance(ppm));
    let rate = || fault.draws.chance(500_000).then(|| fault.draws.between(8, 64) << 20);
    let link_rate = || if fault.cluster.plan.sites.is_some() { rate() } else { None };
    let limits = fault.draws.chance(300_000).then(|| NodeLimits {
        repair_bytes_per_s: rate(),
        move_bytes_per_s: rate(),
        link_bytes_per_s: link_rate(),
    });
    let outcome = fault.hits(None, || format!("{daemons:?} for {announced:?}, away for {away:?}"));
    let cluster = fault.cluster.clone();
    let draws = fault.draws.fork("steps");
    operate(fault.cluster, async move {
        let Ok(admin) = cluster.admin().await else { return };
        admin.set_node_limits(limits).await.ok();
        let start = async |is_forced| {
            admin.start_maintenance(daemons.clone(), announced, "a new fan", is_forced).await
        };
        let mut started = start(is_forced).await;
        // A cluster that has had a storm seldom allows a stop.
        if started.is_err() && cluster.plan.focus.lull.is_some() {
            started = start(true).await;
        }
        cluster.world.tell(None, || format!("maintenance of {daemons:?}: {started:?}"));
        if started.is_err() || cluster.faults.is_calm() {
            return;
        }
        nodes.iter().for_each(|node| node.process.kill(Death::Power, away));
        let nodes = nodes.iter().map(|node| node.id).collect();
        watch(&cluster, &nodes, away).await;
        if is_ended {
            cluster.hesitate(&draws).await;
            admin.end_maintenance(daemons).await.ok();
        }
        // The calm fails if this operator never finishes.
        while oracle::latest(&cluster).is_none_or(|it| !it.machine.nodes_in_maintenance().is_disjoint(&nodes))
        {
            cluster.world.sleep(LOOK).await;
        }
    });
    outcome
}

/// Checks for a time that the slots of these nodes stay.
async fn watch(cluster: &Cluster, nodes: &BTreeSet<NodeId>, time: Duration) {
    let world = &cluster.world;
    let until = world.now() + time;
    let mut before: Option<Metadata> = None;
    // The groups that wait only for these nodes, each with the time since which it does so.
    let mut waiting: BTreeMap<(GroupId, Epoch), Duration> = BTreeMap::new();
    while world.now() < until {
        world.sleep(LOOK).await;
        let latest =
            oracle::latest(cluster).filter(|it| it.machine.nodes_in_maintenance().is_superset(nodes));
        let Some(latest) = latest else {
            before = None;
            waiting.clear();
            continue;
        };
        if let Some(before) = &before {
            for moved in moves_of_leader(cluster, before, &latest) {
                let since = waiting.get(&(GroupId(moved.group), Epoch(moved.epoch)));
                if since.is_some_and(|since| world.now() > *since + DECIDED_WITHIN)
                    && let Some(disk) = needlessly_left(before, &latest, nodes, &moved)
                {
                    let text = format!("a slot has left disk {disk} during its maintenance: {moved:?}");
                    return cluster.findings.report(world, Kind::Correctness, MAINTENANCE, text);
                }
            }
        }
        let map = latest.machine.map();
        let earlier = std::mem::take(&mut waiting);
        for group in map.groups().values().filter(|group| waits_only_for(map, nodes, group)) {
            let key = (group.id, group.epoch);
            waiting.insert(key, earlier.get(&key).copied().unwrap_or(world.now()));
        }
        if waiting.values().any(|since| world.now() > *since + cluster.plan.tunables.out_after + LOOK) {
            world.probe("slots waited for a node in maintenance");
        }
        before = Some(latest);
    }
}

/// The moves between two states that the leader has decided by itself, and not for a rebalance.
fn moves_of_leader(cluster: &Cluster, before: &Metadata, after: &Metadata) -> Vec<MoveSlot> {
    let Some(log) = after.rows.meta.process.host().kvs().forensic("raft") else { return Vec::new() };
    let entries = usize::try_from(after.rows.applied.saturating_sub(before.rows.applied)).unwrap_or(0);
    let injected = lock(&cluster.faults.injected_moves);
    let mut moves = Vec::new();
    for command in oracle::commands(&log, before.rows.applied + 1, entries) {
        if let Some(Action::MoveSlot(moved)) = command.action
            && moved.task == 0
            && !injected.contains(&(moved.group, moved.slot, moved.epoch))
        {
            moves.push(moved);
        }
    }
    moves
}

/// The disk in maintenance that a move has left, if nothing between the two states has given a reason for that.
fn needlessly_left(
    before: &Metadata,
    after: &Metadata,
    nodes: &BTreeSet<NodeId>,
    moved: &MoveSlot,
) -> Option<DiskId> {
    let map = after.machine.map();
    let group = before.machine.map().groups().get(&GroupId(moved.group))?;
    let slot = usize::try_from(moved.slot).ok()?;
    let disk = group.slots.get(slot)?.disk;
    let has_left = map.groups().get(&group.id)?.slots.get(slot)?.disk != disk;
    // A maintenance may have ended and begun again, and a drain may have begun and ended.
    let has_new_orders = before.machine.upkeep().maintenance != after.machine.upkeep().maintenance
        || before.machine.totals().next_task != after.machine.totals().next_task;
    let is_needless = is_waiting(map, nodes, disk) && waits_only_for(map, nodes, group) && !has_new_orders;
    (has_left && is_needless).then_some(disk)
}

/// Whether the disk is away with one of these nodes, and has no other trouble.
fn is_waiting(map: &ClusterMap, nodes: &BTreeSet<NodeId>, disk: DiskId) -> bool {
    let disk = &map.disks()[&disk];
    nodes.contains(&disk.node)
        && map.nodes().get(&disk.node).is_some_and(|node| node.health == Health::Down)
        && (disk.health, disk.duty) == (Health::Up, AdminState::InService)
}

/// Whether the group has a slot on these nodes, and no other failure. The move of a slot between two working disks is none.
fn waits_only_for(map: &ClusterMap, nodes: &BTreeSet<NodeId>, group: &Group) -> bool {
    let works = |disk| map.disk_health(disk) == Health::Up;
    let is_fine = |slot: &Slot| match slot.state {
        SlotState::Whole => works(slot.disk) || is_waiting(map, nodes, slot.disk),
        SlotState::Rebuilding { source } => works(slot.disk) && source.is_some_and(works),
    };
    let is_affected = group.slots.iter().any(|slot| is_waiting(map, nodes, slot.disk));
    is_affected && !group.below_policy && group.slots.iter().all(is_fine)
}
