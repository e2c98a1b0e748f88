//! A cluster's own collections, as a vault sees them.

use std::collections::BTreeSet;

use env::KvRead;
use proto::digest::Digest;
use proto::limits::LIST_PAGE_MAX;
use proto::prost::Message;
use proto::wire::{self, Collection, CollectionState, CopyRow};
use proto::{BucketId, TenantId, Timestamp};

use super::rows::{PAGE_BYTES, to_copy};
use crate::db::error::Result;
use crate::db::tables as t;
use crate::db::tx::row;
use crate::guards::audit::list_audit;
use crate::sites::SiteLayer;
use crate::tenants::authors;
use crate::versions::older::numbered_version;
use crate::versions::past::departure_ms;

/// Most changes on one page. A point is complete when one page reaches the end of the feed, so pages are long.
const CHANGES_MAX: usize = 8192;
/// The authors of one tenant whose names a vault copies. It knows further ones only by their ids.
const AUTHORS_MAX: usize = 4096;

impl SiteLayer {
    fn lineage(&self) -> Option<wire::Lineage> {
        Some(wire::Lineage {
            cluster_id: self.totals.cluster_id.clone(),
            restoration: self.upkeep().restoration,
        })
    }

    /// The settings of a bucket, or the settings, access keys and authors of a tenant, in their order.
    pub(super) fn records(&self, kv: &dyn KvRead, of: &Collection) -> Result<Vec<CopyRow>> {
        if let Ok(bucket) = self.bucket(&of.tenant, &of.bucket) {
            let wire::BucketRow {
                created_ms,
                versioning,
                quota,
                is_quota_of_tenant,
                allows_public,
                has_short_name,
                routine,
                ..
            } = *bucket;
            let lock = bucket.lock.map(|lock| wire::BucketLock { retained_until_ms: 0, holds: 0, ..lock });
            let settings = row(kv, t::BUCKET_SETTINGS, &t::number_key(bucket.id))?;
            let record = wire::BucketRecord {
                created_ms,
                versioning,
                quota,
                is_quota_of_tenant,
                lock,
                settings,
                allows_public,
                has_short_name,
                routine,
            };
            return Ok(vec![CopyRow::of_record("", &record)]);
        }
        let Some(tenant) = self.tenant_rows().get(&of.tenant).filter(|_| !of.is_bucket()) else {
            // The tombstone of a removed tenant stays, and so do its keys, which may be erased later.
            let record = wire::TenantRecord { is_removed: true, ..self.record_of_keys(&of.tenant) };
            let is_kept = !of.is_bucket() && record.keys.is_some() && self.has_vault_guards();
            return Ok(Vec::from_iter(is_kept.then(|| CopyRow::of_record("", &record))));
        };
        let wire::TenantRow { created_ms, quota, rate_limit, .. } = *tenant;
        let (limit, alarm_percent) =
            self.ledger(&of.tenant).map(|it| (it.limit, it.alarm_percent)).unwrap_or_default();
        let record = wire::TenantRecord {
            created_ms,
            quota,
            rate_limit,
            limit,
            alarm_percent,
            advised_undo: self.ledger(&of.tenant).and_then(wire::Ledger::advised_undo),
            ..self.record_of_keys(&of.tenant)
        };
        let keys = self.access_key_rows().values().filter(|key| key.tenant == of.tenant).map(|key| {
            CopyRow::of_record(
                key.id.clone(),
                &wire::AccessKey { losses: Vec::new(), reads: Vec::new(), last_use: None, ..key.clone() },
            )
        });
        let mut records = Vec::from_iter([CopyRow::of_record("", &record)].into_iter().chain(keys));
        if self.has_authors() {
            records
                .extend(authors::list(kv, &of.tenant, 0, AUTHORS_MAX)?.iter().map(wire::Author::to_record));
            records.sort_by_key(CopyRow::name);
        }
        Ok(records)
    }

    /// A collection that does not exist is empty.
    fn collection_state(&self, of: Collection, records: &[CopyRow]) -> CollectionState {
        let mut state = CollectionState {
            has_digest: !of.is_audit(),
            is_frozen: self.is_frozen(&of.tenant)
                || !records.is_empty() && !self.tenant_rows().contains_key(&of.tenant),
            ..Default::default()
        };
        let mut summary = wire::Summary::default();
        if let Ok(bucket) = self.bucket(&of.tenant, &of.bucket) {
            let feed = bucket.feed.clone().unwrap_or_default();
            (state.has_digest, state.position, summary.digest) = (feed.is_summed, feed.position, feed.digest);
            summary.versions = bucket.objects.saturating_add(bucket.older_versions);
            summary.bytes = bucket.bytes.saturating_add(bucket.older_bytes);
        } else if of.is_audit() {
            state.position = self.totals.audit_newest;
        }
        records.iter().for_each(|record| summary.insert(record));
        CollectionState { collection: Some(of), summary: Some(summary), ..state }
    }

