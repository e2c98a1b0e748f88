//! Chooses the next moves of a rebalance, and ends it.
//!
//! A plan is right only for a while, because clients write and disks come and go. So the leader keeps its plan in memory, and makes
//! a new one when the old one is done, stands still, or has other disks. The task ends when a plan has no moves. If some disks stay
//! away from the mean, the task's reason says why.
//!
//! A disk that is away for a while counts as present in the plan. Groups with a slot on it do not move, and no slot moves to it. The
//! task waits for the disk, but not for ever.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::time::Duration;

use env::{Monotonic, StorageError};
use placement::{Disk, Group, Health, MoveLimits, PerDisk, PlannedMove, Schedule, Stuck};
use proto::{DiskId, GroupId, TaskId, wire};
use state::map::tasks::{Job, Task};
use state::{MetaState, leftover_disks};
use wire::TaskState;

use crate::leader::round::{Round, move_slot};
use crate::planning::capacity::layout_of;

/// No move begins while at least this many slots of a rebalance are under way.
const UNDER_WAY_MAX: u64 = 64;
/// Slots that leave one disk, or arrive at one disk, at a time. Moves of small slots take long not because of their bytes, but
/// because all nodes must learn of each move.
const PER_DISK: PerDisk = PerDisk { slots: 4, small_slots: 64, small_bytes: 1 << 30 };
/// A plan whose moves cannot begin for this long is made again.
const REPLAN_AFTER: Duration = Duration::from_secs(10);
/// The task makes no further plan after this many plans were completed or had no effect, since clients may go on changing the balance.
const PLANS_MAX: u32 = 3;

/// The rebalance of a leader.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rebalancer {
    /// The task to which the other fields belong.
    task: Option<TaskId>,
    /// The moves of the plan that have not begun.
    schedule: Schedule,
    /// The number of moves with which the schedule began.
    moves_planned: usize,
    /// The disks that were usable for the plan, or away for a while.
    usable: Vec<DiskId>,
    /// Why the plan leaves some disks away from the mean.
    stuck: Option<Stuck>,
    /// The plans that were completed, or had no effect.
    plans_done: u32,
    /// The time of the plan, or of its last move.
    active_at: Monotonic,
    idle_since: Option<Monotonic>,
}

impl Rebalancer {
    /// Begins the next moves of the running rebalance, or returns its end.
    pub(crate) fn next(&mut self, round: &mut Round<'_>) -> Result<Option<wire::EndTask>, StorageError> {
        let Round { state, conditions, .. } = *round;
        let Some(task) = running(state) else {
            *self = Self::default();
            return Ok(None);
        };
        if self.task != Some(task.id) {
            *self = Self { task: Some(task.id), ..Self::default() };
        }
        let under_way = state.work().moving(task.id);
        if round.left() == 0 || under_way >= UNDER_WAY_MAX {
            return Ok(None);
        }

        self.update_plan(round, under_way);
        let (moves, absent_disk) = next_moves(round, &mut self.schedule)?;
        if !moves.is_empty() || under_way > 0 {
            self.idle_since = None;
            self.active_at = conditions.at;
            if !moves.is_empty() && self.schedule.0.is_empty() {
                self.plans_done += 1;
            }
            round.moves.extend(moves.iter().filter_map(|planned| move_of(state, task, planned)));
            return Ok(None);
        }

        let idle = conditions.at.since(*self.idle_since.get_or_insert(conditions.at));
        if !self.is_done(round) && idle < round.limits.rebalance_idle_max {
            return Ok(None);
        }
        // A move also waits for a target that is away, although all disks of its group are up.
        let mut targets = self.schedule.0.iter().map(|planned| planned.step.to);
        let absent_disk = absent_disk.or_else(|| targets.find(|disk| conditions.fills.away.contains(disk)));
        let reason = self.last_remark(state, absent_disk);
        Ok(Some(wire::EndTask { id: task.id.0, state: TaskState::Done.into(), reason }))
    }

    /// Whether no move is left, and none can come. The moves of other jobs, and disks that have not reported, may still change the
    /// balance.
    fn is_done(&self, round: &Round<'_>) -> bool {
        self.schedule.0.is_empty()
            && round.moves.is_empty()
            && round.state.slots_rebuilding() == 0
            && round.conditions.unheard.is_empty()
    }

