//! The progress of a task never falls and counts each slot once. A completed task has done all its work, and every task
//! ends after the cluster has repaired itself.

use std::collections::BTreeMap;
use std::time::Duration;

use env::{KvRead, Order};
use meta::state::MetaState;
use meta::state::db::tables;
use placement::{AdminState, Slot};
use proto::prost::Message;
use proto::wire::{Task, TaskKind, TaskState};
use proto::{DiskId, TaskId, wire};

use crate::world::cluster::Cluster;
use crate::world::oracle::{self, Disks, Metadata};
use crate::world::verdict::Kind;

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = "tasks";

/// The interval between two checks.
const LOOK: Duration = Duration::from_secs(1);

/// A task at the last sample.
struct LastSample {
    /// The most slots that may be counted in total.
    slots_max: u64,
    last: Task,
}

/// All observed tasks.
#[derive(Default)]
pub(super) struct Tasks {
    applied: u64,
    seen: BTreeMap<u32, LastSample>,
}

impl Tasks {
    /// Compares with the last sample, and with the places of the slots.
    pub(super) fn check(&mut self, cluster: &Cluster, latest: &Metadata) {
        if latest.rows.applied < self.applied {
            // The server with the latest entry has lost entries that it had not flushed.
            return;
        }
        self.applied = latest.rows.applied;
        let machine = &latest.machine;
        for task in machine.task_rows().all() {
            if task.ended_ms > 0 && self.seen.get(&task.id).is_none_or(|seen| seen.last.ended_ms == 0) {
                ending(task).into_iter().for_each(|probe| cluster.world.probe(probe));
            }
            let found = self.compare(machine, task).and_then(|()| is_true(machine, task));
            if let Err(text) = found {
                cluster.findings.report(&cluster.world, Kind::Correctness, NAME, format!("{text}: {task:?}"));
            }
        }
    }

    fn compare(&mut self, machine: &MetaState, task: &Task) -> Result<(), String> {
        let Some(seen) = self.seen.get_mut(&task.id) else {
            if let Some((newest, _)) = self.seen.last_key_value().filter(|(newest, _)| **newest > task.id) {
                return Err(format!("it is new, and there was one with id {newest}"));
            }
            let slots_max = task.slots_done.saturating_add(slots_left(machine, task));
            self.seen.insert(task.id, LastSample { slots_max, last: task.clone() });
            return Ok(());
        };
        let before = std::mem::replace(&mut seen.last, task.clone());
        let fell = task.slots_done < before.slots_done
            || task.bytes_done < before.bytes_done
            || task.slots_total < before.slots_total
            || task.bytes_total < before.bytes_total;
        if fell {
            return Err(format!("its progress fell from {before:?}"));
        }
        if (task.created_ms, task.node) != (before.created_ms, before.node) {
            return Err(format!("another task had its id: {before:?}"));
        }
        // The limit of a cancelled task still governs its last moves.
        if before.ended_ms > 0
            && *task != (Task { limit_bytes_per_s: task.limit_bytes_per_s, ..before.clone() })
        {
            return Err(format!("it had ended as {before:?}"));
        }
        let leaves = !matches!(
            task.kind(),
            TaskKind::Rebalance
                | TaskKind::Scrub
                | TaskKind::DeleteBucket
                | TaskKind::DeleteTenant
                | TaskKind::Restore
                | TaskKind::Recode
        );
        if leaves && task.slots_done > seen.slots_max {
            return Err(format!("{} slots were to leave when it began, so many cannot have", seen.slots_max));
        }
        Ok(())
    }
}

/// The name of the rare situation for the end of a task.
fn ending(task: &Task) -> Option<&'static str> {
    match (task.state(), task.kind()) {
        (TaskState::Cancelled, _) => Some("a task was cancelled"),
        (TaskState::Done, TaskKind::DrainNode | TaskKind::DrainDisk) => Some("a drain was done"),
        (TaskState::Done, TaskKind::FailDisk) => Some("a disk that was given up was left"),
        (TaskState::Done, TaskKind::ReplaceDisk) => Some("a replacement was done"),
        (TaskState::Done, TaskKind::Rebalance) => Some("a rebalance was done"),
        (TaskState::Done, TaskKind::Recode) => Some("a recoding was done"),
        (TaskState::Done, TaskKind::Scrub) => Some("a scrub was done"),
        (TaskState::Done, TaskKind::DeleteBucket) => Some("a bucket was deleted with its objects"),
        _ => None,
    }
}

