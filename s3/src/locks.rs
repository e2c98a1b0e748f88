//! Object lock. The metadata service enforces locks; this module checks the rights of access keys.

use client::Bucket;
use env::Env;
use proto::wire::{DefaultRetention, Lock, Retention, Right};
use proto::{BucketName, ObjectKey};

use crate::access::RequestContext;
use crate::error::{Code, Error};
use crate::get::{GetRequest, missing, read_head};

impl<E: Env> RequestContext<E> {
    /// Enables object lock for a bucket, and replaces its default retention.
    ///
    /// # Errors
    ///
    /// `InvalidBucketState` without versioning; `AccessDenied`, also for a change that takes two operators.
    pub async fn set_object_lock(&self, bucket: &str, default: DefaultRetention) -> Result<(), Error> {
        Ok(self.bucket(Right::Configure, bucket, b"")?.set_object_lock(Some(default), None).await?)
    }

    /// The lock of a version, which may be empty.
    ///
    /// # Errors
    ///
    /// `InvalidRequest` in a bucket without object lock; `NoSuchKey`, `NoSuchVersion`, `AccessDenied`.
    pub async fn get_lock(&self, bucket: &str, request: &GetRequest) -> Result<Lock, Error> {
        let bucket = self.bucket(Right::Read, bucket, request.key.as_bytes())?;
        self.check_enabled(&bucket).await?;
        Ok(read_head(&bucket, &request.key, request.version).await?.object.facts.lock.unwrap_or_default())
    }

    /// Sets the retention of a version. The default retention removes it.
    ///
    /// # Errors
    ///
    /// As [`get_lock`](Self::get_lock); `AccessDenied` when the retention would become weaker.
    pub async fn set_retention(
        &self,
        bucket: &str,
        request: &GetRequest,
        retention: Retention,
    ) -> Result<(), Error> {
        let bucket = self.bypassing(self.bucket(Right::Lock, bucket, request.key.as_bytes())?, &request.key);
        self.check_enabled(&bucket).await?;
        self.check_date(retention)?;
        let set = bucket.set_lock(&request.key, request.version, Some(retention), None).await;
        set.map_err(|error| missing(error.into(), request.version))
    }

    /// Sets or lifts the legal hold of a version. Lifting it takes the right to bypass locks, for which S3 has no header here.
    ///
    /// # Errors
    ///
    /// As [`get_lock`](Self::get_lock).
    pub async fn set_hold(&self, bucket: &str, request: &GetRequest, is_held: bool) -> Result<(), Error> {
        let bucket = self.bucket(Right::Lock, bucket, request.key.as_bytes())?;
        self.check_enabled(&bucket).await?;
        let bypass = !is_held && self.may_bypass(bucket.name(), request.key.as_bytes());
        let set = bucket
            .bypassing_governance(bypass)
            .set_lock(&request.key, request.version, None, Some(is_held))
            .await;
        set.map_err(|error| missing(error.into(), request.version))
    }

    /// Checks the lock of a new object before its bytes arrive.
    pub(crate) async fn check_new_lock(
        &self,
        bucket: &Bucket<E>,
        key: &ObjectKey,
        lock: Option<Lock>,
    ) -> Result<(), Error> {
        let Some(lock) = lock else { return Ok(()) };
        self.caller.may(Right::Lock, bucket.name(), key.as_bytes())?;
        self.check_enabled(bucket).await?;
        self.check_date(lock.retention.unwrap_or_default())
    }

    /// A bypass takes both the header and the right. The header alone does no harm, since tools send it with every delete.
    pub(crate) fn bypassing(&self, bucket: Bucket<E>, key: &ObjectKey) -> Bucket<E> {
        let bypass = self.requests_bypass && self.may_bypass(bucket.name(), key.as_bytes());
        bucket.bypassing_governance(bypass)
    }

    pub(crate) fn may_bypass(&self, bucket: &BucketName, key: &[u8]) -> bool {
        self.caller.may(Right::Bypass, bucket, key).is_ok()
    }

    /// The cache only saves a query: an error never rests on it, and the cluster checks each change again.
    async fn check_enabled(&self, bucket: &Bucket<E>) -> Result<(), Error> {
        if self.settings(bucket.name()).await?.lock.is_some() || bucket.settings().await?.lock.is_some() {
            return Ok(());
        }
        Err(Error::new(Code::InvalidRequest, "Bucket is missing Object Lock Configuration"))
    }

    fn check_date(&self, retention: Retention) -> Result<(), Error> {
        if retention == Retention::default() || self.now().as_millis() < retention.until_ms {
            return Ok(());
        }
        Err(Error::new(
            Code::InvalidArgument,
            format!("the retain-until date must be in the future: the current time is {}", self.now()),
        ))
    }
}
