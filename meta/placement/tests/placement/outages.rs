//! A loss, or an outage?

use std::collections::BTreeSet;

use placement::{AdminState, ClusterMap, Disk, Health, Node, disks_in_dark_racks};
use proto::{DiskId, NodeId};

use crate::common::{even, map, set_health, set_rack_health};

fn dark(map: &ClusterMap) -> Vec<u32> {
    disks_in_dark_racks(map, |_| true).into_iter().map(|disk| disk.0).collect()
}

/// A rack is dark once none of its disks is there, whoever is silent, disk or node; one node alone has died, and what is
/// not missed does not count.
#[test]
fn dark_racks() {
    let mut map = map(&even(4, 2, 2), 1);
    assert_eq!(dark(&map), []);
    map.put_node(Node { health: Health::Down, ..map.nodes()[&NodeId(3)].clone() });
    assert_eq!(dark(&map), [], "one of two nodes");
    set_health(&mut map, DiskId(7), Health::Down);
    assert_eq!(dark(&map), [], "a disk is there");
    set_health(&mut map, DiskId(8), Health::Suspect);
    assert_eq!(dark(&map), [], "it may be there");
    set_health(&mut map, DiskId(8), Health::Down);
    assert_eq!(dark(&map), [5, 6, 7, 8]);
    set_rack_health(&mut map, "s0", "r0", Health::Down);
    assert_eq!(dark(&map), [1, 2, 3, 4, 5, 6, 7, 8]);
    let missed = |missed: &[u32]| {
        let missed: BTreeSet<DiskId> = missed.iter().copied().map(DiskId).collect();
        disks_in_dark_racks(&map, |disk| missed.contains(&disk.id)).len()
    };
    assert_eq!([missed(&[5, 6]), missed(&[5, 7]), missed(&[1, 5])], [0, 2, 0]);
    map.put_disk(Disk { duty: AdminState::Retired, ..map.disks()[&DiskId(7)].clone() }).unwrap();
    map.put_disk(Disk { duty: AdminState::Retired, ..map.disks()[&DiskId(8)].clone() }).unwrap();
    assert_eq!(dark(&map), [1, 2, 3, 4]);
}

/// Each rack has one node, so no rack alone is an outage. A whole site is.
#[test]
fn dark_sites() {
    let mut map = map(&even(4, 1, 1), 2);
    set_health(&mut map, DiskId(1), Health::Down);
    set_health(&mut map, DiskId(2), Health::Down);
    assert_eq!(dark(&map), [], "one node at each site");
    set_health(&mut map, DiskId(3), Health::Down);
    assert_eq!(dark(&map), [1, 3]);
}

/// During a standstill, groups can be formed only from enough disks that serve and have room.
#[test]
fn groups_during_a_standstill() {
    let map = map(&even(6, 1, 1), 1);
    let profile = crate::common::profile(1, 4, 2, placement::FailureDomain::Rack);
    for (serving, full, expected) in [(6, 0, true), (6, 1, true), (6, 2, false), (5, 0, false)] {
        let [serving, full] = [serving, full].map(|count| (1..=count).map(DiskId).collect());
        let then = placement::StopCheck { map: &map, serving: &serving, full: &full };
        assert_eq!(then.can_form(&profile), expected, "{serving:?} serve, {full:?} are full");
    }
}
