//! Laws that hold for every plan, whatever the hardware is.

use std::collections::{BTreeMap, BTreeSet};

use placement::{DiskSpace, FailureDomain, Health, Layout, Node, Profile, Tolerance, create_spread_groups};
use proto::GroupId;

use super::on_each_cluster;
use crate::common::*;

/// The room that `status` reports, parity included, and the tolerated failures.
fn standing(layout: &Layout<'_>, profile: &Profile) -> (f64, Tolerance) {
    let reserved = layout
        .reserve(profile)
        .map(|reserve| DiskSpace::new(layout.used_bytes(), reserve.counted_bytes()).room_bytes(95));
    let room = layout.capacity(profile).raw_bytes.min(reserved.unwrap_or(u64::MAX));
    (room as f64, layout.tolerance(profile).unwrap())
}

/// A rebalance ends within 3 % of the best fill, so the room is compared as a part of the whole size.
///
/// To fill a rack that has grown, a rebalance may give up a tolerance that the policy does not ask for. Its plan then warns.
#[test]
fn more_hardware_never_gives_less() {
    let limits = [
        ("gained room", -0.03, 9.0),
        ("lost tolerance", 0.0, 0.0),
        ("lost tolerance of the policy", 0.0, 0.0),
    ];
    on_each_cluster(&limits, |mut cluster, draws| {
        let of_policy = |tolerance: Tolerance, domain| match domain {
            FailureDomain::Disk => [tolerance.disks, 0],
            FailureDomain::Node => [tolerance.disks, tolerance.nodes.min(1)],
            _ => [tolerance.disks, tolerance.racks.min(1)],
        };
        cluster.rebalance();
        let size: f64 = cluster.map.disks().keys().map(|disk| cluster.size(*disk)).sum();
        let (room_before, before) = cluster.ask(|layout| standing(layout, &cluster.profile));
        cluster.add_node(draws);
        let [(room_at_once, at_once), (room_after, after)] = cluster.ask(|layout| {
            let at_once = standing(layout, &cluster.profile);
            layout.rebalance();
            [at_once, standing(layout, &cluster.profile)]
        });
        let domain = cluster.profile.failure_domain();
        vec![
            (room_at_once.min(room_after) - room_before) / size,
            f64::from(at_once.min_of(before) != before),
            f64::from(of_policy(after, domain) < of_policy(before, domain)),
        ]
    });
}

#[test]
fn a_node_that_is_away_changes_no_plan() {
    on_each_cluster(&[("differing plans", 0.0, 0.0)], |cluster, draws| {
        let leaving = cluster.part(draws);
        let plans = |layout: &mut Layout<'_>| {
            let present = standing(layout, &cluster.profile);
            (present, layout.clone().drain(&leaving), layout.rebalance())
        };
        let away = BTreeSet::from_iter(draws.pick(cluster.domains(FailureDomain::Node).into_values()));
        let mut map = cluster.map.clone();
        let node = &cluster.map.nodes()[&map.disks()[away.first().unwrap()].node];
        map.put_node(Node { health: draws.pick([Health::Suspect, Health::Down]), ..node.clone() });
        let fills = placement::Fills { away, ..cluster.fills() };
        vec![f64::from(cluster.ask_on(&fills.after_return(&map), &fills, plans) != cluster.ask(plans))]
    });
}

/// The judge fills the new groups of an empty cluster until it refuses. The recoded data is the first part of that.
#[test]
fn a_recoding_leaves_the_planned_room() {
    on_each_cluster(&[("room", 0.95, 1.05), ("bytes on disks", 0.99, 1.01)], |mut cluster, draws| {
        let old = cluster.profile.clone();
        let codes = [(2, 1), (4, 2), (6, 2), (8, 3), (8, 4)].into_iter();
        let (k, m) = draws.pick(codes.filter(|(k, m)| old.name().as_str() != format!("rs-{k}-{m}")));
        let new = profile(2, k, m, old.failure_domain());
        let first = GroupId(cluster.slot_bytes.len() as u32 + 1);
        let Ok(groups) = create_spread_groups(&cluster.map, &new, first.0, first) else { return Vec::new() };
        cluster.map.put_profile(new.clone()).unwrap();
        put_all(&mut cluster.map, &groups);
        let bytes = cluster.slot_bytes.values().sum::<u64>() * old.k() as u64;
        cluster.slot_bytes.extend(groups.iter().map(|group| (group.id, 0)));
        let (fits, room, used) = cluster.ask(|layout| {
            layout.release(&old, bytes);
            (layout.store(&new, bytes), layout.capacity(&new).writable_bytes, layout.used_bytes())
        });

        cluster.map.remove_profile(old.id());
        cluster.profile = new;
        cluster.slot_bytes = BTreeMap::from_iter(groups.iter().map(|group| (group.id, 0)));
        let [all, _] = cluster.fill_up();
        let left = all - bytes as f64;
        if left.abs() < all / 20.0 {
            // The difference of two nearly equal figures says little.
            return Vec::new();
        }
        assert_eq!(fits, left > 0.0);
        let stored = bytes as f64 * f64::from(k + m) / f64::from(k);
        if fits { vec![room as f64 / left, used as f64 / stored] } else { Vec::new() }
    });
}
