//! One task, and the job that it does.
//!
//! All kinds of tasks share one stored row, whose fields mean something else for each kind: `slots_done` counts slots, versions or
//! extents. So the rules work on a [`Task`] instead, where each job has only its own fields. Only this file knows the row.

use std::fmt;

use env::StorageError;
use placement::{AdminState, Disk};
use proto::{BucketId, DiskId, NodeId, TaskId, Timestamp, wire};
use wire::{TaskKind, TaskState};

use crate::db::error::corrupt;

/// Long-running work that an operator or the cluster itself has begun.
#[derive(Clone, Debug, PartialEq)]
pub struct Task {
    /// Ids are never used again.
    pub id: TaskId,
    /// Whether the task runs, is paused, or has ended.
    pub state: TaskState,
    /// Why the task was begun. After its end: why it has failed, or missed its goal.
    pub reason: String,
    /// Cluster time.
    pub created_ms: u64,
    /// 0 until the task ends.
    pub ended_ms: u64,
    /// The limit for the whole cluster; 0 for the default.
    pub limit_bytes_per_s: u64,
    /// From level 5 on, for a deletion or a restore: the operator or the member who has begun it.
    pub author: Option<wire::Actor>,
    /// The work, with its progress.
    pub job: Job,
}

/// The work of a task.
#[derive(Clone, Debug, PartialEq)]
pub enum Job {
    /// All slots leave some disks.
    Drain(Drain),
    /// Slots go from full disks to empty ones.
    Rebalance {
        /// A slot is done when it is whole on its new disk.
        slots: Progress,
    },
    /// Shards are read and checked.
    Scrub(Scrub),
    /// Buckets are deleted with all their objects.
    Deletion(Deletion),
    /// A tenant returns to an earlier time.
    Restore(Box<Restore>),
    /// Stored data gets another erasure code.
    Recoding(Recoding),
}

/// How far a job is. The field that has this type names the items: slots, versions or extents.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The items that are done.
    pub done: u64,
    /// All items, as far as they were known at the beginning.
    pub total: u64,
    /// The bytes of the items that are done.
    pub bytes_done: u64,
    /// The bytes of all items.
    pub bytes_total: u64,
}

/// A job that empties disks.
#[derive(Clone, Debug, PartialEq)]
pub struct Drain {
    /// Why the disks are emptied.
    pub cause: DrainCause,
    /// In ascending order.
    pub disks: Vec<DiskId>,
    /// A slot is done when it is whole on its new disk.
    pub slots: Progress,
}

/// Why disks are emptied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DrainCause {
    /// The whole node is wanted elsewhere. A disk that is added to it meanwhile is emptied, too.
    Node(NodeId),
    /// One disk has to go.
    Disk(Leave),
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

/// A job that reads disks, and changes nothing on them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scrub {
    /// The disks to read.
    pub scope: Scope,
    /// A slot is done when it has been read.
    pub slots: Progress,
    /// The extents that were found damaged on these disks since the task began.
    pub damaged_extents: u64,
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

/// A job that empties and removes the buckets whose rows name its task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Deletion {
    /// The tenant of the buckets.
    pub tenant: String,
    /// The bucket that the request has named.
    pub bucket: String,
    /// The tenant is deleted with all its buckets.
    pub is_of_tenant: bool,
    /// A version is done when it has left its bucket.
    pub versions: Progress,
}

/// A job that restores a tenant, or one of its buckets.
#[derive(Clone, Debug, PartialEq)]
pub struct Restore {
    /// What to restore, and to which time.
    pub order: wire::Restore,
    /// Where the next step goes on; `None` before the first one.
    pub position: Option<wire::RestoreProgress>,
    /// The member of the portal who has begun the restore.
    pub member: Option<wire::Actor>,
    /// A version is done when it has been looked at. The bytes are those of the restored objects.
    pub versions: Progress,
}

/// A job that gives extents another erasure code.
#[derive(Clone, Debug, PartialEq)]
pub struct Recoding {
    /// The order, as operators have signed it.
    pub order: wire::Recode,
    /// `None` for a whole profile.
    pub bucket: Option<BucketId>,
    /// The old extents that are swapped, and not released yet.
    pub kept_bytes: u64,
    /// An extent is done when it is swapped.
    pub extents: Progress,
}

impl Progress {
    /// Nothing is done yet.
    pub(crate) fn of(total: u64, bytes_total: u64) -> Self {
        Self { total, bytes_total, ..Self::default() }
    }

    /// Counts finished work.
    pub(crate) fn add(&mut self, done: u64, bytes: u64) {
        self.set_done(self.done.saturating_add(done), self.bytes_done.saturating_add(bytes));
    }

    /// Sets the finished work. The totals grow if there was more work than expected.
    pub(crate) fn set_done(&mut self, done: u64, bytes_done: u64) {
        *self = Self {
            done,
            bytes_done,
            total: self.total.max(done),
            bytes_total: self.bytes_total.max(bytes_done),
        };
    }
}

