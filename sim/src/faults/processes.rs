//! Processes that are killed, paused or restarted. The supervisor starts them again.

use simhost::Death;

use super::victims;
use crate::faults::fault::{Fault, Outcome};
use crate::world::active_fault::ActiveFault;

/// Longest time until a killed process is started again, in milliseconds.
const REST_MS_MAX: u64 = 8_000;
/// Longest pause of a server, in milliseconds.
const PAUSE_MS_MAX: u64 = 10_000;
/// Longest pause of a client, in milliseconds. Slots can move off a failed disk during this time.
const CLIENT_PAUSE_MS_MAX: u64 = 30_000;
/// How long a second daemon runs, in milliseconds.
const SECOND_MS: (u64, u64) = (1_000, 15_000);
/// The most operations on disks, stores and the network until a doomed process dies.
const DOOM_OPERATIONS_MAX: u64 = 500;

/// A server's process is killed.
pub(super) fn kill(fault: &Fault<'_>) -> Outcome {
    let Some(process) = fault.pick(&victims::running(fault.cluster)) else { return Outcome::Nobody };
    let rest = fault.lasting(0, REST_MS_MAX);
    let outcome = fault.hits(Some(process.host()), || format!("killed, for {rest:?}"));
    process.kill(Death::Process, rest);
    outcome
}

/// Kills a server during one of its next operations.
pub(super) fn doom(fault: &Fault<'_>) -> Outcome {
    let Some(process) = fault.pick(&victims::running(fault.cluster)) else { return Outcome::Nobody };
    let operations = fault.draws.skewed(0, DOOM_OPERATIONS_MAX);
    let death = if fault.draws.chance(500_000) { Death::Process } else { Death::Power };
    let after = fault.draws.chance(500_000);
    let outcome = fault.hits(Some(process.host()), || {
        let when = if after { "after" } else { "before" };
        format!("dies ({death:?}) {when} the operation that comes {operations} after this")
    });
    process.host().doom(operations, death, after);
    outcome
}

/// Pauses a server, or sometimes a client.
pub(super) fn pause(fault: &Fault<'_>) -> Outcome {
    let mut running = victims::running(fault.cluster);
    let mut most = PAUSE_MS_MAX;
    if fault.draws.chance(250_000) {
        most = CLIENT_PAUSE_MS_MAX;
        running = fault.cluster.clients();
        running.retain(|client| client.host().is_alive());
    }
    let Some(process) = fault.pick(&running) else { return Outcome::Nobody };
    let lasting = fault.lasting(50, most);
    let outcome = fault.hits(Some(process.host()), || format!("stands still for {lasting:?}"));
    fault.begin_effects(vec![ActiveFault::Pause(process.host().clone())], lasting);
    outcome
}

/// An operator restarts a server cleanly.
pub(super) fn restart(fault: &Fault<'_>) -> Outcome {
    let (metas, nodes) = (victims::metas(fault.cluster), victims::nodes(fault.cluster));
    let at = fault.draws.index(metas.len() + nodes.len());
    let meta = metas.get(at);
    let node = at.checked_sub(metas.len()).and_then(|at| nodes.get(at));
    let process = meta.map(|meta| &meta.process).or(node.map(|node| &node.process));
    let Some(process) = process.filter(|process| process.host().is_alive()) else { return Outcome::Nobody };
    let rest = fault.lasting(0, REST_MS_MAX);
    let outcome = fault.hits(Some(process.host()), || format!("restarted, after {rest:?}"));
    process.rest(rest);
    if let Some(meta) = meta {
        meta.stop();
    }
    if let Some(node) = node {
        node.stop();
    }
    outcome
}

/// An operator starts a second daemon of a running node.
pub(super) fn second_daemon(fault: &Fault<'_>) -> Outcome {
    let mut nodes = victims::nodes(fault.cluster);
    nodes.retain(|node| node.process.host().is_alive());
    let Some(node) = fault.pick(&nodes) else { return Outcome::Nobody };
    let lasting = fault.lasting(SECOND_MS.0, SECOND_MS.1);
    let outcome =
        fault.hits(Some(node.process.host()), || format!("has a second daemon beside it, for {lasting:?}"));
    let cluster = fault.cluster.clone();
    let until = cluster.world.now() + lasting;
    node.start_second(fault.cluster, move || cluster.faults.is_calm() || cluster.world.now() >= until);
    outcome
}

/// Kills the process of a client during its operations.
pub(super) fn client_vanishes(fault: &Fault<'_>) -> Outcome {
    let clients: Vec<_> =
        fault.cluster.clients().into_iter().filter(|client| client.host().is_alive()).collect();
    let Some(client) = fault.pick(&clients) else { return Outcome::Nobody };
    let rest = fault.lasting(100, REST_MS_MAX);
    let outcome = fault.hits(Some(client.host()), || format!("vanishes, for {rest:?}"));
    client.kill(Death::Process, rest);
    outcome
}
