//! The order in which the moves of a rebalance begin.

use std::collections::BTreeSet;

use crate::group::{Group, Slot, SlotState};
use crate::moves::apply_move;
use crate::topology::Health;

use super::{Layout, PlannedMove, Traffic};

/// A disk that both gives and takes slots may be ahead of its planned fill by this part of its size, and by one slot.
const AHEAD_MAX: u64 = 200;

/// Limits for the moves that may begin now.
#[derive(Clone, Copy)]
pub struct MoveLimits<'a> {
    /// Most moves in all.
    pub moves: usize,
    /// Limits for the slots that leave one disk, and for the slots that arrive at one disk. Slots that are under way count.
    pub per_disk: PerDisk,
    /// Returns false for groups that other tasks move, or of which a disk still has to drop shards. The schedule asks this about
    /// each group that would move, even if the group stays because one of its disks is not up.
    pub is_free: &'a dyn Fn(&Group) -> bool,
}

/// Number of slots that may leave one disk, or arrive at one disk, at a time, so that the disk can still serve clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PerDisk {
    /// Limit for slots of any size.
    pub slots: usize,
    /// Limit for small slots, …
    pub small_slots: usize,
    /// … which must have fewer bytes than this together.
    pub small_bytes: u64,
}

impl PerDisk {
    /// Whether another slot may begin to move beside `slots` slots with `bytes` bytes.
    pub const fn has_room(self, slots: usize, bytes: u64) -> bool {
        slots < self.slots || (slots < self.small_slots && bytes < self.small_bytes)
    }
}

/// The moves of a plan that have not begun.
#[derive(Clone, Debug, Default)]
pub struct Schedule(pub Vec<PlannedMove>);

impl Schedule {
    /// Takes out the moves that can begin now, and counts them in the layout of the present map. A group moves one slot at a time,
    /// and only while all its disks are up. Moves that other changes of the map have overtaken are dropped.
    pub fn next(&mut self, layout: &mut Layout<'_>, limits: MoveLimits<'_>) -> Vec<PlannedMove> {
        let map = layout.map;
        let mut ahead = self.bytes_ahead(layout);
        let mut begun = Vec::new();
        let mut groups = BTreeSet::new();
        self.0.retain(|planned| {
            if begun.len() >= limits.moves || groups.contains(&planned.group) {
                return true;
            }
            let Some((group, from, to)) = layout.locate(planned) else { return false };
            let row = layout.groups[group].row;
            let has_room = |traffic: Traffic| limits.per_disk.has_room(traffic.slots, traffic.bytes);
            let is_well =
                |slot: &Slot| slot.state == SlotState::Whole && map.disk_health(slot.disk) == Health::Up;
            let may_begin = has_room(layout.disks[from].leaving)
                && has_room(layout.disks[to].arriving)
                && ahead[to] <= i128::from(layout.disks[to].space.size_bytes / AHEAD_MAX)
                && layout.has_room(to, layout.groups[group].bytes)
                && (limits.is_free)(row)
                && row.slots.iter().all(is_well);
            if may_begin && apply_move(map, row, planned.step.slot, planned.step.to).is_ok() {
                ahead[to] += i128::from(planned.bytes);
                groups.insert(planned.group);
                begun.push(layout.begin(group, planned.step.slot.0.into(), to));
            }
            !may_begin
        });
        begun
    }

    /// For each disk, the bytes that still have to leave it, less those that still have to set out for it.
    fn bytes_ahead(&self, layout: &Layout<'_>) -> Vec<i128> {
        let mut ahead = Vec::from_iter(layout.disks.iter().map(|disk| i128::from(disk.leaving.bytes)));
        for planned in &self.0 {
            if let Some((_, from, to)) = layout.locate(planned) {
                ahead[from] += i128::from(planned.bytes);
                ahead[to] -= i128::from(planned.bytes);
            }
        }
        ahead
    }
}

impl Layout<'_> {
    /// The group and the two disks of a move, if its slot is still where the plan has found it.
    fn locate(&self, PlannedMove { group, step, .. }: &PlannedMove) -> Option<(usize, usize, usize)> {
        let group = self.find_group(*group)?;
        self.groups[group].row.slot(step.slot).ok().filter(|slot| slot.disk == step.from)?;
        Some((group, self.tree.find(step.from)?, self.tree.find(step.to)?))
    }
}
