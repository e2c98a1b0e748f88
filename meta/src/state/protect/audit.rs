//! The audit: a chain of records, of which each has the hash of the one before.
//!
//! Each server makes the text of a record from the command itself, so a leader can neither hide an act nor call it something
//! else. These texts are part of the state: they change only with a new level.

use std::collections::BTreeMap;
use std::fmt::Display;

use env::{KvRead, Order, StorageError};
use proto::limits::{CALL_COUNTS_MAX, DAY_MS};
use proto::text::quoted;
use proto::time::Period;
use proto::{ErrorCode, Timestamp, wire};
use wire::command::Action;
use wire::outcome::Outcome as Answer;

use crate::state::error::{Error, invalid};
use crate::state::tx::decode;
use crate::state::{Machine, Tx, tables as t};

/// Records are kept at least this long, by retention time.
const KEPT_MS: u64 = 400 * DAY_MS;
/// Old records that each new one drops. They are more than one, so that old records never pile up.
const DROPPED_PER_RECORD: usize = 2;
/// Longer details are cut.
const DETAIL_BYTES_MAX: usize = 4 * 1024;
/// Records of one page.
const PAGE: usize = 512;

/// The content of a record.
#[derive(Debug)]
pub struct Act {
    name: &'static str,
    detail: String,
    refusal: &'static str,
}

impl Act {
    pub(in crate::state) fn new(name: &'static str, detail: impl Display) -> Self {
        Self { name, detail: cut(detail.to_string()), refusal: "" }
    }

    /// The act that the audit records for an action. `None` for the daily work of tenants and of the cluster.
    pub fn of(action: &Action, by_operator: bool) -> Option<Self> {
        let path = |tenant: &str, bucket: &str| quoted(format!("{tenant}/{bucket}"));
        let bypass = |bypass: bool| if bypass { ", with bypass" } else { "" };
        let (name, detail) = match action {
            Action::CreateTenant(create) => ("create-tenant", quoted(&create.tenant)),
            Action::SetTenant(set) => ("set-tenant", quoted(&set.tenant) + &quota(set.quota)),
            Action::DeleteTenant(delete) => ("delete-tenant", quoted(&delete.tenant)),
            Action::CreateProfile(create) => {
                ("create-profile", format!("{}, k {}, m {}", quoted(&create.name), create.k, create.m))
            }
            Action::CreateBucket(create) => (
                "create-bucket",
                path(&create.tenant, &create.bucket)
                    + if create.with_lock { ", with object lock" } else { "" },
            ),
            Action::SetBucket(set) => ("set-bucket", path(&set.tenant, &set.bucket) + &settings(set)),
            Action::DeleteBucket(delete) => ("delete-bucket", path(&delete.tenant, &delete.bucket)),
            Action::DeleteObject(wire::DeleteObject {
                tenant, bucket, key, version, bypass: is_set, ..
            }) if by_operator || *is_set => (
                "delete-object",
                format!("{} in {}, version {version}{}", quoted(key), path(tenant, bucket), bypass(*is_set)),
            ),
            Action::DeleteObjects(wire::DeleteObjects { tenant, bucket, keys, bypass: is_set, .. })
                if by_operator || *is_set =>
            {
                (
                    "delete-objects",
                    format!("{}{}{}", path(tenant, bucket), span(keys.iter()), bypass(*is_set)),
                )
            }
            Action::Undelete(wire::Undelete { tenant, bucket, versions, .. }) => {
                ("undelete", path(tenant, bucket) + &span(versions.iter().map(|version| &version.key)))
            }
            Action::SetLock(set) => ("set-lock", set.to_string()),
            Action::SetBucketLock(set) => ("set-bucket-lock", set.to_string()),
            Action::AddAccessKey(add) => ("add-access-key", add.key.clone().unwrap_or_default().to_string()),
            Action::DeleteAccessKey(delete) => ("delete-access-key", quoted(&delete.id)),
            Action::BeginTask(begin) => ("begin-task", task(begin)),
            Action::SetTask(set) => (
                "set-task",
                format!(
                    "task {}, {}{}",
                    set.id,
                    set.state().as_str_name(),
                    named("bytes a second", set.limit_bytes_per_s)
                ),
            ),
            Action::Undrain(undrain) => ("undrain", format!("node {}, disk {}", undrain.node, undrain.disk)),
            Action::ForgetNode(forget) => ("forget-node", format!("node {}", forget.node)),
            Action::FailDisk(fail) => ("fail-disk", format!("disk {}, {}", fail.disk, quoted(&fail.reason))),
            Action::AddMember(add) => {
                ("add-member", format!("server {} at {}", add.id, quoted(&add.address)))
            }
            Action::RemoveMember(remove) => ("remove-member", format!("server {}", remove.id)),
            Action::RaiseLevel(raise) => ("finalize-upgrade", format!("level {}", raise.level)),
            Action::BeginProtection(begin) => {
                ("begin-protection", format!("grace {}", Period(begin.grace_ms)))
            }
            Action::RejectChange(reject) => ("reject-change", format!("request {}", reject.number)),
            Action::SignChange(sign) => (
                "sign-change",
                wire::ChangeRequest::parse(&sign.request)
                    .map(|(_, change)| change.to_string())
                    .unwrap_or_default(),
            ),
            Action::NoteCalls(_) => ("note-calls", String::new()),
            Action::NoteBackup(wire::NoteBackup { is_drill: true }) => ("pass-drill", String::new()),
            Action::FoundCluster(_)
            | Action::RegisterNode(_)
            | Action::CommitObject(_)
            | Action::DeleteObject(_)
            | Action::DeleteObjects(_)
            | Action::CopyObject(_)
            | Action::CreateUpload(_)
            | Action::CompleteUpload(_)
            | Action::AbortUpload(_)
            | Action::SetObjectTags(_)
            | Action::ReportWork(_)
            | Action::SetHealth(_)
            | Action::FormSubstitutes(_)
            | Action::GrowProfile(_)
            | Action::MoveSlot(_)
            | Action::EndTask(_)
            | Action::ForgetLeftovers(_)
            | Action::NoteScrub(_)
            | Action::Expire(_)
            | Action::Clear(_)
            | Action::Tick(_)
            | Action::WitnessTime(_)
            | Action::NoteBackup(_)
            | Action::Purge(_) => return None,
        };
        Some(Self::new(name, detail))
    }

