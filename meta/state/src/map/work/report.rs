//! Reports of nodes about finished work and about damage.
//!
//! A report may arrive late, twice, or after a change of the map. Items that no longer fit the state are ignored. Items that fit
//! have the same effect each time.

use std::collections::BTreeMap;

use env::{KvRead, StorageError};
use placement::{AdminState, Disk, Group, Health, Slot, SlotState, slot_bit, slot_rebuilt};
use proto::limits::WORK_PAGE_MAX;
use proto::{DiskId, Epoch, ExtentId, GroupId, NodeId, SlotIndex, wire};
use wire::outcome::Outcome;

use crate::db::error::{Error, Result, broken, invalid};
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::map::MapLayer;
use crate::map::work::assign::{can_be_made, misses_for_good};

/// Most items of one report, of all kinds together.
pub const REPORT_ITEMS_MAX: usize = 4 * WORK_PAGE_MAX;

/// One slot of an extent on a disk. The extent [`t::WHOLE_SLOT`] stands for all extents of the slot.
struct Item {
    group: GroupId,
    extent: ExtentId,
    slot: SlotIndex,
    disk: DiskId,
    epoch: Epoch,
}

impl MapLayer {
    pub(crate) fn report_work(&mut self, tx: &mut Tx<'_>, report: wire::ReportWork) -> Result<Outcome> {
        let items = [
            report.dropped.len(),
            report.filled.len(),
            report.rebuilt.len(),
            report.lost.len(),
            report.strays.len(),
            report.damaged.len(),
            report.misfits.len(),
        ];
        let items = items.into_iter().fold(0, usize::saturating_add);
        if items > REPORT_ITEMS_MAX {
            return Err(invalid(format!(
                "the report has {items} items; at most {REPORT_ITEMS_MAX} are allowed: send several"
            )));
        }
        let dropped = parse(report.dropped)?;
        let filled = parse(report.filled)?;
        let rebuilt = parse(report.rebuilt)?;
        let lost = parse(report.lost)?;
        let strays = parse(report.strays)?;
        let damaged = parse(report.damaged)?;
        let misfits = parse(report.misfits)?;
        let node = NodeId(report.node);
        for item in self.of_node(node, dropped) {
            self.dropped(tx, &item)?;
        }
        for item in self.of_node(node, filled) {
            self.filled(tx, &item)?;
        }
        let mut changed = false;
        for item in self.of_node(node, rebuilt) {
            changed |= self.rebuilt(tx, &item)?;
        }
        // Losses come last: a shard that is lost now counts as lost, even if the same report says that it was filled.
        for item in self.of_node(node, lost) {
            self.lost(tx, &item)?;
        }
        for (disk, found) in self.newly_lost(tx, self.of_node(node, damaged))? {
            self.count_damage(tx, disk, found)?;
        }
        for (disk, found) in self.newly_lost(tx, self.of_node(node, misfits))? {
            self.count_found(tx, disk, found);
        }
        for item in self.of_node(node, strays) {
            self.stray(tx, &item)?;
        }
        if changed {
            self.map_changed();
        }
        Ok(Outcome::Done(true))
    }

    /// The items that are about the node's own disks. Items about retired disks are ignored.
    fn of_node(&self, node: NodeId, items: Vec<Item>) -> Vec<Item> {
        let speaks_for = |disk: &Disk| disk.node == node && disk.duty != AdminState::Retired;
        items.into_iter().filter(|item| self.map.disks().get(&item.disk).is_some_and(speaks_for)).collect()
    }

    fn dropped(&mut self, tx: &mut Tx<'_>, item: &Item) -> Result<(), StorageError> {
        let key = t::extent_key(item.group, item.extent);
        let Some(mut row) = tx.row::<wire::GarbageRow>(t::GARBAGE, &key)? else { return Ok(()) };
        if item.extent == t::WHOLE_SLOT && !self.is_dropped_in_time(&tx.view(), item)? {
            return Ok(());
        }
        let done = wire::GarbageSlot { slot: u32::from(item.slot.0), disk: item.disk.0 };
        let before = row.slots.clone();
        row.slots.retain(|slot| *slot != done);
        self.put_garbage(tx, item.group, key, &before, &row);
        Ok(())
    }

    /// Whether a report of a drop is recent enough. An old report must not end a drop that waits until the slot is whole again,
    /// nor the drop of a slot that has been on the disk meanwhile.
    fn is_dropped_in_time(&self, kv: &dyn KvRead, item: &Item) -> Result<bool, StorageError> {
        let group = self.map.groups().get(&item.group);
        let slot = group.and_then(|group| group.slot(item.slot).ok());
        let has_moved = slot.is_none_or(|slot| slot.since_epoch > item.epoch);
        Ok(!has_moved && self.may_drop_slot(kv, item.group, item.slot)?)
    }

    /// Whether former disks of the slot may drop the shards that they keep of it.
    ///
    /// They may when the slot is whole, and every extent that it misses can be reconstructed without them. They also may when the
    /// slot's disk and its source are down and the other slots have enough shards to reconstruct it: then a former disk may be
    /// the only one that is left to take the slot.
    pub(crate) fn may_drop_slot(
        &self,
        kv: &dyn KvRead,
        group: GroupId,
        slot: SlotIndex,
    ) -> Result<bool, StorageError> {
        let Some(group) = self.map.groups().get(&group) else { return Ok(false) };
        let (index, Ok(slot)) = (slot, group.slot(slot)) else { return Ok(false) };
        if slot.state == SlotState::Whole {
            return Ok(!misses_for_good(self, kv, group, index)?);
        }
        let is_down = |disk| self.map.disk_health(disk) == Health::Down;
        let is_lost = is_down(slot.disk) && slot.source().is_none_or(is_down);
        Ok(is_lost && can_be_made(self, kv, group)?)
    }

