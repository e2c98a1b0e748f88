//! Listing a bucket.
//!
//! A page is complete or an error. Folding by a delimiter skips from one folded prefix to the next without reading the keys under
//! it. So the cost of a page depends on its entries, not on the size of the bucket.

use bytes::Bytes;
use env::{KeyRange, KvRead, StorageError};
use proto::limits::{KEY_BYTES_MAX, LIST_PAGE_MAX};
use proto::prost::Message;
use proto::{BucketId, wire};

use crate::db::error::{Result, invalid};
use crate::db::pages::{Cursor, PAGE_BYTES, page_limit};
use crate::db::tables as t;
use crate::db::tx::decode;
use crate::sites::SiteLayer;
use crate::versions::describe;
use crate::versions::older::{Versions, newest_older};

/// Rows that one scan reads when the next row may be folded away.
pub(crate) const FOLDING_CHUNK: usize = 32;

/// One page of the keys that begin with a prefix, in byte order.
///
/// The token is the last key or folded prefix of the previous page. An object that is put or deleted between two pages may be in
/// the listing or not. Every other object is in it exactly once.
///
/// # Errors
///
/// `NoSuchTenant`, `NoSuchBucket`, `InvalidRequest`; those of the store.
pub fn list_objects(
    state: &SiteLayer,
    kv: &dyn KvRead,
    list: &wire::ListObjects,
) -> Result<wire::ListObjectsReply> {
    state.check_serving()?;
    let bucket = BucketId(state.bucket(&list.tenant, &list.bucket)?.id);
    for (what, bytes) in [("prefix", &list.prefix), ("token", &list.token), ("delimiter", &list.delimiter)] {
        if bytes.len() > KEY_BYTES_MAX {
            return Err(invalid(format!(
                "the {what} has {} bytes; keys have at most {KEY_BYTES_MAX}",
                bytes.len()
            )));
        }
    }
    let fold = Fold { prefix: list.prefix.clone(), delimiter: list.delimiter.clone() };
    if !list.token.is_empty() && !list.token.starts_with(&list.prefix) {
        return Err(invalid("the token is of a listing with another prefix: start again without it"));
    }
    let mut cursor = Cursor {
        kv,
        table: t::OBJECTS,
        range: KeyRange::prefix(&t::object_key(bucket, &list.prefix)),
        rows: Vec::new().into_iter(),
    };
    if let Some(folded) = fold.of(&list.token) {
        cursor.skip(&t::object_key(bucket, &folded));
    } else if !list.token.is_empty() {
        cursor.range = cursor.range.after(&t::object_key(bucket, &list.token));
    }

    let limit = page_limit(list.limit, LIST_PAGE_MAX);
    let chunk = if list.delimiter.is_empty() {
        limit.saturating_add(1)
    } else {
        FOLDING_CHUNK.min(limit.saturating_add(1))
    };
    let mut reply = wire::ListObjectsReply::default();
    let mut last = Bytes::new();
    let mut bytes = 0;
    while let Some((key, value)) = cursor.next(chunk)? {
        if reply.objects.len().saturating_add(reply.prefixes.len()) >= limit || bytes >= PAGE_BYTES {
            reply.next_token = last;
            break;
        }
        let object = t::object_of(&key)?;
        if let Some(folded) = fold.of(&object) {
            cursor.skip(&t::object_key(bucket, &folded));
            bytes += folded.len();
            reply.prefixes.push(folded.clone());
            last = folded;
        } else {
            let entry = briefly(describe(&object, &decode(t::OBJECTS, value)?));
            bytes += entry.encoded_len();
            reply.objects.push(entry);
            last = object;
        }
    }
    Ok(reply)
}

/// An object without the fields that would make a page too large.
pub(crate) fn briefly(mut object: wire::Object) -> wire::Object {
    if let Some(facts) = &mut object.s3 {
        facts.headers.clear();
        facts.tags.clear();
        facts.part_sizes.clear();
        facts.part_checksums.clear();
        if let Some(encryption) = &mut facts.encryption {
            encryption.salts.clear();
            encryption.mac.clear();
        }
    }
    object
}

pub(crate) struct Fold {
    pub(crate) prefix: Bytes,
    pub(crate) delimiter: Bytes,
}

impl Fold {
    /// The key up to the first delimiter after the prefix, delimiter included, if there is one.
    pub(crate) fn of(&self, key: &Bytes) -> Option<Bytes> {
        let rest = key.get(self.prefix.len()..).filter(|_| !self.delimiter.is_empty())?;
        let at = rest.windows(self.delimiter.len()).position(|window| window == self.delimiter)?;
        Some(key.slice(..self.prefix.len().saturating_add(at).saturating_add(self.delimiter.len())))
    }
}

/// A page of all versions and markers.
///
/// # Errors
///
/// `NoSuchTenant`, `NoSuchBucket`, `InvalidRequest`; those of the store.
pub fn list_versions(
    state: &SiteLayer,
    kv: &dyn KvRead,
    list: &wire::ListVersions,
) -> Result<wire::ListVersionsReply> {
    state.check_serving()?;
    let bucket = BucketId(state.bucket(&list.tenant, &list.bucket)?.id);
    if [&list.prefix, &list.delimiter, &list.after_key].iter().any(|bytes| bytes.len() > KEY_BYTES_MAX) {
        return Err(invalid(format!("a prefix, delimiter or key has more than {KEY_BYTES_MAX} bytes")));
    }
    let fold = Fold { prefix: list.prefix.clone(), delimiter: list.delimiter.clone() };
    let limit = page_limit(list.limit, LIST_PAGE_MAX);
    let chunk = if list.delimiter.is_empty() { limit.saturating_add(1) } else { FOLDING_CHUNK };
    let mut rows = Versions::new(kv, bucket, &list.prefix, chunk);
    if let Some(folded) = fold.of(&list.after_key) {
        rows.skip(&folded);
    } else if !list.after_key.is_empty() {
        rows.go_behind_page(&list.after_key, list.after_version)?;
    }
    let mut reply = wire::ListVersionsReply::default();
    let mut last = (Bytes::new(), 0);
    // The key of the last version in the reply. Further versions of this key are not the latest.
    let mut listed_key = Bytes::new();
    let mut bytes = 0;
    while let Some((key, is_latest)) = rows.peek()? {
        if reply.versions.len().saturating_add(reply.prefixes.len()) >= limit || bytes >= PAGE_BYTES {
            (reply.next_key, reply.next_version) = last;
            break;
        }
        if let Some(folded) = fold.of(&key) {
            rows.skip(&folded);
            bytes += folded.len();
            reply.prefixes.push(folded.clone());
            last = (folded, 0);
            continue;
        }
        let Some(row) = rows.next(is_latest)? else { break };
        let mut object = briefly(describe(&key, &row));
        object.is_latest = is_latest || listed_key != key && !has_latest(kv, bucket, &key, &row)?;
        bytes += object.encoded_len();
        reply.versions.push(object);
        last = (key.clone(), row.version);
        listed_key = key;
    }
    Ok(reply)
}

/// Whether the key has a newer version than this older one.
fn has_latest(
    kv: &dyn KvRead,
    bucket: BucketId,
    key: &[u8],
    row: &wire::ObjectRow,
) -> Result<bool, StorageError> {
    if kv.get(t::OBJECTS, &t::object_key(bucket, key))?.is_some() {
        return Ok(true);
    }
    Ok(newest_older(kv, bucket, key)?.is_some_and(|newest| newest.version != row.version))
}
