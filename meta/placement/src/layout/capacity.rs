//! The bytes that can still be written under a profile.
//!
//! Clients write evenly to all groups without a full disk. So the model lets all these groups grow at one rate, and stops each
//! with the first of its disks that fills up.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use crate::domain::Domain;
use crate::profile::Profile;
use crate::shares::{SLOT, Shares};
use crate::tolerance::{Tolerance, tolerance_on};
use crate::topology::AdminState;
use crate::tree::{Branch, RACK};

use super::{GroupState, Layout, narrow};

/// The part of the computed bytes that is promised. Writes are spread at random, and later objects may need more padding.
const PROMISED_PERCENT: u128 = 97;
/// Disks count as used up if at most this part of their size stays free.
const UNUSED_PART: u128 = 16;

/// The room for new objects of one profile, if no other profile gets any.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Capacity {
    /// The bytes of objects that can be written with all their shards.
    pub writable_bytes: u64,
    /// The space that they take on the disks.
    pub raw_bytes: u64,
    /// The further bytes of objects that are accepted then, without their shards for the full disks.
    pub degraded_bytes: u64,
    /// The site, rack, node or disk that fills up while others still have room. `None` if all disks fill up together.
    pub limit: Option<Domain>,
}

/// The room to repair the loss of the largest rack.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reserve {
    /// The rack.
    pub rack: Domain,
    /// The size of the other disks, as far as the profile can use them.
    pub size_bytes: u64,
    /// The size of the largest racks, as many of them as the data needs to survive the loss of one.
    pub size_without_reserve_bytes: u64,
}

impl Reserve {
    /// The size that the data may fill.
    ///
    /// Three racks of `rs-4-2` keep no reserve, because two racks cannot take the third. With the first node of a fourth rack they
    /// could, but only while the cluster is nearly empty. That must not make the cluster smaller than its three racks are.
    pub fn counted_bytes(&self) -> u64 {
        self.size_bytes.max(self.size_without_reserve_bytes)
    }
}