    /// Each tenant and its buckets, in their order, with the times of their creation.
    pub(super) fn collections(&self) -> impl Iterator<Item = (Collection, u64)> {
        self.tenant_rows().values().flat_map(|tenant| {
            let buckets =
                self.buckets_of(TenantId(tenant.id)).map(|bucket| (bucket.name.as_str(), bucket.created_ms));
            [("", tenant.created_ms)]
                .into_iter()
                .chain(buckets)
                .map(|(name, ms)| (Collection::new(&tenant.name, name), ms))
        })
    }
}

/// A page of the cluster's own collections.
///
/// # Errors
///
/// `Locked` if the cluster is a vault; those of the store.
pub fn list_collections(
    state: &SiteLayer,
    kv: &dyn KvRead,
    list: &wire::ListCollections,
    wall: Timestamp,
) -> Result<wire::ListCollectionsReply> {
    state.check_serving()?;
    let mut all = BTreeSet::from([Collection::default()]);
    all.extend(state.collections().map(|(name, _)| name));
    all.extend(
        state.tenant_keys().filter(|_| state.has_vault_guards()).map(|row| Collection::new(&row.tenant, "")),
    );
    let mut wanted = all.into_iter().skip_while(|name| Some(name) <= list.after.as_ref());
    let mut collections = Vec::new();
    for name in wanted.by_ref().take(LIST_PAGE_MAX) {
        let records = state.records(kv, &name)?;
        collections.push(state.collection_state(name, &records));
    }
    let more = wanted.next().is_some();
    let level = state.level().number();
    // A bucket that is missing here may have been proposed before `wall`, but is never dated before the state's own time.
    let time_ms = wall.min(state.cluster_time()).as_millis();
    Ok(wire::ListCollectionsReply { collections, more, lineage: state.lineage(), level, time_ms })
}

/// The rows that have changed after a position. The settings of a bucket are on each page. The records of a tenant have no feed:
/// their digest shows that they have changed.
///
/// # Errors
///
/// `Locked` if the cluster is a vault; `InvalidRequest`; those of the store.
pub fn read_changes(
    state: &SiteLayer,
    kv: &dyn KvRead,
    read: &wire::ReadChanges,
) -> Result<wire::ReadChangesReply> {
    state.check_serving()?;
    let of = Collection::parse(&read.collection)?;
    let records = state.records(kv, of)?;
    let present = state.collection_state(of.clone(), &records);
    let (end, after) = (present.position, read.after.filter(|after| *after <= present.position));
    let mut reply = wire::ReadChangesReply {
        position: end,
        state: Some(present),
        lineage: state.lineage(),
        source_ms: if state.records_decisions() { state.cluster_time().as_millis() } else { 0 },
        ..Default::default()
    };
    if of.is_audit() {
        for record in list_audit(state, kv, &wire::ListAudit { after: after.unwrap_or(0) })?.records {
            // A restored source uses numbers again, so the key has the record's content, too.
            let key = format!(
                "{:016x}{:016x}{:x}",
                record.time_ms,
                record.number,
                Digest::of_bytes(&record.encode_to_vec()).to_wire()
            );
            reply.rows.push(CopyRow::of_record(key, &record));
            reply.position = record.number;
        }
        return Ok(reply);
    }
    let (Some(after), Ok(bucket)) = (after, state.bucket(&of.tenant, &of.bucket)) else {
        return Ok(wire::ReadChangesReply { is_gap: after.is_none(), ..reply });
    };
    let names = state.read_feed(kv, bucket.id, after, CHANGES_MAX)?;
    if names.is_empty() && after < end {
        return Ok(wire::ReadChangesReply { is_gap: true, ..reply });
    }
    (reply.rows, reply.position) = (records, after);
    let mut seen = BTreeSet::new();
    // Large settings shorten the page, but leave room for changes.
    let mut bytes = reply.rows.iter().map(Message::encoded_len).sum::<usize>().min(PAGE_BYTES / 2);
    for name in names {
        reply.position += 1;
        if seen.insert(name.clone()) {
            let found = numbered_version(kv, BucketId(bucket.id), &name.key, name.version)?
                .map(|row| to_copy(&name.key, &row));
            bytes += found.as_ref().map_or(2 * name.encoded_len(), Message::encoded_len);
            match found {
                Some(row) => reply.rows.push(row),
                None => {
                    reply.removals.extend(removal_of(kv, of, &name)?);
                    reply.removed.push(name);
                }
            }
        }
        if bytes >= PAGE_BYTES {
            break;
        }
    }
    Ok(reply)
}

/// The author of a version's removal is known during its grace period, from level 5 on.
fn removal_of(kv: &dyn KvRead, of: &Collection, name: &wire::RowName) -> Result<Option<wire::Removal>> {
    let place = t::deleted_key(&of.tenant, &of.bucket, &name.key, name.version);
    let deleted = row::<wire::ObjectRow>(kv, t::DELETED, &place)?.filter(|row| row.deleted_by != 0);
    Ok(deleted.map(|row| wire::Removal {
        name: Some(name.clone()),
        author: row.deleted_by,
        time_ms: departure_ms(&row),
    }))
}
