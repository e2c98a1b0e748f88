//! The one model of capacity: a working copy of the places of all slots, with their bytes and the space of the disks.
//!
//! The status, the plans and the healer all ask a [`Layout`]. Plans change it move by move, so each question sees the cluster
//! as the earlier plans leave it. Only the leader uses it, never `apply`, so its choices may change between versions.

mod capacity;
mod drain;
mod fills;
mod place;
mod rebalance;
mod scale;
mod schedule;

use std::cell::OnceCell;

use proto::{DiskId, GroupId, SlotIndex};
use serde::Serialize;

use crate::fill::Fill;
use crate::group::{Group, SlotState};
use crate::map::ClusterMap;
use crate::moves::Move;
use crate::profile::Profile;
use crate::shares::Shares;
use crate::tree::{NODE, Tree};

pub use capacity::{Capacity, Reserve};
pub use drain::{CannotLeave, DrainPlan};
pub use fills::{DiskSpace, Fills};
pub use place::Cause;
pub use rebalance::{Plan, Spread, Stuck, StuckBy};
use scale::Scale;
pub use schedule::{MoveLimits, PerDisk, Schedule};

/// The scale of bytes. The scale of each profile's slots follows it.
const BYTES: usize = 0;
/// A slot is light if it has at most this part of the bytes of the average slot. Light slots are spread by their number, so that
/// later writes spread, too.
const LIGHT: u128 = 16;
/// Headers and padding add at most this many 1024ths to the bytes of a slot. Further reported bytes are taken for garbage.
const OVERHEAD_MAX: u128 = 128;

/// One move of a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct PlannedMove {
    /// The group.
    pub group: GroupId,
    /// The slot, its disk and its new disk.
    pub step: Move,
    /// Bytes that are copied.
    pub bytes: u64,
}

#[derive(Clone, Debug, Default)]
struct DiskState {
    /// The space once all moves have ended.
    space: DiskSpace,
    /// The slots that are being copied from the disk, and still take its space.
    leaving: Traffic,
    /// The slots that are being copied to the disk, or rebuilt there.
    arriving: Traffic,
    /// The disk is up and in service, and no plan empties it.
    is_usable: bool,
    /// The disk takes slots, too.
    is_open: bool,
    /// The disk takes no writes, and is not expected to return.
    is_lost: bool,
}

impl DiskState {
    fn fill(&self, load: u128) -> Fill {
        Fill::of(load, self.space.weight_bytes.into())
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Traffic {
    slots: usize,
    bytes: u64,
}

impl Traffic {
    fn add(&mut self, bytes: u64) {
        self.slots += 1;
        self.bytes = self.bytes.saturating_add(bytes);
    }
}

#[derive(Clone, Debug)]
struct GroupState<'a> {
    row: &'a Group,
    profile: usize,
    /// The bytes of each slot.
    bytes: u64,
    /// The disk of each slot.
    disks: Vec<usize>,
    is_below_policy: bool,
}

#[derive(Clone, Debug)]
struct ProfileState<'a> {
    row: &'a Profile,
    /// The load of a slot on the profile's scale. With this weight, the average disk is half full.
    weight: u128,
    shares: OnceCell<Option<Shares>>,
}

/// The places and bytes of all slots; see the module. Disks, groups and profiles are named by their index here.
#[derive(Clone, Debug)]
pub struct Layout<'a> {
    map: &'a ClusterMap,
    fills: &'a Fills,
    tree: Tree<'a>,
    disks: Vec<DiskState>,
    groups: Vec<GroupState<'a>>,
    profiles: Vec<ProfileState<'a>>,
    scales: Vec<Scale>,
    light_bytes_max: u128,
    /// Each 1024 bytes of a slot take this many further bytes on its disk.
    overhead: u128,
}

