//! Puts, copies, deletes, tags, ACLs and locks of versions.

use bytes::Bytes;
use proto::ErrorCode::*;
use proto::limits::NULL_VERSION;
use proto::wire::outcome::Outcome;
use proto::wire::precondition::Condition;
use proto::wire::{self, BucketRow, Hold, LockMode, Quantity, Versioning};

use super::losses::Way;
use super::state::{Name, Version};
use super::step::{Ruled, Step};
use super::{State, same};

impl State {
    /// The version that a new version of the key replaces for good.
    fn overwritten(&self, bucket: &BucketRow, key: &Bytes) -> Option<(Name, Version)> {
        self.find(bucket.id, key, NULL_VERSION).filter(|_| bucket.versioning() != Versioning::Enabled)
    }

    pub(super) fn freed_by_put(&self, bucket: &BucketRow, key: &Bytes) -> Quantity {
        self.overwritten(bucket, key).map(|(_, old)| Quantity::version(old.size)).unwrap_or_default()
    }

    /// A request may use a quota up, and may always replace data with data that is not larger.
    pub(super) fn exceeds_quota(&self, bucket: &BucketRow, added: Quantity, freed: Quantity) -> bool {
        self.exceeds_quota_by(bucket, added, freed, 0)
    }

    /// Whether the request exceeds a quota by more than `credit` bytes.
    pub(super) fn exceeds_quota_by(
        &self,
        bucket: &BucketRow,
        added: Quantity,
        freed: Quantity,
        credit: u64,
    ) -> bool {
        let is_over = |limit: Option<u64>, used: u64, added: u64, freed: u64| {
            added > freed && limit.is_some_and(|limit| used.saturating_add(added - freed) > limit)
        };
        let exceeds = |quota: wire::Quota, used: Quantity| {
            is_over(
                quota.bytes.map(|limit| limit.saturating_add(credit)),
                used.bytes,
                added.bytes,
                freed.bytes,
            ) || is_over(quota.objects, used.versions, added.versions, freed.versions)
        };
        let tenant = self.names(bucket.id).0;
        bucket.quota.is_some_and(|quota| exceeds(quota, self.usage(|row| row.id == bucket.id)))
            || self
                .tenants
                .get(tenant)
                .and_then(|row| row.quota)
                .is_some_and(|it| exceeds(it, self.usage_of(tenant)))
    }

    pub(super) fn longest_retention_ms(&self, lock: Option<wire::BucketLock>) -> u64 {
        let own = lock.map(|lock| lock.longest_retention_ms).filter(|ms| *ms > 0);
        own.unwrap_or(self.safeguards().longest_retention_ms)
    }

    fn store(&mut self, name: Name, version: Version) {
        if let Some(lock) = self.buckets.get_mut(&name.0).and_then(|row| row.lock.as_mut()) {
            lock.retained_until_ms =
                lock.retained_until_ms.max(version.lock.retention.unwrap_or_default().until_ms);
        }
        self.versions.insert(name, version);
    }
}

