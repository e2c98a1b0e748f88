//! Multipart uploads.
//!
//! A part is written like an object, and is listed in the table `parts` until the upload is completed. Then one row names the
//! extents of all parts, and no byte moves. Uploads are kept for a week. After that, open uploads are aborted, and completed ones
//! are forgotten.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use env::{KeyRange, KvRead, Order, StorageError};
use proto::checksum::Joined;
use proto::limits::{COMPLETED_MS, LIST_PAGE_MAX, OBJECT_BYTES_MAX, PARTS_EXTENTS_MAX, PARTS_MAX, UPLOAD_MS};
use proto::prost::Message;
use proto::{BucketId, CommandId, ErrorCode, Level, ObjectKey, Timestamp, wire};
use wire::outcome::Outcome;

use crate::db::error::{Error, Result, invalid, refuse};
use crate::db::pages::{Cursor, PAGE_BYTES, page_limit};
use crate::db::parse::{check_precondition, command_id};
use crate::db::tables as t;
use crate::db::tx::{Tx, decode, for_each_row, row};
use crate::globals::bounds::ROW_BYTES_PER_EXTENT;
use crate::tenants::quota::Usage;
use crate::versions::commit::{check_attributes, check_content};
use crate::versions::{ObjectEntry, VersionLayer, rechecks, s3_metadata};

/// Uploads that one command aborts.
const EXPIRED_PER_TICK: usize = 16;
/// Parts of one upload that a command drops, from level 4 on.
pub(crate) const PARTS_PER_COMMAND: usize = 1_024;
/// S3 allows a smaller part only at the end of an upload. Its bytes do not pay for its row, so it counts for quotas on objects.
const SMALL_PART_BYTES: u64 = 5 << 20;
/// This many bytes in the S3 metadata of a part count as an extent of its upload. Gateways send far fewer.
const FACTS_BYTES_PER_EXTENT: usize = 1 << 10;

/// Value of a row in `open_uploads` that listings skip.
pub(crate) const HIDDEN: &[u8] = b"h";

/// Uploads that one command aborts. Each may have thousands of parts.
const UPLOADS_PER_COMMAND: usize = 16;

/// The upload that a request names.
struct UploadRequest<'a> {
    tenant: &'a str,
    bucket: &'a str,
    key: &'a Bytes,
    upload: &'a [u8],
}

macro_rules! asked {
    ($request:expr) => {
        UploadRequest {
            tenant: &$request.tenant,
            bucket: &$request.bucket,
            key: &$request.key,
            upload: &$request.upload,
        }
    };
}

/// The share of one part in the counts of its upload.
#[derive(Default)]
pub(crate) struct PartCounts {
    pub(crate) objects: u64,
    pub(crate) extents: u64,
}

impl PartCounts {
    pub(crate) fn of(part: &wire::PartRow) -> Self {
        Self::new(part.size, part.extents.len(), part.s3.as_ref())
    }

    fn new(size: u64, extents: usize, facts: Option<&wire::S3Facts>) -> Self {
        let extents = extents + facts.map_or(0, Message::encoded_len) / FACTS_BYTES_PER_EXTENT;
        Self { objects: (size < SMALL_PART_BYTES).into(), extents: extents as u64 }
    }
}

impl VersionLayer {
    /// Whether there are uploads to abort or to forget at `now`.
    pub fn has_expired_uploads(&self, now: Timestamp) -> bool {
        !self.is_salvaging()
            && self
                .oldest_upload
                .is_some_and(|oldest| is_old(oldest, now.max(self.cluster_time()), UPLOAD_MS))
    }

