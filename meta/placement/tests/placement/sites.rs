//! A profile that promises a site and further disks.

use placement::{
    ClusterMap, FailureDomain, Group, Health, Legalize, Profile, apply_move, check_hardware,
    create_spread_groups, create_substitutes, legalize, tolerance,
};
use proto::{DiskId, GroupId};

use crate::common::{even, map, profile, put_all, rebuilt, set_health};

fn promising(k: u32, m: u32, further_disks: u32) -> Profile {
    profile(1, k, m, FailureDomain::Site).with_further_disks(further_disks).unwrap()
}

/// The sites that a group tolerates, and the further disks.
fn tolerated(map: &ClusterMap, profile: &Profile, group: &Group) -> (u32, u32) {
    let tolerance = tolerance(map, profile, &group.slots, 0);
    (tolerance.sites, tolerance.further_disks)
}

/// The codes of the manual keep their promise, also if one site is far larger than the others.
#[test]
fn a_large_site_gets_no_more_slots() {
    for (k, m, sites, further_disks) in [(15, 9, 3, 1), (10, 14, 2, 2), (7, 5, 3, 1), (4, 6, 2, 1)] {
        let mut plan = even(2 * sites, 3, 4);
        plan[0] = even(1, 12, 4).remove(0);
        let map = map(&plan, sites);
        let profile = promising(k, m, further_disks);
        for group in create_spread_groups(&map, &profile, 50, GroupId(1)).unwrap() {
            assert_eq!(tolerated(&map, &profile, &group), (1, further_disks), "{k}+{m}: {group:?}");
        }
    }
}

#[test]
fn too_few_sites_are_named() {
    let error = check_hardware(&map(&even(6, 2, 4), 3), &promising(7, 5, 2)).unwrap_err().to_string();
    assert!(error.contains("at most 3 in one site"), "{error}");
}

/// While a site lacks disks, a substitute gives up the further disk before it gives up the site. Then it moves back.
#[test]
fn a_substitute_returns_to_the_limit() {
    let mut map = map(&even(3, 3, 2), 3);
    let profile = promising(7, 5, 1);
    map.put_profile(profile.clone()).unwrap();
    let away = [1, 2, 3].map(DiskId);
    away.iter().for_each(|disk| set_health(&mut map, *disk, Health::Down));
    let substitutes = create_substitutes(&map, &profile, 20, GroupId(1)).unwrap();
    put_all(&mut map, &substitutes);
    for group in &substitutes {
        assert_eq!((group.below_policy, tolerated(&map, &profile, group)), (true, (1, 0)), "{group:?}");
    }

    away.iter().for_each(|disk| set_health(&mut map, *disk, Health::Up));
    for mut group in substitutes {
        while let Legalize::Move(next) = legalize(&map, &group) {
            group = rebuilt(&apply_move(&map, &group, next.slot, next.to).unwrap());
        }
        assert_eq!((group.below_policy, tolerated(&map, &profile, &group)), (false, (1, 1)), "{group:?}");
    }
}
