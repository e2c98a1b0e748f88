//! The tasks in memory.

use std::collections::BTreeMap;

use env::{KvRead, StorageError};
use proto::{DiskId, TaskId, wire};

use super::Task;
use crate::db::error::corrupt;
use crate::db::tables as t;
use crate::db::tx::{decode, for_each_row};

/// All tasks, by id.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Tasks {
    tasks: BTreeMap<TaskId, Task>,
    rows: TaskRows,
}

/// The rows of all tasks, by id. They are for replies and for checkers. Rules use [`Tasks`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TaskRows(BTreeMap<TaskId, wire::Task>);

impl Tasks {
    pub(crate) fn load(kv: &dyn KvRead) -> Result<Self, StorageError> {
        let mut tasks = Self::default();
        for_each_row(kv, t::TASKS, t::whole_table(), |_, value| {
            let row = decode(t::TASKS, value)?;
            tasks.insert(Task::from_row(&row)?, row);
            Ok(())
        })?;
        Ok(tasks)
    }

    /// All tasks, by id.
    pub fn all(&self) -> impl Iterator<Item = &Task> {
        self.tasks.values()
    }

    /// The tasks that run or are paused, by id.
    pub fn active(&self) -> impl Iterator<Item = &Task> {
        self.all().filter(|task| task.is_active())
    }

    /// The tasks that run, by id.
    pub fn running(&self) -> impl Iterator<Item = &Task> {
        self.all().filter(|task| task.state == wire::TaskState::Running)
    }

    /// The task with this id.
    pub fn get(&self, id: TaskId) -> Option<&Task> {
        self.tasks.get(&id)
    }

    /// The task with this id, unless it has ended.
    pub fn get_active(&self, id: TaskId) -> Option<&Task> {
        self.get(id).filter(|task| task.is_active())
    }

    /// A task that exists, as the caller knows.
    pub(super) fn known(&self, id: TaskId) -> Result<&Task, StorageError> {
        self.get(id).ok_or_else(|| corrupt(format!("task {id} is not in memory")))
    }

    /// The active task that empties the disk.
    pub fn of_disk(&self, disk: DiskId) -> Option<&Task> {
        self.active().find(|task| task.disks().binary_search(&disk).is_ok())
    }

    pub(super) fn rows(&self) -> &TaskRows {
        &self.rows
    }

    pub(super) fn insert(&mut self, task: Task, row: wire::Task) {
        self.rows.0.insert(task.id, row);
        self.tasks.insert(task.id, task);
    }

    pub(super) fn remove(&mut self, id: TaskId) {
        self.rows.0.remove(&id);
        self.tasks.remove(&id);
    }
}

impl TaskRows {
    /// All rows, by id.
    pub fn all(&self) -> impl Iterator<Item = &wire::Task> {
        self.0.values()
    }

    /// The rows of the tasks that run or are paused, by id.
    pub fn active(&self) -> impl Iterator<Item = &wire::Task> {
        self.all().filter(|row| row.is_active())
    }

    /// The row of the task with this id.
    pub fn get(&self, id: TaskId) -> Option<&wire::Task> {
        self.0.get(&id)
    }
}
