//! Changes that operators sign, and the two-person rule.

use std::collections::BTreeSet;

use bytes::Bytes;
use proto::commands::Approval;
use proto::time::Period;
use proto::{CommandId, ErrorCode, Failure, Identity, InvalidInput, Serial, Timestamp, wire};
use wire::ChangeRequest;
use wire::change_request::Change;
use wire::command::Action;
use wire::outcome::Outcome;

use crate::MetaState;
use crate::db::error::{Result, invalid, refuse};
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::guards::audit::Act;
use crate::tenants::buckets::next_id;

/// Most requests of one operator that wait for approval.
const WAITING_MAX: usize = 32;
/// Longest request.
const REQUEST_BYTES_MAX: usize = 16 * 1024;

/// A change with its signatures.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Request {
    pub(crate) change: Change,
    pub(crate) signed: wire::SignedChange,
}

impl Request {
    pub(crate) fn parse(signed: wire::SignedChange) -> Result<(CommandId, Self), InvalidInput> {
        let (id, change) = ChangeRequest::parse(&signed.request)?;
        Ok((id, Self { change, signed }))
    }

    /// Whether the request stays after it has lapsed, as proof for servers that catch up.
    pub(crate) fn is_proof(&self) -> bool {
        self.signed.is_done() && self.change.is_proof()
    }
}

fn approval_needed(act: &str) -> Failure {
    let text =
        format!("{act} takes two operators: one requests it with `clusterctl`, and another one approves it");
    Failure::new(ErrorCode::ApprovalNeeded, text)
}

impl MetaState {
    /// The changes that wait for a second signature.
    pub fn waiting_changes(&self) -> impl Iterator<Item = &wire::SignedChange> {
        let open = self.requests.iter().filter(|(id, _)| self.cluster_time() <= ChangeRequest::lapses(**id));
        open.map(|(_, request)| &request.signed).filter(|signed| !signed.is_done() && !signed.is_rejected)
    }

    /// Whether operators have approved each difference between two sets of voters.
    pub fn approves_voters(&self, before: &BTreeSet<u64>, after: &BTreeSet<u64>) -> bool {
        before.difference(after).all(|id| self.may_remove(*id))
            && after.difference(before).all(|id| self.may_add(*id))
    }

    fn may_add(&self, id: u64) -> bool {
        self.done().any(|change| matches!(change, Change::AddMember(add) if add.id == id))
    }

    fn may_remove(&self, id: u64) -> bool {
        self.done().any(|change| matches!(change, Change::RemoveMember(remove) if remove.id == id))
    }

    fn done(&self) -> impl Iterator<Item = &Change> {
        self.requests.values().filter(|request| request.signed.is_done()).map(|request| &request.change)
    }

    /// The orders to recode that operators have signed.
    pub(crate) fn signed_recodes(&self) -> impl Iterator<Item = &wire::Recode> {
        self.done().filter_map(|change| if let Change::Recode(order) = change { Some(order) } else { None })
    }

    /// Refuses an action that needs two operators.
    pub(crate) fn check_approval(
        &self,
        action: &Action,
        caller: Option<&wire::Holder>,
    ) -> Result<(), Failure> {
        if !self.safeguards().needs_two_persons {
            return Ok(());
        }
        let by_operator = caller.is_none_or(wire::Holder::is_operator);
        match action.approval() {
            Approval::TwoOperators(change) => self.check_change(&change, by_operator),
            Approval::UnlockFirst if by_operator => Err(approval_needed("weakening a lock")),
            Approval::UnlockFirst | Approval::None | Approval::Signatures(_) => Ok(()),
        }
    }

