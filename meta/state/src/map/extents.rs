//! The rows of extents, and their way to the garbage.
//!
//! Repairs and moves work on extents, and need not know the objects. So the map counts each extent, with the slots that it misses.
//! The layers above say when one is added, and when nothing owns it any more.

use env::StorageError;
use placement::Group;
use proto::{ExtentId, GroupId, wire};

use crate::db::error::{Result, corrupt};
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::map::MapLayer;

impl MapLayer {
    /// Moves extents that are no longer reachable to the garbage, with their successors.
    pub(crate) fn retire_extents(&mut self, tx: &mut Tx<'_>, extents: &[wire::ExtentRef]) -> Result<()> {
        for (extent, forwarding) in self.with_successors(&tx.view(), extents.to_vec())? {
            tx.work += 1;
            match forwarding {
                Some(row) => self.end_forwarding(tx, &extent, &row)?,
                None => self.retire_extent(tx, &extent)?,
            }
        }
        Ok(())
    }

    /// Adds the row of a new extent, and counts it.
    pub(crate) fn insert_extent(
        &mut self,
        tx: &mut Tx<'_>,
        group: GroupId,
        extent: ExtentId,
        row: wire::ExtentRow,
    ) -> Result<()> {
        self.totals.extents = self.totals.extents.saturating_add(1);
        self.count_bytes(tx, group, 0, row.length);
        self.set_missing(tx, group, extent, wire::ExtentRow { missing: 0, ..row }, row.missing)
    }

    /// Whether an extent with this key was committed, and still has a row.
    pub(crate) fn is_known_extent(&self, tx: &Tx<'_>, key: &[u8]) -> Result<bool> {
        Ok(tx.get(t::EXTENTS, key)?.is_some()
            || tx.get(t::GARBAGE, key)?.is_some()
            || self.forwarding(&tx.view(), key)?.is_some())
    }

    pub(crate) fn retire_extent(&mut self, tx: &mut Tx<'_>, extent: &wire::ExtentRef) -> Result<()> {
        let (id, extent) = (GroupId(extent.group), extent_id(extent)?);
        let key = t::extent_key(id, extent);
        let row: Option<wire::ExtentRow> = tx.row(t::EXTENTS, &key)?;
        let row = row.ok_or_else(|| corrupt(format!("extent {extent} of group {id} has no row")))?;
        let group = self.map.groups().get(&id).ok_or_else(|| corrupt(format!("group {id} is unknown")))?;
        let slots = garbage_slots(group);
        self.work.missing(group, row.missing, 0);
        self.work.garbage(&key, id, &[], &slots);
        self.count_missing(row.missing, 0);
        self.totals.extents = self.totals.extents.saturating_sub(1);
        self.totals.garbage_extents = self.totals.garbage_extents.saturating_add(1);
        self.count_bytes(tx, id, row.length, 0);
        if row.missing != 0 {
            tx.delete(t::INCOMPLETE, key.clone());
        }
        tx.delete(t::EXTENTS, key.clone());
        let garbage =
            wire::GarbageRow { length: row.length, slots, deleted_ms: tx.now.as_millis(), payer: row.payer };
        tx.put(t::GARBAGE, key, &garbage);
        Ok(())
    }

    /// Sets the mask of an existing extent in both tables and in all counters.
    pub(crate) fn set_missing(
        &mut self,
        tx: &mut Tx<'_>,
        group: GroupId,
        extent: ExtentId,
        row: wire::ExtentRow,
        missing: u32,
    ) -> Result<()> {
        let known =
            self.map.groups().get(&group).ok_or_else(|| corrupt(format!("group {group} is unknown")))?;
        self.work.missing(known, row.missing, missing);
        self.count_missing(row.missing, missing);
        let key = t::extent_key(group, extent);
        if missing != 0 {
            tx.put_bytes(t::INCOMPLETE, key.clone(), t::mask_value(missing));
        } else if row.missing != 0 {
            tx.delete(t::INCOMPLETE, key.clone());
        }
        tx.put(t::EXTENTS, key, &wire::ExtentRow { missing, ..row });
        Ok(())
    }

    pub(crate) fn count_missing(&mut self, before: u32, after: u32) {
        let is_incomplete = |mask: u32| Some(u64::from(mask != 0));
        let slots = |mask: u32| Some(u64::from(mask.count_ones()));
        let totals = &mut self.totals;
        totals.extents_incomplete =
            changed(totals.extents_incomplete, is_incomplete(before), is_incomplete(after));
        totals.slots_missing = changed(totals.slots_missing, slots(before), slots(after));
    }
}

/// The id of the extent that a row refers to.
pub(crate) fn extent_id(extent: &wire::ExtentRef) -> Result<ExtentId, StorageError> {
    ExtentId::from_wire(&extent.id).map_err(|error| corrupt("an object's extent").because(error))
}

pub(crate) fn changed(count: u64, before: Option<u64>, after: Option<u64>) -> u64 {
    count.saturating_add(after.unwrap_or_default()).saturating_sub(before.unwrap_or_default())
}

/// Every disk that may have a shard of the group's extents: the disks of the slots, and the sources of moves.
fn garbage_slots(group: &Group) -> Vec<wire::GarbageSlot> {
    let places = group.indexed_slots().flat_map(|(index, slot)| slot.disks().map(move |disk| (index, disk)));
    places.map(|(index, disk)| wire::GarbageSlot { slot: index.0.into(), disk: disk.0 }).collect()
}

/// The total length of some extents.
pub(crate) fn bytes_of(extents: &[wire::ExtentRef]) -> u64 {
    extents.iter().fold(0, |sum, extent| sum.saturating_add(extent.length))
}
