//! Older versions of objects.
//!
//! The table `objects` has the latest version of each key that is an object, so that listings never step over older versions or
//! markers. The table `versions` has all others: **a key has a row in `objects` if and only if its newest version is no marker.**
//! Each step reads and writes a fixed number of rows, and skips the tombstones of deleted versions.

use bytes::Bytes;
use env::{KeyRange, KvRead, Order, StorageError};
use proto::limits::{NULL_VERSION, TAGS_MAX};
use proto::{BucketId, ObjectKey, wire};
use wire::Versioning;
use wire::outcome::Outcome;

use crate::db::error::Result;
use crate::db::pages::Cursor;
use crate::db::tables as t;
use crate::db::tally::Way;
use crate::db::tx::{Tx, decode, row};
use crate::globals::bounds::work_of;
use crate::tenants::quota::Usage;
use crate::tenants::rules;
use crate::versions::lock::Released;
use crate::versions::{ObjectEntry, VersionLayer, describe, no_such_object};

impl VersionLayer {
    /// Puts a new object under a key, with the default retention of its bucket.
    pub(crate) fn place(
        &mut self,
        tx: &mut Tx<'_>,
        bucket: BucketId,
        key: &[u8],
        found: ObjectEntry,
        mut new: wire::ObjectRow,
    ) -> Result<wire::CommitObjectReply> {
        self.lock_new_version(tx, bucket, &mut new)?;
        let is_salvage = self.level() >= proto::Level::HISTORIES
            && new.user_metadata.contains_key(wire::Object::SALVAGE_MARK)
            && tx.caller.as_ref().is_some_and(wire::Holder::is_operator);
        if is_salvage && self.records_decisions() && tx.decision_ms == 0 {
            tx.decision_ms = describe(&Bytes::new(), &new).written_ms();
        }
        let known = tx.tally.losses.len();
        let reply = self.place_as_it_is(tx, bucket, key, found, new)?;
        // The version that a salvage replaces was replaced once before, so it is no new loss.
        if is_salvage {
            tx.tally.losses.truncate(known);
        }
        Ok(reply)
    }

    /// Puts a new object under a key. The caller counts its lock, if it has one.
    pub(crate) fn place_as_it_is(
        &mut self,
        tx: &mut Tx<'_>,
        bucket: BucketId,
        key: &[u8],
        found: ObjectEntry,
        mut new: wire::ObjectRow,
    ) -> Result<wire::CommitObjectReply> {
        let versioning = self.versioning(bucket);
        new.named = versioning == Versioning::Enabled;
        new.author = tx.author;
        new.decided_ms = if tx.decision_ms == new.modified_ms { 0 } else { tx.decision_ms };
        tx.tally.bucket = Some(bucket);
        tx.tally.new_keys += u64::from(found.row.is_none());
        let known = tx.tally.losses.len();
        self.make_room(tx, bucket, key, found.row)?;
        tx.tally.set_way(known, Way::Replaced);
        self.adopt_key(tx, bucket, &new)?;
        tx.tally.put.add(wire::Quantity::version(new.size));
        self.count_object(tx, bucket, None, Some(new.size))?;
        tx.put(t::OBJECTS, found.table_key, &new);
        Ok(wire::CommitObjectReply {
            version: new.version,
            modified_ms: new.modified_ms,
            versioning: versioning.into(),
            ..Default::default()
        })
    }

