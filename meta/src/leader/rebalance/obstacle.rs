//! Why a rebalance stands still.

use state::MetaState;
use state::map::tasks::Task;

use crate::leader::round::DiskConditions;
use crate::leader::stalls::{Moves, absence};

/// `None` while a slot of the task is being copied, or can move.
pub(crate) fn of(state: &MetaState, task: &Task, conditions: &DiskConditions) -> Option<String> {
    match Moves::of(state, task, conditions) {
        Moves::Advancing => None,
        Moves::Stalled(reason) => Some(reason),
        // A group does not move while any of its disks is away.
        Moves::None => state.map().disks().keys().find_map(|disk| absence(state, *disk)),
    }
}
