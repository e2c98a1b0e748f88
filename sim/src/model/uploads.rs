//! Multipart uploads. The id of an upload is valid only with its own tenant, bucket and key.

use bytes::Bytes;
use proto::ErrorCode::*;
use proto::wire::{self, BucketRow, Quantity};

use super::keys::key_of;
use super::state::{Upload, Version};
use super::state::{part_of, salts_of};
use super::step::{Ruled, Step};
use super::{DAY_MS, State, made_ms};

impl State {
    pub(crate) fn open_uploads(&self, bucket: u32) -> impl Iterator<Item = (&Bytes, &Upload)> {
        self.uploads
            .iter()
            .filter(move |(_, upload)| upload.bucket == bucket && upload.completed_ms.is_none())
    }

    /// The number, the size and the MD5 of each part.
    pub(super) fn parts_of(&self, id: &Bytes) -> impl Iterator<Item = (u32, u64, &Bytes)> + use<'_> {
        self.parts
            .range((id.clone(), 0)..=(id.clone(), u32::MAX))
            .map(|(name, part)| (name.1, part.0, &part.1))
    }

    pub(super) fn bytes_of_parts(&self, id: &Bytes) -> u64 {
        self.parts_of(id).map(|(_, size, _)| size).sum()
    }

    pub(super) fn upload(&self, bucket: u32, key: &Bytes, id: &Bytes) -> Option<Upload> {
        self.uploads.get(id).filter(|upload| upload.bucket == bucket && upload.key == key).cloned()
    }

    fn remove_upload(&mut self, id: &Bytes) {
        self.uploads.remove(id);
        self.parts.retain(|name, _| name.0 != id);
    }
}

