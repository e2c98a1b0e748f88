//! Operators who upgrade the daemons one at a time, return to an older version while this is possible, and finalize.
//!
//! In a run with this class, the cluster begins with daemons of several versions. An older version is this software with
//! fewer levels. Other tests use the programs of released versions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::{Identity, Level, wire};
use simhost::Death;

use super::order;
use crate::faults::fault::{Fault, Outcome};
use crate::faults::operators::operate;
use crate::faults::victims;
use crate::world::cluster::{Cluster, TENANT};
use crate::world::fault_class::FaultClass;
use crate::world::oracle;
use crate::world::process::Process;
use crate::world::verdict::Kind;
use crate::world::versions::old_version;

/// How often operators return to an older version, in a million.
const BACK_PPM: u32 = 250_000;
/// A cluster whose daemons all run the newest version can be finalized within this time after the last fault.
const FINALIZED_WITHIN: Duration = Duration::from_secs(60);
/// Pause between two steps of an operator who completes the upgrade during the faults.
const STEP: Duration = Duration::from_millis(300);
/// Pause between two attempts.
const RETRY: Duration = Duration::from_secs(1);

/// Installs another version of a daemon, tries to finalize the upgrade, or uses a feature that needs a finalized
/// upgrade.
pub(in super::super) fn upgrade(fault: &Fault<'_>) -> Outcome {
    match fault.draws.below(5) {
        0 => finalize(fault),
        1 => use_new_commands(fault),
        // The rules of a recoding differ between levels, and single installations hardly ever reach the newest one during a storm.
        2 | 3 if fault.cluster.plan.has(FaultClass::Recode) => complete(fault),
        _ => install(fault),
    }
}

fn install(fault: &Fault<'_>) -> Outcome {
    let Some(metadata) = oracle::latest(fault.cluster) else { return Outcome::Nobody };
    let level = metadata.machine.level();
    let Some(process) = fault.pick(&victims::servers(fault.cluster)) else { return Outcome::Nobody };
    let back = level < Level::NEWEST && fault.draws.chance(BACK_PPM);
    let version = if back { old_version(&fault.draws, level) } else { Level::NEWEST };
    if process.version() == version {
        return Outcome::Nobody;
    }
    let outcome = fault.hits(Some(process.host()), || format!("gets the version of level {version}"));
    process.install(version);
    restart(fault.cluster, &process);
    outcome
}

/// Restarts the daemon cleanly, as an operator does, unless it is still starting.
fn restart(cluster: &Cluster, process: &Process) {
    let host = process.host().id();
    let (metas, nodes) = (cluster.metas(), cluster.nodes());
    let meta = metas.iter().find(|meta| meta.process.host().id() == host);
    let node = nodes.iter().find(|node| node.process.host().id() == host);
    if !meta.is_some_and(|meta| meta.stop()) && !node.is_some_and(|node| node.stop()) {
        process.kill(Death::Process, Duration::ZERO);
    }
}

/// Upgrades all remaining daemons in quick succession, and finalizes as soon as the cluster allows it.
fn complete(fault: &Fault<'_>) -> Outcome {
    let outcome = fault.hits(None, || "upgrades the remaining daemons, and finalizes".to_owned());
    let cluster = fault.cluster.clone();
    let is_old = |latest: oracle::Metadata| latest.machine.level() < Level::NEWEST;
    operate(fault.cluster, async move {
        while !cluster.faults.is_calm() && oracle::latest(&cluster).is_none_or(is_old) {
            if let Some(process) = outdated(&cluster).first() {
                process.install(Level::NEWEST);
                restart(&cluster, process);
            } else if order::ask(&cluster, Call::FinalizeUpgrade(wire::FinalizeUpgrade {})).await.is_ok() {
                return;
            }
            cluster.world.sleep(STEP).await;
        }
    });
    outcome
}

fn outdated(cluster: &Cluster) -> Vec<Process> {
    let mut servers = victims::servers(cluster);
    servers.retain(|process| process.version() != Level::NEWEST);
    servers
}

fn finalize(fault: &Fault<'_>) -> Outcome {
    let outcome = fault.hits(None, || "finalizes the upgrade".to_owned());
    let (cluster, draws) = (fault.cluster.clone(), fault.draws.fork("order"));
    operate(fault.cluster, async move {
        order::order(&cluster, &draws, false, |_| Call::FinalizeUpgrade(wire::FinalizeUpgrade {})).await;
    });
    outcome
}

