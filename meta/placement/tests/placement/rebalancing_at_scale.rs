//! A tenth of the largest cluster: 150 000 groups of twelve slots on 18 000 disks.

use std::collections::BTreeSet;
use std::time::Instant;

use placement::{
    ClusterMap, FailureDomain, Group, Layout, MoveLimits, PerDisk, Schedule, create_groups,
    create_spread_groups,
};
use proto::{DiskId, GroupId};

use crate::common::*;

const TWO: PerDisk = PerDisk { slots: 2, small_slots: 0, small_bytes: 0 };

/// Prints how long it took; nothing depends on it.
#[allow(clippy::disallowed_methods)]
fn timed<T>(what: &str, run: impl FnOnce() -> T) -> T {
    let begin = Instant::now();
    let result = run();
    eprintln!("{what}: {} ms", begin.elapsed().as_millis());
    result
}

/// Racks of 20 nodes of 18 disks.
fn cluster(racks: usize, sites: usize) -> ClusterMap {
    map(&even(racks, 20, 18), sites)
}

/// A whole rack joins 49: the planner keeps its promises, and prints how long it took.
#[test]
#[ignore = "takes a minute; prints what it measures"]
fn a_rack_joins() {
    let profile = profile(1, 8, 4, FailureDomain::Rack);
    let mut small = cluster(49, 1);
    small.put_profile(profile.clone()).unwrap();
    let groups = timed("create", || create_spread_groups(&small, &profile, 150_000, GroupId(1)).unwrap());
    drop(small);
    let mut map = cluster(50, 1);
    map.put_profile(profile).unwrap();
    put_all(&mut map, &groups);
    // Up to a hundredfold.
    let bytes = |group: GroupId| TB / 1000 * (1 + u64::from(group.0.wrapping_mul(2_654_435_761) >> 16) % 100);
    let fills = up_to(90);
    let ask = || Layout::new(&map, &fills, |group| bytes(group.id));
    let plan = timed("plan", || ask().rebalance());
    let total: u64 = groups.iter().map(|group| 12 * bytes(group.id)).sum();
    eprintln!(
        "{} moves, {} permille of the bytes; {} -> {}",
        plan.moves.len(),
        plan.bytes / (total / 1000),
        plan.before,
        plan.after
    );
    assert_eq!((plan.stuck, plan.after.outside), (None, 0));
    let is_free = |_: &Group| true;
    let next = timed("next moves", || {
        Schedule(plan.moves.clone())
            .next(&mut ask(), MoveLimits { moves: 64, per_disk: TWO, is_free: &is_free })
    });
    assert_eq!(next.len(), 64);
    let node: BTreeSet<DiskId> = (1..=18).map(DiskId).collect();
    let drain = timed("can a node leave", || ask().drain(&node));
    assert_eq!(drain.obstacle, None);
}

/// A rack joins one of three sites, each of which has as many slots of each group as it may: hardly any slot
/// may go where the space is.
#[test]
#[ignore = "takes a minute; prints what it measures"]
fn a_rack_joins_where_sites_bind() {
    let profile = profile(1, 8, 4, FailureDomain::Site);
    let mut small = cluster(48, 3);
    small.put_profile(profile.clone()).unwrap();
    let groups = create_spread_groups(&small, &profile, 150_000, GroupId(1)).unwrap();
    drop(small);
    let mut map = cluster(49, 3);
    map.put_profile(profile).unwrap();
    put_all(&mut map, &groups);
    let bytes = |_: GroupId| TB / 20;
    let fills = up_to(90);
    let ask = || Layout::new(&map, &fills, |group| bytes(group.id));
    let plan = timed("plan", || ask().rebalance());
    let is_free = |_: &Group| true;
    let next = timed("next moves", || {
        Schedule(plan.moves.clone())
            .next(&mut ask(), MoveLimits { moves: 64, per_disk: TWO, is_free: &is_free })
    });
    assert_eq!(next.len(), 64);
    eprintln!("{} moves; {} -> {}", plan.moves.len(), plan.before, plan.after);
    let stuck = plan.stuck.map(|stuck| stuck.why);
    assert!(stuck.is_none_or(|why| why == placement::StuckBy::FailureDomains), "{stuck:?}");
}

/// The most work that 3000 disks can have: three racks of a cluster from before level 4 become six, or get new nodes.
#[test]
#[ignore = "prints what it measures"]
fn three_thousand_disks() {
    for (k, m, racks_before, racks) in [(4, 2, 3, 6), (4, 2, 6, 6), (20, 4, 9, 10), (8, 4, 3, 3)] {
        let profile = profile(1, k, m, FailureDomain::Rack);
        let mut plan = even(racks, 252 / racks, 12);
        plan.iter_mut().flatten().step_by(5).flatten().for_each(|(size, _)| *size = 20 * TB);
        let mut before = plan[..racks_before].to_vec();
        before.last_mut().unwrap().truncate(200 / racks);
        let groups = create_groups(&map(&before, 1), &profile, 300_000 / (k + m), GroupId(1)).unwrap();
        let mut map = map(&plan, 1);
        map.put_profile(profile.clone()).unwrap();
        put_all(&mut map, &groups);
        let fills = up_to(90);
        let layout = || Layout::new(&map, &fills, |group| TB / 2000 * (60 + u64::from(group.id.0 % 20)));
        timed("capacity", || layout().capacity(&profile));
        let plan =
            timed(&format!("plan of {k}+{m}, from {racks_before} racks to {racks}"), || layout().rebalance());
        eprintln!("{} moves; {}", plan.moves.len(), plan.after);
        assert_eq!(plan.after.outside, 0);
    }
}
