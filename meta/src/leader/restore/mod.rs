//! Restore: a tenant, or one of its buckets, returns to an earlier time.
//!
//! A restore moves only rows, so all its rules are in [`state::features::restore`], and its position is in its task. The leader
//! only asks for one step after another. There is no rate limit, since the tenant waits. The commands of other tenants are applied
//! between the steps.
//!
//! | part | where |
//! | --- | --- |
//! | plan | [`plan_restore`](state::features::restore::plan_restore) runs the same steps on a copy of the state |
//! | step | [`steps`] |
//! | progress | each step counts its versions in the task. The last one ends the task |
//! | obstacle | a step that is refused ends the task as failed, with the reason |

use proto::{Timestamp, wire};
use state::MetaState;
use state::features::restore;
use wire::command::Action;

/// The next step of each running restore. The take-over and the upkeep of a vault go on in the same way.
pub(crate) fn steps(state: &MetaState, rows_max: u32, wall: Timestamp) -> Vec<Action> {
    let mut steps =
        Vec::from_iter(restore::restores(state, rows_max).into_iter().map(Action::ContinueRestore));
    if state.has_site_work(wall) {
        steps.push(Action::TendSites(wire::TendSites { rows_max }));
    }
    steps
}
