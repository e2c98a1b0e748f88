//! The space of disks, as their nodes report it.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use proto::{DiskId, wire};

use crate::map::ClusterMap;
use crate::topology::{Disk, Health, Node};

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
    /// Disks that are not up, and whose slots wait for them. Plans count on their return.
    pub away: BTreeSet<DiskId>,
    /// Moves and repairs fill no disk above this level.
    pub backfill_full_percent: u32,
    /// Clients fill no disk above this level.
    pub full_percent: u32,
}

impl Fills {
    /// The map after the return of the disks that are away. Plans use it, so that a restart or a maintenance changes none of them.
    pub fn after_return<'a>(&self, map: &'a ClusterMap) -> Cow<'a, ClusterMap> {
        let mut returned = Cow::Borrowed(map);
        for disk in self.away.iter().filter_map(|disk| map.disks().get(disk)) {
            let returned = returned.to_mut();
            let node = &map.nodes()[&disk.node];
            if returned.nodes()[&node.id].health != Health::Up {
                returned.put_node(Node { health: Health::Up, ..node.clone() });
                // The node brings back only the disks that are expected.
                for other in map.disks_of(node.id).filter(|other| !self.away.contains(&other.id)) {
                    // The map has this disk already, so it refuses nothing.
                    drop(returned.put_disk(Disk { health: map.disk_health(other.id), ..other.clone() }));
                }
            }
            drop(returned.put_disk(Disk { health: Health::Up, ..disk.clone() }));
        }
        returned
    }

    /// Adds a space for each of these disks that has not reported. It can use the same part of its capacity as the best of the
    /// usable disks that are nearest to it in size.
    pub fn estimate(&mut self, map: &ClusterMap, disks: impl IntoIterator<Item = DiskId>) {
        let of_disk = |disk: &Disk| {
            self.disks.get(&disk.id).map(|space| (disk.capacity_bytes, space.size_bytes, space.weight_bytes))
        };
        let known =
            BTreeSet::from_iter(map.disks().values().filter(|disk| map.is_usable(disk)).filter_map(of_disk));
        for disk in disks.into_iter().filter_map(|disk| map.disks().get(&disk)) {
            let nearest =
                known.iter().rev().min_by_key(|(capacity, ..)| capacity.abs_diff(disk.capacity_bytes));
            let Some(&(capacity, size, weight)) = nearest else { return };
            let [size_bytes, weight_bytes] = [size, weight].map(|bytes| {
                super::narrow(u128::from(disk.capacity_bytes) * u128::from(bytes) / u128::from(capacity))
            });
            self.disks.entry(disk.id).or_insert(DiskSpace { used_bytes: 0, size_bytes, weight_bytes });
        }
    }
}

/// No reports, and disks may be filled completely.
impl Default for Fills {
    fn default() -> Self {
        Self {
            disks: BTreeMap::new(),
            closed: BTreeSet::new(),
            away: BTreeSet::new(),
            backfill_full_percent: 100,
            full_percent: 100,
        }
    }
}
