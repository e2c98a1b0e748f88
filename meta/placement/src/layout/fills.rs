//! The space of disks, as their nodes report it.

use std::collections::{BTreeMap, BTreeSet};

use proto::{DiskId, wire};

/// The space of one disk. All levels of fullness are percentages of its size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskSpace {
    /// The bytes of its shards.
    pub used_bytes: u64,
    /// Its capacity, or less if reserves and other files leave less. The disk refuses writes no earlier than at the level `full`.
    pub size_bytes: u64,
    /// Its size with the unused ends of its segments. Slots are spread by this weight, since moving them does not change it.
    pub weight_bytes: u64,
}

impl DiskSpace {
    /// The space of a disk whose segments have no unused ends.
    pub fn new(used_bytes: u64, size_bytes: u64) -> Self {
        Self { used_bytes, size_bytes, weight_bytes: size_bytes }
    }

    /// The space of a disk in a cluster that writes to disks up to `full_percent`.
    pub fn of(report: &wire::DiskReport, full_percent: u32) -> Self {
        let usable = if report.full { Some(report.used_bytes) } else { report.usable_bytes };
        let size_with = |more: u64| {
            let size = usable.and_then(|usable| {
                ((u128::from(usable) + u128::from(more)) * 100).checked_div(full_percent.into())
            });
            size.map_or(u64::MAX, super::narrow).min(report.capacity_bytes)
        };
        Self {
            used_bytes: report.used_bytes,
            size_bytes: size_with(0),
            weight_bytes: size_with(report.unused_end_bytes),
        }
    }

    /// The fullness, rounded down. It is 0 for a disk whose size is not known.
    pub fn percent(self) -> u32 {
        let percent = (u128::from(self.used_bytes) * 100).checked_div(self.size_bytes.into());
        u32::try_from(percent.unwrap_or(0)).unwrap_or(u32::MAX)
    }

    /// The bytes that fit until the disk is filled to this level.
    pub fn room_bytes(self, percent: u32) -> u64 {
        let limit = u128::from(self.size_bytes) * u128::from(percent) / 100;
        u64::try_from(limit).unwrap_or(u64::MAX).saturating_sub(self.used_bytes)
    }
}

/// The space of all disks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fills {
    /// A disk without an entry has the capacity that the map says, and the bytes of its slots.
    pub disks: BTreeMap<DiskId, DiskSpace>,
    /// Disks that take no slot, not even an empty one.
    pub closed: BTreeSet<DiskId>,
    /// Moves and repairs fill no disk above this level.
    pub backfill_full_percent: u32,
    /// Clients fill no disk above this level.
    pub full_percent: u32,
}

/// No reports, and disks may be filled completely.
impl Default for Fills {
    fn default() -> Self {
        Self {
            disks: BTreeMap::new(),
            closed: BTreeSet::new(),
            backfill_full_percent: 100,
            full_percent: 100,
        }
    }
}
