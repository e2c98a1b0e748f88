//! Copying an object.

use std::future::{Future, IntoFuture};
use std::pin::Pin;

use client::Precondition;
use proto::{InvalidInput, ObjectKey, Version};

use crate::bucket::Bucket;
use crate::error::Error;

/// A copy that begins when it is awaited: see [`Bucket::copy`].
#[must_use = "nothing is copied before this is awaited"]
#[derive(Debug)]
pub struct CopyObject {
    from: Bucket,
    to: Bucket,
    keys: [Result<ObjectKey, InvalidInput>; 2],
    version: Option<Version>,
    precondition: Precondition,
}

impl CopyObject {
    pub(crate) fn new(bucket: Bucket, keys: [Result<ObjectKey, InvalidInput>; 2]) -> Self {
        Self { from: bucket.clone(), to: bucket, keys, version: None, precondition: Precondition::None }
    }

    /// Puts the copy into another bucket. If that has another profile, tenant or cluster, the bytes pass through this program, and
    /// the copy loses its MD5 and its S3 checksum. The copy of an encrypted object is always encrypted.
    pub fn to_bucket(self, bucket: &Bucket) -> Self {
        Self { to: bucket.clone(), ..self }
    }

    /// Copies this version of the source. With the same key on both sides, that restores the version.
    pub fn source_version(self, version: Version) -> Self {
        Self { version: Some(version), ..self }
    }

    /// Copies only if there is no object under the target's key.
    pub fn if_absent(self) -> Self {
        Self { precondition: Precondition::IfAbsent, ..self }
    }

    /// Copies only if this version is under the target's key.
    pub fn if_version(self, version: Version) -> Self {
        Self { precondition: Precondition::IfVersion(version), ..self }
    }
}

impl IntoFuture for CopyObject {
    type Output = Result<Version, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        let Self { from, to, keys: [from_key, key], version, precondition } = self;
        Box::pin(async move {
            let from_key = from_key?;
            let key = key?;
            let copy = to.objects().copy(&key, (from.objects(), &from_key, version), precondition);
            to.run("copy", key.as_bytes(), copy).await
        })
    }
}
