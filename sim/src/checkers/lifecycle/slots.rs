//! Moves of slots, and the reports by which the log counts shards as repaired, lost or dropped.
//!
//! The rows are the evidence, and not the commands: each slot that becomes whole needs a report that is allowed to do that.

use guards::{Move, Report, Rule};
use meta::state::db::tables;
use placement::{AdminState, ClusterMap, Group, Health, Slot, SlotState, slot_bit};
use proto::wire::command::Action;
use proto::{DiskId, SlotIndex, TaskId, wire};

use super::extents::ExtentKey;
use super::history::Step;
use super::log::{Effect, RowChange, group_in, slots_where};
use super::{Breach, Judge, Judged, manual};
use crate::model::Checked;
use crate::world::cluster::Cluster;

/// One slot before and after a command.
struct SlotChange<'a> {
    map: &'a ClusterMap,
    /// The group before the command.
    group: &'a Group,
    index: SlotIndex,
    was: &'a Slot,
    is: &'a Slot,
}

impl Judge {
    pub(super) fn judge_slots(&mut self, cluster: &Cluster, action: &Action, effect: &Effect) -> Checked {
        let map = effect.before.map();
        for change in self.log.changes::<wire::ExtentRow>(effect, tables::EXTENTS)? {
            let RowChange { key, before: Some(before), after: Some(after) } = change else { continue };
            let (group, _) = group_in(map, key.group)?;
            for (index, slot) in group.indexed_slots() {
                if before.missing & !after.missing & slot_bit(index) != 0 {
                    let judged = self.judge_report(map, action, key, index)?;
                    self.history.record(cluster, key, Step::Whole { slot: index, disk: slot.disk.0 }, judged);
                }
            }
        }
        if !effect.changes_groups {
            return Ok(());
        }
        for group in map.groups().values() {
            let Some(after) = self.log.machine.map().groups().get(&group.id) else { continue };
            let key = ExtentKey::whole(group.id);
            for ((index, was), is) in group.indexed_slots().zip(&after.slots) {
                let change = SlotChange { map, group, index, was, is };
                let (step, judged) = if was.disk != is.disk {
                    let step =
                        Step::Move { slot: index, from: was.disk.0, to: is.disk.0, epoch: after.epoch.0 };
                    (step, self.judge_move(&change, action, &self.leftovers(key)?))
                } else if was.state != SlotState::Whole && is.state == SlotState::Whole {
                    (
                        Step::Whole { slot: index, disk: is.disk.0 },
                        self.judge_report(map, action, key, index)?,
                    )
                } else {
                    continue;
                };
                let left: wire::GarbageRow =
                    self.log.row_after(effect, tables::GARBAGE, key)?.unwrap_or_default();
                self.history.record(cluster, key, step, judged.and(change.judge_former_disks(&left.slots)));
            }
        }
        Ok(())
    }

    /// The former disks that still keep slots of a group.
    pub(super) fn leftovers(&self, whole: ExtentKey) -> Checked<Vec<wire::GarbageSlot>> {
        Ok(self.log.row::<wire::GarbageRow>(tables::GARBAGE, whole)?.unwrap_or_default().slots)
    }

    fn judge_move(
        &self,
        change: &SlotChange<'_>,
        action: &Action,
        leftovers: &[wire::GarbageSlot],
    ) -> Judged {
        let SlotChange { map, group, index, was, is } = *change;
        let is_down = |disk| map.disk_health(disk) == Health::Down;
        let uses_target =
            |(other, slot): (SlotIndex, &Slot)| other != index && slot.disks().any(|it| it == is.disk);
        self.rules.move_slot(Move {
            is_target_lost: is_down(is.disk),
            is_target_in_group: group.indexed_slots().any(uses_target),
        })?;

        let is_ordered = matches!(action, Action::MoveSlot(order)
            if (order.group, order.epoch, order.to_disk) == (group.id.0, group.epoch.0, is.disk.0));
        manual("a slot moves only on an order for the present epoch of its group", is_ordered)?;
        let is_way_back = was.source() == Some(is.disk);
        let is_fit =
            map.disk_health(is.disk) == Health::Up && map.disk_duty(is.disk) == AdminState::InService;
        manual(
            "a slot moves to a disk that is up and in service, or back to its source",
            is_fit || is_way_back,
        )?;
        let must_drop = leftovers.iter().any(|left| left.disk == is.disk.0);
        manual("a disk gets no slot of a group of which it still has to drop one", !must_drop)?;
        if was.state != SlotState::Whole {
            manual("a slot that is rebuilding leaves only a disk that is down", is_down(was.disk))?;
            manual("a slot gives up no source that is up", is_way_back || was.source().is_none_or(is_down))?;
        }

        let source = if was.state == SlotState::Whole && !is_down(was.disk) { Some(was.disk) } else { None };
        manual(
            "a moved slot is rebuilding, from its former disk if that has all shards",
            is.state == SlotState::Rebuilding { source },
        )?;
        manual("a moved slot begins a new epoch", is.since_epoch > group.epoch)
    }

