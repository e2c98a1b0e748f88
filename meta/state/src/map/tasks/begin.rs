//! The beginning of a task: the request, a task that does the same already, and obstacles.
//!
//! This module does not check whether the cluster has room for the task. That needs all slots and the reports of the disks, so
//! the leader checks it before it proposes anything.

use placement::{AdminState, REASON_BYTES_MAX};
use proto::{DiskId, NodeId, TaskId, wire};
use wire::outcome::Outcome;
use wire::{TaskKind, TaskState};

use crate::db::error::{Error, Result, invalid};
use crate::db::parse::shortened;
use crate::db::tx::Tx;
use crate::map::MapLayer;
use crate::map::tasks::{Drain, DrainCause, Job, Leave, Progress, Scope, Scrub, Task};

/// Tasks that run or are paused at once.
const ACTIVE_MAX: usize = 256;

/// The work of a task, on nodes and disks that exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TaskGoal {
    /// All slots leave the node's disks.
    DrainNode(NodeId),
    /// All slots leave the disk, for this reason.
    LeaveDisk(DiskId, Leave),
    /// Slots go from full disks to empty ones.
    Rebalance,
    /// Shards are read and verified against their checksums.
    Scrub(Scope),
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

impl MapLayer {
    /// The goal that a request stands for, and the task that exists for it.
    ///
    /// # Errors
    ///
    /// `InvalidRequest` for a node or disk that does not exist or has nothing to move, or when another task conflicts. The
    /// message names that task.
    pub fn find_goal(&self, begin: &wire::BeginTask) -> Result<(TaskGoal, ExistingTask)> {
        self.require_bootstrapped()?;
        let goal = self.parse_goal(begin)?;
        let found = match goal {
            TaskGoal::Rebalance => {
                let running = self.tasks.active().find(|task| matches!(task.job, Job::Rebalance { .. }));
                running.map_or(ExistingTask::New(Vec::new()), |task| ExistingTask::Runs(task.id))
            }
            TaskGoal::DrainNode(node) => self.look_at_node(node)?,
            TaskGoal::LeaveDisk(disk, why) => self.look_at_disk(disk, why)?,
            TaskGoal::Scrub(scope) => self.look_at_scrub(scope)?,
        };
        if matches!(found, ExistingTask::New(_)) && self.tasks.active().count() >= ACTIVE_MAX {
            return Err(invalid(format!("{ACTIVE_MAX} tasks run at once: wait for some, or cancel them")));
        }
        Ok((goal, found))
    }

    fn parse_goal(&self, begin: &wire::BeginTask) -> Result<TaskGoal> {
        let disk = || Ok::<DiskId, Error>(self.known_disk(begin.disk)?.id);
        let goal = match TaskKind::try_from(begin.kind) {
            Ok(TaskKind::DrainNode) => TaskGoal::DrainNode(self.known_node(begin.node)?),
            Ok(TaskKind::DrainDisk) => TaskGoal::LeaveDisk(disk()?, Leave::Drain),
            Ok(TaskKind::FailDisk) => TaskGoal::LeaveDisk(disk()?, Leave::Fail),
            Ok(TaskKind::ReplaceDisk) => {
                TaskGoal::LeaveDisk(disk()?, Leave::Replace(self.parse_new_disk(begin)?))
            }
            Ok(TaskKind::Rebalance) => TaskGoal::Rebalance,
            Ok(TaskKind::Scrub) => TaskGoal::Scrub(self.parse_scope(begin)?),
            Ok(
                TaskKind::Unspecified
                | TaskKind::DeleteBucket
                | TaskKind::DeleteTenant
                | TaskKind::Restore
                | TaskKind::Recode,
            )
            | Err(_) => {
                return Err(invalid(format!("tasks of kind {} are unknown: expected 1 to 6", begin.kind)));
            }
        };
        let (has_node, has_disk) = match goal {
            TaskGoal::DrainNode(_) => (true, false),
            TaskGoal::LeaveDisk(..) => (false, true),
            TaskGoal::Rebalance => (false, false),
            TaskGoal::Scrub(scope) => (scope.node.is_some(), scope.disk.is_some() && scope.node.is_none()),
        };
        if (begin.node != 0) != has_node || (begin.disk != 0) != has_disk {
            return Err(invalid("a task is for a node, for a disk, or for the cluster: name one of them"));
        }
        Ok(goal)
    }

