//! The two-person rule: which changes need signatures, and how a signed change is carried out.
//!
//! A stolen certificate of one operator must not be enough to destroy data. So each change that weakens protection is a
//! [request](crate::guards::requests) that operators sign. The last signature runs the same handler as the plain command would.

use bytes::Bytes;
use proto::commands::Approval;
use proto::{CommandId, ErrorCode, Failure, Identity, Serial, Timestamp, wire};
use wire::ChangeRequest;
use wire::change_request::Change;
use wire::command::Action;
use wire::outcome::Outcome;

use crate::apply::MetaState;
use crate::db::error::{Result, invalid, refuse};
use crate::db::parse::next_id;
use crate::db::tx::Tx;
use crate::features::{keys, recode};
use crate::guards::audit::Act;
use crate::guards::requests::Request;

/// Most requests of one operator that wait for approval.
const WAITING_MAX: usize = 32;
/// Longest request.
const REQUEST_BYTES_MAX: usize = 16 * 1024;

fn approval_needed(act: &str) -> Failure {
    let text =
        format!("{act} takes two operators: one requests it with `clusterctl`, and another one approves it");
    Failure::new(ErrorCode::ApprovalNeeded, text)
}

impl MetaState {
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
            Change::RetireSealingKeys(_) if keys::retires_protected_wraps(self) => {
                return Err(approval_needed("retiring the sealing key of locked or frozen objects"));
            }
            Change::RetireSealingKeys(_) => (true, "retiring a sealing key"),
            Change::DeleteTenant(_) => (true, "deleting a tenant"),
            Change::DeleteBucket(delete) => {
                (self.has_object_lock(&delete.tenant, &delete.bucket), "deleting a bucket with object lock")
            }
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
            | Change::TakeOverByTenant(_)
            | Change::AcceptChanges(_)
            | Change::ForgetVault(_)
            | Change::Recode(_)
            | Change::KeepOld(_)
            | Change::Revoke(_) => (self.operators_needed(change, None) > 1, "this setting"),
        };
        if weakens_protection && self.safeguards().needs_two_persons {
            Err(approval_needed(act))
        } else {
            Ok(())
        }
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
        keys::check_key_change(self, &request.change)?;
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
            Change::RetireSealingKeys(_) if keys::retires_protected_wraps(self) => 2,
            _ => change.signatures_needed(self.safeguards()),
        }
    }

    /// The known request with these bytes, or a new one.
    fn find_request(&self, request: Bytes, signer: &Identity) -> Result<(CommandId, Request)> {
        if request.len() > REQUEST_BYTES_MAX {
            return Err(invalid(format!("the request has more than {REQUEST_BYTES_MAX} bytes")));
        }
        let (number, _) = next_id(self.protection().next_change, "requests")?;
        let (id, new) = Request::parse(wire::SignedChange { number, request, ..Default::default() })?;
        self.check_level_of(&new.change)?;
        if ChangeRequest::lapses(id) < self.cluster_time() {
            return Err(refuse(
                ErrorCode::CommandExpired,
                "the request is older than 24 hours: make a new one",
            ));
        }
        match self.requests().get(&id) {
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
            Change::TakeOver(take_over) => self.begin_take_over(tx, *take_over, &[])?,
            Change::TakeOverByTenant(order) => {
                self.begin_take_over(tx, order.take_over.unwrap_or_default(), &order.tenants)?
            }
            Change::AcceptChanges(accept) => self.accept_changes(tx, accept)?,
            Change::ForgetVault(name) => self.forget_vault(tx, name)?,
            Change::RetireSealingKeys(retire) => keys::retire_sealing_keys(self, tx, retire)?,
            Change::EraseTenant(erase) => keys::erase_tenant(self, tx, erase)?,
            Change::UndoErasure(undo) => keys::undo_erasure(self, tx, undo)?,
            Change::Recode(order) => recode::begin_recode(self, tx, order)?,
            Change::KeepOld(keep) => recode::keep_old(self, tx, keep)?,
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
}