    /// The same act, refused.
    pub(in crate::state) fn refused(self, code: ErrorCode) -> Self {
        Self { refusal: code.name(), ..self }
    }
}

fn cut(mut text: String) -> String {
    if text.len() > DETAIL_BYTES_MAX {
        text.truncate(text.floor_char_boundary(DETAIL_BYTES_MAX));
        text.push('…');
    }
    text
}

fn named(name: &str, value: Option<impl Display>) -> String {
    value.map(|value| format!(", {name} {value}")).unwrap_or_default()
}

fn span<'a>(mut keys: impl ExactSizeIterator<Item = &'a bytes::Bytes>) -> String {
    [
        named("keys", Some(keys.len())),
        named("first", keys.next().map(quoted)),
        named("last", keys.last().map(quoted)),
    ]
    .concat()
}

fn quota(quota: Option<wire::Quota>) -> String {
    let wire::Quota { bytes, objects } = quota.unwrap_or_default();
    named("quota of bytes", bytes) + &named("quota of objects", objects)
}

fn task(begin: &wire::BeginTask) -> String {
    let number = |name, id| named(name, Some(id).filter(|id| *id != 0));
    let text = |name, text: &str| named(name, (!text.is_empty()).then(|| quoted(text)));
    let kind = begin.kind().as_str_name().to_owned();
    [
        kind,
        number("node", begin.node),
        number("disk", begin.disk),
        text("tenant", &begin.tenant),
        text("bucket", &begin.bucket),
    ]
    .concat()
}

fn settings(set: &wire::SetBucket) -> String {
    let rule = |rule: &wire::ExpiryRule| {
        let (after, older) = (Period(rule.after_ms), Period(rule.older_after_ms));
        let from = named("from", (rule.from_ms != 0).then(|| Timestamp::from_millis(rule.from_ms)));
        format!(
            "; {} under {}: objects {after}{from}, older versions {older}",
            quoted(&rule.id),
            quoted(&rule.prefix)
        )
    };
    [
        named("versioning", set.versioning.map(|_| set.versioning().as_str_name())),
        quota(set.quota),
        named("tags", set.tags.as_ref().map(|tags| tags.tags.len())),
        named("CORS rules", set.cors.as_ref().map(|cors| cors.rules.len())),
        named("encrypts", set.encrypts),
        named("public access", set.public_access.map(|_| "changed")),
        named("owner enforced", set.is_owner_enforced),
        named("expiry rules", set.expiry.as_ref().map(|expiry| expiry.rules.len())),
        set.expiry.iter().flat_map(|expiry| &expiry.rules).map(rule).collect(),
    ]
    .concat()
}

