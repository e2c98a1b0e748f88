//! An undisturbed rebalance follows its plan: not many more bytes move, and a new plan is empty
//! afterwards.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use proto::wire::TaskKind;
use proto::wire::TaskState;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::{GroupId, wire};

use super::tasks::ended;
use crate::faults::ask;
use crate::world::cluster::Cluster;
use crate::world::fault_class::FaultClass;
use crate::world::oracle;
use crate::world::verdict::Kind;

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = "evenness";

/// The time limit of the rebalance.
const LIMIT: Duration = Duration::from_secs(600);
/// The bytes that may move, in percent of the plan …
const MARGIN_PERCENT: u64 = 110;
/// … plus this many slots, since the order of moves may differ.
const SLOTS_MORE: u64 = 2;

/// Rebalances the cluster, if the plan of the run has such operations.
pub(super) async fn check(cluster: &Arc<Cluster>) {
    // The disks of a run with episodes are nearly empty, so the shards that wait for their drop are enough to change a plan.
    if cluster.plan.beyond
        || cluster.plan.focus.has_episodes
        || !cluster.plan.faults.contains_key(&FaultClass::Rebalance)
        || !cluster.findings.is_empty()
    {
        return;
    }
    if let Err(text) = rebalance(cluster).await {
        cluster.findings.report(&cluster.world, Kind::Liveness, NAME, text);
    }
}

async fn rebalance(cluster: &Arc<Cluster>) -> Result<(), String> {
    let slots_before = slots(cluster);
    let plan = plan(cluster).await?;
    let slot_bytes_max = slots_before.values().map(|slots| slots.bytes_each).max().unwrap_or(0);
    let begun = ask(cluster, Call::BeginTask(begin(cluster, false))).await;
    let Ok(Reply::BeginTask(wire::BeginTaskReply { task: Some(task), .. })) = begun else {
        return Err(format!("a rebalance could not be begun: {begun:?}"));
    };
    let task = ended(cluster, task.id, LIMIT).await?;
    if task.state() != TaskState::Done {
        return Err(format!("it ended as {task:?}"));
    }
    cluster.world.probe("a cluster that was left alone was made even");
    if task.slots_done > 0 {
        cluster.world.probe("slots moved to make it even");
    }
    let bytes_max = plan.bytes.saturating_mul(MARGIN_PERCENT) / 100;
    let bytes_max = bytes_max.saturating_add(slot_bytes_max.saturating_mul(SLOTS_MORE));
    // The leader deletes expired objects and adds groups by itself, and the rebalance follows the disks as they are then.
    let bytes_max = bytes_max.saturating_add(changed_bytes(&slots_before, &slots(cluster)));
    if task.bytes_done > bytes_max {
        return Err(format!("it moved {} bytes, at most {bytes_max} by {plan:?}: {task:?}", task.bytes_done));
    }
    let left = self::plan(cluster).await?;
    if left.slots > 0 && slots(cluster) == slots_before {
        return Err(format!("it is done, and there is more to plan: {left:?}; {task:?}, by {plan:?}"));
    }
    Ok(())
}

/// The slots of one group.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Slots {
    count: u64,
    bytes_each: u64,
}

fn slots(cluster: &Cluster) -> BTreeMap<GroupId, Slots> {
    let Some(latest) = oracle::latest(cluster) else { return BTreeMap::new() };
    let of = |id, count| Slots { count: count as u64, bytes_each: latest.machine.slot_bytes(id) };
    latest.machine.map().groups().iter().map(|(id, group)| (*id, of(*id, group.slots.len()))).collect()
}

/// The bytes that disks have gained or lost other than by moves.
fn changed_bytes(before: &BTreeMap<GroupId, Slots>, after: &BTreeMap<GroupId, Slots>) -> u64 {
    let changed = |(group, now): (&GroupId, &Slots)| {
        now.count * now.bytes_each.abs_diff(before.get(group).map_or(0, |slots| slots.bytes_each))
    };
    after.iter().map(changed).sum()
}

/// The plan of a rebalance now.
async fn plan(cluster: &Arc<Cluster>) -> Result<wire::TaskPlan, String> {
    match ask(cluster, Call::BeginTask(begin(cluster, true))).await {
        Ok(Reply::BeginTask(wire::BeginTaskReply { plan: Some(plan), task: None })) => Ok(plan),
        other => Err(format!("a dry run was answered with {other:?}")),
    }
}

fn begin(cluster: &Cluster, dry_run: bool) -> wire::BeginTask {
    let now = oracle::latest(cluster).map(|latest| latest.machine.cluster_time()).unwrap_or_default();
    let id = proto::CommandId::new(now, cluster.world.stream("evenness").u128());
    let kind = TaskKind::Rebalance.into();
    wire::BeginTask { kind, dry_run, command_id: id.to_wire(), ..Default::default() }
}