    fn parse_scope(&self, begin: &wire::BeginTask) -> Result<Scope> {
        let node = (begin.node != 0).then(|| self.known_node(begin.node)).transpose()?;
        let disk = (begin.disk != 0).then(|| self.known_disk(begin.disk)).transpose()?;
        Ok(Scope { node, disk: disk.map(|disk| disk.id), deep: begin.deep })
    }

    fn parse_new_disk(&self, begin: &wire::BeginTask) -> Result<Option<DiskId>> {
        if begin.to_disk == 0 {
            return Ok(None);
        }
        let new = self.known_disk(begin.to_disk)?;
        if begin.to_disk == begin.disk || new.duty != AdminState::InService {
            let sentence =
                format!("disk {} cannot replace disk {}: name a new one, in service", new.id, begin.disk);
            return Err(invalid(sentence));
        }
        Ok(Some(new.id))
    }

    fn look_at_node(&self, node: NodeId) -> Result<ExistingTask> {
        let mut disks = Vec::new();
        for disk in self.map.disks_of(node).filter(|disk| disk.duty != AdminState::Retired) {
            match self.tasks.of_disk(disk.id) {
                Some(task) if task.drained_node() == Some(node) => return Ok(ExistingTask::Runs(task.id)),
                Some(task) if reason_to_leave(task) == Some(Leave::Drain) => return Err(in_the_way(task)),
                // Another task empties the disk already, for a stronger reason.
                Some(_) => {}
                None if disk.duty.is_given_up() => {}
                None => disks.push(disk.id),
            }
        }
        if disks.is_empty() {
            return Err(invalid(format!("node {node} has no disk in service: there is nothing to drain")));
        }
        Ok(ExistingTask::New(disks))
    }

    fn look_at_disk(&self, disk: DiskId, why: Leave) -> Result<ExistingTask> {
        if let Some(task) = self.tasks.of_disk(disk) {
            return match reason_to_leave(task) {
                Some(Leave::Replace(_)) if why >= Leave::Fail => Ok(ExistingTask::Runs(task.id)),
                Some(known) if known == why => Ok(ExistingTask::Runs(task.id)),
                Some(known) if known < why => Ok(ExistingTask::TakesOver(task.id)),
                // One disk of a node that is being drained has failed. Its slots leave it anyway, only sooner.
                None if why == Leave::Fail && self.map.disk_duty(disk).is_given_up() => {
                    Ok(ExistingTask::Runs(task.id))
                }
                None if why == Leave::Fail => Ok(ExistingTask::TakesOver(task.id)),
                _ => Err(in_the_way(task)),
            };
        }
        match self.map.disk_duty(disk) {
            AdminState::Retired => Err(invalid(format!("disk {disk} is retired: it has nothing to leave"))),
            AdminState::Failed if why == Leave::Drain => {
                Err(invalid(format!("disk {disk} has failed, and its slots have left it: replace it")))
            }
            _ => Ok(ExistingTask::New(vec![disk])),
        }
    }

    /// Begins a task that works on disks, or answers with the task that does this work already.
    pub(crate) fn begin_disk_task(&mut self, tx: &mut Tx<'_>, begin: wire::BeginTask) -> Result<Outcome> {
        let (goal, found) = self.find_goal(&begin)?;
        let task = match found {
            ExistingTask::Runs(task) => self.tasks.known(task)?.clone(),
            ExistingTask::TakesOver(task) => self.take_over(tx, &begin.reason, goal, task)?,
            ExistingTask::New(disks) => self.new_task(tx, &begin, goal, disks)?,
        };
        Ok(Outcome::Task(task.to_row()))
    }

    /// The cluster itself gives up a disk.
    pub(crate) fn fail_disk(&mut self, tx: &mut Tx<'_>, fail: wire::FailDisk) -> Result<Outcome> {
        let kind = TaskKind::FailDisk.into();
        let begin = wire::BeginTask { kind, disk: fail.disk, reason: fail.reason, ..Default::default() };
        self.begin_disk_task(tx, begin)
    }