impl DrainCause {
    /// The administrative state of the disks meanwhile.
    pub(crate) fn duty(self) -> AdminState {
        match self {
            Self::Node(_) | Self::Disk(Leave::Drain) => AdminState::Draining,
            Self::Disk(Leave::Fail | Leave::Replace(_)) => AdminState::Failed,
        }
    }
}

impl Scope {
    /// Whether the scrub reads the disk.
    pub fn covers(&self, disk: &Disk) -> bool {
        disk.duty != AdminState::Retired
            && self.node.is_none_or(|node| node == disk.node)
            && self.disk.is_none_or(|only| only == disk.id)
    }
}

impl Task {
    /// A task that runs from `now` on.
    pub(crate) fn new(id: TaskId, now: Timestamp, job: Job) -> Self {
        Self {
            id,
            state: TaskState::Running,
            reason: String::new(),
            created_ms: now.as_millis(),
            ended_ms: 0,
            limit_bytes_per_s: 0,
            author: None,
            job,
        }
    }

    /// Whether the task is a recoding that waits to release old extents.
    pub fn keeps_old_extents(&self) -> bool {
        matches!(&self.job, Job::Recoding(recoding) if recoding.kept_bytes > 0)
    }

    /// Whether the task is running or paused.
    pub fn is_active(&self) -> bool {
        matches!(self.state, TaskState::Running | TaskState::Paused)
    }

    /// The disks that the task empties. Most jobs have none.
    pub fn disks(&self) -> &[DiskId] {
        match &self.job {
            Job::Drain(drain) => &drain.disks,
            _ => &[],
        }
    }

    /// The node, if the task empties a whole one.
    pub(crate) fn drained_node(&self) -> Option<NodeId> {
        match self.job {
            Job::Drain(Drain { cause: DrainCause::Node(node), .. }) => Some(node),
            _ => None,
        }
    }

    /// The tenant and the bucket whose versions the task changes. The bucket is empty for a whole tenant.
    pub(crate) fn place(&self) -> Option<(&str, &str)> {
        match &self.job {
            Job::Deletion(deletion) => Some((&deletion.tenant, &deletion.bucket)),
            Job::Restore(restore) => Some((&restore.order.tenant, &restore.order.bucket)),
            Job::Drain(_) | Job::Rebalance { .. } | Job::Scrub(_) | Job::Recoding(_) => None,
        }
    }

    /// The tenant of [`place`](Self::place).
    pub(crate) fn tenant(&self) -> Option<&str> {
        self.place().map(|(tenant, _)| tenant)
    }

    /// The progress, whatever it counts. This is for rates and progress bars.
    pub fn progress(&self) -> Progress {
        match &self.job {
            Job::Drain(Drain { slots, .. }) | Job::Rebalance { slots } | Job::Scrub(Scrub { slots, .. }) => {
                *slots
            }
            Job::Deletion(deletion) => deletion.versions,
            Job::Restore(restore) => restore.versions,
            Job::Recoding(recoding) => recoding.extents,
        }
    }

    /// The row that is stored, and that operators get.
    pub fn to_row(&self) -> wire::Task {
        let progress = self.progress();
        let (tenant, bucket) = self.place().unwrap_or_default();
        let mut row = wire::Task {
            id: self.id.0,
            state: self.state.into(),
            reason: self.reason.clone(),
            created_ms: self.created_ms,
            ended_ms: self.ended_ms,
            limit_bytes_per_s: self.limit_bytes_per_s,
            disks: self.disks().iter().map(|disk| disk.0).collect(),
            slots_total: progress.total,
            slots_done: progress.done,
            bytes_total: progress.bytes_total,
            bytes_done: progress.bytes_done,
            tenant: tenant.to_owned(),
            bucket: bucket.to_owned(),
            author: self.author.clone(),
            ..Default::default()
        };
        let kind = match &self.job {
            Job::Drain(drain) => match drain.cause {
                DrainCause::Node(node) => {
                    row.node = node.0;
                    TaskKind::DrainNode
                }
                DrainCause::Disk(Leave::Drain) => TaskKind::DrainDisk,
                DrainCause::Disk(Leave::Fail) => TaskKind::FailDisk,
                DrainCause::Disk(Leave::Replace(new)) => {
                    row.to_disk = new.map_or(0, |disk| disk.0);
                    TaskKind::ReplaceDisk
                }
            },
            Job::Rebalance { .. } => TaskKind::Rebalance,
            Job::Scrub(Scrub { scope, damaged_extents, .. }) => {
                row.node = scope.node.map_or(0, |node| node.0);
                let disk = scope.disk.map_or(0, |disk| disk.0);
                row.scrub = Some(wire::Scrub { disk, deep: scope.deep, damaged: *damaged_extents });
                TaskKind::Scrub
            }
            Job::Deletion(deletion) if deletion.is_of_tenant => TaskKind::DeleteTenant,
            Job::Deletion(_) => TaskKind::DeleteBucket,
            Job::Restore(restore) => {
                row.restore = Some(restore.order.clone());
                row.restored = restore.position.clone();
                row.member = restore.member.clone();
                TaskKind::Restore
            }
            Job::Recoding(Recoding { order, bucket, kept_bytes, .. }) => {
                let bucket = bucket.map_or(0, |bucket| bucket.0);
                row.recoding =
                    Some(wire::Recoding { order: Some(order.clone()), bucket, kept_bytes: *kept_bytes });
                TaskKind::Recode
            }
        };
        row.set_kind(kind);
        row
    }

