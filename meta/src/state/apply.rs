//! Applies one command: cluster time, the founding of the cluster, and repeated commands. The actions themselves have a file
//! each.

use env::{KvRead, StorageError};
use proto::{ErrorCode, Failure, ProfileId, Timestamp, wire};
use wire::command::Action;
use wire::outcome::Outcome;

use crate::state::db::tables as t;
use crate::state::db::tx::row;
use crate::state::error::{Error, invalid};
use crate::state::parse::{TIME_MS_MAX, check_age, command_id, is_over};
use crate::state::protect::audit::Act;
use crate::state::{MetaState, Pending, Tx, invariants};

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
    /// [invariant](invariants). Memory may then be changed only in part: the process must end, and start again from the store.
    pub fn apply(
        &mut self,
        kv: &impl KvRead,
        index: u64,
        command: wire::Command,
        pending: &mut Pending,
    ) -> Result<wire::Outcome, StorageError> {
        if command.proposed_ms > TIME_MS_MAX {
            let sentence =
                format!("the leader's clock says {} ms, beyond the year 10889", command.proposed_ms);
            return Ok(refusal(Failure::new(ErrorCode::InvalidRequest, sentence)));
        }
        let totals = self.totals.clone();
        let proposed = self.limit_time(Timestamp::from_millis(command.proposed_ms));
        self.totals.cluster_time_ms = self.totals.cluster_time_ms.max(proposed.as_millis());
        let mut tx = Tx::new(kv, pending, index, self.cluster_time());
        tx.caller = command.caller;
        self.keep_group_bytes(&mut tx);
        let drops = match &command.action {
            Some(Action::Tick(_)) => DROPPED_PER_TICK,
            _ => DROPPED_PER_COMMAND,
        };
        let outcome = match self.once(&mut tx, command.action) {
            Ok(answer) => wire::Outcome { outcome: Some(answer) },
            Err(Error::Refused(failure)) => refusal(failure),
            Err(Error::Storage(error)) => return Err(error),
        };
        self.drop_expired(&mut tx, drops)?;
        invariants::check(self, &totals, &tx)?;
        if self.totals != totals {
            tx.put(t::TOTALS, t::totals_key(), &self.totals);
        }
        Ok(outcome)
    }

    /// Carries out an action unless an action with the same id was carried out before.
    fn once<K: KvRead>(&mut self, tx: &mut Tx<'_, K>, action: Option<Action>) -> Result<Outcome, Error> {
        let action = action.ok_or_else(|| invalid("the command has no action"))?;
        self.allows(&action)?;
        if !matches!(action, Action::FoundCluster(_) | Action::Tick(_)) {
            self.require_bootstrapped()?;
        }
        let Some(id) = id_of(&action) else { return self.audited(tx, action) };
        let id = command_id(id)?;
        if let Some(stored) = tx.row::<wire::CommandRow>(t::COMMANDS, &t::command_key(id))? {
            return repeated(&action, stored);
        }
        check_age(id, tx.now)?;
        let answer = self.audited(tx, action);
        let outcome = match &answer {
            Ok(answer) => wire::Outcome { outcome: Some(answer.clone()) },
            // The caller takes this refusal for the end of the command, so an earlier attempt that arrives late must not find the
            // condition true.
            Err(Error::Refused(failure)) if failure.code == ErrorCode::PreconditionFailed => {
                refusal(failure.clone())
            }
            Err(_) => return answer,
        };
        tx.put(t::COMMANDS, t::command_key(id), &wire::CommandRow { outcome: Some(outcome) });
        self.oldest_command = Some(self.oldest_command.map_or(id, |oldest| oldest.min(id)));
        answer
    }

    /// Whether the state remembers that a command with this id was carried out.
    ///
    /// # Errors
    ///
    /// When `id` is not a command id; those of the store.
    pub(crate) fn is_carried_out(&self, kv: &impl KvRead, id: &[u8]) -> Result<bool, Error> {
        let found: Option<wire::CommandRow> = row(kv, t::COMMANDS, &t::command_key(command_id(id)?))?;
        Ok(found.is_some())
    }

    /// Carries out an action that needs no second person, and records it or its refusal in the audit.
    fn audited<K: KvRead>(&mut self, tx: &mut Tx<'_, K>, action: Action) -> Result<Outcome, Error> {
        let caller = tx.caller.clone();
        let act = Act::of(&action, caller.as_ref().is_some_and(wire::Holder::is_operator), self.level());
        let records_itself = matches!(action, Action::SignChange(_) | Action::NoteCalls(_));
        let allowance = self.allowance(&action, caller.as_ref());
        let usage =
            allowance.as_ref().zip(act.as_ref()).map(|(allowance, act)| self.usage_after(allowance, act));
        let done = usage.transpose().and_then(|usage| {
            self.check_persons(&action, caller.as_ref())?;
            Ok((self.act(tx, action)?, usage))
        });
        match (act, &done, &allowance) {
            (Some(act), Ok((_, Some(usage))), Some(allowance)) => {
                self.record_change(tx, allowance, *usage, act)?
            }
            (Some(act), Ok(_), _) if !records_itself => self.record(tx, caller, act)?,
            (Some(act), Err(Error::Refused(failure)), Some(allowance)) => {
                self.record_refused_change(tx, allowance, act.refused(failure.code))?
            }
            (Some(act), Err(Error::Refused(failure)), None) if caller.is_some() => {
                self.record(tx, caller, act.refused(failure.code))?
            }
            _ => {}
        }
        done.map(|(answer, _)| answer)
    }

    fn act<K: KvRead>(&mut self, tx: &mut Tx<'_, K>, action: Action) -> Result<Outcome, Error> {
        match action {
            Action::FoundCluster(found) => self.bootstrap(found),
            Action::RegisterNode(register) => self.register_node(tx, register),
            Action::CreateTenant(create) => self.create_tenant(tx, create),
            Action::CreateBucket(create) => self.create_bucket(tx, create),
            Action::CreateProfile(create) => self.create_profile(tx, create),
            Action::CommitObject(commit) => self.commit_object(tx, commit),
            Action::DeleteObject(delete) => self.delete_object(tx, delete),
            Action::ReportWork(report) => self.report_work(tx, report),
            Action::SetHealth(health) => self.set_health(tx, health),
            Action::FormSubstitutes(form) => self.form_substitutes(tx, form),
            Action::GrowProfile(grow) => self.grow_profile(tx, ProfileId(grow.profile)),
            Action::MoveSlot(to) => self.move_slot(tx, to),
            Action::BeginTask(begin) => self.begin_task(tx, &begin),
            Action::SetTask(set) => self.set_task(tx, &set),
            Action::Undrain(undrain) => self.undrain(tx, &undrain),
            Action::ForgetNode(forget) => self.forget_node(tx, &forget),
            Action::EndTask(end) => self.end_task(tx, &end),
            Action::FailDisk(fail) => self.fail_disk(tx, fail),
            Action::ForgetLeftovers(forget) => self.forget_leftovers(tx, &forget),
            Action::NoteScrub(note) => self.note_scrub(tx, &note),
            Action::RaiseLevel(raise) => Ok(self.raise_level(&raise)),
            Action::DeleteBucket(delete) => self.delete_bucket(tx, &delete),
            Action::DeleteTenant(delete) => self.delete_tenant(tx, &delete),
            Action::DeleteObjects(delete) => self.delete_objects(tx, delete),
            Action::AddAccessKey(add) => self.add_access_key(tx, add),
            Action::DeleteAccessKey(delete) => self.delete_access_key(tx, &delete),
            Action::CreateUpload(create) => self.create_upload(tx, create),
            Action::CompleteUpload(complete) => self.complete_upload(tx, &complete),
            Action::AbortUpload(abort) => self.abort_upload(tx, &abort),
            Action::CopyObject(copy) => self.copy_object(tx, copy),
            Action::SetBucket(set) => self.set_bucket(tx, set),
            Action::SetObjectTags(set) => self.set_object_tags(tx, set),
            Action::SetTenant(set) => self.set_tenant(tx, &set),
            Action::Expire(expire) => self.expire(tx, expire),
            Action::Clear(clear) => self.clear(tx, &clear),
            Action::BeginProtection(begin) => Ok(self.begin_protection(tx, begin)),
            Action::WitnessTime(witness) => self.witness_time(tx, witness),
            Action::SetLock(set) => self.set_lock(tx, &set),
            Action::SetBucketLock(set) => self.set_bucket_lock(tx, &set),
            Action::Undelete(undelete) => self.undelete(tx, &undelete),
            Action::Purge(purge) => self.purge(tx, purge),
            Action::SignChange(sign) => self.sign_change(tx, sign),
            Action::RejectChange(reject) => self.reject_change(tx, reject.number),
            Action::AddMember(_) | Action::RemoveMember(_) => Ok(Outcome::Done(true)),
            Action::NoteCalls(note) => self.note_calls(tx, note),
            Action::NoteBackup(note) => Ok(self.note_backup(tx, note)),
            Action::Tick(_) => self.expire_uploads(tx).map(|()| Outcome::Done(true)),
        }
    }

    /// Drops outcomes of commands that are no longer accepted, the oldest first.
    fn drop_expired<K: KvRead>(&mut self, tx: &mut Tx<'_, K>, limit: usize) -> Result<(), StorageError> {
        let Some(oldest) = self.oldest_command.filter(|oldest| is_over(oldest.made(), tx.now)) else {
            return Ok(());
        };
        // The scan begins at the oldest row, not at the table's start, where removed rows may still slow it down.
        let range = t::whole_table().from(&t::command_key(oldest));
        let rows = tx.scan(t::COMMANDS, &range, limit.saturating_add(1))?;
        self.oldest_command = None;
        for (place, (key, _)) in rows.into_iter().enumerate() {
            let id = t::command_of(&key)?;
            if place >= limit || !is_over(id.made(), tx.now) {
                self.oldest_command = Some(id);
                break;
            }
            tx.delete(t::COMMANDS, key);
        }
        Ok(())
    }
}