impl Machine {
    /// Appends a record, once protection has begun.
    pub(in crate::state) fn record<K: KvRead>(
        &mut self,
        tx: &mut Tx<'_, K>,
        actor: Option<wire::Holder>,
        act: Act,
    ) -> Result<(), StorageError> {
        if !self.is_protected() {
            return Ok(());
        }
        let record = wire::AuditRecord {
            number: self.totals.audit_newest.saturating_add(1),
            time_ms: tx.now.as_millis(),
            actor: actor.filter(|actor| {
                actor.identity.parse::<proto::Identity>().is_ok()
                    && actor.serial.len() <= proto::Serial::BYTES
            }),
            act: act.name.to_owned(),
            detail: act.detail,
            refusal: act.refusal.to_owned(),
            previous: self.totals.audit_hash.clone(),
        };
        (self.totals.audit_newest, self.totals.audit_hash) = (record.number, proto::audit::hash(&record));
        tx.put(t::AUDIT, t::audit_key(record.number), &record);
        for _ in 0..DROPPED_PER_RECORD {
            let key = t::audit_key(self.totals.audit_dropped.saturating_add(1));
            if !tx.row(t::AUDIT, &key)?.is_some_and(|oldest| self.may_drop_record(&oldest)) {
                break;
            }
            tx.delete(t::AUDIT, key);
            self.totals.audit_dropped += 1;
        }
        Ok(())
    }

    pub(super) fn may_drop_record(&self, record: &wire::AuditRecord) -> bool {
        record.time_ms.saturating_add(KEPT_MS) < self.retention_time().as_millis()
    }

    /// Records the calls that a daemon has seen: one record for each certificate, and another one for its forbidden calls.
    pub(in crate::state) fn note_calls<K: KvRead>(
        &mut self,
        tx: &mut Tx<'_, K>,
        note: wire::NoteCalls,
    ) -> Result<Answer, Error> {
        self.protected()?;
        let is_name =
            |call: &str| call.len() <= 32 && call.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'-'));
        if note.counts.len() > CALL_COUNTS_MAX || !note.counts.iter().all(|count| is_name(&count.call)) {
            return Err(invalid("the report has too many calls, or one without a proper name"));
        }
        let daemon = tx.caller.clone().unwrap_or_default().identity;
        let mut calls: BTreeMap<_, Vec<String>> = BTreeMap::new();
        for wire::CallCount { holder, call, is_forbidden, count } in note.counts {
            let wire::Holder { identity, serial } = holder.unwrap_or_default();
            calls.entry((identity, serial, is_forbidden)).or_default().push(format!("{call} {count}"));
        }
        for ((identity, serial, is_forbidden), calls) in calls {
            let act = Act::new("calls", format!("at {daemon}: {}", calls.join(", ")));
            let act = if is_forbidden { act.refused(ErrorCode::Forbidden) } else { act };
            self.record(tx, Some(wire::Holder { identity, serial }), act)?;
        }
        if !note.alarm.is_empty() {
            let alarm =
                wire::Alarm { time_ms: tx.now.as_millis(), text: cut(format!("{daemon} {}", note.alarm)) };
            self.record(tx, tx.caller.clone(), Act::new("alarm", note.alarm))?;
            self.change_protection(tx, |row| row.alarm = Some(alarm));
        }
        Ok(Answer::Done(true))
    }
}

/// A page of records.
///
/// # Errors
///
/// Those of the store.
pub fn list_audit(
    machine: &Machine,
    kv: &impl KvRead,
    list: &wire::ListAudit,
) -> Result<wire::ListAuditReply, Error> {
    let totals = machine.totals();
    let range = t::whole_table().after(&t::audit_key(list.after.max(totals.audit_dropped)));
    let rows = kv.scan(t::AUDIT, &range, Order::Ascending, PAGE)?.into_iter();
    let records = rows.map(|(_, value)| decode(t::AUDIT, value)).collect::<Result<_, _>>()?;
    Ok(wire::ListAuditReply { records, newest: totals.audit_newest, newest_hash: totals.audit_hash.clone() })
}
