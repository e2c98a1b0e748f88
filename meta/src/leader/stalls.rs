//! Why the slots that a task has begun to move make no progress. Drains and rebalances share these reasons.

use placement::{Health, Slot};
use proto::{DiskId, GroupId, wire};
use state::MetaState;
use state::map::tasks::Task;
use wire::TaskState;

use crate::leader::round::DiskConditions;

/// The moves that are under way for a task.
pub(super) enum Moves {
    None,
    /// At least one of them makes progress.
    Advancing,
    /// All of them stand still. This is the reason of the last one.
    Stalled(String),
}

impl Moves {
    pub(super) fn of(state: &MetaState, task: &Task, conditions: &DiskConditions) -> Self {
        let mut moves = Self::None;
        for (disk, group) in state.work().all_rebuilds() {
            let Some((_, slot)) = state.map().groups().get(&group).and_then(|group| group.slot_on(disk))
            else {
                continue;
            };
            // A drain also waits for slots that others move to or from its disks.
            if slot.task != Some(task.id) && !slot.disks().any(|disk| task.disks().contains(&disk)) {
                continue;
            }
            match of_move(state, conditions, group, slot) {
                Some(reason) => moves = Self::Stalled(reason),
                None => return Self::Advancing,
            }
        }
        moves
    }
}

/// Why a slot that is under way makes no progress.
pub(super) fn of_move(
    state: &MetaState,
    conditions: &DiskConditions,
    group: GroupId,
    slot: &Slot,
) -> Option<String> {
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
    // A suspect disk is slow, but it still receives the slot.
    if state.map().disk_health(disk) == Health::Down { absence(state, disk) } else { None }
}

/// Names a disk with slots that is not up.
pub(super) fn absence(state: &MetaState, disk: DiskId) -> Option<String> {
    let health = state.map().disk_health(disk);
    if health == Health::Up || state.map().slots_on(disk) == 0 {
        return None;
    }
    Some(format!(
        "disk {disk} is {health}, and the task waits until it is up or its slots are rebuilt: see `clusterctl health`"
    ))
}

fn of_pause(state: &MetaState, slot: &Slot) -> Option<String> {
    let id = state.tasks().get(slot.task?).filter(|task| task.state == TaskState::Paused)?.id;
    Some(format!("task {id} is paused; type `clusterctl task resume {id}`"))
}
