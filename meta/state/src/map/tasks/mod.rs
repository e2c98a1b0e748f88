//! Tasks: long-running work that an operator or the cluster itself began.
//!
//! A row has the request and its progress. The remaining work is read off the map each time, so that it cannot be lost or become
//! outdated. `apply` alone counts progress, when slots become whole. So progress never falls, and no leader has to remember it. A
//! task that empties disks counts every slot that leaves them, whatever moved the slot. The task is done when a check of the map
//! finds the disks empty.

pub mod begin;
pub mod scrub;

use std::collections::BTreeMap;

use env::StorageError;
use placement::{AdminState, Disk, Health, REASON_BYTES_MAX, Slot};
use proto::{DiskId, GroupId, NodeId, TaskId, wire};
use wire::outcome::Outcome;
use wire::{TaskKind, TaskState};

use crate::db::error::{Result, corrupt, invalid};
use crate::db::parse::shortened;
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::map::MapLayer;

/// Finished tasks that are kept for operators.
const ENDED_MAX: usize = 100;

/// All tasks, by id.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Tasks {
    rows: BTreeMap<u32, wire::Task>,
}

/// The disks that a scrub reads, and how.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scope {
    /// Only the disks of this node are read.
    pub node: Option<NodeId>,
    /// Only this disk is read.
    pub disk: Option<DiskId>,
    /// Parity is compared with data, too.
    pub deep: bool,
}

impl Scope {
    /// The scope of a task; `None` when the task is not a scrub.
    pub fn of(task: &wire::Task) -> Option<Self> {
        let scrub = task.scrub.as_ref()?;
        let node = Some(NodeId(task.node)).filter(|node| node.0 > 0);
        let disk = Some(DiskId(scrub.disk)).filter(|disk| disk.0 > 0);
        Some(Self { node, disk, deep: scrub.deep })
    }

    /// Whether the scrub reads the disk.
    pub fn covers(&self, disk: &Disk) -> bool {
        disk.duty != AdminState::Retired
            && self.node.is_none_or(|node| node == disk.node)
            && self.disk.is_none_or(|only| only == disk.id)
    }
}

/// A task that exists already for a goal.
#[derive(Clone, Debug, PartialEq)]
pub enum ExistingTask {
    /// The task runs already.
    Runs(TaskId),
    /// A task for a weaker reason exists, and the goal takes it over.
    TakesOver(TaskId),
    /// There is no such task. A new task would empty these disks.
    New(Vec<DiskId>),
}

/// The final state of a task, with its reason.
pub(crate) struct Ending {
    state: TaskState,
    reason: String,
}

impl Ending {
    pub(crate) fn done() -> Self {
        Self { state: TaskState::Done, reason: String::new() }
    }

    pub(crate) fn failed(reason: &str) -> Self {
        Self { state: TaskState::Failed, reason: shortened(reason, REASON_BYTES_MAX) }
    }

    pub(crate) fn cancelled() -> Self {
        Self { state: TaskState::Cancelled, reason: String::new() }
    }
}

impl Tasks {
    /// All tasks, by id.
    pub fn all(&self) -> impl Iterator<Item = &wire::Task> {
        self.rows.values()
    }

    /// Tasks that run or are paused, by id.
    pub fn active(&self) -> impl Iterator<Item = &wire::Task> {
        self.rows.values().filter(|task| task.is_active())
    }

    /// The task with this id.
    pub fn get(&self, id: TaskId) -> Option<&wire::Task> {
        self.rows.get(&id.0)
    }

    /// A task that exists, as the caller knows.
    pub(crate) fn known(&self, id: TaskId) -> Result<&wire::Task, StorageError> {
        self.get(id).ok_or_else(|| corrupt(format!("task {id} is not in memory")))
    }

    /// The active task that empties the disk.
    pub fn of_disk(&self, disk: DiskId) -> Option<&wire::Task> {
        self.active().find(|task| task.disks.binary_search(&disk.0).is_ok())
    }

    pub(crate) fn remember(&mut self, task: wire::Task) {
        self.rows.insert(task.id, task);
    }
}

