//! Each act has its audit record, and each record has its act. The records of a tenant count against its daily allowances.

use proto::ErrorCode::{self, *};
use proto::wire::command::Action;
use proto::wire::{self, AuditRecord, AuditUsage};

use super::step::Step;
use super::{Checked, DAY_MS, GUESTS, rights, same};

/// A record counts as its text plus these bytes.
const RECORD_BYTES: u64 = 128;
/// No drawn command has a longer text.
const TEXT_BYTES_MAX: u64 = 1_024;
const REFUSAL_BYTES: u64 = 256 << 10;

/// The tenant that pays for the record of a command, and its usage before the command.
pub(super) struct Payer {
    tenant: String,
    usage: AuditUsage,
    is_for_locks: bool,
}

impl Payer {
    /// The used part of the allowance for the change, and its limit.
    fn allowance(&mut self) -> (&mut u64, u64) {
        if self.is_for_locks {
            (&mut self.usage.lock_bytes, (64 << 20) + 1_024 * self.usage.versions_max)
        } else {
            (&mut self.usage.settings_bytes, 8 << 20)
        }
    }
}

impl Step<'_> {
    /// The name under which the command is recorded. The puts and plain deletes of tenants are not.
    fn act_of(&self, action: &Action) -> Option<&'static str> {
        Some(match action {
            Action::DeleteObject(delete) if delete.bypass || self.by_operator() => "delete-object",
            Action::DeleteObjects(delete) if delete.bypass || self.by_operator() => "delete-objects",
            Action::SignChange(_) if self.refusal().is_some() => "sign-change",
            Action::NoteCalls(_) if self.refusal().is_some() => "note-calls",
            Action::NoteBackup(note) if note.is_drill => "pass-drill",
            Action::NoteVaultDrill(_) => "pass-vault-drill",
            Action::AddTenantKey(_) if self.refusal().is_some() => "add-tenant-key",
            Action::SetSealingKey(_) => "set-sealing-key",
            Action::Rewrap(_) => "rewrap",
            Action::RequireEncryption(_) => "require-encryption",
            Action::CreateTenant(_) => "create-tenant",
            Action::SetTenant(_) => "set-tenant",
            Action::DeleteTenant(_) => "delete-tenant",
            Action::CreateBucket(_) => "create-bucket",
            Action::SetBucket(_) => "set-bucket",
            Action::DeleteBucket(_) => "delete-bucket",
            Action::AddAccessKey(_) => "add-access-key",
            Action::SetAccessKey(_) => "set-access-key",
            Action::DeleteAccessKey(_) => "delete-access-key",
            Action::SetLock(_) => "set-lock",
            Action::SetBucketLock(_) => "set-bucket-lock",
            Action::Undelete(_) => "undelete",
            Action::RejectChange(_) => "reject-change",
            Action::Freeze(_) => "freeze",
            Action::Thaw(_) => "thaw",
            Action::SetLossRules(_) => "set-loss-rules",
            Action::BeginRestore(_) => "restore",
            Action::CreateProfile(_) => "create-profile",
            Action::BeginTask(_) => "begin-task",
            Action::SetTask(_) => "set-task",
            Action::StartMaintenance(_) => "start-maintenance",
            Action::EndMaintenance(_) => "end-maintenance",
            Action::SetNodeLimits(_) => "set-node-limits",
            Action::ClearDisk(_) => "clear-disk",
            Action::Undrain(_) => "undrain",
            Action::SetProfile(_) => "set-profile",
            Action::DeleteProfile(_) => "delete-profile",
            Action::SetBucketProfile(_) => "set-bucket-profile",
            Action::ForgetNode(_) => "forget-node",
            Action::FailDisk(_) => "fail-disk",
            Action::AddMember(_) => "add-member",
            Action::RemoveMember(_) => "remove-member",
            Action::RaiseLevel(_) => "finalize-upgrade",
            Action::BeginProtection(_) => "begin-protection",
            _ => return None,
        })
    }

    /// Refuses a tenant's change whose record does not fit. Operators have no limit.
    pub(super) fn payer(&mut self, action: &Action) -> Option<Payer> {
        self.act_of(action)
            .filter(|_| self.state.level >= 3 && self.caller.is_some() && !self.by_operator())?;
        let (tenant, bucket) = match action {
            Action::AddTenantKey(add) => (add.tenant.as_str(), ""),
            _ => rights::bucket_of(action)?,
        };
        let (day, row) = (self.state.now_ms / DAY_MS, self.state.tenants.get(tenant));
        let usage = row.and_then(|row| row.audit_usage).filter(|usage| usage.day == day).unwrap_or_default();
        let usage = AuditUsage {
            day,
            versions_max: usage.versions_max.max(self.state.usage_of(tenant).versions),
            ..usage
        };
        let is_for_locks =
            matches!(action, Action::SetLock(_) | Action::DeleteObject(_) | Action::DeleteObjects(_));
        let mut payer = Payer { tenant: tenant.to_owned(), usage, is_for_locks };
        // Programs create their bucket at each start.
        if !matches!(action, Action::CreateBucket(_)) || self.state.bucket(tenant, bucket).is_none() {
            let (used, limit) = payer.allowance();
            self.refuse_if(
                *used + RECORD_BYTES > limit,
                QuotaExceeded,
                "the audit log has no room for the record",
            );
            self.notes
                .permitted
                .extend((*used + RECORD_BYTES + TEXT_BYTES_MAX > limit).then_some(QuotaExceeded));
        }
        Some(payer)
    }

    /// Compares the new records with the acts of the command.
    pub(super) fn check_records(
        &mut self,
        action: &Action,
        payer: Option<Payer>,
        records: &[AuditRecord],
        has_effect: bool,
    ) -> Checked {
        if !self.state.is_protected() || matches!(action, Action::NoteCalls(_)) {
            for (name, row) in &mut self.state.tenants {
                row.audit_usage = self.found.tenants.get(name).and_then(|found| found.audit_usage);
            }
            return self.check_calls(action, records);
        }
        self.check_counts(action, records)?;
        let mut own =
            self.act_of(action).filter(|_| self.refusal().is_none() || self.command.caller.is_some());
        if let Some(payer) = payer
            && !self.charge(action, payer, records, has_effect)?
        {
            own = None;
        }
        let signer =
            |act: &str| self.caller.as_ref().filter(|_| act.ends_with("-change") || act == "add-tenant-key");
        let mut expected = Vec::from_iter(self.notes.acts.iter().map(|act| (*act, signer(act), "")));
        expected.extend(
            own.map(|act| (act, self.command.caller.as_ref(), self.refusal().map_or("", ErrorCode::name))),
        );
        // Below level 5, an open alarm follows the actor with the most losses.
        let had_alarm = self.state.level < 5
            && self.before.ledger(&self.notes.tenant).is_some_and(|ledger| ledger.alarm.is_some());
        let found = records.iter().filter(|it| {
            it.act != "continued" && it.act != "extend-locks" && !(had_alarm && it.act == "mass-deletion")
        });
        let mut found =
            Vec::from_iter(found.map(|it| (it.act.as_str(), it.actor.as_ref(), it.refusal.as_str())));
        found.sort_by_key(|record| record.0);
        expected.sort_by_key(|record| record.0);
        same("audit records", found, expected)?;
        if let Some(record) = records.iter().find(|record| Some(record.act.as_str()) == own)
            && GUESTS.contains(&self.notes.tenant.as_str())
        {
            for word in
                [&self.notes.tenant, &self.command.access_key].into_iter().cloned().chain(words_of(action))
            {
                ensure!(record.detail.contains(&word), "the audit record does not name {word:?}: {record:?}");
            }
        }
        Ok(())
    }

    /// Returns whether the tenant's command leaves a record, and counts that record.
    fn charge(
        &mut self,
        action: &Action,
        mut payer: Payer,
        records: &[AuditRecord],
        has_effect: bool,
    ) -> Checked<bool> {
        let is_refused = self.refusal().is_some();
        let is_counted = self.count_extension(action);
        let is_recorded = if is_refused { payer.usage.refusal_bytes < REFUSAL_BYTES } else { has_effect };
        let Some(row) = self.state.tenants.get_mut(&payer.tenant).filter(|_| is_recorded) else {
            return Ok(false);
        };
        let mut bytes: u64 = records
            .iter()
            .filter(|it| it.actor.is_some())
            .map(|it| it.detail.len() as u64 + RECORD_BYTES)
            .sum();
        if is_counted {
            // The extension costs as much as the record that it does not get.
            let found =
                self.found.tenants.get(&payer.tenant).and_then(|row| row.audit_usage).unwrap_or_default();
            bytes = found.lock_bytes.saturating_sub(payer.usage.lock_bytes).max(RECORD_BYTES);
        }
        if is_refused {
            payer.usage.refusal_bytes += bytes;
            self.notes.acts.extend((payer.usage.refusal_bytes >= REFUSAL_BYTES).then_some("omit-refusals"));
        } else {
            let (used, limit) = payer.allowance();
            *used += bytes;
            ensure!(*used <= limit, "the tenant has added {used} bytes to the audit log on one day");
        }
        row.audit_usage = Some(payer.usage);
        Ok(!is_counted)
    }

    /// The calls that a daemon has counted are recorded. Those of tenants may exceed their allowance.
    fn check_calls(&self, action: &Action, records: &[AuditRecord]) -> Checked {
        let (Action::NoteCalls(note), None) = (action, self.refusal()) else { return Ok(()) };
        for count in &note.counts {
            let is_of_tenant = count
                .holder
                .iter()
                .any(|it| it.identity.starts_with("tenant/") || it.identity.starts_with("writer/"));
            let names = |it: &AuditRecord| {
                it.actor == count.holder
                    && it.detail.contains(&count.call)
                    && it.refusal.is_empty() != count.is_forbidden
            };
            ensure!(is_of_tenant || records.iter().any(names), "no audit record has {count:?}");
        }
        Ok(())
    }
}

/// The arguments without which an auditor would not understand a record.
fn words_of(action: &Action) -> Vec<String> {
    let mut words = Vec::from_iter(rights::bucket_of(action).map(|(_, bucket)| bucket.to_owned()));
    match action {
        Action::DeleteObject(wire::DeleteObject { key, bypass, .. })
        | Action::SetLock(wire::SetLock { key, bypass, .. }) => {
            words.push(String::from_utf8_lossy(key).into_owned());
            words.extend(bypass.then(|| "bypass".to_owned()));
        }
        Action::DeleteObjects(delete) => words.extend(delete.bypass.then(|| "bypass".to_owned())),
        Action::SetBucket(set) => {
            words.extend(
                set.expiry
                    .iter()
                    .flat_map(|it| &it.rules)
                    .filter(|rule| !rule.is_off)
                    .map(|rule| rule.id.clone()),
            );
        }
        Action::AddAccessKey(add) => words.extend(add.key.iter().map(|key| key.id.clone())),
        _ => {}
    }
    words
}
