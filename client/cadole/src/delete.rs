//! Deleting an object.

use std::future::{Future, IntoFuture};
use std::pin::Pin;

use client::Precondition;
use proto::{InvalidInput, ObjectKey, Version};

use crate::bucket::Bucket;
use crate::error::Error;

/// A delete that begins when it is awaited: see [`Bucket::delete`](crate::Bucket::delete).
#[must_use = "nothing is deleted before this is awaited"]
#[derive(Debug)]
pub struct Delete {
    bucket: Bucket,
    key: Result<ObjectKey, InvalidInput>,
    precondition: Precondition,
    version: Option<Version>,
}

impl Delete {
    pub(crate) fn new(bucket: Bucket, key: Result<ObjectKey, InvalidInput>) -> Self {
        Self { bucket, key, precondition: Precondition::None, version: None }
    }

    /// Deletes this version or delete marker, also in a versioned bucket. If it was the latest one, the version before it takes
    /// its place.
    pub fn version(self, version: Version) -> Self {
        Self { version: Some(version), ..self }
    }

    /// Deletes the object only if this version is under the key.
    pub fn if_version(self, version: Version) -> Self {
        Self { precondition: Precondition::IfVersion(version), ..self }
    }
}

impl IntoFuture for Delete {
    type Output = Result<bool, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let Self { bucket, key, precondition, version } = self;
            let key = key?;
            let delete = async {
                match version {
                    Some(version) => bucket.client().delete_exact(&key, version, precondition).await,
                    None => bucket.client().delete(&key, precondition).await,
                }
            };
            bucket.run("delete", key.as_bytes(), delete).await
        })
    }
}
