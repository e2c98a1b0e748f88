//! A zombie process: it waits until groups have a new epoch, and then repeats requests of the earlier epoch.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use placement::{Group, relocate};
use proto::wire::command::Action;
use proto::wire::request::Call;
use proto::{Epoch, ErrorCode, GroupId, SlotIndex, wire};
use simhost::Stream;

use super::claims;
use crate::faults::late::zombie::Zombie;
use crate::faults::moves;
use crate::world::cluster::Cluster;
use crate::world::oracle::{self, Metadata};
use crate::world::process::lock;
use crate::world::traffic::recorder::Recorded;
use crate::world::traffic::rules::FENCING;
use crate::world::verdict::Kind;

/// Interval between two checks, in milliseconds.
const LOOK_MS: (u64, u64) = (20, 200);
/// The most groups with a new epoch that are handled in one check.
const GROUPS_MAX: usize = 4;
/// The most requests that are repeated for each of these groups.
const REPEATS_MAX: usize = 4;
/// The most claims for each of these groups.
const CLAIMS_MAX: usize = 6;
/// How often a check repeats requests although no epoch has changed, in a million.
const IDLE_PPM: u32 = 100_000;
/// How often a check moves a slot of a group that has recorded requests, in a million.
const MOVES_PPM: u32 = 50_000;

/// Runs a zombie process until this time, or until the last fault has ended.
pub(crate) async fn repeat(cluster: Arc<Cluster>, draws: Stream, until: Duration) {
    let Some(traffic) = cluster.traffic() else { return };
    let mut seen = 0;
    drop(traffic.places(|places| places.changed_since(&mut seen)));
    while cluster.world.now() < until && !cluster.faults.is_calm() {
        cluster.world.sleep(Duration::from_millis(draws.between(LOOK_MS.0, LOOK_MS.1))).await;
        let changed = traffic.places(|places| places.changed_since(&mut seen));
        let changed: BTreeSet<u32> = changed.into_iter().collect();
        if !changed.is_empty() {
            let mut some: Vec<u32> = changed.into_iter().collect();
            draws.shuffle(&mut some);
            some.truncate(GROUPS_MAX);
            answer(&cluster, &draws, &some).await;
        } else if draws.chance(IDLE_PPM) {
            let some = old(&cluster, &draws, None, 1);
            join_all(some.into_iter().map(|recorded| send(&cluster, recorded))).await;
        } else if draws.chance(MOVES_PPM) {
            let written = lock(&cluster.late.recorder).written(&draws);
            if let Some(group) = written {
                moves::move_one(&cluster, &draws, GroupId(group)).await;
            }
        }
    }
}

/// Sends outdated claims, moves and requests for the changed groups, all at once.
async fn answer(cluster: &Cluster, draws: &Stream, changed: &[u32]) {
    let Some(metadata) = oracle::latest(cluster) else { return };
    let mut all: Vec<BoxFuture<'_, ()>> = Vec::new();
    for id in changed {
        let Some(group) = metadata.machine.map().groups().get(&GroupId(*id)) else { continue };
        let mut claims = claims::of_group(cluster, draws, &metadata, group);
        draws.shuffle(&mut claims);
        claims.truncate(CLAIMS_MAX);
        all.extend(claims.into_iter().map(|claim| claims::make(cluster, claim).boxed()));
        all.extend(old_move(draws, &metadata, group).map(|to| decide(cluster, to).boxed()));
        let repeats = old(cluster, draws, Some(*id), REPEATS_MAX);
        all.extend(repeats.into_iter().map(|recorded| send(cluster, recorded).boxed()));
    }
    drop(metadata);
    join_all(all).await;
}

fn old(cluster: &Cluster, draws: &Stream, group: Option<u32>, most: usize) -> Vec<Recorded> {
    let recorder = lock(&cluster.late.recorder);
    let of = |traffic: Arc<crate::world::traffic::Traffic>| {
        traffic.places(|places| recorder.old(draws, places, group, most))
    };
    cluster.traffic().map(of).unwrap_or_default()
}

/// Repeats a request. The [`tap`](crate::checkers::tap) checks that outdated requests are refused.
async fn send(cluster: &Cluster, recorded: Recorded) {
    let Recorded { call, payload, to } = recorded;
    match call {
        Call::WriteShard(_) => {
            let nodes = cluster.nodes();
            let Some(node) = nodes.iter().find(|node| node.process.host().id() == to) else { return };
            cluster.world.probe("a write came again under an old epoch");
            let zombie = Zombie::of_tenant(cluster);
            drop(zombie.ask_node(cluster, node.id, call, payload).await);
        }
        Call::ReportWork(report) => {
            cluster.world.probe("a report of work came again under an old epoch");
            let zombie = Zombie::of_node(cluster, proto::NodeId(report.node));
            drop(zombie.ask_meta(cluster, Call::ReportWork(report)).await);
        }
        call => {
            cluster.world.probe("a command came again");
            drop(Zombie::of_tenant(cluster).ask_meta(cluster, call).await);
        }
    }
}

/// A move that is valid for the present group, but names the previous epoch.
fn old_move(draws: &Stream, metadata: &Metadata, group: &Group) -> Option<wire::MoveSlot> {
    let mut slots: Vec<u8> = (0..u8::try_from(group.slots.len()).ok()?).collect();
    draws.shuffle(&mut slots);
    let map = metadata.machine.map();
    let to = slots.into_iter().find_map(|slot| relocate(map, group, SlotIndex(slot)).ok())?;
    let Epoch(epoch) = group.epoch;
    let epoch = epoch.checked_sub(1).filter(|epoch| *epoch > 0)?;
    Some(wire::MoveSlot {
        group: group.id.0,
        slot: u32::from(to.slot.0),
        epoch,
        to_disk: to.to.0,
        ..Default::default()
    })
}

/// Makes the leader propose an outdated move.
async fn decide(cluster: &Cluster, to: wire::MoveSlot) {
    let proposed = cluster.propose(Action::MoveSlot(to)).await;
    match proposed {
        Some(Ok(_)) => {
            let text = format!("the metadata service made a move that was decided in an older epoch: {to:?}");
            cluster.findings.report(&cluster.world, Kind::Correctness, FENCING, text);
        }
        Some(Err(failure)) if failure.code == ErrorCode::StaleEpoch => {
            cluster.world.probe("a move came too late");
        }
        _ => {}
    }
}
