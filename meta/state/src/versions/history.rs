//! The values that changes have replaced: the settings of buckets, and the tags, ACLs and locks of versions.
//!
//! The value at a time is in the first row after that time. Without such a row, it is the present value. Rows are in the purge
//! queue of their tenant, so they last as long as deleted versions.

use std::collections::BTreeMap;

use bytes::Bytes;
use env::{KeyRange, KvRead, Order, StorageError};
use proto::prost::Message;
use proto::{BucketId, wire};

use crate::db::error::{Result, corrupt};
use crate::db::parse::shortened;
use crate::db::tables as t;
use crate::db::tx::{Notice, Tx, decode};
use crate::versions::{VersionLayer, weakening};

/// The audit log has the whole text of an event.
const DETAIL_BYTES_MAX: usize = 512;

/// A bucket without its counters. Both parts are absent for a bucket that does not exist.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct BucketState {
    pub(crate) row: Option<wire::BucketRow>,
    pub(crate) settings: Option<wire::BucketSettings>,
}

impl BucketState {
    /// The bucket as a reply shows it, if it exists.
    pub(crate) fn describe(&self, state: &VersionLayer) -> Option<wire::Bucket> {
        let row = self.row.as_ref()?;
        Some(state.describe_settings(row, self.settings.clone().unwrap_or_default()))
    }
}

/// The parts of a version that commands can change.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Properties {
    pub(crate) tags: BTreeMap<String, String>,
    pub(crate) lock: Option<wire::Lock>,
    pub(crate) is_public: bool,
}

impl Properties {
    pub(crate) fn of(row: &wire::ObjectRow) -> Self {
        let Some(facts) = &row.s3 else { return Self::default() };
        Self { tags: facts.tags.clone(), lock: facts.lock, is_public: facts.is_public }
    }
}

/// A change of a version's properties, or its return from the deleted versions.
pub(crate) struct Alteration {
    pub(crate) time_ms: u64,
    pub(crate) author: u64,
    pub(crate) before: Properties,
    pub(crate) after: Properties,
    /// For a return: the time and the author of the deletion.
    pub(crate) deletion: Option<(u64, u64)>,
    /// A recovery has only repeated an earlier decision.
    pub(crate) is_repeated: bool,
}

/// The newest changes of a version after a time, the newest first. `subject` is its name in the history.
pub(crate) fn alterations(
    kv: &dyn KvRead,
    subject: &[u8],
    row: &wire::ObjectRow,
    since_ms: u64,
    limit: usize,
) -> Result<Vec<Alteration>, StorageError> {
    let range = KeyRange::prefix(subject).after(&t::history_key(subject, since_ms, u64::MAX));
    let mut alterations = Vec::new();
    let mut after = Properties::of(row);
    for (key, value) in kv.scan(t::HISTORY, &range, Order::Descending, limit)? {
        let earlier: wire::HistoryRow = decode(t::HISTORY, value)?;
        let before = Properties { tags: earlier.tags, lock: earlier.lock, is_public: earlier.is_public };
        alterations.push(Alteration {
            time_ms: t::history_time(&key)?,
            author: earlier.author,
            after: std::mem::replace(&mut after, before.clone()),
            before,
            is_repeated: earlier.is_repeated,
            deletion: (earlier.deleted_ms != 0).then_some((earlier.deleted_ms, earlier.deleted_by)),
        });
    }
    Ok(alterations)
}

pub(crate) fn event(tx: &Tx<'_>, actor: wire::Actor, act: &str, detail: &str) -> wire::Event {
    let (act, detail) = (act.to_owned(), shortened(detail, DETAIL_BYTES_MAX));
    wire::Event { time_ms: tx.now.as_millis(), actor: Some(actor), act, detail, weakens: false }
}

impl VersionLayer {
    /// The first change of a subject after this time.
    pub(crate) fn first_after(
        &self,
        tx: &Tx<'_>,
        subject: &[u8],
        time_ms: u64,
    ) -> Result<Option<wire::HistoryRow>, StorageError> {
        let now_ms = tx.now.as_millis();
        let first = |time_ms| {
            let range = KeyRange::prefix(subject).after(&t::history_key(subject, time_ms, u64::MAX));
            tx.scan(t::HISTORY, &range, 1).map(|mut rows| rows.pop())
        };
        let mut found = first(time_ms)?;
        if self.protection().returned.is_some() {
            // Changes under clocks that were ahead sort last. The index at the end of a key tells the true order.
            let (ahead, is_later) = (first(now_ms)?, self.corrected_ms(u64::MAX, tx.now) > time_ms);
            let rows = found
                .take_if(|row| Some(&*row) != ahead.as_ref())
                .into_iter()
                .chain(ahead.filter(|_| is_later));
            found = rows.min_by_key(|(key, _)| key.last_chunk::<8>().copied());
        }
        found.map(|(_, value)| decode(t::HISTORY, value)).transpose()
    }

