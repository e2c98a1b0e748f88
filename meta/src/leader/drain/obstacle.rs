//! Why a drain stands still, and what to type.

use std::collections::BTreeSet;

use placement::SlotState;
use proto::{DiskId, GroupId};
use state::MetaState;
use state::map::tasks::Task;

use crate::leader::round::DiskConditions;
use crate::leader::stalls::{Moves, absence, of_move};
use crate::planning::capacity::layout;

/// `None` while a slot of the task is being copied, or can move.
pub(crate) fn of(state: &MetaState, task: &Task, conditions: &DiskConditions) -> Option<String> {
    match Moves::of(state, task, conditions) {
        Moves::Advancing => return None,
        Moves::Stalled(reason) => return Some(reason),
        Moves::None => {}
    }
    if let Some((disk, group)) = only_copies(state, task) {
        return Some(format!(
            "disk {disk} keeps its shards of group {group}: it may have the last copy of an extent that cannot be reconstructed. See SET_ASIDE in \
             `clusterctl health`"
        ));
    }
    if let Some(reason) = awaited_move(state, task, conditions) {
        return Some(reason);
    }
    unmoved_slots(state, task, conditions)
}

/// Why the slots that are still on the disks do not begin to move.
fn unmoved_slots(state: &MetaState, task: &Task, conditions: &DiskConditions) -> Option<String> {
    let disks =
        BTreeSet::from_iter(task.disks().iter().copied().filter(|disk| state.map().slots_on(*disk) > 0));
    let first = disks.first()?;
    let plan = layout(state, &conditions.fills).drain(&disks);
    if let Some(obstacle) = plan.obstacle
        && plan.moves.is_empty()
    {
        return Some(format!(
            "slots of disk {first} find no place: {obstacle}; or type `clusterctl task cancel {}`",
            task.id
        ));
    }
    // One disk that is up is enough for the task to go on.
    let mut reason = None;
    for disk in disks {
        reason = Some(absence(state, disk)?);
    }
    reason
}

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
