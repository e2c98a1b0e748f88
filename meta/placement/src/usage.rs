//! Indexes of the slots and groups on each disk and node. The map keeps them, so that no question walks all groups or all disks.

use std::collections::{BTreeMap, BTreeSet};

use proto::{DiskId, GroupId, ProfileId};

use crate::group::Group;
use crate::group_set::GroupSet;

/// The slots and groups on one disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct DiskUse {
    /// Slots by profile. Sources of moves do not count, since they will soon be free.
    pub(crate) slots: BTreeMap<ProfileId, u32>,
    /// Groups with a slot, or the source of a move, on the disk.
    pub(crate) groups: BTreeSet<GroupId>,
}

/// Totals of a node over its usable disks: the disks that are up, in service, and have a capacity.
#[derive(Clone, Debug, Default)]
pub(crate) struct NodeUse {
    /// All disks of the node, usable or not.
    pub(crate) disks: BTreeSet<DiskId>,
    /// Number of usable disks.
    pub(crate) usable: usize,
    /// The capacity of the usable disks, in bytes.
    pub(crate) capacity: u128,
    /// Slots on the usable disks, by profile.
    pub(crate) slots: BTreeMap<ProfileId, u64>,
}

/// The groups of a profile whose every slot is on a disk that is up and not given up.
#[derive(Clone, Debug, Default)]
pub(crate) struct Writable {
    /// Groups that keep their policy.
    pub(crate) legal: GroupSet,
    /// Groups that keep their policy, but have a slot that will soon leave its disk.
    pub(crate) leaving: GroupSet,
    /// Groups below their policy.
    pub(crate) below: GroupSet,
}

impl Writable {
    /// Moves `group` to the set in which it belongs. `leaves` says that one of its slots has to leave its disk.
    pub(crate) fn file(&mut self, group: &Group, writable: bool, leaves: bool) {
        self.legal.remove(group.id);
        self.leaving.remove(group.id);
        self.below.remove(group.id);
        match (writable, group.below_policy) {
            (true, false) if leaves => self.leaving.insert(group.id),
            (true, false) => self.legal.insert(group.id),
            (true, true) => self.below.insert(group.id),
            (false, _) => {}
        }
    }
}

/// Adds one to a count, or subtracts one. A count of zero is removed.
pub(crate) fn count<K: Ord>(counts: &mut BTreeMap<K, u32>, key: K, up: bool) {
    let value = counts.get(&key).copied().unwrap_or_default();
    match if up { value.saturating_add(1) } else { value.saturating_sub(1) } {
        0 => drop(counts.remove(&key)),
        value => drop(counts.insert(key, value)),
    }
}
