//! Clocks that drift and jump.

use std::time::Duration;

use proto::limits::DAY_MS;
use simhost::{Death, Host};

use super::victims;
use crate::faults::fault::{Fault, Outcome};
use crate::world::active_fault::ActiveFault;
use crate::world::cluster::Cluster;
use crate::world::process::lock;

/// The largest drift of a clock: 10 %. A bad quartz clock drifts by 0.01 %.
const DRIFT_PPM_MAX: u32 = 100_000;
/// The largest jump of a clock: three hours.
const JUMP_MS_MAX: u64 = 3 * 60 * 60 * 1000;
/// The largest jump of all clocks: ten years.
const JUMP_DAYS_MAX: u64 = 3_650;
const LASTING_MS_MAX: u64 = 40_000;

/// The clocks of a host run too fast or too slow.
pub(super) fn drift(fault: &Fault<'_>) -> Outcome {
    let Some(host) = fault.pick(&everybody(fault.cluster)) else { return Outcome::Nobody };
    let ppm = i32::try_from(fault.ppm(10, DRIFT_PPM_MAX)).unwrap_or_default();
    let ppm = if fault.draws.chance(500_000) { ppm } else { -ppm };
    let lasting = fault.lasting(1_000, LASTING_MS_MAX);
    let outcome = fault.hits(Some(&host), || format!("clocks off by {ppm} ppm for {lasting:?}"));
    fault.begin_effects(vec![ActiveFault::Drift { host, ppm }], lasting);
    outcome
}

/// The wall clock of a host jumps, and keeps the wrong time.
pub(super) fn jump(fault: &Fault<'_>) -> Outcome {
    let Some(host) = fault.pick(&everybody(fault.cluster)) else { return Outcome::Nobody };
    let by_ms = i64::try_from(fault.draws.skewed(10, JUMP_MS_MAX)).unwrap_or_default();
    let by_ms = if fault.draws.chance(500_000) { by_ms } else { -by_ms };
    let outcome = fault.hits(Some(&host), || format!("wall clock jumps by {by_ms} ms"));
    host.jump_wall(by_ms);
    outcome
}

/// The source of time of all machines is wrong by days or years for a while. Some servers restart meanwhile, since a
/// running server does not believe such a jump.
pub(super) fn jump_all(fault: &Fault<'_>) -> Outcome {
    let cluster = fault.cluster;
    if lock(&cluster.faults.clocks).error_ms != 0 {
        return Outcome::Refused("the clocks are wrong already".to_owned());
    }
    let by_ms = (fault.draws.skewed(2, JUMP_DAYS_MAX) * DAY_MS).cast_signed();
    let by_ms = if fault.draws.chance(700_000) { by_ms } else { -by_ms };
    let lasting = fault.lasting(3_000, 20_000);
    let outcome = fault.hits(None, || format!("all wall clocks jump by {by_ms} ms for {lasting:?}"));
    set_error(cluster, by_ms);
    lock(&cluster.faults.clocks).count += 1;
    lock(&cluster.faults.clocks).were_behind |= by_ms < 0;
    let restarts_ppm = [0, 500_000, 1_000_000, 1_000_000][fault.draws.index(4)];
    for meta in victims::metas(cluster).iter().filter(|_| fault.draws.chance(restarts_ppm)) {
        meta.process.kill(Death::Process, Duration::ZERO);
    }
    fault.later(lasting, |cluster| set_clocks_right(cluster));
    outcome
}

/// Ends a jump of all clocks.
pub(super) fn set_clocks_right(cluster: &Cluster) {
    if lock(&cluster.faults.clocks).error_ms != 0 {
        set_error(cluster, 0);
        cluster.world.event(None, "clocks-return", &[], || "all wall clocks return".to_owned());
    }
}

/// Servers that operators have stopped follow the source of time, too.
fn set_error(cluster: &Cluster, error_ms: i64) {
    let before_ms = std::mem::replace(&mut lock(&cluster.faults.clocks).error_ms, error_ms);
    let stopped = cluster.metas().into_iter().filter(|meta| !meta.process.is_wanted());
    for host in everybody(cluster).into_iter().chain(stopped.map(|meta| meta.process.host().clone())) {
        host.jump_wall(error_ms - before_ms);
    }
}

/// The hosts of servers, clients and operators.
fn everybody(cluster: &Cluster) -> Vec<Host> {
    let mut hosts = victims::everybody(cluster);
    hosts.push(cluster.operator_host().clone());
    hosts
}