    pub(crate) fn create_upload(&mut self, tx: &mut Tx<'_>, create: wire::CreateUpload) -> Result<Outcome> {
        let key = ObjectKey::parse(create.key)?;
        check_attributes(&create.content_type, &create.user_metadata)?;
        create.s3.as_ref().map_or(Ok(()), s3_metadata::check)?;
        let bucket = self.bucket(&create.tenant, &create.bucket)?;
        self.check_new_lock(bucket, create.s3.as_ref())?;
        self.check_new_acl(tx, bucket, create.s3.as_ref())?;
        rechecks::check_plain_bucket(tx, self.level(), bucket, create.s3.as_ref())?;
        self.check_encryption(&create.tenant, create.s3.as_ref())?;
        let bucket = bucket.id;
        let id = command_id(&create.command_id)?;
        // An id can come again after operators have set cluster time back. Below level 4, the new upload replaces the old one,
        // unless that is open under another name.
        if let Some(old) = tx.row::<wire::UploadRow>(t::UPLOADS, &t::command_key(id))?
            && (self.has_bounds()
                || old.completed.is_none() && (old.bucket, &old.key) != (bucket, key.as_bytes()))
        {
            return Err(invalid("another upload has this id: make a new id for each command"));
        }
        if self.has_bounds() {
            self.check_upload_quota(BucketId(bucket))?;
            self.change_bucket(tx, BucketId(bucket), |row| row.upload_objects += 1)?;
        }
        let row = wire::UploadRow {
            bucket,
            key: key.as_bytes().clone(),
            content_type: create.content_type,
            user_metadata: create.user_metadata,
            s3: rechecks::stored(create.s3),
            completed: None,
            is_hidden: create.is_hidden,
            quota_objects: self.has_bounds().into(),
            extents: 0,
            is_aborted: false,
            author: tx.author,
            payer: tx.payer,
        };
        tx.put(t::UPLOADS, t::command_key(id), &row);
        let hidden = if create.is_hidden { HIDDEN } else { b"" };
        let open = t::open_upload_key(bucket, key.as_bytes(), id);
        tx.put_bytes(t::OPEN_UPLOADS, open, Bytes::from_static(hidden));
        self.oldest_upload = Some(self.oldest_upload.map_or(id, |oldest| oldest.min(id)));
        Ok(Outcome::Done(true))
    }

    /// Commits a part, and replaces an earlier one of the same number.
    pub(crate) fn commit_part(
        &mut self,
        tx: &mut Tx<'_>,
        commit: &wire::CommitObject,
        part: &wire::PartOf,
    ) -> Result<Outcome> {
        if !(1..=PARTS_MAX).contains(&part.number) {
            return Err(invalid(format!("part {}: parts are numbered from 1 to {PARTS_MAX}", part.number)));
        }
        check_content(commit)?;
        if !commit.inline.is_empty() || commit.precondition.is_some() {
            return Err(invalid("a part has extents, and no bytes of its own and no precondition"));
        }
        commit.s3.as_ref().map_or(Ok(()), s3_metadata::check)?;
        let asked = UploadRequest {
            tenant: &commit.tenant,
            bucket: &commit.bucket,
            key: &commit.key,
            upload: &part.upload,
        };
        let (id, upload) = self.open_upload(&tx.view(), &asked)?;
        self.check_encryption(&commit.tenant, upload.s3.as_ref())?;
        let profile = self.profiles_of(self.bucket(&commit.tenant, &commit.bucket)?);
        let (extents, tolerance) = self.check_extents(tx, commit, profile)?;
        let key = ObjectKey::parse(upload.key.clone())?;
        let (bucket, part_key) = (BucketId(upload.bucket), t::part_key(id, part.number));
        let before = tx.row::<wire::PartRow>(t::PARTS, &part_key)?;
        self.check_quota_on_credit(bucket, Usage::part(commit.size), || {
            let goes = Usage::part(before.as_ref().map_or(0, |part| part.size));
            if !upload.is_hidden || self.level() < Level::LONG_PUTS {
                return Ok((goes, 0));
            }
            // A put that fits a quota in one commit fits it in parts, too.
            let latest = ObjectEntry::read(tx, bucket, &upload.key)?.row;
            Ok((goes, self.replaced(&tx.view(), bucket, &upload.key, latest.as_ref())?.bytes))
        })?;
        self.count_part(tx, id, upload, before.as_ref(), commit)?;
        let before = before.unwrap_or_default();
        self.retire_extents(tx, &before.extents)?;
        self.change_bucket(tx, bucket, |row| {
            row.upload_bytes = row.upload_bytes.saturating_sub(before.size).saturating_add(commit.size);
        })?;
        let extents = self.add_extents(tx, bucket, key.as_bytes(), &extents)?;
        let row = wire::PartRow {
            size: commit.size,
            crc32c: commit.crc32c,
            modified_ms: tx.now.as_millis(),
            s3: rechecks::stored(commit.s3.clone()),
            extents,
            payer: tx.payer,
        };
        tx.put(t::PARTS, part_key, &row);
        let reply = wire::CommitObjectReply {
            version: tx.version.0,
            modified_ms: row.modified_ms,
            ..Default::default()
        };
        Ok(self.committed(reply, tolerance))
    }