fn id_of(action: &Action) -> Option<&[u8]> {
    match action {
        Action::CreateTenant(create) => Some(&create.command_id),
        Action::CreateBucket(create) => Some(&create.command_id),
        Action::CreateProfile(create) => Some(&create.command_id),
        Action::CommitObject(commit) => Some(&commit.command_id),
        Action::DeleteObject(delete) => Some(&delete.command_id),
        Action::BeginTask(begin) => Some(&begin.command_id),
        Action::SetTask(set) => Some(&set.command_id),
        Action::Undrain(undrain) => Some(&undrain.command_id),
        Action::ForgetNode(forget) => Some(&forget.command_id),
        Action::DeleteBucket(delete) => Some(&delete.command_id),
        Action::DeleteTenant(delete) => Some(&delete.command_id),
        Action::DeleteObjects(delete) => Some(&delete.command_id),
        Action::AddAccessKey(add) => Some(&add.command_id),
        Action::CreateUpload(create) => Some(&create.command_id),
        Action::CompleteUpload(complete) => Some(&complete.command_id),
        Action::AbortUpload(abort) => Some(&abort.command_id),
        Action::CopyObject(copy) => Some(&copy.command_id),
        Action::SetBucket(set) => Some(&set.command_id),
        Action::SetObjectTags(set) => Some(&set.command_id),
        Action::SetTenant(set) => Some(&set.command_id),
        Action::SetLock(set) => Some(&set.command_id),
        Action::SetBucketLock(set) => Some(&set.command_id),
        Action::Undelete(undelete) => Some(&undelete.command_id),
        Action::DeleteAccessKey(delete) => Some(&delete.command_id),
        Action::FoundCluster(_)
        | Action::RegisterNode(_)
        | Action::ReportWork(_)
        | Action::SetHealth(_)
        | Action::FormSubstitutes(_)
        | Action::GrowProfile(_)
        | Action::MoveSlot(_)
        | Action::EndTask(_)
        | Action::FailDisk(_)
        | Action::ForgetLeftovers(_)
        | Action::NoteScrub(_)
        | Action::RaiseLevel(_)
        | Action::Expire(_)
        | Action::Clear(_)
        | Action::BeginProtection(_)
        | Action::WitnessTime(_)
        | Action::Purge(_)
        | Action::SignChange(_)
        | Action::RejectChange(_)
        | Action::AddMember(_)
        | Action::RemoveMember(_)
        | Action::NoteCalls(_)
        | Action::NoteBackup(_)
        | Action::Tick(_) => None,
    }
}