/// `task 4 (drain of node 3)`.
pub fn describe(task: &wire::Task) -> String {
    let disk = task.disks.first().copied().unwrap_or_default();
    let what = match task.kind() {
        TaskKind::DrainNode => format!("drain of node {}", task.node),
        TaskKind::DrainDisk => format!("drain of disk {disk}"),
        TaskKind::FailDisk => format!("disk {disk} has failed"),
        TaskKind::ReplaceDisk => format!("replacement of disk {disk}"),
        TaskKind::Rebalance => "rebalance".to_owned(),
        TaskKind::Scrub => match Scope::of(task) {
            Some(Scope { disk: Some(disk), .. }) => format!("scrub of disk {disk}"),
            Some(Scope { node: Some(node), .. }) => format!("scrub of node {node}"),
            _ => "scrub of all disks".to_owned(),
        },
        TaskKind::DeleteBucket => format!("deletion of bucket {}/{}", task.tenant, task.bucket),
        TaskKind::DeleteTenant => format!("deletion of tenant {}", task.tenant),
        TaskKind::Restore => format!("restore of tenant {}", task.tenant),
        TaskKind::Recode => {
            format!("recoding of {}", task.recode().map(wire::Recode::subject).unwrap_or_default())
        }
        TaskKind::Unspecified => "of an unknown kind".to_owned(),
    };
    format!("task {} ({what})", task.id)
}

impl MapLayer {
    /// The tasks of operators and of the cluster itself.
    pub fn tasks(&self) -> &Tasks {
        &self.tasks
    }

    /// Whether a paused task moves the slot from a disk that is not down. A slot that has to be reconstructed is never paused.
    pub fn is_paused(&self, slot: &Slot) -> bool {
        let task = slot.task.and_then(|task| self.tasks.get(task));
        let is_paused = task.is_some_and(|task| task.state() == TaskState::Paused);
        is_paused && slot.source().is_some_and(|source| self.map.disk_health(source) != Health::Down)
    }

    pub(crate) fn put_task(&mut self, tx: &mut Tx<'_>, task: wire::Task) {
        tx.put(t::TASKS, t::number_key(task.id), &task);
        self.tasks.remember(task);
    }

    /// Ends a task. The caller handles the task's disks. Only the latest `ENDED_MAX` finished tasks are kept.
    pub(crate) fn finish_task(&mut self, tx: &mut Tx<'_>, id: u32, ending: &Ending) {
        let Some(mut task) = self.tasks.rows.get(&id).filter(|task| task.is_active()).cloned() else {
            return;
        };
        task.set_state(ending.state);
        if !ending.reason.is_empty() {
            task.reason.clone_from(&ending.reason);
        }
        task.ended_ms = tx.now.as_millis();
        self.put_task(tx, task);
        let ended = self.tasks.all().filter(|task| !task.is_active());
        let mut ended: Vec<(u64, u32)> = ended.map(|task| (task.ended_ms, task.id)).collect();
        ended.sort_unstable();
        for (_, id) in ended.iter().take(ended.len().saturating_sub(ENDED_MAX)) {
            self.tasks.rows.remove(id);
            tx.delete(t::TASKS, t::number_key(*id));
        }
    }

    /// Pauses, resumes or cancels a task, or sets its limit.
    pub(crate) fn set_task(&mut self, tx: &mut Tx<'_>, set: wire::SetTask) -> Result<Outcome> {
        let task = self.tasks.rows.get(&set.id);
        let mut task = task
            .ok_or_else(|| invalid(format!("there is no task {}: see `clusterctl task ls`", set.id)))?
            .clone();
        let wanted = match TaskState::try_from(set.state) {
            Ok(TaskState::Unspecified) if set.limit_bytes_per_s.is_none() => {
                return Err(invalid("nothing is asked for: name a state or a limit"));
            }
            Ok(TaskState::Unspecified) => task.state(),
            Ok(state @ (TaskState::Running | TaskState::Paused | TaskState::Cancelled)) => state,
            Ok(TaskState::Done | TaskState::Failed) | Err(_) => {
                return Err(invalid("a task can be paused, resumed or cancelled, nothing else"));
            }
        };
        if !task.is_active() {
            if wanted == task.state() && set.limit_bytes_per_s.is_none() {
                return Ok(Outcome::Task(task));
            }
            let sentence =
                format!("{} has ended ({}): begin a new one", describe(&task), task.state().name());
            return Err(invalid(sentence));
        }
        if task.kind().is_deletion() && wanted == TaskState::Cancelled {
            let sentence = format!(
                "{} cannot be undone: `clusterctl task pause {}` keeps what is left from being deleted",
                describe(&task),
                task.id
            );
            return Err(invalid(sentence));
        }
        task.limit_bytes_per_s = set.limit_bytes_per_s.unwrap_or(task.limit_bytes_per_s);
        if wanted == TaskState::Cancelled {
            let (id, mut disks) = (task.id, task.disks.clone());
            if task.kind() == TaskKind::DrainNode {
                disks = self.keep_given_up(tx, &disks)?;
            }
            self.put_task(tx, task);
            self.finish_task(tx, id, &Ending::cancelled());
            self.set_duty(tx, &disks, AdminState::InService, "")?;
            return Ok(Outcome::Task(self.tasks.rows.get(&id).cloned().unwrap_or_default()));
        }
        if task.state() != wanted {
            // Nodes learn of the change with the map.
            self.map_changed();
        }
        task.set_state(wanted);
        if self.tasks.rows.get(&task.id) != Some(&task) {
            self.put_task(tx, task.clone());
        }
        Ok(Outcome::Task(task))
    }

