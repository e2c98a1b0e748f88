//! The administrative state of disks: in service, draining, failed or retired.

use placement::{AdminState, Disk, Health};
use proto::limits::DAMAGE_MS;
use proto::{DiskId, GroupId, NodeId, Timestamp, wire};
use wire::outcome::Outcome;

use crate::db::error::{Result, broken, invalid};
use crate::db::tables as t;
use crate::db::tx::{Tx, decode};
use crate::map::MapLayer;
use crate::map::tasks::Ending;

/// Why a retired disk is down.
pub(crate) const RETIRED: &str = "it is retired: take it out of the node's configuration, or format it again, which \
                                  makes a new disk of it";
/// Garbage rows that one command drops, and garbage rows that it reads.
const FORGOTTEN_MAX: usize = 512;
const READ_MAX: usize = 16 * 1024;

impl MapLayer {
    /// Sets the administrative state of disks that exist. Retired disks stay retired.
    pub(crate) fn set_duty(
        &mut self,
        tx: &mut Tx<'_>,
        disks: &[DiskId],
        duty: AdminState,
        reason: &str,
    ) -> Result<()> {
        let mut changed = false;
        for disk in disks {
            let disk = self.map.disks().get(disk).filter(|disk| disk.duty != AdminState::Retired);
            let Some(mut disk) = disk.cloned() else { continue };
            let awaits_label = self.level() >= proto::Level::TOPOLOGY && disk.awaits_confirmation();
            if disk.duty == duty && !awaits_label {
                continue;
            }
            if duty == AdminState::Retired {
                (disk.health, disk.reason) = (Health::Down, RETIRED.to_owned());
            }
            if duty == AdminState::InService {
                (disk.damaged_shards, disk.damaged_since) = (0, Timestamp::ZERO);
            }
            (disk.duty, disk.duty_reason) = (duty, reason.to_owned());
            changed |= self.put_disk(tx, disk).map_err(broken)?;
        }
        if changed {
            self.map_changed();
        }
        Ok(())
    }

    /// Brings disks back into service, and cancels the tasks that empty them. For a node, these are the disks that are being
    /// drained: a disk that was given up must be named itself.
    pub(crate) fn undrain(&mut self, tx: &mut Tx<'_>, undrain: wire::Undrain) -> Result<Outcome> {
        let disks: Vec<Disk> = match (undrain.node, undrain.disk) {
            (node @ 1.., 0) => {
                let node = self.known_node(node)?;
                let of_node = |disk: &&Disk| {
                    let task = self.tasks.of_disk(disk.id);
                    disk.duty == AdminState::Draining
                        || task.is_some_and(|task| task.drained_node() == Some(node))
                };
                self.map.disks_of(node).filter(of_node).cloned().collect()
            }
            (0, disk @ 1..) => vec![self.known_disk(disk)?.clone()],
            _ => return Err(invalid("name either a node or a disk to bring back into service")),
        };
        let mut cancelled = Vec::new();
        for disk in &disks {
            if disk.duty == AdminState::Retired {
                return Err(invalid(format!("disk {} is retired, and is so for good", disk.id)));
            }
            let Some(task) = self.tasks.of_disk(disk.id) else { continue };
            if undrain.node == 0 && task.disks().len() > 1 {
                let sentence = format!("{} empties disk {}: undrain the node, not the disk", task, disk.id);
                return Err(invalid(sentence));
            }
            cancelled.push(task.id);
        }
        let mut ids: Vec<DiskId> = disks.iter().map(|disk| disk.id).collect();
        if undrain.node != 0 {
            ids = self.keep_given_up(tx, &ids)?;
        }
        cancelled.dedup();
        for task in cancelled {
            self.finish_task(tx, task, &Ending::cancelled());
        }
        self.set_duty(tx, &ids, AdminState::InService, "")?;
        Ok(Outcome::Done(true))
    }

    /// Retires the disks of a node that is removed for good.
    pub(crate) fn forget_node(&mut self, tx: &mut Tx<'_>, forget: wire::ForgetNode) -> Result<Outcome> {
        let id = self.known_node(forget.node)?;
        let disks = self.map.disks_of(id).filter(|disk| disk.duty != AdminState::Retired);
        let disks: Vec<DiskId> = disks.map(|disk| disk.id).collect();
        if disks.is_empty() {
            return Ok(Outcome::Done(true));
        }
        for disk in &disks {
            let groups = self.map.groups_on(*disk).count();
            if groups > 0 {
                let sentence = format!(
                    "disk {disk} of node {id} still has slots of {groups} groups: empty the node first with \
                     `clusterctl node drain {id}`, or wait until its slots are on other nodes"
                );
                return Err(invalid(sentence));
            }
            if let Some(group) = self.missed_elsewhere(*disk) {
                let sentence = format!(
                    "disk {disk} of node {id} may be the last to have an extent of group {group}: wait until that extent is \
                     repaired. If `clusterctl health` reports SET_ASIDE instead, bring the node back or delete the object"
                );
                return Err(invalid(sentence));
            }
        }
        if self.map.nodes().get(&id).is_some_and(|node| node.health != Health::Down) {
            return Err(invalid(format!(
                "node {id} is not down: stop its daemon first, then wait until it is"
            )));
        }
        let mut tasks: Vec<_> =
            disks.iter().filter_map(|disk| self.tasks.of_disk(*disk)).map(|task| task.id).collect();
        tasks.dedup();
        for task in tasks {
            self.finish_task(tx, task, &Ending::done());
        }
        self.set_duty(tx, &disks, AdminState::Retired, "its node was removed")?;
        if self.level() >= proto::Level::CORRECTIONS && self.nodes_in_maintenance().contains(&id) {
            self.change_upkeep(tx, |upkeep| upkeep.maintenance.retain(|row| row.node != id.0));
        }
        Ok(Outcome::Done(true))
    }

