//! The choice of groups for new extents.

use std::collections::BTreeSet;

use proto::{DiskId, GroupId, ProfileId};

use crate::group_set::GroupSet;
use crate::hash::{Purpose, hash};
use crate::map::ClusterMap;

/// Probes for each requested group, before the search continues in order.
const PROBES_PER_GROUP: usize = 8;

/// Groups and disks that a writer wants to avoid.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Avoid {
    /// Groups in which a write has just failed.
    pub groups: BTreeSet<GroupId>,
    /// Disks on which a write has just failed, or which are full.
    pub disks: BTreeSet<DiskId>,
}

/// Up to `limit` groups of the profile for a new extent, in order of preference. Every slot of such a group is on a disk that is
/// up, not given up and not in `avoid`. The order is: legal groups; legal groups with a slot on a disk that is being drained;
/// groups below policy, unless the profile refuses them.
///
/// `spread`, for example a random number, selects among the many groups. Equal input gives equal output.
///
/// The map keeps the writable groups of each profile as a set with access to its n-th member, so the search takes a few probes at
/// hashed places. If the probes find too few groups outside of `avoid`, the search continues in order. It then skips at most the
/// groups that are avoided, or have a slot on an avoided disk.
pub fn pick_for_write(
    map: &ClusterMap,
    profile: ProfileId,
    avoid: &Avoid,
    limit: usize,
    spread: u64,
) -> Vec<GroupId> {
    let Some(writable) = map.writable(profile) else { return Vec::new() };
    let refuses = map.profiles().get(&profile).is_none_or(|profile| profile.refuse_below_policy());
    let mut picked = Vec::new();
    let below = (!refuses).then_some(&writable.below);
    let sets = [Some(&writable.legal), Some(&writable.leaving), below];
    for set in sets.into_iter().flatten() {
        search(map, set, avoid, limit, spread, &mut picked);
    }
    picked
}

fn search(
    map: &ClusterMap,
    set: &GroupSet,
    avoid: &Avoid,
    limit: usize,
    spread: u64,
    picked: &mut Vec<GroupId>,
) {
    let Ok(members) = u64::try_from(set.len()) else { return };
    if members == 0 || picked.len() >= limit {
        return;
    }
    let wanted = limit.saturating_sub(picked.len()).min(set.len());
    let mut probes = (0..).map_while(|probe| {
        let place = hash(Purpose::Write, spread, probe) % members;
        set.nth(usize::try_from(place).unwrap_or_default())
    });
    let mut start = None;
    for group in probes.by_ref().take(wanted.saturating_mul(PROBES_PER_GROUP)) {
        start.get_or_insert(group);
        offer(map, avoid, group, picked);
        if picked.len() >= limit {
            return;
        }
    }
    let Some(start) = start else { return };
    let before = set.from(GroupId(0)).take_while(|group| *group < start);
    for group in set.from(start).chain(before) {
        offer(map, avoid, group, picked);
        if picked.len() >= limit {
            return;
        }
    }
}

fn offer(map: &ClusterMap, avoid: &Avoid, group: GroupId, picked: &mut Vec<GroupId>) {
    let good = |group: &crate::Group| group.slots.iter().all(|slot| !avoid.disks.contains(&slot.disk));
    if !avoid.groups.contains(&group)
        && !picked.contains(&group)
        && map.groups().get(&group).is_some_and(good)
    {
        picked.push(group);
    }
}
