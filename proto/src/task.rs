//! Tasks: the long-running work of the cluster.

use bytes::Bytes;

use crate::wire::change_request::Change;
use crate::wire::{self, BeginTask, Task, TaskKind, TaskState};

impl Task {
    /// Whether the task is running or paused.
    pub fn is_active(&self) -> bool {
        matches!(self.state(), TaskState::Running | TaskState::Paused)
    }

    /// Counts finished work. The totals grow if there was more work than expected.
    pub fn count_done(&mut self, slots: u64, bytes: u64) {
        self.slots_done = self.slots_done.saturating_add(slots);
        self.bytes_done = self.bytes_done.saturating_add(bytes);
        self.slots_total = self.slots_total.max(self.slots_done);
        self.bytes_total = self.bytes_total.max(self.bytes_done);
    }
}

impl TaskState {
    /// The name in messages and in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Paused => "paused",
            Self::Done => "done",
            Self::Cancelled => "cancelled",
            Self::Failed => "failed",
            Self::Unspecified => "unknown",
        }
    }
}

impl TaskKind {
    /// Whether tasks of this kind delete a bucket or a tenant.
    pub fn is_deletion(self) -> bool {
        matches!(self, Self::DeleteBucket | Self::DeleteTenant)
    }

    /// Whether tasks of this kind move slots to other disks. An unknown kind may do so.
    pub fn moves_slots(self) -> bool {
        match self {
            Self::DrainNode
            | Self::DrainDisk
            | Self::FailDisk
            | Self::ReplaceDisk
            | Self::Rebalance
            | Self::Unspecified => true,
            Self::Scrub | Self::DeleteBucket | Self::DeleteTenant | Self::Restore | Self::Recode => false,
        }
    }
}

impl BeginTask {
    /// The signed form of a task that deletes a bucket or a tenant.
    pub fn deletion(&self) -> Option<Change> {
        let (tenant, bucket, command_id) = (self.tenant.clone(), self.bucket.clone(), Bytes::new());
        self.kind().is_deletion().then(|| match self.kind() {
            TaskKind::DeleteTenant => Change::DeleteTenant(wire::DeleteTenant { tenant, command_id }),
            _ => Change::DeleteBucket(wire::DeleteBucket { tenant, bucket, command_id }),
        })
    }
}
