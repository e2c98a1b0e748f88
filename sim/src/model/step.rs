//! One command in the model.
//!
//! A rule first collects all reasons to refuse the command, since the manual does not say which of them is named. It changes the
//! state only after [`Step::decide`].

use std::collections::BTreeSet;

use meta::state::MetaState;
use placement::SlotState;
use proto::ErrorCode::{self, *};
use proto::wire::command::Action;
use proto::wire::outcome::Outcome;
use proto::{DiskId, GroupId, TaskId, wire};

use super::losses::Loss;
use super::{Checked, DAY_MS, GUESTS, HOUR_MS, State, made_ms};
use crate::world::excuse::Excuse;

/// The reason why a rule does not reach its end.
pub(super) enum Stop {
    /// The model or the product refuses the command.
    Refused,
    /// The product has made a choice that the manual does not permit.
    Broken(String),
}

impl<T: ToString> From<T> for Stop {
    fn from(text: T) -> Self {
        Self::Broken(text.to_string())
    }
}

pub(super) type Ruled<T = ()> = Result<T, Stop>;

/// A command, the product's reaction, and the model's judgement so far.
pub(super) struct Step<'a> {
    pub(super) state: &'a mut State,
    /// The product's state after the command. The model reads only the product's free choices from it.
    pub(super) found: &'a State,
    /// The product before and after the command, for facts outside the model, such as the cluster map and the next ids.
    pub(super) before: &'a MetaState,
    pub(super) after: &'a MetaState,
    pub(super) outcome: &'a Outcome,
    pub(super) command: &'a wire::Command,
    /// The number of the versions that the command creates.
    pub(super) index: u64,
    pub(super) caller: Option<wire::Holder>,
    /// The caller sends only well-formed commands.
    pub(super) is_honest: bool,
    pub(super) notes: Notes,
}

/// The results of the rules.
#[derive(Default)]
pub(super) struct Notes {
    /// The tenant that the command changes.
    pub(super) tenant: String,
    /// The sender of a request. The history of settings names it from level 3 on.
    pub(super) actor: wire::Actor,
    /// The id of the author of its changes.
    pub(super) author: u64,
    /// One expiry may carry out the rules of several authors.
    pub(super) rule_authors: BTreeSet<u64>,
    pub(super) losses: Vec<Loss>,
    /// The command has put an object under a key that had none.
    pub(super) bucket_of_new_key: Option<u32>,
    /// The rules that forbid the command.
    pub(super) reasons: Vec<(ErrorCode, &'static str)>,
    /// The refusals that are permitted, but not required.
    pub(super) permitted: Vec<ErrorCode>,
    /// The model has no rule on whether the command is accepted.
    pub(super) is_free: bool,
    /// The reason why the model has accepted a refusal that it cannot explain.
    pub(super) excuse: Option<Excuse>,
    /// The command makes a retention longer, and changes nothing else.
    pub(super) only_extends: bool,
    /// The command only gets an earlier answer, so the cluster does not remember its id.
    pub(super) leaves_id_unused: bool,
    /// The acts that the command adds to the audit log, besides its own.
    pub(super) acts: Vec<&'static str>,
}

impl Step<'_> {
    /// The product's refusal.
    pub(super) fn refusal(&self) -> Option<ErrorCode> {
        let Outcome::Failure(failure) = self.outcome else { return None };
        Some(meta::state::refused(failure.clone()).code)
    }

    pub(super) fn by_operator(&self) -> bool {
        self.caller.as_ref().is_some_and(|caller| caller.identity.starts_with("operator/"))
    }

    pub(super) fn refuse_if(&mut self, applies: bool, code: ErrorCode, reason: &'static str) {
        self.notes.reasons.extend(applies.then_some((code, reason)));
    }

    /// Refuses the command if its subject does not exist.
    pub(super) fn need<T>(&mut self, subject: Option<T>, code: ErrorCode) -> Ruled<T> {
        self.refuse_if(subject.is_none(), code, "its subject does not exist");
        subject.ok_or(Stop::Refused)
    }

    /// Goes on only if both the model and the product accept the command.
    pub(super) fn decide(&self) -> Ruled {
        if self.notes.reasons.is_empty() && self.refusal().is_none() { Ok(()) } else { Err(Stop::Refused) }
    }

