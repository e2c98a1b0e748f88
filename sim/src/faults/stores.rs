//! Faults of key-value stores: the metadata of servers, and the indexes of nodes.
//!
//! A store is slow, stuck, full or failing for a while. Flushed data stays. The only exception is the index of a disk, which need not
//! be durable: it may be lost when its node restarts.

use std::time::Duration;

use proto::NodeId;
use simhost::{Death, Host};

use super::victims;
use crate::faults::fault::{Fault, Outcome};
use crate::world::active_fault::{ActiveFault, FaultRates};
use crate::world::cluster::index_of;

/// Longest duration of a fault, in milliseconds.
const LASTING_MS_MAX: u64 = 15_000;
/// How often the store belongs to a node rather than a metadata server, in a million.
const OF_NODES_PPM: u32 = 400_000;
/// How often an operator restarts a node soon after a failure of a disk or an index, in a million.
const RESTART_PPM: u32 = 500_000;
/// Longest time until a node without its index is started again, in milliseconds.
const REST_MS_MAX: u64 = 8_000;

/// Flushes are slow.
pub(super) fn slow(fault: &Fault<'_>) -> Outcome {
    let rates = FaultRates {
        slow_ppm: fault.ppm(1_000, 1_000_000),
        slow_us_max: fault.draws.skewed(10_000, 3_000_000),
        ..FaultRates::default()
    };
    affect_store(fault, &format!("slow: {rates:?}"), |host| ActiveFault::Kv { host, rates })
}

/// Flushes of any store hang, or the disk of a metadata server does.
pub(super) fn stuck(fault: &Fault<'_>) -> Outcome {
    if fault.draws.chance(500_000) {
        affect_store(fault, "stuck", ActiveFault::KvStuck)
    } else {
        hang_meta(fault)
    }
}

/// A metadata server, mostly the leader, applies nothing, mostly for so long that it is stalled. Its flushes may hang, too.
fn hang_meta(fault: &Fault<'_>) -> Outcome {
    let leader = fault.cluster.leader().filter(|_| fault.draws.chance(600_000));
    let Some(meta) = leader.or_else(|| fault.pick(&victims::metas(fault.cluster))) else {
        return Outcome::Nobody;
    };
    let host = meta.process.host();
    let mut effects = vec![ActiveFault::KvReadsStuck(host.clone())];
    effects.extend(fault.draws.chance(500_000).then(|| ActiveFault::KvStuck(host.clone())));
    let calls = if effects.len() == 1 { "reads" } else { "reads and flushes" };
    let lasting = fault.lasting(4_000, LASTING_MS_MAX);
    let outcome = fault.hits(Some(host), || format!("{calls} of its stores hang, for {lasting:?}"));
    fault.begin_effects(effects, lasting);
    outcome
}

/// The store is full.
pub(super) fn full(fault: &Fault<'_>) -> Outcome {
    affect_store(fault, "full", ActiveFault::KvFull)
}

/// Other files fill the volumes of some or all metadata servers into their reserve.
pub(super) fn volumes_full(fault: &Fault<'_>) -> Outcome {
    let mut metas = victims::metas(fault.cluster);
    fault.draws.shuffle(&mut metas);
    metas.truncate(1 + fault.draws.index(metas.len()));
    let lasting = fault.lasting(500, LASTING_MS_MAX);
    let outcome = fault.hits(None, || format!("{} volumes are nearly full, for {lasting:?}", metas.len()));
    let effects = metas.iter().map(|meta| ActiveFault::VolumeFull(meta.process.host().clone()));
    fault.begin_effects(effects.collect(), lasting);
    outcome
}

/// Some writes and flushes fail.
pub(super) fn errors(fault: &Fault<'_>) -> Outcome {
    let rates = FaultRates {
        write_error_ppm: fault.ppm(100, 50_000),
        flush_error_ppm: fault.ppm(100, 50_000),
        ..FaultRates::default()
    };
    affect_store(fault, &format!("fails: {rates:?}"), |host| ActiveFault::Kv { host, rates })
}

fn affect_store(fault: &Fault<'_>, what: &str, effect: impl FnOnce(Host) -> ActiveFault) -> Outcome {
    let (host, node) = if fault.draws.chance(OF_NODES_PPM) {
        let Some(node) = fault.pick(&victims::nodes(fault.cluster)) else { return Outcome::Nobody };
        (node.process.host().clone(), Some(node.id))
    } else {
        let Some(meta) = fault.pick(&victims::metas(fault.cluster)) else { return Outcome::Nobody };
        (meta.process.host().clone(), None)
    };
    let lasting = fault.lasting(100, LASTING_MS_MAX);
    let outcome = fault.hits(Some(&host), || format!("store {what}, for {lasting:?}"));
    fault.begin_effects(vec![effect(host)], lasting);
    if let Some(node) = node {
        restart_after(fault, node, lasting);
    }
    outcome
}

/// May restart a node with a failing disk or index, some time after `lasting`.
pub(super) fn restart_after(fault: &Fault<'_>, node: NodeId, lasting: Duration) {
    if fault.draws.chance(RESTART_PPM) {
        let wait = lasting + fault.lasting(100, 5_000);
        fault.later(wait, move |cluster| {
            if let Some(node) = cluster.nodes().iter().find(|other| other.id == node) {
                node.stop();
            }
        });
    }
}

/// A node's process ends, and the indexes of one or all of its disks are lost.
pub(super) fn index_lost(fault: &Fault<'_>) -> Outcome {
    let Some(node) = fault.pick(&victims::nodes(fault.cluster)) else { return Outcome::Nobody };
    let mut indexes: Vec<String> = node.disks.iter().map(|path| index_of(path)).collect();
    if fault.draws.chance(500_000) {
        indexes = fault.pick(&indexes).into_iter().collect();
    }
    let death = if fault.draws.chance(500_000) { Death::Process } else { Death::Power };
    let rest = fault.lasting(0, REST_MS_MAX);
    let host = node.process.host();
    let outcome = fault.hits(Some(host), || format!("dies ({death:?}) and loses {}", indexes.join(", ")));
    node.process.kill(death, rest);
    for index in &indexes {
        host.kvs().remove_at_rest(index);
    }
    outcome
}