impl<'a> Layout<'a> {
    /// Visits each slot. `slot_bytes` gives the bytes of objects in one slot of a group.
    pub fn new(map: &'a ClusterMap, fills: &'a Fills, slot_bytes: impl Fn(&Group) -> u64) -> Self {
        let tree = Tree::new(map);
        let disks = Vec::from_iter(map.disks().values().map(|disk| {
            let unreported = DiskSpace::new(0, disk.capacity_bytes);
            let space = fills.disks.get(&disk.id).copied().unwrap_or(unreported);
            let is_usable = map.is_usable(disk);
            DiskState {
                space,
                is_usable,
                is_open: is_usable && !fills.closed.contains(&disk.id),
                ..DiskState::default()
            }
        }));
        let profiles = Vec::from_iter(map.profiles().values().map(|row| ProfileState {
            row,
            weight: 1,
            shares: OnceCell::new(),
        }));
        let groups = Vec::from_iter(map.groups().values().filter_map(|row| {
            let profile = profiles.binary_search_by_key(&row.profile, |profile| profile.row.id()).ok()?;
            let mut disks = Vec::with_capacity(row.slots.len());
            disks.extend(row.slots.iter().filter_map(|slot| tree.find(slot.disk)));
            Some(GroupState {
                row,
                profile,
                bytes: slot_bytes(row),
                disks,
                is_below_policy: row.below_policy,
            })
        }));
        let mut layout = Self {
            map,
            fills,
            tree,
            disks,
            groups,
            profiles,
            scales: Vec::new(),
            light_bytes_max: 0,
            overhead: 0,
        };
        layout.weigh();
        layout.count_space();
        layout
    }

    /// Counts the bytes and slots of each disk, and those that are under way.
    fn weigh(&mut self) {
        let mut bytes = vec![0_u128; self.disks.len()];
        let mut slots = vec![bytes.clone(); self.profiles.len()];
        for group in &self.groups {
            for (slot, disk) in group.row.slots.iter().zip(&group.disks) {
                bytes[*disk] += u128::from(group.bytes);
                slots[group.profile][*disk] += 1;
                if let SlotState::Rebuilding { source } = slot.state {
                    self.disks[*disk].arriving.add(group.bytes);
                    if let Some(source) = source.and_then(|source| self.tree.find(source)) {
                        self.disks[source].leaving.add(group.bytes);
                    }
                }
            }
        }
        self.light_bytes_max =
            bytes.iter().sum::<u128>() / slots.iter().flatten().sum::<u128>().max(1) / LIGHT;
        self.scales.push(Scale::new(&self.tree, &self.disks, bytes));
        let weight = self.weight_of(self.usable());
        for (profile, slots) in self.profiles.iter_mut().zip(slots) {
            profile.weight = (weight / 2 / slots.iter().sum::<u128>().max(1)).max(1);
            self.scales.push(Scale::new(
                &self.tree,
                &self.disks,
                slots.iter().map(|slots| slots * profile.weight).collect(),
            ));
        }
    }

    /// Brings the reported space up to date. Reports lag behind, so the committed bytes count if they are more.
    fn count_space(&mut self) {
        let loads = &self.scales[BYTES].loads;
        let settled = Vec::from_iter(self.usable().filter(|disk| self.disks[*disk].leaving.slots == 0));
        let extra: u128 = settled
            .iter()
            .map(|disk| u128::from(self.disks[*disk].space.used_bytes).saturating_sub(loads[*disk]))
            .sum();
        // The first few objects say little about the later ones.
        let sample =
            settled.iter().map(|disk| loads[*disk]).sum::<u128>().max(self.weight_of(self.usable()) / 100);
        self.overhead = (extra * 1024 / sample.max(1)).min(OVERHEAD_MAX);
        for (disk, load) in self.disks.iter_mut().zip(loads) {
            let reported =
                disk.space.used_bytes.saturating_sub(disk.leaving.bytes).saturating_add(disk.arriving.bytes);
            disk.space.used_bytes = reported.max(narrow(*load));
        }
    }

    /// The space of a disk once all moves have ended.
    pub fn space(&self, disk: DiskId) -> DiskSpace {
        self.tree.find(disk).map(|disk| self.disks[disk].space).unwrap_or_default()
    }

    fn usable(&self) -> impl Iterator<Item = usize> + Clone {
        (0..self.disks.len()).filter(|disk| self.disks[*disk].is_usable)
    }

    fn weight_of(&self, disks: impl Iterator<Item = usize>) -> u128 {
        disks.map(|disk| u128::from(self.disks[disk].space.weight_bytes)).sum()
    }

    fn find_group(&self, id: GroupId) -> Option<usize> {
        self.groups.binary_search_by_key(&id, |group| group.row.id).ok()
    }