    /// Judges that the log counts a slot as complete, for one extent or for all.
    fn judge_report(
        &self,
        map: &ClusterMap,
        action: &Action,
        key: ExtentKey,
        index: SlotIndex,
    ) -> Checked<Judged> {
        let mut judged = manual("only the report of a node completes a slot", false);
        let Action::ReportWork(report) = action else { return Ok(judged) };
        let (group, _) = group_in(map, key.group)?;
        let slot = group.slot(index)?;
        let filled = report
            .filled
            .iter()
            .filter(|it| key.is(it.group, &it.extent))
            .map(|it| (it.slot, it.disk, it.epoch));
        let rebuilt =
            report.rebuilt.iter().filter(|it| key.is(it.group, &[])).map(|it| (it.slot, it.disk, it.epoch));
        for (_, disk, epoch) in filled.chain(rebuilt).filter(|(named, ..)| *named == u32::from(index.0)) {
            let verdict = self.rules.report(Report {
                is_on_disk: slot.disk.0 == disk,
                epoch,
                since_epoch: slot.since_epoch.0,
                group_epoch: group.epoch.0,
            });
            judged = judged.or(verdict.map_err(Breach::from).and(judge_sender(map, report, disk)));
        }
        Ok(judged)
    }

    /// Each loss that a node reports of its own slot has to be in the mask afterwards.
    pub(super) fn judge_losses(
        &mut self,
        cluster: &Cluster,
        report: &wire::ReportWork,
        effect: &Effect,
    ) -> Checked {
        if effect.is_refused {
            return Ok(());
        }
        let map = effect.before.map();
        for loss in report.lost.iter().chain(&report.damaged).chain(&report.misfits) {
            let key = ExtentKey::of_wire(loss.group, &loss.extent)?;
            let Some(row) = self.log.row_after::<wire::ExtentRow>(effect, tables::EXTENTS, key)? else {
                continue;
            };
            let slot = wire::slot_index(loss.slot)?;
            let is_on_disk = group_in(map, key.group)?.0.slot(slot).is_ok_and(|it| it.disk.0 == loss.disk);
            if is_on_disk && judge_sender(map, report, loss.disk).is_ok() {
                let verdict = self.rules.require(Rule::MaskRecordsDamage, row.missing & slot_bit(slot) != 0);
                self.history.record(
                    cluster,
                    key,
                    Step::Loss { slot, disk: loss.disk },
                    verdict.map_err(Breach::from),
                );
            }
        }
        Ok(())
    }

    /// A disk that leaves the garbage is never told to drop those shards again, and may get the slot back.
    pub(super) fn judge_dropped(
        &mut self,
        cluster: &Cluster,
        report: &wire::ReportWork,
        effect: &Effect,
    ) -> Checked {
        let map = effect.before.map();
        for RowChange { key, before, after } in
            self.log.changes::<wire::GarbageRow>(effect, tables::GARBAGE)?
        {
            let staying = after.unwrap_or_default().slots;
            for gone in before.unwrap_or_default().slots.into_iter().filter(|it| !staying.contains(it)) {
                let slot = wire::slot_index(gone.slot)?;
                let is_named = |it: &&wire::DropExtent| {
                    key.is(it.group, &it.extent) && (it.slot, it.disk) == (gone.slot, gone.disk)
                };
                let epoch = report.dropped.iter().filter(is_named).map(|it| it.epoch).max();
                let mut judged =
                    manual("shards count as dropped only on the report of their disk", epoch.is_some())
                        .and(judge_sender(map, report, gone.disk));
                if key.is_whole() {
                    let since = group_in(map, key.group)?.0.slot(slot)?.since_epoch.0;
                    judged = judged
                        .and(manual(
                            "the report of a drop is void if the slot has moved since",
                            epoch >= Some(since),
                        ))
                        .and(self.judge_end_of_leftover(map, key, slot)?);
                }
                self.history.record(cluster, key, Step::Dropped { slot, disk: gone.disk }, judged);
            }
        }
        Ok(())
    }