    /// Checks that one sender may make the change with a plain command.
    ///
    /// # Errors
    ///
    /// `ApprovalNeeded`.
    pub fn check_change(&self, change: &Change, by_operator: bool) -> Result<(), Failure> {
        let (weakens_protection, act) = match change {
            Change::EraseTenant(_) => return Err(approval_needed("erasing a tenant")),
            Change::Recode(order) if order.may_weaken => {
                return Err(approval_needed("recoding to a weaker profile"));
            }
            Change::UndoErasure(_) => return Err(approval_needed("undoing an erasure")),
            Change::RetireSealingKeys(_) if self.retires_protected_wraps() => {
                return Err(approval_needed("retiring the sealing key of locked or frozen objects"));
            }
            Change::RetireSealingKeys(_) => (true, "retiring a sealing key"),
            Change::DeleteTenant(_) => (true, "deleting a tenant"),
            Change::DeleteBucket(delete) => (
                self.bucket(&delete.tenant, &delete.bucket).is_ok_and(|bucket| bucket.lock.is_some()),
                "deleting a bucket with object lock",
            ),
            Change::SetBucketLock(set) => {
                (self.weakens_bucket_lock(set), "this change of a bucket's object lock")
            }
            // A gateway bypasses a lock only for an access key that two operators have approved.
            Change::SetLock(set) => (set.bypass && by_operator, "weakening a lock"),
            Change::AddAccessKey(key) => (
                key.grants.iter().flat_map(wire::Grant::rights).any(|right| right == wire::Right::Bypass),
                "an access key that bypasses locks",
            ),
            Change::Restore(restore) => (restore.unlocks, "a restore that undoes locks"),
            Change::AddMember(add) => (!self.may_add(add.id), "adding a metadata server"),
            Change::RemoveMember(remove) => (!self.may_remove(remove.id), "removing a metadata server"),
            Change::NeedsTwoPersons(_)
            | Change::NeedsGrants(_)
            | Change::GraceMs(_)
            | Change::LongestRetentionMs(_)
            | Change::ReleaseTimeMs(_)
            | Change::SetTimeBackMs(_)
            | Change::OnFullDisks(_)
            | Change::PurgeDeleted(_)
            | Change::RevokeHolder(_)
            | Change::Follow(_)
            | Change::TakeOver(_)
            | Change::AcceptChanges(_)
            | Change::ForgetVault(_)
            | Change::Recode(_)
            | Change::Revoke(_) => (self.operators_needed(change, None) > 1, "this setting"),
        };
        if weakens_protection && self.safeguards().needs_two_persons {
            Err(approval_needed(act))
        } else {
            Ok(())
        }
    }

