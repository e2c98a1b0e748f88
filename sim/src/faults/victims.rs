//! The possible targets of faults.

use std::sync::Arc;

use simhost::Host;

use crate::world::active_fault::DiskAt;
use crate::world::cluster::{Cluster, MetaHost, NodeHost};
use crate::world::process::{Process, lock};

/// Metadata servers that are members of the cluster, or should be.
pub(super) fn metas(cluster: &Cluster) -> Vec<Arc<MetaHost>> {
    cluster.metas().into_iter().filter(|meta| meta.process.is_wanted()).collect()
}

/// Nodes that were not abandoned.
pub(crate) fn nodes(cluster: &Cluster) -> Vec<Arc<NodeHost>> {
    cluster.nodes().into_iter().filter(|node| node.process.is_wanted()).collect()
}

/// The processes of all servers.
pub(super) fn servers(cluster: &Cluster) -> Vec<Process> {
    let metas = metas(cluster).into_iter().map(|meta| meta.process.clone());
    metas.chain(nodes(cluster).into_iter().map(|node| node.process.clone())).collect()
}

/// The processes of all running servers.
pub(super) fn running(cluster: &Cluster) -> Vec<Process> {
    servers(cluster).into_iter().filter(|process| process.host().is_alive()).collect()
}

/// The hosts of all servers and clients.
pub(super) fn everybody(cluster: &Cluster) -> Vec<Host> {
    let all = servers(cluster).into_iter().chain(cluster.clients());
    all.map(|process| process.host().clone()).collect()
}

/// The processes in a rack. Metadata servers are distributed over the racks of the nodes. At several sites, they have
/// racks of their own.
pub(super) fn in_rack(cluster: &Cluster, rack: u32) -> Vec<Process> {
    let racks = u64::try_from(cluster.plan.racks.len()).unwrap_or(1).max(1);
    let nodes = nodes(cluster).into_iter().filter(|node| node.rack == rack);
    let metas = if cluster.plan.sites.is_some() { Vec::new() } else { metas(cluster) };
    let metas = metas.into_iter().filter(|meta| meta.id.0 % racks + 1 == u64::from(rack));
    nodes.map(|node| node.process.clone()).chain(metas.map(|meta| meta.process.clone())).collect()
}

/// The racks that have nodes.
pub(super) fn racks(cluster: &Cluster) -> Vec<u32> {
    let mut racks: Vec<u32> = nodes(cluster).iter().map(|node| node.rack).collect();
    racks.sort_unstable();
    racks.dedup();
    racks
}

/// Disks of nodes that were not abandoned, whether their machines run or not. Permanently lost disks are excluded.
pub(super) fn disks(cluster: &Cluster) -> Vec<DiskAt> {
    nodes(cluster).iter().flat_map(|node| disks_of(cluster, node)).collect()
}

/// The disks of one node.
pub(super) fn disks_of(cluster: &Cluster, node: &NodeHost) -> Vec<DiskAt> {
    let lost = lock(&cluster.faults.lost);
    let there = node.disks.iter().filter(|path| !lost.disks.contains_key(&(node.id, (*path).clone())));
    let at = |path: &String| DiskAt { host: node.process.host().clone(), node: node.id, path: path.clone() };
    there.map(at).filter(|disk| disk.device().is_some()).collect()
}
