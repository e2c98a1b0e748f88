//! The tasks of operators after the last fault, so that all running tasks can end.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use proto::wire;
use proto::wire::TaskState;
use proto::wire::request::Call;
use simhost::Stream;

use super::order;
use crate::world::cluster::Cluster;
use crate::world::oracle;
use crate::world::verdict::Kind;

/// Interval between two checks.
const LOOK: Duration = Duration::from_millis(250);
/// Commands in progress are answered, or fail, within this time.
const ORDERS_LIMIT: Duration = Duration::from_secs(30);
/// The time in which a task ends, or finds an obstacle.
const TASKS_LIMIT: Duration = Duration::from_secs(300);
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
    let Some(metadata) = oracle::latest(cluster) else { return };
    let draws = cluster.world.stream("people in the calm");
    let tasks: Vec<wire::Task> = metadata.machine.task_rows().active().cloned().collect();
    drop(metadata);
    for set in tasks.iter().filter_map(|task| settle(&draws, task)) {
        let make = |command_id| Call::SetTask(wire::SetTask { command_id, ..set });
        order::order(cluster, &draws, true, make).await;
    }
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
    let cancelled = !task.kind().is_deletion()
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