    /// Removes a retired disk from the garbage rows: the disk will never be asked to drop anything.
    pub(crate) fn forget_leftovers(
        &mut self,
        tx: &mut Tx<'_>,
        forget: wire::ForgetLeftovers,
    ) -> Result<Outcome> {
        let disk = self.known_disk(forget.disk)?;
        if disk.duty != AdminState::Retired {
            return Err(invalid(format!(
                "disk {} is {}: it may still drop what it kept",
                disk.id, disk.duty
            )));
        }
        let id = disk.id;
        let groups: Vec<GroupId> = self.work.drops(id).map(|(group, _)| group).take(FORGOTTEN_MAX).collect();
        let (mut read, mut forgotten) = (0, 0);
        for group in groups {
            if read >= READ_MAX || forgotten >= FORGOTTEN_MAX {
                break;
            }
            let rows = tx.scan(t::GARBAGE, &t::rows_of(group.0), READ_MAX.saturating_sub(read))?;
            read = read.saturating_add(rows.len());
            for (key, value) in rows {
                if forgotten < FORGOTTEN_MAX {
                    let row = decode(t::GARBAGE, value)?;
                    forgotten += usize::from(self.forget_in_row(tx, group, key, row, id));
                }
            }
        }
        Ok(Outcome::Done(true))
    }

    fn forget_in_row(
        &mut self,
        tx: &mut Tx<'_>,
        group: GroupId,
        key: bytes::Bytes,
        mut row: wire::GarbageRow,
        disk: DiskId,
    ) -> bool {
        let before = row.slots.clone();
        row.slots.retain(|slot| slot.disk != disk.0);
        let found = row.slots.len() < before.len();
        if found {
            self.put_garbage(tx, group, key, &before, &row);
        }
        found
    }

    /// Updates a garbage row that has fewer slots than before, perhaps none.
    pub(crate) fn put_garbage(
        &mut self,
        tx: &mut Tx<'_>,
        group: GroupId,
        key: bytes::Bytes,
        before: &[wire::GarbageSlot],
        row: &wire::GarbageRow,
    ) {
        self.work.garbage(&key, group, before, &row.slots);
        if row.slots.is_empty() {
            self.totals.garbage_extents = self.totals.garbage_extents.saturating_sub(1);
            tx.delete(t::GARBAGE, key);
        } else if row.slots.len() < before.len() {
            tx.put(t::GARBAGE, key, row);
        }
    }

    /// Adds `found` to the count of damaged extents of the disk. A count that is a day old starts over.
    pub(crate) fn count_damage(&mut self, tx: &mut Tx<'_>, disk: DiskId, found: u32) -> Result<()> {
        let Some(mut disk) = self.map.disks().get(&disk).cloned() else { return Ok(()) };
        if damage_is_old(&disk, tx.now) {
            (disk.damaged_shards, disk.damaged_since) = (0, tx.now);
        }
        disk.damaged_shards = disk.damaged_shards.saturating_add(found);
        self.count_found(tx, disk.id, found);
        if self.put_disk(tx, disk).map_err(broken)? {
            self.map_changed();
        }
        Ok(())
    }

    pub(crate) fn known_disk(&self, disk: u32) -> Result<&Disk> {
        let known = self.map.disks().get(&DiskId(disk));
        known.ok_or_else(|| invalid(format!("there is no disk {disk}: see `clusterctl status`")))
    }

    pub(crate) fn known_node(&self, node: u32) -> Result<NodeId> {
        let known = self.map.nodes().get(&NodeId(node)).map(|node| node.id);
        known.ok_or_else(|| invalid(format!("there is no node {node}: see `clusterctl status`")))
    }

    /// Whether the disk has nothing of any group: no slot, no source of a move, and no shards to drop.
    ///
    /// A disk that is out of service and down need not drop its shards first: it may be gone for good, and drops them if it
    /// returns. The disk still does not count as empty while it may have the last copy of a shard.
    pub(crate) fn is_empty_disk(&self, disk: DiskId) -> bool {
        let is_out_of_service = self.map.disk_duty(disk) != AdminState::InService;
        let nobody_drops = is_out_of_service && self.map.disk_health(disk) == Health::Down;
        let keeps_any = if nobody_drops {
            self.missed_elsewhere(disk).is_some()
        } else if self.totals.has_recoded {
            // The drop of a slot leaves only shards that the servers have not confirmed. After a recoding, the confirmation
            // takes all voters and up to an hour.
            self.work.keeps_left_slots(disk)
        } else {
            self.work.drops(disk).next().is_some()
        };
        self.map.groups_on(disk).next().is_none() && !keeps_any
    }

    /// A group for which the disk still has shards to drop while a slot misses an extent. The disk may have the last copy of it.
    pub fn missed_elsewhere(&self, disk: DiskId) -> Option<GroupId> {
        let misses = |group: &GroupId| {
            let group = self.map.groups().get(group);
            group.is_some_and(|group| group.slots.iter().any(|slot| self.work.misses(slot.disk, group.id)))
        };
        self.work.drops(disk).map(|(group, _)| group).find(misses)
    }
}

/// Whether the count of damaged extents is zero, or too old to tell anything.
pub fn damage_is_old(disk: &Disk, now: Timestamp) -> bool {
    let age_ms = now.as_millis().saturating_sub(disk.damaged_since.as_millis());
    disk.damaged_shards == 0 || age_ms > DAMAGE_MS
}