    /// Puts an earlier version back among the versions of its key, in the place of its number.
    pub(crate) fn insert_version(
        &mut self,
        tx: &mut Tx<'_>,
        bucket: BucketId,
        key: &[u8],
        row: &wire::ObjectRow,
    ) -> Result<()> {
        self.count_lock(tx, bucket, wire::Lock::default(), row.lock())?;
        self.adopt_key(tx, bucket, row)?;
        let found = ObjectEntry::read(tx, bucket, key)?;
        let is_covered = found.version() > Some(row.version);
        if let Some(latest) = found.row.filter(|_| !is_covered) {
            self.count_object(tx, bucket, Some(latest.size), None)?;
            tx.delete(t::OBJECTS, found.table_key.clone());
            self.add_older(tx, bucket, key, &wire::ObjectRow { replaced_ms: row.modified_ms, ..latest })?;
        }
        let has_older = self.bucket_rows().get(&bucket).is_some_and(|row| row.older_versions > 0);
        let newest = if has_older && !is_covered { newest_older(&tx.view(), bucket, key)? } else { None };
        if row.is_marker || is_covered || newest.is_some_and(|newest| newest.version > row.version) {
            // Expiry counts the age of an older version from this time.
            let replaced_ms =
                if row.is_marker || row.replaced_ms != 0 { row.replaced_ms } else { tx.now.as_millis() };
            return self.add_older(tx, bucket, key, &wire::ObjectRow { replaced_ms, ..row.clone() });
        }
        tx.put(t::OBJECTS, found.table_key, &wire::ObjectRow { replaced_ms: 0, ..row.clone() });
        self.count_object(tx, bucket, None, Some(row.size))
    }

    /// Stores new tags, a new ACL or a new lock of a version, and remembers the earlier ones.
    pub(crate) fn change_version(
        &mut self,
        tx: &mut Tx<'_>,
        bucket: BucketId,
        key: &[u8],
        before: &wire::ObjectRow,
        after: &wire::ObjectRow,
    ) -> Result<()> {
        self.remember_change(tx, bucket, key, before, after)?;
        rewrite_version(tx, bucket, key, after)?;
        self.count_lock(tx, bucket, before.lock(), after.lock())
    }

    /// Deletes the object under a key, or one of its versions. Also returns the number of extents that went to the garbage.
    pub(crate) fn delete_version(
        &mut self,
        tx: &mut Tx<'_>,
        bucket: BucketId,
        key: &[u8],
        version: u64,
        bypass: bool,
    ) -> Result<(wire::DeleteObjectReply, usize)> {
        let versioning = self.versioning(bucket);
        let found = ObjectEntry::read(tx, bucket, key)?;
        let mut reply = wire::DeleteObjectReply { versioning: versioning.into(), ..Default::default() };
        tx.work += found.row.as_ref().map_or(0, work_of);
        let mut retired = 0;
        if version == 0 {
            reply.existed = found.row.is_some();
            if reply.existed {
                tx.delete(t::OBJECTS, found.table_key);
            }
            retired = self.make_room(tx, bucket, key, found.row)?;
            if versioning != Versioning::Never {
                reply.marker = tx.version.0;
                // A batch may name a key twice. Then the marker exists already.
                let of_batch = t::version_key(bucket, key, tx.version.0);
                if !reply.existed
                    && versioning == Versioning::Enabled
                    && tx.get(t::VERSIONS, &of_batch)?.is_some()
                {
                    return Ok((reply, retired));
                }
                let marker = wire::ObjectRow {
                    version: tx.version.0,
                    modified_ms: tx.now.as_millis(),
                    named: versioning == Versioning::Enabled,
                    is_marker: true,
                    author: tx.author,
                    ..Default::default()
                };
                self.add_older(tx, bucket, key, &marker)?;
            }
            return Ok((reply, retired));
        }
        let is_latest =
            |row: &wire::ObjectRow| if row.named { row.version == version } else { version == NULL_VERSION };
        match found.row {
            Some(latest) if is_latest(&latest) => {
                retired = self.retire(tx, bucket, key, &self.release(&latest, bypass)?)?;
                self.count_object(tx, bucket, Some(latest.size), None)?;
                tx.delete(t::OBJECTS, found.table_key);
                reply.existed = true;
                self.promote(tx, bucket, key, latest.version)?;
            }
            latest => {
                let older = older_version(&tx.view(), bucket, key, version)?;
                let removed = older.as_ref().map_or(0, |older| older.version);
                if let Some(older) = older {
                    tx.work += work_of(&older);
                    reply.existed = true;
                    reply.marker = if older.is_marker { older.version } else { 0 };
                    retired = self.drop_older(tx, bucket, key, &self.release(&older, bypass)?)?;
                    let place = t::version_key(bucket, key, older.version);
                    tx.note_gap(t::VERSIONS, &t::versions_of(bucket, key).from(&place))?;
                }
                if latest.is_none() {
                    self.promote(tx, bucket, key, removed)?;
                }
            }
        }
        Ok((reply, retired))
    }

