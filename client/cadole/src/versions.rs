//! Listing the versions of objects.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use client::{ObjectInfo, S3Object};
use env::Lock;
use futures_util::stream::{BoxStream, Stream, StreamExt, TryStreamExt, iter, unfold};
use proto::{Remedy, wire};

use crate::bucket::Bucket;
use crate::error::Error;

/// A version of an object, or a delete marker.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ObjectVersion {
    /// The key, the number of the version, and the metadata.
    pub info: ObjectInfo,
    /// The key has no newer version.
    pub is_latest: bool,
    /// The version has no bytes, and marks the time at which the object was deleted.
    pub is_delete_marker: bool,
}

/// Versions in the order of their keys, the newest of each key first: see [`Bucket::versions`](crate::Bucket::versions). It goes on
/// after an error as [`Objects`](crate::Objects) does.
pub struct Versions(
    /// The lock is never taken. It only makes the listing `Sync`.
    Lock<BoxStream<'static, Result<ObjectVersion, Error>>>,
);

impl Versions {
    pub(crate) fn new(bucket: Bucket, prefix: Bytes) -> Self {
        let first = wire::ListVersions { prefix, ..Default::default() };
        let pages = unfold((bucket, Some(first)), |(bucket, ask)| async move {
            let ask = ask?;
            let (page, next) =
                match bucket.run("versions", &ask.prefix, bucket.client().versions(ask.clone())).await {
                    Ok(mut page) => {
                        page.versions.iter_mut().for_each(objects::show_plain);
                        let next = page.next.map(|(after_key, after_version)| wire::ListVersions {
                            after_key,
                            after_version,
                            ..ask
                        });
                        (Ok(page.versions), next)
                    }
                    Err(error) if error.remedy() == Remedy::Retry => (Err(error), Some(ask)),
                    Err(error) => (Err(error), None),
                };
            Some((page, (bucket, next)))
        });
        let version = |S3Object { info, is_latest, is_marker, .. }| {
            Ok(ObjectVersion { info, is_latest, is_delete_marker: is_marker })
        };
        Self(Lock::new(
            pages.map_ok(move |page| iter(page.into_iter().map(version))).try_flatten().fuse().boxed(),
        ))
    }
}

impl Stream for Versions {
    type Item = Result<ObjectVersion, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.get_mut().poll_next_unpin(context)
    }
}

impl fmt::Debug for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Versions").finish_non_exhaustive()
    }
}
