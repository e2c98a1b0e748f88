//! The planners on 200 drawn clusters with uneven disks, nodes and racks.
// The judge computes with floats.
#![allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, clippy::cast_possible_wrap)]

mod cluster;
mod laws;

use std::collections::BTreeMap;

use placement::{
    CannotLeave, Cause, Domain, FailureDomain, Health, Layout, apply_move, create_groups,
    create_spread_groups, tolerance,
};
use proto::{DiskId, GroupId};

use crate::common::*;
use cluster::{Cluster, Draws};

/// Judges each cluster. Prints the range of each named ratio, and fails if a ratio is outside its limits.
fn on_each_cluster(limits: &[(&str, f64, f64)], judge: impl Fn(Cluster, &mut Draws) -> Vec<f64>) {
    let mut ratios = vec![Vec::new(); limits.len()];
    for seed in 0..200 {
        eprintln!("seed {seed}");
        let mut draws = Draws::new(seed);
        let found = judge(Cluster::draw(&mut draws), &mut draws);
        ratios.iter_mut().zip(found).for_each(|(all, ratio)| all.push((ratio, seed)));
    }
    for ((name, low, high), all) in limits.iter().zip(&mut ratios) {
        assert!(all.len() >= 50, "{name}: only {} clusters were judged", all.len());
        all.sort_by(|left, right| left.0.total_cmp(&right.0));
        eprintln!("{name}: {:.3} to {:.3} on {} clusters", all[0].0, all[all.len() - 1].0, all.len());
        all.retain(|(ratio, _)| !(low..=high).contains(&ratio));
    }
    assert!(ratios.iter().all(Vec::is_empty), "ratios and seeds outside the limits: {ratios:.3?}");
}

#[test]
fn the_promised_space_can_be_written() {
    on_each_cluster(&[("with all shards", 0.95, 1.02), ("until the refusal", 0.95, 1.02)], |cluster, _| {
        let promised = cluster.ask(|layout| layout.capacity(&cluster.profile));
        let [whole, all] = cluster.fill_up();
        vec![
            promised.writable_bytes as f64 / whole,
            (promised.writable_bytes + promised.degraded_bytes) as f64 / all,
        ]
    });
}

/// A gain below a thousandth of the space is finer than the judge's extents. The promise must then be that small, too.
#[test]
fn new_nodes_bring_the_promised_gain() {
    on_each_cluster(&[("gain", 0.9, 1.02)], |mut cluster, draws| {
        let promise_and_truth = |mut cluster: Cluster| {
            let (plan, promised) =
                cluster.ask(|layout| (layout.rebalance(), layout.capacity(&cluster.profile)));
            cluster.carry_out(&plan.moves);
            (promised.writable_bytes as f64, cluster.fill_up()[0])
        };
        let before = promise_and_truth(cluster.clone());
        (0..draws.between(1, 2)).for_each(|_| cluster.add_node(draws));
        let after = promise_and_truth(cluster);
        let promised = after.0 - before.0;
        let gained = after.1 - before.1;
        if promised.max(gained) < before.1 / 1000.0 { Vec::new() } else { vec![promised / gained] }
    });
}

#[test]
fn a_rebalance_ends_near_the_best() {
    let limits =
        [("distance above the best", 0.0, 1.0), ("peak above the plan", 0.0, 1.0), ("moved bytes", 0.0, 1.2)];
    on_each_cluster(&limits, |mut cluster, _| {
        let best = cluster.best();
        let needed = bytes_to_move(&cluster, &best);
        let before = cluster.used();
        let (moved, peaks) = cluster.rebalance();
        assert_eq!(cluster.ask(|layout| layout.rebalance().moves), []);
        let after = cluster.used();
        let slot = *cluster.slot_bytes.values().max().unwrap() as f64;
        let worst = |of: &dyn Fn(&DiskId) -> f64| best.keys().map(of).fold(0.0, f64::max);
        vec![
            worst(&|disk| (after[disk] as f64 - best[disk]) / slot.max(0.03 * cluster.size(*disk))),
            worst(&|disk| {
                (peaks[disk] - before[disk].max(after[disk])) as f64 / (slot + 0.005 * cluster.size(*disk))
            }),
            moved as f64 / needed,
        ]
    });
}