    fn filled(&mut self, tx: &mut Tx<'_>, item: &Item) -> Result<()> {
        if self.slot_in_epoch(item).is_some() {
            self.mark(tx, item, |missing| missing & !slot_bit(item.slot))?;
        }
        Ok(())
    }

    /// Returns true when the loss was not known.
    fn lost(&mut self, tx: &mut Tx<'_>, item: &Item) -> Result<bool> {
        let group = self.map.groups().get(&item.group);
        let slot = group.and_then(|group| group.slot(item.slot).ok());
        if slot.is_none_or(|slot| slot.disk != item.disk) {
            return Ok(false);
        }
        self.mark(tx, item, |missing| missing | slot_bit(item.slot))
    }

    /// Marks shards as lost and counts them by disk. Repeated reports before the repair count once.
    fn newly_lost(&mut self, tx: &mut Tx<'_>, items: Vec<Item>) -> Result<BTreeMap<DiskId, u32>> {
        let mut found: BTreeMap<DiskId, u32> = BTreeMap::new();
        for item in items {
            if self.lost(tx, &item)? {
                *found.entry(item.disk).or_default() += 1;
            }
        }
        Ok(found)
    }

    /// A disk has shards of a slot that is on another disk, for example from a write that was under way when the slot moved.
    /// These shards become garbage, like the shards that a move leaves behind.
    fn stray(&mut self, tx: &mut Tx<'_>, item: &Item) -> Result<(), StorageError> {
        let slot = self.map.groups().get(&item.group).and_then(|group| group.slot(item.slot).ok());
        if slot.is_some_and(|slot| slot.disks().all(|disk| disk != item.disk)) {
            self.abandon(tx, item.group, item.slot, &[item.disk])?;
        }
        Ok(())
    }

    fn mark(&mut self, tx: &mut Tx<'_>, item: &Item, mask: impl Fn(u32) -> u32) -> Result<bool> {
        let row = tx.row::<wire::ExtentRow>(t::EXTENTS, &t::extent_key(item.group, item.extent))?;
        let Some(row) = row.filter(|row| mask(row.missing) != row.missing) else { return Ok(false) };
        let missing = mask(row.missing);
        self.set_missing(tx, item.group, item.extent, row, missing)?;
        Ok(true)
    }

    /// Returns true when the map has changed.
    fn rebuilt(&mut self, tx: &mut Tx<'_>, item: &Item) -> Result<bool> {
        let Some((group, slot)) = self.slot_in_epoch(item) else { return Ok(false) };
        if slot.state == SlotState::Whole {
            return Ok(false);
        }
        let (source, task) = (slot.source(), slot.task);
        let whole = slot_rebuilt(group, item.slot).map_err(broken)?;
        self.put_group(tx, whole)?;
        self.abandon(tx, item.group, item.slot, source.as_slice())?;
        if let Some(task) = task {
            self.count_moved(tx, task, item.group);
        }
        Ok(true)
    }

    /// The slot, if it has been on the item's disk without a break since the item's epoch.
    fn slot_in_epoch(&self, item: &Item) -> Option<(&Group, &Slot)> {
        let group = self.map.groups().get(&item.group)?;
        let slot = group.slot(item.slot).ok()?;
        let fits = slot.disk == item.disk && slot.since_epoch <= item.epoch && item.epoch <= group.epoch;
        fits.then_some((group, slot))
    }
}

fn parse<T>(items: Vec<T>) -> Result<Vec<Item>>
where
    Item: TryFrom<T, Error = Error>,
{
    items.into_iter().map(Item::try_from).collect()
}

impl TryFrom<wire::DropExtent> for Item {
    type Error = Error;

    fn try_from(drop: wire::DropExtent) -> Result<Self> {
        let extent = if drop.extent.is_empty() { t::WHOLE_SLOT } else { named_extent(&drop.extent)? };
        Ok(Self {
            group: GroupId(drop.group),
            extent,
            slot: wire::slot_index(drop.slot)?,
            disk: DiskId(drop.disk),
            epoch: Epoch(drop.epoch),
        })
    }
}

impl TryFrom<wire::SlotFilled> for Item {
    type Error = Error;

    fn try_from(filled: wire::SlotFilled) -> Result<Self> {
        Ok(Self {
            group: GroupId(filled.group),
            extent: named_extent(&filled.extent)?,
            slot: wire::slot_index(filled.slot)?,
            disk: DiskId(filled.disk),
            epoch: Epoch(filled.epoch),
        })
    }
}

impl TryFrom<wire::SlotRebuilt> for Item {
    type Error = Error;

    fn try_from(rebuilt: wire::SlotRebuilt) -> Result<Self> {
        Ok(Self {
            group: GroupId(rebuilt.group),
            extent: t::WHOLE_SLOT,
            slot: wire::slot_index(rebuilt.slot)?,
            disk: DiskId(rebuilt.disk),
            epoch: Epoch(rebuilt.epoch),
        })
    }
}

fn named_extent(bytes: &[u8]) -> Result<ExtentId> {
    match ExtentId::from_wire(bytes)? {
        t::WHOLE_SLOT => Err(invalid("a report names extent 0; leave the extent out to name a whole slot")),
        extent => Ok(extent),
    }
}
