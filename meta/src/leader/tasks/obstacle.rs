//! Why a task stands still, and what to type. Each job knows its own reasons.

use proto::wire;
use state::MetaState;
use state::map::tasks::{Job, Task};
use wire::TaskState;

use crate::leader::drain::obstacle::{awaited_move, only_copies};
use crate::leader::round::DiskConditions;
use crate::leader::stalls::{absence, of_move};
use crate::planning::capacity::layout;

/// `None` while a slot of the task is being copied, or can move.
pub(crate) fn why_stuck(state: &MetaState, task: &Task, conditions: &DiskConditions) -> Option<String> {
    let map = state.map();
    if task.state != TaskState::Running {
        return None;
    }
    let moving = state
        .work()
        .all_rebuilds()
        .filter_map(|(disk, group)| Some((group, map.groups().get(&group)?.slot_on(disk)?.1)));
    // A drain also waits for slots that others move to or from its disks.
    let moving = moving.filter(|(_, slot)| {
        slot.task == Some(task.id)
            || slot.source().into_iter().chain([slot.disk]).any(|disk| task.disks().contains(&disk))
    });
    if let Some(reason) =
        moving.map(|(group, slot)| of_move(state, conditions, group, slot)).collect::<Option<Vec<_>>>()?.pop()
    {
        return Some(reason);
    }
    if matches!(task.job, Job::Rebalance { .. }) {
        return map.disks().keys().find_map(|disk| absence(state, *disk));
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
    let disks = task.disks().iter().copied().filter(|disk| map.slots_on(*disk) > 0);
    let first = disks.clone().next()?;
    let plan = layout(state, &conditions.fills).drain(&disks.clone().collect());
    match plan.obstacle.filter(|_| plan.moves.is_empty()) {
        Some(obstacle) => Some(format!(
            "slots of disk {first} find no place: {obstacle}; or type `clusterctl task cancel {}`",
            task.id
        )),
        None => disks.map(|disk| absence(state, disk)).collect::<Option<Vec<_>>>()?.pop(),
    }
}
