//! The tasks of operators after the last fault, so that all running tasks can end.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use meta::state::map::work::assign::can_be_made;
use placement::{Group, Health, Slot, SlotState};
use proto::wire::TaskState;
use proto::wire::request::Call;
use proto::{DiskId, Level, TaskId, wire};
use simhost::Stream;

use super::order;
use crate::world::cluster::Cluster;
use crate::world::oracle::{self, Metadata};
use crate::world::verdict::Kind;

/// Interval between two checks.
const LOOK: Duration = Duration::from_millis(250);
/// Commands in progress are answered, or fail, within this time.
const ORDERS_LIMIT: Duration = Duration::from_secs(30);
/// The time in which a task ends, or finds an obstacle.
const TASKS_LIMIT: Duration = Duration::from_secs(300);
/// The time in which the repairs of a run end. It includes the longest back-off of a node.
const REPAIRS_LIMIT: Duration = Duration::from_secs(150);
/// Tasks with a smaller rate limit would not end in time.
const LIMIT_MIN_BYTES_PER_S: u64 = 1 << 20;
/// How often a paused task is cancelled, in a million. `RUNNING_CANCELLED_PPM` is the same for a running task.
const CANCELLED_PPM: u32 = 300_000;
const RUNNING_CANCELLED_PPM: u32 = 100_000;

/// Resumes or cancels paused tasks, and removes small rate limits. Drains of lost disks are left alone: these tasks must end
/// by themselves.
pub(in super::super) async fn conclude(cluster: &Arc<Cluster>) {
    let deadline = cluster.world.now() + ORDERS_LIMIT;
    while cluster.faults.orders.load(Ordering::Relaxed) > 0 && cluster.world.now() < deadline {
        cluster.world.sleep(LOOK).await;
    }
    let draws = cluster.world.stream("people in the calm");
    hold_tasks_during_repairs(cluster, &draws).await;
    for set in unfinished_tasks(cluster).iter().filter_map(|task| settle(&draws, task)) {
        set_task(cluster, &draws, set).await;
    }
}

/// The active tasks, and the cancelled ones whose moves go on.
fn unfinished_tasks(cluster: &Cluster) -> Vec<wire::Task> {
    let Some(metadata) = oracle::latest(cluster) else { return Vec::new() };
    let is_unfinished =
        |task: &&wire::Task| task.is_active() || metadata.machine.work().moving(TaskId(task.id)) > 0;
    metadata.machine.task_rows().all().filter(is_unfinished).cloned().collect()
}

async fn set_task(cluster: &Arc<Cluster>, draws: &Stream, set: wire::SetTask) {
    let make = |command_id| Call::SetTask(wire::SetTask { command_id, ..set });
    order::order(cluster, draws, true, make).await;
}

/// Operators nearly stop, pause or cancel each task that moves slots. The repairs of the last faults must end in time all the same.
async fn hold_tasks_during_repairs(cluster: &Arc<Cluster>, draws: &Stream) {
    let Some(level) = oracle::latest(cluster).map(|latest| latest.machine.level()) else { return };
    let mut tasks = unfinished_tasks(cluster);
    tasks.retain(|task| {
        task.is_active() && (task.kind() == wire::TaskKind::Rebalance || !task.disks.is_empty())
    });
    if tasks.is_empty() || cluster.plan.room.is_some() || cluster.plan.beyond {
        return;
    }
    for task in &tasks {
        // Other stories wait for their drains, and below level 5 the limit of a cancelled task could not be lifted.
        let may_cancel = task.kind() == wire::TaskKind::Rebalance && level >= Level::CORRECTIONS;
        let states = [TaskState::Unspecified, TaskState::Paused, TaskState::Cancelled];
        let state = states[draws.index(if may_cancel { 3 } else { 2 })].into();
        let set = wire::SetTask { id: task.id, state, limit_bytes_per_s: Some(1), ..Default::default() };
        set_task(cluster, draws, set).await;
    }
    repairs_beside_tasks(cluster).await;
}

