//! The number of further failures that data tolerates, given the present failures.

use std::collections::BTreeMap;

use proto::{DiskId, Epoch, SlotIndex, wire};
use serde::Serialize;

use crate::domain::{DomainRef, FailureDomain};
use crate::group::{Slot, SlotState, slot_bit, slot_indices};
use crate::map::ClusterMap;
use crate::profile::Profile;
use crate::topology::Health;

/// The numbers of disks, nodes, racks and sites that may fail at once, whichever they are, while enough shards of each stripe remain.
/// Each number is exact for failures of one kind. With local groups, some combinations of more failures are tolerated, too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Tolerance {
    /// Disks.
    pub disks: u32,
    /// Nodes.
    pub nodes: u32,
    /// Racks.
    pub racks: u32,
    /// Sites. This is about the shards alone: see [`Self::of_sites`].
    #[serde(skip)]
    pub sites: u32,
    /// The disks that may fail in addition to any one site; 0 if no site may fail.
    #[serde(skip)]
    pub further_disks: u32,
    /// Whether enough shards can be read now. If not, all numbers are 0.
    pub readable: bool,
}

impl Tolerance {
    /// The tolerance of data without a shard in any group, which no failure can harm. The neutral element of
    /// [`min_of`](Self::min_of).
    pub const UNLIMITED: Self = Self {
        disks: u32::MAX,
        nodes: u32::MAX,
        racks: u32::MAX,
        sites: u32::MAX,
        further_disks: u32::MAX,
        readable: true,
    };

    /// The failures that both tolerate, for an object with extents in several groups.
    #[must_use]
    pub fn min_of(self, other: Self) -> Self {
        Self {
            disks: self.disks.min(other.disks),
            nodes: self.nodes.min(other.nodes),
            racks: self.racks.min(other.racks),
            sites: self.sites.min(other.sites),
            further_disks: self.further_disks.min(other.further_disks),
            readable: self.readable && other.readable,
        }
    }

    /// The tolerance of a cluster with these shards, whose metadata servers tolerate the loss of `sites_of_voters` sites.
    pub fn of_sites(self, sites_of_voters: u32) -> wire::SiteTolerance {
        wire::SiteTolerance {
            sites_of_shards: self.sites,
            further_disks: self.further_disks,
            sites_of_voters,
        }
    }

    /// The part about sites for a receipt or a plan, to which the server adds its voters. `None` if no site may fail.
    pub fn site_promise(self) -> Option<wire::SiteTolerance> {
        if self.sites == 0 { None } else { Some(self.of_sites(0)) }
    }
}

impl From<Tolerance> for wire::Tolerance {
    fn from(tolerance: Tolerance) -> Self {
        Self { disks: tolerance.disks, nodes: tolerance.nodes, racks: tolerance.racks }
    }
}

/// The failures that data tolerates now, if it was written some time ago. Bit `i` of `missing` says that slot `i` misses shards.
///
/// A shard counts as lost when it is missing, when its disk is down or unknown, or when its slot is being rebuilt without a
/// source. Suspect disks count as present. While a slot moves, older data has its shard at the source, and newer data on the new
/// disk. The result holds for data of any age.
pub fn tolerance(map: &ClusterMap, profile: &Profile, slots: &[Slot], missing: u32) -> Tolerance {
    let of = |written| worst_case(map, profile, &present(map, slots, missing, written));
    let moves = slots.iter().filter(|slot| slot.source().is_some());
    moves.map(|slot| of(Some(slot.since_epoch))).fold(of(None), Tolerance::min_of)
}

/// The failures that data tolerates if it was written in the group's epoch `written`. A slot whose disk took it in that epoch or
/// before has its shard there, even while older shards are still being rebuilt. Receipts of puts have this tolerance.
pub fn tolerance_of_written(
    map: &ClusterMap,
    profile: &Profile,
    slots: &[Slot],
    missing: u32,
    written: Epoch,
) -> Tolerance {
    worst_case(map, profile, &present(map, slots, missing, Some(written)))
}

/// The failures that data would tolerate with whole slots on these disks.
pub(crate) fn tolerance_on(
    map: &ClusterMap,
    profile: &Profile,
    disks: impl Iterator<Item = DiskId>,
) -> Tolerance {
    let present = slot_indices().zip(disks).filter(|(_, disk)| map.disk_health(*disk) != Health::Down);
    worst_case(map, profile, &Vec::from_iter(present))
}

/// The slots with a readable shard, each with the disk that has the shard.
fn present(
    map: &ClusterMap,
    slots: &[Slot],
    missing: u32,
    written: Option<Epoch>,
) -> Vec<(SlotIndex, DiskId)> {
    let holder = |slot: &Slot| match slot.state {
        SlotState::Whole => Some(slot.disk),
        SlotState::Rebuilding { .. } if written.is_some_and(|epoch| slot.since_epoch <= epoch) => {
            Some(slot.disk)
        }
        SlotState::Rebuilding { source } => source,
    };
    let slots = slot_indices().zip(slots).filter(|(index, _)| missing & slot_bit(*index) == 0);
    let present = slots.filter_map(|(index, slot)| Some((index, holder(slot)?)));
    present.filter(|(_, disk)| map.disk_health(*disk) != Health::Down).collect()
}

/// The slots as bits.
fn slots<'a>(present: impl Iterator<Item = &'a (SlotIndex, DiskId)>) -> u32 {
    present.fold(0, |slots, (index, _)| slots | slot_bit(*index))
}

fn worst_case(map: &ClusterMap, profile: &Profile, present: &[(SlotIndex, DiskId)]) -> Tolerance {
    let readable = profile.can_read(slots(present.iter()));
    let spare = if readable { present.len().saturating_sub(profile.slots_needed()) } else { 0 };
    let shards_in = |kind| shards_by_domain(map, present, kind);
    let at_sites = shards_in(FailureDomain::Site);
    let further_disks = spare.saturating_sub(at_sites.first().copied().unwrap_or_default());
    Tolerance {
        disks: losses(&shards_in(FailureDomain::Disk), spare),
        nodes: losses(&shards_in(FailureDomain::Node), spare),
        racks: losses(&shards_in(FailureDomain::Rack), spare),
        sites: losses(&at_sites, spare),
        further_disks: u32::try_from(further_disks).unwrap_or_default(),
        readable,
    }
}

/// The number of shards in each domain that has any, the largest first.
fn shards_by_domain(map: &ClusterMap, present: &[(SlotIndex, DiskId)], kind: FailureDomain) -> Vec<usize> {
    let mut shards_in: BTreeMap<DomainRef<'_>, usize> = BTreeMap::new();
    for domain in present.iter().filter_map(|(_, disk)| map.domain_ref(kind, *disk)) {
        *shards_in.entry(domain).or_default() += 1;
    }
    let mut largest: Vec<usize> = shards_in.into_values().collect();
    largest.sort_unstable_by(|a, b| b.cmp(a));
    largest
}

/// The loss of `n` domains is worst for the `n` domains with the most shards, so the largest domains are removed first.
fn losses(largest_first: &[usize], mut spare: usize) -> u32 {
    let mut domains = 0;
    for shards in largest_first {
        match spare.checked_sub(*shards) {
            Some(left) => spare = left,
            None => break,
        }
        domains += 1;
    }
    domains
}
