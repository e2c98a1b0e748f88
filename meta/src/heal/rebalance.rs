//! A rebalance: slots move from full disks to empty ones, as the planner finds on the present map.
//!
//! No plan is kept. The planner reads every slot of the cluster, so it runs again only when most of the moves that it began are
//! complete. The task ends when the planner has no more moves and none is under way. If some disks stay away from the mean, the
//! task's reason says why. Groups with a slot on a disk that is not up do not move. The task waits for them, but not for ever.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::time::Duration;

use env::{Monotonic, StorageError};
use placement::{Goal, Group, Health, MoveLimits, PerDisk, PlannedMove, Rebalance};
use proto::{DiskId, GroupId, TaskId, wire};
use wire::{TaskKind, TaskState};

use super::{Round, move_slot};
use crate::state::{MetaState, leftover_disks};

/// The planner does not run while at least this many slots of a rebalance are under way.
const UNDER_WAY_MAX: u64 = 64;
/// After this time without any move to begin, a rebalance ends in any case.
const IDLE_MAX: Duration = Duration::from_mins(10);
/// Slots that leave one disk, or arrive at one disk, at a time. Moves of small slots take long not because of their bytes, but
/// because all nodes must learn of each move.
const PER_DISK: PerDisk = PerDisk { slots: 4, small_slots: 64, small_bytes: 1 << 30 };

/// The rebalance of a leader. It remembers since when there was no move to begin.
#[derive(Clone, Debug, Default)]
pub(super) struct Rebalancer {
    idle_since: Option<Monotonic>,
}

impl Rebalancer {
    /// Plans the next moves of the running rebalance, or returns its end.
    pub(super) fn next(&mut self, round: &mut Round<'_>) -> Result<Option<wire::EndTask>, StorageError> {
        let Round { state, conditions, .. } = *round;
        let Some(task) = running(state) else {
            *self = Self::default();
            return Ok(None);
        };
        let under_way = state.work().moving(TaskId(task.id));
        if round.left() == 0 || under_way >= UNDER_WAY_MAX {
            return Ok(None);
        }
        let bytes = |group: GroupId| state.slot_bytes(group);
        let barred = conditions.closed().collect();
        let rebalance = Rebalance { map: state.map(), bytes: &bytes, barred: &barred, goal: Goal::default() };
        let (moves, blocked) = next_moves(round, &rebalance)?;
        if !moves.is_empty() || under_way > 0 {
            self.idle_since = None;
            round.moves.extend(moves.iter().filter_map(|planned| move_of(state, task, planned)));
            return Ok(None);
        }
        let idle = conditions.at.since(*self.idle_since.get_or_insert(conditions.at));
        // Slots that are rebuilding, or shards that must be dropped, may block other moves. The task does not wait for them for
        // ever.
        let is_quiet =
            state.slots_rebuilding() == 0 && blocked == Blocked::default() && conditions.unheard.is_empty();
        if !is_quiet && idle < IDLE_MAX {
            return Ok(None);
        }
        let stuck = || rebalance.plan().stuck.map(|stuck| stuck.to_string());
        let reason = blocked.away.map(|disk| away(state, disk)).or_else(stuck).unwrap_or_default();
        Ok(Some(wire::EndTask { id: task.id, state: TaskState::Done.into(), reason }))
    }
}

fn move_of(state: &MetaState, task: &wire::Task, planned: &PlannedMove) -> Option<wire::MoveSlot> {
    let group = state.map().groups().get(&planned.group)?;
    Some(wire::MoveSlot { task: task.id, ..move_slot(group, planned.step) })
}

fn running(state: &MetaState) -> Option<&wire::Task> {
    let mut running = state.tasks().active().filter(|task| task.state() == TaskState::Running);
    running.find(|task| task.kind() == TaskKind::Rebalance)
}

/// Why groups were left out that may move later.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Blocked {
    /// Other tasks move them, or disks still have to drop their shards.
    is_busy: bool,
    /// A disk that is not up and has a slot of such a group.
    away: Option<DiskId>,
}

fn away(state: &MetaState, disk: DiskId) -> String {
    let health = state.map().disk_health(disk);
    format!(
        "disk {disk} is {health}, and groups with a slot on such a disk do not move: rebalance again when all disks are up"
    )
}

/// The moves that can begin now, and why there are no more.
fn next_moves(
    round: &Round<'_>,
    rebalance: &Rebalance<'_>,
) -> Result<(Vec<PlannedMove>, Blocked), StorageError> {
    let Round { state, kv, .. } = *round;
    let (failed, blocked) = (RefCell::new(None), Cell::new(Blocked::default()));
    let is_free = |group: &Group| {
        let kept = leftover_disks(kv, group.id).unwrap_or_else(|error| {
            failed.replace(Some(error));
            BTreeSet::new()
        });
        // A disk that answers will soon drop the shards that it keeps. A disk that does not answer gets no slot anyway.
        let answers = |disk: &DiskId| state.map().disk_health(*disk) != Health::Down;
        let is_busy = round.has_move(group.id) || kept.iter().any(answers);
        let away = group.disks().find(|disk| state.map().disk_health(*disk) != Health::Up);
        let before = blocked.get();
        blocked.set(Blocked { is_busy: before.is_busy || is_busy, away: before.away.or(away) });
        !is_busy
    };
    let moves =
        rebalance.next_moves(MoveLimits { moves: round.left(), per_disk: PER_DISK, is_free: &is_free });
    match failed.take() {
        Some(error) => Err(error),
        None => Ok((moves, blocked.get())),
    }
}
