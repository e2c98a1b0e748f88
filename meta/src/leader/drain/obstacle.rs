//! Why a task that moves slots stands still, and what to type.

use placement::{Health, Slot, SlotState};
use proto::{DiskId, GroupId, TaskId, wire};
use state::MetaState;
use wire::{TaskKind, TaskState};

use crate::leader::healer::DiskConditions;
use crate::planning::capacity::layout;

/// `None` while a slot of the task is being copied, or can move.
pub(crate) fn why_stuck(state: &MetaState, task: &wire::Task, conditions: &DiskConditions) -> Option<String> {
    let map = state.map();
    if task.state() != TaskState::Running {
        return None;
    }
    let moving = state
        .work()
        .all_rebuilds()
        .filter_map(|(disk, group)| Some((group, map.groups().get(&group)?.slot_on(disk)?.1)));
    // A drain also waits for slots that others move to or from its disks.
    let moving = moving.filter(|(_, slot)| {
        slot.task == Some(TaskId(task.id))
            || slot.source().into_iter().chain([slot.disk]).any(|disk| task.disks.contains(&disk.0))
    });
    if let Some(reason) =
        moving.map(|(group, slot)| of_move(state, conditions, group, slot)).collect::<Option<Vec<_>>>()?.pop()
    {
        return Some(reason);
    }
    if task.kind() == TaskKind::Rebalance {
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
    let disks = task.disks.iter().copied().map(DiskId).filter(|disk| map.slots_on(*disk) > 0);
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

/// Why a slot that is under way makes no progress.
fn of_move(state: &MetaState, conditions: &DiskConditions, group: GroupId, slot: &Slot) -> Option<String> {
    let disk = slot.disk;
    if let Some(reason) = of_pause(state, slot) {
        return Some(reason);
    }
    if conditions.without_room.contains(&(disk, group)) {
        return Some(format!(
            "disk {disk} has filled up while it receives a slot of group {group}, and passes other slots on. If this lasts, add disks \
             beside it, or delete objects and type `clusterctl tenant purge TENANT`"
        ));
    }
    absence(state, disk).filter(|_| state.map().disk_health(disk) == Health::Down)
}

fn absence(state: &MetaState, disk: DiskId) -> Option<String> {
    let health = state.map().disk_health(disk);
    (health != Health::Up && state.map().slots_on(disk) > 0).then(|| {
        format!("disk {disk} is {health}, and the task waits until it is up or its slots are rebuilt: see `clusterctl health`")
    })
}

/// A disk without slots that still keeps shards of a group, since a slot misses an extent of which this disk may have the last
/// copy.
fn only_copies(state: &MetaState, task: &wire::Task) -> Option<(DiskId, GroupId)> {
    without_slots(state, task).find_map(|disk| Some((disk, state.missed_elsewhere(disk)?)))
}

/// A disk without slots keeps its shards of a group until the slot's newest disk has them. The slot may have moved on since, and
/// that move may stand still.
fn awaited_move(state: &MetaState, task: &wire::Task, conditions: &DiskConditions) -> Option<String> {
    let mut kept = without_slots(state, task)
        .flat_map(|disk| state.work().drops(disk).map(move |(group, _)| (disk, group)));
    kept.find_map(|(disk, group)| {
        let mut moving =
            state.map().groups().get(&group)?.slots.iter().filter(|slot| slot.state != SlotState::Whole);
        let reason = moving.find_map(|slot| of_move(state, conditions, group, slot))?;
        Some(format!("disk {disk} keeps its shards of group {group} until another move ends: {reason}"))
    })
}

fn of_pause(state: &MetaState, slot: &Slot) -> Option<String> {
    let id = state.tasks().get(slot.task?).filter(|task| task.state() == TaskState::Paused)?.id;
    Some(format!("task {id} is paused; type `clusterctl task resume {id}`"))
}

fn without_slots(state: &MetaState, task: &wire::Task) -> impl Iterator<Item = DiskId> {
    task.disks.iter().map(|disk| DiskId(*disk)).filter(|disk| state.map().groups_on(*disk).next().is_none())
}
