//! Listing a bucket.
//!
//! A page is complete or an error. Folding by a delimiter skips from one folded prefix to the next without reading the keys under
//! it. So the cost of a page depends on its entries, not on the size of the bucket.

use bytes::Bytes;
use env::kv::successor_of_prefix;
use env::{KeyRange, KvRead, Order, Row, StorageError, Table};
use proto::limits::{HEADER_BYTES_MAX, KEY_BYTES_MAX, LIST_PAGE_MAX};
use proto::prost::Message;
use proto::{BucketId, wire};

use crate::MetaState;
use crate::db::error::{Result, invalid};
use crate::db::tables as t;
use crate::db::tx::decode;
use crate::versions::{describe, page_limit};

/// Rows that one scan reads when the next row may be folded away.
pub(crate) const FOLDING_CHUNK: usize = 32;
/// The most rows that a cursor reads at once, since the row of an object with many parts has hundreds of kilobytes.
pub(crate) const CHUNK_MAX: usize = 128;
/// A page ends when its entries have this many bytes. Only user metadata with hundreds of names makes them so large.
pub(crate) const PAGE_BYTES: usize = HEADER_BYTES_MAX - (128 << 10);

/// One page of the keys that begin with a prefix, in byte order.
///
/// The token is the last key or folded prefix of the previous page. An object that is put or deleted between two pages may be in
/// the listing or not. Every other object is in it exactly once.
///
/// # Errors
///
/// `NoSuchTenant`, `NoSuchBucket`, `InvalidRequest`; those of the store.
pub fn list_objects(
    state: &MetaState,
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

/// Reads the rows of a range a chunk at a time, and can skip rows.
pub(crate) struct Cursor<'a> {
    pub(crate) kv: &'a dyn KvRead,
    pub(crate) table: Table,
    /// The part of the range that has not been read.
    pub(crate) range: KeyRange,
    pub(crate) rows: std::vec::IntoIter<Row>,
}

impl Cursor<'_> {
    pub(crate) fn next(&mut self, chunk: usize) -> Result<Option<Row>, StorageError> {
        self.peek(chunk)?;
        Ok(self.rows.next())
    }

    /// The row that [`next`](Self::next) will return.
    pub(crate) fn peek(&mut self, chunk: usize) -> Result<Option<&Row>, StorageError> {
        if self.rows.as_slice().is_empty() && self.range.contains(&self.range.start) {
            let chunk = chunk.min(CHUNK_MAX);
            let rows = self.kv.scan(self.table, &self.range, Order::Ascending, chunk)?;
            match rows.last().filter(|_| rows.len() == chunk) {
                Some((last, _)) => self.range = std::mem::take(&mut self.range).after(last),
                // The rest has no rows. Each further scan would cross its tombstones again.
                None => self.range.end = Some(Vec::new()),
            }
            self.rows = rows.into_iter();
        }
        Ok(self.rows.as_slice().first())
    }

    /// Continues behind all keys that begin with `prefix`.
    pub(crate) fn skip(&mut self, prefix: &[u8]) {
        while self.rows.as_slice().first().is_some_and(|(key, _)| key.starts_with(prefix)) {
            self.rows.next();
        }
        if let Some(beyond) = successor_of_prefix(prefix) {
            self.range = std::mem::take(&mut self.range).from(&beyond);
        }
    }
}
