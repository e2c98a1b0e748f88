//! Plans of tasks before they begin.

use std::collections::BTreeSet;

use placement::labels::UNCONFIRMED;
use placement::{ClusterMap, DiskFill, Fills, Layout};
use proto::{DiskId, Failure, NodeId, wire};
use state::map::tasks::begin::{Leave, TaskGoal};
use state::map::tasks::{ExistingTask, Scope, describe};
use state::{Error, MetaState};

use crate::planning::capacity::{layout, layout_of, leaving_disks, of_profiles};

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
/// Those of [`MetaState::find_goal`].
pub fn plan(state: &MetaState, begin: &wire::BeginTask, fills: &Fills) -> Result<Planned, Error> {
    let (goal, found) = state.find_goal(begin)?;
    let (plan, refused) = match (goal, &found) {
        (_, ExistingTask::Runs(_)) => (None, None),
        (TaskGoal::Rebalance, _) => (Some(plan_rebalance(state, fills)), doubtful_label(state)),
        (TaskGoal::Scrub(scope), _) => (Some(plan_scrub(state, scope, fills)), None),
        (_, ExistingTask::TakesOver(task)) => {
            let disks = state.tasks().get(*task).map(|task| task.disks.clone()).unwrap_or_default();
            let disks = disks.into_iter().map(DiskId).collect();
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

/// Plans to empty disks. The slots that other tasks still have to move need places, too, and get them first.
fn plan_leave(
    state: &MetaState,
    disks: &BTreeSet<DiskId>,
    fills: &Fills,
) -> (wire::TaskPlan, Option<Failure>) {
    let mut after = layout(state, fills);
    after.close(disks.iter().copied());
    after.drain(&(&leaving_disks(state) - disks));
    let drain = after.drain(disks);
    let plan = wire::TaskPlan { slots: drain.slots, bytes: drain.bytes, ..Default::default() };
    let Some(mut failure) = drain.obstacle.map(Failure::from) else {
        let (fullest_disk, fullest_permille) = to_numbers(after.fullest());
        return (wire::TaskPlan { fullest_disk, fullest_permille, ..plan }, None);
    };
    let mut others =
        state.tasks().active().filter(|task| task.disks.iter().any(|disk| !disks.contains(&DiskId(*disk))));
    if let Some(first) = others.next()
        && layout(state, fills).drain(disks).obstacle.is_none()
    {
        let more = Some(others.count())
            .filter(|more| *more > 0)
            .map(|more| format!(" and {more} more"))
            .unwrap_or_default();
        failure.message += &format!("; the room would be enough without {}{more}", describe(first));
    }
    (wire::TaskPlan { shortage: failure.message.clone(), ..plan }, Some(failure))
}

/// A node with slots counts for the rack that its label names. If that is wrong, a rebalance would crowd the node's real rack.
fn doubtful_label(state: &MetaState) -> Option<Failure> {
    let map = state.map();
    let mut waiting = map.disks().values().filter(|disk| disk.duty_reason == UNCONFIRMED);
    let node = waiting.find(|disk| map.groups_on(disk.id).next().is_some())?.node;
    let sentence = format!(
        "node {node} has data, and {UNCONFIRMED}: correct them, or type `clusterctl node confirm {node}`"
    );
    Some(Failure::new(proto::ErrorCode::NoLegalPlace, sentence))
}

fn plan_rebalance(state: &MetaState, fills: &Fills) -> wire::TaskPlan {
    let map = state.with_growth(state.map());
    let mut after = layout_of(state, &map, fills);
    let plan = after.rebalance();
    let (fullest_disk, fullest_permille) = to_numbers(plan.after.fullest);
    let node_of = |disk: DiskId| map.disks().get(&disk).map(|disk| disk.node);
    let receivers: BTreeSet<NodeId> =
        plan.moves.iter().filter_map(|planned| node_of(planned.step.to)).collect();
    wire::TaskPlan {
        slots: u64::try_from(plan.moves.len()).unwrap_or(u64::MAX),
        bytes: plan.bytes,
        fullest_disk,
        fullest_permille,
        shortage: String::new(),
        before: Some(to_message(state, state.map(), &layout(state, fills))),
        after: Some(to_message(state, &map, &after)),
        stuck: plan.stuck.map(|stuck| stuck.to_string()).unwrap_or_default(),
        limit_bytes_per_s: 0,
        receivers: u32::try_from(receivers.len()).unwrap_or(u32::MAX),
    }
}

/// Each shard is read once, and once more when parity is compared.
fn plan_scrub(state: &MetaState, scope: Scope, fills: &Fills) -> wire::TaskPlan {
    let times = if scope.deep { 2 } else { 1 };
    let mut plan = wire::TaskPlan::default();
    let layout = layout(state, fills);
    for disk in state.disks_to_read(scope) {
        let used = layout.space(disk.id).used_bytes;
        plan.slots = plan.slots.saturating_add(state.map().slots_on(disk.id));
        plan.bytes = plan.bytes.saturating_add(used.saturating_mul(times));
    }
    plan
}

fn to_message(state: &MetaState, map: &ClusterMap, layout: &Layout<'_>) -> wire::Imbalance {
    let imbalance = layout.imbalance();
    let spread = layout.spread();
    let (fullest_disk, fullest_permille) = to_numbers(imbalance.fullest);
    let (emptiest_disk, emptiest_permille) = to_numbers(imbalance.emptiest);
    wire::Imbalance {
        mean_permille: imbalance.mean_permille,
        fullest_disk,
        fullest_permille,
        emptiest_disk,
        emptiest_permille,
        groups_crowded: spread.crowded,
        groups_without_spare: spread.without_spare,
        profiles: of_profiles(state, map, layout),
    }
}

fn to_numbers(fill: Option<DiskFill>) -> (u32, u32) {
    fill.map_or((0, 0), |fill| (fill.disk.0, fill.permille))
}
