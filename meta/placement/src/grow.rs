//! The number of groups that a profile lacks after disks were added.

use std::collections::BTreeSet;

use proto::Epoch;

use crate::create::SLOTS_PER_DISK;
use crate::map::ClusterMap;
use crate::profile::Profile;

/// The groups that a profile has, and those that it should have with the disks that can take slots now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Growth {
    /// Existing groups.
    pub groups: u64,
    /// The groups that give the average disk the profile's number of slots.
    pub wanted: u64,
}

impl Growth {
    /// Visits all disks.
    pub fn of(map: &ClusterMap, profile: &Profile) -> Self {
        let slots: u64 = map.disks().keys().map(|disk| map.profile_slots_on(profile.id(), *disk)).sum();
        let disks = map.disks().values().filter(|disk| map.is_usable(disk)).count() as u64;
        let per_disk = profile.slots_per_disk().map_or_else(|| first_slots_per_disk(map, profile), u64::from);
        let per_group = profile.slots() as u64;
        Self { groups: slots / per_group, wanted: disks.saturating_mul(per_disk).div_ceil(per_group) }
    }

    /// The groups that are missing.
    pub fn lacking(self) -> u64 {
        self.wanted.saturating_sub(self.groups)
    }

    /// Whether more than a quarter of the groups is missing. A rebalance alone copes with less.
    pub fn is_due(self) -> bool {
        self.lacking() > self.wanted / 4
    }
}

/// Estimates the number of slots with which a profile was created, for a profile that does not say it.
///
/// The first groups of a profile have consecutive ids, and their slots that never moved are on the disks of that time. When few
/// of these are left, the estimate is too high, so it is at most the default.
fn first_slots_per_disk(map: &ClusterMap, profile: &Profile) -> u64 {
    let groups = map.groups().values().skip_while(|group| group.profile != profile.id());
    let slots = groups.take_while(|group| group.profile == profile.id()).flat_map(|group| &group.slots);
    let unmoved = slots.clone().filter(|slot| slot.since_epoch == Epoch(1));
    let disks = BTreeSet::from_iter(unmoved.map(|slot| slot.disk)).len();
    let estimate = slots.count().checked_div(disks).map_or(u64::MAX, |slots| slots as u64);
    estimate.min(SLOTS_PER_DISK.into())
}
