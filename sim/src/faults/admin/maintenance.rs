//! An operator announces work on a node or a rack, and switches its nodes off for longer than the cluster waits for a disk.
//!
//! No slot may leave these nodes for a repair meanwhile, unless its group has another failure. The maintenance has to end by
//! itself. The operator also changes the limits of the nodes.

use std::collections::BTreeSet;
use std::time::Duration;

use placement::{AdminState, ClusterMap, Health, SlotState};
use proto::wire::NodeLimits;
use proto::wire::can_stop::Daemons;
use proto::{DiskId, GroupId, NodeId};
use simhost::Death;

use crate::faults::fault::{Fault, Outcome};
use crate::faults::operators::operate;
use crate::faults::victims;
use crate::world::cluster::Cluster;
use crate::world::fault_class::FaultClass;
use crate::world::oracle::{self, Metadata};
use crate::world::verdict::{Kind, MAINTENANCE};

/// Interval between two checks.
const LOOK: Duration = Duration::from_millis(500);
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
    let away = (tunables.down_after + tunables.out_after + fault.lasting(1_000, 8_000)).min(AWAY_MAX);
    // The work may take longer than announced.
    let announced = if fault.draws.chance(200_000) { away / 2 } else { away + fault.lasting(3_000, 10_000) };
    let [is_forced, is_ended] = [200_000, 500_000].map(|ppm| fault.draws.chance(ppm));
    let rate = || fault.draws.chance(500_000).then(|| fault.draws.between(8, 64) << 20);
    let limits = fault
        .draws
        .chance(300_000)
        .then(|| NodeLimits { repair_bytes_per_s: rate(), move_bytes_per_s: rate() });
    let outcome = fault.hits(None, || format!("{daemons:?} for {announced:?}, away for {away:?}"));
    let cluster = fault.cluster.clone();
    operate(fault.cluster, async move {
        let Ok(admin) = cluster.admin().await else { return };
        admin.set_node_limits(limits).await.ok();
        let started = admin.start_maintenance(daemons.clone(), announced, "a new fan", is_forced).await;
        cluster.world.tell(None, || format!("maintenance of {daemons:?}: {started:?}"));
        if started.is_err() || cluster.faults.is_calm() {
            return;
        }
        nodes.iter().for_each(|node| node.process.kill(Death::Power, away));
        let nodes = nodes.iter().map(|node| node.id).collect();
        watch(&cluster, &nodes, away).await;
        if is_ended {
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
    // Other operators move slots without a task.
    let is_judged = !cluster.plan.has(FaultClass::MoveSlots) && !cluster.plan.has(FaultClass::StrikeMove);
    let began = cluster.world.now();
    let tunables = &cluster.plan.tunables;
    let mut before = BTreeSet::new();
    while cluster.world.now() < began + time {
        cluster.world.sleep(LOOK).await;
        let is_calm = |it: &Metadata| {
            it.machine.nodes_in_maintenance().is_superset(nodes)
                && it.machine.task_rows().active().next().is_none()
        };
        let Some(latest) = oracle::latest(cluster).filter(|it| is_judged && is_calm(it)) else {
            before.clear();
            continue;
        };
        let map = latest.machine.map();
        let has_left = |(group, disk): &&(GroupId, DiskId)| {
            is_waiting(map, nodes, *disk)
                && map.groups().get(group).is_some_and(|it| it.slots.iter().all(|slot| slot.disk != *disk))
        };
        if let Some((group, disk)) = before.iter().find(has_left) {
            let text = format!("the slot of group {group} has left disk {disk} during its maintenance");
            return cluster.findings.report(&cluster.world, Kind::Correctness, MAINTENANCE, text);
        }
        before = staying(map, nodes);
        if !before.is_empty() && cluster.world.now() > began + tunables.down_after + tunables.out_after {
            cluster.world.probe("slots waited for a node in maintenance");
        }
    }
}

/// Whether the disk is away with one of these nodes, and has no other trouble.
fn is_waiting(map: &ClusterMap, nodes: &BTreeSet<NodeId>, disk: DiskId) -> bool {
    let disk = &map.disks()[&disk];
    nodes.contains(&disk.node)
        && map.nodes().get(&disk.node).is_some_and(|node| node.health == Health::Down)
        && (disk.health, disk.duty) == (Health::Up, AdminState::InService)
}

/// The slots on these nodes whose groups have no other failure.
fn staying(map: &ClusterMap, nodes: &BTreeSet<NodeId>) -> BTreeSet<(GroupId, DiskId)> {
    let is_fine = |slot: &placement::Slot| {
        slot.state == SlotState::Whole
            && (map.disk_health(slot.disk) == Health::Up || is_waiting(map, nodes, slot.disk))
    };
    let groups = map.groups().values().filter(|group| !group.below_policy && group.slots.iter().all(is_fine));
    let slots = groups.flat_map(|group| group.slots.iter().map(|slot| (group.id, slot.disk)));
    slots.filter(|(_, disk)| is_waiting(map, nodes, *disk)).collect()
}