    /// Why the task has missed its goal. Empty if it has not.
    fn last_remark(&self, state: &MetaState, absent_disk: Option<DiskId>) -> String {
        match (absent_disk, self.schedule.0.len()) {
            (Some(disk), _) => format!(
                "disk {disk} is {}, and groups with a slot on such a disk do not move: rebalance again when all disks are up",
                state.map().disk_health(disk)
            ),
            (None, 0) => self.stuck.map(|stuck| stuck.to_string()).unwrap_or_default(),
            (None, left) => format!(
                "{left} moves could not begin, since their disks are too full or busy: see `clusterctl health`, and rebalance again"
            ),
        }
    }

    /// Makes a new plan, if the present one is outdated.
    fn update_plan(&mut self, round: &mut Round<'_>, under_way: u64) {
        let Round { state, conditions, .. } = *round;
        let is_counted =
            |disk: &&Disk| state.map().is_usable(disk) || conditions.fills.away.contains(&disk.id);
        let usable = Vec::from_iter(state.map().disks().values().filter(is_counted).map(|disk| disk.id));
        let has_other_disks = usable != self.usable;
        if !has_other_disks && !self.is_used_up(round, under_way) {
            return;
        }
        // A disk that has not reported to this leader would look empty.
        if usable.iter().any(|disk| conditions.unheard.contains(disk)) {
            return;
        }
        let plan = if conditions.fills.away.is_empty() {
            round.layout().clone().rebalance()
        } else {
            layout_of(state, &conditions.fills.after_return(state.map()), &conditions.fills).rebalance()
        };
        // If a plan stands still halfway, the next plan may only take its moves back. Such plans count, so that the task ends.
        let stopped_halfway = (1..self.moves_planned).contains(&self.schedule.0.len());
        if !has_other_disks && stopped_halfway && plan.moves.len() >= self.moves_planned {
            self.plans_done += 1;
        }
        self.moves_planned = plan.moves.len();
        self.schedule = Schedule(plan.moves);
        self.usable = usable;
        self.stuck = plan.stuck;
        self.active_at = conditions.at;
    }

    /// Whether the plan has nothing more to give, and the task may still have another one.
    fn is_used_up(&self, round: &Round<'_>, under_way: u64) -> bool {
        if under_way > 0 || self.plans_done >= PLANS_MAX {
            return false;
        }
        let is_carried_out = self.schedule.0.is_empty() && round.state.slots_rebuilding() == 0;
        let stands_still = round.conditions.at.since(self.active_at) >= REPLAN_AFTER;
        is_carried_out || stands_still
    }
}

fn move_of(state: &MetaState, task: &Task, planned: &PlannedMove) -> Option<wire::MoveSlot> {
    let group = state.map().groups().get(&planned.group)?;
    Some(wire::MoveSlot { task: task.id.0, ..move_slot(group, planned.step) })
}

pub(crate) fn running(state: &MetaState) -> Option<&Task> {
    state.tasks().running().find(|task| matches!(task.job, Job::Rebalance { .. }))
}

/// The moves that can begin now, and a disk that keeps others from it because it is not up.
fn next_moves(
    round: &mut Round<'_>,
    schedule: &mut Schedule,
) -> Result<(Vec<PlannedMove>, Option<DiskId>), StorageError> {
    let Round { state, kv, .. } = *round;
    let moved = BTreeSet::from_iter(round.moves.iter().map(|to| GroupId(to.group)));
    // The schedule asks through a shared closure, which can return only yes or no. Its other findings come out through these cells.
    let failed = RefCell::new(None);
    let away = Cell::new(None);
    let is_free = |group: &Group| {
        let kept = leftover_disks(kv, group.id).unwrap_or_else(|error| {
            failed.replace(Some(error));
            BTreeSet::new()
        });
        if away.get().is_none() {
            away.set(group.disks().find(|disk| state.map().disk_health(*disk) != Health::Up));
        }
        // A disk that answers will soon drop the shards that it keeps. A disk that does not answer gets no slot anyway.
        !moved.contains(&group.id) && kept.iter().all(|disk| state.map().disk_health(*disk) == Health::Down)
    };
    let limits = MoveLimits { moves: round.left(), per_disk: PER_DISK, is_free: &is_free };
    let moves = schedule.next(round.layout(), limits);
    match failed.take() {
        Some(error) => Err(error),
        None => Ok((moves, away.get())),
    }
}
