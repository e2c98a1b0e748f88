//! New groups: their number, and their disks.

use std::collections::{BTreeMap, BTreeSet};

use proto::{DiskId, GroupId, NodeId};

use crate::check::check_disks;
use crate::domain::{DomainRef, FailureDomain};
use crate::group::Group;
use crate::hash::{Purpose, rank};
use crate::map::ClusterMap;
use crate::pool::{Pool, Rule};
use crate::profile::Profile;
use crate::reject::{NoLegalPlace, Rejected, Shortage};

/// Slots of one profile on an average disk. With this many, a dead disk is rebuilt by many others at once. With more slots there
/// would be too many distinct sets of disks, and `m + 1` failures in any one set lose data.
pub const SLOTS_PER_DISK: u32 = 100;

/// The number of groups of `profile` that gives the average disk `slots_per_disk` slots; at least 1. Disks that are down count,
/// too, since they will return.
pub fn groups_wanted(map: &ClusterMap, profile: &Profile, slots_per_disk: u32) -> u32 {
    let disks = map.disks().values().filter(|disk| disk.capacity_bytes > 0).count();
    let slots = u64::try_from(disks).unwrap_or(u64::MAX).saturating_mul(slots_per_disk.into());
    let groups = slots.div_ceil(u64::try_from(profile.slots()).unwrap_or(u64::MAX));
    u32::try_from(groups).unwrap_or(u32::MAX).max(1)
}

/// Forms `count` legal groups with the ids from `first_id` on, in epoch 1. The map is not changed.
///
/// # Errors
///
/// When the healthy disks cannot keep the policy, or the ids are used up. Then no group is formed.
pub fn create_groups(
    map: &ClusterMap,
    profile: &Profile,
    count: u32,
    first_id: GroupId,
) -> Result<Vec<Group>, NoLegalPlace> {
    check_hardware(map, profile)?;
    form(Pool::new(map, profile.id()), profile, count, first_id, legal_rule(profile))
}

/// Like [`create_groups`], and the groups spread over sites, racks and nodes as widely as their capacity allows.
///
/// # Errors
///
/// Those of [`create_groups`].
pub fn create_spread_groups(
    map: &ClusterMap,
    profile: &Profile,
    count: u32,
    first_id: GroupId,
) -> Result<Vec<Group>, NoLegalPlace> {
    check_hardware(map, profile)?;
    form(Pool::with_shares(map, profile), profile, count, first_id, legal_rule(profile))
}

/// Checks that the healthy disks can keep the policy of a profile.
///
/// # Errors
///
/// The missing domains or disks.
pub fn check_hardware(map: &ClusterMap, profile: &Profile) -> Result<(), NoLegalPlace> {
    shortage(map, profile, profile.failure_domain())
        .map_or(Ok(()), |shortage| Err(refuse(map, profile, shortage)))
}

/// Forms `count` substitute groups on the remaining disks when the failure domain cannot be kept. Their slots are on different
/// disks, on as many nodes as possible, and spread evenly over racks. The limit of `m` slots is kept for the outermost kind of
/// domain for which this is possible. The groups are flagged as below policy, unless the validator finds them legal.
///
/// # Errors
///
/// When there are fewer than `k + m` healthy disks, or the ids are used up.
pub fn create_substitutes(
    map: &ClusterMap,
    profile: &Profile,
    count: u32,
    first_id: GroupId,
) -> Result<Vec<Group>, NoLegalPlace> {
    let mut kind = profile.failure_domain();
    let policy = match shortage(map, profile, kind) {
        Some(_) => &profile.without_further_disks(),
        None => profile,
    };
    while shortage(map, policy, kind).is_some() {
        let Some(inner) = kind.inner() else {
            return Err(refuse(
                map,
                profile,
                Shortage::Disks { healthy: usable_disks(map, &BTreeSet::new()) },
            ));
        };
        kind = inner;
    }
    form(
        Pool::new(map, profile.id()),
        profile,
        count,
        first_id,
        Rule { domain: kind, even_racks: true, ..legal_rule(policy) },
    )
}

/// The rule of a group that keeps the policy.
pub(crate) fn legal_rule(profile: &Profile) -> Rule {
    Rule {
        domain: profile.failure_domain(),
        at_most: profile.domain_slots_max(),
        even_racks: false,
        beside: None,
    }
}