    /// Parses a stored row.
    pub(super) fn from_row(row: &wire::Task) -> Result<Self, StorageError> {
        let job = job_of(row)
            .ok_or_else(|| corrupt(format!("task {} has no job of its kind {}", row.id, row.kind)))?;
        Ok(Self {
            id: TaskId(row.id),
            state: row.state(),
            reason: row.reason.clone(),
            created_ms: row.created_ms,
            ended_ms: row.ended_ms,
            limit_bytes_per_s: row.limit_bytes_per_s,
            author: row.author.clone(),
            job,
        })
    }
}

fn job_of(row: &wire::Task) -> Option<Job> {
    let progress = Progress {
        done: row.slots_done,
        total: row.slots_total,
        bytes_done: row.bytes_done,
        bytes_total: row.bytes_total,
    };
    let drain = |cause| {
        Job::Drain(Drain { cause, disks: row.disks.iter().copied().map(DiskId).collect(), slots: progress })
    };
    Some(match row.kind() {
        TaskKind::DrainNode => drain(DrainCause::Node(NodeId(row.node))),
        TaskKind::DrainDisk => drain(DrainCause::Disk(Leave::Drain)),
        TaskKind::FailDisk => drain(DrainCause::Disk(Leave::Fail)),
        TaskKind::ReplaceDisk => drain(DrainCause::Disk(Leave::Replace(given(row.to_disk).map(DiskId)))),
        TaskKind::Rebalance => Job::Rebalance { slots: progress },
        TaskKind::Scrub => {
            let wire::Scrub { disk, deep, damaged } = row.scrub?;
            let scope = Scope { node: given(row.node).map(NodeId), disk: given(disk).map(DiskId), deep };
            Job::Scrub(Scrub { scope, slots: progress, damaged_extents: damaged })
        }
        kind @ (TaskKind::DeleteBucket | TaskKind::DeleteTenant) => Job::Deletion(Deletion {
            tenant: row.tenant.clone(),
            bucket: row.bucket.clone(),
            is_of_tenant: kind == TaskKind::DeleteTenant,
            versions: progress,
        }),
        TaskKind::Restore => Job::Restore(Box::new(Restore {
            order: row.restore.clone()?,
            position: row.restored.clone(),
            member: row.member.clone(),
            versions: progress,
        })),
        TaskKind::Recode => {
            let wire::Recoding { order, bucket, kept_bytes } = row.recoding.clone()?;
            Job::Recoding(Recoding {
                order: order?,
                bucket: given(bucket).map(BucketId),
                kept_bytes,
                extents: progress,
            })
        }
        TaskKind::Unspecified => return None,
    })
}

/// In a row, the id 0 stands for none.
fn given(id: u32) -> Option<u32> {
    if id == 0 { None } else { Some(id) }
}

/// `task 4 (drain of node 3)`. The rows of disks store this text, so it may change only with a new level.
impl fmt::Display for Task {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let disk = self.disks().first().map_or(0, |disk| disk.0);
        let job = match &self.job {
            Job::Drain(drain) => match drain.cause {
                DrainCause::Node(node) => format!("drain of node {node}"),
                DrainCause::Disk(Leave::Drain) => format!("drain of disk {disk}"),
                DrainCause::Disk(Leave::Fail) => format!("disk {disk} has failed"),
                DrainCause::Disk(Leave::Replace(_)) => format!("replacement of disk {disk}"),
            },
            Job::Rebalance { .. } => "rebalance".to_owned(),
            Job::Scrub(scrub) => match scrub.scope {
                Scope { disk: Some(disk), .. } => format!("scrub of disk {disk}"),
                Scope { node: Some(node), .. } => format!("scrub of node {node}"),
                _ => "scrub of all disks".to_owned(),
            },
            Job::Deletion(Deletion { tenant, is_of_tenant: true, .. }) => {
                format!("deletion of tenant {tenant}")
            }
            Job::Deletion(Deletion { tenant, bucket, .. }) => format!("deletion of bucket {tenant}/{bucket}"),
            Job::Restore(restore) => format!("restore of tenant {}", restore.order.tenant),
            Job::Recoding(recoding) => format!("recoding of {}", recoding.order.subject()),
        };
        write!(f, "task {} ({job})", self.id)
    }
}
