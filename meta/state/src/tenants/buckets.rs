//! The commands that create, change and delete buckets, and their descriptions for clients.

use env::StorageError;
use proto::limits::{BUCKET_TAGS_MAX, CORS_BYTES_MAX};
use proto::prost::Message;
use proto::{BucketId, BucketName, ErrorCode, ProfileId, TenantId, wire};
use wire::Versioning;
use wire::outcome::Outcome;

use crate::db::error::{Result, invalid, refuse};
use crate::db::parse::next_id;
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::map::profiles::SMALL_SUFFIX;
use crate::tenants::{TenantLayer, authors, public, quota, row_of, rules};

impl TenantLayer {
    pub(crate) fn create_bucket(&mut self, tx: &mut Tx<'_>, create: wire::CreateBucket) -> Result<Outcome> {
        self.tenant(&create.tenant)?;
        let name: BucketName = create.bucket.parse()?;
        let profile = self.profile_for_bucket(&create.profile)?;
        match self.bucket(&create.tenant, name.as_str()) {
            Ok(known) if create.must_be_new || create.with_lock && known.lock.is_none() => {
                let sentence = format!("bucket {name} exists already: take another name");
                return Err(refuse(ErrorCode::AlreadyExists, sentence));
            }
            Ok(known) if known.profile == profile.0 => {}
            Ok(known) => {
                let sentence = format!(
                    "bucket {name} exists with profile {}; only an operator can change that: take another name",
                    self.profile_name(ProfileId(known.profile))
                );
                return Err(refuse(ErrorCode::AlreadyExists, sentence));
            }
            Err(_) => {
                self.check_room_for_bucket(self.tenant(&create.tenant)?)?;
                let row = wire::BucketRow {
                    name: name.to_string(),
                    profile: profile.0,
                    lock: create.with_lock.then(wire::BucketLock::default),
                    versioning: if create.with_lock { wire::Versioning::Enabled.into() } else { 0 },
                    ..Default::default()
                };
                self.add_bucket(tx, &create.tenant, row)?;
            }
        }
        let row = self.bucket(&create.tenant, name.as_str())?;
        Ok(Outcome::CreateBucket(wire::CreateBucketReply { bucket: Some(self.describe_bucket(row)) }))
    }

    /// Stores a new bucket, with its id, its tenant and its time.
    pub(crate) fn add_bucket(&mut self, tx: &mut Tx<'_>, tenant: &str, row: wire::BucketRow) -> Result<()> {
        let (id, next) = next_id(self.totals.next_bucket, "buckets")?;
        let row = wire::BucketRow {
            id,
            tenant: self.tenant(tenant)?.id,
            created_ms: tx.now.as_millis(),
            feed: None,
            ..row
        };
        self.totals.next_bucket = next;
        tx.put(t::BUCKETS, t::number_key(id), &row);
        self.remember_bucket(row);
        Ok(())
    }

    pub(crate) fn delete_bucket(&mut self, tx: &mut Tx<'_>, delete: wire::DeleteBucket) -> Result<Outcome> {
        let row = self.bucket(&delete.tenant, &delete.bucket)?;
        if row.objects > 0 {
            let sentence = format!("bucket {} has {} objects: remove them first", row.name, row.objects);
            return Err(refuse(ErrorCode::NotEmpty, sentence));
        }
        let id = row.id;
        if row.older_versions > 0 {
            let sentence = format!(
                "bucket {} has {} older versions and markers: delete them first, each by its version",
                row.name, row.older_versions
            );
            return Err(refuse(ErrorCode::NotEmpty, sentence));
        }
        if has_uploads(tx, id)? {
            let sentence =
                format!("bucket {} has uploads that were not completed: abort them first", row.name);
            return Err(refuse(ErrorCode::OpenUploads, sentence));
        }
        tx.delete(t::BUCKETS, t::number_key(id));
        tx.delete(t::BUCKET_SETTINGS, t::number_key(id));
        self.forget_losses_of_bucket(tx, BucketId(id));
        if let Some(row) = self.buckets.remove(&BucketId(id)) {
            self.bucket_ids.remove(&(TenantId(row.tenant), row.name));
        }
        Ok(Outcome::Done(true))
    }

