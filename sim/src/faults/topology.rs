//! Counts whether the cluster can heal with the hardware that it has. The count follows docs/internals/placement.md, and uses none
//! of the product's planners.

use std::collections::{BTreeMap, BTreeSet};

use placement::{AdminState, FailureDomain, Profile};
use proto::{NodeId, wire};

use super::victims;
use crate::world::cluster::{Cluster, OUT_SHARE_MAX_PERCENT};
use crate::world::oracle::{self, Metadata};
use crate::world::plan::Plan;

/// The rack and the node of a disk, and the room that it offers.
pub(crate) type Place = (u32, NodeId, u64);

/// Returns true if the metadata service treats the loss of `down` disks, with `up` other disks, as an outage and moves
/// no slots.
pub(super) fn is_held_back(down: usize, up: usize, share_max_percent: u8) -> bool {
    down.saturating_mul(100) > down.saturating_add(up).saturating_mul(share_max_percent.into())
}

/// Returns true if a group of each profile has legal places on the disks that stay in service, and the metadata service will move the
/// slots of the lost disks. It moves none while a whole rack or a large share of the disks is down.
pub(super) fn can_heal(cluster: &Cluster, latest: &Metadata) -> bool {
    let map = latest.machine.map();
    let found = oracle::disks(cluster).by_uuid;
    let nodes = cluster.nodes();
    let rack_of = |id| nodes.iter().find(|node| node.id == id).map_or(0, |node| node.rack);
    let drains = |task: &&wire::Task| {
        task.kind() == wire::TaskKind::DrainNode && task.state() != wire::TaskState::Cancelled
    };
    let drained =
        BTreeSet::from_iter(latest.machine.task_rows().all().filter(drains).map(|task| NodeId(task.node)));
    let mut usable = Vec::new();
    let mut lit = Vec::new();
    for disk in victims::disks(cluster) {
        let uuid =
            found.iter().find(|(_, it)| it.node == disk.node && it.path == disk.path).map(|(uuid, _)| *uuid);
        // A new disk is not in the map yet. In a drained node, it takes no slots.
        let new = if drained.contains(&disk.node) { AdminState::Retired } else { AdminState::InService };
        let duty =
            map.disks().values().find(|known| Some(known.uuid) == uuid).map_or(new, |known| known.duty);
        // Operators switch a node off when it is drained.
        let stays = duty != AdminState::Retired && !drained.contains(&disk.node);
        lit.extend((stays || duty == AdminState::InService).then(|| rack_of(disk.node)));
        usable.extend((duty == AdminState::InService).then(|| (rack_of(disk.node), disk.node, 1)));
    }
    let is_lost =
        |disk: &&placement::Disk| disk.duty != AdminState::Retired && !found.contains_key(&disk.uuid);
    let lost = Vec::from_iter(map.disks().values().filter(is_lost).map(|disk| rack_of(disk.node)));
    !is_held_back(lost.len(), lit.len(), OUT_SHARE_MAX_PERCENT)
        && lost.iter().all(|rack| lit.contains(rack))
        && map.profiles().values().all(|profile| fits(&cluster.plan, &usable, profile, 1))
}

/// Returns true if a group of each profile has legal places on the disks that exist and are in service.
pub(crate) fn has_places(cluster: &Cluster, latest: &Metadata) -> bool {
    let map = latest.machine.map();
    let found = oracle::disks(cluster).by_uuid;
    let serving = map.disks().values().filter(|disk| disk.duty == AdminState::InService);
    let usable = Vec::from_iter(serving.filter_map(|disk| Some((found.get(&disk.uuid)?.rack, disk.node, 1))));
    map.profiles().values().all(|profile| fits(&cluster.plan, &usable, profile, 1))
}

/// Whether these disks have legal room for stripes whose shards add up to `size` in each slot.
pub(crate) fn fits(plan: &Plan, disks: &[Place], profile: &Profile, size: u64) -> bool {
    let mut disks = disks.to_vec();
    if profile.failure_domain() == FailureDomain::Site {
        disks.iter_mut().for_each(|(rack, ..)| *rack = plan.site_of(*rack));
    }
    usable_room(&disks, profile.failure_domain(), profile.domain_slots_max() as u64, size)
        >= profile.slots() as u64 * size
}

/// A disk takes one shard of each stripe, and a domain as many as may be lost. For the domain `site`, the places name their sites.
fn usable_room(disks: &[Place], domain: FailureDomain, losses_max: u64, size: u64) -> u64 {
    let mut rooms: BTreeMap<u32, u64> = BTreeMap::new();
    for (number, (rack, node, room)) in (0..).zip(disks) {
        let key = match domain {
            FailureDomain::Disk => number,
            FailureDomain::Node => node.0,
            FailureDomain::Rack | FailureDomain::Site => *rack,
        };
        *rooms.entry(key).or_default() += size.min(*room);
    }
    rooms.values().map(|room| (losses_max * size).min(*room)).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A domain takes as many slots as may be lost, if it has that many disks.
    #[test]
    fn spaces_are_counted() {
        let disks = [(1, 1), (1, 1), (1, 1), (1, 2), (2, 3)].map(|(rack, node)| (rack, NodeId(node), 1));
        let domains = [FailureDomain::Disk, FailureDomain::Node, FailureDomain::Rack];
        assert_eq!(domains.map(|domain| usable_room(&disks, domain, 2, 1)), [5, 4, 3]);
    }

    /// The share is computed like in the metadata service: of all disks, except lost disks that are not in use.
    #[test]
    fn the_share_that_is_held_back() {
        for (down, up, expected) in
            [(0, 0, false), (0, 9, false), (1, 3, false), (1, 2, true), (2, 6, false), (2, 5, true)]
        {
            assert_eq!(is_held_back(down, up, 25), expected, "{down} down, {up} up");
        }
    }
}
