//! The places of slots that the metadata service has reported. The places of a group in one epoch never change.

use std::collections::BTreeMap;

use codec::Geometry;
use proto::wire;

/// Number of epochs that are recorded for each group.
const EPOCHS_MAX: usize = 16;
/// Number of recorded epoch changes. A run has fewer.
const CHANGES_MAX: usize = 20_000;

/// The place of a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SlotPlace {
    /// The disk.
    pub(crate) disk: u32,
    /// The node of the disk.
    pub(crate) node: u32,
    /// The epoch of the group since which the slot has been there.
    pub(crate) since: u64,
}

/// The reported places of all groups.
#[derive(Debug, Default)]
pub(crate) struct Places {
    groups: BTreeMap<u32, Group>,
    /// The groups that changed their epoch, in order.
    changes: Vec<u32>,
}

#[derive(Debug, Default)]
struct Group {
    min_durable: u32,
    geometry: Option<Geometry>,
    epochs: BTreeMap<u64, Vec<SlotPlace>>,
}

impl Places {
    /// Records the reported places of a group.
    pub(crate) fn learn(&mut self, placement: &wire::Placement) {
        let group = self.groups.entry(placement.group).or_default();
        let newest = group.newest();
        if group.epochs.contains_key(&placement.epoch) {
            return;
        }
        if newest.is_some_and(|newest| newest < placement.epoch) && self.changes.len() < CHANGES_MAX {
            self.changes.push(placement.group);
        }
        group.min_durable = placement.min_durable;
        group.geometry = Geometry::of_placement(placement).ok();
        let place =
            |place: &wire::Place| SlotPlace { disk: place.disk, node: place.node, since: place.since_epoch };
        group.epochs.insert(placement.epoch, placement.places.iter().map(place).collect());
        while group.epochs.len() > EPOCHS_MAX {
            group.epochs.pop_first();
        }
    }

    /// The newest reported epoch of a group.
    pub(crate) fn newest(&self, group: u32) -> Option<u64> {
        self.groups.get(&group)?.newest()
    }

    /// The places of a group's slots in an epoch.
    pub(crate) fn at(&self, group: u32, epoch: u64) -> Option<&[SlotPlace]> {
        self.groups.get(&group)?.epochs.get(&epoch).map(Vec::as_slice)
    }

    /// The places in the newest reported epoch.
    pub(crate) fn now(&self, group: u32) -> &[SlotPlace] {
        let newest = self.groups.get(&group).and_then(|group| group.epochs.last_key_value());
        newest.map_or(&[], |(_, places)| places.as_slice())
    }

    /// The erasure code of a group.
    pub(crate) fn geometry(&self, group: u32) -> Option<Geometry> {
        self.groups.get(&group)?.geometry
    }

    /// Number of durable slots that a commit must name.
    pub(crate) fn min_durable(&self, group: u32) -> Option<u32> {
        self.groups.get(&group).map(|group| group.min_durable)
    }

    /// Slots on the disks of a node, in the newest epochs: group, slot, place.
    pub(crate) fn of_node(&self, node: u32) -> Vec<(u32, usize, SlotPlace)> {
        let of_group = |group: &u32| {
            let slots = self.now(*group).iter().copied().enumerate();
            let group = *group;
            slots.filter(move |(_, place)| place.node == node).map(move |(slot, place)| (group, slot, place))
        };
        self.groups.keys().flat_map(of_group).collect()
    }

    /// Groups that changed their epoch since change number `seen`. Advances `seen`.
    pub(crate) fn changed_since(&self, seen: &mut usize) -> Vec<u32> {
        let changed = self.changes.get(*seen..).unwrap_or_default().to_vec();
        *seen = self.changes.len();
        changed
    }
}

impl Group {
    fn newest(&self) -> Option<u64> {
        self.epochs.last_key_value().map(|(epoch, _)| *epoch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn placement(group: u32, epoch: u64, disks: &[(u32, u64)]) -> wire::Placement {
        let place = |(disk, since): &(u32, u64)| wire::Place {
            disk: *disk,
            node: disk / 10,
            since_epoch: *since,
            ..Default::default()
        };
        wire::Placement {
            group,
            epoch,
            min_durable: 2,
            places: disks.iter().map(place).collect(),
            ..Default::default()
        }
    }

    /// Late reports of an old epoch change nothing. Each new epoch counts as one change.
    #[test]
    fn epochs_keep_their_places() {
        let mut places = Places::default();
        let mut seen = 0;
        places.learn(&placement(7, 3, &[(10, 1), (20, 3)]));
        assert!(places.changed_since(&mut seen).is_empty(), "nothing was known before");
        places.learn(&placement(7, 2, &[(10, 1), (30, 1)]));
        places.learn(&placement(7, 4, &[(40, 4), (20, 3)]));
        places.learn(&placement(7, 4, &[(40, 4), (20, 3)]));
        assert_eq!(places.changed_since(&mut seen), [7]);
        assert!(places.changed_since(&mut seen).is_empty());
        assert_eq!((places.newest(7), places.newest(8)), (Some(4), None));
        assert_eq!(places.at(7, 2).map(|places| places[1].disk), Some(30));
        assert_eq!(places.now(7)[0], SlotPlace { disk: 40, node: 4, since: 4 });
        assert_eq!(places.of_node(2), [(7, 1, SlotPlace { disk: 20, node: 2, since: 3 })]);
    }
}