    /// Gives a disk that a task empties already a stronger reason to leave.
    fn take_over(&mut self, tx: &mut Tx<'_>, reason: &str, goal: TaskGoal, task: TaskId) -> Result<Task> {
        let mut task = self.tasks.known(task)?.clone();
        let (TaskGoal::LeaveDisk(disk, why), Job::Drain(drain)) = (goal, &mut task.job) else {
            return Ok(task);
        };
        let cause = DrainCause::Disk(why);
        // The drain of a node stays as it is, since it has other disks, too.
        if let DrainCause::Disk(_) = drain.cause {
            drain.cause = cause;
            // The task for the weaker reason may have been paused.
            task.state = TaskState::Running;
            self.put_task(tx, task.clone());
        }
        self.set_duty(tx, &[disk], cause.duty(), &duty_reason(&task, reason))?;
        Ok(task)
    }

    /// Called when the drain of a node with these disks is cancelled. Disks that were given up meanwhile are still emptied, each
    /// by a task of its own from now on. Returns the other disks.
    pub(crate) fn keep_given_up(&mut self, tx: &mut Tx<'_>, disks: &[DiskId]) -> Result<Vec<DiskId>> {
        let (given_up, others): (Vec<DiskId>, Vec<DiskId>) =
            disks.iter().partition(|disk| self.map.disk_duty(**disk) == AdminState::Failed);
        let ids = u32::try_from(given_up.len()).ok().and_then(|new| self.totals.next_task.checked_add(new));
        ids.ok_or_else(|| invalid("the ids of tasks are used up"))?;
        for disk in given_up {
            let reason = self.known_disk(disk.0)?.duty_reason.clone();
            let begin = wire::BeginTask { reason, ..Default::default() };
            // The number of running tasks is not limited here, since each disk is in one task at most.
            self.new_task(tx, &begin, TaskGoal::LeaveDisk(disk, Leave::Fail), vec![disk])?;
        }
        Ok(others)
    }

    fn new_task(
        &mut self,
        tx: &mut Tx<'_>,
        begin: &wire::BeginTask,
        goal: TaskGoal,
        disks: Vec<DiskId>,
    ) -> Result<Task> {
        // Only the leader's plan knows the work of a rebalance or a scrub.
        let planned = Progress::of(begin.slots_total, begin.bytes_total);
        let job = match goal {
            TaskGoal::DrainNode(node) => self.drain_of(DrainCause::Node(node), disks),
            TaskGoal::LeaveDisk(_, why) => self.drain_of(DrainCause::Disk(why), disks),
            TaskGoal::Rebalance => Job::Rebalance { slots: planned },
            TaskGoal::Scrub(scope) => Job::Scrub(Scrub { scope, slots: planned, damaged_extents: 0 }),
        };
        let task = Task {
            reason: shortened(&begin.reason, REASON_BYTES_MAX),
            limit_bytes_per_s: begin.limit_bytes_per_s,
            ..Task::new(self.take_task_id()?, tx.now, job)
        };
        self.put_task(tx, task.clone());
        if let Job::Drain(drain) = &task.job {
            self.set_duty(tx, &drain.disks, drain.cause.duty(), &duty_reason(&task, &begin.reason))?;
        }
        Ok(task)
    }

    fn drain_of(&self, cause: DrainCause, mut disks: Vec<DiskId>) -> Job {
        disks.sort_unstable();
        let (slots, bytes) = self.slots_and_bytes(&disks);
        Job::Drain(Drain { cause, disks, slots: Progress::of(slots, bytes) })
    }

    /// The number of slots on these disks, and their bytes.
    pub fn slots_and_bytes(&self, disks: &[DiskId]) -> (u64, u64) {
        let (mut slots, mut bytes) = (0u64, 0u64);
        for disk in disks {
            for group in
                self.map.groups_on(*disk).filter(|group| group.slots.iter().any(|slot| slot.disk == *disk))
            {
                slots = slots.saturating_add(1);
                bytes = bytes.saturating_add(self.slot_bytes(group.id));
            }
        }
        (slots, bytes)
    }
}

/// `None` unless the task empties a single disk.
fn reason_to_leave(task: &Task) -> Option<Leave> {
    match task.job {
        Job::Drain(Drain { cause: DrainCause::Disk(why), .. }) => Some(why),
        _ => None,
    }
}

/// Why the disks of a task are out of service: the task, and the reason that was given for the task.
fn duty_reason(task: &Task, reason: &str) -> String {
    match reason {
        "" => task.to_string(),
        reason => shortened(&format!("{task}: {reason}"), REASON_BYTES_MAX),
    }
}

fn in_the_way(task: &Task) -> Error {
    invalid(format!(
        "{task} is in the way: wait until it is done, or cancel it with `clusterctl task cancel {}`",
        task.id
    ))
}
