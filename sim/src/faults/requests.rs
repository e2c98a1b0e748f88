//! Starts clients and processes that send late or invalid requests ([`late`]), each for a while.

use std::time::Duration;

use super::operators::operate;
use crate::faults::fault::{Fault, Outcome};
use crate::faults::late;

/// The time for which they are active, in milliseconds.
const ABOUT_MS: (u64, u64) = (4_000, 20_000);
/// The largest rate of replies with the wrong type, in a million.
const ODD_PPM_MAX: u32 = 100_000;

fn until(fault: &Fault<'_>) -> Duration {
    fault.cluster.world.now() + Duration::from_millis(fault.draws.between(ABOUT_MS.0, ABOUT_MS.1))
}

/// A zombie process repeats earlier requests.
pub(super) fn late_requests(fault: &Fault<'_>) -> Outcome {
    let until = until(fault);
    let outcome = fault.hits(None, || format!("an old process is about, until {until:?}"));
    operate(fault.cluster, late::repeat(fault.cluster.clone(), fault.draws.fork("repeats"), until));
    outcome
}

/// A client breaks the rules for clients.
pub(super) fn rude_client(fault: &Fault<'_>) -> Outcome {
    let until = until(fault);
    let outcome = fault.hits(None, || format!("until {until:?}"));
    operate(fault.cluster, late::misbehave(fault.cluster.clone(), fault.draws.fork("puts"), until));
    outcome
}

/// Nodes receive outdated work.
pub(super) fn old_work(fault: &Fault<'_>) -> Outcome {
    let Some(traffic) = fault.cluster.traffic() else { return Outcome::Nobody };
    let until = until(fault);
    let outcome = fault.hits(None, || format!("until {until:?}"));
    traffic.make_work_old(fault.draws.fork("work"), until);
    outcome
}

/// Some replies have the wrong type.
pub(super) fn odd_answers(fault: &Fault<'_>) -> Outcome {
    let Some(traffic) = fault.cluster.traffic() else { return Outcome::Nobody };
    let (until, ppm) = (until(fault), fault.ppm(1_000, ODD_PPM_MAX));
    let outcome = fault.hits(None, || format!("{ppm} in a million, until {until:?}"));
    traffic.make_answers_odd(fault.draws.fork("answers"), ppm, until);
    outcome
}
