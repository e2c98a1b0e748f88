//! While faults last, the cluster does all the work that they leave possible.
//!
//! [`convergence`](super::convergence) judges a cluster without faults, in which work that has waited in vain gets done after all.
//! Here the faults stay. The manual says which repairs, moves and drops are *due* despite them, and none of those may stay open.
//! Each condition is a sufficient one: where the leader has a choice, or the manual leaves a case open, nothing is due.

use std::collections::BTreeSet;
use std::time::Duration;

use env::{KvRead, Order};
use meta::state::db::tables;
use meta::state::leftover_disks;
use placement::{AdminState, Group, Health, Profile, Slot, SlotState, relocate, slot_bit};
use proto::prost::Message;
use proto::wire::{TaskKind, TaskState};
use proto::{DiskId, ExtentId, GroupId, SlotIndex, StripeIndex, TaskId, wire};

use super::{metadata, recoding};
use crate::model::{Checked, ensure};
use crate::world::active_fault::DiskAt;
use crate::world::cluster::Cluster;
use crate::world::oracle::{self, Committed, Disks, Metadata, shard_name};
use crate::world::process::lock;
use crate::world::verdict::Kind;

/// The name of this checker in [`super::TABLE`].
pub(crate) const NAME: &str = "progress";
/// Several of a node's longest back-offs.
const LIMIT: Duration = Duration::from_secs(300);
const LOOK: Duration = Duration::from_secs(2);
/// The garbage has a slot that has moved under this id.
const WHOLE_SLOT: ExtentId = ExtentId(0);

/// Waits until no work is due. The cluster has to have noticed its faults.
pub(crate) async fn check(cluster: &Cluster) {
    let nothing_is_due = async || {
        let status = cluster.admin().await?.status().await?;
        let latest = oracle::metadata(cluster)?;
        let disks = oracle::disks(cluster);
        Situation { cluster, status, extents: latest.committed(), latest: &latest, disks }.check()?;
        metadata::check(cluster, &[latest]);
        Checked::Ok(())
    };
    match cluster.persist(LIMIT, LOOK, nothing_is_due).await {
        Ok(()) => cluster.world.probe("no work was due under lasting faults"),
        Err(error) => {
            cluster.findings.report(&cluster.world, Kind::Liveness, NAME, format!("after {LIMIT:?}: {error}"))
        }
    }
}

/// The cluster at one moment.
struct Situation<'a> {
    cluster: &'a Cluster,
    /// Only the leader knows for which disks it no longer waits.
    status: wire::GetStatusReply,
    latest: &'a Metadata,
    extents: Vec<Committed>,
    disks: Disks,
}

