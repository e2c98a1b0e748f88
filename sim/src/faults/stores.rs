//! Faults of key-value stores: the metadata of servers, and the indexes of nodes.
//!
//! A store is slow, stuck, full or failing for a while. Flushed data stays. The only exception is the index of a disk, which need not
//! be durable: it may be lost when its node restarts.

use std::time::Duration;

use proto::NodeId;
use simhost::{Death, Host};

use super::victims;
use crate::faults::fault::{Outcome, Strike};
use crate::world::active_fault::{Ailment, FaultRates};
use crate::world::cluster::index_of;

/// Longest duration of a fault, in milliseconds.
const LASTING_MS_MAX: u64 = 15_000;
/// How often the store belongs to a node rather than a metadata server, in a million.
const OF_NODES_PPM: u32 = 400_000;
/// How often an operator immediately restarts a node after a failure of an index, in a million.
const RESTART_PPM: u32 = 500_000;
/// Longest time until a node without its index is started again, in milliseconds.
const REST_MS_MAX: u64 = 8_000;

/// Flushes are slow.
pub(super) fn slow(strike: &Strike<'_>) -> Outcome {
    let rates = FaultRates {
        slow_ppm: strike.ppm(1_000, 1_000_000),
        slow_us_max: strike.draws.skewed(10_000, 3_000_000),
        ..FaultRates::default()
    };
    ails(strike, &format!("slow: {rates:?}"), |host| Ailment::Kv { host, rates })
}

/// Flushes hang.
pub(super) fn stuck(strike: &Strike<'_>) -> Outcome {
    ails(strike, "stuck", Ailment::KvStuck)
}

/// The store is full.
pub(super) fn full(strike: &Strike<'_>) -> Outcome {
    ails(strike, "full", Ailment::KvFull)
}

/// Some writes and flushes fail.
pub(super) fn errors(strike: &Strike<'_>) -> Outcome {
    let rates = FaultRates {
        write_error_ppm: strike.ppm(100, 50_000),
        flush_error_ppm: strike.ppm(100, 50_000),
        ..FaultRates::default()
    };
    ails(strike, &format!("fails: {rates:?}"), |host| Ailment::Kv { host, rates })
}

fn ails(strike: &Strike<'_>, what: &str, ailment: impl FnOnce(Host) -> Ailment) -> Outcome {
    let (host, node) = if strike.draws.chance(OF_NODES_PPM) {
        let Some(node) = strike.pick(&victims::nodes(strike.cluster)) else { return Outcome::Nobody };
        (node.process.host().clone(), Some(node.id))
    } else {
        let Some(meta) = strike.pick(&victims::metas(strike.cluster)) else { return Outcome::Nobody };
        (meta.process.host().clone(), None)
    };
    let lasting = strike.lasting(100, LASTING_MS_MAX);
    let outcome = strike.hits(Some(&host), || format!("store {what}, for {lasting:?}"));
    strike.ail(vec![ailment(host)], lasting);
    if let Some(node) = node {
        restart_after(strike, node, lasting);
    }
    outcome
}

/// Restarts the node of a disk that refuses writes after a failure of its index.
fn restart_after(strike: &Strike<'_>, node: NodeId, lasting: Duration) {
    if strike.draws.chance(RESTART_PPM) {
        let wait = lasting + strike.lasting(100, 5_000);
        strike.later(wait, move |cluster| {
            if let Some(node) = cluster.nodes().iter().find(|other| other.id == node) {
                node.stop();
            }
        });
    }
}

/// A node's process ends, and the indexes of one or all of its disks are lost.
pub(super) fn index_lost(strike: &Strike<'_>) -> Outcome {
    let Some(node) = strike.pick(&victims::nodes(strike.cluster)) else { return Outcome::Nobody };
    let mut indexes: Vec<String> = node.disks.iter().map(|path| index_of(path)).collect();
    if strike.draws.chance(500_000) {
        indexes = strike.pick(&indexes).into_iter().collect();
    }
    let death = if strike.draws.chance(500_000) { Death::Process } else { Death::Power };
    let rest = strike.lasting(0, REST_MS_MAX);
    let host = node.process.host();
    let outcome = strike.hits(Some(host), || format!("dies ({death:?}) and loses {}", indexes.join(", ")));
    node.process.kill(death, rest);
    for index in &indexes {
        host.kvs().remove_at_rest(index);
    }
    outcome
}
