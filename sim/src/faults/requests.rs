//! Starts clients and processes that send late or invalid requests ([`late`]), each for a while.

use std::time::Duration;

use super::operators::operate;
use crate::faults::fault::{Outcome, Strike};
use crate::faults::late;

/// The time for which they are active, in milliseconds.
const ABOUT_MS: (u64, u64) = (4_000, 20_000);
/// The largest rate of replies with the wrong type, in a million.
const ODD_PPM_MAX: u32 = 100_000;

fn until(strike: &Strike<'_>) -> Duration {
    strike.cluster.world.now() + Duration::from_millis(strike.draws.between(ABOUT_MS.0, ABOUT_MS.1))
}

/// An old process repeats earlier requests.
pub(super) fn late_requests(strike: &Strike<'_>) -> Outcome {
    let until = until(strike);
    let outcome = strike.hits(None, || format!("an old process is about, until {until:?}"));
    operate(strike.cluster, late::repeat(strike.cluster.clone(), strike.draws.fork("repeats"), until));
    outcome
}

/// A client breaks the rules for clients.
pub(super) fn rude_client(strike: &Strike<'_>) -> Outcome {
    let until = until(strike);
    let outcome = strike.hits(None, || format!("until {until:?}"));
    operate(strike.cluster, late::be_rude(strike.cluster.clone(), strike.draws.fork("puts"), until));
    outcome
}

/// Nodes receive outdated work.
pub(super) fn old_work(strike: &Strike<'_>) -> Outcome {
    let Some(wire) = strike.cluster.wire() else { return Outcome::Nobody };
    let until = until(strike);
    let outcome = strike.hits(None, || format!("until {until:?}"));
    wire.make_work_old(strike.draws.fork("work"), until);
    outcome
}

/// Some replies have the wrong type.
pub(super) fn odd_answers(strike: &Strike<'_>) -> Outcome {
    let Some(wire) = strike.cluster.wire() else { return Outcome::Nobody };
    let (until, ppm) = (until(strike), strike.ppm(1_000, ODD_PPM_MAX));
    let outcome = strike.hits(None, || format!("{ppm} in a million, until {until:?}"));
    wire.make_answers_odd(strike.draws.fork("answers"), ppm, until);
    outcome
}
