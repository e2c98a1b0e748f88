//! Applies one command: cluster time, the founding of the cluster, and repeated commands. The table in
//! [`proto::commands`] names the handler of each command.

pub(crate) mod approvals;
pub(crate) mod founding;
pub(crate) mod repairs;
pub mod restored;
pub(crate) mod subject;

use env::{KvRead, StorageError};
use proto::commands::AuditContext;
use proto::text::quoted;
use proto::{ErrorCode, Failure, Level, Timestamp, wire};
use wire::command::Action;
use wire::outcome::Outcome;

use crate::db::cost::Cost;
use crate::db::error::{Error, Result, invalid};
use crate::db::parse::{TIME_MS_MAX, command_id};
use crate::db::pending::Pending;
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::guards::audit::Act;
use crate::{MetaState, checks};

/// Expired outcomes that each command drops. They are more than a command adds, so that outcomes never pile up.
const DROPPED_PER_COMMAND: usize = 4;
/// Expired outcomes that a tick drops.
const DROPPED_PER_TICK: usize = 512;

impl MetaState {
    /// Carries out the command at place `index` of the log.
    ///
    /// Reads see `pending` over `kv`. Changes go to `pending`, and to memory. A refusal is an outcome as well, and changes
    /// nothing but cluster time and the audit.
    ///
    /// # Errors
    ///
    /// Those of the store. `Corrupt` or `Invalid` when rows contradict each other or the command would break an
    /// [invariant](invariants). Memory may then be changed only in part: the caller must drop this copy of the state, and `pending`.
    pub fn apply(
        &mut self,
        kv: &dyn KvRead,
        index: u64,
        command: wire::Command,
        pending: &mut Pending,
    ) -> Result<wire::Outcome, StorageError> {
        self.apply_within(kv, index, 0, command, pending)
    }

    /// Like [`apply`](Self::apply), for the command at `position` within its entry. Each command gets a version of its own.
    ///
    /// # Errors
    ///
    /// As `apply`.
    pub fn apply_within(
        &mut self,
        kv: &dyn KvRead,
        index: u64,
        position: usize,
        command: wire::Command,
        pending: &mut Pending,
    ) -> Result<wire::Outcome, StorageError> {
        Ok(self.apply_with_cost(kv, index, position, command, pending)?.0)
    }

    /// Like [`apply_within`](Self::apply_within), and also returns what the command has written.
    ///
    /// # Errors
    ///
    /// As `apply`.
    pub fn apply_with_cost(
        &mut self,
        kv: &dyn KvRead,
        index: u64,
        position: usize,
        command: wire::Command,
        pending: &mut Pending,
    ) -> Result<(wire::Outcome, Cost), StorageError> {
        if command.proposed_ms > TIME_MS_MAX {
            let sentence =
                format!("the leader's clock says {} ms, beyond the year 10889", command.proposed_ms);
            return Ok((refusal(Failure::new(ErrorCode::InvalidRequest, sentence)), Cost::default()));
        }
        let totals = self.totals.clone();
        let proposed = self.limit_time(Timestamp::from_millis(command.proposed_ms));
        self.totals.cluster_time_ms = self.totals.cluster_time_ms.max(proposed.as_millis());
        self.totals.version_base = self.totals.version_base.saturating_add(u64::from(position > 0));
        let version = index.saturating_add(self.totals.version_base);
        let mut tx = Tx::new(kv, pending, version, self.cluster_time());
        (tx.caller, tx.access_key, tx.lacks_room) = (command.caller, command.access_key, command.lacks_room);
        tx.gaps = std::mem::take(&mut self.gaps).into();
        self.keep_group_bytes(&mut tx);
        self.sample_tenants(&mut tx, totals.cluster_time_ms)?;
        let drops = match &command.action {
            Some(Action::Tick(_)) => DROPPED_PER_TICK,
            _ => DROPPED_PER_COMMAND,
        };
        if let Some(tenant) = command.action.as_ref().and_then(|action| subject::tenant(self, action)) {
            tx.payer = self.payer_named(tenant);
        }
        let outcome = match self.once(&mut tx, command.action) {
            Ok(result) => wire::Outcome { outcome: Some(result) },
            Err(Error::Refused(failure)) => refusal(failure),
            Err(Error::Storage(error)) => return Err(error),
        };
        self.drop_expired(&mut tx, drops)?;
        self.write_feed(&mut tx)?;
        checks::check(self, &totals, &tx)?;
        self.settle_charges(&mut tx)?;
        if self.totals != totals {
            tx.put(t::TOTALS, t::totals_key(), &self.totals);
        }
        self.gaps = tx.gaps.take().trimmed();
        Ok((outcome, Cost::of(&tx)?))
    }

