//! Operations with several steps: the replacement of a disk, and the removal of a node.
//!
//! A working disk is taken out only when the metadata say that it is retired, and a node only when it has been removed.

use std::sync::Arc;
use std::time::Duration;

use placement::AdminState;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::wire::{TaskKind, TaskState};
use proto::{DiskId, NodeId, TaskId, wire};
use simhost::Stream;

use super::super::losses;
use super::super::operators::operate;
use super::super::victims;
use super::{disks_in, limit, may_give_up, order, place_of};
use crate::faults::fault::{Fault, Outcome};
use crate::world::cluster::{Cluster, NodeHost};
use crate::world::oracle;

/// Interval between two checks.
const LOOK: Duration = Duration::from_millis(500);
/// Operators wait this long after the faults for a task that says what blocks it.
const BLOCKED_LIMIT: Duration = Duration::from_secs(200);
/// How often a dead disk is replaced rather than a working one, in a million.
const DEAD_PPM: u32 = 700_000;
/// How often a drained disk is replaced by a new one, in a million.
const NEW_DISK_PPM: u32 = 700_000;
/// The most attempts to remove a node before operators return it to service.
const FORGET_TRIES: u32 = 90;
/// Pause between two of these attempts.
const FORGET_PAUSE: Duration = Duration::from_secs(1);
/// The smallest number of nodes that must remain.
const NODES_MIN: usize = 3;

/// Replaces a dead or a working disk.
pub(in super::super) fn replace_disk(fault: &Fault<'_>) -> Outcome {
    let Some(metadata) = oracle::latest(fault.cluster) else { return Outcome::Nobody };
    let dead = lost_disks(fault.cluster, &metadata);
    let dead = fault.pick(&dead).filter(|_| fault.draws.chance(DEAD_PPM));
    if let Some((disk, node, path)) = dead {
        return replace_dead(fault, disk, node, path);
    }
    if let Err(outcome) = may_give_up(&metadata.machine) {
        return outcome;
    }
    let Some(disk) = fault.pick(&disks_in(&metadata.machine, |duty| duty != AdminState::Retired)) else {
        return Outcome::Nobody;
    };
    let begin = replacement(disk, limit(fault));
    let outcome = fault.hits(None, || format!("disk {disk} is replaced: {begin:?}"));
    let (cluster, draws) = (fault.cluster.clone(), fault.draws.fork("order"));
    operate(fault.cluster, async move {
        let Some(task) = begun(&cluster, &draws, begin).await else { return };
        if ended(&cluster, task).await == Some(TaskState::Done) && draws.chance(NEW_DISK_PPM) {
            cluster.hesitate(&draws).await;
            swap(&cluster, disk);
        }
    });
    outcome
}

/// The new disk may be installed before an operator begins the replacement of the old disk.
fn replace_dead(fault: &Fault<'_>, disk: DiskId, node: NodeId, path: String) -> Outcome {
    let begin = replacement(disk, limit(fault));
    let new_first = fault.draws.chance(500_000);
    let outcome =
        fault.hits(None, || format!("dead disk {disk} is replaced, the new one comes first: {new_first}"));
    let (cluster, draws) = (fault.cluster.clone(), fault.draws.fork("order"));
    operate(fault.cluster, async move {
        if new_first {
            losses::replace_disk(&cluster, node, &path);
            cluster.hesitate(&draws).await;
        }
        order::order(&cluster, &draws, false, |command_id| {
            Call::BeginTask(wire::BeginTask { command_id, ..begin })
        })
        .await;
        if !new_first {
            cluster.hesitate(&draws).await;
            losses::replace_disk(&cluster, node, &path);
        }
    });
    outcome
}

fn replacement(disk: DiskId, limit_bytes_per_s: u64) -> wire::BeginTask {
    let kind = TaskKind::ReplaceDisk.into();
    wire::BeginTask { kind, disk: disk.0, limit_bytes_per_s, ..Default::default() }
}

/// Permanently lost disks of existing machines that the map contains.
fn lost_disks(cluster: &Cluster, metadata: &oracle::Metadata) -> Vec<(DiskId, NodeId, String)> {
    let map = metadata.machine.map();
    let known = |(node, path): (NodeId, String)| {
        let named = |disk: &&placement::Disk| disk.name.to_string() == path.trim_start_matches('/');
        let in_use = |disk: &&placement::Disk| disk.duty != AdminState::Retired;
        let disk = map.disks_of(node).filter(named).filter(in_use).last()?;
        Some((disk.id, node, path))
    };
    cluster.faults.lost_disks().into_iter().filter_map(known).collect()
}