    /// Compares the decisions of the product and the model. Returns the excuse if the model has no opinion.
    pub(super) fn verdict(&self) -> Checked<Option<Excuse>> {
        let Notes { tenant, reasons, permitted, is_free, .. } = &self.notes;
        let Some(code) = self.refusal() else {
            ensure!(reasons.is_empty(), "the command had to be refused: {reasons:?}");
            return Ok(None);
        };
        if reasons.iter().any(|reason| reason.0 == code)
            || permitted.contains(&code)
            || self.is_outdated(code)
        {
            return Ok(None);
        }
        let may_be_malformed = !self.is_honest && !tenant.is_empty() && !GUESTS.contains(&tenant.as_str());
        let is_malformed =
            may_be_malformed && [InvalidRequest, ChecksumMismatch, CommandExpired].contains(&code);
        ensure!(is_malformed || *is_free, "the refusal has no reason; the model has {reasons:?}");
        Ok(Some(if is_malformed { Excuse::MalformedCommand } else { Excuse::NoRule }))
    }

    /// Whether an extent of a commit explains this refusal, by an old epoch or by a lease that is an hour off.
    fn is_outdated(&self, code: ErrorCode) -> bool {
        let Some(Action::CommitObject(commit)) = &self.command.action else { return false };
        commit.extents.iter().any(|extent| match code {
            StaleEpoch => self
                .before
                .map()
                .groups()
                .get(&GroupId(extent.group))
                .is_none_or(|it| it.epoch.0 > extent.epoch),
            CommandExpired | InvalidRequest => made_ms(&extent.id).abs_diff(self.state.now_ms) >= HOUR_MS,
            _ => false,
        })
    }

    /// An id is valid for an hour before and after its time.
    pub(super) fn check_age(&mut self, id: &[u8]) {
        let (made_ms, now_ms) = (made_ms(id), self.state.now_ms);
        let is_old = made_ms + HOUR_MS < now_ms || made_ms < self.state.protection.command_ms_min;
        self.refuse_if(is_old, CommandExpired, "the id is too old");
        let code = if self.state.protection.returned.is_some() { CommandExpired } else { InvalidRequest };
        self.refuse_if(now_ms + HOUR_MS < made_ms, code, "the id is from the future");
        self.refuse_if(id.len() != 16 || id == [0; 16], InvalidRequest, "the id is malformed");
    }

    /// Applies the rule of a command that one caller has sent, or that operators have signed.
    pub(super) fn act(&mut self, action: &Action) -> Ruled {
        match action {
            Action::CommitObject(put) => self.put(put),
            Action::CopyObject(copy) => self.copy(copy),
            Action::DeleteObject(delete) => self.delete(delete),
            Action::DeleteObjects(delete) => self.delete_many(delete),
            Action::SetObjectTags(set) => self.set_tags(set),
            Action::SetObjectAccess(set) => self.set_access(set),
            Action::SetLock(set) => self.set_lock(set),
            Action::CreateUpload(create) => self.create_upload(create),
            Action::CompleteUpload(complete) => self.complete_upload(complete),
            Action::AbortUpload(abort) => self.abort_upload(abort),
            Action::Tick(_) => self.abort_old_uploads(),
            Action::CreateTenant(create) => self.create_tenant(&create.tenant),
            Action::SetTenant(set) => self.set_tenant(set),
            Action::DeleteTenant(delete) => self.delete_tenant(&delete.tenant),
            Action::CreateBucket(create) => self.create_bucket(create),
            Action::SetBucket(set) => self.set_bucket(set),
            Action::SetBucketLock(set) => self.set_bucket_lock(set),
            Action::SetBucketProfile(set) => self.set_profile(set),
            Action::DeleteBucket(delete) => self.delete_bucket(delete),
            Action::BeginTask(begin) if begin.kind().is_deletion() => self.begin_deletion(begin),
            Action::Clear(clear) => self.continue_deletion(clear.task),
            Action::SetTask(set) if self.state.tasks.contains_key(&set.id) => self.set_task(set),
            Action::EndTask(end) => self.end_task(TaskId(end.id)),
            Action::AddAccessKey(add) => self.add_key(add.key.clone().unwrap_or_default()),
            Action::SetAccessKey(set) => self.set_key(set),
            Action::DeleteAccessKey(delete) => self.delete_key(&delete.id),
            Action::AddTenantKey(add) => self.add_tenant_key(add),
            Action::SetSealingKey(set) => self.set_sealing_key(set),
            Action::Rewrap(rewrap) => self.rewrap(rewrap),
            Action::RequireEncryption(require) => self.require_encryption(require),
            Action::Undelete(undelete) => self.undelete(undelete),
            Action::Expire(expire) => self.expire(expire),
            Action::Purge(purge) => self.purge(purge),
            Action::Freeze(freeze) => self.freeze(&freeze.tenant),
            Action::Thaw(thaw) => self.thaw(&thaw.tenant),
            Action::SetLossRules(set) => self.set_loss_rules(set),
            Action::NoteTraffic(note) => self.note_traffic(note),
            Action::BeginRestore(begin) => self.begin_restore(begin.restore.clone().unwrap_or_default()),
            Action::ContinueRestore(next) => self.continue_restore(next.task),
            Action::SignChange(sign) => self.sign(sign),
            Action::RejectChange(reject) => self.reject(reject.number),
            Action::WitnessTime(witness) => self.witness(witness),
            Action::AddMember(_) | Action::RemoveMember(_) => self.decide(),
            Action::RaiseLevel(raise) => self.raise_level(raise.level),
            Action::BeginProtection(begin) if !self.state.is_protected() => self.begin_protection(begin),
            Action::NoteVault(note) => {
                let follows = |state: &MetaState| {
                    state.sites_status().iter().flat_map(|it| &it.copies).any(|it| it.vault == note.vault)
                };
                self.notes
                    .acts
                    .extend((!follows(self.before) && follows(self.after)).then_some("begin-vault"));
                self.notes.is_free = true;
                Ok(())
            }
            // The other commands are about disks and groups. They must not change the state of the model.
            _ => {
                self.notes.is_free = true;
                Ok(())
            }
        }
    }