    /// Sets the tags of a version.
    pub(crate) fn set_object_tags(&mut self, tx: &mut Tx<'_>, set: wire::SetObjectTags) -> Result<Outcome> {
        let key = ObjectKey::parse(set.key)?;
        let tags = set.tags.unwrap_or_default().tags;
        rules::check_tags(&tags, TAGS_MAX)?;
        let bucket = BucketId(self.bucket(&set.tenant, &set.bucket)?.id);
        let found = find_version(&tx.view(), bucket, key.as_bytes(), set.version)?;
        let found = found.filter(|row| !row.is_marker);
        let before = found.ok_or_else(|| no_such_object(&set.bucket, &key))?;
        let mut row = before.clone();
        row.s3.get_or_insert_default().tags = tags;
        self.change_version(tx, bucket, key.as_bytes(), &before, &row)?;
        Ok(Outcome::Done(true))
    }

    /// Sets the ACL of a version.
    pub(crate) fn set_object_access(
        &mut self,
        tx: &mut Tx<'_>,
        set: wire::SetObjectAccess,
    ) -> Result<Outcome> {
        let key = ObjectKey::parse(set.key)?;
        let bucket = self.bucket(&set.tenant, &set.bucket)?;
        let id = BucketId(bucket.id);
        let found = find_version(&tx.view(), id, key.as_bytes(), set.version)?.filter(|row| !row.is_marker);
        let before = found.ok_or_else(|| no_such_object(&set.bucket, &key))?;
        let row = with_access(&before, set.is_public);
        self.check_new_acl(tx, bucket, row.s3.as_ref())?;
        self.change_version(tx, id, key.as_bytes(), &before, &row)?;
        Ok(Outcome::Done(true))
    }

    /// Moves the latest version to `versions` or deletes it, depending on the bucket's versioning. Returns the number of extents
    /// that went to the garbage.
    fn make_room(
        &mut self,
        tx: &mut Tx<'_>,
        bucket: BucketId,
        key: &[u8],
        latest: Option<wire::ObjectRow>,
    ) -> Result<usize> {
        let versioning = self.versioning(bucket);
        let mut retired = 0;
        if let Some(latest) = latest {
            self.count_object(tx, bucket, Some(latest.size), None)?;
            if is_kept(versioning, &latest) {
                tx.tally.lose(bucket, &latest, tx.author);
                let older = wire::ObjectRow { replaced_ms: tx.now.as_millis(), ..latest };
                self.add_older(tx, bucket, key, &older)?;
            } else {
                retired = self.retire(tx, bucket, key, &self.release_unlocked(&latest)?)?;
            }
        }
        if versioning == Versioning::Suspended
            && let Some(null) = older_version(&tx.view(), bucket, key, NULL_VERSION)?
        {
            retired += self.drop_older(tx, bucket, key, &self.release_unlocked(&null)?)?;
        }
        Ok(retired)
    }

