//! The room for each tenant's deleted versions, in a cluster that refuses writes instead of purging early.
//!
//! A tenant may have deleted versions until the disks are [`PURGE_PERCENT`] full. Beyond that, it may have as many bytes as are
//! still free. So the tenant that fills the disks is stopped first, and leaves as much space to the others as it holds. A tenant
//! with few deleted versions is refused only when the disks are nearly full anyway. This is the dynamic threshold of
//! shared-memory switches (Choudhury and Hahne, 1998). [`metadata_room`](super::metadata_room) has the rule for rows.

use std::collections::BTreeMap;

use placement::AdminState;
use proto::limits::PURGE_PERCENT;
use proto::{DiskId, wire};

use crate::state::MetaState;

/// Storage that deleted versions share with all other data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Space {
    /// The bytes of objects that fit until space is short. Negative if it is short already.
    until_short: i128,
    /// The bytes of objects that fit until nothing can be written.
    until_full: i128,
}

impl Space {
    /// The reserves of a small disk, or other files, may leave much less than its capacity `usable`. Space is then short earlier.
    fn new(used: i128, capacity: i128, usable: i128) -> Self {
        let short = (capacity * i128::from(PURGE_PERCENT) / 100).min(usable - usable / 8);
        Self { until_short: short - used, until_full: (usable - used).max(0) }
    }

    fn map(self, change: impl Fn(i128) -> i128) -> Self {
        Self { until_short: change(self.until_short), until_full: change(self.until_full) }
    }

    /// The most that a tenant may hold. It stays the same while the tenant overwrites objects, so it holds until the next look.
    fn allowance(self, held: u64) -> u64 {
        let held = i128::from(held);
        u64::try_from((held + self.until_short).max((held + self.until_full) / 2)).unwrap_or(u64::MAX)
    }
}

/// The space that nodes have reported.
#[derive(Debug, Default, PartialEq)]
pub struct Reports {
    /// The bytes on each disk.
    pub used: BTreeMap<DiskId, u64>,
    /// The bytes that each disk can take at most.
    pub usable: BTreeMap<DiskId, u64>,
}

/// The leader's latest look at the free space. The default limits nothing.
#[derive(Clone, Debug, Default)]
pub struct Room {
    disks: Option<Space>,
    /// The deleted bytes that each tenant had at that look.
    held: BTreeMap<String, u64>,
}

impl Room {
    /// Looks at the reports.
    pub fn new(state: &MetaState, reports: &Reports, full_percent: u8) -> Self {
        if state.safeguards().on_full_disks() != wire::OnFullDisks::RefuseWrites
            && state.phase() != wire::SitePhase::Following
        {
            return Self::default();
        }
        Self {
            disks: disk_space(state, reports, full_percent),
            held: state.ledgers().map(|it| (it.tenant.clone(), it.deleted_bytes)).collect(),
        }
    }

    /// Whether the tenant has more deleted versions than it may.
    pub fn is_exceeded(&self, ledger: &wire::Ledger) -> bool {
        self.allowance(&ledger.tenant).is_some_and(|max| ledger.deleted_bytes > max)
    }

    /// The most deleted bytes that the tenant may have.
    pub fn allowance(&self, tenant: &str) -> Option<u64> {
        self.disks.map(|space| space.allowance(self.held.get(tenant).copied().unwrap_or_default()))
    }
}

/// A value for each disk of the map. A walk over all slots looks up each disk hundreds of times, so this is no tree.
struct ByDisk<T>(Vec<(DiskId, T)>);

impl<T> ByDisk<T> {
    fn get_mut(&mut self, disk: DiskId) -> Option<&mut T> {
        // Disks are numbered from 1, and none is ever removed.
        let mut place = (disk.0 as usize).wrapping_sub(1);
        if self.0.get(place).is_none_or(|(id, _)| *id != disk) {
            place = self.0.binary_search_by_key(&disk, |(id, _)| *id).ok()?;
        }
        self.0.get_mut(place).map(|(_, value)| value)
    }
}

/// The committed bytes on each disk, and the share of them that is not parity, in 1024ths.
fn committed_bytes(state: &MetaState) -> (ByDisk<i128>, i128) {
    let (mut disks, mut objects) = (ByDisk(state.map().disks().keys().map(|id| (*id, 0)).collect()), 0);
    for (group, bytes) in state.filled_groups() {
        objects += i128::from(bytes);
        let slot_bytes = i128::from(state.bytes_per_slot(group, bytes));
        for slot in &group.slots {
            if let Some(committed) = disks.get_mut(slot.disk) {
                *committed += slot_bytes;
            }
        }
    }
    let share = (objects * 1024).checked_div(disks.0.iter().map(|(_, committed)| committed).sum());
    (disks, share.unwrap_or(1024))
}

/// The space of the disks in service, without parity. Reports lag behind, so the committed bytes count if they are more.
fn disk_space(state: &MetaState, reports: &Reports, full_percent: u8) -> Option<Space> {
    let (map, (committed, share)) = (state.map(), committed_bytes(state));
    let of_slot = |id: DiskId, committed: i128| {
        let slots = i128::from(map.slots_on(id));
        let disk = map.disks().get(&id).filter(|disk| disk.duty == AdminState::InService && slots > 0)?;
        let used = committed.max(reports.used.get(&id).copied().unwrap_or_default().into());
        let (capacity, usable) =
            (i128::from(disk.capacity_bytes), reports.usable.get(&id).unwrap_or(&u64::MAX));
        let usable = (capacity * i128::from(full_percent) / 100).min((*usable).into());
        Some(Space::new(used, capacity, usable).map(|bytes| bytes * share / 1024 / slots))
    };
    let mut of_slots = ByDisk(committed.0.into_iter().map(|(id, bytes)| (id, of_slot(id, bytes))).collect());
    // All slots of a group grow alike, so the group is full with its fullest disk.
    let of_groups = map.groups().values().filter_map(|group| {
        let spaces = group.slots.iter().filter_map(|slot| *of_slots.get_mut(slot.disk)?);
        Some(spaces.min_by_key(|space| space.until_full)?.map(|bytes| bytes * group.slots.len() as i128))
    });
    of_groups.reduce(|sum, space| Space {
        until_short: sum.until_short + space.until_short,
        until_full: sum.until_full + space.until_full,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Disks are found behind a gap in their ids, too.
    #[test]
    fn disks_are_found_by_id() {
        let mut disks = ByDisk([1, 3, 4].map(|id| (DiskId(id), id)).to_vec());
        assert!((0..6).filter_map(|id| disks.get_mut(DiskId(id)).copied()).eq([1, 3, 4]));
    }

    /// A tenant that overwrites for ever is stopped at the same point, however often the leader looks, and leaves room.
    #[test]
    fn the_tenant_that_fills_the_disks_is_stopped() {
        for (live, stop) in [(350, 450), (700, 125), (900, 25)] {
            for held in 0..=stop {
                assert_eq!(
                    Space::new((live + held).into(), 1000, 950).allowance(held),
                    stop,
                    "{live} + {held}"
                );
            }
            let other = Space::new((live + stop).into(), 1000, 950).allowance(0);
            assert!(other >= 12, "another tenant may delete {other} of 1000");
        }
        assert_eq!(Space::new(990, 1000, 950).allowance(0), 0);
        assert_eq!(Space::new(600, 1000, 720).allowance(0), 60, "a disk that is full at 72 %");
    }
}
