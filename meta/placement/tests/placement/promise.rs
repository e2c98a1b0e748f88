use std::collections::BTreeSet;

use placement::{
    Domain, FailureDomain, Health, Slot, SlotState, Tolerance, create_groups, create_substitutes, tolerance,
    tolerance_of_written,
};
use proptest::prelude::*;
use proto::{DiskId, Epoch, GroupId};

use crate::common::*;

/// The largest `n` such that every set of `n` of the domains can be lost: tries all subsets.
fn brute_force(k: usize, shards: &[Domain]) -> u32 {
    let domains: Vec<&Domain> = shards.iter().collect::<BTreeSet<_>>().into_iter().collect();
    let mut best = u32::try_from(domains.len()).unwrap();
    for lost in 0u32..1 << domains.len() {
        let gone =
            |domain: &Domain| domains.iter().position(|d| *d == domain).is_some_and(|at| lost >> at & 1 == 1);
        if shards.iter().filter(|shard| !gone(shard)).count() < k {
            best = best.min(lost.count_ones().saturating_sub(1));
        }
    }
    best
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    /// As a search over all subsets of domains finds, for groups with lost, missing and moving slots.
    #[test]
    fn as_brute_force_finds(
        plan in any_plan(), sites in 1..=4usize, profile in any_profile(), missing in 0..64u32,
        states in prop::collection::vec((0..6u8, 1..=3u64, any_health()), 10),
    ) {
        let healthy: Vec<Vec<Vec<DiskPlan>>> =
            plan.iter().map(|r| r.iter().map(|n| n.iter().map(|d| (d.0.max(1), Health::Up)).collect()).collect()).collect();
        let mut map = map(&healthy, sites);
        let Ok(groups) = create_substitutes(&map, &profile, 1, GroupId(3)) else { return Ok(()) };
        map.put_profile(profile.clone()).unwrap();
        let mut group = groups[0].clone();
        let used: BTreeSet<DiskId> = group.disks().collect();
        let mut spare: Vec<DiskId> = map.disks().keys().copied().filter(|d| !used.contains(d)).collect();
        for (slot, (state, since, health)) in group.slots.iter_mut().zip(&states) {
            slot.since_epoch = Epoch(*since);
            set_health(&mut map, slot.disk, *health);
            match state {
                0 => slot.state = SlotState::Rebuilding { source: None },
                1 if !spare.is_empty() => slot.state = SlotState::Rebuilding { source: spare.pop() },
                _ => {}
            }
        }
        // The disks with the shards of an extent, for each epoch in which it may have been written.
        let ages = [0, 1, 2, 3].map(|written| {
            let slots = group.slots.iter().enumerate().filter(|(place, _)| missing >> place & 1 == 0);
            let disks = slots.filter_map(|(_, slot)| match slot.state {
                SlotState::Rebuilding { source } if Epoch(written) < slot.since_epoch => source,
                _ => Some(slot.disk),
            });
            Vec::from_iter(disks.filter(|disk| map.disk_health(*disk) != Health::Down))
        });
        let found = tolerance(&map, &profile, &group.slots, missing);
        let domains = |kind, disks: &[DiskId]| Vec::from_iter(disks.iter().map(|d| domain_of(&map, kind, *d)));
        let of = |kind| ages.iter().map(|disks| brute_force(profile.k(), &domains(kind, disks))).min().unwrap();
        prop_assert_eq!(found.readable, ages.iter().all(|disks| disks.len() >= profile.k()));
        if found.readable {
            prop_assert_eq!(found.disks, of(FailureDomain::Disk));
            prop_assert_eq!(found.nodes, of(FailureDomain::Node));
            prop_assert_eq!(found.racks, of(FailureDomain::Rack));
            prop_assert_eq!(found.sites, of(FailureDomain::Site));
            let left_without = |disks: &[DiskId], lost: &Domain| domains(FailureDomain::Site, disks).iter().filter(|site| *site != lost).count();
            let fewest = ages.iter().flat_map(|disks| Vec::from_iter(domains(FailureDomain::Site, disks).iter().map(|site| left_without(disks, site)))).min();
            prop_assert_eq!(found.further_disks as usize, fewest.unwrap().saturating_sub(profile.k()));
            prop_assert!(found.disks >= found.nodes && found.nodes >= found.racks);
        } else {
            prop_assert_eq!(found, Tolerance { disks: 0, nodes: 0, racks: 0, sites: 0, further_disks: 0, readable: false });
        }
    }
}

/// The promise of D1: a legal group tolerates the loss of any one domain of the profile's kind.
#[test]
fn a_legal_group_tolerates_the_loss_of_a_domain() {
    let mut map = map(&even(3, 4, 1), 1);
    let rs = profile(1, 4, 2, FailureDomain::Rack);
    map.put_profile(rs.clone()).unwrap();
    for group in create_groups(&map, &rs, 50, GroupId(1)).unwrap() {
        let now = tolerance(&map, &rs, &group.slots, 0);
        assert_eq!(
            now,
            Tolerance { disks: 2, nodes: 2, racks: 1, sites: 0, further_disks: 0, readable: true }
        );
    }
}

/// What was written since a slot moved counts on its new disk; what is older, at the source.
#[test]
fn the_epoch_of_writing_counts() {
    let map = map(&even(1, 4, 1), 1);
    let code = profile(1, 2, 1, FailureDomain::Node);
    let slot = |disk, state, since| Slot { disk: DiskId(disk), state, since_epoch: Epoch(since), task: None };
    let slots = [
        slot(1, SlotState::Whole, 1),
        slot(2, SlotState::Whole, 1),
        slot(3, SlotState::Rebuilding { source: None }, 5),
    ];
    assert_eq!(tolerance(&map, &code, &slots, 0).disks, 0);
    assert_eq!(tolerance_of_written(&map, &code, &slots, 0, Epoch(4)).disks, 0);
    assert_eq!(tolerance_of_written(&map, &code, &slots, 0, Epoch(5)).disks, 1);
    assert_eq!(tolerance_of_written(&map, &code, &slots, 0b100, Epoch(5)).disks, 0);
    assert!(!tolerance(&map, &code, &slots, 0b001).readable);
    let lost = Tolerance { readable: false, ..Tolerance::UNLIMITED };
    assert_eq!((lost.min_of(Tolerance::UNLIMITED), Tolerance::UNLIMITED.min_of(lost)), (lost, lost));
    let both = tolerance(&map, &code, &slots, 0).min_of(Tolerance::UNLIMITED);
    assert_eq!(both, tolerance(&map, &code, &slots, 0));
}
