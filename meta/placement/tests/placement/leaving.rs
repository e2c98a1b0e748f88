//! Whether disks can be emptied is known before.

use std::collections::BTreeSet;

use placement::{
    AdminState, CannotLeave, ClusterMap, Disk, DrainPlan, FailureDomain, Health, Layout, Shortage,
    apply_move, create_groups, relocate, slot_rebuilt,
};
use proptest::prelude::*;
use proto::{DiskId, ErrorCode, Failure, GroupId, SlotIndex};

use crate::common::*;

fn ids(disks: impl IntoIterator<Item = u32>) -> BTreeSet<DiskId> {
    disks.into_iter().map(DiskId).collect()
}

/// Plans to empty `disks` after `others`. Returns the plan, and the permille of the fullest disk.
fn can_leave(
    map: &ClusterMap,
    disks: &BTreeSet<DiskId>,
    others: &BTreeSet<DiskId>,
    slot_bytes: u64,
    percent: u32,
) -> Result<(DrainPlan, u32), CannotLeave> {
    let fills = up_to(percent);
    let mut layout = Layout::new(map, &fills, |_| slot_bytes);
    layout.close(disks.iter().copied());
    layout.drain(&(others - disks));
    let plan = layout.drain(disks);
    plan.obstacle.clone().map_or(Ok((plan, layout.fullest().map_or(0, |fill| fill.permille))), Err)
}

proptest! {
    /// A yes is kept: once the disks drain, each slot in turn is relocated, and the disks are empty. A no for
    /// the policy is one, too: some slot finds no place.
    #[test]
    fn what_it_says_is_so(plan in any_plan(), profile in any_profile(), picks in prop::collection::btree_set(1..20u32, 1..5)) {
        let mut map = map(&plan, 1);
        map.put_profile(profile.clone()).unwrap();
        let Ok(groups) = create_groups(&map, &profile, 12, GroupId(1)) else { return Ok(()) };
        put_all(&mut map, &groups);
        let disks: BTreeSet<DiskId> = ids(picks).into_iter().filter(|disk| map.disks().contains_key(disk)).collect();
        let slots: u64 = disks.iter().map(|disk| map.slots_on(*disk)).sum();
        let said = can_leave(&map, &disks, &BTreeSet::new(), 1, 100);
        for disk in &disks {
            let row = map.disks()[disk].clone();
            map.put_disk(Disk { duty: AdminState::Draining, ..row }).unwrap();
        }
        let mut moved = 0;
        let mut refused = false;
        for disk in &disks {
            for group in map.groups_on(*disk).map(|group| group.id).collect::<Vec<_>>() {
                let group = map.groups()[&group].clone();
                let place = group.slots.iter().position(|slot| slot.disk == *disk).unwrap();
                let slot = SlotIndex(u8::try_from(place).unwrap());
                let Ok(step) = relocate(&map, &group, slot) else { refused = true; continue };
                let after = apply_move(&map, &group, slot, step.to).unwrap();
                map.put_group(slot_rebuilt(&after, slot).unwrap()).unwrap();
                moved += 1;
            }
        }
        match said {
            Ok((plan, _)) => {
                prop_assert!(!refused);
                prop_assert_eq!((plan.slots, plan.bytes, moved), (slots, slots, slots));
            }
            Err(error) => prop_assert!(refused, "{}", error),
        }
    }
}

/// Without a rack there is no place for six slots, two in each; the answer names the rack.
#[test]
fn a_domain_is_missing() {
    let profile = profile(1, 4, 2, FailureDomain::Rack);
    let mut map = map(&even(3, 2, 2), 1);
    map.put_profile(profile.clone()).unwrap();
    let groups = create_groups(&map, &profile, 60, GroupId(1)).unwrap();
    put_all(&mut map, &groups);
    let error = can_leave(&map, &ids(1..=4), &BTreeSet::new(), 1, 90).unwrap_err();
    let CannotLeave::NoLegalPlace(refused) = &error else { panic!("{error}") };
    assert_eq!(refused.shortage, Shortage::Domains { needed: 3, healthy: 2 });
    assert!(error.to_string().contains("add 1 rack"), "{error}");
    assert_eq!(Failure::from(error).code, ErrorCode::NoLegalPlace);
    // One node of the rack may go, the other taking its slots.
    let (plan, _) = can_leave(&map, &ids(1..=2), &BTreeSet::new(), 1, 90).unwrap();
    assert_eq!((plan.slots, plan.bytes), (60, 60));
}