    /// Restores the invariant after a deletion: the newest remaining version moves to `objects`, unless it is a marker.
    fn promote(&mut self, tx: &mut Tx<'_>, bucket: BucketId, key: &[u8], removed: u64) -> Result<()> {
        if self.bucket_rows().get(&bucket).is_some_and(|row| row.older_versions == 0) {
            return Ok(());
        }
        let Some(row) = newest_older(&tx.view(), bucket, key)? else { return Ok(()) };
        let decided_ms = self.decided_again_ms(tx);
        if row.is_marker {
            if row.version < removed && decided_ms != 0 {
                rewrite_version(tx, bucket, key, &wire::ObjectRow { decided_ms, ..row })?;
            }
            return Ok(());
        }
        self.forget_older(tx, bucket, key, &row)?;
        self.count_object(tx, bucket, None, Some(row.size))?;
        let latest = wire::ObjectRow { replaced_ms: 0, decided_ms, ..row };
        tx.put(t::OBJECTS, t::object_key(bucket, key), &latest);
        Ok(())
    }

    fn add_older(
        &mut self,
        tx: &mut Tx<'_>,
        bucket: BucketId,
        key: &[u8],
        row: &wire::ObjectRow,
    ) -> Result<()> {
        if !row.named {
            tx.put_bytes(t::NULLS, t::object_key(bucket, key), t::bytes_value(row.version));
        }
        tx.put(t::VERSIONS, t::version_key(bucket, key, row.version), row);
        self.count_older(tx, bucket, |versions, bytes| {
            (versions.saturating_add(1), bytes.saturating_add(row.size))
        })
    }

    pub(crate) fn drop_older(
        &mut self,
        tx: &mut Tx<'_>,
        bucket: BucketId,
        key: &[u8],
        released: &Released<'_>,
    ) -> Result<usize> {
        self.forget_older(tx, bucket, key, released.row())?;
        let known = tx.tally.losses.len();
        let retired = self.retire(tx, bucket, key, released)?;
        tx.tally.set_way(known, Way::DeletedOlder);
        Ok(retired)
    }

    pub(crate) fn forget_older(
        &mut self,
        tx: &mut Tx<'_>,
        bucket: BucketId,
        key: &[u8],
        row: &wire::ObjectRow,
    ) -> Result<()> {
        if !row.named {
            tx.delete(t::NULLS, t::object_key(bucket, key));
        }
        tx.delete(t::VERSIONS, t::version_key(bucket, key, row.version));
        tx.work += work_of(row);
        self.count_older(tx, bucket, |versions, bytes| {
            (versions.saturating_sub(1), bytes.saturating_sub(row.size))
        })
    }

    fn count_older(
        &mut self,
        tx: &mut Tx<'_>,
        bucket: BucketId,
        change: impl Fn(u64, u64) -> (u64, u64),
    ) -> Result<()> {
        self.change_bucket(tx, bucket, |row| {
            (row.older_versions, row.older_bytes) = change(row.older_versions, row.older_bytes);
        })?;
        Ok(())
    }

    /// The usage of those versions that a new version under the key replaces for good.
    pub(crate) fn replaced(
        &self,
        kv: &dyn KvRead,
        bucket: BucketId,
        key: &[u8],
        latest: Option<&wire::ObjectRow>,
    ) -> Result<Usage, StorageError> {
        let versioning = self.versioning(bucket);
        let null = match versioning {
            wire::Versioning::Suspended => older_version(kv, bucket, key, NULL_VERSION)?,
            wire::Versioning::Never | wire::Versioning::Enabled => None,
        };
        let gone = latest.filter(|latest| !is_kept(versioning, latest)).into_iter().chain(null.as_ref());
        Ok(gone.fold(Usage::default(), |sum, row| sum.plus(Usage::object(row.size))))
    }
}

/// Stores a version whose tags or lock have changed. Nothing else of a version can change.
pub(crate) fn rewrite_version(
    tx: &mut Tx<'_>,
    bucket: BucketId,
    key: &[u8],
    row: &wire::ObjectRow,
) -> Result<(), StorageError> {
    let latest = ObjectEntry::read(tx, bucket, key)?;
    if latest.version() == Some(row.version) {
        tx.put(t::OBJECTS, latest.table_key, row);
    } else {
        tx.put(t::VERSIONS, t::version_key(bucket, key, row.version), row);
    }
    Ok(())
}