    /// Operators remove the disks of a drain that is done, with the shards that those still keep.
    pub(super) fn judge_end_of_drain(
        &mut self,
        cluster: &Cluster,
        end: &wire::EndTask,
        effect: &Effect,
    ) -> Checked {
        let Some(task) = effect.before.task_rows().get(TaskId(end.id)) else { return Ok(()) };
        let is_done = !effect.is_refused && task.is_active() && end.state() == wire::TaskState::Done;
        if !is_done || task.kind() == wire::TaskKind::Scrub {
            return Ok(());
        }
        for group in effect.before.map().groups().values() {
            let key = ExtentKey::whole(group.id);
            for left in self.leftovers(key)?.iter().filter(|left| task.disks.contains(&left.disk)) {
                let is_complete = self.log.stored_in(group.id)?.iter().all(|(_, row)| row.missing == 0);
                let judged = manual(
                    "a drain ends only when its disks cannot have the last copy of a shard",
                    is_complete,
                );
                self.history.record(cluster, key, Step::Drained { disk: left.disk }, judged);
            }
        }
        Ok(())
    }

    /// Judges that the former disks of a slot give their shards up. They may have the last copies.
    pub(super) fn judge_end_of_leftover(
        &self,
        map: &ClusterMap,
        whole: ExtentKey,
        index: SlotIndex,
    ) -> Checked<Judged> {
        let (group, profile) = group_in(map, whole.group)?;
        let slot = group.slot(index)?;
        let serves = |disk| map.disk_health(disk) != Health::Down;
        let readable = slots_where(group, |slot| match slot.state {
            SlotState::Whole => serves(slot.disk),
            SlotState::Rebuilding { source } => serves(slot.disk) && source.is_some_and(serves),
        });
        let masks = Vec::from_iter(self.log.stored_in(group.id)?.into_iter().map(|(_, row)| row.missing));
        if slot.state == SlotState::Whole {
            let is_safe = |missing: &u32| {
                missing & slot_bit(index) == 0 || profile.can_make(readable & !missing, index)
            };
            let condition = "former disks keep a slot while it misses an extent that cannot be reconstructed";
            return Ok(manual(condition, masks.iter().all(is_safe)));
        }
        let is_lost = !slot.disks().any(serves);
        let is_readable = masks.iter().all(|missing| profile.can_read(readable & !missing));
        let condition = "former disks keep a slot until it is whole, unless its disks are down and it can be reconstructed";
        Ok(manual(condition, is_lost && is_readable))
    }
}

impl SlotChange<'_> {
    /// Readers and repairs find the shards on a former disk only through the garbage, and only the garbage has them dropped.
    fn judge_former_disks(&self, leftovers: &[wire::GarbageSlot]) -> Judged {
        let is_known = |disk: DiskId| {
            let left = wire::GarbageSlot { slot: self.index.0.into(), disk: disk.0 };
            self.is.disks().any(|it| it == disk) || leftovers.contains(&left)
        };
        manual("the metadata remembers each disk that a slot leaves", self.was.disks().all(is_known))
    }
}

fn judge_sender(map: &ClusterMap, report: &wire::ReportWork, disk: u32) -> Judged {
    let disk = map.disks().get(&DiskId(disk));
    let is_own = disk.is_some_and(|disk| disk.node.0 == report.node && disk.duty != AdminState::Retired);
    manual("a node reports only on its own disks, and on no retired one", is_own)
}
