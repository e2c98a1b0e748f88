//! Tests of profiles that get new groups as their cluster grows.

use std::time::Duration;

use env::Monotonic;
use proto::{DiskId, ErrorCode, Level, Timestamp, wire};
use wire::command::Action;

use crate::leader::healer::Healer;
use crate::leader::round::DiskConditions;
use crate::tests::{Cluster, register};

const SETTLED_AFTER: Duration = Duration::from_mins(10);

/// Applies the rounds of a leader in this minute, until they propose nothing more. Returns the number of steps.
fn grow(cluster: &mut Cluster, healer: &mut Healer, minute: u64) -> usize {
    let at = Monotonic::new(Duration::from_mins(minute));
    let (conditions, mut steps) =
        (DiskConditions { at, settled_after: Some(SETTLED_AFTER), ..DiskConditions::default() }, 0);
    loop {
        let actions = healer
            .next(&cluster.state, &cluster.pending.over(&cluster.kv), Timestamp::ZERO, &conditions)
            .unwrap();
        if actions.is_empty() {
            return steps;
        }
        steps += actions.len();
        actions.into_iter().for_each(|action| drop(cluster.done(action)));
    }
}

fn add_nodes(cluster: &mut Cluster, nodes: std::ops::RangeInclusive<u32>) {
    nodes.for_each(|node| drop(cluster.done(Action::RegisterNode(register(node, 1)))));
}

fn raise_level(cluster: &mut Cluster) {
    cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: Level::GROWTH.number() }));
}

/// The fewest and the most slots of the profile on a disk.
fn slots(cluster: &Cluster, profile: &str) -> (u64, u64) {
    let map = cluster.state.map();
    let slots =
        map.disks().keys().map(|disk| map.profile_slots_on(map.profile_named(profile).unwrap().id(), *disk));
    (slots.clone().min().unwrap(), slots.max().unwrap())
}

/// After a growth from 6 to 290 disks, each disk has 100 slots again. No existing group changes.
#[test]
fn six_disks_become_290() {
    let (mut cluster, mut healer) = (Cluster::with_racks(3), Healer::new());
    raise_level(&mut cluster);
    let Action::CreateProfile(create) = cluster.profile("large") else { unreachable!() };
    cluster.done(Action::CreateProfile(wire::CreateProfile { slots_per_disk: 0, ..create }));
    let before = cluster.state.map().groups().clone();
    add_nodes(&mut cluster, 4..=100);
    assert_eq!(grow(&mut cluster, &mut healer, 0), 0);
    add_nodes(&mut cluster, 101..=145);
    assert_eq!(
        grow(&mut cluster, &mut healer, 9) + grow(&mut cluster, &mut healer, 18),
        0,
        "disks have come lately"
    );
    assert!(grow(&mut cluster, &mut healer, 19) > 0);
    let (fewest, most) = slots(&cluster, "large");
    assert!(fewest >= 99 && most <= 101, "{fewest} to {most} slots");
    let groups = cluster.state.map().groups();
    assert!(
        before.iter().all(|(id, group)| groups[id] == *group)
            && groups.values().all(|group| !group.below_policy)
    );
    cluster.verify();

    let version = cluster.state.map().version();
    cluster.done(Action::GrowProfile(wire::GrowProfile { profile: 4 }));
    assert_eq!(cluster.state.map().version(), version, "a repeated command adds nothing");
    add_nodes(&mut cluster, 146..=160);
    assert_eq!(
        grow(&mut cluster, &mut healer, 20) + grow(&mut cluster, &mut healer, 60),
        0,
        "a tenth more needs no groups"
    );
}

/// A profile from the first level grows after the upgrade, to the 3 slots with which it was created.
#[test]
fn an_old_profile_keeps_its_number_of_slots() {
    let (mut cluster, mut healer) = (Cluster::with_racks(3), Healer::new());
    add_nodes(&mut cluster, 4..=30);
    assert_eq!(grow(&mut cluster, &mut healer, 0) + grow(&mut cluster, &mut healer, 60), 0);
    cluster.refused(Action::GrowProfile(wire::GrowProfile { profile: 2 }), ErrorCode::UpgradeNeeded, "level");
    raise_level(&mut cluster);
    assert!(grow(&mut cluster, &mut healer, 61) > 0);
    let map = cluster.state.map();
    let profile = map.profile_named("rs-2-1").unwrap().id();
    assert_eq!(map.disks().keys().map(|disk| map.profile_slots_on(profile, *disk)).sum::<u64>(), 3 * 60);
}

/// Moves raise the estimate for a profile of the first level. A rebalance adds the groups that its plan has counted on.
#[test]
fn a_rebalance_adds_the_groups_of_its_plan() {
    let (mut cluster, mut healer) = (Cluster::with_racks(3), Healer::new());
    add_nodes(&mut cluster, 4..=4);
    raise_level(&mut cluster);
    grow(&mut cluster, &mut healer, 0);
    grow(&mut cluster, &mut healer, 60);
    for group in cluster.state.map().groups().clone().values() {
        for (slot, place) in group.indexed_slots().filter(|(_, place)| place.disk.0 <= 2).take(1) {
            let step = placement::Move { slot, from: place.disk, to: DiskId(place.disk.0 + 6) };
            cluster.done(Action::MoveSlot(crate::leader::round::move_slot(group, step)));
        }
    }
    let planned = cluster.state.with_growth(cluster.state.map()).groups().len();
    assert!(planned > cluster.state.map().groups().len());
    let (kind, command_id) = (wire::TaskKind::Rebalance.into(), cluster.command_id());
    cluster.done(Action::BeginTask(wire::BeginTask { kind, command_id, ..Default::default() }));
    grow(&mut cluster, &mut healer, 61);
    assert_eq!(cluster.state.map().groups().len(), planned);
}
