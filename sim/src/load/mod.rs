//! The workload of the clients.
//!
//! Each client is a machine of the tenant. Its process is restarted after it was killed, so clients vanish in the middle of
//! operations. Its workers run closed loops: choose an operation, run it, check the result, record it in the ledger, pause.
//!
//! The workers check at once what a single reply shows: each byte, each size, and the version ("integrity"). Checks that need
//! the whole history read the ledger later. The duration of operations is checked when the load has ended ("operations end").
//!
//! * `choice`: the random choice of the next operation.
//! * `client`, `worker`: the machines and loops. `put`, `read`, `list`: the operations.
//! * `availability`: the failures that no fault excuses.
//! * `source`: the bytes of puts, which may arrive slowly, or never.
//! * `running`: the operations in progress, and their time limits. `workload`: the state that all clients share.
//! * [`gateway`]: the load on an S3 gateway. [`import`]: an import from another S3 store. `portal`: members of the portal.
//! * `greedy`: a tenant with many requests in flight, and a slow link. `theft`: an intruder who copies objects.

mod availability;
mod choice;
mod client;
pub mod gateway;
pub(crate) mod greedy;
pub mod import;
mod list;
pub(crate) mod portal;
mod put;
mod read;
mod running;
mod source;
pub(crate) mod stock;
pub(crate) mod theft;
mod worker;
mod workload;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use simhost::Death;

pub use crate::history::verify;
use crate::history::{Outcome, outcome};
use crate::world::cluster::Cluster;
use crate::world::process::{Process, lock};
use crate::world::verdict::Kind;
pub(crate) use outcome::ledger_receipt;
use running::Running;
pub use workload::BUCKET;
use workload::Workload;

/// The checker for operations that exceed their time limit.
const OPERATIONS_END: &str = "operations end";
/// Interval at which the end of the load is checked.
const LOOK: Duration = Duration::from_millis(250);

/// The load of a run.
pub struct Load(Arc<Workload>);

/// Starts the plan's clients.
pub fn start(cluster: &Arc<Cluster>) -> Load {
    let workload = Arc::new(Workload {
        world: cluster.world.clone(),
        tickets: AtomicU64::new(cluster.plan.load.operations_max),
        is_ending: AtomicBool::new(false),
        seen: Mutex::default(),
        versions: Mutex::default(),
        running: Running::default(),
    });
    availability::watch(cluster);
    for number in 1..=cluster.plan.load.clients {
        client::start(cluster, &workload, number);
    }
    Load(workload)
}

impl Load {
    /// Ends the load, after the last fault has ended. No new operation begins. Waits until each operation has ended,
    /// its client has died, or its time limit has passed. Then reports all operations that took too long, and stops the
    /// clients, except `spared`.
    pub async fn end(self, cluster: &Arc<Cluster>, spared: Option<&Process>) {
        let workload = self.0;
        workload.is_ending.store(true, Ordering::Relaxed);
        let since = workload.world.now();
        while workload.running.is_any_in_time(since, workload.world.now()) {
            workload.world.sleep(LOOK).await;
        }
        let too_long = workload.running.too_long(&lock(&cluster.ledger), since, workload.world.now());
        for text in too_long {
            cluster.findings.report(&workload.world, Kind::Liveness, OPERATIONS_END, text);
        }
        let spared = spared.map(|process| process.host().id());
        for client in cluster.clients().iter().filter(|client| Some(client.host().id()) != spared) {
            client.want(false);
            client.kill(Death::Process, Duration::ZERO);
        }
    }
}

/// Number of all operations, and of those that succeeded. Pages of listings are not counted.
pub fn counts(cluster: &Cluster) -> (u64, u64) {
    let ledger = lock(&cluster.ledger);
    let is_done = |outcome: &Outcome| {
        matches!(outcome, Outcome::Acknowledged(_) | Outcome::Deleted { .. } | Outcome::Read(_))
    };
    let done = ledger.operations().iter().filter(|operation| is_done(&operation.outcome)).count();
    let number = |count: usize| u64::try_from(count).unwrap_or(u64::MAX);
    (number(ledger.operations().len()), number(done))
}