/// A lower bound on the bytes that take a cluster to the best distribution with the widest spread. A disk has to lose its excess.
/// A domain has to lose the slots of each group above its share, and as many bytes as it gains for the groups below that share.
/// If these shares let too few slots leave a node, the remaining excess of its disks has to move inside the node.
fn bytes_to_move(cluster: &Cluster, best: &BTreeMap<DiskId, f64>) -> f64 {
    let used = cluster.used();
    let excess = |disk: &DiskId| used[disk] as f64 - best[disk];
    let all_groups = cluster.slot_bytes.values().sum::<u64>() as f64;
    // The bytes that leave the disks of each part, and those of them that stay inside the part.
    let mut parts = BTreeMap::from_iter(best.keys().map(|disk| (*disk, [excess(disk).max(0.0), 0.0])));
    for disks in [FailureDomain::Node, FailureDomain::Rack]
        .into_iter()
        .flat_map(|kind| cluster.domains(kind).into_values())
    {
        let share = disks.iter().map(|disk| best[disk]).sum::<f64>() / all_groups;
        let net: f64 = disks.iter().map(excess).sum();
        // The bytes that leave the domain if all groups above this number of slots go down to it, and if all below it go up.
        let outflow = |bound: f64| {
            let groups = cluster.map.groups().values().zip(cluster.slot_bytes.values());
            groups.fold([0.0, net], |[down, up], (group, bytes)| {
                let above = (group.disks().filter(|disk| disks.contains(disk)).count() as f64 - bound)
                    * *bytes as f64;
                [down + above.max(0.0), up - above.min(0.0)]
            })
        };
        let [down_to_max, up_to_max] = outflow((share - 0.001).ceil());
        let [down_to_min, up_to_min] = outflow((share + 0.001).floor());
        let inner = Vec::from_iter(disks.iter().filter_map(|disk| parts.remove(disk)));
        let [leaving, staying] = [0, 1].map(|at| inner.iter().map(|part| part[at]).sum::<f64>());
        let leaving = leaving.max(staying + down_to_max.max(up_to_min));
        parts.insert(disks[0], [leaving, (leaving - down_to_min.min(up_to_max)).max(0.0)]);
    }
    parts.values().map(|[leaving, _]| leaving).sum()
}

#[test]
fn a_drain_keeps_to_its_plan() {
    on_each_cluster(
        &[("fullest disk above the plan", -0.001, 0.001), ("fullest disk", 0.0, 0.9001)],
        |mut cluster, draws| {
            let part = cluster.part(draws);
            let Some(permille) = cluster.drain(&part, Health::Up) else { return Vec::new() };
            assert!(part.iter().all(|disk| cluster.map.groups_on(*disk).next().is_none()));
            vec![cluster.fullest() - f64::from(permille) / 1000.0, cluster.fullest()]
        },
    );
}

/// New groups need no rebalance to be well spread, and fill the disks about as evenly as the policy allows.
#[test]
fn new_groups_are_well_spread() {
    on_each_cluster(
        &[("crowded groups", 0.0, 0.0), ("space against a rebalanced cluster", 0.95, 1.05)],
        |cluster, _| {
            let Cluster { mut map, profile, slot_bytes, .. } = cluster;
            map.remove_profile(profile.id());
            map.put_profile(profile.clone()).unwrap();
            let groups = create_spread_groups(&map, &profile, slot_bytes.len() as u32, GroupId(1)).unwrap();
            put_all(&mut map, &groups);
            let fills = up_to(90);
            let mut layout = Layout::new(&map, &fills, |_| 0);
            let crowded = layout.spread().crowded as f64;
            let space = layout.capacity(&profile).writable_bytes as f64;
            layout.rebalance();
            vec![crowded, space / layout.capacity(&profile).writable_bytes as f64]
        },
    );
}

/// The rehearsed cluster has 290 disks in six racks. New groups, and old ones after a rebalance, tolerate a rack and a disk.
#[test]
fn six_racks_tolerate_a_rack_and_a_disk() {
    let mut plan = even(6, 4, 12);
    plan[..2].iter_mut().for_each(|rack| rack[0].push((12 * TB, Health::Up)));
    let profile = profile(1, 4, 2, FailureDomain::Rack);
    for (is_old, create) in [true, false].into_iter().zip([create_groups, create_spread_groups]) {
        let mut map = map(&plan, 1);
        map.put_profile(profile.clone()).unwrap();
        let groups = create(&map, &profile, 4800, GroupId(1)).unwrap();
        put_all(&mut map, &groups);
        let fills = up_to(90);
        let mut layout = Layout::new(&map, &fills, |_| TB / 12);
        assert_eq!(layout.spread().without_spare > 0, is_old);
        let moves = if is_old { layout.rebalance().moves } else { Vec::new() };
        assert_eq!((layout.spread().without_spare, layout.capacity(&profile).limit), (0, None));
        assert_eq!(layout.reserve(&profile).unwrap().size_bytes.div_ceil(TB * 1001 / 1000), 2890);
        for planned in moves {
            let after = apply_move(&map, &map.groups()[&planned.group], planned.step.slot, planned.step.to);
            map.put_group(rebuilt(&after.unwrap())).unwrap();
        }
        for rack in 0..6 {
            let mut map = map.clone();
            set_rack_health(&mut map, "s0", &format!("r{rack}"), Health::Down);
            assert!(map.groups().values().all(|group| tolerance(&map, &profile, &group.slots, 0).disks == 1));
        }
    }
}

