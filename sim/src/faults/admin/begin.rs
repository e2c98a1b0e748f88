//! Operators' tasks that consist of a single command.

use placement::AdminState;
use proto::wire::request::Call;
use proto::wire::{TaskKind, TaskState};
use proto::{DiskId, NodeId, wire};

use super::super::operators::operate;
use super::{LIMITS, begin, disks_in, limit, may_give_up, order};
use crate::faults::fault::{Fault, Outcome};
use crate::world::oracle;

/// How often a whole node is drained or returned to service instead of one disk, in a million.
const NODE_PPM: u32 = 400_000;
/// How often a scrub covers only some disks, in a million.
const SOME_PPM: u32 = 600_000;

/// Drains a node or a disk.
pub(in super::super) fn drain(fault: &Fault<'_>) -> Outcome {
    let Some(metadata) = oracle::latest(fault.cluster) else { return Outcome::Nobody };
    let Some(disk) = fault.pick(&disks_in(&metadata.machine, |duty| duty != AdminState::Retired)) else {
        return Outcome::Nobody;
    };
    let limit_bytes_per_s = limit(fault);
    let node = node_of(&metadata, disk).filter(|_| fault.draws.chance(NODE_PPM));
    let drain = match node {
        Some(node) => {
            let kind = TaskKind::DrainNode.into();
            wire::BeginTask { kind, node: node.0, limit_bytes_per_s, ..Default::default() }
        }
        None => {
            let kind = TaskKind::DrainDisk.into();
            wire::BeginTask { kind, disk: disk.0, limit_bytes_per_s, ..Default::default() }
        }
    };
    begin(fault, "drains", drain)
}

fn node_of(metadata: &oracle::Metadata, disk: DiskId) -> Option<NodeId> {
    metadata.machine.map().disks().get(&disk).map(|disk| disk.node)
}

/// Marks a disk as failed.
pub(in super::super) fn fail_disk(fault: &Fault<'_>) -> Outcome {
    let Some(metadata) = oracle::latest(fault.cluster) else { return Outcome::Nobody };
    if let Err(outcome) = may_give_up(&metadata.machine) {
        return outcome;
    }
    let not_given_up = |duty: AdminState| !duty.is_given_up();
    let Some(disk) = fault.pick(&disks_in(&metadata.machine, not_given_up)) else { return Outcome::Nobody };
    let kind = TaskKind::FailDisk.into();
    let reason = "it makes noise".to_owned();
    begin(fault, "gives up", wire::BeginTask { kind, disk: disk.0, reason, ..Default::default() })
}

/// Rebalances all disks.
pub(in super::super) fn rebalance(fault: &Fault<'_>) -> Outcome {
    let (kind, limit_bytes_per_s) = (TaskKind::Rebalance.into(), limit(fault));
    begin(fault, "evens out", wire::BeginTask { kind, limit_bytes_per_s, ..Default::default() })
}

/// Scrubs all disks, or only some.
pub(in super::super) fn scrub(fault: &Fault<'_>) -> Outcome {
    let Some(metadata) = oracle::latest(fault.cluster) else { return Outcome::Nobody };
    let disk = fault.pick(&disks_in(&metadata.machine, |duty| duty != AdminState::Retired));
    let disk = disk.filter(|_| fault.draws.chance(SOME_PPM));
    let node = disk.and_then(|disk| node_of(&metadata, disk)).filter(|_| fault.draws.chance(NODE_PPM));
    let scrub = wire::BeginTask {
        kind: TaskKind::Scrub.into(),
        node: node.map_or(0, |node| node.0),
        disk: disk.filter(|_| node.is_none()).map_or(0, |disk| disk.0),
        deep: fault.draws.chance(500_000),
        limit_bytes_per_s: limit(fault),
        ..Default::default()
    };
    begin(fault, "reads again", scrub)
}

/// Pauses, resumes or cancels a task, or sets its rate limit.
pub(in super::super) fn set_task(fault: &Fault<'_>) -> Outcome {
    let Some(metadata) = oracle::latest(fault.cluster) else { return Outcome::Nobody };
    let tasks: Vec<u32> = metadata.machine.task_rows().active().map(|task| task.id).collect();
    let Some(id) = fault.pick(&tasks) else { return Outcome::Nobody };
    let states = [
        TaskState::Paused,
        TaskState::Paused,
        TaskState::Running,
        TaskState::Running,
        TaskState::Cancelled,
        TaskState::Unspecified,
    ];
    let state = fault.pick(&states).unwrap_or(TaskState::Running);
    let limited = state == TaskState::Unspecified || fault.draws.chance(200_000);
    let limit_bytes_per_s = fault.pick(&LIMITS).filter(|_| limited);
    let set = wire::SetTask { id, state: state.into(), limit_bytes_per_s, ..Default::default() };
    let outcome = fault.hits(None, || format!("{set:?}"));
    let (cluster, draws) = (fault.cluster.clone(), fault.draws.fork("order"));
    operate(fault.cluster, async move {
        let make = |command_id| Call::SetTask(wire::SetTask { command_id, ..set });
        order::order(&cluster, &draws, false, make).await;
    });
    outcome
}

/// Returns drained disks to service, even before the drain has ended.
pub(in super::super) fn undrain(fault: &Fault<'_>) -> Outcome {
    let Some(metadata) = oracle::latest(fault.cluster) else { return Outcome::Nobody };
    let leaving = |duty| matches!(duty, AdminState::Draining | AdminState::Failed);
    let Some(disk) = fault.pick(&disks_in(&metadata.machine, leaving)) else { return Outcome::Nobody };
    let node = node_of(&metadata, disk).filter(|_| fault.draws.chance(NODE_PPM));
    let undrain = match node {
        Some(node) => wire::Undrain { node: node.0, ..Default::default() },
        None => wire::Undrain { disk: disk.0, ..Default::default() },
    };
    let outcome = fault.hits(None, || format!("{undrain:?}"));
    let (cluster, draws) = (fault.cluster.clone(), fault.draws.fork("order"));
    operate(fault.cluster, async move {
        let make = |command_id| Call::Undrain(wire::Undrain { command_id, ..undrain });
        order::order(&cluster, &draws, false, make).await;
    });
    outcome
}
