//! Applies a command to a copy of the state before its turn. Unlike the trial, a preview holds up no other command, and its
//! state may be outdated by the time of the proposal.

use env::DaemonEnv;
use proto::wire::command::Action;
use proto::wire::outcome::Outcome;
use proto::{Failure, wire};
use state::{MetaState, Pending, catch_panic, refused};

use super::service::ServerState;

/// A refused command up to this size is proposed all the same, if its refusal belongs in the audit log.
const AUDITED_BYTES_MAX: usize = 8 << 10;

/// The effect that a command would have.
pub(super) struct Preview {
    pub(super) before: MetaState,
    pub(super) after: MetaState,
    outcome: Outcome,
}

impl<E: DaemonEnv> ServerState<E> {
    /// Brings the rows of an action into the cache, so that its trial does not wait for thousands of reads of the disk.
    pub(super) fn try_out(&self, action: &Action) -> Option<Preview> {
        self.preview(action, &wire::Command::default())
    }

    /// Refuses the change of a frozen tenant or a suspended access key, without an entry in the log. `head` names the sender.
    ///
    /// The rules of `apply` decide, so a repeat of a command from before the freeze still gets its first answer.
    pub(super) async fn refuse_restricted(
        &self,
        action: &Action,
        head: &wire::Command,
    ) -> Result<(), Failure> {
        if !self.read_local(|state| state.is_restricted(action, &head.access_key)) {
            return Ok(());
        }
        self.raft.linearize().await?;
        let Some(Preview { before, after, outcome: Outcome::Failure(failure) }) = self.preview(action, head)
        else {
            return Ok(());
        };
        let is_audited = after.totals().audit_newest > before.totals().audit_newest;
        let failure = refused(failure);
        // The state has to remember a failed precondition.
        let is_stored = failure.code == proto::ErrorCode::PreconditionFailed;
        if is_stored || is_audited && action.encoded_len() <= AUDITED_BYTES_MAX {
            Ok(())
        } else {
            Err(failure)
        }
    }

    /// `None` if the command fails. Its trial meets the same failure, reports it, and keeps the command out of the log.
    fn preview(&self, action: &Action, head: &wire::Command) -> Option<Preview> {
        let proposed_ms = self.raft.wall().as_millis();
        let command = wire::Command { proposed_ms, action: Some(action.clone()), ..head.clone() };
        self.read_long(|state, kv| {
            let index = self.raft.applied_index() + 1;
            let mut after = state.clone();
            let applied = catch_panic(|| after.apply(kv, index, command, &mut Pending::new()));
            Some(Preview { outcome: applied.ok()?.outcome?, before: state.clone(), after })
        })
    }
}
