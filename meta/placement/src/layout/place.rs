//! The choice of a new disk for one slot.

use proto::{DiskId, GroupId, SlotIndex};

use crate::group::SlotState;
use crate::hash::{Purpose, rank};
use crate::moves::{Move, way_back};
use crate::topology::Health;
use crate::tree::{NODE, tier};

use super::Layout;

/// Why a slot leaves its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The disk is lost. Speed matters more than spread, so the slot goes to a disk and a node that receive few others.
    Repair,
    /// The slot has to leave its failure domain, which has too many slots of the group.
    Policy,
    /// The disk is being emptied, or is full. The slot goes to the disk that a plan has chosen, if that can still take it.
    Drain(Option<DiskId>),
}

/// A node's port carries the sources of about this many repairs. So only each further such number makes the node a worse place.
const REPAIRS_OF_NODE: usize = 4;

/// The harm of a place to the spread of its group over sites, racks and nodes; see [`Bounds::crowding`](crate::shares::Bounds).
pub(super) type Crowding = [i8; 3];

/// A slot that looks for a disk.
pub(super) struct Seeker<'a> {
    layout: &'a Layout<'a>,
    group: usize,
    pub(super) from: usize,
    /// The other slots of the group in each domain.
    others: Vec<i8>,
}

impl Layout<'_> {
    /// Chooses a disk with room for a slot, and counts the move as begun. The new place is legal if possible, and otherwise in the
    /// slot's own failure domain. A slot whose new disk is down returns to its source. `None` if the slot has to wait.
    pub fn relocate(
        &mut self,
        group: GroupId,
        slot: SlotIndex,
        barred: &[DiskId],
        cause: Cause,
    ) -> Option<Move> {
        let group = self.find_group(group)?;
        let current = self.groups[group].row.slot(slot).ok()?;
        if current.state != SlotState::Whole && self.map.disk_health(current.disk) != Health::Down {
            return None;
        }
        if let Some(to) = way_back(self.map, current) {
            return Some(Move { slot, from: current.disk, to });
        }
        let to = self.seeker(group, slot.0.into()).choose(barred, cause)?;
        Some(self.begin(group, slot.0.into(), to).step)
    }

    /// The slots of a group in each domain.
    pub(super) fn counts(&self, group: usize) -> Vec<i8> {
        let mut counts = vec![0; self.tree.domains.len()];
        for disk in &self.groups[group].disks {
            self.tree.paths[*disk].iter().for_each(|domain| counts[*domain] += 1);
        }
        counts
    }

    pub(super) fn seeker(&self, group: usize, slot: usize) -> Seeker<'_> {
        let from = self.groups[group].disks[slot];
        let mut others = self.counts(group);
        self.tree.paths[from].iter().for_each(|domain| others[*domain] -= 1);
        Seeker { layout: self, group, from, others }
    }
}

impl Seeker<'_> {
    pub(super) fn crowding(&self, disk: usize) -> Crowding {
        let Some(shares) = self.layout.shares(self.layout.groups[self.group].profile) else { return [0; 3] };
        self.layout.tree.paths[disk].map(|domain| shares.bounds[domain].crowding(self.others[domain]))
    }

    /// Whether the slot would be beyond the policy's limit on this disk. `None` if the move would also make the group worse.
    pub(super) fn is_excess(&self, disk: usize) -> Option<bool> {
        let Layout { groups, profiles, tree, .. } = self.layout;
        let profile = profiles[groups[self.group].profile].row;
        let Some(tier) = tier(profile.failure_domain()) else { return Some(false) };
        let domain = tree.paths[disk][tier];
        let is_excess = usize::from(self.others[domain].unsigned_abs()) >= profile.domain_slots_max();
        (!is_excess || domain == tree.paths[self.from][tier]).then_some(is_excess)
    }

    /// Whether the group has neither a slot nor the source of a move on the disk.
    pub(super) fn is_vacant(&self, disk: usize) -> bool {
        let group = &self.layout.groups[self.group];
        let id = Some(self.layout.tree.ids[disk]);
        !group.disks.contains(&disk) && group.row.slots.iter().all(|slot| slot.source() != id)
    }

    pub(super) fn fits(&self, disk: usize) -> bool {
        self.is_vacant(disk) && self.layout.has_room(disk, self.layout.groups[self.group].bytes)
    }

    /// The best disk with room: by the policy, then by the spread, then by the fill.
    pub(super) fn choose(&self, barred: &[DiskId], cause: Cause) -> Option<usize> {
        let Layout { tree, disks, groups, scales, .. } = self.layout;
        let takes = |disk: &usize| self.fits(*disk) && !barred.contains(&tree.ids[*disk]);
        if let Cause::Drain(Some(planned)) = cause
            && let Some(disk) =
                tree.find(planned).filter(takes).filter(|disk| self.is_excess(*disk).is_some())
        {
            return Some(disk);
        }
        let group = &groups[self.group];
        let queue = |disk: usize| {
            if cause == Cause::Repair && group.bytes > 0 { disks[disk].arriving.slots } else { 0 }
        };
        let scale = &scales[self.layout.scale_of(self.group).0];
        let mut best = None;
        for emptiest in scale.emptiest() {
            let Some(is_excess) = self.is_excess(emptiest).filter(|is| !is || cause != Cause::Policy) else {
                continue;
            };
            let crowding = self.crowding(emptiest);
            let of_node = tree.domains[tree.paths[emptiest][NODE]].disks.iter().copied();
            let node_queue = if cause == Cause::Repair {
                of_node.clone().map(queue).sum::<usize>() / REPAIRS_OF_NODE
            } else {
                0
            };
            let key = |disk: usize| (is_excess, queue(disk), node_queue, crowding, scale.fills[disk]);
            if best.is_none_or(|(best, _, _)| {
                (is_excess, 0, node_queue, crowding, scale.fills[emptiest]) <= best
            }) {
                let better = of_node.filter(|disk| best.is_none_or(|(best, _, _)| key(*disk) <= best));
                let lot = |disk: usize| rank(Purpose::Rebalance, group.row.id, tree.ids[disk].0);
                best = better.filter(takes).map(|disk| (key(disk), lot(disk), disk)).chain(best).min();
            }
        }
        best.map(|(_, _, disk)| disk)
    }
}