    /// Takes the name and the settings from a bucket that this task will empty. No client reaches the bucket from now on.
    pub(crate) fn take_name_of_bucket(&mut self, tx: &mut Tx<'_>, bucket: BucketId, task: u32) -> Result<()> {
        let row = row_of(&mut self.buckets, bucket)?;
        row.clearing = Some(wire::Clearing { task, ..Default::default() });
        tx.put(t::BUCKETS, t::number_key(bucket.0), row);
        tx.delete(t::BUCKET_SETTINGS, t::number_key(bucket.0));
        let name = (TenantId(row.tenant), row.name.clone());
        self.bucket_ids.remove(&name);
        Ok(())
    }

    /// Removes a bucket that its task has emptied. Its name may belong to a new bucket by now.
    pub(crate) fn remove_nameless_bucket(&mut self, tx: &mut Tx<'_>, bucket: BucketId) {
        tx.delete(t::BUCKETS, t::number_key(bucket.0));
        self.forget_losses_of_bucket(tx, bucket);
        self.buckets.remove(&bucket);
    }

    /// The losses of the bucket count from zero for its alarm.
    pub(crate) fn forget_losses_of_bucket(&self, tx: &mut Tx<'_>, bucket: BucketId) {
        if self.has_authors() {
            tx.delete(t::LOSSES, t::number_key(bucket.0));
        }
    }

    pub(crate) fn set_bucket(&mut self, tx: &mut Tx<'_>, set: wire::SetBucket) -> Result<Outcome> {
        let id = BucketId(self.bucket(&set.tenant, &set.bucket)?.id);
        if set.encrypts == Some(false) && self.requires_encryption(&set.tenant) {
            let sentence = format!("the operators require encryption for tenant {}: ask them", set.tenant);
            return Err(refuse(ErrorCode::WrongBucketState, sentence));
        }
        if set.routine.is_some() {
            check_may_declare_routine(tx)?;
        }
        let key = t::number_key(id.0);
        let tags = set.tags.map(|tags| tags.tags);
        tags.as_ref().map_or(Ok(()), |tags| rules::check_tags(tags, BUCKET_TAGS_MAX))?;
        let rules = set.expiry.map(|expiry| expiry.rules);
        rules.as_ref().map_or(Ok(()), |rules| rules::check_expiry_rules(rules))?;
        let cors = set.cors.map(|cors| cors.rules);
        if cors.iter().flatten().map(Message::encoded_len).sum::<usize>() > CORS_BYTES_MAX {
            return Err(invalid(format!("the CORS rules have more than {CORS_BYTES_MAX} bytes")));
        }
        let before: wire::BucketSettings = tx.row(t::BUCKET_SETTINGS, &key)?.unwrap_or_default();
        let bytes_before = before.encoded_len();
        let sets_lists = tags.is_some() || rules.is_some() || cors.is_some() || set.policy.is_some();
        let sets_policy = public::changed(None, set.policy.clone()).is_some();
        let origin = wire::RuleOrigin { author: tx.author, set_ms: tx.now.as_millis() };
        let expiry_origins = match &rules {
            Some(rules) => authors::rule_origins(&before, rules, origin),
            None => before.expiry_origins.clone(),
        };
        let settings = wire::BucketSettings {
            expiry_origins,
            tags: tags.unwrap_or(before.tags),
            expiry: rules.unwrap_or(before.expiry),
            cors: cors.unwrap_or(before.cors),
            encrypts: set.encrypts.unwrap_or(before.encrypts),
            public_access: public::changed(before.public_access, set.public_access),
            is_owner_enforced: set.is_owner_enforced.unwrap_or(before.is_owner_enforced),
            policy: public::changed(before.policy, set.policy).filter(|_| set.allows_public != Some(false)),
            website: public::changed(before.website, set.website),
            echoes: public::changed_echoes(before.echoes, set.echoes),
        };
        public::check(&settings)?;
        let allows_public = set.allows_public.unwrap_or(self.bucket(&set.tenant, &set.bucket)?.allows_public);
        if sets_policy {
            let name = set.bucket.clone();
            let public_access = settings.public_access;
            wire::Bucket { name, allows_public, public_access, ..Default::default() }.check_policy()?;
        }
        let takes_short_name =
            set.allows_public == Some(true) && self.short_name_holder(&set.bucket).is_none();
        if sets_lists {
            self.check_settings_bytes(
                self.bucket(&set.tenant, &set.bucket)?,
                bytes_before,
                settings.encoded_len(),
            )?;
        }
        let versioning = set.versioning.map(wire::Versioning::try_from).transpose();
        let versioning = versioning.map_err(|_| invalid("there is no such versioning"))?;
        let by_tenant = self.has_ledgers() && tx.caller.as_ref().is_some_and(|caller| !caller.is_operator());
        let row = row_of(&mut self.buckets, id)?;
        if by_tenant && set.quota.is_some() && row.quota.is_some() && !row.is_quota_of_tenant {
            let sentence = format!("only an operator can change the quota of bucket {}: ask one", row.name);
            return Err(refuse(ErrorCode::Forbidden, sentence));
        }
        if versioning == Some(wire::Versioning::Never) && row.versioning() != wire::Versioning::Never {
            return Err(invalid("a bucket that was versioned once can only be suspended"));
        }
        if row.lock.is_some() && versioning == Some(wire::Versioning::Suspended) {
            return Err(refuse(
                ErrorCode::WrongBucketState,
                "the versioning of a bucket with object lock cannot be suspended",
            ));
        }
        if let Some(versioning) = versioning {
            row.set_versioning(versioning);
        }
        if let Some(quota) = set.quota {
            quota::set(&mut row.quota, quota);
            row.is_quota_of_tenant = by_tenant && row.quota.is_some();
        }
        row.routine = public::changed(row.routine, set.routine);
        row.allows_public = allows_public;
        row.has_short_name |= takes_short_name;
        tx.put(t::BUCKETS, key, row);
        self.put_settings(tx, id, &settings)?;
        Ok(Outcome::Done(true))
    }

