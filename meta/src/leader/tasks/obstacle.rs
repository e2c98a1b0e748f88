//! Why a task stands still, and what to type. Each job knows its own reasons.

use proto::wire;
use state::MetaState;
use state::map::tasks::{Job, Task};
use wire::TaskState;

use crate::leader::round::DiskConditions;
use crate::leader::{drain, rebalance};

/// `None` while the task makes progress, or can make some. The reasons of a recoding come from its own loop.
pub(crate) fn why_stuck(state: &MetaState, task: &Task, conditions: &DiskConditions) -> Option<String> {
    if task.state != TaskState::Running {
        return None;
    }
    match task.job {
        Job::Drain(_) => drain::obstacle::of(state, task, conditions),
        Job::Rebalance { .. } => rebalance::obstacle::of(state, task, conditions),
        Job::Scrub(_) | Job::Deletion(_) | Job::Restore(_) | Job::Recoding(_) => None,
    }
}
