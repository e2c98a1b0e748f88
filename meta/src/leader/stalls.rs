//! Why the slots that a task has begun to move make no progress. Drains and rebalances share these reasons.

use placement::{Health, Slot};
use proto::{DiskId, GroupId, wire};
use state::MetaState;
use wire::TaskState;

use crate::leader::round::DiskConditions;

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
    absence(state, disk).filter(|_| state.map().disk_health(disk) == Health::Down)
}

pub(super) fn absence(state: &MetaState, disk: DiskId) -> Option<String> {
    let health = state.map().disk_health(disk);
    (health != Health::Up && state.map().slots_on(disk) > 0).then(|| {
        format!("disk {disk} is {health}, and the task waits until it is up or its slots are rebuilt: see `clusterctl health`")
    })
}

fn of_pause(state: &MetaState, slot: &Slot) -> Option<String> {
    let id = state.tasks().get(slot.task?).filter(|task| task.state == TaskState::Paused)?.id;
    Some(format!("task {id} is paused; type `clusterctl task resume {id}`"))
}