/// Whether the latest version is kept when another one replaces it.
pub(crate) fn is_kept(versioning: Versioning, latest: &wire::ObjectRow) -> bool {
    match versioning {
        Versioning::Never => false,
        Versioning::Enabled => true,
        Versioning::Suspended => latest.named,
    }
}

/// An older version or a marker.
pub(crate) fn older_version(
    kv: &dyn KvRead,
    bucket: BucketId,
    key: &[u8],
    version: u64,
) -> Result<Option<wire::ObjectRow>, StorageError> {
    let is_null = version == NULL_VERSION;
    let version = if is_null {
        match kv.get(t::NULLS, &t::object_key(bucket, key))? {
            Some(value) => t::bytes_of(&value)?,
            None => return Ok(None),
        }
    } else {
        version
    };
    let found: Option<wire::ObjectRow> = row(kv, t::VERSIONS, &t::version_key(bucket, key, version))?;
    Ok(found.filter(|row| row.named != is_null))
}

/// The newest version that is not the latest object.
pub(crate) fn newest_older(
    kv: &dyn KvRead,
    bucket: BucketId,
    key: &[u8],
) -> Result<Option<wire::ObjectRow>, StorageError> {
    let newest = kv.scan(t::VERSIONS, &t::versions_of(bucket, key), Order::Ascending, 1)?.pop();
    newest.map(|(_, value)| decode(t::VERSIONS, value)).transpose()
}

/// The newest version of a key, which may be a marker.
pub(crate) fn newest_version(
    kv: &dyn KvRead,
    bucket: BucketId,
    key: &[u8],
) -> Result<Option<wire::ObjectRow>, StorageError> {
    match row(kv, t::OBJECTS, &t::object_key(bucket, key))? {
        Some(latest) => Ok(Some(latest)),
        None => newest_older(kv, bucket, key),
    }
}

/// The version or marker that directly follows this number.
pub(crate) fn next_newer(
    kv: &dyn KvRead,
    bucket: BucketId,
    key: &[u8],
    version: u64,
) -> Result<Option<wire::ObjectRow>, StorageError> {
    let end = Some(t::version_key(bucket, key, version).to_vec());
    let newer = KeyRange { end, ..t::versions_of(bucket, key) };
    if let Some((_, value)) = kv.scan(t::VERSIONS, &newer, Order::Descending, 1)?.pop() {
        return decode(t::VERSIONS, value).map(Some);
    }
    let latest: Option<wire::ObjectRow> = row(kv, t::OBJECTS, &t::object_key(bucket, key))?;
    Ok(latest.filter(|latest| latest.version > version))
}

/// The version or marker with this number, whether it has a name or not.
pub(crate) fn numbered_version(
    kv: &dyn KvRead,
    bucket: BucketId,
    key: &[u8],
    version: u64,
) -> Result<Option<wire::ObjectRow>, StorageError> {
    match row::<wire::ObjectRow>(kv, t::OBJECTS, &t::object_key(bucket, key))? {
        Some(latest) if latest.version == version => Ok(Some(latest)),
        _ => row(kv, t::VERSIONS, &t::version_key(bucket, key, version)),
    }
}

/// The row with another lock, and with other tags if they are given.
pub(crate) fn with(
    row: &wire::ObjectRow,
    tags: Option<std::collections::BTreeMap<String, String>>,
    lock: Option<wire::Lock>,
) -> wire::ObjectRow {
    let facts = row.s3.clone().unwrap_or_default();
    let facts = wire::S3Facts { tags: tags.unwrap_or_else(|| facts.tags.clone()), lock, ..facts };
    wire::ObjectRow { s3: Some(facts).filter(|facts| *facts != wire::S3Facts::default()), ..row.clone() }
}

/// The row with the ACL `public-read` or `private`.
pub(crate) fn with_access(row: &wire::ObjectRow, is_public: bool) -> wire::ObjectRow {
    let mut row = row.clone();
    if is_public || row.s3.is_some() {
        row.s3.get_or_insert_default().is_public = is_public;
    }
    row
}