    /// Running puts may use the former profile for two more hours.
    fn set_profile(&mut self, set: &wire::SetBucketProfile) -> Ruled {
        self.notes.is_free = true;
        self.decide()?;
        let id = self.need(self.state.bucket(&set.tenant, &set.bucket).map(|row| row.id), NoSuchBucket)?;
        let profile = self.need(self.before.map().profile_named(&set.profile), NoSuchProfile)?.id().0;
        if let Some(row) = self.state.buckets.get_mut(&id).filter(|row| row.profile != profile) {
            row.former_profile = std::mem::replace(&mut row.profile, profile);
            row.former_profile_until_ms = self.state.now_ms + 2 * HOUR_MS;
        }
        Ok(())
    }

    /// From level 4 on, each bucket with object lock has versioning.
    fn raise_level(&mut self, level: u32) -> Ruled {
        self.decide()?;
        self.state.level = self.state.level.max(level);
        let locked = self.state.buckets.values_mut().filter(|row| level >= 4 && row.lock.is_some());
        locked.for_each(|row| row.set_versioning(wire::Versioning::Enabled));
        Ok(())
    }

    fn begin_protection(&mut self, begin: &wire::BeginProtection) -> Ruled {
        self.decide()?;
        let wire::BeginProtection { grant_key, grace_ms, on_full_disks } = begin.clone();
        let safeguards = message!(Safeguards { grace_ms, on_full_disks, longest_retention_ms: 400 * DAY_MS });
        let time = message!(Witnessed { time_ms: self.state.now_ms });
        self.state.protection = message!(ProtectionRow { safeguards, grant_key, time });
        Ok(())
    }

    /// A task is done only when its disks have no slots, and the slots that it has moved are whole.
    fn end_task(&mut self, id: TaskId) -> Ruled {
        self.notes.is_free = true;
        let is_done = |task: &&wire::Task| task.state() == wire::TaskState::Done;
        let was_done = self.before.task_rows().get(id).filter(is_done).is_some();
        let Some(task) = self.after.task_rows().get(id).filter(is_done).filter(|_| !was_done) else {
            return Ok(());
        };
        ensure!(
            task.scrub.is_none() || task.slots_done >= task.slots_total,
            "the scrub has not read all slots: {task:?}"
        );
        let is_left = |disk: DiskId| task.disks.contains(&disk.0);
        for slot in self.after.map().groups().values().flat_map(|group| &group.slots) {
            let is_moving = slot.state != SlotState::Whole && slot.task == Some(id);
            ensure!(
                !is_moving && !is_left(slot.disk) && !slot.source().is_some_and(is_left),
                "{task:?} has left {slot:?}"
            );
        }
        Ok(())
    }
}
