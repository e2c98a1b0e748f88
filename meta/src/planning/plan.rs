//! Plans of tasks before they begin, and the reasons why running tasks stand still.

use std::collections::{BTreeMap, BTreeSet};

use placement::{DiskFill, Goal, Imbalance, Rebalance, RelocateError, can_leave, relocate, relocate_except};
use proto::{DiskId, Failure, GroupId, NodeId, SlotIndex, TaskId, wire};
use wire::TaskState;

use crate::health::liveness::Liveness;
use crate::options::Fullness;
use crate::state::tasks::begin::{Leave, TaskGoal};
use crate::state::tasks::{ExistingTask, Scope, describe};
use crate::state::{Error, MetaState};

/// Slots of a task that are tested for a place.
const TRIED_MAX: usize = 16;

/// How full disks are.
#[derive(Clone, Debug)]
pub struct Fills {
    /// Bytes on each disk.
    pub used: BTreeMap<DiskId, u64>,
    /// Full disks, which take no slots.
    pub full: BTreeSet<DiskId>,
    /// Slots that leave other disks fill no disk above this level, in thousandths of its capacity.
    pub full_permille: u32,
}

impl Fills {
    /// The bytes that disks have reported to this leader. For a disk without a report, the bytes of its slots count.
    pub fn of(state: &MetaState, liveness: &Liveness, full_percent: u8) -> Self {
        let known: BTreeMap<DiskId, u64> = liveness.used_bytes().collect();
        let of_slots = |disk: DiskId| state.slots_and_bytes(&[disk]).1;
        let used = |disk: DiskId| known.get(&disk).copied().unwrap_or_else(|| of_slots(disk));
        Self {
            used: state.map().disks().keys().map(|disk| (*disk, used(*disk))).collect(),
            full: liveness.full_disks(full_percent).collect(),
            full_permille: u32::from(full_percent) * 10,
        }
    }
}

impl Default for Fills {
    fn default() -> Self {
        let full_permille = u32::from(Fullness::default().backfill_full_percent) * 10;
        Self { used: BTreeMap::new(), full: BTreeSet::new(), full_permille }
    }
}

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
        (TaskGoal::Rebalance, _) => (Some(plan_rebalance(state, fills)), None),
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

/// Why a task that empties disks stands still: there is no place for its next slots, since `full` disks take none. `None` while
/// slots of the task are under way, or can move.
pub fn why_stuck(state: &MetaState, task: &wire::Task, full: &BTreeSet<DiskId>) -> Option<String> {
    if task.state() != TaskState::Running || state.work().moving(TaskId(task.id)) > 0 {
        return None;
    }
    let map = state.map();
    if let Some((disk, group)) = only_copies(state, task) {
        return Some(format!(
            "disk {disk} keeps its shards of group {group}: it may have the last copy of an extent that cannot be reconstructed. See SET_ASIDE in \
             `clusterctl health`"
        ));
    }
    let full: Vec<DiskId> = full.iter().copied().collect();
    let on_disk = |disk: &u32| {
        let disk = DiskId(*disk);
        map.groups_on(disk).filter_map(move |group| {
            let place = group.slots.iter().position(|slot| slot.disk == disk)?;
            Some((disk, group, SlotIndex(u8::try_from(place).ok()?)))
        })
    };
    let mut first = None;
    for (disk, group, slot) in task.disks.iter().flat_map(on_disk).take(TRIED_MAX) {
        let Err(RelocateError::NoLegalPlace(error)) = relocate_except(map, group, slot, &full) else {
            return None;
        };
        first.get_or_insert((disk, group, slot, error));
    }
    let (disk, group, slot, error) = first?;
    Some(match relocate(map, group, slot) {
        Ok(_) => {
            format!("slots of disk {disk} find no place: other disks are too full; add some, or delete data")
        }
        Err(_) => format!("slots of disk {disk} find no place: {error}"),
    })
}

/// A disk without slots that still keeps shards of a group, since a slot misses an extent of which this disk may have the last
/// copy.
fn only_copies(state: &MetaState, task: &wire::Task) -> Option<(DiskId, GroupId)> {
    let disks = task.disks.iter().map(|disk| DiskId(*disk));
    let mut empty = disks.filter(|disk| state.map().groups_on(*disk).next().is_none());
    empty.find_map(|disk| Some((disk, state.missed_elsewhere(disk)?)))
}

