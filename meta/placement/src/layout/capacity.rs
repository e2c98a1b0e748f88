//! The bytes that can still be written under a profile.
//!
//! Clients write evenly to all groups without a full disk. So the model lets all these groups grow at one rate, and stops each
//! with the first of its disks that fills up.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use crate::domain::Domain;
use crate::profile::Profile;
use crate::shares::{SLOT, Shares};
use crate::tree::RACK;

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
}

impl Layout<'_> {
    /// The room for new objects of a profile, with the slots where they are now.
    pub fn capacity(&self, profile: &Profile) -> Capacity {
        let room = self.disks.iter().map(|disk| disk.space.room_bytes(self.fills.full_percent));
        let mut flood = Flood::new(self, profile, room.collect());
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
        let mut sizes = Vec::from_iter(
            (0..self.disks.len())
                .map(|disk| if counts(disk) { self.disks[disk].space.size_bytes } else { 0 }),
        );
        let (_, rack) = self
            .tree
            .of_tier(RACK)
            .max_by_key(|(_, rack)| rack.disks.iter().map(|disk| u128::from(sizes[*disk])).sum::<u128>())?;
        rack.disks.iter().for_each(|disk| sizes[*disk] = 0);
        let shares = Shares::new(&self.tree, &sizes, profile, profile.failure_domain())?;
        let per_slot = sizes
            .iter()
            .zip(shares.disks)
            .filter_map(|(size, share)| (u128::from(*size) * u128::from(SLOT)).checked_div(share.into()));
        Some(Reserve {
            rack: rack.name.to_domain(),
            size_bytes: narrow(per_slot.min()? * profile.slots() as u128),
        })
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
        let grows = |group: &&usize| self.full[**group] <= full_max;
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
            self.first_full.get_or_insert(disk);
            for group in std::mem::take(&mut self.on_disk[disk]) {
                self.full[group] += 1;
                if self.full[group] == full_max + 1 {
                    growth += u128::from(time);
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