/// The slots that the task may still count. A slot that is leaving one of its disks may return, and must then leave again.
fn slots_left(machine: &MetaState, task: &Task) -> u64 {
    let is_left = |slot: &&Slot| {
        slot.task == Some(TaskId(task.id))
            || slot.source().into_iter().chain([slot.disk]).any(|disk| task.disks.contains(&disk.0))
    };
    machine.map().groups().values().flat_map(|group| &group.slots).filter(is_left).count() as u64
}

/// Returns an error if a completed task has not done its work.
fn is_true(machine: &MetaState, task: &Task) -> Result<(), String> {
    if task.slots_done > task.slots_total || task.bytes_done > task.bytes_total {
        return Err("more is done than there is to do".to_owned());
    }
    let map = machine.map();
    let duty = match task.kind() {
        TaskKind::DrainDisk => Some(AdminState::Draining),
        TaskKind::FailDisk | TaskKind::ReplaceDisk => Some(AdminState::Failed),
        _ => None,
    };
    let has_another = |disk: &&u32| duty.is_some_and(|duty| map.disk_duty(DiskId(**disk)) != duty);
    if let Some(disk) = task.disks.iter().filter(|_| task.ended_ms == 0).find(has_another) {
        return Err(format!("disk {disk} is {}", map.disk_duty(DiskId(*disk))));
    }
    let has_slots = |disk: &&u32| {
        let disk = DiskId(**disk);
        map.disk_duty(disk) != AdminState::InService && map.groups_on(disk).next().is_some()
    };
    // A disk may have returned to service since, and be drained again.
    let is_left_by_another =
        |disk: &&u32| machine.tasks().of_disk(DiskId(**disk)).is_some_and(|other| other.id.0 != task.id);
    let mut disks = task.disks.iter().filter(|_| task.state() == TaskState::Done);
    match disks.find(|disk| has_slots(disk) && !is_left_by_another(disk)) {
        Some(disk) => Err(format!("it is done, and disk {disk} has slots")),
        None => Ok(()),
    }
}

/// Describes why tasks have not ended, or why disks that are out of service still have shards.
pub(super) fn amiss(latest: &Metadata, disks: &Disks) -> Result<(), String> {
    let machine = &latest.machine;
    if let Some(task) = machine.task_rows().active().next() {
        let of = |disk: &u32| {
            let disk = DiskId(*disk);
            let on: Vec<_> = machine.map().groups_on(disk).collect();
            format!("disk {disk}: {on:?}")
        };
        let on: Vec<String> = task.disks.iter().map(of).collect();
        return Err(format!("a task goes on: {task:?}; {}", on.join(", ")));
    }
    let map = machine.map();
    let rows = latest.rows.kv.scan(tables::GARBAGE, &tables::whole_table(), Order::Ascending, usize::MAX);
    for (_, value) in rows.map_err(|error| error.to_string())? {
        let row = wire::GarbageRow::decode(value).map_err(|error| error.to_string())?;
        let mut retired = row.slots.iter().map(|slot| DiskId(slot.disk));
        if let Some(disk) = retired.find(|disk| map.disk_duty(*disk) == AdminState::Retired) {
            return Err(format!("disk {disk} is retired, and shall drop something"));
        }
    }
    for disk in
        map.disks().values().filter(|disk| matches!(disk.duty, AdminState::Draining | AdminState::Failed))
    {
        let Some(there) = disks.by_uuid.get(&disk.uuid) else { continue };
        if let Some(shard) = there.shards.keys().find(|shard| latest.grant_is_over(shard.extent)) {
            return Err(format!("disk {} is {} and empty, and still keeps {shard}", disk.id, disk.duty));
        }
    }
    Ok(())
}

/// Waits at most this time until the task has ended, and returns it.
pub(super) async fn ended(cluster: &Cluster, id: u32, limit: Duration) -> Result<Task, String> {
    let deadline = cluster.world.now() + limit;
    loop {
        let known =
            oracle::latest(cluster).and_then(|latest| latest.machine.task_rows().get(TaskId(id)).cloned());
        match known {
            Some(task) if !matches!(task.state(), TaskState::Running | TaskState::Paused) => return Ok(task),
            Some(task) if cluster.world.now() > deadline => {
                return Err(format!("{} s after its beginning it goes on: {task:?}", limit.as_secs()));
            }
            None if cluster.world.now() > deadline => return Err("nobody knows it".to_owned()),
            _ => cluster.world.sleep(LOOK).await,
        }
    }
}