    /// Ends an active task as the leader asks. `is_finished` says whether the state shows that no work is left.
    pub(crate) fn close_task(
        &mut self,
        tx: &mut Tx<'_>,
        task: wire::Task,
        end: &wire::EndTask,
        is_finished: bool,
    ) -> Result<Outcome> {
        let state = match end.state() {
            TaskState::Done if is_finished => TaskState::Done,
            TaskState::Done => return Err(invalid(format!("{} is not done", describe(&task)))),
            TaskState::Failed if task.kind() == TaskKind::Rebalance => TaskState::Failed,
            _ => return Err(invalid(format!("{} cannot end so", describe(&task)))),
        };
        let reason = shortened(&end.reason, REASON_BYTES_MAX);
        self.finish_task(tx, task.id, &Ending { state, reason });
        if task.kind() == TaskKind::ReplaceDisk {
            let reason = match task.to_disk {
                0 => format!("task {}: replaced", task.id),
                new => format!("task {}: replaced by disk {new}", task.id),
            };
            self.set_duty(tx, &task.disks, AdminState::Retired, &reason)?;
        }
        Ok(Outcome::Done(true))
    }

    /// Whether the disks of the task are empty, and all slots that it moved are whole. For a rebalance, only the leader can tell
    /// what is left to move. A scrub is finished when all its slots are recorded as read.
    pub fn is_finished(&self, task: &wire::Task) -> bool {
        if task.kind() == TaskKind::Scrub {
            return task.slots_done >= task.slots_total;
        }
        // A deletion or a restore ends itself, and the recoder ends a recoding.
        if !task.kind().moves_slots() {
            return false;
        }
        self.work.moving(TaskId(task.id)) == 0
            && task.disks.iter().all(|disk| self.is_empty_disk(DiskId(*disk)))
    }

    /// The task that a slot belongs to after its move to disk `to`.
    pub(crate) fn task_of_move(&self, before: &Slot, to: DiskId, asked: u32) -> Option<TaskId> {
        let by_disk = self.tasks.of_disk(before.disk).map(|task| TaskId(task.id));
        let asked = self.tasks.get(TaskId(asked));
        let asked = asked.filter(|task| task.is_active() && task.kind() == TaskKind::Rebalance);
        let task = by_disk.or(before.task).or(asked.map(|task| TaskId(task.id)))?;
        // A move to another disk that the task has to empty is no progress.
        let leaves = self.tasks.get(task).is_some_and(|row| row.disks.binary_search(&to.0).is_ok());
        (!leaves).then_some(task)
    }

    /// Counts a slot that the task moved and that has become whole.
    pub(crate) fn count_moved(&mut self, tx: &mut Tx<'_>, task: TaskId, group: GroupId) {
        let bytes = self.slot_bytes(group);
        let Some(mut task) = self.tasks.get(task).filter(|task| task.is_active()).cloned() else { return };
        task.count_done(1, bytes);
        self.put_task(tx, task);
    }

    /// The task that is restoring a tenant.
    pub(crate) fn restore_of(&self, tenant: &str) -> Option<&wire::Task> {
        self.tasks.active().find(|task| task.kind() == TaskKind::Restore && task.tenant == tenant)
    }
}
