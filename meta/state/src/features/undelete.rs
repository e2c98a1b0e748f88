//! Restores deleted and replaced versions.
//!
//! A restored version is a new version that shares the extents of the old one. The version that it replaces has a grace like
//! any other. So an undelete loses nothing, and can be repeated with another time.

use std::collections::BTreeSet;

use bytes::Bytes;
use env::{KeyRange, KvRead, Order, StorageError, Table};
use proto::limits::{KEY_BYTES_MAX, WORK_PAGE_MAX};
use proto::{BucketId, BucketName, ErrorCode, ObjectKey, TenantName, wire};
use wire::outcome::Outcome;

use crate::db::error::{Result, invalid, refuse};
use crate::db::pages::Cursor;
use crate::db::pending::Pending;
use crate::db::tables as t;
use crate::db::tx::{Tx, decode, row};
use crate::features::restore;
use crate::guards::GuardLayer;
use crate::guards::watch::caller;
use crate::tenants::bounds::Sharing;
use crate::versions::ObjectEntry;
use crate::versions::contents::share;
use crate::versions::past::{Past, copy_of, departure_ms};

/// Rows of one key that are read at once.
const CHUNK: usize = 16;

/// The rows of one bucket in `versions` or in `deleted`. Both have keys of the form `base | key | 0 | not(version)`.
pub(crate) struct History {
    table: Table,
    base: Bytes,
    /// Versions that left their bucket until this time do not count.
    since_ms: u64,
}

/// An earlier version, and where its row is stored.
pub(crate) struct Placed {
    pub(crate) table: Table,
    pub(crate) place: Bytes,
    pub(crate) row: wire::ObjectRow,
}

impl History {
    /// With `since_ms`, the time at which the tenant was created, the versions of a removed tenant of its name are left out.
    pub(crate) fn of(state: &GuardLayer, tenant: &str, bucket: &str, since_ms: u64) -> Vec<Self> {
        let older = state.bucket(tenant, bucket).ok().map(|row| (t::VERSIONS, t::number_key(row.id)));
        let tables = older.into_iter().chain([(t::DELETED, t::deleted_of(tenant, bucket))]);
        tables.map(|(table, base)| Self { table, base, since_ms }).collect()
    }

    fn has(&self, row: &wire::ObjectRow) -> bool {
        !(1..=self.since_ms).contains(&departure_ms(row))
    }

    /// The newest rows of a key below a version.
    pub(crate) fn rows(
        &self,
        kv: &dyn KvRead,
        object: &[u8],
        before: u64,
        limit: usize,
    ) -> Result<Vec<wire::ObjectRow>, StorageError> {
        let range = KeyRange::prefix(&[&self.base, object, &[0]].concat()).after(&self.key(object, before));
        let rows = kv.scan(self.table, &range, Order::Ascending, limit)?.into_iter();
        let mut rows = rows.map(|(_, value)| decode(self.table, value)).collect::<Result<Vec<_>, _>>()?;
        rows.retain(|row| self.has(row));
        Ok(rows)
    }

    /// The version with this number, unless it is a delete marker.
    pub(crate) fn find(
        &self,
        kv: &dyn KvRead,
        object: &[u8],
        version: u64,
    ) -> Result<Option<Placed>, StorageError> {
        let place = self.key(object, version);
        let found: Option<wire::ObjectRow> = row(kv, self.table, &place)?;
        Ok(found.filter(|row| !row.is_marker && self.has(row)).map(|row| Placed {
            table: self.table,
            place,
            row,
        }))
    }

    fn key(&self, object: &[u8], version: u64) -> Bytes {
        [&self.base, object, &[0], &(!version).to_be_bytes()].concat().into()
    }

    /// The first key of an object behind `after`.
    pub(crate) fn next_key(
        &self,
        kv: &dyn KvRead,
        prefix: &[u8],
        after: &[u8],
    ) -> Result<Option<Bytes>, StorageError> {
        let range = KeyRange::prefix(&[&self.base, prefix].concat()).after(&self.key(after, 0));
        let first = kv.scan(self.table, &range, Order::Ascending, 1)?.pop();
        Ok(first
            .and_then(|(key, _)| Some(key.slice_ref(key.get(self.base.len()..key.len().checked_sub(9)?)?))))
    }

    fn newest(
        &self,
        kv: &dyn KvRead,
        object: &[u8],
        counts: impl Fn(&wire::ObjectRow) -> Result<bool, StorageError>,
    ) -> Result<Option<wire::ObjectRow>, StorageError> {
        let range = KeyRange::prefix(&[&self.base, object, &[0]].concat());
        let mut cursor = Cursor { kv, table: self.table, range, rows: Vec::new().into_iter() };
        while let Some((_, value)) = cursor.next(CHUNK)? {
            let row = decode(self.table, value)?;
            if self.has(&row) && counts(&row)? {
                return Ok(Some(row));
            }
        }
        Ok(None)
    }
}

/// A page of the versions that an undelete would restore.
///
/// # Errors
///
/// `InvalidRequest`; `WrongBucketState` while the bucket is being deleted; those of the store.
pub fn find_deleted(
    state: &GuardLayer,
    kv: &dyn KvRead,
    find: &wire::FindDeleted,
) -> Result<wire::FindDeletedReply> {
    find_deleted_since(state, kv, find, 0)
}