/// The stored outcome, if it belongs to an action of this kind.
fn repeated(action: &Action, stored: wire::CommandRow) -> Result<Outcome, Error> {
    match (action, stored.outcome.and_then(|outcome| outcome.outcome)) {
        (Action::CommitObject(_), Some(Outcome::CommitObject(reply))) => {
            Ok(Outcome::CommitObject(wire::CommitObjectReply { repeated: true, ..reply }))
        }
        (Action::DeleteObject(_), Some(Outcome::DeleteObject(reply))) => {
            Ok(Outcome::DeleteObject(wire::DeleteObjectReply { repeated: true, ..reply }))
        }
        (
            Action::CommitObject(_)
            | Action::DeleteObject(_)
            | Action::CompleteUpload(_)
            | Action::CopyObject(_),
            Some(Outcome::Failure(failure)),
        ) => Err(Error::Refused(refused(failure))),
        (Action::CreateTenant(_), Some(answer @ Outcome::CreateTenant(_)))
        | (Action::CreateBucket(_), Some(answer @ Outcome::CreateBucket(_)))
        | (Action::CreateProfile(_), Some(answer @ Outcome::CreateProfile(_)))
        | (Action::DeleteObjects(_), Some(answer @ Outcome::DeleteObjects(_)))
        | (Action::CompleteUpload(_), Some(answer @ Outcome::CompleteUpload(_)))
        | (Action::CopyObject(_), Some(answer @ Outcome::CopyObject(_)))
        | (Action::Undelete(_), Some(answer @ Outcome::Undelete(_)))
        | (Action::BeginTask(_) | Action::SetTask(_), Some(answer @ Outcome::Task(_)))
        | (
            Action::Undrain(_)
            | Action::ForgetNode(_)
            | Action::DeleteBucket(_)
            | Action::DeleteTenant(_)
            | Action::AddAccessKey(_)
            | Action::CreateUpload(_)
            | Action::AbortUpload(_)
            | Action::SetBucket(_)
            | Action::SetObjectTags(_)
            | Action::SetTenant(_)
            | Action::SetLock(_)
            | Action::SetBucketLock(_)
            | Action::DeleteAccessKey(_),
            Some(answer @ Outcome::Done(_)),
        ) => Ok(answer),
        _ => Err(invalid(
            "another command was carried out under this command id: make a new id for each command",
        )),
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