    /// Counts a part in its upload, or refuses it. An upload that began below level 4 has no counts.
    fn count_part(
        &mut self,
        tx: &mut Tx<'_>,
        id: CommandId,
        mut upload: wire::UploadRow,
        before: Option<&wire::PartRow>,
        commit: &wire::CommitObject,
    ) -> Result<()> {
        if upload.quota_objects == 0 {
            return Ok(());
        }
        let bucket = BucketId(upload.bucket);
        let old = before.map(PartCounts::of).unwrap_or_default();
        let new =
            PartCounts::new(commit.size, commit.extents.len(), rechecks::stored(commit.s3.clone()).as_ref());
        upload.extents = (upload.extents + new.extents).saturating_sub(old.extents);
        if upload.extents > PARTS_EXTENTS_MAX as u64 {
            return Err(invalid(format!(
                "the parts of an upload may have {PARTS_EXTENTS_MAX} extents together: make the extents larger"
            )));
        }
        // Each upload has room for its last part.
        if new.objects > old.objects && upload.quota_objects > 1 {
            self.check_upload_quota(bucket)?;
        }
        let changed = |objects: u64| (objects + new.objects).saturating_sub(old.objects);
        upload.quota_objects = changed(upload.quota_objects);
        tx.put(t::UPLOADS, t::command_key(id), &upload);
        Ok(self.change_bucket(tx, bucket, |row| row.upload_objects = changed(row.upload_objects))?)
    }

    pub(crate) fn complete_upload(
        &mut self,
        tx: &mut Tx<'_>,
        complete: wire::CompleteUpload,
    ) -> Result<Outcome> {
        let (id, upload) = find(self, &tx.view(), &asked!(complete))?;
        if upload.is_aborted {
            return Err(missing(id));
        }
        if let Some(completed) = upload.completed {
            let modified_ms = completed.object.as_ref().map_or(0, |object| object.modified_ms);
            if tx.now.since(Timestamp::from_millis(modified_ms)) > Duration::from_millis(COMPLETED_MS) {
                return Err(missing(id));
            }
            tx.needs_no_stored_reply = true;
            return Ok(Outcome::CompleteUpload(completed));
        }
        let bucket = BucketId(upload.bucket);
        self.check_encryption(&complete.tenant, upload.s3.as_ref())?;
        // A restore may have switched object lock off since the upload began.
        let lock = upload.s3.as_ref().and_then(|facts| facts.lock).unwrap_or_default();
        if lock != wire::Lock::default() && self.bucket(&complete.tenant, &complete.bucket)?.lock.is_none() {
            let sentence =
                "the upload asks for a lock, and its bucket has no object lock any more: begin it again";
            return Err(refuse(ErrorCode::WrongBucketState, sentence));
        }
        let found = ObjectEntry::read(tx, bucket, &upload.key)?;
        check_precondition(complete.precondition.as_ref(), found.version())?;
        let mut parts = parts_of(tx, id, usize::MAX)?;
        let mut made = complete.s3.clone().unwrap_or_default();
        if self.level() >= Level::RECHECKS {
            made = rechecked(&upload, &parts, &complete.parts, made)?;
        }
        let facts = with_parts(upload.s3.clone().unwrap_or_default(), made);
        s3_metadata::check(&facts)?;
        let held = bytes_of_parts(&parts);
        let named = take_named(&mut parts, &complete.parts)?;
        self.check_quota(bucket, Usage::object(named.size), || {
            Ok(self.replaced(&tx.view(), bucket, &upload.key, found.row.as_ref())?.plus(Usage::part(held)))
        })?;

        self.close_upload(tx, id, &upload, held)?;
        for number in parts.keys().copied().chain(complete.parts.iter().map(|part| part.number)) {
            tx.delete(t::PARTS, t::part_key(id, number));
        }
        for part in parts.values() {
            self.retire_extents(tx, &part.extents)?;
        }
        let mut row = wire::ObjectRow {
            version: tx.version.0,
            size: named.size,
            crc32c: named.crc32c,
            modified_ms: tx.now.as_millis(),
            content_type: upload.content_type.clone(),
            user_metadata: upload.user_metadata.clone(),
            s3: Some(facts.clone()),
            ..Default::default()
        };
        self.list_extents(tx, &mut row, named.extents);
        let object = self.place(tx, bucket, &upload.key, found, row)?;
        let completed = wire::CompleteUploadReply { object: Some(object), s3: Some(facts) };
        let kept = wire::UploadRow {
            completed: Some(completed.clone()),
            s3: None,
            user_metadata: BTreeMap::new(),
            quota_objects: 0,
            extents: 0,
            payer: tx.payer,
            ..upload
        };
        tx.put(t::UPLOADS, t::command_key(id), &kept);
        Ok(Outcome::CompleteUpload(completed))
    }

