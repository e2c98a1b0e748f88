//! The audit: a chain of records, of which each has the hash of the one before.
//!
//! The records of commands are defined in the table of [`proto::commands`].

use std::collections::BTreeMap;
use std::fmt::Display;

use env::{KvRead, Order, StorageError};
use proto::limits::{CALL_COUNTS_MAX, DAY_MS};
use proto::{ErrorCode, Identity, Level, wire};
use wire::outcome::Outcome;

use crate::db::error::{Result, invalid};
use crate::db::tables as t;
use crate::db::tx::{Tx, decode};
use crate::guards::GuardLayer;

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
pub(crate) struct Act {
    name: &'static str,
    detail: String,
    refusal: &'static str,
}

impl Act {
    pub(crate) fn new(name: &'static str, detail: impl Display) -> Self {
        Self { name, detail: detail.to_string(), refusal: "" }
    }

    /// The same act, refused.
    pub(crate) fn refused(self, code: ErrorCode) -> Self {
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

impl GuardLayer {
    /// Appends the records of an act, once protection has begun.
    pub(crate) fn record(
        &mut self,
        tx: &mut Tx<'_>,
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

    fn append(&mut self, tx: &mut Tx<'_>, actor: Option<wire::Holder>, act: Act) -> Result<(), StorageError> {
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
            payer: tx.payer,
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

    pub(crate) fn may_drop_record(&self, record: &wire::AuditRecord) -> bool {
        record.time_ms.saturating_add(KEPT_MS) < self.retention_time().as_millis()
    }

    /// Records the calls that a daemon has seen: one record for each certificate, and another one for its forbidden calls.
    pub(crate) fn record_calls(&mut self, tx: &mut Tx<'_>, note: wire::NoteCalls) -> Result<Outcome> {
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
                    if self.level() >= Level::TENANT_LIMITS
                        && self.tenant_rows().contains_key(tenant.as_str()) =>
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
    state: &GuardLayer,
    kv: &dyn KvRead,
    list: &wire::ListAudit,
) -> Result<wire::ListAuditReply> {
    let totals = state.totals();
    let range = t::whole_table().after(&t::audit_key(list.after.max(totals.audit_dropped)));
    let rows = kv.scan(t::AUDIT, &range, Order::Ascending, PAGE)?;
    let mut records = Vec::new();
    for (_, value) in rows {
        records.push(wire::AuditRecord { payer: 0, ..decode(t::AUDIT, value)? });
    }
    Ok(wire::ListAuditReply { records, newest: totals.audit_newest, newest_hash: totals.audit_hash.clone() })
}