impl Step<'_> {
    pub(super) fn create_upload(&mut self, create: &wire::CreateUpload) -> Ruled {
        self.writes(&create.tenant);
        let bucket = self.bucket(&create.tenant, &create.bucket)?;
        self.check_attributes(&bucket, &create.s3);
        let is_known = self.state.level >= 4 && self.state.uploads.contains_key(&create.command_id);
        self.refuse_if(is_known, InvalidRequest, "another upload has this id");
        self.decide()?;
        let object = Version::new(0, &create.content_type, &create.s3);
        let upload = Upload {
            bucket: bucket.id,
            key: create.key.clone(),
            object,
            completed_ms: None,
            is_hidden: create.is_hidden,
            author: self.notes.author,
        };
        self.state.uploads.insert(create.command_id.clone(), upload);
        Ok(())
    }

    pub(super) fn put_part(
        &mut self,
        bucket: &BucketRow,
        put: &wire::CommitObject,
        part: &wire::PartOf,
    ) -> Ruled {
        self.check_open(bucket.id, &put.key, &part.upload);
        let mut credit = 0;
        if let Some(upload) = self.state.upload(bucket.id, &put.key, &part.upload) {
            self.check_encryption(bucket.id, upload.object.tenant_key);
            if upload.is_hidden && self.state.level >= 4 {
                credit = self.state.freed_by_put(bucket, &put.key).bytes;
            }
        }
        let name = (part.upload.clone(), part.number);
        let freed = self.state.parts.get(&name).map_or(0, |part| part.0);
        let bytes = |bytes| Quantity { versions: 0, bytes };
        let exceeds = self.state.exceeds_quota_by(bucket, bytes(put.size), bytes(freed), credit);
        self.refuse_if(exceeds, QuotaExceeded, "a quota has no room");
        self.decide()?;
        self.state.parts.insert(name, part_of(put.size, put.s3.clone()));
        Ok(())
    }

    pub(super) fn complete_upload(&mut self, complete: &wire::CompleteUpload) -> Ruled {
        let wire::CompleteUpload { tenant, key, upload: id, parts, .. } = complete;
        self.changes(tenant);
        let (bucket, now_ms) = (self.bucket(tenant, &complete.bucket)?, self.state.now_ms);
        let mut upload = self.need(self.state.upload(bucket.id, key, id), NoSuchUpload)?;
        if let Some(completed_ms) = upload.completed_ms {
            self.refuse_if(
                completed_ms + DAY_MS < now_ms,
                NoSuchUpload,
                "a completion is repeated for a day",
            );
            self.notes.leaves_id_unused = self.state.level >= 5;
            return Ok(());
        }
        self.check_encryption(bucket.id, upload.object.tenant_key);
        self.refuse_if(
            self.state.level >= 3 && key_of(&complete.s3) != upload.object.tenant_key,
            InvalidRequest,
            "the upload has another encryption",
        );
        let lacks_lock = bucket.lock.is_none() && upload.object.lock != wire::Lock::default();
        self.refuse_if(lacks_lock, WrongBucketState, "a restore has switched object lock off");
        self.check_condition(bucket.id, key, &complete.precondition);
        let is_ordered = !parts.is_empty() && parts.is_sorted_by(|a, b| a.number < b.number);
        self.refuse_if(!is_ordered, InvalidRequest, "the parts are not named in order");
        let has_other_count = complete.s3.iter().any(|it| ![0, parts.len()].contains(&(it.parts as usize)));
        self.refuse_if(
            has_other_count && self.state.level >= 3,
            InvalidRequest,
            "the gateway has seen other parts",
        );
        let stored = parts.iter().filter_map(|named| self.state.parts.get(&(id.clone(), named.number)));
        let salts = Vec::from_iter(stored.flat_map(|part| part.2.clone()));
        let has_other_salts = complete.s3.iter().any(|it| it.parts > 0 && salts_of(it) != salts);
        self.notes.permitted.extend(has_other_salts.then_some(InvalidRequest));
        for named in parts {
            let part = self.state.parts.get(&(id.clone(), named.number)).filter(|part| part.1 == named.md5);
            upload.object.size += self.need(part.map(|part| part.0), InvalidRequest)?;
        }
        let mut freed = self.state.freed_by_put(&bucket, key);
        freed.bytes += self.state.bytes_of_parts(id);
        self.check_quota(&bucket, Quantity::version(upload.object.size), freed);
        self.decide()?;
        self.add_version(&bucket, key, std::mem::take(&mut upload.object));
        self.state.remove_upload(id);
        self.state.uploads.insert(id.clone(), Upload { completed_ms: Some(now_ms), author: 0, ..upload });
        Ok(())
    }

    pub(super) fn abort_upload(&mut self, abort: &wire::AbortUpload) -> Ruled {
        self.changes(&abort.tenant);
        let bucket = self.bucket(&abort.tenant, &abort.bucket)?;
        self.check_open(bucket.id, &abort.key, &abort.upload);
        self.decide()?;
        self.state.remove_upload(&abort.upload);
        Ok(())
    }

    /// Uploads end after a week. One command need not end all of them.
    pub(super) fn abort_old_uploads(&mut self) -> Ruled {
        let (now_ms, count) = (self.state.now_ms, self.state.uploads.len());
        let is_old = |id: &Bytes| made_ms(id) + 7 * DAY_MS < now_ms;
        self.follow_aborts(|id, _| is_old(id));
        let uploads = &self.state.uploads;
        ensure!(uploads.len() < count || !uploads.keys().any(is_old), "an upload stays for more than a week");
        Ok(())
    }

    /// Removes the uploads that the product has removed, as far as it may.
    pub(super) fn follow_aborts(&mut self, may_end: impl Fn(&Bytes, &Upload) -> bool) {
        let ended = self
            .state
            .uploads
            .iter()
            .filter(|(id, it)| !self.found.uploads.contains_key(*id) && may_end(id, it));
        for id in Vec::from_iter(ended.map(|(id, _)| id.clone())) {
            self.state.remove_upload(&id);
        }
    }

    fn check_open(&mut self, bucket: u32, key: &Bytes, id: &Bytes) {
        let is_open = self.state.upload(bucket, key, id).is_some_and(|upload| upload.completed_ms.is_none());
        self.refuse_if(!is_open, NoSuchUpload, "the key has no such open upload");
    }
}