/// `since_ms` is that of [`History::of`].
pub(crate) fn find_deleted_since(
    state: &GuardLayer,
    kv: &dyn KvRead,
    find: &wire::FindDeleted,
    since_ms: u64,
) -> Result<wire::FindDeletedReply> {
    find.tenant.parse::<TenantName>()?;
    find.bucket.parse::<BucketName>()?;
    if find.prefix.len().max(find.after_key.len()) > KEY_BYTES_MAX {
        return Err(invalid(format!("a prefix or key has more than {KEY_BYTES_MAX} bytes")));
    }
    // Until then, older versions would be found in place of the latest ones.
    let is_named = |id: &BucketId| state.names_of(*id) == Some((&find.tenant, &find.bucket));
    if let Some(clearing) =
        state.bucket_rows().iter().find_map(|(id, row)| row.clearing.as_ref().filter(|_| is_named(id)))
    {
        let sentence = format!(
            "task {} is still deleting bucket {}: let it end, then undelete",
            clearing.task, find.bucket
        );
        return Err(refuse(ErrorCode::WrongBucketState, sentence));
    }
    let bucket = state.bucket(&find.tenant, &find.bucket).ok().map(|row| BucketId(row.id));
    let histories = History::of(state, &find.tenant, &find.bucket, since_ms);
    let prefix = if find.is_key { [&find.prefix[..], &[0]].concat() } else { find.prefix.to_vec() };
    let mut reply = wire::FindDeletedReply { versions: Vec::new(), next_key: find.after_key.clone() };
    let mut pending = Pending::new();
    let tx = Tx::new(kv, &mut pending, 0, state.cluster_time());
    for _ in 0..WORK_PAGE_MAX {
        let next = histories.iter().map(|history| history.next_key(kv, &prefix, &reply.next_key));
        let Some(key) = next.collect::<Result<Vec<_>, _>>()?.into_iter().flatten().min() else {
            return Ok(wire::FindDeletedReply { next_key: Bytes::new(), ..reply });
        };
        let latest =
            bucket.map(|bucket| row(kv, t::OBJECTS, &t::object_key(bucket, &key))).transpose()?.flatten();
        let counts = |row: &wire::ObjectRow| {
            if find.as_of_ms == 0 {
                return Ok(!row.is_marker);
            }
            let subject = t::version_history(&find.tenant, &find.bucket, &key, row.version);
            Ok(!matches!(state.version_at(&tx, row, Some(&subject), find.as_of_ms)?, Past::Absent))
        };
        if find.as_of_ms != 0 || latest.is_none() {
            reply.versions.extend(restorable(kv, &histories, &key, latest.as_ref(), counts)?);
        }
        reply.next_key = key;
    }
    Ok(reply)
}

/// The newest version that `counts`, unless the key has its content already.
fn restorable(
    kv: &dyn KvRead,
    histories: &[History],
    key: &Bytes,
    latest: Option<&wire::ObjectRow>,
    counts: impl Fn(&wire::ObjectRow) -> Result<bool, StorageError>,
) -> Result<Option<wire::Restorable>, StorageError> {
    let mut candidates = Vec::new();
    if let Some(latest) = latest
        && counts(latest)?
    {
        candidates.push(latest.clone());
    }
    for history in histories {
        candidates.extend(history.newest(kv, key, &counts)?);
    }
    let wanted = candidates.into_iter().max_by_key(|row| row.version);
    let wanted =
        wanted.filter(|row| !row.is_marker && latest.is_none_or(|latest| copy_of(latest) != copy_of(row)));
    Ok(wanted.map(|row| wire::Restorable {
        key: key.clone(),
        version: row.version,
        size: row.size,
        modified_ms: row.modified_ms,
        replaces: latest.map_or(0, |latest| latest.version),
    }))
}

/// Quotas do not stand in the way, since the encrypted copies of a tenant's files may have used them up.
pub(crate) fn undelete(state: &mut GuardLayer, tx: &mut Tx<'_>, undelete: wire::Undelete) -> Result<Outcome> {
    let restored = undelete_since(state, tx, &undelete, 0)?;
    Ok(Outcome::Undelete(wire::UndeleteReply { restored }))
}

/// Returns the number of restored versions. `since_ms` is that of [`History::of`].
pub(crate) fn undelete_since(
    state: &mut GuardLayer,
    tx: &mut Tx<'_>,
    undelete: &wire::Undelete,
    since_ms: u64,
) -> Result<u32> {
    let keys = undelete.versions.iter().map(|version| ObjectKey::parse(version.key.clone()));
    let count = keys.collect::<Result<BTreeSet<_>, _>>()?.len();
    if count > WORK_PAGE_MAX || count != undelete.versions.len() {
        return Err(invalid(format!(
            "an undelete names at most {WORK_PAGE_MAX} keys, and each of them once"
        )));
    }
    let bucket = BucketId(state.bucket(&undelete.tenant, &undelete.bucket)?.id);
    state.check_counted_bytes(&undelete.tenant, Sharing::Restore)?;
    let author = caller(tx);
    state.act_as(tx, &author);
    let mut restored = 0;
    for history in History::of(state, &undelete.tenant, &undelete.bucket, since_ms) {
        for wire::Restorable { key, version, replaces, .. } in &undelete.versions {
            let place = history.key(key, *version);
            let old = tx
                .row::<wire::ObjectRow>(history.table, &place)?
                .filter(|row| !row.is_marker && history.has(row));
            let Some(mut old) = old else { continue };
            let found = ObjectEntry::read(tx, bucket, key)?;
            if found.version().unwrap_or_default() != *replaces {
                continue;
            }
            let (version, modified_ms) = (tx.version.0, tx.now.as_millis());
            let mut new = wire::ObjectRow { version, modified_ms, extents: Vec::new(), ..copy_of(&old) };
            share(tx, &mut old, &mut new)?;
            tx.put(history.table, place, &old);
            state.place(tx, bucket, key, found, new)?;
            restore::tell_restore(state, tx, &undelete.tenant, &undelete.bucket)?;
            restored += 1;
        }
    }
    if restored > 0 {
        state.note_author(tx, &undelete.tenant, &author)?;
    }
    Ok(restored)
}
