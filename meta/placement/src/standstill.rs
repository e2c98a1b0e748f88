//! Checks whether disks may stop for a while, for example for the restart of a daemon or while a rack has no power.
//!
//! In doubt, the answer is no. Only disks that are known to serve count. A slot that moves counts only while both of its disks
//! serve, since one has the older shards and the other has the newer ones.

use std::collections::BTreeSet;

use proto::{DiskId, GroupId};

use crate::create::{create_groups, create_substitutes};
use crate::group::{Group, Slot, SlotState, slot_bit, slot_indices};
use crate::map::ClusterMap;
use crate::profile::Profile;
use crate::topology::{Disk, Health};

/// A cluster while some of its disks are stopped.
#[derive(Clone, Copy, Debug)]
pub struct StopCheck<'a> {
    /// The cluster.
    pub map: &'a ClusterMap,
    /// Disks that are known to serve, and are not stopped.
    pub serving: &'a BTreeSet<DiskId>,
    /// Disks that are full.
    pub full: &'a BTreeSet<DiskId>,
}

impl StopCheck<'_> {
    /// Whether the extents of a group that miss the slots in `missing`, as bits, can be read.
    pub fn can_read(&self, profile: &Profile, slots: &[Slot], missing: u32) -> bool {
        let is_there = |slot: &Slot| {
            slot.state != SlotState::Rebuilding { source: None }
                && slot.disks().all(|disk| self.serving.contains(&disk))
        };
        let there = slot_indices().zip(slots).filter(|(_, slot)| is_there(slot));
        let there = there.fold(0, |bits, (index, _)| bits | slot_bit(index));
        profile.can_read(there & !missing)
    }

    /// Whether the slot's disk takes new shards.
    pub fn takes(&self, slot: &Slot) -> bool {
        self.serving.contains(&slot.disk)
            && !self.full.contains(&slot.disk)
            && !self.map.disk_duty(slot.disk).is_given_up()
    }

    /// Whether every slot of the group is on a disk that takes new shards, and the group may get new objects.
    pub fn is_writable(&self, profile: &Profile, group: &Group) -> bool {
        let may = !group.below_policy || !profile.refuse_below_policy();
        may && group.slots.iter().all(|slot| self.takes(slot))
    }

    /// Whether new groups can be formed in which enough slots take new shards. They are legal groups, or substitutes if the
    /// profile allows them.
    pub fn can_form(&self, profile: &Profile) -> bool {
        let full = self.full.intersection(self.serving).count();
        let make = if profile.refuse_below_policy() { create_groups } else { create_substitutes };
        full <= profile.slots() - profile.min_durable()
            && make(&self.topology(), profile, 1, GroupId(u32::MAX - 1)).is_ok()
    }

    /// The map without groups, as it will be once all servers know which disks are stopped.
    fn topology(&self) -> ClusterMap {
        let mut topology = ClusterMap::new();
        self.map.nodes().values().for_each(|node| topology.put_node(node.clone()));
        for disk in self.map.disks().values() {
            let health = if self.serving.contains(&disk.id) { disk.health } else { Health::Down };
            // This never fails, since the rows come from a map that keeps the same rules.
            drop(topology.put_disk(Disk { health, ..disk.clone() }));
        }
        topology
    }
}
