//! The one way in which a placement group changes. It checks the invariants of groups, which need no other rows.

use env::StorageError;
use placement::{Group, Slot};
use proto::wire;

use crate::db::error::Result;
use crate::db::invariant::Invariant;
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::map::MapLayer;
use crate::map::moves::leftovers;

impl MapLayer {
    /// Puts a group into memory and its table.
    ///
    /// # Errors
    ///
    /// When the group breaks an invariant, which means that the caller did not check it.
    pub(crate) fn put_group(&mut self, tx: &mut Tx<'_>, group: Group) -> Result<(), StorageError> {
        let id = group.id;
        let before = self.map.groups().get(&id).cloned();
        if let Some(before) = &before {
            check_group(before, &group, || leftovers(tx, id))?;
        }
        let row = wire::Group::from(&group);
        self.map.put_group(group).map_err(|error| Invariant::GroupSlots.broken(error))?;
        if let Some(after) = self.map.groups().get(&id) {
            self.work.put_group(before.as_ref(), after);
        }
        tx.put(t::GROUPS, t::number_key(id.0), &row);
        Ok(())
    }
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