    /// The space that these bytes of a slot take on a disk.
    fn on_disk(&self, bytes: u64) -> u64 {
        narrow(u128::from(bytes) * (1024 + self.overhead) / 1024)
    }

    /// Whether the disk takes a slot of this size now. Bytes that are under way count on both of their disks.
    fn has_room(&self, disk: usize, bytes: u64) -> bool {
        let DiskState { space, leaving, is_open, .. } = self.disks[disk];
        is_open
            && self.on_disk(bytes)
                <= space.room_bytes(self.fills.backfill_full_percent).saturating_sub(leaving.bytes)
    }

    /// The scale by which the slots of a group are placed, and the load of one slot on it.
    fn scale_of(&self, group: usize) -> (usize, u128) {
        let GroupState { profile, bytes, .. } = self.groups[group];
        if u128::from(bytes) > self.light_bytes_max {
            (BYTES, bytes.into())
        } else {
            (1 + profile, self.profiles[profile].weight)
        }
    }

    /// The shares of a profile. If the usable disks cannot keep its policy, these are the shares of its substitute groups.
    fn shares(&self, profile: usize) -> Option<&Shares> {
        let ProfileState { row, shares, .. } = &self.profiles[profile];
        let compute = || {
            let sizes = Vec::from_iter(
                self.disks.iter().map(|disk| if disk.is_usable { disk.space.weight_bytes } else { 0 }),
            );
            let mut kinds = std::iter::successors(Some(row.failure_domain()), |kind| kind.inner());
            let substitute = row.without_further_disks();
            Shares::new(&self.tree, &sizes, row, row.failure_domain())
                .or_else(|| kinds.find_map(|kind| Shares::new(&self.tree, &sizes, &substitute, kind)))
        };
        shares.get_or_init(compute).as_ref()
    }

    /// Treats disks as out of service from now on.
    pub fn close(&mut self, disks: impl IntoIterator<Item = DiskId>) {
        for disk in disks.into_iter().filter_map(|disk| self.tree.find(disk)) {
            self.disks[disk].is_usable = false;
            self.disks[disk].is_open = false;
            self.disks[disk].is_lost = !self.map.is_writable(self.tree.ids[disk]);
            for scale in &mut self.scales {
                scale.sort_node(&self.tree, &self.disks, self.tree.paths[disk][NODE]);
            }
        }
        self.profiles.iter_mut().for_each(|profile| profile.shares = OnceCell::new());
    }

    /// Moves a slot, as if the move had ended.
    fn shift(&mut self, group: usize, slot: usize, to: usize) -> PlannedMove {
        let from = std::mem::replace(&mut self.groups[group].disks[slot], to);
        let GroupState { profile, bytes, .. } = self.groups[group];
        let taken = self.on_disk(bytes);
        self.disks[from].space.used_bytes = self.disks[from].space.used_bytes.saturating_sub(taken);
        self.disks[to].space.used_bytes = self.disks[to].space.used_bytes.saturating_add(taken);
        for (scale, load) in [(BYTES, bytes.into()), (1 + profile, self.profiles[profile].weight)] {
            self.scales[scale].shift(&self.tree, &self.disks, [from, to], load);
        }
        self.describe(group, slot, [from, to])
    }

    /// Moves a slot, as if the move had just begun.
    fn begin(&mut self, group: usize, slot: usize, to: usize) -> PlannedMove {
        let GroupState { ref disks, bytes, .. } = self.groups[group];
        self.disks[disks[slot]].leaving.add(bytes);
        self.disks[to].arriving.add(bytes);
        self.shift(group, slot, to)
    }

    fn describe(&self, group: usize, slot: usize, disks: [usize; 2]) -> PlannedMove {
        let GroupState { row, bytes, .. } = self.groups[group];
        let [from, to] = disks.map(|disk| self.tree.ids[disk]);
        PlannedMove { group: row.id, step: Move { slot: slot_index(slot), from, to }, bytes }
    }
}

fn slot_index(slot: usize) -> SlotIndex {
    SlotIndex(u8::try_from(slot).unwrap_or(u8::MAX))
}

fn narrow(bytes: u128) -> u64 {
    u64::try_from(bytes).unwrap_or(u64::MAX)
}
