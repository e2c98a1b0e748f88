//! Queries about the cluster map: its pages for operators, and the part of each node.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};

use placement::{Difference, Group, to_placement};
use proto::limits::HEADER_BYTES_MAX;
use proto::{DiskId, GroupId, NodeId, wire};

use crate::db::error::Result;
use crate::db::pages::fill_page;
use crate::map::{MapLayer, known_node, wrong_map};

/// A page ends with the row that takes it to this many bytes.
pub const PAGE_BYTES: usize = HEADER_BYTES_MAX / 4;

/// The cluster map, or a page of it with about `page_bytes`.
pub fn get_map(state: &MapLayer, get: &wire::GetMap, page_bytes: usize) -> wire::GetMapReply {
    let map = state.map();
    let Some(wire::MapPage { after_group, after_disk }) = get.page else {
        return wire::GetMapReply { map: Some(map.into()), next: None };
    };
    let mut room = page_bytes;
    let groups = map.groups().range((Excluded(GroupId(after_group)), Unbounded));
    let (groups, more_groups) = fill_page(groups.map(|(_, group)| wire::Group::from(group)), &mut room);
    let disks = map.disks().range((Excluded(DiskId(after_disk)), Unbounded));
    let (disks, more_disks) = fill_page(disks.map(|(_, disk)| wire::Disk::from(disk)), &mut room);
    let next = (more_groups || more_disks).then(|| wire::MapPage {
        after_group: groups.last().map_or(after_group, |group| group.id),
        after_disk: disks.last().map_or(after_disk, |disk| disk.id),
    });
    let mut page = wire::Map { version: map.version(), groups, disks, ..Default::default() };
    if next.is_none() {
        page.nodes = map.nodes().values().map(Into::into).collect();
        page.profiles = map.profiles().values().map(Into::into).collect();
    }
    wire::GetMapReply { map: Some(page), next }
}

/// A page of the groups that have a slot, or the source of a move, on the node's disks; sorted by id.
///
/// `source` identifies this process. A node whose map came from here gets only the difference. Any other node gets everything,
/// so that a false map of another server does not last.
///
/// # Errors
///
/// `StaleNode` when there is no such node; `Corrupt`.
pub fn get_node_map(
    state: &MapLayer,
    get: &wire::GetNodeMap,
    source: u64,
    page_bytes: usize,
) -> Result<wire::GetNodeMapReply> {
    let (map, node) = (state.map(), NodeId(get.node));
    known_node(state, node)?;
    let difference = map
        .difference(node, get.known_version)
        .filter(|_| get.known_version > 0 && get.known_source == source);
    // A task pauses its moves without a change of their groups.
    let is_news = |group: &&Group| {
        difference.is_none_or(|since| since.has_changed(group.id))
            || group.slots.iter().any(|slot| slot.task.is_some())
    };
    let groups =
        map.disks_of(node).flat_map(|disk| map.groups_on(disk.id)).filter(|group| group.id.0 > get.after);
    let groups: BTreeSet<GroupId> = groups.filter(is_news).map(|group| group.id).collect();
    let mut wrong = Ok(());
    let placements = groups.iter().filter_map(|group| map.groups().get(group)).map_while(|group| {
        let mut placement = to_placement(map, group).map_err(|error| wrong = Err(wrong_map(error))).ok()?;
        for (place, slot) in placement.places.iter_mut().zip(&group.slots) {
            place.is_paused = state.is_paused(slot);
            place.task = slot.task.map_or(0, |task| task.0);
        }
        Some(placement)
    });
    let (placements, more) = fill_page(placements, &mut { page_bytes });
    wrong?;
    let gone = difference.iter().flat_map(Difference::gone).map(|group| group.0).collect();
    Ok(wire::GetNodeMapReply {
        map_version: map.version(),
        placements,
        more,
        source,
        is_difference: difference.is_some(),
        gone,
    })
}
