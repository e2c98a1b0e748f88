//! The top layer: applies one command, in fixed steps. Only this layer knows all the others.
//!
//! | step | purpose |
//! | --- | --- |
//! | `begin_command` | moves cluster time, and gives the command its version |
//! | `once` | answers a repeated command with its stored reply |
//! | `audited` | refuses a command that needs a second operator, and writes the audit record |
//! | `handle` | runs the handler from the table in [`proto::commands`], between the two halves of the [watch](crate::guards::watch) |
//! | `take_notices`, `sample_tenants` | the portal follows the changes of lower layers |
//! | `begin_feeds`, `write_feed` | the feed for vaults follows them |
//! | [`checks`], `settle_charges` | the changed rows keep the invariants, and are charged to their tenants |
//!
//! If a new feature has to react to the commands of lower layers, add a step here. It can read the changed rows from the
//! transaction, or a [`Notice`](crate::db::tx::Notice) that the lower layer leaves.
//!
//! The commands that reach into several layers are here, too: signed changes in [`approvals`], the kinds of `tasks`, and the
//! `founding` of the cluster with its levels.

pub(crate) mod approvals;
pub(crate) mod founding;
pub(crate) mod repairs;
pub mod restored;
pub(crate) mod subject;
mod tasks;
mod withdraw;

use env::{KvRead, StorageError};
use proto::commands::AuditContext;
use proto::text::quoted;
use proto::{ErrorCode, Failure, Level, wire};
use wire::command::Action;
use wire::outcome::Outcome;

use crate::checks;
use crate::db::cost::Cost;
use crate::db::error::{Error, Result, invalid};
use crate::db::parse::{TIME_MS_MAX, command_id};
use crate::db::pending::Pending;
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::features::{deletion, expiry, keys, portal, profile_changes, recode, restore, undelete};
use crate::globals::GlobalLayer;
use crate::guards::GuardLayer;
use crate::guards::audit::Act;
use crate::map::MapLayer;
use crate::sites::SiteLayer;
use crate::tenants::TenantLayer;
use crate::versions::VersionLayer;

/// Expired outcomes that each command drops. They are more than a command adds, so that outcomes never pile up.
const DROPPED_PER_COMMAND: usize = 4;
/// Expired outcomes that a tick drops.
const DROPPED_PER_TICK: usize = 512;

/// The part of the state that is in memory. A clone costs next to nothing.
#[derive(Clone, Debug, Default)]
pub struct MetaState {
    below: SiteLayer,
}

stands_on!(MetaState, SiteLayer);

impl MetaState {
    /// Reads the state from its rows. An empty store is a cluster that is not bootstrapped yet.
    ///
    /// The time grows with the numbers of groups, buckets, incomplete extents and garbage rows, not with the number of objects.
    /// Only a state from before bytes were counted by group costs more: then all extents are read once.
    ///
    /// # Errors
    ///
    /// `Corrupt` when rows do not parse or contradict each other; those of the store.
    pub fn load(kv: &dyn KvRead) -> Result<Self, StorageError> {
        Ok(Self { below: SiteLayer::load(kv)? })
    }

    /// Carries out the command at place `index` of the log.
    ///
    /// Reads see `pending` over `kv`. Changes go to `pending`, and to memory. A refusal is an outcome as well, and changes
    /// nothing but cluster time and the audit.
    ///
    /// # Errors
    ///
    /// Those of the store. `Corrupt` or `Invalid` when rows contradict each other or the command would break an
    /// [invariant](crate::checks). Memory may then be changed only in part: the caller must drop this copy of the state, and `pending`.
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
        let before = self.totals.clone();
        let mut tx = self.begin_command(kv, index, position, command.proposed_ms, pending);
        tx.caller = command.caller;
        tx.access_key = command.access_key;
        tx.lacks_room = command.lacks_room;
        if let Some(tenant) = command.action.as_ref().and_then(|action| subject::tenant(self, action)) {
            tx.payer = self.payer_named(tenant);
        }
        let replies_to_drop = match &command.action {
            Some(Action::Tick(_)) => DROPPED_PER_TICK,
            _ => DROPPED_PER_COMMAND,
        };

        // The steps before the handler.
        let began_ms = tx.now.as_millis();
        self.keep_group_bytes(&mut tx);
        portal::sample_tenants(self, &mut tx, before.cluster_time_ms)?;

        let outcome = match self.once(&mut tx, command.action) {
            Ok(result) => wire::Outcome { outcome: Some(result) },
            Err(Error::Refused(failure)) => refusal(failure),
            Err(Error::Storage(error)) => return Err(error),
        };

        // The steps in which higher layers follow the changes of lower ones.
        if tx.now.as_millis() > began_ms {
            // Signed clocks have moved cluster time forward, perhaps to another day.
            portal::sample_tenants(self, &mut tx, began_ms)?;
        }
        portal::take_notices(self, &mut tx)?;
        self.drop_expired(&mut tx, replies_to_drop)?;
        self.begin_feeds(&mut tx, &before)?;
        self.write_feed(&mut tx)?;

        // The steps that need all changed rows.
        checks::check(self, &before, &tx)?;
        self.settle_charges(&mut tx)?;
        self.end_command(&mut tx, &before);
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
        self.store_reply(tx, id, outcome);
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

    /// Runs the handler of an action under the guards.
    fn handle(&mut self, tx: &mut Tx<'_>, action: Action) -> Result<Outcome> {
        self.check_phase(&action)?;
        let watch = self.begin_watch(tx, &action)?;
        let outcome = proto::call_handler!(self, tx, action)?;
        self.end_watch(tx, watch)?;
        Ok(outcome)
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