/// While operators hold their tasks, each repair that has a disk and enough shards ends within [`REPAIRS_LIMIT`].
async fn repairs_beside_tasks(cluster: &Cluster) {
    // Only then does the cluster know which old disks of moves are dead.
    cluster.world.sleep(cluster.plan.tunables.down_after + 2 * LOOK).await;
    let have_ended = async || {
        let latest = oracle::latest(cluster).ok_or("no metadata can be read")?;
        match open_repair(&latest) {
            Some(group) => {
                cluster.world.probe("a repair ran beside a task that was held");
                Err(format!(
                    "a repair takes over {REPAIRS_LIMIT:?} while tasks are limited or paused: {group:?}"
                ))
            }
            None => Ok(()),
        }
    };
    if let Err(text) = cluster.persist(REPAIRS_LIMIT, LOOK, have_ended).await {
        cluster.findings.report(&cluster.world, Kind::Liveness, "tasks", text);
    }
}

/// A group with a slot that has lost its shards, is on a working disk, and can be reconstructed.
fn open_repair(latest: &Metadata) -> Option<&Group> {
    let machine = &latest.machine;
    let is_down = |disk: DiskId| machine.map().disk_health(disk) == Health::Down;
    let is_lost = |slot: &Slot| {
        slot.state != SlotState::Whole && slot.source().is_none_or(is_down) && !is_down(slot.disk)
    };
    let is_open = |group: &&Group| {
        group.slots.iter().any(is_lost) && can_be_made(machine, &latest.rows.kv, group).unwrap_or(false)
    };
    machine.map().groups().values().find(is_open)
}

/// Before operators make room, each drain and replacement has to end, or to say what blocks it.
pub(in super::super) async fn await_tasks(cluster: &Cluster) {
    if cluster.plan.room.is_none() || cluster.plan.beyond {
        return;
    }
    let are_explained = async || {
        let listed = async { cluster.admin().await?.tasks().await };
        let listed = listed.await.map_err(|error| error.to_string())?;
        let is_stuck =
            |task: &wire::Task| listed.paces.iter().any(|it| it.id == task.id && !it.stuck.is_empty());
        let mut leaving =
            listed.tasks.iter().filter(|task| task.state() == TaskState::Running && !task.disks.is_empty());
        match leaving.find(|task| task.kind() != wire::TaskKind::Scrub && !is_stuck(task)) {
            Some(task) => Err(format!("after {TASKS_LIMIT:?}, a task neither ends nor says why: {task:?}")),
            None => Ok(()),
        }
    };
    if let Err(text) = cluster.persist(TASKS_LIMIT, LOOK * 4, are_explained).await {
        cluster.findings.report(&cluster.world, Kind::Liveness, "tasks", text);
    }
}

/// The change that a task needs, if any, so that it can end.
fn settle(draws: &Stream, task: &wire::Task) -> Option<wire::SetTask> {
    let is_paused = task.state() == TaskState::Paused;
    // A deletion cannot be cancelled.
    let cancelled = task.is_active()
        && !task.kind().is_deletion()
        && draws.chance(if is_paused { CANCELLED_PPM } else { RUNNING_CANCELLED_PPM });
    let state = match (cancelled, is_paused) {
        (true, _) => TaskState::Cancelled,
        (false, true) => TaskState::Running,
        (false, false) => TaskState::Unspecified,
    };
    let is_slow = (1..LIMIT_MIN_BYTES_PER_S).contains(&task.limit_bytes_per_s);
    if state == TaskState::Unspecified && !is_slow {
        return None;
    }
    let limit_bytes_per_s = is_slow.then_some(0);
    Some(wire::SetTask { id: task.id, state: state.into(), limit_bytes_per_s, ..Default::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// No task stays paused or keeps a very small rate limit.
    #[test]
    fn everything_can_end() {
        let draws = Stream::new(3);
        for (state, limit) in
            [(TaskState::Paused, 0), (TaskState::Paused, 7), (TaskState::Running, 7), (TaskState::Running, 0)]
        {
            let task =
                wire::Task { id: 1, state: state.into(), limit_bytes_per_s: limit, ..Default::default() };
            for _ in 0..50 {
                let set = settle(&draws, &task);
                let after = set.as_ref().map_or(TaskState::Unspecified, wire::SetTask::state);
                assert!(state != TaskState::Paused || after != TaskState::Unspecified, "{task:?}: {set:?}");
                let limit_after = set.and_then(|set| set.limit_bytes_per_s).unwrap_or(limit);
                assert!(after == TaskState::Cancelled || limit_after == 0, "{task:?}: {limit_after}");
            }
        }
    }
}
