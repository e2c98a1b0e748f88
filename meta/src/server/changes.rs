//! Requests that change something: proposed, committed, applied, answered.

use env::fair::Party;
use env::{Clock, DaemonEnv};
use proto::commands::AuditContext;
use proto::level::SOFTWARE;
use proto::limits::DELETE_KEYS_MAX;
use proto::wire::command::Action;
use proto::wire::outcome::Outcome;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::{ErrorCode, Failure, Identity, Level, ObjectKey, Serial, wire};
use state::guards::watch;
use state::refused;
use state::tenants::public;
use state::versions::rechecks;

use super::service::{LeaderState, ServerState};
use crate::health::duplicate_disks::Admission;
use crate::raft::node::sequencer::{Proposer, Ticket};

/// Beside other tenants, a command deletes at most this many keys, and the client sends the rest again. A command cannot be
/// interrupted, and all others wait for it.
const SHARED_DELETE_KEYS_MAX: usize = 100;

/// The certificate with which a request was sent.
pub(super) struct Sender {
    pub(super) identity: Identity,
    pub(super) serial: Serial,
    /// The limits in the certificate. They allow the request.
    pub(super) confinement: Option<proto::Confinement>,
    /// The access key for which a gateway has sent the request, or nothing.
    pub(super) access_key: String,
    pub(super) party: Party,
    /// Whether the request is about a tenant's data, and others have sent such requests lately.
    pub(super) has_company: bool,
}

impl<E: DaemonEnv> ServerState<E> {
    /// Proposes the command that a call asks for, and returns its reply.
    pub(super) async fn command(&self, call: Call, sender: &Sender) -> Result<Reply, Failure> {
        let internal = |text| Failure::new(ErrorCode::Internal, text);
        let (action, to_reply) =
            Action::from_call(call).ok_or_else(|| internal("the call is not a command"))?;
        let outcome = self.propose_asked(action, sender).await?;
        let mut reply =
            to_reply(outcome).ok_or_else(|| internal("the outcome belongs to another command"))?;
        if let Reply::CommitObject(commit) = &mut reply {
            self.add_voters(&mut commit.tolerance, &mut commit.site_tolerance);
        } else if let Reply::RegisterNode(registered) = &mut reply {
            registered.grants = self.read_local(|state| state.grant_rules());
        }
        Ok(reply)
    }

    /// Registers a node, if the daemon that asks may be this node.
    pub(super) async fn register(
        &self,
        mut register: wire::RegisterNode,
        sender: &Sender,
    ) -> Result<Reply, Failure> {
        let (leadership, now) = (self.raft.leadership(), self.env.clock().now());
        if !leadership.leads || !self.raft.is_followed() {
            return Err(self.raft.not_leader_now());
        }
        let admission = self.read_local(|state| {
            let LeaderState { liveness, duplicates, .. } = &mut *self.leader_state(leadership.term);
            duplicates.admit(state.map(), liveness, &register, now)?;
            Ok::<_, Failure>(Admission::apply(state.map(), liveness, &mut register, now))
        })?;
        let mut reply = self.command(Call::RegisterNode(logged(register)), sender).await?;
        if let Reply::RegisterNode(registered) = &mut reply {
            admission.complete(registered);
        }
        Ok(reply)
    }

    /// Proposes a requested change. Refuses it when too many changes wait for their commit.
    pub(super) async fn propose_asked(&self, action: Action, sender: &Sender) -> Result<Outcome, Failure> {
        let _permit = self.proposals.try_take(&sender.party, 1).ok_or_else(|| {
            Failure::new(ErrorCode::Overloaded, "too many changes wait for their commit: ask again later")
        })?;
        let mut action = self.known_to_all(action).await?;
        if let Action::DeleteObjects(delete) = &mut action
            && sender.has_company
        {
            shorten(delete);
        }
        let by_operator = matches!(sender.identity, Identity::Operator(_));
        let is_audited = action.audit(AuditContext { by_operator, level: Level::FIRST }).is_some();
        let command = self.read_local(|state| {
            let is_watched = state.has_ledgers() && watch::changes_a_tenant(&action);
            let mut command = wire::Command::default();
            if is_watched || is_audited && state.is_protected() {
                command.caller = Some(wire::Holder::new(&sender.identity, &sender.serial));
                command.level = if is_watched { Level::RECOVERY } else { Level::PROTECTION }.number();
            }
            if is_watched {
                command.access_key.clone_from(&sender.access_key);
                command.lacks_room =
                    watch::writing_tenant(&action).is_some_and(|it| self.lacks_room(state, it));
            }
            command
        });
        self.refuse_restricted(&action, &command).await?;
        let ticket = Ticket {
            proposer: Proposer::Peer(sender.party.clone()),
            has_company: sender.has_company,
            check: self.ration_check(&action, sender),
            term: None,
        };
        if matches!(action, Action::DeleteObjects(_)) && self.raft.leadership().leads {
            self.try_out(&action);
        }
        // A long upload is aborted in steps, between which other commands are applied.
        if matches!(action, Action::AbortUpload(_)) {
            while self.propose_as(action.clone(), command.clone(), ticket.clone()).await?
                == Outcome::Done(false)
            {}
            return Ok(Outcome::Done(true));
        }
        self.propose_as(action, command, ticket).await
    }

