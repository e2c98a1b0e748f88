//! Proposals that rely on the state which the leader has read.

use env::DaemonEnv;
use openraft::errors::{Fatal, RaftError};
use openraft::impls::ProgressResponder;
use proto::{Failure, wire};

use super::{RaftNode, proposal, stopped};
use crate::raft::types::CommittedLeaderId;

/// Proof that this server has applied all its earlier proposals, and all entries of earlier leaders that will ever be applied.
pub(crate) struct Settled(CommittedLeaderId);

impl<E: DaemonEnv> RaftNode<E> {
    /// Commits an empty entry. Unlike a confirmed read, this also waits for entries that are not committed yet, and for proposals
    /// whose callers have gone away: openraft takes proposals from one queue, in their order.
    pub(crate) async fn settle(&self) -> Result<Settled, Failure> {
        let written = self.core.ask(|raft| raft.write_blank()).await;
        written.map(|written| Settled(written.log_id.leader_id)).map_err(|error| self.write_failed(error))
    }

    /// Like [`propose`](Self::propose), but fails with `NotLeader` if another leader may have written entries since `settled`.
    pub(crate) async fn propose_after(
        &self,
        settled: Settled,
        command: &wire::Command,
    ) -> Result<wire::Outcome, Failure> {
        let proposal = proposal(command)?;
        let written = self.core.ask(|raft| async move {
            let (responder, result) = ProgressResponder::complete_only();
            raft.write(proposal).with_leader(settled.0).responder(responder).await?;
            result.await.map_err(|_| Fatal::Stopped)
        });
        let written = written.await.map_err(|fatal| stopped(&fatal))?;
        written
            .map(|written| written.data.into_single())
            .map_err(|error| self.write_failed(RaftError::APIError(error)))
    }

    /// Whether this server has applied an entry of the present term, and with it the entries of all earlier leaders.
    pub(crate) fn has_applied_its_term(&self) -> bool {
        let applied = self.replica().live().meta().last_log_id;
        applied.is_some_and(|applied| applied.leader_id.term >= self.leadership().term)
    }
}