    pub(crate) fn put_settings(
        &mut self,
        tx: &mut Tx<'_>,
        bucket: BucketId,
        settings: &wire::BucketSettings,
    ) -> Result<()> {
        if *settings == wire::BucketSettings::default() {
            tx.delete(t::BUCKET_SETTINGS, t::number_key(bucket.0));
        } else {
            tx.put(t::BUCKET_SETTINGS, t::number_key(bucket.0), settings);
        }
        if self.has_bounds() {
            self.change_bucket(tx, bucket, |row| row.settings_bytes = settings.encoded_len() as u64)?;
        }
        Ok(())
    }

    /// The profile for a creation that names none: that of the existing bucket, or else the only one.
    ///
    /// # Errors
    ///
    /// `NoSuchProfile` when the cluster has no profile, or several.
    pub fn default_profile(&self, tenant: &str, bucket: &str) -> Result<String, proto::Failure> {
        if let Ok(known) = self.bucket(tenant, bucket) {
            return Ok(self.profile_name(ProfileId(known.profile)));
        }
        let names = self.map().profiles().values().map(|profile| profile.name().as_str());
        let sentence = match Vec::from_iter(names.filter(|name| !name.ends_with(SMALL_SUFFIX)))[..] {
            [only] => return Ok(only.to_owned()),
            [] => "the cluster has no profile yet: ask an operator to create one".to_owned(),
            ref names => format!("the cluster has several profiles: name one of {}", names.join(", ")),
        };
        Err(proto::Failure::new(ErrorCode::NoSuchProfile, sentence))
    }

    /// Whether an operator has taken this profile from the bucket. The name of a removed profile is not known any more.
    pub fn names_former_profile(&self, create: &wire::CreateBucket) -> bool {
        let named = self.map().profile_named(&create.profile);
        self.bucket(&create.tenant, &create.bucket).is_ok_and(|known| {
            known.former_profile != 0 && named.is_none_or(|named| named.id().0 == known.former_profile)
        })
    }

