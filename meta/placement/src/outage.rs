//! Tells an outage from a loss of disks. If no disk of a rack or a site answers, it has most likely lost its power or its
//! switch. Its data returns with them.

use std::collections::{BTreeMap, BTreeSet};

use proto::{DiskId, Label, NodeId};

use crate::map::ClusterMap;
use crate::topology::{AdminState, Disk, Health};

/// The state of one rack, or of one site.
#[derive(Default)]
struct Area {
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

/// The disks that are down together with their whole rack or site. No disk there is up, and the missed disks are on at least two
/// nodes. If only one node is missed, that node has failed, and not its rack.
pub fn disks_in_dark_racks(map: &ClusterMap, is_missed: impl Fn(&Disk) -> bool) -> BTreeSet<DiskId> {
    // The key of a whole site has no rack. A site counts by itself, since each of its racks may have a single node.
    let mut areas: BTreeMap<(&Label, Option<&Label>), Area> = BTreeMap::new();
    let has_several_sites = map.has_several_sites();
    for disk in map.disks().values().filter(|disk| disk.duty != AdminState::Retired) {
        let Some(node) = map.nodes().get(&disk.node) else { continue };
        let is_down = map.disk_health(disk.id) == Health::Down;
        let keys = [(&node.site, Some(&node.rack)), (&node.site, None)];
        for key in keys.into_iter().take(if has_several_sites { 2 } else { 1 }) {
            let area = areas.entry(key).or_default();
            if !is_down {
                area.is_there = true;
            } else if is_missed(disk) {
                area.nodes.insert(disk.node);
                area.disks.insert(disk.id);
            }
        }
    }
    let dark = areas.into_values().filter(|area| !area.is_there && area.nodes.len() > 1);
    dark.flat_map(|area| area.disks).collect()
}
