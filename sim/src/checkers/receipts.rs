//! A receipt never promises to tolerate more failures than the shards allow that exist at its commit.
//!
//! A slot counts if the commit names it, and a node has acknowledged a shard of it. Other checkers compare acknowledgements and
//! commits with the disks.

use std::collections::BTreeMap;

use placement::ClusterMap;
use proto::wire::command::Action;
use proto::{GroupId, wire};

use crate::history::Outcome;
use crate::world::cluster::Cluster;
use crate::world::process::lock;
use crate::world::verdict::Kind;

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = "receipts";

/// For each version whose receipt was not seen yet, the disks, nodes and racks that each of its extents may lose.
#[derive(Default)]
pub(super) struct Receipts(BTreeMap<u64, Vec<[u32; 3]>>);

impl Receipts {
    /// Counts the shards of a commit. After the faults, some clients get changed acknowledgements.
    pub(super) fn note(
        &mut self,
        cluster: &Cluster,
        map: &ClusterMap,
        action: &Action,
        outcome: &wire::outcome::Outcome,
    ) {
        if let (Action::CommitObject(commit), wire::outcome::Outcome::CommitObject(reply)) = (action, outcome)
            && !reply.repeated
            && !cluster.faults.is_calm()
        {
            self.0.insert(
                reply.version,
                commit.extents.iter().filter_map(|it| tolerance(cluster, map, it)).collect(),
            );
        }
    }

    /// Checks the receipts that clients have got since the last call.
    pub(super) fn check(&mut self, cluster: &Cluster) {
        for operation in lock(&cluster.ledger).operations() {
            let Outcome::Acknowledged(receipt) = operation.outcome else { continue };
            for [disks, nodes, racks] in self.0.remove(&receipt.version.0).unwrap_or_default() {
                cluster.world.probe("a receipt was compared with the places of its shards");
                if receipt.disks > disks || receipt.nodes > nodes || receipt.racks > racks {
                    let text = format!(
                        "{operation}: promised {receipt:?}, the shards tolerate {disks} disks, {nodes} nodes or {racks} racks"
                    );
                    cluster.findings.report(&cluster.world, Kind::Correctness, NAME, text);
                }
            }
        }
    }
}

/// The numbers of disks, nodes and real racks whose loss leaves `k` shards, whichever are lost.
fn tolerance(cluster: &Cluster, map: &ClusterMap, extent: &wire::Extent) -> Option<[u32; 3]> {
    let (group, traffic, nodes) =
        (map.groups().get(&GroupId(extent.group))?, cluster.traffic()?, cluster.nodes());
    let written = lock(&traffic.state).written.get(&extent.id).copied().unwrap_or_default() & !extent.missing;
    let mut shards: [BTreeMap<u32, usize>; 3] = Default::default();
    for (_, slot) in group.indexed_slots().filter(|(index, _)| written & 1 << index.0 != 0) {
        let node = map.disks().get(&slot.disk)?.node;
        let rack = nodes.iter().find(|host| host.id == node)?.rack;
        for (counts, domain) in shards.iter_mut().zip([slot.disk.0, node.0, rack]) {
            *counts.entry(domain).or_default() += 1;
        }
    }
    let needed = map.profiles().get(&group.profile)?.k();
    Some(shards.map(|counts| {
        let (mut left, mut lost) = (Vec::from_iter(counts.into_values()), 0);
        left.sort_unstable();
        while left.pop().is_some() && left.iter().sum::<usize>() >= needed {
            lost += 1;
        }
        lost
    }))
}
