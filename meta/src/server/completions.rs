//! Completes encrypted uploads with the right salts while the cluster is below level 3.
//!
//! Below that level, `apply` stores the salts that the command names. So the leader corrects the command, and makes sure that no
//! part of the upload is committed between its reading of the parts and the command:
//!
//! 1. It closes the upload's gate, which each commit of a part holds while it is proposed.
//! 2. It commits a tick. A part whose caller has gone has left the gate, but is now either applied or dropped.
//! 3. It reads the parts, and proposes the command only in the same term, since the gate does not hold other leaders back.
//!
//! A completion whose caller goes away opens the gate. Its command is then either in front of all later parts, or never proposed.
//! A part that skips the gate because the level has risen stands behind that rise in the log, so `apply` takes its salt.

use env::DaemonEnv;
use proto::wire::command::Action;
use proto::{Failure, Level, wire};
use state::versions::uploads;
use tokio::sync::RwLock;

use super::service::{ServerState, failed};
use crate::raft::node::sequencer::Ticket;

/// Uploads share this many gates.
const GATES: usize = 64;

/// The gates of all uploads.
pub(super) struct Gates([RwLock<()>; GATES]);

impl Gates {
    pub(super) fn new() -> Self {
        Self(std::array::from_fn(|_| RwLock::new(())))
    }

    fn of(&self, upload: &[u8]) -> &RwLock<()> {
        &self.0[crc32c::crc32c(upload) as usize % GATES]
    }
}

impl<E: DaemonEnv> ServerState<E> {
    /// Proposes a command. Below level 3, completions of encrypted uploads take turns with the commits of their parts.
    pub(super) async fn propose_in_turn(
        &self,
        mut command: wire::Command,
        ticket: Ticket,
    ) -> Result<wire::Outcome, Failure> {
        let is_early = || self.read_local(|state| state.level()) < Level::RECHECKS;
        match &mut command.action {
            Some(Action::CommitObject(wire::CommitObject { part: Some(part), .. })) if is_early() => {
                let _passing = self.gates.of(&part.upload).read().await;
                self.raft.propose(command, ticket).await
            }
            Some(Action::CompleteUpload(complete)) if is_encrypted(complete) && is_early() => {
                let _closed = self.gates.of(&complete.upload).write().await;
                let term = Some(self.raft.leadership().term);
                let tick = Some(Action::Tick(wire::Tick::default()));
                let tick = wire::Command { action: tick, ..Default::default() };
                self.raft.propose(tick, Ticket { term, ..Ticket::default() }).await?;
                self.read_long(|state, kv| uploads::correct(state, kv, complete)).map_err(failed)?;
                self.raft.propose(command, Ticket { term, ..ticket }).await
            }
            _ => self.raft.propose(command, ticket).await,
        }
    }
}

fn is_encrypted(complete: &wire::CompleteUpload) -> bool {
    complete.s3.as_ref().is_some_and(|facts| facts.encryption.is_some())
}