    /// Carries out an action unless an action with the same id was carried out before.
    fn once(&mut self, tx: &mut Tx<'_>, action: Option<Action>) -> Result<Outcome> {
        let action = action.ok_or_else(|| invalid("the command has no action"))?;
        self.allows(&action)?;
        if !matches!(action, Action::FoundCluster(_) | Action::Tick(_)) {
            self.require_bootstrapped()?;
        }
        let Some(id) = action.command_id() else { return self.audited(tx, action) };
        let id = command_id(id)?;
        if let Some(stored) = tx.row::<wire::CommandRow>(t::COMMANDS, &t::command_key(id))? {
            return repeated(&action, stored);
        }
        self.check_command_age(id)?;
        let result = self.audited(tx, action);
        let outcome = match &result {
            // The command is not finished, and comes again under the same id.
            Ok(Outcome::Done(false)) => return result,
            // Other rows answer this command, which changes nothing however often it arrives.
            Ok(_) if tx.needs_no_stored_reply && self.level() >= Level::FREE_REPEATS => return result,
            Ok(result) => wire::Outcome { outcome: Some(result.clone()) },
            // The caller takes this refusal for the end of the command, so an earlier attempt that arrives late must not find the
            // condition true.
            Err(Error::Refused(failure)) if failure.code == ErrorCode::PreconditionFailed => {
                refusal(failure.clone())
            }
            Err(_) => return result,
        };
        tx.put(
            t::COMMANDS,
            t::command_key(id),
            &wire::CommandRow { outcome: Some(outcome), payer: tx.payer },
        );
        self.oldest_command = Some(self.oldest_command.map_or(id, |oldest| oldest.min(id)));
        result
    }

    /// Applies an action that needs no second operator, and records it or its refusal in the audit log.
    fn audited(&mut self, tx: &mut Tx<'_>, action: Action) -> Result<Outcome> {
        let caller = tx.caller.clone();
        let by_operator = caller.as_ref().is_some_and(wire::Holder::is_operator);
        let Some(text) = action.audit(AuditContext { by_operator, level: self.level() }) else {
            self.check_approval(&action, caller.as_ref())?;
            return self.handle(tx, action);
        };
        let charge = text.charged_to.and_then(|to| self.allowance(&action, to, caller.as_ref()));
        let mut detail = text.detail;
        if !tx.access_key.is_empty() {
            detail = format!("{detail}, with access key {}", quoted(&tx.access_key));
        }
        let act = Act::new(text.name, detail);
        let usage =
            charge.as_ref().filter(|_| !text.only_if_refused).map(|charge| self.usage_after(charge, &act));
        let done = usage.transpose().and_then(|usage| {
            self.check_approval(&action, caller.as_ref())?;
            Ok((self.handle(tx, action)?, usage))
        });
        match (&done, &charge) {
            (Ok((_, Some(usage))), Some(charge)) => self.record_change(tx, charge, *usage, act)?,
            (Ok(_), _) if !text.only_if_refused => self.record(tx, caller, act)?,
            (Err(Error::Refused(failure)), Some(charge)) => {
                self.record_refusal(tx, &charge.tenant, caller, act.refused(failure.code))?
            }
            (Err(Error::Refused(failure)), None) if caller.is_some() => {
                self.record(tx, caller, act.refused(failure.code))?
            }
            _ => {}
        }
        done.map(|(outcome, _)| outcome)
    }

    pub(crate) fn handle(&mut self, tx: &mut Tx<'_>, action: Action) -> Result<Outcome> {
        self.check_phase(&action)?;
        self.watched(tx, action, |state, tx, action| proto::call_handler!(state, tx, action))
    }

    fn tick(&mut self, tx: &mut Tx<'_>, _: wire::Tick) -> Result<Outcome> {
        self.record_extensions(tx)?;
        self.expire_uploads(tx).map(|()| Outcome::Done(true))
    }

    /// The command is only checked and recorded. An entry of Raft itself changes the membership.
    fn permit_membership_change<C>(&mut self, _: &mut Tx<'_>, _: C) -> Result<Outcome> {
        Ok(Outcome::Done(true))
    }
}

/// The stored outcome, if it belongs to an action of this kind.
fn repeated(action: &Action, stored: wire::CommandRow) -> Result<Outcome> {
    let outcome =
        stored.outcome.and_then(|outcome| outcome.outcome).filter(|outcome| action.can_have(outcome));
    let other =
        || invalid("another command was carried out under this command id: make a new id for each command");
    match outcome.ok_or_else(other)? {
        Outcome::Failure(failure) => Err(Error::Refused(refused(failure))),
        Outcome::CommitObject(reply) => {
            Ok(Outcome::CommitObject(wire::CommitObjectReply { repeated: true, ..reply }))
        }
        Outcome::DeleteObject(reply) => {
            Ok(Outcome::DeleteObject(wire::DeleteObjectReply { repeated: true, ..reply }))
        }
        outcome => Ok(outcome),
    }
}

/// Converts a refusal from its stored form.
pub fn refused(failure: wire::OutcomeFailure) -> Failure {
    Failure::from_wire(wire::Failure {
        code: failure.code,
        message: failure.message,
        epoch: failure.epoch,
        ..Default::default()
    })
}

/// A refusal as the proposer receives it.
fn refusal(failure: Failure) -> wire::Outcome {
    let epoch = match failure.detail {
        proto::Detail::Epoch(epoch) => epoch.0,
        proto::Detail::None | proto::Detail::Leader { .. } => 0,
    };
    let failure = wire::OutcomeFailure { code: failure.code.number(), message: failure.message, epoch };
    wire::Outcome { outcome: Some(Outcome::Failure(failure)) }
}
