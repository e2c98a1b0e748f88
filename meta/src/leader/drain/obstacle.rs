//! Why a task that moves slots stands still, and what to type.

use placement::SlotState;
use proto::{DiskId, GroupId};
use state::MetaState;
use state::map::tasks::Task;

use crate::leader::round::DiskConditions;
use crate::leader::stalls::of_move;

/// A disk without slots that still keeps shards of a group, since a slot misses an extent of which this disk may have the last
/// copy.
pub(crate) fn only_copies(state: &MetaState, task: &Task) -> Option<(DiskId, GroupId)> {
    without_slots(state, task).find_map(|disk| Some((disk, state.missed_elsewhere(disk)?)))
}

/// A disk without slots keeps its shards of a group until the slot's newest disk has them. The slot may have moved on since, and
/// that move may stand still.
pub(crate) fn awaited_move(state: &MetaState, task: &Task, conditions: &DiskConditions) -> Option<String> {
    let mut kept = without_slots(state, task)
        .flat_map(|disk| state.work().drops(disk).map(move |(group, _)| (disk, group)));
    kept.find_map(|(disk, group)| {
        let mut moving =
            state.map().groups().get(&group)?.slots.iter().filter(|slot| slot.state != SlotState::Whole);
        let reason = moving.find_map(|slot| of_move(state, conditions, group, slot))?;
        Some(format!("disk {disk} keeps its shards of group {group} until another move ends: {reason}"))
    })
}

fn without_slots(state: &MetaState, task: &Task) -> impl Iterator<Item = DiskId> {
    task.disks().iter().copied().filter(|disk| state.map().groups_on(*disk).next().is_none())
}
