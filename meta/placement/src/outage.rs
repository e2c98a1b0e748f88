//! Tells an outage from a loss of disks. If no disk of a rack answers, the rack has most likely lost its power or its switch. Its
//! data returns with them.

use std::collections::{BTreeMap, BTreeSet};

use proto::{DiskId, Label, NodeId};

use crate::map::ClusterMap;
use crate::topology::{AdminState, Disk, Health};

/// The state of one rack.
#[derive(Default)]
struct Rack {
    is_there: bool,
    /// Nodes with missed disks.
    nodes: BTreeSet<NodeId>,
    disks: BTreeSet<DiskId>,
}

/// The disks that are down, and probably not lost. These are all missed disks while they are more than `share_max_percent` of
/// the disks, and otherwise those of dark racks. With 100 percent there are none.
///
/// A disk is missed if it is down, in service, has slots, and is not on one of the `announced` nodes.
pub fn disks_in_outage(
    map: &ClusterMap,
    share_max_percent: u8,
    announced: &BTreeSet<NodeId>,
) -> BTreeSet<DiskId> {
    let is_missed = |disk: &Disk| {
        disk.duty == AdminState::InService
            && !announced.contains(&disk.node)
            && map.groups_on(disk.id).next().is_some()
    };
    let (down, up): (Vec<&Disk>, Vec<&Disk>) =
        map.disks().values().partition(|disk| map.disk_health(disk.id) == Health::Down);
    let missed: BTreeSet<DiskId> =
        down.into_iter().filter(|disk| is_missed(disk)).map(|disk| disk.id).collect();
    if missed.len().saturating_mul(100)
        > missed.len().saturating_add(up.len()).saturating_mul(share_max_percent.into())
    {
        missed
    } else if share_max_percent >= 100 {
        BTreeSet::new()
    } else {
        disks_in_dark_racks(map, is_missed)
    }
}

/// The disks that are down together with their whole rack. No disk of such a rack is up, and its missed disks are on at least two
/// nodes. If only one node is missed, that node has failed, and not the rack.
pub fn disks_in_dark_racks(map: &ClusterMap, is_missed: impl Fn(&Disk) -> bool) -> BTreeSet<DiskId> {
    let mut racks: BTreeMap<(&Label, &Label), Rack> = BTreeMap::new();
    for disk in map.disks().values().filter(|disk| disk.duty != AdminState::Retired) {
        let Some(node) = map.nodes().get(&disk.node) else { continue };
        let rack = racks.entry((&node.site, &node.rack)).or_default();
        if map.disk_health(disk.id) != Health::Down {
            rack.is_there = true;
        } else if is_missed(disk) {
            rack.nodes.insert(disk.node);
            rack.disks.insert(disk.id);
        }
    }
    let dark = racks.into_values().filter(|rack| !rack.is_there && rack.nodes.len() > 1);
    dark.flat_map(|rack| rack.disks).collect()
}