    pub(crate) fn abort_upload(&mut self, tx: &mut Tx<'_>, abort: wire::AbortUpload) -> Result<Outcome> {
        let (id, upload) = find(self, &tx.view(), &asked!(abort))?;
        if upload.completed.is_some() {
            return Err(missing(id));
        }
        self.drop_upload(tx, id, &upload).map(Outcome::Done)
    }

    /// Aborts open uploads that are a week old, and removes the rows of completed ones.
    pub(crate) fn expire_uploads(&mut self, tx: &mut Tx<'_>) -> Result<()> {
        let is_held = self.has_ledgers() && self.is_salvaging();
        let Some(oldest) = self.oldest_upload.filter(|oldest| !is_held && is_old(*oldest, tx.now, UPLOAD_MS))
        else {
            return Ok(());
        };
        let range = t::whole_table().from(&t::command_key(oldest));
        let rows = tx.scan(t::UPLOADS, &range, EXPIRED_PER_TICK + 1)?;
        self.oldest_upload = None;
        for (place, (key, value)) in rows.into_iter().enumerate() {
            let id = t::command_of(&key)?;
            let is_due = place < EXPIRED_PER_TICK && !self.is_spent(tx) && is_old(id, tx.now, UPLOAD_MS);
            if !is_due || !self.drop_upload(tx, id, &decode(t::UPLOADS, value)?)? {
                self.oldest_upload = Some(id);
                break;
            }
        }
        Ok(())
    }

    /// Drops an upload, or the first parts of a long one. Returns whether the upload is gone.
    pub(crate) fn drop_upload(
        &mut self,
        tx: &mut Tx<'_>,
        id: CommandId,
        upload: &wire::UploadRow,
    ) -> Result<bool> {
        let limit = if self.has_bounds() { PARTS_PER_COMMAND } else { usize::MAX };
        let parts = parts_of(tx, id, limit)?;
        for (number, part) in &parts {
            tx.work += 1 + part.encoded_len() / ROW_BYTES_PER_EXTENT;
            self.retire_extents(tx, &part.extents)?;
            tx.delete(t::PARTS, t::part_key(id, *number));
        }
        if parts.len() == limit {
            return self.shorten_upload(tx, id, upload, &parts).map(|()| false);
        }
        if upload.completed.is_none() {
            self.close_upload(tx, id, upload, bytes_of_parts(&parts))?;
        }
        tx.delete(t::UPLOADS, t::command_key(id));
        Ok(true)
    }