impl Layout<'_> {
    /// The room for new objects of a profile, with the slots where they are now.
    pub fn capacity(&self, profile: &Profile) -> Capacity {
        let mut flood = Flood::new(self, profile, self.rooms());
        let whole = flood.run(0);
        let limit = flood.first_full.and_then(|disk| self.limit(disk, &flood.room));
        Capacity {
            writable_bytes: self.object_bytes(profile, whole),
            raw_bytes: narrow(whole * profile.slots() as u128 * PROMISED_PERCENT / 100),
            degraded_bytes: self.object_bytes(profile, flood.run(profile.slots() - profile.min_durable())),
            limit,
        }
    }

    /// The bytes of objects of a profile that fill the disks from this level until they are full.
    pub fn bytes_above(&self, profile: &Profile, percent: u32) -> u64 {
        let points = u128::from(self.fills.full_percent.saturating_sub(percent));
        let room = self.disks.iter().map(|disk| narrow(u128::from(disk.space.size_bytes) * points / 100));
        self.object_bytes(profile, Flood::new(self, profile, room.collect()).run(0))
    }

    /// `None` if the other racks cannot keep the profile's policy, so that no reserve would help.
    pub fn reserve(&self, profile: &Profile) -> Option<Reserve> {
        // A disk that is away for a while still counts.
        let counts = |disk: usize| {
            self.disks[disk].is_usable
                || !self.disks[disk].is_lost && self.scales.iter().any(|scale| scale.loads[disk] > 0)
        };
        let size = |disk: usize| if counts(disk) { self.disks[disk].space.size_bytes } else { 0 };
        let mut racks = Vec::from_iter(self.tree.of_tier(RACK).map(|(_, rack)| rack));
        racks.sort_by_cached_key(|rack| rack.disks.iter().map(|disk| u128::from(size(*disk))).sum::<u128>());
        racks.reverse();
        let size_of = |racks: &[&Branch<'_>]| {
            let mut sizes = vec![0; self.disks.len()];
            for disk in racks.iter().flat_map(|rack| &rack.disks) {
                sizes[*disk] = size(*disk);
            }
            self.usable_size(profile, &sizes)
        };
        let (largest, others) = racks.split_first()?;
        let size_bytes = size_of(others)?;
        let needed = (1..=others.len()).find(|count| size_of(&others[..*count]).is_some())?;
        // Under a smaller failure domain, a further node could lower that count, and with it the room.
        let needed = needed.max(profile.slots().div_ceil(profile.losses_max().max(1))).min(racks.len());
        Some(Reserve {
            rack: largest.name.to_domain(),
            size_bytes,
            size_without_reserve_bytes: size_of(&racks[..needed]).unwrap_or(0),
        })
    }

    /// The part of these sizes of the disks that a profile can use. `None` if the disks cannot keep its policy.
    fn usable_size(&self, profile: &Profile, sizes: &[u64]) -> Option<u64> {
        let shares = Shares::new(&self.tree, sizes, profile, profile.failure_domain())?;
        let per_slot = sizes
            .iter()
            .zip(shares.disks)
            .filter_map(|(size, share)| (u128::from(*size) * u128::from(SLOT)).checked_div(share.into()));
        Some(narrow(per_slot.min()? * profile.slots() as u128))
    }

    /// Writes these bytes of objects to the groups of a profile, as clients or a recoding would. Returns false if they do not fit.
    pub fn store(&mut self, profile: &Profile, object_bytes: u64) -> bool {
        let goal = u128::from(self.on_disk(object_bytes.div_ceil(profile.k() as u64)));
        let before = self.rooms();
        let mut flood = Flood::new(self, profile, before.clone());
        let fits = flood.run_until(0, goal) >= goal;
        let after = flood.room;
        for ((disk, before), after) in self.disks.iter_mut().zip(before).zip(after) {
            disk.space.used_bytes = disk.space.used_bytes.saturating_add(before - after);
        }
        fits
    }

    /// Takes these bytes of objects off the disks of a profile, from each group in proportion to its bytes.
    pub fn release(&mut self, profile: &Profile, object_bytes: u64) {
        let groups = || self.groups.iter().filter(|group| group.row.profile == profile.id());
        let all: u128 = groups().map(|group| u128::from(group.bytes)).sum();
        let leaving = u128::from(object_bytes.div_ceil(profile.k() as u64)).min(all);
        let mut freed = vec![0_u64; self.disks.len()];
        for group in groups() {
            let bytes = self.on_disk(narrow(u128::from(group.bytes) * leaving / all.max(1)));
            group.disks.iter().for_each(|disk| freed[*disk] = freed[*disk].saturating_add(bytes));
        }
        for (disk, bytes) in self.disks.iter_mut().zip(freed) {
            disk.space.used_bytes = disk.space.used_bytes.saturating_sub(bytes);
        }
    }

    /// The bytes on all disks once all moves have ended.
    pub fn used_bytes(&self) -> u64 {
        let present = self.disks.iter().zip(&self.tree.ids);
        let present = present.filter(|(_, id)| self.map.disk_duty(**id) != AdminState::Retired);
        present.map(|(disk, _)| disk.space.used_bytes).fold(0, u64::saturating_add)
    }

    /// The failures that each group of a profile tolerates once all moves have ended. `None` without groups.
    pub fn tolerance(&self, profile: &Profile) -> Option<Tolerance> {
        // Puts leave an empty substitute group alone while there are others.
        let counts = |group: &&GroupState<'_>| {
            group.row.profile == profile.id() && (group.bytes > 0 || !group.is_below_policy)
        };
        let of_group = |group: &GroupState<'_>| {
            tolerance_on(self.map, profile, group.disks.iter().map(|disk| self.tree.ids[*disk]))
        };
        self.groups.iter().filter(counts).map(of_group).reduce(Tolerance::min_of)
    }

    /// The bytes that clients can still write to each disk.
    fn rooms(&self) -> Vec<u64> {
        self.disks.iter().map(|disk| disk.space.room_bytes(self.fills.full_percent)).collect()
    }

    fn object_bytes(&self, profile: &Profile, slot_bytes: u128) -> u64 {
        narrow(slot_bytes * profile.k() as u128 * 1024 / (1024 + self.overhead) * PROMISED_PERCENT / 100)
    }

    /// The largest domain around a full disk that is used up as a whole.
    fn limit(&self, full: usize, room: &[u64]) -> Option<Domain> {
        let is_used_up = |disks: &[usize]| {
            let usable = disks.iter().copied().filter(|disk| self.disks[*disk].is_usable);
            usable.clone().map(|disk| u128::from(room[disk])).sum::<u128>()
                <= self.weight_of(usable) / UNUSED_PART
        };
        if is_used_up(&Vec::from_iter(self.usable())) {
            return None;
        }
        let mut around = self.tree.paths[full].iter().map(|domain| &self.tree.domains[*domain]);
        let domain = around.find(|domain| is_used_up(&domain.disks));
        Some(domain.map_or(Domain::Disk(self.tree.ids[full]), |domain| domain.name.to_domain()))
    }
}