    /// A bucket as clients see it.
    pub(super) fn describe_bucket(&self, row: &wire::BucketRow) -> wire::Bucket {
        wire::Bucket {
            id: row.id,
            name: row.name.clone(),
            profile: self.profile_name(ProfileId(row.profile)),
            objects: row.objects,
            bytes: row.bytes,
            created_ms: row.created_ms,
            versioning: row.versioning,
            older_versions: row.older_versions,
            older_bytes: row.older_bytes,
            upload_bytes: row.upload_bytes,
            lock: self.lock_settings(row),
            quota: row.quota,
            allows_public: row.allows_public,
            has_short_name: row.has_short_name,
            routine: row.routine,
            ..Default::default()
        }
    }

    /// A bucket with all its settings.
    pub(crate) fn describe_settings(
        &self,
        row: &wire::BucketRow,
        settings: wire::BucketSettings,
    ) -> wire::Bucket {
        let wire::BucketSettings {
            tags,
            expiry,
            mut cors,
            encrypts,
            public_access,
            is_owner_enforced,
            policy,
            website,
            echoes,
            expiry_origins: _,
        } = settings;
        // Empty rules allow nothing, and below level 4 no limit counts them.
        cors.retain(|rule| rule.encoded_len() > 0);
        wire::Bucket {
            tags,
            expiry,
            cors,
            encrypts,
            public_access,
            is_owner_enforced,
            policy,
            website,
            echoes,
            ..self.describe_bucket(row)
        }
    }

    /// False for a bucket that does not exist.
    pub(crate) fn has_object_lock(&self, tenant: &str, bucket: &str) -> bool {
        self.bucket(tenant, bucket).is_ok_and(|bucket| bucket.lock.is_some())
    }

    pub(crate) fn profiles_of(&self, bucket: &wire::BucketRow) -> WriteProfiles {
        let is_valid = |id: &ProfileId| {
            self.totals.cluster_time_ms < bucket.former_profile_until_ms
                && self.map().profiles().contains_key(id)
        };
        WriteProfiles {
            current: ProfileId(bucket.profile),
            former: Some(ProfileId(bucket.former_profile)).filter(is_valid),
        }
    }

    /// The settings of a bucket with object lock, with the longest retention that applies.
    pub(crate) fn lock_settings(&self, bucket: &wire::BucketRow) -> Option<wire::BucketLock> {
        bucket.lock.map(|lock| wire::BucketLock {
            longest_retention_ms: self.longest_ms(lock.longest_retention_ms),
            ..lock
        })
    }

    pub(crate) fn longest_ms(&self, of_bucket: u64) -> u64 {
        if of_bucket == 0 { self.safeguards().longest_retention_ms } else { of_bucket }
    }
}

/// A routine silences the alarm, so no credential of a program may declare one: it may be stolen.
fn check_may_declare_routine(tx: &Tx<'_>) -> Result<()> {
    let by_operator = tx.caller.as_ref().is_some_and(wire::Holder::is_operator) && tx.access_key.is_empty();
    if by_operator || !tx.person.is_empty() {
        return Ok(());
    }
    Err(refuse(
        ErrorCode::Forbidden,
        "only an operator or an administrator in the portal declares a routine: ask one",
    ))
}

/// The profiles with which a bucket or a vault takes new bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WriteProfiles {
    pub(crate) current: ProfileId,
    /// The profile with which running puts may go on.
    pub(crate) former: Option<ProfileId>,
}

impl WriteProfiles {
    pub(crate) fn both(self) -> impl Iterator<Item = ProfileId> {
        std::iter::once(self.current).chain(self.former)
    }
}

/// Whether a bucket has uploads that are not completed.
pub(crate) fn has_uploads(tx: &Tx<'_>, bucket: u32) -> Result<bool, StorageError> {
    Ok(!tx.scan(t::OPEN_UPLOADS, &t::rows_of(bucket), 1)?.is_empty())
}

/// Whether the bucket breaks [`LockedBucket`](crate::db::invariant::Invariant::LockedBucket).
pub(crate) fn lacks_versioning(row: &wire::BucketRow) -> bool {
    row.lock.is_some() && row.versioning() != Versioning::Enabled
}
