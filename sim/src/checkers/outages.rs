//! One lasting fault strikes a healthy cluster. `health` has to name it, and the metadata service has to go on.
//!
//! During a storm, faults overlap so much that a report or an operation is seldom due.

use std::sync::Arc;
use std::time::Duration;

use monitor::health::{Subject, problems};
use proto::{ErrorCode, wire};

use crate::faults::active;
use crate::model::{Checked, ensure, message};
use crate::world::active_fault::{ActiveFault, DiskAt};
use crate::world::cluster::{Cluster, MISBEHAVING_BUCKET, TENANT};
use crate::world::oracle::{self, Metadata};
use crate::world::verdict::Kind;

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = "outages";
/// The time in which `health` names a fault.
const LIMIT: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(500);

/// Leaves the fault in place, so this is the last step of a run.
pub(crate) async fn check(cluster: &Arc<Cluster>) {
    let Some(latest) = oracle::latest(cluster).filter(|_| cluster.findings.is_empty()) else { return };
    let draws = cluster.world.stream("last step");
    if !cluster.plan.beyond && cluster.plan.focus.is_about_shards && draws.chance(600_000) {
        return super::full_disks::check(cluster, &latest).await;
    }
    if !cluster.plan.beyond && draws.chance(400_000) {
        return super::drains::check(cluster).await;
    }
    if !cluster.plan.beyond && draws.chance(150_000) {
        return super::slow_disks::check(cluster, &latest).await;
    }
    let Some((what, effects, subject)) = draw(cluster, &latest) else { return };
    cluster.world.event(None, "outage", &[], || format!("{what} of {subject:?}"));
    active::begin(cluster, u64::MAX, effects);
    let is_noticed = async || is_noticed(cluster, subject.as_ref()).await;
    match cluster.persist(LIMIT, PAUSE, is_noticed).await {
        Ok(()) => cluster.world.probe("health named a lasting fault"),
        Err(error) => {
            let text = format!("{LIMIT:?} after {what} of {subject:?}: {error}");
            cluster.findings.report(&cluster.world, Kind::Liveness, NAME, text);
        }
    }
}

/// A fault and its subject. Full volumes have none.
fn draw(cluster: &Cluster, latest: &Metadata) -> Option<(&'static str, Vec<ActiveFault>, Option<Subject>)> {
    let draws = cluster.world.stream(NAME);
    let map = latest.machine.map();
    let used = Vec::from_iter(map.disks().values().filter(|disk| map.slots_on(disk.id) > 0));
    let disk = draws.pick(&used).filter(|_| !cluster.plan.beyond)?;
    let at = DiskAt::of(cluster, latest, disk.id)?;
    let host = at.host.clone();
    let mut metas = cluster.metas();
    metas.retain(|meta| meta.process.is_wanted());
    let node = Some(Subject::Node(disk.node.0));
    Some(match draws.below(9) {
        0 => ("a pause", vec![ActiveFault::Pause(host)], node),
        // A leader that reaches no node at all suspects its own network.
        1..3 if used.iter().any(|other| other.node != disk.node) => {
            ("a firewall", vec![ActiveFault::Firewall(host)], node)
        }
        3 => ("the absence", vec![ActiveFault::DiskAway(at)], Some(Subject::Disk(disk.id.0))),
        4..7 if metas.len() >= 3 => {
            let leader = cluster.leader()?;
            let host = leader.process.host();
            let mut effects = vec![ActiveFault::KvReadsStuck(host.clone())];
            effects.extend(draws.chance(500_000).then(|| ActiveFault::KvStuck(host.clone())));
            ("a hung disk", effects, Some(Subject::Meta(leader.id.0)))
        }
        _ => {
            let full = metas.iter().map(|meta| ActiveFault::VolumeFull(meta.process.host().clone()));
            ("full volumes", full.collect(), None)
        }
    })
}

/// A put into the metadata succeeds, and `health` names the subject. With full volumes, the put is refused.
async fn is_noticed(cluster: &Cluster, subject: Option<&Subject>) -> Checked {
    let operator = cluster.operator().await?;
    let command_id = operator.command_id();
    let put = message!(CommitObject { tenant: TENANT, bucket: MISBEHAVING_BUCKET, key: NAME, command_id });
    let put = operator.ask(put).await;
    let status: wire::GetStatusReply = operator.admin().status().await?;
    let mut problems = problems(&status);
    problems.retain(|problem| problem.kind() != monitor::health::Kind::Wear);
    let Some(subject) = subject else {
        ensure!(status.metadata_shortage.is_some(), "the status has no warning");
        ensure!(put.is_err_and(|error| error.code() == Some(ErrorCode::ClusterFull)), "a put is not refused");
        return Ok(());
    };
    put?;
    ensure!(problems.iter().any(|problem| problem.subject == *subject), "health has only {problems:?}");
    Ok(())
}
