//! Tests of maintenance: its rows, its end, and the slots that wait for it.

use std::time::Duration;

use env::Monotonic;
use proto::limits::{HOUR_MS, MAINTENANCE_MS_MAX};
use state::features::can_stop::{ReportedDisks, obstacles};
use wire::can_stop::Daemons;

use super::*;

fn start(cluster: &mut Cluster, of: wire::CanStop, duration_ms: u64, reason: &str) -> Action {
    let (command_id, reason) = (cluster.command_id(), reason.to_owned());
    Action::StartMaintenance(wire::StartMaintenance {
        of: Some(of),
        duration_ms,
        reason,
        force: false,
        command_id,
    })
}

fn announce(cluster: &mut Cluster, id: u32, duration_ms: u64, reason: &str) {
    let action = start(cluster, node(id), duration_ms, reason);
    cluster.done(action);
}

/// A cluster of level 4 with eight nodes, and a profile with the code 2+2.
fn cluster() -> Cluster {
    let mut cluster = Cluster::with_racks(8);
    cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: 4 }));
    let Action::CreateProfile(wide) = cluster.profile("wide") else { unreachable!() };
    cluster.done(Action::CreateProfile(wire::CreateProfile {
        m: 2,
        min_durable: 3,
        slots_per_disk: 12,
        ..wide
    }));
    cluster
}

fn ids(disks: &[u32]) -> BTreeSet<DiskId> {
    disks.iter().copied().map(DiskId).collect()
}

#[test]
fn invalid_requests_are_refused() {
    let mut cluster = cluster();
    let meta = wire::CanStop { daemons: Some(Daemons::Meta(1)) };
    for (of, duration_ms, reason, code, part) in [
        (node(1), 0, "", ErrorCode::InvalidRequest, "more than 0s"),
        (node(1), MAINTENANCE_MS_MAX + 1, "", ErrorCode::InvalidRequest, "at most 3d"),
        (node(1), 1, &*"x".repeat(201), ErrorCode::InvalidRequest, "shorten"),
        (meta, 1, "", ErrorCode::InvalidRequest, "storage node, a rack or a site"),
        (node(9), 1, "", ErrorCode::StaleNode, "no storage node 9"),
    ] {
        let action = start(&mut cluster, of, duration_ms, reason);
        cluster.refused(action, code, part);
    }
    assert_eq!(cluster.state.nodes_in_maintenance(), BTreeSet::new());
}

/// The leader's monotonic clock ends a maintenance while cluster time stands still. A late command does not end an extended one.
#[test]
fn a_maintenance_ends_by_itself() {
    let mut cluster = cluster();
    announce(&mut cluster, 1, HOUR_MS, "a fan");
    let mut healer = Healer::new();
    let mut due = |cluster: &Cluster, minutes: u64| {
        let conditions = DiskConditions { at: Monotonic::new(Duration::from_mins(minutes)), ..conditions() };
        let view = cluster.pending.over(&cluster.kv);
        healer.next(&cluster.state, &view, cluster.state.cluster_time(), &conditions).unwrap()
    };
    assert_eq!(due(&cluster, 0), []);
    assert_eq!(due(&cluster, 59), []);
    let late = due(&cluster, 60).pop().expect("the end");
    announce(&mut cluster, 1, 2 * HOUR_MS, "");
    cluster.done(late);
    assert_eq!(cluster.state.upkeep().maintenance[0].reason, "a fan");
    assert_eq!(due(&cluster, 61), []);
    let end = due(&cluster, 181).pop().expect("the new end");
    cluster.done(end);
    assert_eq!(cluster.state.nodes_in_maintenance(), BTreeSet::new());
    cluster.verify();
}

/// After a further failure, exactly those slots leave the node whose groups have no tolerance left.
#[test]
fn a_further_failure_overrides_it() {
    let mut cluster = cluster();
    cluster.set_node(1, Health::Down);
    let waiting = DiskConditions { expected: ids(&[1, 2]), ..conditions() };
    assert_eq!(heal(&mut cluster, &waiting, &[2, 3, 4, 5, 6, 7, 8]), 0);

    cluster.set_node(2, Health::Down);
    assert_eq!(heal(&mut cluster, &waiting, &[]), 0, "node 2 may only be restarting");
    let groups_of = |cluster: &Cluster, disks: [u32; 2]| -> BTreeSet<_> {
        let groups = disks.iter().flat_map(|disk| cluster.state.map().groups_on(DiskId(*disk)));
        groups.filter(|group| group.slots.len() == 4).map(|group| group.id).collect()
    };
    let (own, other) = (groups_of(&cluster, [1, 2]), groups_of(&cluster, [3, 4]));
    let safe = &own - &other;
    assert!(!safe.is_empty() && safe != own);
    heal(&mut cluster, &DiskConditions { out: ids(&[3, 4]), ..waiting }, &[]);
    assert_eq!(groups_of(&cluster, [1, 2]), safe);
}

/// A node in maintenance may stop at any moment, so no other node of its groups may.
#[test]
fn can_stop_counts_it_as_stopped() {
    let mut cluster = Cluster::with_racks(3);
    cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: 4 }));
    puts(&mut cluster, 1);
    let ask = |cluster: &Cluster, node| {
        let heard = ReportedDisks { serving: ids(&[1, 2, 3, 4, 5, 6]), full: BTreeSet::new() };
        obstacles(&cluster.state, &cluster.pending.over(&cluster.kv), &[NodeId(node)].into(), &heard).unwrap()
    };
    assert!(ask(&cluster, 2).is_empty());
    announce(&mut cluster, 1, HOUR_MS, "");
    assert!(ask(&cluster, 1).is_empty());
    assert!(ask(&cluster, 2).last().is_some_and(|text| text.ends_with("in maintenance: node 1")));
}
