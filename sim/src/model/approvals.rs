//! The two-person rule, the settings that operators sign, and revocations.

use std::collections::BTreeSet;

use proto::ErrorCode::*;
use proto::prost::Message;
use proto::wire::change_request::Change;
use proto::wire::command::Action;
use proto::wire::{self, Holder, OnFullDisks, SignedChange, TaskKind};

use super::step::{Ruled, Step};
use super::time::LEAD_MS_MAX;
use super::{DAY_MS, HOUR_MS, State, made_ms};

/// The most requests of one operator that wait.
const WAITING_MAX: usize = 32;

pub(super) fn change_of(signed: &SignedChange) -> Option<Change> {
    wire::ChangeRequest::decode(signed.request.clone()).ok()?.change
}

/// The time in a serial number. Certificates from before 0.3.0 have none, and count as older than all others.
pub(super) fn issued_ms(serial: &[u8]) -> u64 {
    if let [0x3c, _, rest @ ..] = serial { made_ms(rest) } else { 0 }
}

pub(super) fn is_weaker(new: wire::DefaultRetention, old: wire::DefaultRetention) -> bool {
    new.mode < old.mode || new.period_ms < old.period_ms
}

fn revokes(change: &Change, holder: &Holder) -> bool {
    match change {
        Change::Revoke(serial) => *serial == holder.serial,
        Change::RevokeHolder(all) => {
            all.identity == holder.identity && issued_ms(&holder.serial) <= all.until_ms
        }
        _ => false,
    }
}

impl State {
    pub(crate) fn is_revoked(&self, holder: &Holder) -> bool {
        let until_ms = self.protection.revoked_holders.get(&holder.identity);
        self.revoked.contains(&holder.serial) || until_ms.is_some_and(|ms| issued_ms(&holder.serial) <= *ms)
    }

    pub(super) fn revoke_holder(&mut self, identity: String, until_ms: u64) {
        let known_ms = self.protection.revoked_holders.entry(identity).or_default();
        *known_ms = until_ms.max(*known_ms);
    }

    /// The requests that a second operator can still approve.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = &SignedChange> {
        let recent = self.requests.iter().filter(|(id, _)| self.now_ms <= made_ms(id) + DAY_MS);
        recent.map(|(_, request)| request).filter(|request| request.done_index == 0 && !request.is_rejected)
    }

    /// Whether the two-person rule forbids the plain command.
    pub(super) fn needs_approval(&self, action: &Action, by_operator: bool) -> bool {
        let lock = |tenant: &str, bucket: &str| self.bucket(tenant, bucket).and_then(|row| row.lock);
        let mut approved =
            self.requests.values().filter(|request| request.done_index > 0).filter_map(change_of);
        let weakens = match action {
            Action::DeleteTenant(_) => true,
            Action::DeleteBucket(delete) => lock(&delete.tenant, &delete.bucket).is_some(),
            Action::BeginTask(begin) => {
                begin.kind() == TaskKind::DeleteTenant || lock(&begin.tenant, &begin.bucket).is_some()
            }
            Action::DeleteObject(wire::DeleteObject { bypass, .. })
            | Action::DeleteObjects(wire::DeleteObjects { bypass, .. })
            | Action::SetLock(wire::SetLock { bypass, .. }) => *bypass && by_operator,
            Action::SetBucketLock(set) => {
                let old = lock(&set.tenant, &set.bucket)
                    .and_then(|lock| lock.default_retention)
                    .unwrap_or_default();
                set.longest_retention_ms.is_some()
                    || set.default_retention.is_some_and(|new| is_weaker(new, old))
            }
            Action::AddAccessKey(add) => add
                .key
                .iter()
                .flat_map(|key| &key.grants)
                .any(|grant| grant.rights.contains(&wire::Right::Bypass.into())),
            Action::BeginRestore(begin) => begin.restore.iter().any(|restore| restore.unlocks),
            Action::AddMember(add) => {
                !approved.any(|it| matches!(it, Change::AddMember(it) if it.id == add.id))
            }
            Action::RemoveMember(remove) => !approved.any(|it| it == Change::RemoveMember(*remove)),
            _ => false,
        };
        weakens && self.safeguards().needs_two_persons
    }

    /// Whether a signed change waits for a second operator.
    fn takes_two(&self, change: &Change, signer: &str) -> bool {
        let safeguards = self.safeguards();
        let weakens = match change {
            Change::NeedsGrants(is_on) => return !is_on && safeguards.needs_grants,
            Change::EraseTenant(_) | Change::UndoErasure(_) => return true,
            Change::RetireSealingKeys(_) if self.retirement_meets_a_lock() => return true,
            Change::Recode(order) if order.may_weaken => return true,
            Change::Recode(order) => order.keep_ms < 7 * DAY_MS,
            Change::KeepOld(keep) => keep.keep_ms < 7 * DAY_MS,
            Change::NeedsTwoPersons(is_on) => !is_on,
            Change::Follow(follow) => !follow.if_empty,
            Change::GraceMs(ms) => *ms < safeguards.grace_ms,
            Change::OnFullDisks(choice) => *choice == i32::from(OnFullDisks::PurgeEarly),
            Change::Revoke(serial) => self.level >= 3 && !serial.starts_with(&[0x3c, 1]),
            Change::RevokeHolder(all) => {
                all.identity != signer
                    && ["meta/", "node/", "operator/"].iter().any(|role| all.identity.starts_with(role))
            }
            _ => true,
        };
        weakens && safeguards.needs_two_persons
    }

    /// The operator who has signed, if the certificate is valid at this time.
    fn operator(&self, signature: &wire::Signature, time_ms: u64) -> Option<String> {
        let holder = signature
            .holder
            .as_ref()
            .filter(|it| it.identity.starts_with("operator/") && !self.is_revoked(it))?;
        (time_ms <= signature.certificate_end_ms).then(|| holder.identity.clone())
    }
}