impl Situation<'_> {
    fn check(&self) -> Checked {
        let map = self.latest.machine.map();
        for group in map.groups().values() {
            let profile = map.profiles().get(&group.profile).ok_or("a group has no profile")?;
            for (index, slot) in group.indexed_slots() {
                self.check_repairs(group, profile, index, slot)?;
                if let Some(reason) = self.reason_to_leave(group, profile, index, slot) {
                    ensure!(
                        !self.has_place(group, index)?,
                        "slot {index} stays, although {reason}: {group:?}"
                    );
                }
            }
        }
        self.check_drains()?;
        self.check_rebalance()?;
        self.check_garbage()?;
        self.check_orphans()?;
        if self.is_sound() {
            recoding::release_amiss(self.latest)?;
        }
        Ok(())
    }

    fn health(&self, disk: DiskId) -> Health {
        self.latest.machine.map().disk_health(disk)
    }

    /// Whether the disk serves, and the cluster knows that.
    fn works(&self, disk: DiskId) -> bool {
        let is_present =
            self.latest.disk_uuid(disk).is_some_and(|uuid| self.disks.by_uuid.contains_key(&uuid));
        let is_on = DiskAt::of(self.cluster, self.latest, disk).is_some_and(|at| at.host.is_alive());
        is_present && is_on && self.health(disk) == Health::Up
    }

    fn is_full(&self, disk: DiskId) -> bool {
        let Some(at) = DiskAt::of(self.cluster, self.latest, disk) else { return false };
        self.cluster
            .nodes()
            .iter()
            .any(|node| node.id == at.node && lock(&node.capacities).contains_key(&at.path))
    }

    fn takes_shards(&self, disk: DiskId) -> bool {
        self.works(disk) && !self.is_full(disk)
    }

    fn has_all_voters(&self) -> bool {
        self.cluster.metas().iter().all(|meta| meta.process.host().is_alive())
    }

    fn extents_of(&self, group: GroupId) -> impl Iterator<Item = &Committed> {
        self.extents.iter().filter(move |extent| extent.group.id == group)
    }

    /// The slots that any extent of the group misses.
    fn missing(&self, group: GroupId) -> u32 {
        self.extents_of(group).fold(0, |slots, extent| slots | extent.missing)
    }

    /// Whether working disks have the slot's shards of the extent, or enough others.
    fn can_repair(&self, extent: &Committed, profile: &Profile, index: SlotIndex) -> bool {
        (0..self.latest.stripes(extent)).map(StripeIndex).all(|stripe| {
            let mut present = 0;
            for (other, slot) in extent.group.indexed_slots() {
                let shard = shard_name(extent.group.id, extent.id, stripe, other);
                if slot.disks().any(|disk| self.works(disk) && self.disks.has(self.latest, disk, &shard)) {
                    present |= slot_bit(other);
                }
            }
            present & slot_bit(index) != 0 || profile.can_make(present, index)
        })
    }

    fn repairable_extent(&self, group: &Group, profile: &Profile, index: SlotIndex) -> Option<ExtentId> {
        let is_due =
            |it: &&Committed| it.missing & slot_bit(index) != 0 && self.can_repair(it, profile, index);
        self.extents_of(group.id).find(is_due).map(|extent| extent.id)
    }

    fn check_repairs(&self, group: &Group, profile: &Profile, index: SlotIndex, slot: &Slot) -> Checked {
        if slot.state == SlotState::Whole {
            let extent =
                self.repairable_extent(group, profile, index).filter(|_| self.takes_shards(slot.disk));
            ensure!(extent.is_none(), "slot {index} does not get the shards of {extent:?}: {group:?}");
            return Ok(());
        }
        let has_source = slot.source().is_some_and(|source| self.health(source) != Health::Down);
        let may_wait = if has_source {
            self.is_in_state(slot.task, TaskState::Paused) || self.is_full(slot.disk)
        } else {
            // A full disk reports the extents for which it has no room.
            slot.source().is_some() && self.is_full(slot.disk)
        };
        let is_possible = self.extents_of(group.id).all(|extent| self.can_repair(extent, profile, index));
        ensure!(may_wait || !is_possible || !self.works(slot.disk), "slot {index} is not rebuilt: {group:?}");
        Ok(())
    }

    fn is_in_state(&self, task: Option<TaskId>, state: TaskState) -> bool {
        task.and_then(|id| self.latest.machine.task_rows().get(id)).is_some_and(|task| task.state() == state)
    }

    fn is_given_up(&self, disk: DiskId) -> bool {
        self.latest.machine.map().disk_duty(disk) == AdminState::Failed && self.health(disk) == Health::Down
    }

    fn is_out(&self, disk: DiskId) -> bool {
        self.is_given_up(disk) || self.status.disks_out.contains(&disk.0)
    }

    fn reason_to_leave(
        &self,
        group: &Group,
        profile: &Profile,
        index: SlotIndex,
        slot: &Slot,
    ) -> Option<&'static str> {
        if self.health(slot.disk) == Health::Down {
            return self.reason_to_leave_absent_disk(group, profile, slot);
        }
        if slot.state != SlotState::Whole || !self.works(slot.disk) {
            return None;
        }
        let is_running = |task: &wire::Task| {
            task.state() == TaskState::Running
                && task.kind() != TaskKind::Scrub
                && task.disks.contains(&slot.disk.0)
        };
        let is_calm_group = group.slots.iter().all(|it| it.state == SlotState::Whole && self.works(it.disk));
        // Only a few slots leave a disk at a time.
        let is_first = self
            .latest
            .machine
            .map()
            .groups()
            .values()
            .flat_map(|it| &it.slots)
            .all(|it| it.source() != Some(slot.disk));
        if !is_calm_group || !is_first {
            None
        } else if self.latest.machine.task_rows().active().any(is_running) {
            Some("its disk is drained")
        } else if self.is_full(slot.disk) && self.repairable_extent(group, profile, index).is_some() {
            Some("its disk has no room for its repair")
        } else if self.is_full(slot.disk)
            && self.extents_of(group.id).next().is_some()
            && self.awaits_copy(slot.disk)
        {
            Some("its disk has no room for a slot that moves there")
        } else {
            None
        }
    }

    /// Whether the disk lacks a shard of a slot that moves to it, and could copy that shard now.
    fn awaits_copy(&self, disk: DiskId) -> bool {
        self.extents.iter().any(|extent| {
            let Some((index, slot)) = extent.group.slot_on(disk) else { return false };
            let shard = shard_name(extent.group.id, extent.id, StripeIndex(0), index);
            let has_shard = |disk| self.works(disk) && self.disks.has(self.latest, disk, &shard);
            let is_copied = extent.missing == 0 && !self.is_in_state(slot.task, TaskState::Paused);
            is_copied && slot.source().is_some_and(has_shard) && !has_shard(disk)
        })
    }

    fn reason_to_leave_absent_disk(
        &self,
        group: &Group,
        profile: &Profile,
        slot: &Slot,
    ) -> Option<&'static str> {
        let slots_where = |holds: &dyn Fn(&Slot) -> bool| -> u32 {
            group.indexed_slots().filter(|(_, slot)| holds(slot)).map(|(index, _)| slot_bit(index)).sum()
        };
        let is_complete = |it: &Slot| it.state != SlotState::Rebuilding { source: None };
        let readable =
            slots_where(&|it| is_complete(it) && it.disks().all(|disk| self.health(disk) != Health::Down));
        let is_lost = |it: &Slot| !is_complete(it) || it.disks().any(|disk| self.is_out(disk));
        let is_endangered =
            group.slots.iter().any(is_lost) && readable.count_ones() as usize == profile.slots_needed();
        let must_leave =
            |disk: DiskId| self.is_out(disk) || is_endangered && self.status.disks_expected.contains(&disk.0);
        let may_return =
            slots_where(&|it| is_complete(it) && !self.is_given_up(it.source().unwrap_or(it.disk)));
        if !must_leave(slot.disk) {
            None
        } else if let Some(source) = slot.source().filter(|source| !must_leave(*source)) {
            self.works(source).then_some("its new disk is gone, and its source works")
        } else if profile.can_read(readable & !self.missing(group.id)) {
            Some("the cluster no longer waits for its disk")
        } else if self.is_given_up(slot.disk) && !profile.can_read(may_return) {
            Some("its disk is given up, and only new disks can get its shards back")
        } else {
            None
        }
    }

    /// Whether a disk with room may take the slot.
    fn has_place(&self, group: &Group, index: SlotIndex) -> Checked<bool> {
        let Ok(found) = relocate(self.latest.machine.map(), group, index) else { return Ok(false) };
        let used_bytes: u64 = self
            .latest
            .disk_uuid(found.to)
            .and_then(|uuid| self.disks.by_uuid.get(&uuid))
            .map_or(0, |disk| disk.survey.shards.iter().map(|shard| shard.place.bytes).sum());
        let has_room = self.takes_shards(found.to) && used_bytes < self.cluster.plan.disk_bytes_min / 3;
        Ok(has_room
            && !group.below_policy
            && !leftover_disks(&self.latest.rows.kv, group.id)?.contains(&found.to))
    }

    /// A drain ends once its disks have nothing left.
    fn check_drains(&self) -> Checked {
        let machine = &self.latest.machine;
        let garbage = self.garbage()?;
        let slots = || machine.map().groups().values().flat_map(|group| &group.slots);
        for task in machine.task_rows().active().filter(|task| task.state() == TaskState::Running) {
            let is_its_disk = |disk: DiskId| task.disks.contains(&disk.0);
            let has_slots =
                slots().any(|slot| slot.task == Some(TaskId(task.id)) || slot.disks().any(is_its_disk));
            let has_garbage =
                garbage.iter().flat_map(|(.., row)| &row.slots).any(|it| is_its_disk(DiskId(it.disk)));
            let is_drain = matches!(task.kind(), TaskKind::DrainDisk | TaskKind::FailDisk);
            ensure!(!is_drain || has_slots || has_garbage, "a task with empty disks goes on: {task:?}");
        }
        Ok(())
    }

    /// A rebalance that has no move under way begins one, or ends. It waits for no disk for ever.
    fn check_rebalance(&self) -> Checked {
        let machine = &self.latest.machine;
        for task in machine.task_rows().active() {
            let is_running = task.kind() == TaskKind::Rebalance && task.state() == TaskState::Running;
            let has_moves = machine.work().moving(TaskId(task.id)) > 0;
            ensure!(!is_running || has_moves, "a rebalance without moves goes on: {task:?}");
        }
        Ok(())
    }

    fn garbage(&self) -> Checked<Vec<(GroupId, ExtentId, wire::GarbageRow)>> {
        let mut garbage = Vec::new();
        for (key, row) in
            self.latest.rows.kv.scan(tables::GARBAGE, &tables::whole_table(), Order::Ascending, usize::MAX)?
        {
            let (group, extent) = tables::extent_of(&key)?;
            garbage.push((group, extent, wire::GarbageRow::decode(row)?));
        }
        Ok(garbage)
    }

    fn can_be_confirmed(&self, group: GroupId, extent: ExtentId) -> bool {
        self.has_all_voters() || !extent.is_of_recoding() && !self.latest.is_recoded(group, extent)
    }

    fn check_garbage(&self) -> Checked {
        for (group, extent, row) in self.garbage()? {
            for left in row.slots.iter().filter(|left| self.takes_shards(DiskId(left.disk))) {
                let is_due = if extent == WHOLE_SLOT {
                    let index = wire::slot_index(left.slot)?;
                    let slot = self
                        .latest
                        .machine
                        .map()
                        .groups()
                        .get(&group)
                        .ok_or("garbage has no group")?
                        .slot(index)?;
                    slot.state == SlotState::Whole
                        && self.works(slot.disk)
                        && self.missing(group) & slot_bit(index) == 0
                } else {
                    self.can_be_confirmed(group, extent)
                };
                ensure!(!is_due, "group {group}, extent {extent}: {left:?} is not dropped");
            }
        }
        Ok(())
    }

    /// These runs have no regular scrub, so the search for orphans has to find them. It leaves a shard to the scrub that has arrived
    /// after the end of its lease.
    fn check_orphans(&self) -> Checked {
        let mut known = BTreeSet::from_iter(self.extents.iter().map(|extent| (extent.group.id, extent.id)));
        known.extend(self.garbage()?.iter().map(|(group, extent, _)| (*group, *extent)));
        for disk in self.latest.machine.map().disks().values().filter(|disk| self.takes_shards(disk.id)) {
            for shard in self.disks.by_uuid.get(&disk.uuid).into_iter().flat_map(|it| it.shards.keys()) {
                let is_orphan =
                    !known.contains(&(shard.group, shard.extent)) && self.latest.grant_is_over(shard.extent);
                let is_timely = lock(&self.cluster.faults.written_in_time).contains(&(disk.uuid, *shard));
                let is_due = is_orphan && is_timely && self.can_be_confirmed(shard.group, shard.extent);
                ensure!(!is_due, "disk {} keeps the orphan {shard}", disk.id);
            }
        }
        Ok(())
    }

    /// Whether nothing keeps the old extents of a recoding from their release.
    fn is_sound(&self) -> bool {
        let is_whole = |extent: &Committed| {
            let Committed { group, missing, .. } = extent;
            *missing == 0
                && !group.below_policy
                && group.slots.iter().all(|it| it.state == SlotState::Whole && self.works(it.disk))
        };
        let is_paused =
            self.latest.machine.task_rows().active().any(|task| task.state() == TaskState::Paused);
        self.has_all_voters() && !is_paused && self.extents.iter().all(is_whole)
    }
}
