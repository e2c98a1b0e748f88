//! Tasks: long-running work that an operator or the cluster itself began.
//!
//! A task has the request and its progress. The remaining work is read off the map each time, so that it cannot be lost or become
//! outdated. `apply` alone counts progress, when slots become whole. So progress never falls, and no leader has to remember it. A
//! task that empties disks counts every slot that leaves them, whatever moved the slot. The task is done when a check of the map
//! finds the disks empty.

pub mod begin;
mod list;
pub mod scrub;
mod task;

use placement::{AdminState, Health, REASON_BYTES_MAX, Slot};
use proto::{DiskId, GroupId, Level, TaskId, wire};
use wire::TaskState;
use wire::outcome::Outcome;

use crate::db::error::{Result, invalid};
use crate::db::parse::{next_id, shortened};
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::map::MapLayer;

pub use list::{TaskRows, Tasks};
pub use task::{Deletion, Drain, DrainCause, Job, Leave, Progress, Recoding, Restore, Scope, Scrub, Task};

/// Finished tasks that are kept for operators.
const ENDED_MAX: usize = 100;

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

impl MapLayer {
    /// The tasks of operators and of the cluster itself.
    pub fn tasks(&self) -> &Tasks {
        &self.tasks
    }

    /// The same tasks as they are stored, and as operators get them.
    pub fn task_rows(&self) -> &TaskRows {
        self.tasks.rows()
    }

    /// The active task that is restoring a tenant.
    pub(crate) fn restore_of(&self, tenant: &str) -> Option<&Task> {
        self.tasks.active().find(|task| matches!(task.job, Job::Restore(_)) && task.tenant() == Some(tenant))
    }

    /// Whether a paused task moves the slot from a disk that is not down. A slot that has to be reconstructed is never paused.
    pub fn is_paused(&self, slot: &Slot) -> bool {
        let task = slot.task.and_then(|task| self.tasks.get(task));
        let is_paused = task.is_some_and(|task| task.state == TaskState::Paused);
        is_paused && slot.source().is_some_and(|source| self.map.disk_health(source) != Health::Down)
    }

    /// Takes the id for a new task.
    pub(crate) fn take_task_id(&mut self) -> Result<TaskId> {
        let (id, next) = next_id(self.totals.next_task, "tasks")?;
        self.totals.next_task = next;
        Ok(TaskId(id))
    }

    /// Stores a new or a changed task.
    pub(crate) fn put_task(&mut self, tx: &mut Tx<'_>, task: Task) {
        let row = task.to_row();
        tx.put(t::TASKS, t::number_key(row.id), &row);
        self.tasks.insert(task, row);
    }

    /// Ends a task. The caller handles the task's disks. Only the latest `ENDED_MAX` finished tasks are kept.
    pub(crate) fn finish_task(&mut self, tx: &mut Tx<'_>, id: TaskId, ending: &Ending) {
        let Some(mut task) = self.tasks.get_active(id).cloned() else { return };
        // The moves that a task has begun go on after its end. Nodes learn only with a new map that these are no longer paused.
        if task.state == TaskState::Paused && self.level() >= Level::CORRECTIONS {
            self.map_changed();
        }
        task.state = ending.state;
        if !ending.reason.is_empty() {
            task.reason.clone_from(&ending.reason);
        }
        task.ended_ms = tx.now.as_millis();
        self.put_task(tx, task);
        let ended = self.tasks.all().filter(|task| !task.is_active());
        let mut ended: Vec<(u64, TaskId)> = ended.map(|task| (task.ended_ms, task.id)).collect();
        ended.sort_unstable();
        for (_, id) in ended.iter().take(ended.len().saturating_sub(ENDED_MAX)) {
            self.tasks.remove(*id);
            tx.delete(t::TASKS, t::number_key(id.0));
        }
    }

    /// Pauses, resumes or cancels a task, or sets its limit.
    pub(crate) fn set_task(&mut self, tx: &mut Tx<'_>, set: wire::SetTask) -> Result<Outcome> {
        let Some(mut task) = self.tasks.get(TaskId(set.id)).cloned() else {
            return Err(invalid(format!("there is no task {}: see `clusterctl task ls`", set.id)));
        };
        let wanted = match TaskState::try_from(set.state) {
            Ok(TaskState::Unspecified) if set.limit_bytes_per_s.is_none() => {
                return Err(invalid("nothing is asked for: name a state or a limit"));
            }
            Ok(TaskState::Unspecified) => task.state,
            Ok(state @ (TaskState::Running | TaskState::Paused | TaskState::Cancelled)) => state,
            Ok(TaskState::Done | TaskState::Failed) | Err(_) => {
                return Err(invalid("a task can be paused, resumed or cancelled, nothing else"));
            }
        };
        if !task.is_active() {
            if wanted == task.state && set.limit_bytes_per_s.is_none() {
                return Ok(Outcome::Task(task.to_row()));
            }
            // The moves that a cancelled task has begun keep its limit, so that limit can still be changed.
            if let Some(limit) = set.limit_bytes_per_s
                && wanted == task.state
                && self.work.moving(task.id) > 0
                && self.level() >= Level::CORRECTIONS
            {
                task.limit_bytes_per_s = limit;
                let row = task.to_row();
                self.put_task(tx, task);
                return Ok(Outcome::Task(row));
            }
            return Err(invalid(format!("{task} has ended ({}): begin a new one", task.state.name())));
        }
        task.limit_bytes_per_s = set.limit_bytes_per_s.unwrap_or(task.limit_bytes_per_s);
        if wanted == TaskState::Cancelled {
            return self.cancel_task(tx, task);
        }
        if task.state != wanted {
            // Nodes learn of the change with the map.
            self.map_changed();
        }
        task.state = wanted;
        let row = task.to_row();
        if self.tasks.get(task.id) != Some(&task) {
            self.put_task(tx, task);
        }
        Ok(Outcome::Task(row))
    }