    /// Takes dropped parts out of the counters of their upload and its bucket.
    fn shorten_upload(
        &mut self,
        tx: &mut Tx<'_>,
        id: CommandId,
        upload: &wire::UploadRow,
        parts: &BTreeMap<u32, wire::PartRow>,
    ) -> Result<()> {
        let mut rest = wire::UploadRow { is_aborted: true, ..upload.clone() };
        for part in parts.values().map(PartCounts::of) {
            rest.quota_objects = rest.quota_objects.saturating_sub(part.objects);
            rest.extents = rest.extents.saturating_sub(part.extents);
        }
        tx.put(t::UPLOADS, t::command_key(id), &rest);
        Ok(self.change_bucket(tx, BucketId(upload.bucket), |row| {
            row.upload_bytes = row.upload_bytes.saturating_sub(bytes_of_parts(parts));
            row.upload_objects = row.upload_objects.saturating_sub(upload.quota_objects - rest.quota_objects);
        })?)
    }

    /// Takes an upload whose parts have `bytes` out of the list and the counters of its bucket.
    fn close_upload(
        &mut self,
        tx: &mut Tx<'_>,
        id: CommandId,
        upload: &wire::UploadRow,
        bytes: u64,
    ) -> Result<()> {
        if bytes > 0 || upload.quota_objects > 0 {
            self.change_bucket(tx, BucketId(upload.bucket), |row| {
                row.upload_bytes = row.upload_bytes.saturating_sub(bytes);
                row.upload_objects = row.upload_objects.saturating_sub(upload.quota_objects);
            })?;
        }
        let place = t::open_upload_key(upload.bucket, &upload.key, id);
        tx.delete(t::OPEN_UPLOADS, place.clone());
        Ok(tx.note_gap(t::OPEN_UPLOADS, &t::rows_of(upload.bucket).from(&place))?)
    }

    fn open_upload(
        &self,
        kv: &dyn KvRead,
        asked: &UploadRequest<'_>,
    ) -> Result<(CommandId, wire::UploadRow)> {
        let (id, upload) = find(self, kv, asked)?;
        if upload.completed.is_some() || upload.is_aborted { Err(missing(id)) } else { Ok((id, upload)) }
    }

    pub(crate) fn clear_uploads(&mut self, tx: &mut Tx<'_>, bucket: BucketId) -> Result<usize> {
        let rows = tx.scan(t::OPEN_UPLOADS, &t::rows_of(bucket.0), UPLOADS_PER_COMMAND)?;
        for (key, _) in &rows {
            if self.is_spent(tx) {
                break;
            }
            let (_, id) = t::open_upload_of(key)?;
            let row: Option<wire::UploadRow> = tx.row(t::UPLOADS, &t::command_key(id))?;
            if self.drop_upload(tx, id, &row.unwrap_or_default())? {
                tx.delete(t::OPEN_UPLOADS, key.clone());
            }
        }
        Ok(rows.len())
    }
}

fn is_old(id: CommandId, now: Timestamp, ms: u64) -> bool {
    id.made().after(Duration::from_millis(ms)) < now
}

fn missing(id: CommandId) -> Error {
    refuse(
        ErrorCode::NoSuchUpload,
        format!("there is no upload {id}: it was completed, aborted, or given up"),
    )
}

fn find(
    state: &VersionLayer,
    kv: &dyn KvRead,
    asked: &UploadRequest<'_>,
) -> Result<(CommandId, wire::UploadRow)> {
    let bucket = state.bucket(asked.tenant, asked.bucket)?.id;
    let id = command_id(asked.upload)?;
    let found: Option<wire::UploadRow> = row(kv, t::UPLOADS, &t::command_key(id))?;
    let found = found.filter(|upload| upload.bucket == bucket && upload.key == *asked.key);
    found.map(|upload| (id, upload)).ok_or_else(|| missing(id))
}

fn parts_of(tx: &Tx<'_>, id: CommandId, limit: usize) -> Result<BTreeMap<u32, wire::PartRow>, StorageError> {
    by_number(tx.scan(t::PARTS, &t::rows_of_id(&id.to_bytes()), limit)?)
}

fn by_number(rows: Vec<env::Row>) -> Result<BTreeMap<u32, wire::PartRow>, StorageError> {
    rows.into_iter().map(|(key, value)| Ok((t::part_of(&key)?.1, decode(t::PARTS, value)?))).collect()
}

fn bytes_of_parts(parts: &BTreeMap<u32, wire::PartRow>) -> u64 {
    parts.values().fold(0, |sum, part| sum.saturating_add(part.size))
}