/// The latest object, or the version or marker with this number or without a name.
pub(crate) fn find_version(
    kv: &dyn KvRead,
    bucket: BucketId,
    key: &[u8],
    version: u64,
) -> Result<Option<wire::ObjectRow>, StorageError> {
    let latest: Option<wire::ObjectRow> = row(kv, t::OBJECTS, &t::object_key(bucket, key))?;
    let is_asked = |row: &wire::ObjectRow| match version {
        0 => true,
        NULL_VERSION => !row.named,
        version => row.named && row.version == version,
    };
    if let Some(latest) = latest.filter(is_asked) {
        return Ok(Some(latest));
    }
    if version == 0 {
        return Ok(None);
    }
    older_version(kv, bucket, key, version)
}

/// All versions and markers of a bucket, by key, the newest first.
pub(crate) struct Versions<'a> {
    bucket: BucketId,
    latest: Cursor<'a>,
    older: Cursor<'a>,
    /// Rows that are read at once.
    chunk: usize,
}

impl<'a> Versions<'a> {
    /// The versions of the keys that begin with `prefix`.
    pub(crate) fn new(kv: &'a dyn KvRead, bucket: BucketId, prefix: &[u8], chunk: usize) -> Self {
        let range = || KeyRange::prefix(&t::object_key(bucket, prefix));
        let cursor = |table| Cursor { kv, table, range: range(), rows: Vec::new().into_iter() };
        Self { bucket, latest: cursor(t::OBJECTS), older: cursor(t::VERSIONS), chunk }
    }

    /// Continues behind a version. 0 stands for all versions of the key.
    pub(crate) fn go_behind(&mut self, key: &[u8], version: u64) {
        let behind = |range: &mut KeyRange, key: &[u8]| *range = std::mem::take(range).after(key);
        behind(&mut self.latest.range, &t::object_key(self.bucket, key));
        behind(&mut self.older.range, &t::version_key(self.bucket, key, version));
    }

    /// Continues behind the last version of a page. If the versions of that page were deleted since, an older version has become
    /// the latest, and comes next.
    pub(crate) fn go_behind_page(&mut self, key: &[u8], version: u64) -> Result<(), StorageError> {
        let (range, table_key) = (self.latest.range.clone(), t::object_key(self.bucket, key));
        self.go_behind(key, version);
        let latest: Option<wire::ObjectRow> = row(self.latest.kv, t::OBJECTS, &table_key)?;
        if latest.is_some_and(|latest| latest.version < version) {
            self.latest.range = range.from(&table_key);
        }
        Ok(())
    }

    /// Skips the keys that begin with `prefix`.
    pub(crate) fn skip(&mut self, prefix: &[u8]) {
        self.latest.skip(&t::object_key(self.bucket, prefix));
        self.older.skip(&t::object_key(self.bucket, prefix));
    }

    /// The key of the next version, and whether it is the latest object.
    pub(crate) fn peek(&mut self) -> Result<Option<(Bytes, bool)>, StorageError> {
        let latest = self.latest.peek(self.chunk)?.map(|(key, _)| t::object_of(key)).transpose()?;
        let older = self.older.peek(self.chunk)?.map(|(key, _)| t::versioned_object_of(key)).transpose()?;
        Ok(match (latest, older) {
            (Some(latest), Some(older)) if older < latest => Some((older, false)),
            (Some(latest), _) => Some((latest, true)),
            (None, older) => older.map(|older| (older, false)),
        })
    }

    /// The version that [`peek`](Self::peek) has announced.
    pub(crate) fn next(&mut self, is_latest: bool) -> Result<Option<wire::ObjectRow>, StorageError> {
        let cursor = if is_latest { &mut self.latest } else { &mut self.older };
        cursor.next(self.chunk)?.map(|(_, value)| decode(t::VERSIONS, value)).transpose()
    }
}