    pub(crate) fn bucket_state(&self, tx: &Tx<'_>, tenant: &str, bucket: &str) -> Result<BucketState> {
        let Ok(row) = self.bucket(tenant, bucket) else { return Ok(BucketState::default()) };
        let lock = row.lock.map(|lock| wire::BucketLock { retained_until_ms: 0, holds: 0, ..lock });
        let wire::BucketRow {
            profile, versioning, quota, is_quota_of_tenant, allows_public, routine, ..
        } = *row;
        let name = row.name.clone();
        Ok(BucketState {
            row: Some(wire::BucketRow {
                name,
                profile,
                versioning,
                quota,
                is_quota_of_tenant,
                allows_public,
                routine,
                lock,
                ..Default::default()
            }),
            settings: tx.row(t::BUCKET_SETTINGS, &t::number_key(row.id))?,
        })
    }

    /// Stores the earlier state of a bucket, if the bucket differs from it now. Returns the stored event if it does.
    pub(crate) fn remember_bucket_state(
        &mut self,
        tx: &mut Tx<'_>,
        tenant: &str,
        bucket: &str,
        before: BucketState,
        event: &wire::Event,
    ) -> Result<Option<wire::Event>> {
        let after = self.bucket_state(tx, tenant, bucket)?;
        if after == before {
            return Ok(None);
        }
        let weakens = self.has_authors() && weakening::of_bucket(self, &before, &after);
        let event = wire::Event { weakens, ..event.clone() };
        let BucketState { row, settings } = before;
        let row =
            wire::HistoryRow { event: Some(event.clone()), bucket: row, settings, ..Default::default() };
        self.remember(tx, tenant, &t::bucket_history(tenant, bucket), &row)?;
        Ok(Some(event))
    }

    /// Stores a change that concerns no bucket.
    pub(crate) fn remember_event(&mut self, tx: &mut Tx<'_>, tenant: &str, event: wire::Event) -> Result<()> {
        self.remember(
            tx,
            tenant,
            &t::bucket_history(tenant, ""),
            &wire::HistoryRow { event: Some(event), ..Default::default() },
        )
    }

    /// Stores the tags, the ACL and the lock of a version, if they differ in its new row.
    pub(crate) fn remember_change(
        &mut self,
        tx: &mut Tx<'_>,
        bucket: BucketId,
        key: &[u8],
        before: &wire::ObjectRow,
        after: &wire::ObjectRow,
    ) -> Result<()> {
        let (old, new) = (before.s3.clone().unwrap_or_default(), after.s3.clone().unwrap_or_default());
        if !self.has_ledgers() || (&old.tags, old.lock, old.is_public) == (&new.tags, new.lock, new.is_public)
        {
            return Ok(());
        }
        tx.tally.tags += u64::from(old.tags != new.tags);
        tx.tally.acls += u64::from(old.is_public != new.is_public);
        tx.tally.locks += u64::from(old.lock != new.lock);
        tx.tally.bucket = Some(bucket);
        tx.tally.has_weakened |=
            weakening::of_version(&Properties::of(before), &Properties::of(after), tx.now.as_millis());
        self.remember_version(tx, bucket, key, before)
    }

    /// Stores the tags, the ACL and the lock of a version, and the time of its deletion if it is deleted.
    pub(crate) fn remember_version(
        &mut self,
        tx: &mut Tx<'_>,
        bucket: BucketId,
        key: &[u8],
        before: &wire::ObjectRow,
    ) -> Result<()> {
        let wire::S3Facts { tags, lock, is_public, .. } = before.s3.clone().unwrap_or_default();
        let (tenant, name) =
            self.names_of(bucket).ok_or_else(|| corrupt(format!("bucket {bucket} has no tenant")))?;
        let (subject, tenant) = (t::version_history(tenant, name, key, before.version), tenant.to_owned());
        self.remember(
            tx,
            &tenant,
            &subject,
            &wire::HistoryRow {
                tags,
                lock,
                is_public,
                deleted_ms: super::past::departure_ms(before),
                author: tx.author,
                deleted_by: before.deleted_by,
                is_repeated: tx.decision_ms != 0,
                ..Default::default()
            },
        )
    }

    fn remember(
        &mut self,
        tx: &mut Tx<'_>,
        tenant: &str,
        subject: &[u8],
        row: &wire::HistoryRow,
    ) -> Result<()> {
        // The portal records the acts of its members itself.
        if let Some(event) = &row.event
            && tx.person.is_empty()
        {
            tx.notices.push(Notice::Changed { tenant: tenant.to_owned(), event: event.clone() });
        }
        let key = t::history_key(subject, tx.now.as_millis(), tx.version.0);
        // If one command changes a subject twice, only the first value was ever visible.
        if tx.get(t::HISTORY, &key)?.is_none() {
            let value = Bytes::from(row.encode_to_vec());
            self.enqueue_history(tx, tenant, &key, value.len());
            tx.put_bytes(t::HISTORY, key, value);
        }
        Ok(())
    }
}
