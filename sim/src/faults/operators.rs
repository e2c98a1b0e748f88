//! Operations that operators do during the faults.
//!
//! An operator completes each operation in spite of all faults: a command is repeated until it succeeds, as its
//! contract allows. The calm waits until all operations are complete.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use client::Admin;
use proto::MetaId;
use simhost::{SimEnv, Stream};

use super::metas::{self, Change};
use super::victims;
use crate::faults::active;
use crate::faults::fault::{Fault, Outcome};
use crate::world::cluster::Cluster;
use crate::world::plan::NodePlan;

/// Pause between two attempts.
const RETRY: Duration = Duration::from_secs(1);
/// The most nodes that are added in a run.
const NODES_ADDED_MAX: usize = 4;

/// How often an operator is slow between two steps, in a million.
const SLOW_PPM: u32 = 300_000;
/// The shortest and the longest time that a slow operator takes, in milliseconds.
const SLOW_MS: (u64, u64) = (1_000, 15_000);

impl Cluster {
    /// Sometimes lets seconds pass between two steps of an operator, so that the cluster has changed by the second step. The
    /// pause ends with the faults.
    pub(crate) async fn hesitate(&self, draws: &Stream) {
        if !draws.chance(SLOW_PPM) {
            return;
        }
        let until = self.world.now() + Duration::from_millis(draws.between(SLOW_MS.0, SLOW_MS.1));
        while self.world.now() < until && !self.faults.is_calm() {
            self.world.sleep(RETRY).await;
        }
    }
}

/// Counts an operator as busy until it is dropped.
struct Busy(Arc<Cluster>);

impl Drop for Busy {
    fn drop(&mut self) {
        self.0.faults.operators.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Runs an operation of an operator until it is complete.
pub(super) fn operate(cluster: &Arc<Cluster>, work: impl Future<Output = ()> + Send + 'static) {
    cluster.faults.operators.fetch_add(1, Ordering::Relaxed);
    let busy = Busy(cluster.clone());
    cluster.world.spawn("operator", async move {
        work.await;
        drop(busy);
    });
}

/// Repeats a command until it succeeds. `what` describes the command in the story.
pub(super) async fn insist<F, W>(cluster: &Arc<Cluster>, what: &str, command: W)
where
    W: Fn(Admin<SimEnv>) -> F,
    F: Future<Output = Result<(), client::Error>>,
{
    loop {
        let done = match cluster.admin().await {
            Ok(admin) => command(admin).await,
            Err(error) => Err(error),
        };
        match done {
            Ok(()) => {
                cluster.world.event(None, "operator", &[], || format!("{what}: done"));
                return;
            }
            Err(error) => cluster.world.tell(None, || format!("operator {what}: {error}; tries again")),
        }
        cluster.world.sleep(RETRY).await;
    }
}

/// Adds a node in an existing or a new rack.
pub(super) fn add_node(fault: &Fault<'_>) -> Outcome {
    let cluster = fault.cluster;
    if cluster.nodes().len() >= cluster.plan.nodes() + NODES_ADDED_MAX {
        return Outcome::Refused("there are enough nodes".to_owned());
    }
    let mut racks = victims::racks(cluster);
    racks.push(racks.last().map_or(1, |last| last + 1));
    let Some(rack) = fault.pick(&racks) else { return Outcome::Nobody };
    let plan = NodePlan::draw(&fault.draws, 1, cluster.plan.disk_bytes_min);
    let outcome = fault.hits(None, || format!("a node in rack {rack}: {plan:?}"));
    cluster.add_node(rack, &plan);
    active::apply_normal_delays(cluster);
    outcome
}

/// Replaces a working metadata server. The new server is added before or after the removal of the old one.
pub(super) fn swap_meta(fault: &Fault<'_>) -> Outcome {
    let old = match metas::choose(fault) {
        Ok(old) => old,
        Err(outcome) => return outcome,
    };
    let only = metas::voters(fault.cluster).len() == 1;
    let change = if only || fault.draws.chance(500_000) { Change::AddFirst } else { Change::RemoveFirst };
    let outcome = fault.hits(Some(old.process.host()), || format!("replaced by another: {change:?}"));
    metas::replace(fault.cluster, &old, change);
    outcome
}

/// Transfers the leadership to another metadata server.
pub(super) fn transfer_leader(fault: &Fault<'_>) -> Outcome {
    let voters: Vec<MetaId> = metas::voters(fault.cluster).into_iter().collect();
    let Some(to) = fault.pick(&voters) else { return Outcome::Nobody };
    let outcome = fault.hits(None, || format!("meta-{to} shall lead"));
    let cluster = fault.cluster.clone();
    // Only one attempt: the outcome does not matter.
    operate(fault.cluster, async move {
        let asked = match cluster.admin().await {
            Ok(admin) => admin.transfer_leader(to).await,
            Err(error) => Err(error),
        };
        cluster.world.tell(None, || format!("operator asked meta-{to} to lead: {asked:?}"));
    });
    outcome
}
