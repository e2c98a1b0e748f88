//! The work of a task. The message of a task has the fields of all kinds, and this type only those of one.

use std::fmt;

use proto::wire::{self, TaskKind};

use super::restore;

#[derive(Clone, Copy)]
pub(super) enum Job<'a> {
    DrainNode(u32),
    DrainDisk(u32),
    FailDisk(u32),
    ReplaceDisk(u32),
    Rebalance,
    Scrub {
        node: u32,
        scrub: wire::Scrub,
    },
    DeleteBucket {
        tenant: &'a str,
        bucket: &'a str,
    },
    DeleteTenant(&'a str),
    Restore(&'a wire::Restore),
    Recode {
        order: &'a wire::Recode,
        kept_bytes: u64,
    },
    /// A later version has begun the task.
    Unknown,
}

impl<'a> Job<'a> {
    pub(super) fn of(task: &'a wire::Task) -> Self {
        let disk = task.disks.first().copied().unwrap_or_default();
        match task.kind() {
            TaskKind::DrainNode => Self::DrainNode(task.node),
            TaskKind::DrainDisk => Self::DrainDisk(disk),
            TaskKind::FailDisk => Self::FailDisk(disk),
            TaskKind::ReplaceDisk => Self::ReplaceDisk(disk),
            TaskKind::Rebalance => Self::Rebalance,
            TaskKind::Scrub => Self::Scrub { node: task.node, scrub: task.scrub.unwrap_or_default() },
            TaskKind::DeleteBucket => Self::DeleteBucket { tenant: &task.tenant, bucket: &task.bucket },
            TaskKind::DeleteTenant => Self::DeleteTenant(&task.tenant),
            TaskKind::Restore => task.restore.as_ref().map_or(Self::Unknown, Self::Restore),
            TaskKind::Recode => match &task.recoding {
                Some(wire::Recoding { order: Some(order), kept_bytes, .. }) => {
                    Self::Recode { order, kept_bytes: *kept_bytes }
                }
                _ => Self::Unknown,
            },
            TaskKind::Unspecified => Self::Unknown,
        }
    }

    /// `None` for work on the whole cluster.
    pub(super) fn tenant(self) -> Option<&'a str> {
        match self {
            Self::DeleteBucket { tenant, .. } | Self::DeleteTenant(tenant) => Some(tenant),
            Self::Restore(restore) => Some(&restore.tenant),
            Self::Recode { order, .. } if !order.tenant.is_empty() => Some(&order.tenant),
            _ => None,
        }
    }
}

/// `drain of node 3`.
impl fmt::Display for Job<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::DrainNode(node) => write!(f, "drain of node {node}"),
            Self::DrainDisk(disk) => write!(f, "drain of disk {disk}"),
            Self::FailDisk(disk) => write!(f, "failure of disk {disk}"),
            Self::ReplaceDisk(disk) => write!(f, "replacement of disk {disk}"),
            Self::Rebalance => write!(f, "rebalance"),
            Self::Scrub { node, scrub } => {
                let deep = if scrub.deep { "deep " } else { "" };
                match (node, scrub.disk) {
                    (0, 0) => write!(f, "{deep}scrub of all disks"),
                    (node, 0) => write!(f, "{deep}scrub of node {node}"),
                    (_, disk) => write!(f, "{deep}scrub of disk {disk}"),
                }
            }
            Self::DeleteBucket { tenant, bucket } => write!(f, "deletion of bucket {tenant}/{bucket}"),
            Self::DeleteTenant(tenant) => write!(f, "deletion of tenant {tenant}"),
            Self::Restore(order) => write!(f, "restore of {}", restore::subject(order)),
            Self::Recode { order, .. } => write!(f, "recoding of {}", order.subject()),
            Self::Unknown => write!(f, "unknown"),
        }
    }
}
