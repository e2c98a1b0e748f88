//! Carries out a rebalance.
//!
//! The leader keeps the plan in memory. It plans again when the plan is done or stands still, and when disks come or go. The task
//! ends when a plan has no moves. If some disks stay away from the mean, the task's reason says why. Groups with a slot on a disk
//! that is not up do not move. The task waits for them, but not for ever.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::time::Duration;

use env::{Monotonic, StorageError};
use placement::{Group, Health, MoveLimits, PerDisk, PlannedMove, Schedule, Stuck};
use proto::{DiskId, GroupId, TaskId, wire};
use state::map::tasks::{Job, Task};
use state::{MetaState, leftover_disks};
use wire::TaskState;

use crate::leader::round::{Round, move_slot};

/// No move begins while at least this many slots of a rebalance are under way.
const UNDER_WAY_MAX: u64 = 64;
/// After this time without any move to begin, a rebalance ends in any case.
const IDLE_MAX: Duration = Duration::from_mins(10);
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
    task: u32,
    schedule: Schedule,
    /// The number of moves with which the schedule began.
    moves_planned: usize,
    /// The disks that were usable for the plan.
    usable: Vec<DiskId>,
    stuck: Option<Stuck>,
    plans_done: u32,
    /// The time of the plan, or of its last move.
    active_at: Monotonic,
    idle_since: Option<Monotonic>,
}

impl Rebalancer {
    /// Begins the next moves of the running rebalance, or returns its end.
    pub(crate) fn next(&mut self, round: &mut Round<'_>) -> Result<Option<wire::EndTask>, StorageError> {
        let Round { state, conditions, .. } = *round;
        let task = running(state);
        let id = task.map_or(0, |task| task.id.0);
        if id != self.task {
            *self = Self { task: id, ..Self::default() };
        }
        let under_way = state.work().moving(TaskId(id));
        let Some(task) = task.filter(|_| round.left() > 0 && under_way < UNDER_WAY_MAX) else {
            return Ok(None);
        };
        self.update_plan(round, under_way == 0);
        let (moves, away) = next_moves(round, &mut self.schedule)?;
        if !moves.is_empty() || under_way > 0 {
            self.idle_since = None;
            self.active_at = conditions.at;
            self.plans_done += u32::from(!moves.is_empty() && self.schedule.0.is_empty());
            round.moves.extend(moves.iter().filter_map(|planned| move_of(state, task, planned)));
            return Ok(None);
        }
        let idle = conditions.at.since(*self.idle_since.get_or_insert(conditions.at));
        // Slots that are rebuilding may need a move later.
        let is_done = self.schedule.0.is_empty()
            && round.moves.is_empty()
            && state.slots_rebuilding() == 0
            && conditions.unheard.is_empty();
        if !is_done && idle < IDLE_MAX {
            return Ok(None);
        }
        let reason = match (away, self.schedule.0.len()) {
            (Some(disk), _) => format!(
                "disk {disk} is {}, and groups with a slot on such a disk do not move: rebalance again when all disks are up",
                state.map().disk_health(disk)
            ),
            (None, 0) => self.stuck.map(|stuck| stuck.to_string()).unwrap_or_default(),
            (None, left) => format!(
                "{left} moves could not begin, since their disks are too full or busy: see `clusterctl health`, and rebalance again"
            ),
        };
        Ok(Some(wire::EndTask { id, state: TaskState::Done.into(), reason }))
    }

    fn update_plan(&mut self, round: &mut Round<'_>, is_idle: bool) {
        let Round { state, conditions, .. } = *round;
        let usable = state.map().disks().values().filter(|disk| state.map().is_usable(disk));
        let usable = Vec::from_iter(usable.map(|disk| disk.id));
        let is_old = conditions.at.since(self.active_at) >= REPLAN_AFTER;
        let left = self.schedule.0.len();
        let is_spent = self.plans_done < PLANS_MAX && (is_old || left == 0 && state.slots_rebuilding() == 0);
        if (usable != self.usable || is_idle && is_spent)
            && usable.iter().all(|disk| !conditions.unheard.contains(disk))
        {
            let plan = round.layout().clone().rebalance();
            // If a plan stands still halfway, the next plan may only take its moves back.
            let was_in_vain = usable == self.usable
                && (1..self.moves_planned).contains(&left)
                && plan.moves.len() >= self.moves_planned;
            *self = Self {
                plans_done: self.plans_done + u32::from(was_in_vain),
                moves_planned: plan.moves.len(),
                schedule: Schedule(plan.moves),
                usable,
                stuck: plan.stuck,
                active_at: conditions.at,
                ..*self
            };
        }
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
    let failed = RefCell::new(None);
    let away = Cell::new(None);
    let is_free = |group: &Group| {
        let kept = leftover_disks(kv, group.id).unwrap_or_else(|error| {
            failed.replace(Some(error));
            BTreeSet::new()
        });
        away.set(
            away.get().or_else(|| group.disks().find(|disk| state.map().disk_health(*disk) != Health::Up)),
        );
        // A disk that answers will soon drop the shards that it keeps. A disk that does not answer gets no slot anyway.
        !moved.contains(&group.id) && kept.iter().all(|disk| state.map().disk_health(*disk) == Health::Down)
    };
    let limits = MoveLimits { moves: round.left(), per_disk: PER_DISK, is_free: &is_free };
    let moves = schedule.next(round.layout(), limits);
    failed.take().map_or(Ok((moves, away.get())), Err)
}