/// Size, checksum and extents of the completed object.
struct Named {
    size: u64,
    crc32c: u32,
    extents: Vec<wire::ExtentRef>,
}

/// Removes the named parts from `parts`, and combines them.
fn take_named(parts: &mut BTreeMap<u32, wire::PartRow>, asked: &[wire::NamedPart]) -> Result<Named> {
    let mut named = Named { size: 0, crc32c: 0, extents: Vec::new() };
    let narrow = |number: u64| u32::try_from(number & u64::from(u32::MAX)).unwrap_or_default();
    let mut crc32c = Joined::new(|before, part, length| {
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        crc32c::crc32c_combine(narrow(before), narrow(part), length).into()
    });
    let mut last = 0;
    for wire::NamedPart { number, md5 } in asked {
        if *number <= last {
            return Err(invalid(format!("part {number} is named behind part {last}: name them in order")));
        }
        last = *number;
        let part = parts.remove(number).filter(|part| has_md5(part, md5));
        let part = part.ok_or_else(|| {
            invalid(format!(
                "part {number} was not sent, or sent again since: name what its last answer said"
            ))
        })?;
        crc32c.add(part.crc32c.into(), part.size);
        named.size = named.size.saturating_add(part.size);
        named.extents.extend(part.extents);
    }
    let all = crc32c.crc().ok_or_else(|| invalid("an upload is completed with one part at least"))?;
    named.crc32c = narrow(all);
    if named.size > OBJECT_BYTES_MAX || named.extents.len() > PARTS_EXTENTS_MAX {
        return Err(invalid(format!(
            "the parts have {} bytes together; at most {OBJECT_BYTES_MAX} are allowed",
            named.size
        )));
    }
    Ok(named)
}

fn has_md5(part: &wire::PartRow, md5: &[u8]) -> bool {
    part.s3.as_ref().map_or(&[][..], |facts| &facts.md5) == md5
}

/// The S3 metadata of a completion, checked against the parts. A list that names a wrong part is left to [`take_named`].
fn rechecked(
    upload: &wire::UploadRow,
    parts: &BTreeMap<u32, wire::PartRow>,
    asked: &[wire::NamedPart],
    made: wire::S3Facts,
) -> Result<wire::S3Facts> {
    let named = asked.iter().map(|named| parts.get(&named.number).filter(|part| has_md5(part, &named.md5)));
    match named.collect::<Option<Vec<_>>>() {
        Some(named) if !named.is_empty() => rechecks::completed_facts(upload.s3.as_ref(), &named, made),
        _ => Ok(made),
    }
}

/// Checks a completion as `apply` does from level 3 on, and gives it the salts of its parts. A command that `apply` would answer
/// without looking at the parts stays as it is.
///
/// # Errors
///
/// `InvalidRequest` when the parts differ from the S3 metadata in the command, and the errors of the store.
pub fn correct(state: &VersionLayer, kv: &dyn KvRead, complete: &mut wire::CompleteUpload) -> Result<()> {
    let (id, upload) = match state.open_upload(kv, &asked!(complete)) {
        Err(Error::Refused(_)) => return Ok(()),
        found => found?,
    };
    if state.is_carried_out(kv, &complete.command_id)? {
        return Ok(());
    }
    let parts =
        by_number(kv.scan(t::PARTS, &t::rows_of_id(&id.to_bytes()), Order::Ascending, usize::MAX)?)?;
    let made = complete.s3.clone().unwrap_or_default();
    complete.s3 = Some(rechecked(&upload, &parts, &complete.parts, made)?);
    Ok(())
}

/// Attributes from the creation of the upload, with checksums from its parts.
fn with_parts(created: wire::S3Facts, made: wire::S3Facts) -> wire::S3Facts {
    wire::S3Facts {
        headers: created.headers,
        tags: created.tags,
        lock: created.lock,
        is_public: created.is_public,
        storage_class: created.storage_class,
        assumes_plain_bucket: false,
        ..made
    }
}