impl Step<'_> {
    pub(super) fn put(&mut self, put: &wire::CommitObject) -> Ruled {
        self.writes(&put.tenant);
        let is_numbered = put.part.iter().all(|part| (1..=10_000).contains(&part.number));
        self.refuse_if(!is_numbered, InvalidRequest, "there is no such number of a part");
        let bucket = self.bucket(&put.tenant, &put.bucket)?;
        if let Some(part) = &put.part {
            return self.put_part(&bucket, put, part);
        }
        self.check_attributes(&bucket, &put.s3);
        self.check_condition(bucket.id, &put.key, &put.precondition);
        self.check_quota(&bucket, Quantity::version(put.size), self.state.freed_by_put(&bucket, &put.key));
        self.decide()?;
        self.add_version(&bucket, &put.key, Version::new(put.size, &put.content_type, &put.s3));
        Ok(())
    }

    pub(super) fn copy(&mut self, copy: &wire::CopyObject) -> Ruled {
        self.writes(&copy.tenant);
        let (from, bucket) =
            (self.bucket(&copy.tenant, &copy.from_bucket)?, self.bucket(&copy.tenant, &copy.bucket)?);
        self.check_attributes(&bucket, &copy.s3);
        let name = (from.id, copy.from_key.clone(), copy.from_version);
        let source = self
            .need(self.state.versions.get(&name).filter(|it| !it.is_marker).cloned(), PreconditionFailed)?;
        if let Some(expected) = &copy.expected {
            let is_latest =
                self.state.find(from.id, &copy.from_key, 0).is_some_and(|latest| latest.0 == name);
            let has_changed =
                expected.is_latest && !is_latest || expected.tags.iter().any(|it| it.tags != source.tags);
            self.refuse_if(has_changed, PreconditionFailed, "the source has changed");
        }
        self.check_condition(bucket.id, &copy.key, &copy.precondition);
        let may_differ = from.profile != bucket.profile || from.former_profile != 0;
        if may_differ && *self.outcome == Outcome::CopyObject(Default::default()) {
            return Ok(());
        }
        self.check_quota(
            &bucket,
            Quantity::version(source.size),
            self.state.freed_by_put(&bucket, &copy.key),
        );
        self.decide()?;
        self.add_version(&bucket, &copy.key, Version::new(source.size, &copy.content_type, &copy.s3));
        Ok(())
    }

    pub(super) fn delete(&mut self, delete: &wire::DeleteObject) -> Ruled {
        self.changes(&delete.tenant);
        let bucket = self.bucket(&delete.tenant, &delete.bucket)?;
        self.check_condition(bucket.id, &delete.key, &delete.precondition);
        let is_locked = self.hits_lock(bucket.id, &delete.key, delete.version, delete.bypass);
        self.refuse_if(is_locked, Locked, "the version is locked");
        self.decide()?;
        if let Outcome::DeleteObject(reply) = self.outcome {
            same(
                "the version existed",
                reply.existed,
                self.state.find(bucket.id, &delete.key, delete.version).is_some(),
            )?;
        }
        self.delete_for_client(&bucket, &delete.key, delete.version);
        Ok(())
    }

    pub(super) fn delete_many(&mut self, delete: &wire::DeleteObjects) -> Ruled {
        self.changes(&delete.tenant);
        let bucket = self.bucket(&delete.tenant, &delete.bucket)?;
        self.decide()?;
        let Outcome::DeleteObjects(reply) = self.outcome else {
            return Err("the reply has another type".into());
        };
        for (place, key) in delete.keys.iter().enumerate().take(reply.done as usize) {
            let id = delete.versions.get(place).copied().unwrap_or_default();
            let is_locked = self.hits_lock(bucket.id, key, id, delete.bypass);
            same(
                "the reply names a lock",
                reply.deleted.get(place).is_some_and(|it| it.is_locked),
                is_locked,
            )?;
            if !is_locked {
                self.delete_for_client(&bucket, key, id);
            }
        }
        Ok(())
    }

    /// From level 4 on, a marker that hides no object needs room in the quotas. The delete succeeds without it.
    fn delete_for_client(&mut self, bucket: &BucketRow, key: &Bytes, id: u64) {
        let needs_room = self.state.level >= 4 && id == 0 && self.state.find(bucket.id, key, 0).is_none();
        if !needs_room
            || !self.state.exceeds_quota(bucket, Quantity::version(0), self.state.freed_by_put(bucket, key))
        {
            self.delete_version(bucket, key, id);
        }
    }

    /// A lock belongs to a version, so a delete of its key succeeds.
    fn hits_lock(&self, bucket: u32, key: &Bytes, id: u64, bypass: bool) -> bool {
        id != 0 && self.state.find(bucket, key, id).is_some_and(|(_, it)| self.state.is_locked(&it, bypass))
    }

    pub(super) fn set_tags(&mut self, set: &wire::SetObjectTags) -> Ruled {
        self.writes(&set.tenant);
        let bucket = self.bucket(&set.tenant, &set.bucket)?;
        let (name, version) = self.object(bucket.id, &set.key, set.version)?;
        self.decide()?;
        self.state
            .versions
            .insert(name, Version { tags: set.tags.clone().unwrap_or_default().tags, ..version });
        Ok(())
    }

    pub(super) fn set_access(&mut self, set: &wire::SetObjectAccess) -> Ruled {
        self.writes(&set.tenant);
        let bucket = self.bucket(&set.tenant, &set.bucket)?;
        self.check_acl(&bucket, set.is_public);
        let (name, version) = self.object(bucket.id, &set.key, set.version)?;
        self.decide()?;
        self.state.versions.insert(name, Version { is_public: set.is_public, ..version });
        Ok(())
    }

    fn check_acl(&mut self, bucket: &BucketRow, is_public: bool) {
        let settings = self.state.settings.get(&bucket.id);
        let is_blocked = settings
            .is_some_and(|it| it.is_owner_enforced || it.public_access.is_some_and(|it| it.blocks_lists));
        self.refuse_if(
            is_public && (is_blocked || !bucket.allows_public),
            WrongBucketState,
            "the bucket takes no public ACL",
        );
    }

    pub(super) fn set_lock(&mut self, set: &wire::SetLock) -> Ruled {
        self.concerns(&set.tenant);
        if set.bypass || self.state.restore_of(&set.tenant).is_some() {
            self.changes(&set.tenant);
        }
        let bucket = self.bucket(&set.tenant, &set.bucket)?;
        self.refuse_if(bucket.lock.is_none(), WrongBucketState, "the bucket has no object lock");
        let (name, mut version) = self.object(bucket.id, &set.key, set.version)?;
        let before = version.lock;
        if let Some(new) = set.retention {
            let old = self.state.retention(&version);
            let (is_final, was_final) =
                (new.mode() == LockMode::Compliance, old.mode() == LockMode::Compliance);
            if is_final && !was_final && !self.by_operator() {
                self.changes(&set.tenant);
            }
            let extends =
                old.mode() == LockMode::None || new.mode == old.mode && new.until_ms >= old.until_ms;
            self.refuse_if(
                !extends && (was_final || !set.bypass),
                Locked,
                "the retention can only be extended",
            );
            version.lock.retention = Some(new).filter(|new| *new != wire::Retention::default());
            self.check_retention(&bucket, version.lock.retention);
        }
        let is_of_operator = version.lock.hold() == Hold::SetByOperator;
        match set.hold {
            Some(true) if is_of_operator || self.by_operator() => version.lock.set_hold(Hold::SetByOperator),
            Some(true) => version.lock.set_hold(Hold::Set),
            Some(false) => {
                self.refuse_if(is_of_operator && !self.by_operator(), Locked, "an operator has set the hold");
                self.refuse_if(version.is_held() && !set.bypass, Locked, "only a bypass lifts a hold");
                version.lock.set_hold(Hold::Lifted);
            }
            None => {}
        }
        self.decide()?;
        let retentions = before.retention.zip(version.lock.retention);
        self.notes.only_extends = before.hold == version.lock.hold
            && retentions.is_some_and(|(old, new)| old.mode == new.mode && old.until_ms < new.until_ms);
        self.state.store(name, version);
        Ok(())
    }

    fn object(&mut self, bucket: u32, key: &Bytes, id: u64) -> Ruled<(Name, Version)> {
        self.need(self.state.find(bucket, key, id).filter(|(_, version)| !version.is_marker), NoSuchObject)
    }

    /// Checks the lock, the ACL and the encryption of a new object.
    pub(super) fn check_attributes(&mut self, bucket: &BucketRow, facts: &Option<wire::S3Facts>) {
        self.check_encryption(bucket.id, super::keys::key_of(facts));
        let encrypts = self.state.settings.get(&bucket.id).is_some_and(|settings| settings.encrypts);
        let is_service =
            |it: &wire::Holder| ["tenant/", "writer/"].iter().any(|role| it.identity.starts_with(role));
        let is_plain = facts.iter().all(|facts| facts.encryption.is_none());
        self.refuse_if(
            encrypts && is_plain && self.state.level >= 5 && self.caller.iter().any(is_service),
            WrongBucketState,
            "a service has to encrypt in this bucket",
        );
        let Some(facts) = facts else { return };
        self.check_acl(bucket, facts.is_public);
        self.refuse_if(
            encrypts && facts.assumes_plain_bucket,
            WrongBucketState,
            "the bucket requires encryption",
        );
        let Some(lock) = facts.lock else { return };
        self.refuse_if(bucket.lock.is_none(), WrongBucketState, "the bucket has no object lock");
        self.refuse_if(lock.hold() == Hold::SetByOperator, InvalidRequest, "a put sets no operator's hold");
        self.check_retention(bucket, lock.retention);
    }

    fn check_retention(&mut self, bucket: &BucketRow, retention: Option<wire::Retention>) {
        let last_ms = self.state.now_ms.saturating_add(self.state.longest_retention_ms(bucket.lock));
        let is_invalid = retention.is_some_and(|it| it.until_ms > last_ms || it.mode() == LockMode::None);
        self.refuse_if(is_invalid, InvalidRequest, "the retention is too long, or has no mode");
    }

    pub(super) fn check_condition(&mut self, bucket: u32, key: &Bytes, asked: &Option<wire::Precondition>) {
        let expected = match asked.and_then(|asked| asked.condition) {
            Some(Condition::IfVersion(number)) => Some(number),
            Some(Condition::IfAbsent(_)) => None,
            None => return,
        };
        let current = self.state.find(bucket, key, 0).map(|(name, _)| name.2);
        self.refuse_if(current != expected, PreconditionFailed, "the condition does not hold");
    }

    pub(super) fn check_quota(&mut self, bucket: &BucketRow, added: Quantity, freed: Quantity) {
        self.refuse_if(self.state.exceeds_quota(bucket, added, freed), QuotaExceeded, "a quota has no room");
    }

    /// Makes an object or a delete marker the newest version of its key.
    pub(super) fn add_version(&mut self, bucket: &BucketRow, key: &Bytes, mut new: Version) {
        let now_ms = self.state.now_ms;
        if new.is_marker {
            self.make_room(bucket, key);
        } else {
            self.notes.bucket_of_new_key = self.state.find(bucket.id, key, 0).is_none().then_some(bucket.id);
            self.losing(Way::Overwritten, |step| step.make_room(bucket, key));
        }
        new.author = self.notes.author;
        if let Some(default) = bucket.lock.and_then(|lock| lock.default_retention).filter(|_| !new.is_marker)
        {
            let until_ms = now_ms.saturating_add(default.period_ms);
            new.lock.retention.get_or_insert(wire::Retention { mode: default.mode, until_ms });
        }
        (new.modified_ms, new.is_named) = (now_ms, bucket.versioning() == Versioning::Enabled);
        if !new.is_marker || bucket.versioning() != Versioning::Never {
            self.state.store((bucket.id, key.clone(), self.index), new);
        }
    }

    /// The current object becomes an older version, and the version `null` may have to leave.
    fn make_room(&mut self, bucket: &BucketRow, key: &Bytes) {
        let overwritten = self.state.overwritten(bucket, key).map(|(name, _)| name);
        if let Some((name, current)) = self.state.find(bucket.id, key, 0)
            && Some(&name) != overwritten.as_ref()
        {
            self.lose(bucket.id, name.2, &current);
            self.state.versions.insert(name, Version { replaced_ms: self.state.now_ms, ..current });
        }
        if let Some(name) = overwritten {
            self.retire(&name);
        }
    }

    /// Deletes the version with this id, or with the id 0 the key.
    pub(super) fn delete_version(&mut self, bucket: &BucketRow, key: &Bytes, id: u64) {
        if id == 0 {
            return self.add_version(bucket, key, Version { is_marker: true, ..Version::default() });
        }
        if let Some((name, _)) = self.state.find(bucket.id, key, id) {
            self.retire(&name);
        }
        if let Some((name, current)) = self.state.find(bucket.id, key, 0) {
            self.state.versions.insert(name, Version { replaced_ms: 0, ..current });
        }
    }
}