/// The unused ends of segments change with each move. They lower the promised space, and leave the spread alone.
#[test]
fn unused_ends_of_segments_move_nothing() {
    let profile = profile(1, 4, 2, FailureDomain::Rack);
    let mut map = map(&even(6, 1, 2), 1);
    map.put_profile(profile.clone()).unwrap();
    let groups = create_spread_groups(&map, &profile, 100, GroupId(1)).unwrap();
    put_all(&mut map, &groups);
    let [plain, with_ends] = [0, TB / 8].map(|step| {
        let mut fills = up_to(90);
        for disk in map.disks().values() {
            let ends = step * u64::from(disk.id.0);
            let report = proto::wire::DiskReport {
                capacity_bytes: disk.capacity_bytes,
                usable_bytes: Some(10 * TB - ends),
                unused_end_bytes: ends,
                ..Default::default()
            };
            fills.disks.insert(disk.id, placement::DiskSpace::of(&report, 100));
        }
        let mut layout = Layout::new(&map, &fills, |_| TB / 10);
        (layout.capacity(&profile).writable_bytes, layout.rebalance().moves)
    });
    assert!(with_ends.0 < plain.0);
    assert_eq!(with_ends.1, plain.1);
}

/// Each of three racks holds a third of each stripe. So the smallest one is the limit, and no rack can be rebuilt.
#[test]
fn the_smallest_of_three_racks_is_the_limit() {
    let profile = profile(1, 4, 2, FailureDomain::Rack);
    let mut map = map(&[even(2, 4, 2), even(1, 1, 2)].concat(), 1);
    map.put_profile(profile.clone()).unwrap();
    let groups = create_spread_groups(&map, &profile, 300, GroupId(1)).unwrap();
    put_all(&mut map, &groups);
    let fills = up_to(90);
    let layout = Layout::new(&map, &fills, |_| 0);
    let capacity = layout.capacity(&profile);
    assert_eq!((capacity.writable_bytes, capacity.degraded_bytes), (48 * TB / 100 * 97, 0));
    assert_eq!(capacity.limit.as_ref().map(Domain::to_string).as_deref(), Some("rack s0/r2"));
    assert_eq!(layout.reserve(&profile), None);
}

/// A profile gets the failure domain rack. Two small racks then have to take two thirds of its data.
#[test]
fn a_larger_domain_needs_room() {
    let by_node = profile(1, 4, 2, FailureDomain::Node);
    let groups = create_spread_groups(&map(&even(1, 6, 2), 1), &by_node, 100, GroupId(1)).unwrap();
    let mut map = map(&[even(1, 6, 2), even(2, 1, 2)].concat(), 1);
    map.put_profile(by_node.clone()).unwrap();
    put_all(&mut map, &groups);
    map.put_profile(by_node.with_failure_domain(FailureDomain::Rack)).unwrap();
    let fills = up_to(90);
    let obstacle = |slot_bytes| Layout::new(&map, &fills, |_| slot_bytes).legalize(|_| true).obstacle;
    assert_eq!(obstacle(TB / 10), None);
    let no_room = CannotLeave::NoRoom { bytes: 80 * TB, missing: 368 * TB / 10, full_percent: 90 };
    assert_eq!(obstacle(TB / 5), Some(no_room));
}

/// An empty node gets no more of a dead disk's slots than any other node.
#[test]
fn repairs_do_not_queue_at_empty_disks() {
    let profile = profile(1, 4, 2, FailureDomain::Rack);
    let groups = create_spread_groups(&map(&even(6, 2, 4), 1), &profile, 800, GroupId(1)).unwrap();
    let mut map = map(&[even(6, 2, 4), even(1, 1, 4)].concat(), 1);
    map.put_profile(profile).unwrap();
    put_all(&mut map, &groups);
    set_health(&mut map, DiskId(1), Health::Down);
    let fills = up_to(90);
    let mut layout = Layout::new(&map, &fills, |_| TB / 12);
    let mut queues = BTreeMap::<DiskId, usize>::new();
    for group in map.groups_on(DiskId(1)) {
        let step =
            layout.relocate(group.id, group.slot_on(DiskId(1)).unwrap().0, &[], Cause::Repair).unwrap();
        *queues.entry(step.to).or_default() += 1;
    }
    assert!(queues.len() == 51 && queues.values().all(|slots| *slots <= 3), "{queues:?}");
}