/// Begins a task. `None` if it was refused or not answered.
async fn begun(cluster: &Arc<Cluster>, draws: &Stream, begin: wire::BeginTask) -> Option<TaskId> {
    let make = |command_id| Call::BeginTask(wire::BeginTask { command_id, ..begin });
    match order::order(cluster, draws, false, make).await? {
        Ok(Reply::BeginTask(reply)) => reply.task.map(|task| TaskId(task.id)),
        _ => None,
    }
}

/// The final state of the task; `None` if it is no longer listed, or still blocked long after the faults.
///
/// Orphaned shards may take its room until their leases end. The task has to end during the healing, whose clocks pass that time.
async fn ended(cluster: &Cluster, task: TaskId) -> Option<TaskState> {
    let mut calm = Duration::ZERO;
    loop {
        calm += LOOK * u32::from(cluster.faults.is_calm());
        if calm > BLOCKED_LIMIT
            && let Ok(listed) = async { cluster.admin().await?.tasks().await }.await
            && listed.paces.iter().any(|pace| pace.id == task.0 && !pace.stuck.is_empty())
        {
            return None;
        }
        if let Some(metadata) = oracle::latest(cluster) {
            // After a server has lost entries, the task may be missing for a while.
            let known = metadata.machine.task_rows().get(task).map(wire::Task::state);
            let is_past = metadata.machine.totals().next_task > task.0;
            match known {
                Some(TaskState::Running | TaskState::Paused) => {}
                None if !is_past => {}
                ended => return ended,
            }
        }
        cluster.world.sleep(LOOK).await;
    }
}

/// Replaces a retired disk with a new one.
fn swap(cluster: &Arc<Cluster>, disk: DiskId) {
    let Some(metadata) = oracle::latest(cluster) else { return };
    if metadata.machine.map().disk_duty(disk) != AdminState::Retired {
        return;
    }
    let Some(at) = place_of(cluster, &metadata.machine, disk) else { return };
    if victims::nodes(cluster).iter().all(|node| node.id != at.node) {
        return;
    }
    cluster.world.probe("a disk was emptied and replaced");
    losses::swap_disk(cluster, &at);
}

/// Drains a node, stops it, and removes it from the cluster.
pub(in super::super) fn retire_node(fault: &Fault<'_>) -> Outcome {
    let nodes = victims::nodes(fault.cluster);
    if nodes.len() <= NODES_MIN {
        return Outcome::Refused("the last nodes stay".to_owned());
    }
    let Some(node) = fault.pick(&nodes) else { return Outcome::Nobody };
    let kind = TaskKind::DrainNode.into();
    let begin =
        wire::BeginTask { kind, node: node.id.0, limit_bytes_per_s: limit(fault), ..Default::default() };
    let outcome = fault.hits(Some(node.process.host()), || format!("shall go: {begin:?}"));
    let (cluster, draws) = (fault.cluster.clone(), fault.draws.fork("order"));
    operate(fault.cluster, async move {
        let Some(task) = begun(&cluster, &draws, begin).await else { return };
        if ended(&cluster, task).await == Some(TaskState::Done) && node.process.is_wanted() {
            forget(&cluster, &draws, &node).await;
        }
    });
    outcome
}

/// Stops a drained node and removes it from the cluster. If that is impossible, the node returns to service.
async fn forget(cluster: &Arc<Cluster>, draws: &Stream, node: &NodeHost) {
    node.process.want(false);
    node.stop();
    cluster.hesitate(draws).await;
    for _ in 0..FORGET_TRIES {
        cluster.world.sleep(FORGET_PAUSE).await;
        let make = |command_id| Call::ForgetNode(wire::ForgetNode { node: node.id.0, command_id });
        if let Some(Ok(_)) = order::order(cluster, draws, true, make).await {
            cluster.world.probe("a node was emptied and forgotten");
            losses::take_away_all(cluster, node);
            return;
        }
        let has_slots = |metadata: &oracle::Metadata| {
            let map = metadata.machine.map();
            map.disks_of(node.id).any(|disk| map.slots_on(disk.id) > 0)
        };
        if oracle::latest(cluster).as_ref().is_some_and(has_slots) {
            break;
        }
    }
    cluster.world.tell(None, || format!("node {} is needed: it comes back", node.id));
    node.process.want(true);
}
