//! The beginning of a task: the request, a task that does the same already, and obstacles.
//!
//! This module does not check whether the cluster has room for the task. That needs all slots and the reports of the disks, so
//! the leader checks it before it proposes anything.

use placement::{AdminState, REASON_BYTES_MAX};
use proto::{DiskId, NodeId, TaskId, wire};
use wire::outcome::Outcome;
use wire::{TaskKind, TaskState};

use crate::db::error::{Error, Result, invalid};
use crate::db::parse::{next_id, shortened};
use crate::db::tx::Tx;
use crate::map::MapLayer;
use crate::map::tasks::{ExistingTask, Scope, describe};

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

/// Why slots leave a disk. A stronger reason takes over the task of a weaker one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Leave {
    /// The disk is wanted elsewhere.
    Drain,
    /// The disk is not reliable.
    Fail,
    /// The disk is removed. Another disk may have taken its place.
    Replace(Option<DiskId>),
}

impl Leave {
    fn kind(self) -> TaskKind {
        match self {
            Self::Drain => TaskKind::DrainDisk,
            Self::Fail => TaskKind::FailDisk,
            Self::Replace(_) => TaskKind::ReplaceDisk,
        }
    }

    fn duty(self) -> AdminState {
        match self {
            Self::Drain => AdminState::Draining,
            Self::Fail | Self::Replace(_) => AdminState::Failed,
        }
    }

    fn of(task: &wire::Task) -> Option<Self> {
        match task.kind() {
            TaskKind::DrainDisk => Some(Self::Drain),
            TaskKind::FailDisk => Some(Self::Fail),
            TaskKind::ReplaceDisk => Some(Self::Replace(None)),
            _ => None,
        }
    }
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
                let running = self.tasks.active().find(|task| task.kind() == TaskKind::Rebalance);
                running.map_or(ExistingTask::New(Vec::new()), |task| ExistingTask::Runs(TaskId(task.id)))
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
                Some(task) if task.node == node.0 => return Ok(ExistingTask::Runs(TaskId(task.id))),
                Some(task) if task.kind() == TaskKind::DrainDisk => return Err(in_the_way(task)),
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
            return match Leave::of(task) {
                Some(Leave::Replace(_)) if why >= Leave::Fail => Ok(ExistingTask::Runs(TaskId(task.id))),
                Some(known) if known == why => Ok(ExistingTask::Runs(TaskId(task.id))),
                Some(known) if known < why => Ok(ExistingTask::TakesOver(TaskId(task.id))),
                // One disk of a node that is being drained has failed. Its slots leave it anyway, only sooner.
                None if why == Leave::Fail && self.map.disk_duty(disk).is_given_up() => {
                    Ok(ExistingTask::Runs(TaskId(task.id)))
                }
                None if why == Leave::Fail => Ok(ExistingTask::TakesOver(TaskId(task.id))),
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
            ExistingTask::New(disks) => self.new_task(tx, &begin, goal, &disks)?,
        };
        Ok(Outcome::Task(task))
    }

    /// The cluster itself gives up a disk.
    pub(crate) fn fail_disk(&mut self, tx: &mut Tx<'_>, fail: wire::FailDisk) -> Result<Outcome> {
        let kind = TaskKind::FailDisk.into();
        let begin = wire::BeginTask { kind, disk: fail.disk, reason: fail.reason, ..Default::default() };
        self.begin_disk_task(tx, begin)
    }

    fn take_over(
        &mut self,
        tx: &mut Tx<'_>,
        reason: &str,
        goal: TaskGoal,
        task: TaskId,
    ) -> Result<wire::Task> {
        let mut task = self.tasks.known(task)?.clone();
        if let TaskGoal::LeaveDisk(disk, why) = goal {
            if task.kind() == TaskKind::DrainNode {
                self.set_duty(tx, &[disk.0], why.duty(), &duty_reason(&task, reason))?;
                return Ok(task);
            }
            task.set_kind(why.kind());
            // The task for the weaker reason may have been paused.
            task.set_state(TaskState::Running);
            if let Leave::Replace(Some(new)) = why {
                task.to_disk = new.0;
            }
            self.put_task(tx, task.clone());
            self.set_duty(tx, &task.disks, why.duty(), &duty_reason(&task, reason))?;
        }
        Ok(task)
    }

    /// Called when the drain of a node with these disks is cancelled. Disks that were given up meanwhile are still emptied, each
    /// by a task of its own from now on. Returns the other disks.
    pub(crate) fn keep_given_up(&mut self, tx: &mut Tx<'_>, disks: &[u32]) -> Result<Vec<u32>> {
        let (given_up, others): (Vec<u32>, Vec<u32>) =
            disks.iter().partition(|disk| self.map.disk_duty(DiskId(**disk)) == AdminState::Failed);
        let ids = u32::try_from(given_up.len()).ok().and_then(|new| self.totals.next_task.checked_add(new));
        ids.ok_or_else(|| invalid("the ids of tasks are used up"))?;
        for disk in given_up {
            let reason = self.known_disk(disk)?.duty_reason.clone();
            let begin =
                wire::BeginTask { kind: TaskKind::FailDisk.into(), disk, reason, ..Default::default() };
            let disk = DiskId(disk);
            // The number of running tasks is not limited here, since each disk is in one task at most.
            self.new_task(tx, &begin, TaskGoal::LeaveDisk(disk, Leave::Fail), &[disk])?;
        }
        Ok(others)
    }

    fn new_task(
        &mut self,
        tx: &mut Tx<'_>,
        begin: &wire::BeginTask,
        goal: TaskGoal,
        disks: &[DiskId],
    ) -> Result<wire::Task> {
        let (id, next) = next_id(self.totals.next_task, "tasks")?;
        let (slots, bytes) = match goal {
            TaskGoal::Rebalance | TaskGoal::Scrub(_) => (begin.slots_total, begin.bytes_total),
            TaskGoal::DrainNode(_) | TaskGoal::LeaveDisk(..) => self.slots_and_bytes(disks),
        };
        let mut task = wire::Task {
            id,
            kind: begin.kind,
            state: TaskState::Running.into(),
            reason: shortened(&begin.reason, REASON_BYTES_MAX),
            created_ms: tx.now.as_millis(),
            limit_bytes_per_s: begin.limit_bytes_per_s,
            node: begin.node,
            disks: disks.iter().map(|disk| disk.0).collect(),
            slots_total: slots,
            bytes_total: bytes,
            ..Default::default()
        };
        task.disks.sort_unstable();
        let mut duty = AdminState::Draining;
        if let TaskGoal::LeaveDisk(_, why) = goal {
            duty = why.duty();
            if let Leave::Replace(Some(new)) = why {
                task.to_disk = new.0;
            }
        }
        if let TaskGoal::Scrub(_) = goal {
            task.scrub = Some(wire::Scrub { disk: begin.disk, deep: begin.deep, damaged: 0 });
        }
        self.totals.next_task = next;
        self.put_task(tx, task.clone());
        self.set_duty(tx, &task.disks, duty, &duty_reason(&task, &begin.reason))?;
        Ok(task)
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

/// Why the disks of a task are out of service: the task, and the reason that was given for the task.
fn duty_reason(task: &wire::Task, reason: &str) -> String {
    match reason {
        "" => describe(task),
        reason => shortened(&format!("{}: {reason}", describe(task)), REASON_BYTES_MAX),
    }
}

fn in_the_way(task: &wire::Task) -> Error {
    let sentence = format!(
        "{} is in the way: wait until it is done, or cancel it with `clusterctl task cancel {}`",
        describe(task),
        task.id
    );
    invalid(sentence)
}