impl Step<'_> {
    pub(super) fn needs_protection(&mut self) {
        self.refuse_if(!self.state.is_protected(), Unavailable, "protection has not begun");
    }

    pub(super) fn sign(&mut self, sign: &wire::SignChange) -> Ruled {
        self.needs_protection();
        let wire::ChangeRequest { id, change } = Message::decode(sign.request.clone()).unwrap_or_default();
        let (change, now_ms) = (self.need(change, InvalidRequest)?, self.state.now_ms);
        self.refuse_if(
            self.state.level < super::rights::level_of_change(&change),
            UpgradeNeeded,
            "the level is too low",
        );
        self.refuse_if(made_ms(&id) + DAY_MS < now_ms, CommandExpired, "the request has lapsed");
        let time_ms = match change {
            Change::SetTimeBackMs(ms) if self.state.level >= 3 => ms.min(now_ms),
            _ => now_ms,
        };
        let signature = sign.signature.clone().unwrap_or_default();
        let signer = self.need(self.state.operator(&signature, time_ms), Forbidden)?;
        let takes_two = self.state.takes_two(&change, &signer);
        let mut request = self.state.requests.get(&id).cloned().unwrap_or_else(|| {
            self.check_age(&id);
            let waiting =
                self.state.waiting().filter(|request| request.signers().contains(&signer.as_str())).count();
            self.refuse_if(takes_two && waiting >= WAITING_MAX, InvalidRequest, "too many requests wait");
            message!(SignedChange {
                number: self.state.protection.next_change.max(1),
                request: sign.request.clone()
            })
        });
        self.refuse_if(request.request != sign.request, InvalidRequest, "another change has this id");
        self.refuse_if(request.is_rejected, InvalidRequest, "the request was rejected");
        let others =
            BTreeSet::from_iter(request.signatures.iter().filter_map(|it| self.state.operator(it, time_ms)));
        if request.done_index > 0 || others.contains(&signer) {
            return Ok(());
        }
        self.check_key_change(&change);
        self.caller.clone_from(&signature.holder);
        request.signatures.push(signature);
        if !takes_two || !others.is_empty() {
            self.carry_out(change)?;
            request.done_index = self.index;
        }
        self.decide()?;
        self.notes.acts.push(if request.done_index > 0 { "carry-out-change" } else { "request-change" });
        self.state.protection.next_change = self.state.protection.next_change.max(request.number + 1);
        self.state.requests.insert(id, request);
        self.forget_lapsed_requests();
        Ok(())
    }

    pub(super) fn reject(&mut self, number: u32) -> Ruled {
        let pending = self.state.requests.iter().find(|(_, it)| it.number == number && it.done_index == 0);
        let (id, request) = self.need(pending.map(|(id, it)| (id.clone(), it.clone())), InvalidRequest)?;
        let is_thief =
            change_of(&request).is_some_and(|change| self.caller.iter().any(|it| revokes(&change, it)));
        self.refuse_if(is_thief && self.state.level >= 3, Forbidden, "the request revokes the caller");
        self.decide()?;
        self.state.requests.insert(id, SignedChange { is_rejected: true, ..request });
        self.forget_lapsed_requests();
        Ok(())
    }

    /// The approval of a change of the metadata servers stays, since the change itself comes later.
    fn forget_lapsed_requests(&mut self) {
        let settled_ms = self.state.settled_ms();
        self.state.requests.retain(|id, request| {
            self.found.requests.contains_key(id)
                || settled_ms <= made_ms(id) + DAY_MS
                || request.done_index > 0
                    && matches!(change_of(request), Some(Change::AddMember(_) | Change::RemoveMember(_)))
        });
    }

    /// An approval overrides the two-person rule, and no other rule.
    fn carry_out(&mut self, change: Change) -> Ruled {
        match change {
            Change::DeleteTenant(it) => {
                self.begin_deletion(&message!(BeginTask { kind: TaskKind::DeleteTenant, tenant: it.tenant }))
            }
            Change::DeleteBucket(wire::DeleteBucket { tenant, bucket, .. }) => {
                self.begin_deletion(&message!(BeginTask { kind: TaskKind::DeleteBucket, tenant, bucket }))
            }
            Change::SetBucketLock(set) => self.set_bucket_lock(&set),
            Change::SetLock(set) => self.set_lock(&set),
            Change::AddAccessKey(key) => self.add_key(key),
            Change::Restore(restore) => self.begin_restore(restore),
            // A recoding is about groups, and changes nothing that tenants see.
            Change::Recode(_) | Change::KeepOld(_) => {
                self.notes.is_free = true;
                self.decide()
            }
            setting => {
                self.check_setting(&setting);
                self.decide()?;
                self.change_setting(setting);
                Ok(())
            }
        }
    }

    fn check_setting(&mut self, change: &Change) {
        self.refuse_if(
            self.caller.iter().any(|it| revokes(change, it)),
            InvalidRequest,
            "the change revokes its last signer",
        );
        let is_valid = match change {
            Change::PurgeDeleted(purge) => {
                self.known_tenants(&purge.tenant);
                self.refuse_if(
                    self.state.is_stopped(&purge.tenant),
                    Locked,
                    "the tenant is frozen or being restored",
                );
                purge.until_ms < self.state.now_ms
            }
            Change::ReleaseTimeMs(ms) => *ms <= self.state.protection.held_back_ms,
            Change::SetTimeBackMs(ms) => (1..self.state.now_ms - 2 * HOUR_MS).contains(ms),
            Change::RevokeHolder(all) => (1..=self.state.settled_ms() + LEAD_MS_MAX).contains(&all.until_ms),
            _ => true,
        };
        self.refuse_if(!is_valid, InvalidRequest, "the time is out of range");
    }

    fn change_setting(&mut self, change: Change) {
        let row = &mut self.state.protection;
        let safeguards = row.safeguards.get_or_insert_default();
        match change {
            Change::NeedsTwoPersons(is_on) => safeguards.needs_two_persons = is_on,
            Change::NeedsGrants(is_on) => safeguards.needs_grants = is_on,
            Change::GraceMs(ms) => safeguards.grace_ms = ms,
            Change::LongestRetentionMs(ms) => safeguards.longest_retention_ms = ms,
            Change::OnFullDisks(choice) => safeguards.on_full_disks = choice,
            Change::SetTimeBackMs(ms) => row.set_back_to_ms = ms,
            Change::ReleaseTimeMs(ms) => {
                row.held_back_ms -= ms;
                row.undoable_ms = row.undoable_ms.min(row.held_back_ms);
                row.has_several_witnesses = row.voters.len() > 1;
            }
            Change::PurgeDeleted(purge) => {
                let watch = self.state.watch(&purge.tenant);
                watch.purge_until_ms = watch.purge_until_ms.max(purge.until_ms);
            }
            Change::Revoke(serial) => drop(self.state.revoked.insert(serial)),
            Change::RevokeHolder(all) => self.state.revoke_holder(all.identity, all.until_ms),
            other => self.state.change_keys(other),
        }
    }
}
