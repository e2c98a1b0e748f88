//! Faults of the network: partitions, delays and broken connections.

use std::time::Duration;

use simhost::net::Link;
use simhost::{Host, HostId};

use super::victims;
use crate::faults::fault::{Fault, Outcome};
use crate::world::active_fault::ActiveFault;
use crate::world::sites::SitesPlan;

/// Shortest duration of a partition, in milliseconds. Connections survive it.
const CUT_MS_MIN: u64 = 200;
/// Longest duration of a partition, in milliseconds.
const CUT_MS_MAX: u64 = 20_000;
/// How often the isolated machine is a client, in a million.
const CLIENT_PPM: u32 = 400_000;
/// How often a cut between sites is aimed at the two sites without the leader, in a million.
const UNNOTICED_CUT_PPM: u32 = 600_000;
/// Shortest duration of such a cut, in milliseconds.
const UNNOTICED_CUT_MS_MIN: u64 = 5_000;

/// Splits the network into two halves without any connection.
pub(super) fn partition(fault: &Fault<'_>) -> Outcome {
    let (here, there) = split(fault, &victims::everybody(fault.cluster));
    cut(fault, &here, &there, true)
}

/// One half receives no messages from the other half, but can send to it.
pub(super) fn partition_one_way(fault: &Fault<'_>) -> Outcome {
    let (here, there) = split(fault, &victims::everybody(fault.cluster));
    cut(fault, &here, &there, false)
}

/// The leader is cut off from the other metadata servers, or from all machines.
pub(super) fn isolate_leader(fault: &Fault<'_>) -> Outcome {
    let Some(leader) = fault.cluster.leader() else { return Outcome::Nobody };
    let leader = leader.process.host().clone();
    let mut others: Vec<Host> = if fault.draws.chance(500_000) {
        victims::everybody(fault.cluster)
    } else {
        victims::metas(fault.cluster).iter().map(|meta| meta.process.host().clone()).collect()
    };
    others.retain(|host| host.id() != leader.id());
    cut(fault, &[leader], &others, fault.draws.chance(700_000))
}

/// A server is cut off from some other servers, or a client from all nodes.
pub(super) fn isolate_some(fault: &Fault<'_>) -> Outcome {
    if fault.draws.chance(CLIENT_PPM)
        && let Some(client) = fault.pick(&fault.cluster.clients())
    {
        return isolate_client(fault, client.host());
    }
    let everybody = victims::everybody(fault.cluster);
    let Some(one) = fault.pick(&everybody) else { return Outcome::Nobody };
    let (mut others, _) = split(fault, &everybody);
    others.retain(|host| host.id() != one.id());
    cut(fault, &[one], &others, fault.draws.chance(500_000))
}

/// A client reaches only the metadata servers, for so long that its puts and gets give up. Other faults seldom last that long.
fn isolate_client(fault: &Fault<'_>, client: &Host) -> Outcome {
    let nodes = Vec::from_iter(victims::nodes(fault.cluster).iter().map(|node| node.process.host().clone()));
    let lasting = fault.cluster.plan.tunables.timeout + fault.lasting(CUT_MS_MIN, CUT_MS_MAX);
    let outcome = fault.hits(Some(client), || format!("reaches no node for {lasting:?}"));
    fault.begin_effects(links(std::slice::from_ref(client), &nodes, true, Link::Cut), lasting);
    outcome
}

/// The link between two of the three sites breaks in both directions.
pub(super) fn cut_sites(fault: &Fault<'_>) -> Outcome {
    let everybody = victims::everybody(fault.cluster);
    let at = |site| {
        let is_there = |host: &&Host| fault.cluster.site_of_host(host.id()) == Some(site);
        Vec::from_iter(everybody.iter().filter(is_there).cloned())
    };
    // The pair without site 1, 2 or 3. The first two sites always have shards, so their link matters most.
    let pairs = [[2, 3], [1, 3], [1, 2], [1, 2]];
    let leader = fault.cluster.leader().filter(|_| fault.draws.chance(UNNOTICED_CUT_PPM));
    let Some(leader) = leader else {
        let [here, there] = pairs[fault.draws.index(pairs.len())];
        return cut(fault, &at(here), &at(there), true);
    };
    // The leader hears both sides of this cut. So only the followers can find it, which takes them some seconds.
    let [here, there] = pairs[SitesPlan::of_meta(leader.id) as usize - 1];
    cut_for(fault, &at(here), &at(there), true, fault.lasting(UNNOTICED_CUT_MS_MIN, CUT_MS_MAX))
}

