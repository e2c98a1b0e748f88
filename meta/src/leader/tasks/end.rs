//! Ends the tasks whose end the state already shows.

use placement::{AdminState, Disk};
use proto::{Timestamp, wire};
use state::MetaState;
use state::map::tasks::{Job, Task};
use wire::TaskState;
use wire::command::Action;

use crate::leader::repair::failing::failing;
use crate::leader::round::DiskConditions;

/// Commands for facts that the state already shows.
pub(crate) fn verdicts(state: &MetaState, now: Timestamp, conditions: &DiskConditions) -> Vec<Action> {
    // For the other kinds of tasks, only the leader knows the remaining work.
    let is_of_map = |task: &&Task| !matches!(task.job, Job::Rebalance { .. } | Job::Scrub(_));
    let over = state.tasks().active().filter(is_of_map);
    let over = over.filter(|task| state.is_finished(task));
    let end = |task: &Task| {
        let state = TaskState::Done.into();
        Action::EndTask(wire::EndTask { id: task.id.0, state, reason: String::new() })
    };
    let mut verdicts: Vec<Action> = over.map(end).collect();
    let retired = state.map().disks().values().filter(|disk| disk.duty == AdminState::Retired);
    let keeps = |disk: &&Disk| state.work().drops(disk.id).next().is_some();
    let forget = |disk: &Disk| Action::ForgetLeftovers(wire::ForgetLeftovers { disk: disk.id.0 });
    verdicts.extend(retired.filter(keeps).map(forget));
    verdicts.extend(failing(state, now, conditions).map(Action::FailDisk));
    verdicts
}