    /// Fills in defaults, and removes the fields that a request may have, but the log must not have at the cluster's level.
    async fn known_to_all(&self, mut action: Action) -> Result<Action, Failure> {
        if let Action::AddAccessKey(wire::AddAccessKey { key: Some(key), .. }) = &mut action {
            *key = std::mem::take(key).into_new();
        }
        // Services create their buckets at each start, and a change of profile must not stop them.
        if let Action::CreateBucket(create) = &mut action
            && (create.profile.is_empty() || self.read_local(|state| state.names_former_profile(create)))
        {
            self.raft.linearize().await?;
            create.profile =
                self.read_local(|state| state.default_profile(&create.tenant, &create.bucket))?;
        }
        let optional =
            [(Level::PUBLISHING, public::strip as fn(&mut Action)), (Level::RECHECKS, rechecks::strip)];
        for (level, strip) in optional {
            let is_early = || self.read_local(|state| state.level()) < level;
            if action.level() >= level && is_early() {
                if !self.raft.has_applied_its_term() {
                    // A new leader may not have applied the end of the upgrade yet.
                    self.raft.linearize().await?;
                }
                if is_early() {
                    strip(&mut action);
                }
            }
        }
        Ok(action)
    }

    /// Proposes an action at the present cluster time. An action that is refused when it is applied is an error, too.
    pub(super) async fn propose(&self, action: Action) -> Result<Outcome, Failure> {
        let proposer = match action {
            Action::Purge(_)
            | Action::Clear(_)
            | Action::Expire(_)
            | Action::AbortUpload(_)
            | Action::ContinueRestore(_)
            | Action::TendSites(_)
            | Action::SwapExtents(_)
            | Action::ReleaseExtents(_)
            | Action::ForgetLeftovers(_) => Proposer::Tasks,
            _ => Proposer::Leader,
        };
        self.propose_as(action, wire::Command::default(), Ticket { proposer, ..Ticket::default() }).await
    }

    /// `head` has the fields about the sender, and the level that they need.
    async fn propose_as(
        &self,
        action: Action,
        head: wire::Command,
        ticket: Ticket,
    ) -> Result<Outcome, Failure> {
        if self.read_local(|state| state.allows(&action)).is_err() {
            // A follower or a new leader may not have applied the end of the upgrade yet.
            self.raft.linearize().await?;
            self.read_local(|state| state.allows(&action))?;
        }
        if self.raft.leads_by_its_own_clock() && self.read_local(|state| state.is_protected()) {
            // The answers of a majority bring their clocks. Otherwise one wrong clock could set cluster time ahead.
            self.raft.linearize().await?;
        }
        let needed = action.level().max(Level::from_wire(head.level));
        let (level, software) = if needed == Level::FIRST {
            // Servers that do not know levels write commands like this.
            (0, String::new())
        } else {
            (needed.number(), SOFTWARE.to_owned())
        };
        // Signed clocks bring their own time, which may be earlier than cluster time.
        let is_time = matches!(action, Action::WitnessTime(_));
        let wall = self.raft.wall();
        if let Action::ImportVersions(import) = &action
            && self.raft.leadership().leads
        {
            self.read_local(|state| state.check_import_times(import, wall))?;
        }
        let proposed_ms = if is_time { 0 } else { wall.as_millis() };
        let command = wire::Command { proposed_ms, level, software, action: Some(action), ..head };
        let proposed = self.propose_in_turn(command, ticket).await;
        if proposed
            .as_ref()
            .is_err_and(|failure| matches!(failure.code, ErrorCode::QuotaExceeded | ErrorCode::ClusterFull))
        {
            // The ration has refused the command. Only a leader may do that, and this server may have been deposed.
            self.raft.linearize().await?;
        }
        match proposed?.outcome {
            Some(Outcome::Failure(failure)) => Err(refused(failure)),
            Some(outcome) => Ok(outcome),
            None => Err(Failure::new(ErrorCode::Internal, "a command was applied without an outcome")),
        }
    }
}

/// Leaves the first keys of a delete. A request that `apply` refuses for its form stays as it is.
fn shorten(delete: &mut wire::DeleteObjects) {
    let has_right_versions = delete.versions.is_empty() || delete.versions.len() == delete.keys.len();
    let has_right_keys = delete.keys.iter().all(|key| ObjectKey::parse(key.clone()).is_ok());
    if has_right_versions && has_right_keys && delete.keys.len() <= DELETE_KEYS_MAX {
        delete.keys.truncate(SHARED_DELETE_KEYS_MAX);
        delete.versions.truncate(SHARED_DELETE_KEYS_MAX);
    }
}

/// A registration as the log has it, without the fields that servers of earlier versions would drop.
fn logged(mut register: wire::RegisterNode) -> wire::RegisterNode {
    register.takes_refusals = false;
    for disk in &mut register.disks {
        disk.set_trouble(wire::DiskTrouble::Unspecified);
        disk.usable_bytes = None;
        disk.shard_bytes_max = None;
        disk.unused_end_bytes = 0;
        (disk.device, disk.smart) = (None, None);
    }
    register
}

#[cfg(test)]
mod tests {
    use proto::prost::Message;

    use super::*;

    /// Servers of the first release do not know the kind of a disk's trouble, so it does not get into the log.
    #[test]
    fn the_log_has_what_all_servers_know() {
        let report = |trouble: wire::DiskTrouble| wire::DiskReport {
            failure: "read-only".into(),
            trouble: trouble.into(),
            ..Default::default()
        };
        let register = |trouble| wire::RegisterNode { disks: vec![report(trouble)], ..Default::default() };
        let (with_cause, without_cause) =
            (register(wire::DiskTrouble::ReadOnly), register(wire::DiskTrouble::Unspecified));
        assert_eq!(logged(with_cause).encode_to_vec(), without_cause.encode_to_vec());
    }
}