    /// The different operators whose signatures count at `now`.
    pub(crate) fn operators<'a>(
        &self,
        signatures: impl IntoIterator<Item = &'a wire::Signature>,
        now: Timestamp,
    ) -> BTreeSet<Identity> {
        self.valid_signers(signatures, now).filter(|signer| matches!(signer, Identity::Operator(_))).collect()
    }

    /// The signers whose certificates are neither revoked, nor expired at `now`.
    pub(crate) fn valid_signers<'a>(
        &self,
        signatures: impl IntoIterator<Item = &'a wire::Signature>,
        now: Timestamp,
    ) -> impl Iterator<Item = Identity> {
        let valid =
            signatures.into_iter().filter(move |signature| now.as_millis() <= signature.certificate_end_ms);
        valid.filter_map(|signature| self.signer(signature))
    }

    pub(crate) fn sign_change(&mut self, tx: &mut Tx<'_>, sign: wire::SignChange) -> Result<Outcome> {
        self.protected()?;
        let signature = sign.signature.unwrap_or_default();
        // Certificates may have expired by the very time that the change corrects.
        let now = match ChangeRequest::parse(&sign.request) {
            Ok((_, change @ Change::SetTimeBackMs(ms))) if self.level() >= change.level() => {
                tx.now.min(Timestamp::from_millis(ms))
            }
            _ => tx.now,
        };
        let signer = self.operators([&signature], now).pop_first();
        let signer = signer.ok_or_else(|| {
            refuse(ErrorCode::Forbidden, "only operators with a valid certificate sign changes")
        })?;
        let (id, mut request) = self.find_request(sign.request, &signer)?;
        let answer =
            |request: Request| Outcome::SignChange(wire::SignChangeReply { change: Some(request.signed) });
        let earlier = self.operators(&request.signed.signatures, now);
        if request.signed.is_done() || earlier.contains(&signer) {
            return Ok(answer(request));
        }
        self.check_key_change(&request.change)?;
        tx.caller.clone_from(&signature.holder);
        request.signed.signatures.push(signature);
        if earlier.len() + 1 >= self.operators_needed(&request.change, Some(&signer)) {
            self.carry_out(tx, &request.change)?;
            request.signed.done_index = tx.version.0;
        }
        let (number, signers) = (request.signed.number, request.signed.signers().join(" and "));
        self.change_protection(tx, |row| row.next_change = row.next_change.max(number + 1));
        let act = if request.signed.is_done() { "carry-out-change" } else { "request-change" };
        self.record(
            tx,
            tx.caller.clone(),
            Act::new(act, format!("request {number}, signed by {signers}: {}", request.change)),
        )?;
        self.put_request(tx, id, request.clone());
        Ok(answer(request))
    }

    /// The number of operators who have to sign a change, if `signer` is one of them.
    fn operators_needed(&self, change: &Change, signer: Option<&Identity>) -> usize {
        match change {
            Change::Revoke(_) | Change::RevokeHolder(_) => {
                1 + usize::from(!self.may_revoke_alone(change, signer))
            }
            Change::RetireSealingKeys(_) if self.retires_protected_wraps() => 2,
            _ => change.signatures_needed(self.safeguards()),
        }
    }

    /// Refuses a change that some servers may not know yet.
    ///
    /// # Errors
    ///
    /// `UpgradeNeeded`.
    pub fn check_level_of(&self, change: &Change) -> Result<(), Failure> {
        if self.level() >= change.level() {
            return Ok(());
        }
        let sentence = format!(
            "this change needs level {}: upgrade all daemons, then run `clusterctl upgrade finalize`",
            change.level()
        );
        Err(Failure::new(ErrorCode::UpgradeNeeded, sentence))
    }

    /// The known request with these bytes, or a new one.
    fn find_request(&self, request: Bytes, signer: &Identity) -> Result<(CommandId, Request)> {
        if request.len() > REQUEST_BYTES_MAX {
            return Err(invalid(format!("the request has more than {REQUEST_BYTES_MAX} bytes")));
        }
        let (number, _) = next_id(self.protection.next_change, "requests")?;
        let (id, new) = Request::parse(wire::SignedChange { number, request, ..Default::default() })?;
        self.check_level_of(&new.change)?;
        if ChangeRequest::lapses(id) < self.cluster_time() {
            return Err(refuse(
                ErrorCode::CommandExpired,
                "the request is older than 24 hours: make a new one",
            ));
        }
        match self.requests.get(&id) {
            Some(known) if known.change != new.change => Err(invalid("another request has this id")),
            Some(known) if known.signed.is_rejected => {
                Err(invalid("the request was rejected: make a new one"))
            }
            Some(known) => Ok((id, known.clone())),
            None => {
                self.check_command_age(id)?;
                let name = signer.to_string();
                let waiting =
                    self.waiting_changes().filter(|signed| signed.signers().contains(&name.as_str()));
                if waiting.count() >= WAITING_MAX && self.operators_needed(&new.change, Some(signer)) > 1 {
                    return Err(invalid(format!(
                        "{WAITING_MAX} requests of {signer} wait already: have some approved, or reject them"
                    )));
                }
                Ok((id, new))
            }
        }
    }

    pub(crate) fn reject_change(
        &mut self,
        tx: &mut Tx<'_>,
        wire::RejectChange { number }: wire::RejectChange,
    ) -> Result<Outcome> {
        let found = self
            .requests
            .iter()
            .find(|(_, request)| request.signed.number == number && !request.signed.is_done());
        let found = found.map(|(id, request)| (*id, request.clone()));
        let (id, mut request) = found.ok_or_else(|| invalid(format!("request {number} is not pending")))?;
        self.check_rejection(&request.change, tx.caller.as_ref())?;
        request.signed.is_rejected = true;
        self.put_request(tx, id, request);
        Ok(Outcome::Done(true))
    }

    /// Rejects the pending requests that are outdated.
    pub(crate) fn reject_requests(
        &mut self,
        tx: &mut Tx<'_>,
        is_outdated: impl Fn(CommandId, &Change) -> bool,
    ) {
        for (id, request) in self.requests.iter_mut() {
            if is_outdated(*id, &request.change) && !request.signed.is_done() {
                request.signed.is_rejected = true;
                tx.put(t::CHANGES, t::command_key(*id), &request.signed);
            }
        }
    }

    /// Stores a request, and drops those that have lapsed.
    fn put_request(&mut self, tx: &mut Tx<'_>, id: CommandId, request: Request) {
        tx.put(t::CHANGES, t::command_key(id), &request.signed);
        self.requests.insert(id, request);
        let now = self.settled_time();
        for (id, _) in self
            .requests
            .extract_if(.., |id, request| ChangeRequest::lapses(*id) < now && !request.is_proof())
        {
            tx.delete(t::CHANGES, t::command_key(id));
        }
    }

    /// Applies a change that has all its signatures.
    fn carry_out(&mut self, tx: &mut Tx<'_>, change: &Change) -> Result<()> {
        let mut safeguards = self.safeguards();
        match change {
            Change::NeedsTwoPersons(is_on) => safeguards.needs_two_persons = *is_on,
            Change::NeedsGrants(is_on) => safeguards.needs_grants = *is_on,
            Change::GraceMs(ms) => safeguards.grace_ms = *ms,
            Change::LongestRetentionMs(ms) => safeguards.longest_retention_ms = *ms,
            Change::OnFullDisks(choice) => safeguards.on_full_disks = *choice,
            Change::PurgeDeleted(purge) => self.purge_deleted(tx, purge)?,
            Change::ReleaseTimeMs(ms) => self.release_time(tx, *ms)?,
            Change::SetTimeBackMs(ms) => self.allow_set_back(tx, *ms)?,
            Change::Revoke(serial) => self.revoke(tx, Serial::new(serial))?,
            Change::RevokeHolder(revoke) => self.revoke_holder(tx, revoke)?,
            Change::Follow(follow) => self.follow(tx, follow)?,
            Change::TakeOver(take_over) => self.begin_take_over(tx, *take_over)?,
            Change::AcceptChanges(accept) => self.accept_changes(tx, accept)?,
            Change::ForgetVault(name) => self.forget_vault(tx, name)?,
            Change::RetireSealingKeys(retire) => self.retire_sealing_keys(tx, retire)?,
            Change::EraseTenant(erase) => self.erase_tenant(tx, erase)?,
            Change::UndoErasure(undo) => self.undo_erasure(tx, undo)?,
            Change::Recode(order) => self.begin_recode(tx, order)?,
            // The signed request has the id, and is applied only once.
            Change::AddMember(_)
            | Change::RemoveMember(_)
            | Change::DeleteTenant(_)
            | Change::DeleteBucket(_)
            | Change::SetBucketLock(_)
            | Change::SetLock(_)
            | Change::AddAccessKey(_)
            | Change::Restore(_) => {
                let command =
                    change.command(Bytes::new()).ok_or_else(|| invalid("the change has no command"))?;
                self.handle(tx, command)?;
            }
        }
        self.change_protection(tx, |row| row.safeguards = Some(safeguards));
        Ok(())
    }

    fn release_time(&mut self, tx: &mut Tx<'_>, ms: u64) -> Result<()> {
        let held_ms = self.protection.held_back_ms;
        let left_ms = held_ms
            .checked_sub(ms)
            .ok_or_else(|| invalid(format!("only {} are held back", Period(held_ms))))?;
        self.change_protection(tx, |row| {
            (row.held_back_ms, row.has_several_witnesses) = (left_ms, row.voters.len() > 1);
            row.undoable_ms = row.undoable_ms.min(left_ms);
        });
        Ok(())
    }
}