/// Assigns the disks to slots 0, 1, … by hash. Data slots are read more than parity slots, and without the hash the emptiest
/// disks would always get the data slots.
fn sort_slots(group: GroupId, disks: &mut [DiskId]) {
    disks.sort_by_key(|disk| (rank(Purpose::SlotOrder, group, disk.0), *disk));
}

fn form(
    mut pool: Pool<'_>,
    profile: &Profile,
    count: u32,
    first_id: GroupId,
    rule: Rule,
) -> Result<Vec<Group>, NoLegalPlace> {
    let ids_used_up = || NoLegalPlace::new(profile, Shortage::GroupIds, Rejected::default());
    let end = first_id.0.checked_add(count).ok_or_else(ids_used_up)?;
    let map = pool.map;
    (first_id.0..end)
        .map(|id| {
            let id = GroupId(id);
            let mut draft = pool.draft(id, &[], &[]);
            let picked = std::iter::from_fn(|| pool.pick(&mut draft, rule)).take(profile.slots());
            let mut disks: Vec<DiskId> = picked.collect();
            if disks.len() < profile.slots() {
                // The room was counted before, so this cannot happen.
                return Err(refuse(map, profile, Shortage::Room { slots: disks.len(), small: Vec::new() }));
            }
            sort_slots(id, &mut disks);
            let below_policy = check_disks(map, profile, &disks).is_err();
            Ok(Group::new(id, profile.id(), &disks, below_policy))
        })
        .collect()
}

fn refuse(map: &ClusterMap, profile: &Profile, shortage: Shortage) -> NoLegalPlace {
    NoLegalPlace::new(profile, shortage, Rejected::collect(map, profile, &[], &[]))
}

fn usable_disks(map: &ClusterMap, without: &BTreeSet<DiskId>) -> usize {
    map.nodes().keys().map(|node| usable_on(map, *node, without)).sum()
}

fn usable_on(map: &ClusterMap, node: NodeId, without: &BTreeSet<DiskId>) -> usize {
    let usable = map.node_use(node).map_or(0, |totals| totals.usable);
    if without.is_empty() || usable == 0 {
        return usable;
    }
    map.disks_of(node).filter(|disk| map.is_usable(disk) && !without.contains(&disk.id)).count()
}

fn shortage(map: &ClusterMap, profile: &Profile, kind: FailureDomain) -> Option<Shortage> {
    shortage_without(map, profile, kind, &BTreeSet::new())
}

/// The shortage for a group that keeps the profile's limit in each domain of `kind`, if the disks in `without` did not exist. A domain has
/// room for the lesser of that limit and its number of healthy disks. A group fits exactly when the sum of this room reaches `k + m`.
/// The order in which disks are chosen does not matter, since the remaining slots always fit.
pub(crate) fn shortage_without(
    map: &ClusterMap,
    profile: &Profile,
    kind: FailureDomain,
    without: &BTreeSet<DiskId>,
) -> Option<Shortage> {
    let healthy = usable_disks(map, without);
    if healthy < profile.slots() && (kind == FailureDomain::Disk || healthy == 0) {
        return Some(Shortage::Disks { healthy });
    }
    if kind == FailureDomain::Disk {
        return None;
    }
    let mut usable_in: BTreeMap<DomainRef<'_>, usize> = BTreeMap::new();
    for node in map.nodes().values() {
        let usable = usable_on(map, node.id, without);
        if usable > 0 {
            let domain = match kind {
                FailureDomain::Disk | FailureDomain::Node => DomainRef::Node(node.id),
                FailureDomain::Rack => DomainRef::Rack(&node.site, &node.rack),
                FailureDomain::Site => DomainRef::Site(&node.site),
            };
            *usable_in.entry(domain).or_default() += usable;
        }
    }
    let at_most = profile.domain_slots_max();
    let room: usize = usable_in.values().map(|usable| at_most.min(*usable)).sum();
    let needed = profile.slots().div_ceil(at_most);
    if room >= profile.slots() {
        None
    } else if usable_in.len() < needed {
        Some(Shortage::Domains { needed, healthy: usable_in.len() })
    } else {
        let small = usable_in.into_iter().filter(|(_, usable)| *usable < at_most);
        Some(Shortage::Room {
            slots: room,
            small: small.map(|(domain, usable)| (domain.to_domain(), usable)).collect(),
        })
    }
}