/// Plans to empty disks. The slots that other tasks still have to move need places, too, and get them first.
fn plan_leave(
    state: &MetaState,
    disks: &BTreeSet<DiskId>,
    fills: &Fills,
) -> (wire::TaskPlan, Option<Failure>) {
    let is_left = |disk: &u32| disks.contains(&DiskId(*disk));
    let others: Vec<&wire::Task> = state
        .tasks()
        .active()
        .filter(|task| !task.disks.is_empty() && !task.disks.iter().any(is_left))
        .collect();
    let left_already = others.iter().flat_map(|task| &task.disks).map(|disk| DiskId(*disk)).collect();
    let ask = |left_already: &BTreeSet<DiskId>| {
        let bytes = |group: GroupId| state.slot_bytes(group);
        can_leave(state.map(), disks, left_already, &bytes, &fills.used, fills.full_permille)
    };
    match ask(&left_already) {
        Ok(plan) => {
            let (fullest_disk, fullest_permille) = to_numbers(plan.fullest);
            let (slots, bytes) = (plan.slots, plan.bytes);
            (wire::TaskPlan { slots, bytes, fullest_disk, fullest_permille, ..Default::default() }, None)
        }
        Err(error) => {
            let disks: Vec<DiskId> = disks.iter().copied().collect();
            let (slots, bytes) = state.slots_and_bytes(&disks);
            let mut failure = Failure::from(error);
            if let Some((first, more)) = others.split_first()
                && ask(&BTreeSet::new()).is_ok()
            {
                let more = if more.is_empty() { String::new() } else { format!(" and {} more", more.len()) };
                failure.message +=
                    &format!("; it would go, did {}{more} not need places, too", describe(first));
            }
            let shortage = failure.message.clone();
            (wire::TaskPlan { slots, bytes, shortage, ..Default::default() }, Some(failure))
        }
    }
}

fn plan_rebalance(state: &MetaState, fills: &Fills) -> wire::TaskPlan {
    let bytes = |group: GroupId| state.slot_bytes(group);
    let question = Rebalance { map: state.map(), bytes: &bytes, barred: &fills.full, goal: Goal::default() };
    let plan = question.plan();
    let (fullest_disk, fullest_permille) = to_numbers(plan.after.fullest);
    let node_of = |disk: DiskId| state.map().disks().get(&disk).map(|disk| disk.node);
    let receivers: BTreeSet<NodeId> =
        plan.moves.iter().filter_map(|planned| node_of(planned.step.to)).collect();
    wire::TaskPlan {
        slots: u64::try_from(plan.moves.len()).unwrap_or(u64::MAX),
        bytes: plan.bytes,
        fullest_disk,
        fullest_permille,
        shortage: String::new(),
        before: Some(to_message(&plan.before)),
        after: Some(to_message(&plan.after)),
        stuck: plan.stuck.map(|stuck| stuck.to_string()).unwrap_or_default(),
        limit_bytes_per_s: 0,
        receivers: u32::try_from(receivers.len()).unwrap_or(u32::MAX),
    }
}

/// Each shard is read once, and once more when parity is compared.
fn plan_scrub(state: &MetaState, scope: Scope, fills: &Fills) -> wire::TaskPlan {
    let times = if scope.deep { 2 } else { 1 };
    let mut plan = wire::TaskPlan::default();
    for disk in state.disks_to_read(scope) {
        let used = fills.used.get(&disk.id).copied().unwrap_or(0);
        plan.slots = plan.slots.saturating_add(state.map().slots_on(disk.id));
        plan.bytes = plan.bytes.saturating_add(used.saturating_mul(times));
    }
    plan
}

fn to_message(imbalance: &Imbalance) -> wire::Imbalance {
    let (fullest_disk, fullest_permille) = to_numbers(imbalance.fullest);
    let (emptiest_disk, emptiest_permille) = to_numbers(imbalance.emptiest);
    wire::Imbalance {
        mean_permille: imbalance.mean_permille,
        fullest_disk,
        fullest_permille,
        emptiest_disk,
        emptiest_permille,
    }
}

fn to_numbers(fill: Option<DiskFill>) -> (u32, u32) {
    fill.map_or((0, 0), |fill| (fill.disk.0, fill.permille))
}
