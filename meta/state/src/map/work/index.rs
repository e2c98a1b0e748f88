//! The work of each disk, kept in memory so that no heartbeat walks a table.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use placement::{Group, SlotState};
use proto::{DiskId, GroupId, TaskId, wire};

use crate::db::cow::{CopyOnWrite, SharedMap};
use crate::db::tables as t;

type Counts = SharedMap<(DiskId, GroupId), u64>;

/// Counts by disk and group. A group has each disk in at most one slot, so a pair also identifies a slot.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct WorkIndex {
    /// Entries of garbage rows.
    drops: Counts,
    /// Those of them that are about a whole slot.
    left_slots: Counts,
    /// Extents that miss the slot on this disk.
    fills: Counts,
    /// Slots that are rebuilding.
    rebuilds: CopyOnWrite<BTreeSet<(DiskId, GroupId)>>,
    below_policy: CopyOnWrite<BTreeSet<GroupId>>,
    /// Slots that are rebuilding on a disk because a task moved them there.
    moving: SharedMap<(TaskId, DiskId), u64>,
}

impl WorkIndex {
    /// Forgets a group that has no extents, no garbage and no moving slot.
    pub(crate) fn forget_idle_group(&mut self, group: GroupId) {
        self.below_policy.remove(&group);
    }

    /// Takes over a new group (`before` is `None`), or the change of a group from `before` to `after`.
    pub(crate) fn put_group(&mut self, before: Option<&Group>, after: &Group) {
        let id = after.id;
        let old = before.map_or(&[][..], |group| &group.slots);
        for slot in old {
            self.rebuilds.remove(&(slot.disk, id));
            slot.task.into_iter().for_each(|task| count(&mut self.moving, (task, slot.disk), false));
        }
        for slot in after.slots.iter().filter(|slot| slot.state != SlotState::Whole) {
            self.rebuilds.insert((slot.disk, id));
        }
        for slot in &after.slots {
            slot.task.into_iter().for_each(|task| count(&mut self.moving, (task, slot.disk), true));
        }
        // Missing extents move with their slot. All counts are removed before any is added, since slots may swap disks.
        let missed: Vec<Option<u64>> = old.iter().map(|slot| self.fills.remove(&(slot.disk, id))).collect();
        for (slot, missed) in after.slots.iter().zip(missed) {
            if let Some(missed) = missed {
                self.fills.insert((slot.disk, id), missed);
            }
        }
        if after.below_policy {
            self.below_policy.insert(id);
        } else {
            self.below_policy.remove(&id);
        }
    }

    /// Updates the counts when the mask of one of the group's extents changes.
    pub(crate) fn missing(&mut self, group: &Group, before: u32, after: u32) {
        for (bit, slot) in (0u32..).zip(&group.slots) {
            let is_set = |mask: u32| mask.checked_shr(bit).is_some_and(|bits| bits & 1 == 1);
            match (is_set(before), is_set(after)) {
                (false, true) => count(&mut self.fills, (slot.disk, group.id), true),
                (true, false) => count(&mut self.fills, (slot.disk, group.id), false),
                _ => {}
            }
        }
    }

    /// Updates the counts when the entries of one of the group's garbage rows change.
    pub(crate) fn garbage(
        &mut self,
        key: &[u8],
        group: GroupId,
        before: &[wire::GarbageSlot],
        after: &[wire::GarbageSlot],
    ) {
        let left_slots = (*key == *t::extent_key(group, t::WHOLE_SLOT)).then_some(&mut self.left_slots);
        for counts in left_slots.into_iter().chain([&mut self.drops]) {
            before.iter().for_each(|slot| count(counts, (DiskId(slot.disk), group), false));
            after.iter().for_each(|slot| count(counts, (DiskId(slot.disk), group), true));
        }
    }

    /// Whether the disk has yet to drop a slot that has moved away.
    pub(crate) fn keeps_left_slots(&self, disk: DiskId) -> bool {
        self.left_slots.range(pairs(disk)).next().is_some()
    }

    /// Whether there is any work for the disk.
    pub(crate) fn has_any(&self, disk: DiskId) -> bool {
        self.drops.range(pairs(disk)).next().is_some()
            || self.fills.range(pairs(disk)).next().is_some()
            || self.rebuilds.range(pairs(disk)).next().is_some()
    }

    /// Groups with garbage on the disk, and the number of entries.
    pub fn drops(&self, disk: DiskId) -> impl Iterator<Item = (GroupId, u64)> {
        self.drops.range(pairs(disk)).map(|((_, group), count)| (*group, *count))
    }

    /// Groups with extents that miss the disk's slot, and the number of extents.
    pub(crate) fn fills(&self, disk: DiskId) -> impl Iterator<Item = (GroupId, u64)> {
        self.fills.range(pairs(disk)).map(|((_, group), count)| (*group, *count))
    }

    /// Groups whose slot on the disk is rebuilding.
    pub fn rebuilds(&self, disk: DiskId) -> impl Iterator<Item = GroupId> {
        self.rebuilds.range(pairs(disk)).map(|(_, group)| *group)
    }

    /// All slots that are rebuilding.
    pub fn all_rebuilds(&self) -> impl Iterator<Item = (DiskId, GroupId)> {
        self.rebuilds.iter().copied()
    }

    /// The groups with a slot that is rebuilding or misses extents. A group may be named several times.
    pub(crate) fn unwhole_groups(&self) -> impl Iterator<Item = GroupId> {
        self.rebuilds.iter().chain(self.fills.keys()).map(|(_, group)| *group)
    }

    /// Whether any extent of the group misses the slot on the disk.
    pub fn misses(&self, disk: DiskId, group: GroupId) -> bool {
        self.fills.contains_key(&(disk, group))
    }

    /// The number of slots that are rebuilding.
    pub(crate) fn rebuilding(&self) -> usize {
        self.rebuilds.len()
    }

    /// The number of slots that are rebuilding because the task moved them.
    pub fn moving(&self, task: TaskId) -> u64 {
        self.moving_to(task).map(|(_, slots)| slots).sum()
    }

    /// The disks on which slots of the task are rebuilding, and the number of slots.
    pub fn moving_to(&self, task: TaskId) -> impl Iterator<Item = (DiskId, u64)> {
        let disks = (task, DiskId(0))..=(task, DiskId(u32::MAX));
        self.moving.range(disks).map(|((_, disk), slots)| (*disk, *slots))
    }

    /// The groups below policy.
    pub(crate) fn below_policy(&self) -> &BTreeSet<GroupId> {
        &self.below_policy
    }
}

fn pairs(disk: DiskId) -> RangeInclusive<(DiskId, GroupId)> {
    (disk, GroupId(0))..=(disk, GroupId(u32::MAX))
}

fn count<K: Ord + Clone>(counts: &mut SharedMap<K, u64>, pair: K, up: bool) {
    let before = counts.get(&pair).copied().unwrap_or_default();
    match if up { before.saturating_add(1) } else { before.saturating_sub(1) } {
        0 => drop(counts.remove(&pair)),
        after => counts.insert(pair, after),
    }
}
