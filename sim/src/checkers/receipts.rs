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

/// For each version whose receipt was not seen yet, the losses that each of its extents tolerates.
#[derive(Default)]
pub(super) struct Receipts(BTreeMap<u64, Vec<Tolerated>>);

/// The numbers of disks, nodes, real racks and real sites whose loss leaves `k` shards, whichever are lost.
#[derive(Clone, Copy, Debug)]
struct Tolerated {
    disks: u32,
    nodes: u32,
    racks: u32,
    sites: u32,
    /// The shards beyond `k` that are left without the site that has most.
    further_disks: u32,
}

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
            let Some(extents) = self.0.remove(&receipt.version.0) else { continue };
            let sites =
                cluster.traffic().and_then(|it| lock(&it.state).promised_sites.remove(&receipt.version.0));
            let sites = sites.unwrap_or_default();
            for real in extents {
                cluster.world.probe("a receipt was compared with the places of its shards");
                let is_too_good =
                    receipt.disks > real.disks || receipt.nodes > real.nodes || receipt.racks > real.racks;
                if is_too_good
                    || sites.sites_of_shards > real.sites
                    || sites.further_disks > real.further_disks
                {
                    let text = format!(
                        "{operation}: promised {receipt:?} and {sites:?}, but the shards give {real:?}"
                    );
                    cluster.findings.report(&cluster.world, Kind::Correctness, NAME, text);
                }
            }
        }
    }
}

fn tolerance(cluster: &Cluster, map: &ClusterMap, extent: &wire::Extent) -> Option<Tolerated> {
    let (group, traffic, nodes) =
        (map.groups().get(&GroupId(extent.group))?, cluster.traffic()?, cluster.nodes());
    let written = lock(&traffic.state).written.get(&extent.id).copied().unwrap_or_default() & !extent.missing;
    let mut shards: [BTreeMap<u32, usize>; 4] = Default::default();
    for (_, slot) in group.indexed_slots().filter(|(index, _)| written & 1 << index.0 != 0) {
        let node = map.disks().get(&slot.disk)?.node;
        let rack = nodes.iter().find(|host| host.id == node)?.rack;
        for (counts, domain) in shards.iter_mut().zip([slot.disk.0, node.0, rack, cluster.plan.site_of(rack)])
        {
            *counts.entry(domain).or_default() += 1;
        }
    }
    let needed = map.profiles().get(&group.profile)?.k();
    let [.., at_sites] = &shards;
    let without_largest_site = at_sites.values().sum::<usize>() - at_sites.values().max().unwrap_or(&0);
    let further_disks = u32::try_from(without_largest_site.saturating_sub(needed)).ok()?;
    let [disks, nodes, racks, sites] = shards.map(|counts| {
        let (mut left, mut lost) = (Vec::from_iter(counts.into_values()), 0);
        left.sort_unstable();
        while left.pop().is_some() && left.iter().sum::<usize>() >= needed {
            lost += 1;
        }
        lost
    });
    Some(Tolerated { disks, nodes, racks, sites, further_disks })
}
