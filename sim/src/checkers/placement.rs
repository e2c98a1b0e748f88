//! The slots of each group satisfy its profile, or the group is marked as below policy. The racks in the metadata are the
//! real racks.

use std::collections::BTreeMap;

use meta::state::Invariant;
use placement::{FailureDomain, Group, SlotState, check_group};
use proto::{Level, NodeId};

use crate::world::cluster::Cluster;
use crate::world::oracle::{self, Metadata};
use crate::world::plan::Plan;
use crate::world::verdict::Kind;

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = "placement";

/// Checks every group.
pub(super) fn check(cluster: &Cluster, latest: &Metadata) {
    let racks: BTreeMap<NodeId, u32> = cluster.nodes().iter().map(|node| (node.id, node.rack)).collect();
    for group in latest.machine.map().groups().values() {
        if let Err(text) = judge(&cluster.plan, latest, group, &racks) {
            let text = format!("group {} at epoch {}: {text}", group.id, group.epoch);
            cluster.findings.report(&cluster.world, Kind::Correctness, NAME, text);
        }
    }
    if let Err(text) = explained(latest) {
        cluster.findings.report(&cluster.world, Kind::Correctness, NAME, text);
    }
}

/// In a new cluster of equal racks, no rack has more than its share of a group's slots.
pub(crate) fn check_spread(cluster: &Cluster) {
    let racks = &cluster.plan.racks;
    let is_due =
        |it: &Metadata| it.machine.level() == Level::NEWEST && racks.iter().all(|rack| *rack == racks[0]);
    let Some(latest) = oracle::latest(cluster).filter(is_due) else { return };
    let map = latest.machine.map();
    for group in map.groups().values() {
        let mut used = Vec::from_iter(
            group.disks().filter_map(|disk| Some(&map.nodes().get(&map.disks().get(&disk)?.node)?.rack)),
        );
        used.sort();
        if used.chunk_by(PartialEq::eq).any(|slots| slots.len() > used.len().div_ceil(racks.len())) {
            let text =
                format!("group {} has its slots in {used:?}, of {} equal racks", group.id, racks.len());
            cluster.findings.report(&cluster.world, Kind::Correctness, NAME, text);
        }
    }
}

/// The explanation of a group for operators matches its slots. Each call checks one group; the choice changes with the map.
fn explained(latest: &Metadata) -> Result<(), String> {
    let map = latest.machine.map();
    let turn = usize::try_from(latest.rows.applied).unwrap_or_default().checked_rem(map.groups().len());
    let Some(group) = turn.and_then(|turn| map.groups().values().nth(turn)) else { return Ok(()) };
    let text = placement::explain(map, group).ok_or("its profile is unknown")?.to_string();
    let unfinished = group.slots.iter().filter(|slot| slot.state != SlotState::Whole).count();
    let is_explained = text.contains("breaks its policy") == group.below_policy
        && text.matches("the slot is being").count() == unfinished;
    if is_explained { Ok(()) } else { Err(format!("{group:?} is explained as {text}")) }
}

fn judge(plan: &Plan, latest: &Metadata, group: &Group, racks: &BTreeMap<NodeId, u32>) -> Result<(), String> {
    let map = latest.machine.map();
    let profile = map.profiles().get(&group.profile).ok_or("its profile is unknown")?;
    let legal = check_group(map, profile, &group.slots);
    if legal.is_err() != group.below_policy {
        return Err(format!("marked as below policy: {}; the validator says {legal:?}", group.below_policy));
    }
    let mut disks: Vec<_> = group.slots.iter().map(|slot| slot.disk).collect();
    disks.sort();
    if disks.windows(2).any(|pair| pair[0] == pair[1]) {
        return Err(format!("{}: two slots share a disk: {disks:?}", Invariant::GroupSlots));
    }
    if group.below_policy {
        return Ok(());
    }
    // The real racks, independent of their names in the metadata.
    let mut domains: BTreeMap<u64, usize> = BTreeMap::new();
    for slot in &group.slots {
        let unknown = || format!("{}: disk {} is unknown", Invariant::GroupSlots, slot.disk);
        let node = map.disks().get(&slot.disk).ok_or_else(unknown)?.node;
        let rack = racks.get(&node).ok_or_else(|| format!("node {node} does not exist"))?;
        let domain = match profile.failure_domain() {
            FailureDomain::Site => u64::from(plan.site_of(*rack)),
            FailureDomain::Rack => u64::from(*rack),
            FailureDomain::Node => u64::from(node.0),
            FailureDomain::Disk => continue,
        };
        *domains.entry(domain).or_insert(0) += 1;
    }
    let slots_max = profile.losses_max() - profile.further_disks() as usize;
    match domains.iter().find(|(_, slots)| **slots > slots_max) {
        Some((domain, slots)) => Err(format!(
            "{slots} slots lie in one {} ({domain}), {slots_max} may",
            profile.failure_domain().name(),
        )),
        None => Ok(()),
    }
}
