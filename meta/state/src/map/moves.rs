//! Moving a slot to another disk, and the shards that its former disks keep until the new disk has all of them.

use std::collections::BTreeSet;

use env::{KvRead, StorageError};
use placement::{Group, Health, Slot, SlotState, apply_move, to_placement};
use proto::{Detail, DiskId, Epoch, ErrorCode, Failure, GroupId, SlotIndex, TaskId, wire};
use wire::outcome::Outcome;

use crate::db::error::{Result, invalid};
use crate::db::tables as t;
use crate::db::tx::{Tx, row};
use crate::map::{MapLayer, wrong_map};

impl MapLayer {
    pub(crate) fn move_slot(&mut self, tx: &mut Tx<'_>, to: wire::MoveSlot) -> Result<Outcome> {
        let slot = wire::slot_index(to.slot)?;
        let group = GroupId(to.group);
        let before = self.map.groups().get(&group);
        let before = before.ok_or_else(|| invalid(format!("there is no group {group}")))?.clone();
        if before.epoch != Epoch(to.epoch) {
            let sentence =
                format!("group {group} is in epoch {}, not {}: look at it again", before.epoch, to.epoch);
            let failure = Failure::new(ErrorCode::StaleEpoch, sentence);
            return Err(failure.with(Detail::Epoch(before.epoch)).into());
        }
        let target = DiskId(to.to_disk);
        let leftovers = leftovers(tx, group)?;
        if leftovers.slots.iter().any(|left| left.disk == target.0) {
            let sentence = format!(
                "disk {target} still has to drop what it kept of group {group}: choose another disk, or wait"
            );
            return Err(invalid(sentence));
        }
        let mut after = apply_move(&self.map, &before, slot, target)?;
        let place = usize::from(slot.0);
        if let (Some(was), Some(is)) = (before.slots.get(place), after.slots.get_mut(place)) {
            is.task = self.task_of_move(was, target, TaskId(to.task));
        }
        let abandoned = abandoned(&before, &after, slot);
        self.put_group(tx, after)?;
        self.abandon(tx, group, slot, &abandoned)?;
        self.map_changed();
        Ok(Outcome::Done(true))
    }

    /// Adds the shards that these disks keep of the slot to the garbage. The disks are not told to drop them while the slot is
    /// rebuilding: until then a disk that returns may have the last copy of a shard.
    pub(crate) fn abandon(
        &mut self,
        tx: &mut Tx<'_>,
        group: GroupId,
        slot: SlotIndex,
        disks: &[DiskId],
    ) -> Result<(), StorageError> {
        let mut row = leftovers(tx, group)?;
        let before = row.slots.clone();
        for disk in disks {
            let left = wire::GarbageSlot { slot: u32::from(slot.0), disk: disk.0 };
            if !row.slots.contains(&left) {
                row.slots.push(left);
            }
        }
        if row.slots.len() == before.len() {
            return Ok(());
        }
        if before.is_empty() {
            row.deleted_ms = tx.now.as_millis();
            self.totals.garbage_extents = self.totals.garbage_extents.saturating_add(1);
        }
        let key = t::extent_key(group, t::WHOLE_SLOT);
        self.work.garbage(&key, group, &before, &row.slots);
        tx.put(t::GARBAGE, key, &row);
        Ok(())
    }
}

/// The shards that disks keep of slots that moved away from them.
pub(crate) fn leftovers(tx: &Tx<'_>, group: GroupId) -> Result<wire::GarbageRow, StorageError> {
    Ok(tx.row(t::GARBAGE, &t::extent_key(group, t::WHOLE_SLOT))?.unwrap_or_default())
}

/// Disks that still keep shards of slots that moved away. They get no slot of the group before these shards are dropped.
///
/// # Errors
///
/// Those of the store.
pub fn leftover_disks(kv: &dyn KvRead, group: GroupId) -> Result<BTreeSet<DiskId>, StorageError> {
    let found: Option<wire::GarbageRow> = row(kv, t::GARBAGE, &t::extent_key(group, t::WHOLE_SLOT))?;
    Ok(found.into_iter().flat_map(|row| row.slots).map(|slot| DiskId(slot.disk)).collect())
}

/// The places of the group, for readers that search for shards. For a slot that is rebuilding, or that an extent misses, the
/// answer also names former disks of the slot that are not down and have not dropped their shards.
///
/// # Errors
///
/// Those of the store, and `Corrupt` when the map contradicts itself.
pub fn to_placement_with_kept(state: &MapLayer, kv: &dyn KvRead, group: &Group) -> Result<wire::Placement> {
    let map = state.map();
    let mut placement = to_placement(map, group).map_err(wrong_map)?;
    let is_complete =
        |slot: &Slot| slot.state == SlotState::Whole && !state.work().misses(slot.disk, group.id);
    if group.slots.iter().all(is_complete) {
        return Ok(placement);
    }
    let found: Option<wire::GarbageRow> = row(kv, t::GARBAGE, &t::extent_key(group.id, t::WHOLE_SLOT))?;
    // The disk that had the slot last has the most shards.
    for left in found.into_iter().flat_map(|row| row.slots).rev() {
        let index = wire::slot_index(left.slot).map_err(wrong_map)?;
        let slot = group.slot(index).ok().filter(|slot| !is_complete(slot));
        let Some(place) = slot.and_then(|_| placement.places.get_mut(usize::from(index.0))) else { continue };
        let disk = DiskId(left.disk);
        let node = map.disks().get(&disk).and_then(|disk| map.nodes().get(&disk.node));
        if map.disk_health(disk) != Health::Down
            && let Some(node) = node
        {
            let address = node.address.clone();
            place.kept.push(wire::KeptAt {
                disk: left.disk,
                node: node.id.0,
                address,
                site: node.site.to_string(),
            });
        }
    }
    Ok(placement)
}

/// Disks that had shards of the slot and are no longer part of it.
fn abandoned(before: &Group, after: &Group, slot: SlotIndex) -> Vec<DiskId> {
    let disks =
        |group: &Group| -> Vec<DiskId> { group.slot(slot).into_iter().flat_map(Slot::disks).collect() };
    let kept = disks(after);
    disks(before).into_iter().filter(|disk| !kept.contains(disk)).collect()
}
