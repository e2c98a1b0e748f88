//! Plans of tasks before they begin.

use placement::Fills;
use proto::{Failure, wire};
use state::map::tasks::begin::{ExistingTask, TaskGoal};
use state::map::tasks::{Leave, Task};
use state::{Error, MetaState};

use crate::leader::drain::plan::plan_leave;
use crate::leader::rebalance::plan::{doubtful_label, plan_rebalance};
use crate::leader::scrub::plan::plan_scrub;

/// The plan of a task.
#[derive(Clone, Debug, PartialEq)]
pub struct Planned {
    /// The task that exists already, if there is one.
    pub found: ExistingTask,
    /// The effects of the task; `None` when it runs already.
    pub plan: Option<wire::TaskPlan>,
    /// Why the task should not begin: for example, a drain that cannot end.
    pub refused: Option<Failure>,
}

/// Plans the requested task. This checks each slot that would move, and all slots for a rebalance.
///
/// # Errors
///
/// Those of [`find_goal`](state::map::MapLayer::find_goal).
pub fn plan(state: &MetaState, begin: &wire::BeginTask, fills: &Fills) -> Result<Planned, Error> {
    let (goal, found) = state.find_goal(begin)?;
    let (plan, refused) = match (goal, &found) {
        (_, ExistingTask::Runs(_)) => (None, None),
        (TaskGoal::Rebalance, _) => (Some(plan_rebalance(state, fills)), doubtful_label(state)),
        (TaskGoal::Scrub(scope), _) => (Some(plan_scrub(state, scope, fills)), None),
        (_, ExistingTask::TakesOver(task)) => {
            let disks = state.tasks().get(*task).into_iter().flat_map(Task::disks).copied().collect();
            (Some(plan_leave(state, &disks, fills).0), None)
        }
        (_, ExistingTask::New(disks)) => {
            let (plan, shortage) = plan_leave(state, &disks.iter().copied().collect(), fills);
            // A failed disk is given up, and a disk is replaced, even if its slots have no place to go yet.
            let may_wait = matches!(goal, TaskGoal::LeaveDisk(_, Leave::Fail | Leave::Replace(_)));
            (Some(plan), shortage.filter(|_| !may_wait))
        }
    };
    Ok(Planned { found, plan, refused })
}