/// A node takes no connections, and still sends its heartbeats.
pub(super) fn firewall(fault: &Fault<'_>) -> Outcome {
    let Some(node) = fault.pick(&victims::nodes(fault.cluster)) else { return Outcome::Nobody };
    let host = node.process.host();
    let lasting = fault.lasting(CUT_MS_MIN, CUT_MS_MAX);
    let outcome = fault.hits(Some(host), || format!("takes no connections for {lasting:?}"));
    fault.begin_effects(vec![ActiveFault::Firewall(host.clone())], lasting);
    outcome
}

/// All messages to and from a host are delayed.
pub(super) fn slow_links(fault: &Fault<'_>) -> Outcome {
    let everybody = victims::everybody(fault.cluster);
    let Some(one) = fault.pick(&everybody) else { return Outcome::Nobody };
    let extra_us = fault.draws.skewed(1_000, 3_000_000);
    let both = fault.draws.chance(700_000);
    let lasting = fault.lasting(CUT_MS_MIN, CUT_MS_MAX);
    let outcome =
        fault.hits(Some(&one), || format!("{extra_us} us further away for {lasting:?}, both ways: {both}"));
    let others: Vec<Host> = everybody.into_iter().filter(|host| host.id() != one.id()).collect();
    fault.begin_effects(links(&[one], &others, both, Link::Slow { extra_us }), lasting);
    outcome
}

/// Connections between some hosts break.
pub(super) fn break_connections(fault: &Fault<'_>) -> Outcome {
    let everybody = victims::everybody(fault.cluster);
    let Some(one) = fault.pick(&everybody) else { return Outcome::Nobody };
    let (others, _) = split(fault, &everybody);
    let outcome = fault.hits(Some(&one), || format!("connections to {} break", names(&others)));
    for other in others.iter().filter(|other| other.id() != one.id()) {
        fault.cluster.world.network().break_connections(one.id(), other.id());
    }
    outcome
}

/// Many messages between all hosts are delayed.
pub(super) fn latency_spikes(fault: &Fault<'_>) -> Outcome {
    let (ppm, us_max) = (fault.ppm(1_000, 300_000), fault.draws.skewed(10_000, 5_000_000));
    let lasting = fault.lasting(CUT_MS_MIN, CUT_MS_MAX);
    let outcome =
        fault.hits(None, || format!("{ppm} ppm of all messages up to {us_max} us late for {lasting:?}"));
    fault.begin_effects(vec![ActiveFault::Spikes { ppm, us_max }], lasting);
    outcome
}

/// Splits the hosts at random into two halves. Neither half is empty if there are at least two hosts.
fn split(fault: &Fault<'_>, hosts: &[Host]) -> (Vec<Host>, Vec<Host>) {
    let mut hosts = hosts.to_vec();
    fault.draws.shuffle(&mut hosts);
    let here = 1 + fault.draws.index(hosts.len().saturating_sub(1));
    let there = hosts.split_off(here.min(hosts.len()));
    (hosts, there)
}

/// Cuts the links from `here` to `there`, and also the opposite direction if `both` is true.
fn cut(fault: &Fault<'_>, here: &[Host], there: &[Host], both: bool) -> Outcome {
    if here.is_empty() || there.is_empty() {
        return Outcome::Nobody;
    }
    cut_for(fault, here, there, both, fault.lasting(CUT_MS_MIN, CUT_MS_MAX))
}

fn cut_for(fault: &Fault<'_>, here: &[Host], there: &[Host], both: bool, lasting: Duration) -> Outcome {
    let outcome = fault.hits(None, || {
        let way = if both { "<-/->" } else { "--/->" };
        format!("{} {way} {} for {lasting:?}", names(here), names(there))
    });
    fault.begin_effects(links(here, there, both, Link::Cut), lasting);
    outcome
}

fn links(here: &[Host], there: &[Host], both: bool, link: Link) -> Vec<ActiveFault> {
    let mut all = Vec::new();
    for (from, to) in here.iter().flat_map(|from| there.iter().map(move |to| (from.id(), to.id()))) {
        let mut one_way = |from: HostId, to: HostId| all.push(ActiveFault::Link { from, to, link });
        one_way(from, to);
        if both {
            one_way(to, from);
        }
    }
    all
}

fn names(hosts: &[Host]) -> String {
    hosts.iter().map(Host::name).collect::<Vec<_>>().join(" ")
}
