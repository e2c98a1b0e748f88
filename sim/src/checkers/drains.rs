//! An operator pauses a drain while its slots move, and disks fail then. The data stays as safe as before, and the drain ends or
//! says what blocks it.

use std::sync::Arc;
use std::time::Duration;

use proto::wire::{TaskKind, TaskState};
use proto::{DiskId, TaskId};

use super::{durability, tasks};
use crate::faults::active;
use crate::model::{Checked, ensure, message};
use crate::world::active_fault::{ActiveFault, DiskAt};
use crate::world::cluster::Cluster;
use crate::world::oracle::metadata;
use crate::world::verdict::Kind;

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = "drains";
/// The time in which a drain reacts to a fault.
const LIMIT: Duration = Duration::from_secs(120);
/// A rebalance gives up after ten minutes without a move.
const REBALANCE_LIMIT: Duration = Duration::from_mins(12);
const PAUSE: Duration = Duration::from_secs(2);

/// Leaves its fault in place, so this is the last step of a run.
pub(super) async fn check(cluster: &Arc<Cluster>) {
    if let Err(error) = interrupt(cluster).await {
        cluster.findings.report(&cluster.world, Kind::Liveness, NAME, error.to_string());
    }
}

async fn interrupt(cluster: &Arc<Cluster>) -> Checked {
    let draws = cluster.world.stream(NAME);
    let admin = cluster.admin().await?;
    let extents = durability::coded_extents(cluster, &metadata(cluster)?);
    let used = Vec::from_iter(extents.iter().flat_map(|extent| extent.group.disks()));
    let Some(source) = draws.pick(&used).copied() else { return Ok(()) };
    // The client learns the cluster time from this answer.
    admin.status().await?;
    let drain =
        message!(BeginTask { kind: TaskKind::DrainDisk, disk: source.0, limit_bytes_per_s: 4_096_u64 });
    // A cluster without a spare disk refuses the drain.
    let Some(task) = admin.begin_task(drain).await.ok().and_then(|reply| reply.task) else { return Ok(()) };
    let has_begun = async || targets(cluster, source)?.pop().ok_or("no slot with data moves".into());
    let Ok(target): Checked<_> = cluster.persist(5 * PAUSE, PAUSE / 40, has_begun).await else {
        return Ok(());
    };
    if admin.set_task(message!(SetTask { id: task.id, state: TaskState::Paused })).await.is_err() {
        return Ok(());
    }
    durability::tolerate(cluster).await;
    cluster.world.probe("disks failed during a paused drain");
    if draws.chance(250_000) {
        return rebalance(cluster).await;
    }
    if draws.chance(500_000) {
        active::begin(cluster, u64::MAX, vec![ActiveFault::DiskAway(place(cluster, source)?)]);
        let is_rebuilt = async || {
            let waiting = targets(cluster, source)?;
            ensure!(
                waiting.is_empty(),
                "disk {source} is gone, and the slots of a paused drain are not rebuilt on {waiting:?}"
            );
            Ok(())
        };
        return cluster.persist(LIMIT, PAUSE, is_rebuilt).await;
    }
    active::begin(cluster, u64::MAX, vec![ActiveFault::DiskLimited(place(cluster, target)?)]);
    let resume = message!(SetTask { id: task.id, state: TaskState::Running, limit_bytes_per_s: 0_u64 });
    drop(admin.set_task(resume).await);
    let is_explained = async || {
        let is_stuck = admin.tasks().await?.paces.iter().any(|it| it.id == task.id && !it.stuck.is_empty());
        let task = metadata(cluster)?.machine.task_rows().get(TaskId(task.id)).cloned().unwrap_or_default();
        ensure!(
            is_stuck || !task.is_active(),
            "disk {target} is full, and a drain neither ends nor says why: {task:?}"
        );
        Ok(())
    };
    cluster.persist(LIMIT, PAUSE, is_explained).await
}

/// A rebalance waits for the slots of the paused drain, but not for ever.
async fn rebalance(cluster: &Cluster) -> Checked {
    let begun = cluster.admin().await?.begin_task(message!(BeginTask { kind: TaskKind::Rebalance })).await?;
    tasks::ended(cluster, begun.task.unwrap_or_default().id, REBALANCE_LIMIT).await?;
    cluster.world.probe("a rebalance ended beside a paused drain");
    Ok(())
}

fn place(cluster: &Cluster, disk: DiskId) -> Checked<DiskAt> {
    Ok(DiskAt::of(cluster, &metadata(cluster)?, disk).ok_or("a disk is unknown")?)
}

/// The disks to which slots with data are moving from `source`.
fn targets(cluster: &Cluster, source: DiskId) -> Checked<Vec<DiskId>> {
    let extents = durability::coded_extents(cluster, &metadata(cluster)?);
    let slots = extents.into_iter().flat_map(|extent| extent.group.slots);
    Ok(slots.filter(|slot| slot.source() == Some(source)).map(|slot| slot.disk).collect())
}
