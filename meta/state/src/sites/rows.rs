//! Lists and locates the rows of a cluster's own collections, and of a vault's points.

use bytes::Bytes;
use env::{KeyRange, KvRead, Order, StorageError};
use proto::limits::OPEN_POINT;
use proto::prost::Message;
use proto::wire::{self, Collection, CopyRow, ObjectRow, RowName};
use proto::{BucketId, ErrorCode};

use super::keys;
use crate::db::error::{Result, refuse};
use crate::db::pages::Cursor;
use crate::db::tables as t;
use crate::db::tx::{CHUNK, decode, row};
use crate::sites::SiteLayer;
use crate::versions::describe;
use crate::versions::older::{Versions, numbered_version};

/// A page ends when its rows have this many bytes without their content. Only the settings of a bucket can be larger.
pub(super) const PAGE_BYTES: usize = 1 << 20;
/// The rows that one read takes from the store.
const READ_ROWS: usize = 128;

/// Rows with their keys, and the name behind which more rows may follow.
pub(super) type Page = (Vec<(Bytes, ObjectRow)>, Option<RowName>);

/// A row without its placement.
pub(crate) fn to_copy(key: &Bytes, row: &ObjectRow) -> CopyRow {
    CopyRow {
        object: Some(describe(key, row)),
        record: if row.version == 0 { row.inline.clone() } else { Bytes::new() },
        point: row.stay.unwrap_or_default().arrived,
        is_missing: row.is_missing,
        author: row.author,
        decided_ms: row.decided_ms,
        stay: None,
    }
}

/// The reverse of [`to_copy`]. A version does not have its bytes yet.
pub(super) fn from_copy(row: &CopyRow) -> ObjectRow {
    let wire::Object {
        key: _,
        version,
        size,
        crc32c,
        modified_ms,
        content_type,
        user_metadata,
        s3,
        named,
        is_marker,
        is_latest: _,
    } = row.object().clone();
    let inline = row.record.clone();
    ObjectRow {
        version,
        size,
        crc32c,
        modified_ms,
        content_type,
        user_metadata,
        s3,
        named,
        is_marker,
        inline,
        is_missing: row.is_missing,
        author: row.author,
        decided_ms: row.decided_ms,
        ..Default::default()
    }
}

pub(super) fn name_of(key: &Bytes, row: &ObjectRow) -> RowName {
    RowName { key: key.clone(), version: row.version, point: row.stay.unwrap_or_default().arrived }
}

fn page(limit: usize, mut next: impl FnMut() -> Result<Option<(Bytes, ObjectRow)>>) -> Result<Page> {
    let (mut rows, mut bytes) = (Vec::new(), 0);
    while rows.len() < limit && bytes < PAGE_BYTES {
        let Some((key, row)) = next()? else { return Ok((rows, None)) };
        bytes += key.len() + row.encoded_len() - if row.version == 0 { 0 } else { row.inline.len() };
        rows.push((key, row));
    }
    let last = rows.last().map(|(key, row)| name_of(key, row));
    Ok((rows, last))
}

/// A page of the versions of one of the cluster's own buckets.
pub(super) fn own_versions(
    kv: &dyn KvRead,
    bucket: BucketId,
    after: Option<&RowName>,
    limit: usize,
) -> Result<Page> {
    let mut versions = Versions::new(kv, bucket, &[], limit.min(READ_ROWS));
    if let Some(after) = after {
        versions.go_behind_page(&after.key, after.version)?;
    }
    page(limit, || {
        let Some((key, is_latest)) = versions.peek()? else { return Ok(None) };
        Ok(versions.next(is_latest)?.map(|row| (key, row)))
    })
}

/// A page of the rows of all points of a collection.
pub(super) fn copies(
    kv: &dyn KvRead,
    of: &Collection,
    after: Option<&RowName>,
    limit: usize,
) -> Result<Page> {
    let mut cursor =
        Cursor { kv, table: t::COPIES, range: keys::copies_after(of, after), rows: Vec::new().into_iter() };
    page(limit, || {
        let Some((key, value)) = cursor.next(limit.min(READ_ROWS))? else { return Ok(None) };
        Ok(Some((keys::name_of(of, &key)?.key, decode(t::COPIES, value)?)))
    })
}

fn first_copy(kv: &dyn KvRead, range: &KeyRange, order: Order) -> Result<Option<ObjectRow>, StorageError> {
    kv.scan(t::COPIES, range, order, 1)?.pop().map(|(_, value)| decode(t::COPIES, value)).transpose()
}

