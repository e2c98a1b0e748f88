//! Power losses. Data that was not flushed may be lost, in any combination.

use simhost::Death;

use super::victims;
use crate::faults::fault::{Fault, Outcome};
use crate::world::process::Process;

/// The longest time that a machine needs to boot after a short power loss, in milliseconds.
const BOOT_MS_MAX: u64 = 8_000;
/// Shortest power outage, in milliseconds.
const OUTAGE_MS_MIN: u64 = 4_000;
/// Longest power outage, in milliseconds.
const OUTAGE_MS_MAX: u64 = 40_000;

/// The events after which a metadata server loses power: a vote, an entry, the cluster's id or the state is written or
/// flushed, a snapshot is created or installed, or the previous state is removed.
const META_MOMENTS: &[&str] = &["kv.write", "kv.flush", "kv.open", "kv.checkpoint", "kv.remove", "net.send"];
/// The events after which a node loses power: a record is written, durable, or in the index; a segment is created, named, or
/// freed; the index is durable, or loaded.
const NODE_MOMENTS: &[&str] = &[
    "disk.write",
    "disk.flush",
    "disk.create",
    "disk.flush-names",
    "kv.write",
    "kv.flush",
    "kv.open",
    "net.send",
];
/// The most such events until the power loss.
const AMBUSH_OPERATIONS_MAX: u64 = 20;

/// A server loses power.
pub(super) fn machine(fault: &Fault<'_>) -> Outcome {
    let Some(process) = fault.pick(&victims::running(fault.cluster)) else { return Outcome::Nobody };
    let outcome = fault.hits(Some(process.host()), || "without power for a moment".to_owned());
    fail(fault, &[process]);
    outcome
}

/// A rack loses power.
pub(super) fn rack(fault: &Fault<'_>) -> Outcome {
    let Some(rack) = fault.pick(&victims::racks(fault.cluster)) else { return Outcome::Nobody };
    let outcome = fault.hits(None, || format!("rack {rack} without power for a moment"));
    fail(fault, &victims::in_rack(fault.cluster, rack));
    outcome
}

/// All servers lose power.
pub(super) fn all(fault: &Fault<'_>) -> Outcome {
    let outcome = fault.hits(None, || "all servers without power for a moment".to_owned());
    fail(fault, &victims::servers(fault.cluster));
    outcome
}

/// A rack loses power for a longer time, or in a plan with sites often its whole site. All its machines return at about the same time.
pub(super) fn rack_outage(fault: &Fault<'_>) -> Outcome {
    let Some(rack) = fault.pick(&victims::racks(fault.cluster)) else { return Outcome::Nobody };
    let lasting = fault.lasting(OUTAGE_MS_MIN, OUTAGE_MS_MAX);
    let (place, processes) = match fault.cluster.plan.sites {
        Some(sites) if fault.draws.chance(700_000) => {
            let site = sites.of_rack(rack);
            (format!("site {site}"), fault.cluster.daemons_at(site))
        }
        _ => (format!("rack {rack}"), victims::in_rack(fault.cluster, rack)),
    };
    let outcome = fault.hits(None, || format!("{place} without power for {lasting:?}"));
    for process in processes {
        process.kill(Death::Power, lasting + fault.lasting(0, 1_000));
    }
    outcome
}

/// A server loses power just after an event whose data may not be durable yet.
pub(super) fn ambush(fault: &Fault<'_>) -> Outcome {
    if fault.cluster.plan.focus.ambushes_new_segments {
        return ambush_new_segment(fault);
    }
    let metas: Vec<Process> = victims::metas(fault.cluster).iter().map(|meta| meta.process.clone()).collect();
    let nodes: Vec<Process> = victims::nodes(fault.cluster).iter().map(|node| node.process.clone()).collect();
    let (among, moments) =
        if fault.draws.chance(500_000) { (metas, META_MOMENTS) } else { (nodes, NODE_MOMENTS) };
    let alive: Vec<Process> = among.into_iter().filter(|process| process.host().is_alive()).collect();
    let (Some(process), Some(moment)) = (fault.pick(&alive), fault.pick(moments)) else {
        return Outcome::Nobody;
    };
    let operations = fault.draws.skewed(0, AMBUSH_OPERATIONS_MAX);
    // If only the process dies, the next process finds the data that was not flushed.
    let death = if fault.draws.chance(300_000) { Death::Process } else { Death::Power };
    let outcome = fault.hits(Some(process.host()), || {
        format!("dies ({death:?}) after the {moment} that comes {operations} after this")
    });
    process.host().doom_at(moment, operations, death, true);
    outcome
}

/// The process of a node dies before it has flushed the name of its next segment.
fn ambush_new_segment(fault: &Fault<'_>) -> Outcome {
    let mut nodes = victims::nodes(fault.cluster);
    nodes.retain(|node| node.process.host().is_alive());
    let Some(node) = fault.pick(&nodes) else { return Outcome::Nobody };
    let host = node.process.host();
    host.doom_at("disk.flush-names", 0, Death::Process, false);
    fault.hits(Some(host), || "dies before it flushes the name of its next segment".to_owned())
}

/// Cuts the power of these machines. Each returns as soon as it has booted.
fn fail(fault: &Fault<'_>, processes: &[Process]) {
    for process in processes {
        process.kill(Death::Power, fault.lasting(0, BOOT_MS_MAX));
    }
}
