//! The answers of a server that is [stalled](crate::raft::progress).

use env::{Clock, DaemonEnv};
use proto::{ErrorCode, Failure};

use super::RaftNode;
use crate::raft::progress::{Progress, STALL_AFTER};

impl<E: DaemonEnv> RaftNode<E> {
    pub(crate) fn progress(&self) -> &Progress {
        &self.progress
    }

    /// Fails while this server is stalled.
    pub(crate) fn check_progress(&self) -> Result<(), Failure> {
        let Some(stall) = self.progress.stall() else { return Ok(()) };
        let sentence = format!("meta-{} is stalled: {stall}; look at its disk", self.id);
        Err(Failure::new(ErrorCode::Unavailable, sentence))
    }

    /// Whether this server is stalled, and another voter could do its work.
    pub(crate) fn gives_way(&self) -> bool {
        self.progress.stall().is_some()
            && self.members().iter().any(|member| member.voter && member.id != self.id.0)
    }

    /// Whether this server is stalled while another one leads. A stalled leader sends nothing, so this is false if all are stalled.
    pub(crate) fn is_stalled_alone(&self) -> bool {
        let is_recent = |heard_at| self.env.clock().now().since(heard_at) < STALL_AFTER;
        self.progress.stall().is_some() && self.leader_heard_at().is_some_and(is_recent)
    }
}
