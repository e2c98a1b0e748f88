//! Permanent losses of disks and nodes, and their replacement by operators.

use std::collections::BTreeSet;
use std::sync::Arc;

use proto::NodeId;
use simhost::Death;

use super::victims;
use super::wrong_disk;
use crate::faults::active;
use crate::faults::budget::View;
use crate::faults::fault::{Fault, Outcome};
use crate::world::active_fault::DiskAt;
use crate::world::cluster::{Cluster, NodeHost};
use crate::world::plan::NodePlan;
use crate::world::process::lock;

/// How often an operator replaces a lost disk or node during the storm, in a million.
const REPLACED_PPM: u32 = 500_000;
/// How often the operator first inserts a wrong disk, in a million.
const WRONG_PPM: u32 = 400_000;
/// How often the operator restarts the node for a new disk, in a million.
const RESTARTED_PPM: u32 = 250_000;
/// Delay until the replacement, in milliseconds.
const REPLACED_MS: (u64, u64) = (500, 20_000);

/// A disk is lost permanently.
pub(super) fn disk(fault: &Fault<'_>) -> Outcome {
    fault.pick(&victims::disks(fault.cluster)).map_or(Outcome::Nobody, |disk| lose(fault, disk))
}

/// Destroys a disk, if the fault budget allows it.
pub(super) fn lose(fault: &Fault<'_>, disk: DiskAt) -> Outcome {
    let cluster = fault.cluster;
    let Some(view) = View::now(cluster) else { return Outcome::Nobody };
    let Some(uuid) = view.uuid_at(disk.node, &disk.path) else { return Outcome::Nobody };
    if let Err(reason) = view.lose(cluster, &BTreeSet::from([uuid])) {
        return Outcome::Refused(reason);
    }
    let outcome =
        fault.hits(Some(&disk.host), || format!("{} is gone for good, with disk {uuid}", disk.path));
    let capacity_bytes = active::capacity_bytes(cluster, &disk);
    lock(&cluster.faults.lost).disks.insert((disk.node, disk.path.clone()), capacity_bytes);
    take_away(&disk);
    if fault.draws.chance(REPLACED_PPM) {
        let (is_wrong, draws) = (fault.draws.chance(WRONG_PPM), fault.draws.fork("wrong disk"));
        fault.later(fault.lasting(REPLACED_MS.0, REPLACED_MS.1), move |cluster| match is_wrong {
            true => wrong_disk::insert(cluster, disk.node, disk.path, draws),
            false => replace_disk(cluster, disk.node, &disk.path),
        });
    }
    outcome
}

/// A node is lost permanently, with all its disks.
pub(super) fn node(fault: &Fault<'_>) -> Outcome {
    let cluster = fault.cluster;
    let nodes = victims::nodes(cluster);
    if nodes.len() < 2 {
        return Outcome::Refused("the last node stays".to_owned());
    }
    let Some(node) = fault.pick(&nodes) else { return Outcome::Nobody };
    let Some(view) = View::now(cluster) else { return Outcome::Nobody };
    let disks = victims::disks_of(cluster, &node);
    let uuids: Option<BTreeSet<_>> = disks.iter().map(|disk| view.uuid_at(disk.node, &disk.path)).collect();
    let Some(uuids) = uuids else {
        return Outcome::Refused("nobody can see what is on a disk of it that is away".to_owned());
    };
    if let Err(reason) = view.lose(cluster, &uuids) {
        return Outcome::Refused(reason);
    }
    let outcome =
        fault.hits(Some(node.process.host()), || format!("gone for good, with {} disks", disks.len()));
    give_up(cluster, &node);
    if fault.draws.chance(REPLACED_PPM) {
        let id = node.id;
        fault.later(fault.lasting(REPLACED_MS.0, REPLACED_MS.1), move |cluster| replace_node(cluster, id));
    }
    outcome
}

/// Removes a machine permanently, with all data on its disks.
fn give_up(cluster: &Cluster, node: &NodeHost) {
    let at = |path: &String| DiskAt { host: node.process.host().clone(), node: node.id, path: path.clone() };
    let disks: Vec<DiskAt> = node.disks.iter().map(at).collect();
    let known = |disk: &DiskAt| {
        let lost = lock(&cluster.faults.lost).disks.remove(&(disk.node, disk.path.clone()));
        lost.unwrap_or_else(|| active::capacity_bytes(cluster, disk))
    };
    let capacities = disks.iter().map(known).collect();
    lock(&cluster.faults.lost).nodes.insert(node.id, (node.rack, capacities));
    node.process.want(false);
    node.process.host().kill(Death::Power);
    disks.iter().for_each(take_away);
}

fn take_away(disk: &DiskAt) {
    if let Some(device) = disk.device() {
        device.set_gone(true);
        // The cluster need not wait for a permanently lost disk.
        device.set_stuck(false);
    }
}

/// An operator replaces a disk that is no longer needed by a new empty disk.
pub(super) fn swap_disk(cluster: &Arc<Cluster>, disk: &DiskAt) {
    let capacity_bytes = active::capacity_bytes(cluster, disk);
    lock(&cluster.faults.lost).disks.insert((disk.node, disk.path.clone()), capacity_bytes);
    take_away(disk);
    replace_disk(cluster, disk.node, &disk.path);
}

/// An operator removes a node that is no longer needed, with its disks.
pub(super) fn take_away_all(cluster: &Cluster, node: &NodeHost) {
    node.process.want(false);
    node.process.host().kill(Death::Power);
    for path in &node.disks {
        let disk = DiskAt { host: node.process.host().clone(), node: node.id, path: path.clone() };
        lock(&cluster.faults.lost).disks.remove(&(disk.node, disk.path.clone()));
        take_away(&disk);
    }
}

/// An operator puts a new empty disk in the place of one that is lost. The running node has to take it.
pub(super) fn replace_disk(cluster: &Arc<Cluster>, node: NodeId, path: &str) {
    let Some(capacity_bytes) = lock(&cluster.faults.lost).disks.remove(&(node, path.to_owned())) else {
        return;
    };
    let Some(node) = cluster.nodes().into_iter().find(|other| other.id == node) else { return };
    let host = node.process.host();
    let numbers = [u64::from(node.id.0), capacity_bytes];
    cluster
        .world
        .event(Some(host.id()), "replaced-disk", &numbers, || format!("{path}, {capacity_bytes} bytes"));
    cluster.world.probe("a lost disk was replaced");
    cluster.insert_disk(host, path, capacity_bytes);
    active::apply_normal_delays(cluster);
    if cluster
        .world
        .stream(&format!("swap {} {path} {:?}", node.id, cluster.world.now()))
        .chance(RESTARTED_PPM)
    {
        node.stop();
    }
}

/// An operator puts a new node in the rack of one that is lost, with the same disks.
pub(super) fn replace_node(cluster: &Arc<Cluster>, node: NodeId) {
    let Some((rack, disks)) = lock(&cluster.faults.lost).nodes.remove(&node) else { return };
    let new = cluster.add_node(rack, &NodePlan { disks });
    let numbers = [u64::from(node.0), u64::from(new.id.0)];
    cluster.world.probe("a lost node was replaced");
    cluster.world.event(None, "replaced-node", &numbers, || format!("node {node} by {}", new.id));
    active::apply_normal_delays(cluster);
}
