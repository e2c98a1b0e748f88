//! Operators who manage disks during the faults: they drain disks and return them to service, mark disks as failed, replace,
//! rebalance and scrub disks, and cancel tasks.
//!
//! They send the usual commands, and the service has to decide whether each is possible. No data is lost by this: a disk is taken
//! out only when the metadata say that it is no longer needed, or if it was lost before. After the last fault, operators hold
//! their tasks until the repairs have ended. Then they resume or cancel paused tasks, and remove small rate limits ([`conclude`]). All running tasks must then end, even if the disks that they
//! drain were lost.

mod begin;
mod conclude;
mod leave;
mod maintenance;
mod order;
mod upgrade;

use meta::state::MetaState;
use placement::AdminState;
use proto::wire::request::Call;
use proto::{DiskId, wire};

use super::operators::operate;
use crate::faults::fault::{Fault, Outcome};
use crate::world::active_fault::DiskAt;
use crate::world::cluster::Cluster;
use crate::world::oracle;

pub(super) use begin::{drain, fail_disk, rebalance, scrub, set_task, undrain};
pub(super) use conclude::{await_tasks, conclude};
pub(super) use leave::{replace_disk, retire_node};
pub(super) use maintenance::maintain;
pub(crate) use order::ask;
pub(super) use upgrade::{conclude as finalize, install_everywhere, upgrade};

/// Rate limits of tasks, in bytes per second. 0 means the default.
const LIMITS: [u64; 6] = [0, 0, 0, 64 << 10, 1 << 20, 16 << 20];
/// The share of disks, in percent, that must be in service before operators mark another disk as failed.
const IN_SERVICE_MIN_PERCENT: usize = 70;

fn limit(fault: &Fault<'_>) -> u64 {
    fault.pick(&LIMITS).unwrap_or(0)
}

/// Begins a task and ignores the outcome.
fn begin(fault: &Fault<'_>, what: &str, begin: wire::BeginTask) -> Outcome {
    let outcome = fault.hits(None, || format!("{what}: {begin:?}"));
    let (cluster, draws) = (fault.cluster.clone(), fault.draws.fork("order"));
    operate(fault.cluster, async move {
        let make = |command_id| Call::BeginTask(wire::BeginTask { command_id, ..begin });
        order::order(&cluster, &draws, false, make).await;
    });
    outcome
}

/// The disks whose duty satisfies `is_wanted`.
fn disks_in(machine: &MetaState, is_wanted: impl Fn(AdminState) -> bool) -> Vec<DiskId> {
    machine.map().disks().values().filter(|disk| is_wanted(disk.duty)).map(|disk| disk.id).collect()
}

/// Refuses if too few disks would remain in service without one more disk.
fn may_give_up(machine: &MetaState) -> Result<(), Outcome> {
    let map = machine.map();
    let known = map.disks().values().filter(|disk| disk.duty != AdminState::Retired).count();
    let left = map.disks().values().filter(|disk| map.is_usable(disk)).count().saturating_sub(1);
    if left.saturating_mul(100) < known.saturating_mul(IN_SERVICE_MIN_PERCENT) {
        return Err(Outcome::Refused(format!("{left} of {known} disks would be left in service")));
    }
    Ok(())
}

/// The machine and the place of a disk, if it is present.
fn place_of(cluster: &Cluster, machine: &MetaState, disk: DiskId) -> Option<DiskAt> {
    let uuid = machine.map().disks().get(&disk)?.uuid;
    let disks = oracle::disks(cluster);
    let there = disks.by_uuid.get(&uuid)?;
    let node = cluster.nodes().into_iter().find(|node| node.id == there.node)?;
    Some(DiskAt { host: node.process.host().clone(), node: node.id, path: there.path.clone() })
}