/// The latest row of a version or a record, in any point.
pub(super) fn latest_row(
    kv: &dyn KvRead,
    of: &Collection,
    name: &RowName,
) -> Result<Option<ObjectRow>, StorageError> {
    first_copy(kv, &keys::copies_of(of, name), Order::Ascending)
}

/// Whether the open point has the row.
pub(super) fn is_open(row: &ObjectRow) -> bool {
    row.stay.unwrap_or_default().left == 0
}

/// Whether two rows differ in nothing but their tags, their ACLs, their locks and their placement.
pub(super) fn has_same_content(one: &ObjectRow, other: &ObjectRow) -> bool {
    one.author == other.author
        && describe(&Bytes::new(), one).constant() == describe(&Bytes::new(), other).constant()
}

/// A copy, or a version of the cluster's own buckets, which may be deleted.
pub(crate) fn find_row(
    state: &SiteLayer,
    kv: &dyn KvRead,
    of: &Collection,
    name: &RowName,
) -> Result<Option<ObjectRow>> {
    if name.point != 0 {
        return Ok(row::<ObjectRow>(kv, t::COPIES, &keys::copy(of, name))?.filter(|row| !row.is_missing));
    }
    if let Ok(bucket) = state.bucket(&of.tenant, &of.bucket)
        && let Some(found) = numbered_version(kv, BucketId(bucket.id), &name.key, name.version)?
    {
        return Ok(Some(found));
    }
    Ok(row(kv, t::DELETED, &t::deleted_key(&of.tenant, &of.bucket, &name.key, name.version))?)
}

/// A page of the rows of a collection.
///
/// # Errors
///
/// `NoSuchBucket` and `PreconditionFailed` if there is no such copy or point; `InvalidRequest`; those of the store.
pub fn list_rows(state: &SiteLayer, kv: &dyn KvRead, list: &wire::ListRows) -> Result<wire::ListRowsReply> {
    let (of, after) = (Collection::parse(&list.collection)?, list.after.as_ref());
    if list.point == 0 {
        return list_own(state, kv, of, after);
    }
    let head = state.head(&list.collection)?;
    if list.point != OPEN_POINT && !(head.expired + 1..head.open_point()).contains(&list.point) {
        return Err(refuse(
            ErrorCode::PreconditionFailed,
            format!("point {} of {of} has expired, or does not exist", list.point),
        ));
    }
    let (found, next) = copies(kv, of, after, CHUNK)?;
    let mut rows = Vec::new();
    for (key, row) in found {
        let is_wanted = if list.lost_locks {
            is_lost_lock(state, kv, of, &name_of(&key, &row), &row)?
        } else if list.with_history {
            row.stay.unwrap_or_default().arrived <= list.point
        } else {
            row.stay.unwrap_or_default().includes(list.point)
        };
        if is_wanted {
            let stay = if list.with_history { row.stay } else { None };
            rows.push(CopyRow { stay, ..to_copy(&key, &row) });
        }
    }
    Ok(wire::ListRowsReply { rows, next })
}

/// Whether the source has dropped this content despite its lock. A version has a row for each change of its tags or its lock, and
/// only the last locked one counts.
fn is_lost_lock(
    state: &SiteLayer,
    kv: &dyn KvRead,
    of: &Collection,
    name: &RowName,
    row: &ObjectRow,
) -> Result<bool> {
    let now_ms = state.retention_time().as_millis();
    let is_locked = |row: &ObjectRow| row.stay.unwrap_or_default().locked_until_ms > now_ms;
    if is_open(row) || !is_locked(row) {
        return Ok(false);
    }
    let later = keys::between(&keys::copies_of(of, name).start, &keys::copy(of, name));
    let next = first_copy(kv, &later, Order::Descending)?.filter(is_locked);
    let open = latest_row(kv, of, name)?.filter(is_open);
    Ok(!next.iter().chain(&open).any(|other| has_same_content(other, row)))
}

fn list_own(
    state: &SiteLayer,
    kv: &dyn KvRead,
    of: &Collection,
    after: Option<&RowName>,
) -> Result<wire::ListRowsReply> {
    state.check_serving()?;
    let mut records = state.records(kv, of)?.into_iter().filter(|record| Some(&record.name()) > after);
    let (mut rows, mut next) =
        page(CHUNK, || Ok(records.next().map(|record| (record.name().key, from_copy(&record)))))?;
    if next.is_none()
        && let Ok(bucket) = state.bucket(&of.tenant, &of.bucket)
    {
        let versions;
        (versions, next) = own_versions(kv, BucketId(bucket.id), after, CHUNK)?;
        rows.extend(versions);
    }
    Ok(wire::ListRowsReply { rows: rows.iter().map(|(key, row)| to_copy(key, row)).collect(), next })
}
