//! The invariants of the state, checked before the changes of a command are written.
//!
//! [`check`] reads only the rows that a command has changed, as they were before and as they are now. Its cost grows with the
//! command, never with the cluster. `MetaState::put_group` checks the changes of groups when they are made.
//!
//! A command that would break an invariant is a bug, or has met a damaged store. Nothing of it is written. The leader finds that in
//! the [trial](meta::raft::trial), and does not propose the command. The message has the number of the invariant and the values.
//! `docs/invariants.md` explains each number.
//!
//! [`verify`] checks the same invariants from all rows, for tests and the simulator.

mod books;
mod rows;
pub mod snapshot;
#[cfg(test)]
mod tests;
pub mod verify;
pub(crate) mod verify_sites;

use std::fmt;

use env::StorageError;
use placement::{Group, Slot};
use proto::{Level, wire};

use crate::MetaState;
use crate::db::error::corrupt;
use crate::db::tx::Tx;

macro_rules! invariants {
    ($($(#[$doc:meta])* $name:ident = $number:literal;)*) => {
        /// The invariants of the state. Their numbers are stable: new numbers are added, and none is used again.
        /// docs/invariants.md has a line for each.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[repr(u8)]
        pub enum Invariant {
            $($(#[$doc])* $name = $number,)*
        }

        impl Invariant {
            /// All invariants, in the order of their numbers.
            pub const ALL: &[Self] = &[$(Self::$name,)*];
        }
    };
}

invariants! {
    /// Cluster time falls only when it returns with the clocks, to a time that a majority has signed.
    ClusterTime = 1;
    /// No id is given twice, and the cluster never goes back to a lower level or an older version of its map.
    Progress = 2;
    /// A group has as many slots as its profile wants, on different disks that exist.
    GroupSlots = 3;
    /// The epoch of a group never falls, and rises when a slot moves to another disk.
    GroupEpoch = 4;
    /// No disk is told to drop a slot that it holds.
    SlotInUse = 5;
    /// An extent misses only slots that its group has, and the table of incomplete extents has the same slots.
    ExtentSlots = 6;
    /// At its commit an extent has as many durable slots as its profile wants.
    ExtentDurable = 7;
    /// The size of an object or a part is the sum of its extents, or the number of its inline bytes.
    ObjectSize = 8;
    /// An extent belongs to exactly one object, part or shared content, which has the extent's length.
    ExtentOwner = 9;
    /// An extent is either in use or garbage, and what is no longer in use becomes garbage.
    ExtentGarbage = 10;
    /// A shared content counts the objects that have it.
    ContentObjects = 11;
    /// Counters change by the number of added and removed items, and never fall below zero.
    Counters = 12;
    /// An upload is listed among the open uploads of its bucket, under its key, until it is completed or aborted.
    UploadListed = 13;
    /// A bucket with locked versions has object lock, and is not being deleted. A bucket with object lock has versioning.
    LockedBucket = 14;
    /// The keys of a tenant have different ids. Each has a wrap, unless it is erased, and then it has none.
    TenantKeys = 15;
}

impl Invariant {
    /// The number in messages and in docs/invariants.md.
    pub const fn number(self) -> u8 {
        self as u8
    }

    /// The error of a command that would break the invariant.
    pub(crate) fn broken(self, values: impl fmt::Display) -> StorageError {
        corrupt(format!("{self} does not hold: {values}"))
    }

    /// Whether [`broken`](Self::broken) has made this error.
    pub fn has_caused(self, error: &StorageError) -> bool {
        error.to_string().starts_with(&format!("{self} "))
    }
}

impl fmt::Display for Invariant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "INV-{}", self.number())
    }
}

/// Checks the changes of a command. `before` are the totals before the command.
///
/// # Errors
///
/// The first invariant that does not hold; those of the store.
pub(crate) fn check(state: &MetaState, before: &wire::Totals, tx: &Tx<'_>) -> Result<(), StorageError> {
    let cluster_time_ms = state.totals.cluster_time_ms;
    if state.protection().returned.as_ref().is_some_and(|returned| returned.time_ms == cluster_time_ms) {
        check_progress(&wire::Totals { cluster_time_ms, ..before.clone() }, &state.totals)?;
    } else {
        check_progress(before, &state.totals)?;
    }
    if tx.has_changes() { books::check(state, before, tx) } else { Ok(()) }
}

fn check_progress(before: &wire::Totals, after: &wire::Totals) -> Result<(), StorageError> {
    if after.cluster_time_ms < before.cluster_time_ms {
        let (from, to) = (before.cluster_time_ms, after.cluster_time_ms);
        return Err(
            Invariant::ClusterTime.broken(format_args!("cluster time falls from {from} ms to {to} ms"))
        );
    }
    let level = |totals: &wire::Totals| u64::from(Level::from_wire(totals.level).number());
    let pairs = [
        ("the version of the map", before.map_version, after.map_version),
        ("the level", level(before), level(after)),
        ("the next disk", before.next_disk.into(), after.next_disk.into()),
        ("the next profile", before.next_profile.into(), after.next_profile.into()),
        ("the next group", before.next_group.into(), after.next_group.into()),
        ("the next tenant", before.next_tenant.into(), after.next_tenant.into()),
        ("the next bucket", before.next_bucket.into(), after.next_bucket.into()),
        ("the next task", before.next_task.into(), after.next_task.into()),
    ];
    if let Some((name, from, to)) = pairs.into_iter().find(|(_, before, after)| after < before) {
        return Err(Invariant::Progress.broken(format_args!("{name} falls from {from} to {to}")));
    }
    if !before.cluster_id.is_empty() && after.cluster_id != before.cluster_id {
        let (from, to) = (&before.cluster_id, &after.cluster_id);
        return Err(
            Invariant::Progress.broken(format_args!("the id of the cluster goes from {from:?} to {to:?}"))
        );
    }
    Ok(())
}

/// Checks a group that replaces `before`. `leftovers` are the shards of the group that disks still have to drop. They are only
/// read when a slot has moved.
///
/// # Errors
///
/// The first invariant that does not hold; those of `leftovers`.
pub(crate) fn check_group(
    before: &Group,
    after: &Group,
    leftovers: impl FnOnce() -> Result<wire::GarbageRow, StorageError>,
) -> Result<(), StorageError> {
    let (id, from, to) = (after.id, before.epoch, after.epoch);
    let mut moved = after.indexed_slots().filter(|(index, slot)| {
        let was_here = |was: &Slot| was.disk == slot.disk;
        !before.slot(*index).is_ok_and(was_here)
    });
    let Some((index, slot)) = moved.next() else {
        if to < from {
            let values = format!("the epoch of group {id} falls from {from} to {to}");
            return Err(Invariant::GroupEpoch.broken(values));
        }
        return Ok(());
    };
    if to <= from {
        let values = format!(
            "slot {index} of group {id} moves to disk {}, and the epoch goes from {from} to {to}",
            slot.disk
        );
        return Err(Invariant::GroupEpoch.broken(values));
    }
    let leftovers = leftovers()?.slots;
    for (index, slot) in std::iter::once((index, slot)).chain(moved) {
        if leftovers.iter().any(|left| left.slot == u32::from(index.0) && left.disk == slot.disk.0) {
            let values = format!(
                "slot {index} of group {id} moves to disk {}, which still has to drop that slot",
                slot.disk
            );
            return Err(Invariant::SlotInUse.broken(values));
        }
    }
    Ok(())
}
