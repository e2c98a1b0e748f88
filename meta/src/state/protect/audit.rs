//! The audit: a chain of records, of which each has the hash of the one before.
//!
//! Each server makes the text of a record from the command itself, so a leader can neither hide an act nor call it something
//! else. These texts are part of the state: they change only with a new level.

use std::collections::BTreeMap;
use std::fmt::Display;

use env::{KvRead, Order, StorageError};
use proto::limits::{CALL_COUNTS_MAX, DAY_MS, NO_QUOTA};
use proto::text::quoted;
use proto::time::Period;
use proto::{ErrorCode, Identity, Level, Timestamp, wire};
use wire::command::Action;
use wire::outcome::Outcome;

use crate::state::db::tables as t;
use crate::state::db::tx::decode;
use crate::state::error::{Error, invalid};
use crate::state::{MetaState, Tx};

/// Records are kept at least this long, by retention time.
const KEPT_MS: u64 = 400 * DAY_MS;
/// Old records that each new one drops. They are more than one, so that old records never pile up.
const DROPPED_PER_RECORD: usize = 2;
/// A longer detail continues in further records. It is cut if the act was refused, or the cluster is below level 3.
const DETAIL_BYTES_MAX: usize = 4 * 1024;
/// The bytes of a record besides its detail, as allowances count them.
const RECORD_BYTES: usize = 128;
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
        Self { name, detail: detail.to_string(), refusal: "" }
    }

    /// The act that the audit records for an action. `None` for the daily work of tenants and of the cluster.
    pub fn of(action: &Action, by_operator: bool, level: Level) -> Option<Self> {
        let path = |tenant: &str, bucket: &str| quoted(format!("{tenant}/{bucket}"));
        let bypass = |bypass: bool| if bypass { ", with bypass" } else { "" };
        let (name, detail) = match action {
            Action::CreateTenant(create) => ("create-tenant", quoted(&create.tenant)),
            Action::SetTenant(set) => {
                ("set-tenant", quoted(&set.tenant) + &quota(set.quota) + &rate_limit(set.rate_limit))
            }
            Action::DeleteTenant(delete) => ("delete-tenant", quoted(&delete.tenant)),
            Action::CreateProfile(create) => {
                ("create-profile", format!("{}, k {}, m {}", quoted(&create.name), create.k, create.m))
            }
            Action::CreateBucket(create) => (
                "create-bucket",
                path(&create.tenant, &create.bucket)
                    + if create.with_lock { ", with object lock" } else { "" },
            ),
            Action::SetBucket(set) => ("set-bucket", path(&set.tenant, &set.bucket) + &settings(set, level)),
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
        Self { refusal: code.name(), detail: cut(self.detail), ..self }
    }

    /// The size of the act's records.
    pub(super) fn stored_bytes(&self) -> u64 {
        (self.detail.len() + self.pieces().len() * RECORD_BYTES) as u64
    }

    /// The details of the act's records. A piece ends in front of a rule or a grant where that is possible.
    fn pieces(&self) -> Vec<&str> {
        let (mut pieces, mut rest) = (Vec::new(), self.detail.as_str());
        while rest.len() > DETAIL_BYTES_MAX && self.refusal.is_empty() {
            let most = &rest[..rest.floor_char_boundary(DETAIL_BYTES_MAX)];
            let (piece, behind) = rest.split_at(most.rfind("; ").filter(|at| *at > 0).unwrap_or(most.len()));
            pieces.push(piece);
            rest = behind;
        }
        pieces.push(rest);
        pieces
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

fn rate_limit(limit: Option<wire::RateLimit>) -> String {
    let wire::RateLimit { requests_per_s, bytes_per_s } = limit.unwrap_or_default();
    let text = |limit: u64| if limit == NO_QUOTA { "unlimited".to_owned() } else { limit.to_string() };
    named("requests a second", requests_per_s.map(text)) + &named("bytes a second", bytes_per_s.map(text))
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

/// The text of an expiry rule below level 3.
fn short_rule(rule: &wire::ExpiryRule) -> String {
    let (after, older) = (Period(rule.after_ms), Period(rule.older_after_ms));
    let from = named("from", (rule.from_ms != 0).then(|| Timestamp::from_millis(rule.from_ms)));
    format!(
        "; {} under {}: objects {after}{from}, older versions {older}",
        quoted(&rule.id),
        quoted(&rule.prefix)
    )
}

/// The text of an expiry rule with all that decides what it deletes. A rule that is off deletes nothing, and has no text.
fn whole_rule(rule: &wire::ExpiryRule) -> String {
    let wire::ExpiryRule {
        is_off,
        tags,
        larger_than,
        smaller_than,
        markers,
        older_kept,
        uploads_after_ms,
        // The short text has these.
        id: _,
        prefix: _,
        after_ms: _,
        from_ms: _,
        older_after_ms: _,
        // This only affects how S3 clients read the rule.
        is_plain: _,
    } = rule;
    if *is_off {
        return String::new();
    }
    [
        short_rule(rule),
        named("keeping the newest", Some(older_kept).filter(|kept| **kept != 0)),
        named("delete markers", markers.then_some("too")),
        named("uploads", (*uploads_after_ms != 0).then_some(Period(*uploads_after_ms))),
        named("larger than", *larger_than),
        named("smaller than", *smaller_than),
        tags.iter().map(|(name, value)| format!(", tag {} = {}", quoted(name), quoted(value))).collect(),
    ]
    .concat()
}

fn settings(set: &wire::SetBucket, level: Level) -> String {
    let is_whole = level >= Level::TENANT_LIMITS;
    let rule = if is_whole { whole_rule } else { short_rule };
    let rules = || set.expiry.iter().flat_map(|expiry| &expiry.rules);
    let off = rules().filter(|rule| is_whole && rule.is_off).count();
    [
        named("versioning", set.versioning.map(|_| set.versioning().as_str_name())),
        quota(set.quota),
        named("tags", set.tags.as_ref().map(|tags| tags.tags.len())),
        named("CORS rules", set.cors.as_ref().map(|cors| cors.rules.len())),
        named("encrypts", set.encrypts),
        named("public access", set.public_access.map(|_| "changed")),
        named("owner enforced", set.is_owner_enforced),
        named("expiry rules", set.expiry.as_ref().map(|expiry| expiry.rules.len())),
        named("disabled", Some(off).filter(|off| *off != 0)),
        rules().map(rule).collect(),
    ]
    .concat()
}

impl MetaState {
    /// Appends the records of an act, once protection has begun.
    pub(in crate::state) fn record<K: KvRead>(
        &mut self,
        tx: &mut Tx<'_, K>,
        actor: Option<wire::Holder>,
        act: Act,
    ) -> Result<(), StorageError> {
        if !self.is_protected() {
            return Ok(());
        }
        if self.level() < Level::TENANT_LIMITS {
            return self.append(tx, actor, Act { detail: cut(act.detail), ..act });
        }
        let names = std::iter::once(act.name).chain(std::iter::repeat("continued"));
        for (piece, name) in act.pieces().into_iter().zip(names) {
            self.append(tx, actor.clone(), Act { name, detail: piece.to_owned(), refusal: act.refusal })?;
        }
        Ok(())
    }

    fn append<K: KvRead>(
        &mut self,
        tx: &mut Tx<'_, K>,
        actor: Option<wire::Holder>,
        act: Act,
    ) -> Result<(), StorageError> {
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
    ) -> Result<Outcome, Error> {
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
            let (holder, actor) = (identity.parse(), Some(wire::Holder { identity, serial }));
            match holder {
                Ok(Identity::Tenant(tenant) | Identity::Writer(tenant))
                    if self.level() >= Level::TENANT_LIMITS && self.tenants.contains_key(tenant.as_str()) =>
                {
                    self.record_refusal(tx, tenant.as_str(), actor, act)?;
                }
                _ => self.record(tx, actor, act)?,
            }
        }
        if !note.alarm.is_empty() {
            let alarm =
                wire::Alarm { time_ms: tx.now.as_millis(), text: cut(format!("{daemon} {}", note.alarm)) };
            self.record(tx, tx.caller.clone(), Act::new("alarm", note.alarm))?;
            self.change_protection(tx, |row| row.alarm = Some(alarm));
        }
        Ok(Outcome::Done(true))
    }
}

/// A page of records.
///
/// # Errors
///
/// Those of the store.
pub fn list_audit(
    state: &MetaState,
    kv: &impl KvRead,
    list: &wire::ListAudit,
) -> Result<wire::ListAuditReply, Error> {
    let totals = state.totals();
    let range = t::whole_table().after(&t::audit_key(list.after.max(totals.audit_dropped)));
    let rows = kv.scan(t::AUDIT, &range, Order::Ascending, PAGE)?.into_iter();
    let records = rows.map(|(_, value)| decode(t::AUDIT, value)).collect::<Result<_, _>>()?;
    Ok(wire::ListAuditReply { records, newest: totals.audit_newest, newest_hash: totals.audit_hash.clone() })
}