/// What the others have no space for is named in bytes; with that much more it goes.
#[test]
fn space_is_missing() {
    let profile = profile(1, 2, 1, FailureDomain::Node);
    let mut map = map(&even(1, 4, 1), 1);
    map.put_profile(profile.clone()).unwrap();
    let groups = create_groups(&map, &profile, 40, GroupId(1)).unwrap();
    put_all(&mut map, &groups);
    let slots = map.slots_on(DiskId(1));
    let error = can_leave(&map, &ids([1]), &BTreeSet::new(), TB / 4, 70).unwrap_err();
    let CannotLeave::NoRoom { bytes, missing, full_percent: 70 } = error else { panic!("{error}") };
    assert_eq!(bytes, slots * TB / 4);
    // Three disks of 12 TB up to 8.4 TB, in quarters of a TB, hold 99 slots; there are 120.
    assert_eq!(missing, 21 * TB / 4);
    assert!(error.to_string().contains("add disks"), "{error}");
    let (plan, fullest) = can_leave(&map, &ids([1]), &BTreeSet::new(), TB / 4, 85).unwrap();
    assert_eq!(plan.bytes, bytes);
    assert!((830..=850).contains(&fullest), "{fullest:?}");
}

/// A draining disk that is asked again, and one that has nothing.
#[test]
fn nothing_to_move() {
    let map = map(&even(1, 4, 1), 1);
    let (plan, _) = can_leave(&map, &ids([1, 99]), &BTreeSet::new(), 1, 90).unwrap();
    assert_eq!((plan.slots, plan.bytes), (0, 0));
}

/// What is left already takes its place first: either of two disks may go, and not both at once.
#[test]
fn others_leave_too() {
    let profile = profile(1, 2, 1, FailureDomain::Node);
    let mut map = map(&even(1, 5, 1), 1);
    map.put_profile(profile.clone()).unwrap();
    let groups = create_groups(&map, &profile, 50, GroupId(1)).unwrap();
    put_all(&mut map, &groups);
    let asked = |disk: u32, others: &[u32], percent| {
        can_leave(&map, &ids([disk]), &ids(others.iter().copied()), TB / 4, percent)
    };
    // 150 slots of a quarter of a TB: four disks of 12 TB are filled to 78 %, three would be to 104 %.
    let alone = [1, 2].map(|disk| asked(disk, &[], 90).unwrap().0);
    let error = asked(2, &[1], 90).unwrap_err();
    let CannotLeave::NoRoom { bytes, missing, .. } = error else { panic!("{error}") };
    assert_eq!(bytes, alone[1].bytes, "only what is asked for counts");
    assert!(missing > 0 && missing <= bytes, "{missing} of {bytes}");
    let (both, fullest) = asked(2, &[1, 2], 110).unwrap();
    assert_eq!((both.slots, both.bytes), (alone[1].slots, alone[1].bytes));
    assert!(fullest > 1000, "{both:?}");
}

/// What is left already and finds no place, here the only disk of a rack, is in nobody's way.
#[test]
fn who_cannot_leave_takes_no_place() {
    let profile = profile(1, 2, 1, FailureDomain::Rack);
    let rack = |disks| vec![vec![(12 * TB, Health::Up); disks]];
    let mut map = map(&vec![rack(1), rack(2), rack(2)], 1);
    map.put_profile(profile.clone()).unwrap();
    let groups = create_groups(&map, &profile, 10, GroupId(1)).unwrap();
    put_all(&mut map, &groups);
    let asked =
        |disk: u32, others: &[u32]| can_leave(&map, &ids([disk]), &ids(others.iter().copied()), 1, 90);
    assert!(matches!(asked(1, &[]), Err(CannotLeave::NoLegalPlace(_))));
    assert_eq!(asked(2, &[1]).unwrap().0.slots, map.slots_on(DiskId(2)));
}
