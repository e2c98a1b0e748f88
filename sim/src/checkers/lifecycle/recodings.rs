//! Swaps and releases, each with all its conditions.

use std::collections::BTreeSet;

use guards::{Release, Slots, Swap};
use meta::state::db::tables;
use placement::{Group, Health, SlotState};
use proto::prost::Message;
use proto::{TaskId, wire};

use super::extents::{ExtentKey, row_of};
use super::history::Step;
use super::log::{Effect, RowChange, group_in, slots_where, stripes_of};
use super::{Judge, Judged, manual};
use crate::model::Checked;
use crate::world::cluster::Cluster;

/// The swaps of one entry.
#[derive(Clone, Copy)]
pub(super) struct Batch {
    task: u32,
    /// The retention time until which the old extents stay, unless operators correct it.
    due_ms: u64,
}

impl Judge {
    pub(super) fn judge_swaps(
        &mut self,
        cluster: &Cluster,
        signed: &wire::SwapExtents,
        effect: &Effect,
    ) -> Checked {
        for change in self.log.changes::<wire::ForwardingRow>(effect, tables::RECODED)? {
            let Some(forwarding) = change.after else { continue };
            let statement = wire::Swaps::decode(signed.swaps.clone())?;
            let task = effect.before.task_rows().get(TaskId(statement.task));
            let is_running = task.is_some_and(|task| task.state() == wire::TaskState::Running);
            let is_signed = statement.swaps.iter().any(|swap| {
                swap.new == forwarding.new && swap.old.iter().any(|old| change.key.is(old.group, &old.id))
            });
            for new in &forwarding.new {
                let is_corrupted = cluster.traps.has_corrupted(ExtentKey::of_wire(new.group, &new.id)?.id);
                let judged = self
                    .judge_swap(effect, &statement, change.key, new)?
                    .and_then(|()| Ok(self.rules.count_signers(signing_nodes(signed))?))
                    .and(manual("a swap is the one that the nodes have signed", is_signed))
                    .and(manual(
                        "the second node signs only successors whose shards are right",
                        !is_corrupted,
                    ))
                    .and(self.judge_new_hints(cluster, change.key, &forwarding.new)?)
                    .and(manual("only a running task swaps extents", is_running));
                let step = Step::Swap { new: ExtentKey::of_wire(new.group, &new.id)? };
                self.history.record(cluster, change.key, step, judged);
            }

            let ordered =
                task.and_then(|task| task.recoding.as_ref()?.order.as_ref()).map(|order| order.keep_ms);
            let keep_ms = self.correction(statement.task).map(|row| row.keep_ms).or(ordered).unwrap_or(0);
            let due_ms = self.log.retention_ms().saturating_add(keep_ms);
            self.batches.insert(self.log.index, Batch { task: statement.task, due_ms });
        }
        Ok(())
    }

    fn judge_swap(
        &self,
        effect: &Effect,
        statement: &wire::Swaps,
        old: ExtentKey,
        new: &wire::ExtentRef,
    ) -> Checked<Judged> {
        let key = ExtentKey::of_wire(new.group, &new.id)?;
        let (old_group, _) = group_in(effect.before.map(), old.group)?;
        let (group, profile) = group_in(effect.before.map(), key.group)?;
        let has_moved = |group: &Group| {
            !statement.groups.iter().any(|signed| (signed.group, signed.epoch) == (group.id.0, group.epoch.0))
        };
        let swap = Swap {
            old_row: row_of(&self.log, old)?,
            is_old_forwarded: self.log.row::<wire::ForwardingRow>(tables::RECODED, old)?.is_some(),
            has_old_group_moved: has_moved(old_group),
            new_row: row_of(&self.log, key)?,
            has_new_group_moved: has_moved(group),
            is_lease_over: self.log.is_lease_over(key.id),
        };
        let all = Slots(profile.all_slots());
        let written = self.extents.written(key, group, stripes_of(profile, new.length)).unwrap_or(all);
        if let Err(refusal) = self.rules.swap(swap).and(self.rules.sign(all, written)) {
            return Ok(Err(refusal.into()));
        }
        Ok(manual("a recoding writes to no group below its policy", !group.below_policy))
    }

    pub(super) fn judge_releases(&mut self, cluster: &Cluster, effect: &Effect) -> Checked {
        for change in self.log.changes::<wire::ForwardingRow>(effect, tables::RECODED)? {
            if let RowChange { key, before: Some(before), after: Some(after) } = change
                && before.keeps_old
                && !after.keeps_old
            {
                let judged = self.judge_successors(&before)?.and(self.judge_time_of_release(before.batch));
                self.history.record(cluster, key, Step::Release, judged);
            }
        }
        Ok(())
    }

    /// Judges a release by the extents that have its bytes now. They may have been recoded again.
    fn judge_successors(&self, forwarding: &wire::ForwardingRow) -> Checked<Judged> {
        let map = self.log.machine.map();
        let backups = &self.log.machine.upkeep().backup_places;
        let mut judged = manual("old shards stay until a backup is made", !backups.is_empty());
        let mut waiting = forwarding.new.clone();
        while let Some(successor) = waiting.pop() {
            let key = ExtentKey::of_wire(successor.group, &successor.id)?;
            if let Some(next) = self.log.row::<wire::ForwardingRow>(tables::RECODED, key)? {
                waiting.extend(next.new);
                continue;
            }
            let row: wire::ExtentRow = self.log.row(tables::EXTENTS, key)?.ok_or("a successor has no row")?;
            let (group, _) = group_in(map, key.group)?;
            let verdict = self.rules.release(Release {
                is_needed_by_backup: backups.iter().any(|place| place.oldest_index < forwarding.batch),
                incomplete: Slots(row.missing | slots_where(group, |slot| slot.state != SlotState::Whole)),
                unavailable: Slots(slots_where(group, |slot| map.disk_health(slot.disk) != Health::Up)),
            });
            judged = judged
                .and_then(|()| Ok(verdict?))
                .and(manual("old shards stay while the new group is below its policy", !group.below_policy));
        }
        Ok(judged)
    }

    fn judge_time_of_release(&self, index: u64) -> Judged {
        // The swap may be among the few entries that the judge has not applied itself.
        let Some(batch) = self.batches.get(&index) else { return Ok(()) };
        let due_ms = match self.correction(batch.task) {
            Some(row) if index < row.before_batch => row.due_ms,
            _ => batch.due_ms,
        };
        manual(
            "old shards stay for the time that operators have ordered",
            due_ms <= self.log.retention_ms(),
        )?;
        let task = self.log.machine.task_rows().get(TaskId(batch.task));
        manual(
            "a paused task releases nothing",
            task.is_none_or(|task| task.state() != wire::TaskState::Paused),
        )
    }

    fn correction(&self, task: u32) -> Option<&wire::KeepOldRow> {
        self.log.machine.upkeep().keep_old.iter().find(|row| row.task == task)
    }
}

fn signing_nodes(signed: &wire::SwapExtents) -> usize {
    let signers = signed.signatures.iter().filter_map(|signature| Some(&signature.holder.as_ref()?.identity));
    BTreeSet::from_iter(signers.filter(|identity| identity.starts_with("node/"))).len()
}
