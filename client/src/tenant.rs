//! A tenant's buckets.

use std::fmt;
use std::sync::Arc;

use env::Env;
use proto::{BucketName, ErrorCode, ProfileName, TenantName, wire};

use crate::bucket::Bucket;
use crate::doubts::{Effect, Intent};
use crate::error::Error;
use crate::session::Session;

/// A handle for one tenant. The client's certificate must be the tenant's own or an operator's.
#[derive(Clone)]
pub struct Tenant<E: Env> {
    session: Arc<Session<E>>,
    name: TenantName,
}

impl<E: Env> fmt::Debug for Tenant<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tenant").field("name", &self.name).finish_non_exhaustive()
    }
}

impl<E: Env> Tenant<E> {
    pub(crate) fn new(session: Arc<Session<E>>, name: TenantName) -> Self {
        Self { session, name }
    }

    /// The name of the tenant.
    pub fn name(&self) -> &TenantName {
        &self.name
    }

    /// Creates a bucket whose objects are coded by `profile`. The call succeeds if the bucket exists already
    /// with this profile, or if an operator has changed it from this one. If the future is dropped, the bucket may or may not have been created.
    ///
    /// # Errors
    ///
    /// When the tenant or profile does not exist, the bucket has another profile, or no server answers.
    pub async fn create_bucket(
        &self,
        name: &BucketName,
        profile: &ProfileName,
    ) -> Result<wire::Bucket, Error> {
        self.make_bucket(name, profile.as_str(), false, false).await
    }

    /// Creates a bucket with the cluster's only profile, unless the bucket exists with any profile. The leader has to be of 0.4.0 or
    /// newer.
    ///
    /// # Errors
    ///
    /// `NoSuchProfile`, with the names to choose from, when the cluster has several profiles.
    pub async fn ensure_bucket(&self, name: &BucketName) -> Result<wire::Bucket, Error> {
        self.make_bucket(name, "", false, false).await
    }

    /// Creates a bucket like [`create_bucket`](Self::create_bucket), but refuses a bucket that exists already.
    ///
    /// # Errors
    ///
    /// As [`create_bucket`](Self::create_bucket); `AlreadyExists`.
    pub async fn create_new_bucket(
        &self,
        name: &BucketName,
        profile: &ProfileName,
    ) -> Result<wire::Bucket, Error> {
        self.make_bucket(name, profile.as_str(), true, false).await
    }

    /// Creates a new bucket with versions and object lock.
    ///
    /// # Errors
    ///
    /// As [`create_new_bucket`](Self::create_new_bucket).
    pub async fn create_bucket_with_lock(
        &self,
        name: &BucketName,
        profile: &ProfileName,
    ) -> Result<wire::Bucket, Error> {
        self.make_bucket(name, profile.as_str(), true, true).await
    }

    async fn make_bucket(
        &self,
        name: &BucketName,
        profile: &str,
        must_be_new: bool,
        with_lock: bool,
    ) -> Result<wire::Bucket, Error> {
        let session = &self.session;
        let call = wire::CreateBucket {
            tenant: self.name.to_string(),
            bucket: name.to_string(),
            profile: profile.to_string(),
            command_id: session.command_id().to_wire(),
            must_be_new,
            with_lock,
        };
        let intent =
            Intent::new(&self.name, name, None, Effect::Setting, ("create", profile, must_be_new, with_lock));
        let reply = session.change(intent, call, session.limit(None)).await?;
        reply.bucket.ok_or_else(|| Error::odd_reply("create-bucket"))
    }

    /// Removes an empty bucket, and aborts its open uploads. If the future is dropped, the bucket may or may
    /// not have been removed.
    ///
    /// # Errors
    ///
    /// `NoSuchBucket`; `NotEmpty`; `UpgradeNeeded` when not every daemon of the cluster runs a version that can
    /// do this; or when no server answers.
    pub async fn delete_bucket(&self, name: &BucketName) -> Result<(), Error> {
        loop {
            let session = &self.session;
            let call = wire::DeleteBucket {
                tenant: self.name.to_string(),
                bucket: name.to_string(),
                command_id: session.command_id().to_wire(),
            };
            let intent = Intent::new(&self.name, name, None, Effect::Setting, "delete-bucket");
            match session.change(intent, call, session.limit(None)).await {
                Err(error) if error.code() == Some(ErrorCode::OpenUploads) => {
                    self.bucket(name.clone()).abort_uploads().await?;
                }
                deleted => return deleted.map(drop),
            }
        }
    }

    /// Returns the buckets of the tenant, in the order of their names.
    ///
    /// # Errors
    ///
    /// When the tenant does not exist, or no server answers.
    pub async fn buckets(&self) -> Result<Vec<wire::Bucket>, Error> {
        let session = &self.session;
        let call = wire::ListBuckets { tenant: self.name.to_string(), ..Default::default() };
        Ok(session.ask(call).await?.buckets)
    }

    /// A handle for one bucket. This method sends no request: the first operation reports a bucket that does
    /// not exist.
    pub fn bucket(&self, name: BucketName) -> Bucket<E> {
        Bucket::new(self.session.clone(), self.name.clone(), name)
    }
}
