//! The only validator of groups. All code that chooses, moves, simulates or explains places uses it.

use std::collections::BTreeMap;

use proto::{DiskId, SlotIndex};
use serde::Serialize;

use crate::domain::{Domain, DomainRef, FailureDomain};
use crate::group::{Slot, slot_indices};
use crate::map::ClusterMap;
use crate::profile::Profile;

/// A rule that a group breaks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, thiserror::Error)]
#[serde(rename_all = "kebab-case")]
pub enum Violation {
    /// The group does not have `k + m` slots.
    #[error("has {found} slots, the profile wants {expected}")]
    SlotCount {
        /// `k + m`.
        expected: usize,
        /// The number of slots.
        found: usize,
    },
    /// A slot is on a disk that the map does not know.
    #[error("slot {slot} is on disk {disk}, which is unknown")]
    UnknownDisk {
        /// The slot.
        slot: SlotIndex,
        /// The slot's disk.
        disk: DiskId,
    },
    /// Several slots are on one disk.
    #[error("slots {slots:?} are all on disk {disk}")]
    SameDisk {
        /// The disk.
        disk: DiskId,
        /// The slots on the disk.
        slots: Vec<SlotIndex>,
    },
    /// One failure domain has more slots than the profile allows.
    #[error("slots {slots:?} are in {domain}, at most {at_most} may be")]
    DomainOverfull {
        /// The domain.
        domain: Domain,
        /// The slots in the domain.
        slots: Vec<SlotIndex>,
        /// See [`Profile::domain_slots_max`].
        at_most: usize,
    },
}

impl Violation {
    /// The slots of which at least one must move.
    pub fn slots(&self) -> &[SlotIndex] {
        match self {
            Self::SlotCount { .. } => &[],
            Self::UnknownDisk { slot, .. } => std::slice::from_ref(slot),
            Self::SameDisk { slots, .. } | Self::DomainOverfull { slots, .. } => slots,
        }
    }

    /// The lowest number of moves that repairs the violation.
    fn excess(&self) -> usize {
        match self {
            Self::SlotCount { expected, found } => expected.abs_diff(*found),
            Self::UnknownDisk { .. } => 1,
            Self::SameDisk { slots, .. } => slots.len().saturating_sub(1),
            Self::DomainOverfull { slots, at_most, .. } => slots.len().saturating_sub(*at_most),
        }
    }
}

/// Checks that `slots` keep the policy of `profile`: there are exactly `k + m` slots, on different disks that the map knows, and
/// no failure domain has too many of them. Health does not matter: a group on disks that are down is legal.
///
/// # Errors
///
/// Every rule that is broken, in a fixed order.
pub fn check_group(map: &ClusterMap, profile: &Profile, slots: &[Slot]) -> Result<(), Vec<Violation>> {
    let disks: Vec<DiskId> = slots.iter().map(|slot| slot.disk).collect();
    check_disks(map, profile, &disks)
}

/// [`check_group`] for a list of disks.
pub(crate) fn check_disks(
    map: &ClusterMap,
    profile: &Profile,
    disks: &[DiskId],
) -> Result<(), Vec<Violation>> {
    let mut violations = Vec::new();
    if disks.len() != profile.slots() {
        violations.push(Violation::SlotCount { expected: profile.slots(), found: disks.len() });
    }
    let kind = profile.failure_domain();
    let mut by_disk: BTreeMap<DiskId, Vec<SlotIndex>> = BTreeMap::new();
    let mut by_domain: BTreeMap<DomainRef<'_>, Vec<SlotIndex>> = BTreeMap::new();
    for (slot, disk) in slot_indices().zip(disks) {
        match map.domain_ref(kind, *disk) {
            None => violations.push(Violation::UnknownDisk { slot, disk: *disk }),
            Some(domain) => {
                by_disk.entry(*disk).or_default().push(slot);
                by_domain.entry(domain).or_default().push(slot);
            }
        }
    }
    let same = by_disk.into_iter().filter(|(_, slots)| slots.len() > 1);
    violations.extend(same.map(|(disk, slots)| Violation::SameDisk { disk, slots }));
    let at_most = profile.domain_slots_max();
    // For `FailureDomain::Disk`, several slots on one disk are reported above already.
    let full = by_domain.into_iter().filter(|(_, slots)| slots.len() > at_most && kind > FailureDomain::Disk);
    violations.extend(full.map(|(domain, slots)| Violation::DomainOverfull {
        domain: domain.to_domain(),
        slots,
        at_most,
    }));
    if violations.is_empty() { Ok(()) } else { Err(violations) }
}

/// The number of moves that `disks` are away from a legal group; 0 for a legal one.
pub(crate) fn excess(map: &ClusterMap, profile: &Profile, disks: &[DiskId]) -> usize {
    check_disks(map, profile, disks).map_or_else(|broken| broken.iter().map(Violation::excess).sum(), |()| 0)
}
