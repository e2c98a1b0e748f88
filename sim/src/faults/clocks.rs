//! Clocks that drift and jump.

use super::victims;
use crate::faults::fault::{Fault, Outcome};
use crate::world::active_fault::ActiveFault;
use simhost::Host;

/// The largest drift of a clock: 10 %. A bad quartz clock drifts by 0.01 %.
const DRIFT_PPM_MAX: u32 = 100_000;
/// The largest jump of a clock: three hours.
const JUMP_MS_MAX: u64 = 3 * 60 * 60 * 1000;
const LASTING_MS_MAX: u64 = 40_000;

/// The clocks of a host run too fast or too slow.
pub(super) fn drift(fault: &Fault<'_>) -> Outcome {
    let Some(host) = fault.pick(&everybody(fault)) else { return Outcome::Nobody };
    let ppm = i32::try_from(fault.ppm(10, DRIFT_PPM_MAX)).unwrap_or_default();
    let ppm = if fault.draws.chance(500_000) { ppm } else { -ppm };
    let lasting = fault.lasting(1_000, LASTING_MS_MAX);
    let outcome = fault.hits(Some(&host), || format!("clocks off by {ppm} ppm for {lasting:?}"));
    fault.begin_effects(vec![ActiveFault::Drift { host, ppm }], lasting);
    outcome
}

/// The wall clock of a host jumps, and keeps the wrong time.
pub(super) fn jump(fault: &Fault<'_>) -> Outcome {
    let Some(host) = fault.pick(&everybody(fault)) else { return Outcome::Nobody };
    let by_ms = i64::try_from(fault.draws.skewed(10, JUMP_MS_MAX)).unwrap_or_default();
    let by_ms = if fault.draws.chance(500_000) { by_ms } else { -by_ms };
    let outcome = fault.hits(Some(&host), || format!("wall clock jumps by {by_ms} ms"));
    host.jump_wall(by_ms);
    outcome
}

/// The hosts of servers, clients and operators.
fn everybody(fault: &Fault<'_>) -> Vec<Host> {
    let mut hosts = victims::everybody(fault.cluster);
    hosts.push(fault.cluster.operator_host().clone());
    hosts
}