/// Creates and removes a bucket, which a cluster at the first level refuses.
fn use_new_commands(fault: &Fault<'_>) -> Outcome {
    let (tenant, bucket) = (TENANT.to_owned(), format!("spare-{}", fault.number));
    let outcome = fault.hits(None, || format!("makes and removes bucket {bucket}"));
    let (cluster, draws) = (fault.cluster.clone(), fault.draws.fork("order"));
    operate(fault.cluster, async move {
        let (to_make, to_remove) = ((tenant.clone(), bucket.clone()), (tenant, bucket));
        let make = |command_id| {
            let ((tenant, bucket), profile) = (to_make, crate::world::cluster::PROFILE.to_owned());
            Call::CreateBucket(wire::CreateBucket {
                tenant,
                bucket,
                profile,
                command_id,
                ..Default::default()
            })
        };
        if !matches!(order::order(&cluster, &draws, false, make).await, Some(Ok(_))) {
            return;
        }
        let remove = |command_id| {
            let (tenant, bucket) = to_remove;
            Call::DeleteBucket(wire::DeleteBucket { tenant, bucket, command_id })
        };
        if let Some(Ok(_)) = order::order(&cluster, &draws, false, remove).await {
            cluster.world.probe("a command of a newer level was carried out");
        }
    });
    outcome
}

/// Installs the newest version everywhere. This also repairs a downgrade that happened at the moment of finalizing.
pub(in super::super) fn install_everywhere(cluster: &Cluster) {
    for process in &outdated(cluster) {
        process.install(Level::NEWEST);
        restart(cluster, process);
    }
    // A node that was switched off for its removal may still be needed again.
    cluster.nodes().iter().for_each(|node| node.process.install(Level::NEWEST));
}

/// Finalizes the upgrade. Only permanently lost nodes may prevent this.
pub(in super::super) async fn conclude(cluster: &Arc<Cluster>) {
    if !cluster.plan.faults.contains_key(&FaultClass::Upgrade) {
        return;
    }
    let deadline = cluster.world.now() + FINALIZED_WITHIN;
    loop {
        let refusal = match order::ask(cluster, Call::FinalizeUpgrade(wire::FinalizeUpgrade {})).await {
            Ok(Reply::FinalizeUpgrade(reached)) if reached.level == Level::NEWEST.number() => {
                return cluster.world.probe("an upgrade was finalized");
            }
            // An old leader that has not stopped yet answers with its own level.
            Ok(other) => format!("the leader answers {other:?}"),
            Err(refusal) => refusal.to_string(),
        };
        cluster.world.tell(None, || format!("people cannot finalize the upgrade: {refusal}"));
        if cluster.world.now() > deadline {
            let unready = unready(cluster).await;
            if !unready.is_empty() {
                let text = format!("the upgrade cannot be finalized ({refusal}), though {unready:?} run");
                cluster.findings.report(&cluster.world, Kind::Liveness, "operations end", text);
            }
            return;
        }
        cluster.world.sleep(RETRY).await;
    }
}

/// Daemons that run the newest version, but are reported as not ready.
async fn unready(cluster: &Cluster) -> Vec<String> {
    let metas = cluster.metas().into_iter().map(|meta| (Identity::Meta(meta.id), meta.process.clone()));
    let nodes = cluster.nodes().into_iter().map(|node| (Identity::Node(node.id), node.process.clone()));
    let processes: BTreeMap<String, Process> =
        metas.chain(nodes).map(|(identity, process)| (identity.to_string(), process)).collect();
    let runs = |daemon: &wire::DaemonVersion| {
        processes.get(&daemon.daemon).is_some_and(|process| process.is_wanted() && process.host().is_alive())
    };
    match order::ask(cluster, Call::GetUpgrade(wire::GetUpgrade {})).await {
        Ok(Reply::GetUpgrade(status)) => {
            let unready = status.daemons.into_iter().filter(|daemon| !daemon.problem.is_empty());
            unready.filter(runs).map(|daemon| daemon.daemon).collect()
        }
        Ok(_) => vec!["an odd answer".to_owned()],
        Err(error) => vec![error.to_string()],
    }
}