/// The groups of one profile while they grow.
struct Flood<'a> {
    groups: Vec<&'a GroupState<'a>>,
    /// The groups on each disk.
    on_disk: Vec<Vec<usize>>,
    /// The room of each disk, without the growth of the groups that have not stopped.
    room: Vec<u64>,
    /// The number of full disks of each group.
    full: Vec<usize>,
    first_full: Option<usize>,
}

impl<'a> Flood<'a> {
    fn new(layout: &'a Layout<'a>, profile: &Profile, room: Vec<u64>) -> Self {
        let is_written = |group: &&GroupState<'_>| {
            group.row.profile == profile.id()
                && !(group.is_below_policy && profile.refuse_below_policy())
                && group.disks.iter().all(|disk| !layout.disks[*disk].is_lost)
        };
        let groups = Vec::from_iter(layout.groups.iter().filter(is_written));
        let mut on_disk = vec![Vec::new(); room.len()];
        for (at, group) in groups.iter().enumerate() {
            group.disks.iter().for_each(|disk| on_disk[*disk].push(at));
        }
        Self { full: vec![0; groups.len()], groups, on_disk, room, first_full: None }
    }

    /// Lets each group grow until it has more than `full_max` full disks. Returns the sum of the growth of one slot of each group.
    fn run(&mut self, full_max: usize) -> u128 {
        self.run_until(full_max, u128::MAX)
    }

    /// Like [`run`](Self::run), but all groups stop when that sum has reached `goal`.
    fn run_until(&mut self, full_max: usize, goal: u128) -> u128 {
        let grows = |group: &&usize| self.full[**group] <= full_max;
        let mut growing = self.full.iter().filter(|full| **full <= full_max).count() as u128;
        let mut rates =
            Vec::from_iter(self.on_disk.iter().map(|groups| groups.iter().filter(grows).count() as u64));
        // The time at which a disk fills up only ever gets later, so an entry is corrected when its turn comes.
        let mut queue = BinaryHeap::from_iter((0..rates.len()).map(|disk| Reverse((0, disk))));
        let mut growth = 0;
        while let Some(Reverse((time, disk))) = queue.pop() {
            let Some(due) = self.room[disk].checked_div(rates[disk]) else { continue };
            if due > time {
                queue.push(Reverse((due, disk)));
                continue;
            }
            if growth + growing * u128::from(time) >= goal {
                let end = narrow((goal - growth).div_ceil(growing.max(1)));
                for (room, rate) in self.room.iter_mut().zip(rates) {
                    *room = room.saturating_sub(rate.saturating_mul(end));
                }
                return goal;
            }
            self.first_full.get_or_insert(disk);
            for group in std::mem::take(&mut self.on_disk[disk]) {
                self.full[group] += 1;
                if self.full[group] == full_max + 1 {
                    growth += u128::from(time);
                    growing -= 1;
                    for other in &self.groups[group].disks {
                        rates[*other] = rates[*other].saturating_sub(1);
                        self.room[*other] = self.room[*other].saturating_sub(time);
                    }
                }
            }
        }
        growth
    }
}