    /// Ends an active task before its time, and brings its disks back into service.
    fn cancel_task(&mut self, tx: &mut Tx<'_>, task: Task) -> Result<Outcome> {
        let id = task.id;
        if let Job::Deletion(_) = task.job {
            let sentence = format!(
                "{task} cannot be undone: `clusterctl task pause {id}` keeps what is left from being deleted"
            );
            return Err(invalid(sentence));
        }
        let mut disks = task.disks().to_vec();
        if task.drained_node().is_some() {
            disks = self.keep_given_up(tx, &disks)?;
        }
        self.put_task(tx, task);
        self.finish_task(tx, id, &Ending::cancelled());
        self.set_duty(tx, &disks, AdminState::InService, "")?;
        Ok(Outcome::Task(self.tasks.get(id).map(Task::to_row).unwrap_or_default()))
    }

    /// Ends an active task as the leader asks. `is_finished` says whether the state shows that no work is left.
    pub(crate) fn close_task(
        &mut self,
        tx: &mut Tx<'_>,
        task: &Task,
        end: &wire::EndTask,
        is_finished: bool,
    ) -> Result<Outcome> {
        let state = match end.state() {
            TaskState::Done if is_finished => TaskState::Done,
            TaskState::Done => return Err(invalid(format!("{task} is not done"))),
            TaskState::Failed if matches!(task.job, Job::Rebalance { .. }) => TaskState::Failed,
            _ => return Err(invalid(format!("{task} cannot end so"))),
        };
        let reason = shortened(&end.reason, REASON_BYTES_MAX);
        self.finish_task(tx, task.id, &Ending { state, reason });
        if let Job::Drain(Drain { cause: DrainCause::Disk(Leave::Replace(new)), disks, .. }) = &task.job {
            let reason = match new {
                None => format!("task {}: replaced", task.id),
                Some(new) => format!("task {}: replaced by disk {new}", task.id),
            };
            self.set_duty(tx, disks, AdminState::Retired, &reason)?;
        }
        Ok(Outcome::Done(true))
    }

    /// Whether the map shows no work of the task any more.
    pub fn is_finished(&self, task: &Task) -> bool {
        match &task.job {
            Job::Drain(drain) => {
                self.work.moving(task.id) == 0 && drain.disks.iter().all(|disk| self.is_empty_disk(*disk))
            }
            // Only the leader can tell whether further slots should move.
            Job::Rebalance { .. } => self.work.moving(task.id) == 0,
            Job::Scrub(scrub) => scrub.slots.done >= scrub.slots.total,
            // A deletion or a restore ends itself, and a recoding has its own rule.
            Job::Deletion(_) | Job::Restore(_) | Job::Recoding(_) => false,
        }
    }

    /// The task that a slot belongs to after its move to disk `to`. Only a rebalance can be `asked` for.
    pub(crate) fn task_of_move(&self, before: &Slot, to: DiskId, asked: TaskId) -> Option<TaskId> {
        let by_disk = self.tasks.of_disk(before.disk).map(|task| task.id);
        let asked = self.tasks.get_active(asked).filter(|task| matches!(task.job, Job::Rebalance { .. }));
        let task = by_disk.or(before.task).or(asked.map(|task| task.id))?;
        // A move to another disk that the task has to empty is no progress.
        if self.tasks.get(task).is_some_and(|task| task.disks().contains(&to)) { None } else { Some(task) }
    }

    /// Counts a slot that the task moved and that has become whole.
    pub(crate) fn count_moved(&mut self, tx: &mut Tx<'_>, task: TaskId, group: GroupId) {
        let Some(mut task) = self.tasks.get_active(task).cloned() else { return };
        if let Job::Drain(Drain { slots, .. }) | Job::Rebalance { slots } = &mut task.job {
            slots.add(1, self.slot_bytes(group));
            self.put_task(tx, task);
        }
    }
}