/// A page of the uploads of a bucket that are not completed.
///
/// # Errors
///
/// `NoSuchTenant`, `NoSuchBucket`; those of the store.
pub fn list_uploads(
    state: &VersionLayer,
    kv: &dyn KvRead,
    list: &wire::ListUploads,
) -> Result<wire::ListUploadsReply> {
    let bucket = state.bucket(&list.tenant, &list.bucket)?.id;
    let mut range = KeyRange::prefix(&t::object_key(BucketId(bucket), &list.prefix));
    if !list.after_key.is_empty() {
        let after =
            if list.after_upload.is_empty() { CommandId(u128::MAX) } else { command_id(&list.after_upload)? };
        range = range.after(&t::open_upload_key(bucket, &list.after_key, after));
    }
    let limit = page_limit(list.limit, LIST_PAGE_MAX);
    let mut cursor = Cursor { kv, table: t::OPEN_UPLOADS, range, rows: Vec::new().into_iter() };
    let mut rows = Vec::new();
    while rows.len() <= limit
        && let Some(row) = cursor.next(limit.saturating_add(1))?
    {
        if list.with_hidden || row.1 != HIDDEN {
            rows.push(row);
        }
    }
    let mut reply = wire::ListUploadsReply::default();
    let mut parts_read = 0;
    for (key, value) in &rows {
        if reply.uploads.len() == limit || parts_read >= PARTS_MAX {
            reply.more = true;
            break;
        }
        let (key, id) = t::open_upload_of(key)?;
        let details = if list.with_details { Some(details(kv, id, value == HIDDEN)?) } else { None };
        parts_read += details.map_or(0, |details| details.parts);
        reply.uploads.push(wire::Upload { id: id.to_wire(), key, details });
    }
    Ok(reply)
}

/// The kind of an open upload, and the sums over its parts.
pub(crate) fn details(
    kv: &dyn KvRead,
    id: CommandId,
    is_hidden: bool,
) -> Result<wire::UploadDetails, StorageError> {
    let mut details = wire::UploadDetails { changed_ms: id.made().as_millis(), ..Default::default() };
    let mut has_tags = false;
    for_each_row(kv, t::PARTS, t::rows_of_id(&id.to_bytes()), |_, value| {
        let part: wire::PartRow = decode(t::PARTS, value)?;
        details.parts += 1;
        details.bytes = details.bytes.saturating_add(part.size);
        details.changed_ms = details.changed_ms.max(part.modified_ms);
        has_tags |= part.s3.is_some();
        Ok(())
    })?;
    // Another process can continue an upload only by the tags of its parts, which a slow put does not write.
    details.set_kind(if !is_hidden {
        wire::UploadKind::Multipart
    } else if id.is_of_long_put() && details.parts > 0 && !has_tags {
        wire::UploadKind::SlowPut
    } else {
        wire::UploadKind::Resumable
    });
    Ok(details)
}

/// A page of the parts of an upload.
///
/// # Errors
///
/// `NoSuchUpload`, `NoSuchBucket`; those of the store.
pub fn list_parts(
    state: &VersionLayer,
    kv: &dyn KvRead,
    list: &wire::ListParts,
) -> Result<wire::ListPartsReply> {
    let (id, upload) = state.open_upload(kv, &asked!(list))?;
    let range = t::rows_of_id(&id.to_bytes()).after(&t::part_key(id, list.after));
    let limit = page_limit(list.limit, LIST_PAGE_MAX);
    let mut rows = kv.scan(t::PARTS, &range, Order::Ascending, limit.saturating_add(1))?;
    let mut bytes = upload.encoded_len();
    let fits = |(_, value): &&env::Row| {
        bytes += value.len();
        bytes <= PAGE_BYTES
    };
    let limit = rows.iter().take(limit).take_while(fits).count();
    let more = rows.len() > limit;
    rows.truncate(limit);
    let part = |(key, value): (Bytes, Bytes)| {
        let row: wire::PartRow = decode(t::PARTS, value)?;
        Ok(wire::Part {
            number: t::part_of(&key)?.1,
            size: row.size,
            modified_ms: row.modified_ms,
            s3: row.s3,
        })
    };
    let parts = rows.into_iter().map(part).collect::<Result<_, StorageError>>()?;
    Ok(wire::ListPartsReply { parts, more, s3: upload.s3 })
}
