//! The promises that must hold in every state.
//!
//! A receipt promises `k` shards unless the faults exceed its tolerance. The model checks something stronger, which needs no last
//! fault to show a mistake: **an acknowledged extent lacks a shard only if its receipt has said so, or a fault has destroyed that
//! shard, and no repair of it was reported since.** With no more faults than the receipt tolerates, that leaves `k` shards.

use clap::ValueEnum;

use crate::ids::{EXTENTS, Extent, Set, Slot};
use crate::metadata::Version;
use crate::state::{Get, Leader, Recovery, State};
use crate::steps::Model;

/// A property of each state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Promise {
    /// The shards of each acknowledged version are on the disks, under its old or its new extent.
    Kept,
    /// These shards are also where the metadata sends a reader.
    Readable,
    /// Without further faults, the cluster reaches full redundancy, and keeps no needless shard or row.
    Heals,
}

/// What was promised, and which shards may be absent all the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Ledger {
    /// The versions that were acknowledged, and whose grace period has not ended.
    pub(crate) owed: Set<Extent>,
    /// For each extent, the slots that its receipt left out or that a fault has struck, until their repair.
    pub(crate) excused: [Set<Slot>; EXTENTS],
    /// For each extent, the slots for which a restored state may name the wrong disk, until their repair.
    pub(crate) displaced: [Set<Slot>; EXTENTS],
}

impl Ledger {
    pub(crate) const EMPTY: Self =
        Self { owed: Set::EMPTY, excused: [Set::EMPTY; EXTENTS], displaced: [Set::EMPTY; EXTENTS] };

    pub(crate) fn acknowledge(&mut self, extent: Extent, all: Set<Slot>, missing: Set<Slot>) {
        self.owed.insert(extent);
        // Each receipt says that the object can be read, so none excuses more than `m` slots.
        if (all - missing).is_readable() {
            self.excused[extent] = self.excused[extent] | missing;
        }
    }

    pub(crate) fn repaired(&mut self, extent: Extent, slot: Slot) {
        self.excused[extent].remove(slot);
        self.displaced[extent].remove(slot);
    }

    pub(crate) fn owed(&self) -> impl Iterator<Item = Extent> {
        Extent::PUTS.into_iter().filter(|extent| self.owed.contains(*extent))
    }
}

impl Model {
    /// Whether the state keeps [`Promise::Kept`]. This promise also holds under a lying leader, and after a restore.
    pub fn is_kept(&self, state: &State) -> bool {
        let is_complete = |extent| state.on_disks(extent) | state.ledger.excused[extent] == self.all_slots();
        state.ledger.owed().all(|named| {
            let is_recoded = named == Extent::A && Extent::SUCCESSORS.into_iter().any(is_complete);
            is_complete(named) || is_recoded
        })
    }

    /// Whether the state keeps [`Promise::Readable`].
    pub fn is_readable(&self, state: &State) -> bool {
        if !self.is_metadata_trusted(state) {
            return true;
        }
        let is_found = |named| {
            if state.metadata().versions[named] == Version::Absent {
                // A put that is newer than the backup waits for the salvage.
                return state.recovery == Recovery::Restored;
            }
            let extent = state.metadata().current(named);
            let may_lack = state.ledger.excused[extent] | state.ledger.displaced[extent];
            state.metadata().is_stored(extent) && self.in_reach(state, extent) | may_lack == self.all_slots()
        };
        state.get != Get::Failed && state.ledger.owed().all(is_found)
    }

    /// A lying leader can tell a reader anything, and the wrong places that it has recorded outlast it.
    fn is_metadata_trusted(&self, state: &State) -> bool {
        match state.leader {
            Leader::Honest => true,
            Leader::Lying => false,
            Leader::Replaced => !self.bounds.false_places,
        }
    }
}
