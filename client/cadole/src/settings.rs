//! The settings of a bucket.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::wire;

use crate::bucket::{Bucket, to_tags};
use crate::error::Error;
use crate::lock::LockMode;

/// The settings and the usage of a bucket.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Settings {
    /// The name of the profile that codes new objects.
    pub profile: String,
    /// A put or a delete keeps the former object as an older version.
    pub is_versioned: bool,
    /// The bucket has object lock.
    pub has_lock: bool,
    /// The retention of new objects that name none.
    pub default_retention: Option<(LockMode, Duration)>,
    /// New objects are encrypted, by the bucket's setting or because operators require it of the tenant.
    pub encrypts: bool,
    /// The tags of the bucket itself.
    pub tags: BTreeMap<String, String>,
    /// The rules by which objects expire.
    pub expiry: Vec<ExpiryRule>,
    /// The limit for all bytes of the bucket. Its tenant may have another one.
    pub quota_bytes: Option<u64>,
    /// The limit for all versions of the bucket.
    pub quota_objects: Option<u64>,
    /// The number of objects.
    pub objects: u64,
    /// The bytes of the objects.
    pub bytes: u64,
    /// The number of older versions and delete markers.
    pub older_versions: u64,
    /// The bytes of the older versions.
    pub older_bytes: u64,
    /// The bytes of open uploads.
    pub upload_bytes: u64,
}

/// A rule by which the cluster deletes old objects. The cluster looks for them every hour, so an object may outlast its
/// age by that time. A rule that an S3 client has set keeps all its filters.
#[derive(Clone, Debug, PartialEq)]
pub struct ExpiryRule(wire::ExpiryRule);

impl ExpiryRule {
    /// A rule with this name, for the keys that begin with `prefix`. It needs at least one age.
    pub fn new(id: impl Into<String>, prefix: impl AsRef<[u8]>) -> Self {
        Self(wire::ExpiryRule {
            id: id.into(),
            prefix: prefix.as_ref().to_vec().into(),
            ..Default::default()
        })
    }

    /// The name of the rule.
    pub fn id(&self) -> &str {
        &self.0.id
    }

    /// The rule is for the keys that begin with these bytes.
    pub fn prefix(&self) -> &[u8] {
        &self.0.prefix
    }

    /// The age at which the rule deletes objects, if it does.
    pub fn object_age(&self) -> Option<Duration> {
        age(self.0.after_ms)
    }

    /// The time for which the rule keeps older versions, if it deletes them.
    pub fn older_version_age(&self) -> Option<Duration> {
        age(self.0.older_after_ms)
    }

    /// The age at which the rule aborts uploads, if it does.
    pub fn upload_age(&self) -> Option<Duration> {
        age(self.0.uploads_after_ms)
    }

    /// Deletes objects at this age, which is at least a millisecond. A versioned bucket keeps them as older versions.
    pub fn objects_after(self, age: Duration) -> Self {
        Self(wire::ExpiryRule { after_ms: millis(age), ..self.0 })
    }

    /// Deletes older versions this long after they were replaced.
    pub fn older_versions_after(self, age: Duration) -> Self {
        Self(wire::ExpiryRule { older_after_ms: millis(age), ..self.0 })
    }

    /// Aborts uploads at this age. That includes the hidden uploads of slow puts.
    pub fn uploads_after(self, age: Duration) -> Self {
        Self(wire::ExpiryRule { uploads_after_ms: millis(age), ..self.0 })
    }
}

/// In a rule, 0 means never.
fn millis(age: Duration) -> u64 {
    u64::try_from(age.as_millis()).unwrap_or(u64::MAX).max(1)
}

fn age(millis: u64) -> Option<Duration> {
    (millis > 0).then(|| Duration::from_millis(millis))
}

/// If the future of one of these methods is dropped, its change may or may not have happened.
impl Bucket {
    /// Returns the settings and the usage of the bucket.
    ///
    /// # Errors
    ///
    /// When the bucket does not exist, or no server answers.
    pub async fn settings(&self) -> Result<Settings, Error> {
        let bucket = self.run("settings", b"", self.client().settings()).await?;
        let retention = bucket.lock.and_then(|lock| lock.default_retention).filter(|it| it.period_ms > 0);
        Ok(Settings {
            is_versioned: bucket.versioning() == wire::Versioning::Enabled,
            profile: bucket.profile,
            has_lock: bucket.lock.is_some(),
            default_retention: retention
                .map(|it| (LockMode::of(it.mode()), Duration::from_millis(it.period_ms))),
            encrypts: bucket.encrypts,
            tags: bucket.tags,
            expiry: bucket.expiry.into_iter().map(ExpiryRule).collect(),
            quota_bytes: bucket.quota.and_then(|quota| quota.bytes),
            quota_objects: bucket.quota.and_then(|quota| quota.objects),
            objects: bucket.objects,
            bytes: bucket.bytes,
            older_versions: bucket.older_versions,
            older_bytes: bucket.older_bytes,
            upload_bytes: bucket.upload_bytes,
        })
    }

    /// Enables or suspends versioning. While it is suspended, the older versions stay.
    ///
    /// # Errors
    ///
    /// When a bucket with object lock would be suspended.
    pub async fn set_versioning(&self, is_enabled: bool) -> Result<(), Error> {
        let versioning = if is_enabled { wire::Versioning::Enabled } else { wire::Versioning::Suspended };
        self.set(
            "set_versioning",
            wire::SetBucket { versioning: Some(versioning.into()), ..Default::default() },
        )
        .await
    }

    /// Replaces all rules of expiry.
    ///
    /// # Errors
    ///
    /// When a rule has no age, or two rules have one name.
    pub async fn set_expiry(&self, rules: impl IntoIterator<Item = ExpiryRule>) -> Result<(), Error> {
        let rules = rules.into_iter().map(|rule| rule.0).collect();
        self.set(
            "set_expiry",
            wire::SetBucket { expiry: Some(wire::ExpiryRules { rules }), ..Default::default() },
        )
        .await
    }

    /// Replaces the tags of the bucket itself.
    ///
    /// # Errors
    ///
    /// When there are too many tags, or one is too long.
    pub async fn set_bucket_tags(
        &self,
        tags: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>,
    ) -> Result<(), Error> {
        self.set(
            "set_bucket_tags",
            wire::SetBucket { tags: Some(wire::Tags { tags: to_tags(tags) }), ..Default::default() },
        )
        .await
    }

    /// Sets whether new objects are encrypted, as the default encryption of S3 does. Present objects stay as they are. Other programs
    /// follow within two seconds, and the cluster refuses their plain objects meanwhile.
    ///
    /// # Errors
    ///
    /// When the bucket does not exist, or no server answers.
    pub async fn set_encryption(&self, encrypts: bool) -> Result<(), Error> {
        let set = self
            .set("set_encryption", wire::SetBucket { encrypts: Some(encrypts), ..Default::default() })
            .await;
        self.objects().forget_setting();
        set
    }

    async fn set(&self, call: &'static str, set: wire::SetBucket) -> Result<(), Error> {
        self.run(call, b"", self.client().set(set)).await
    }
}
