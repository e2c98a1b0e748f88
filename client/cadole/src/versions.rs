//! Listing the versions of objects.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use client::{ObjectInfo, S3Object};
use futures_util::stream::{BoxStream, Stream, StreamExt, TryStreamExt, iter, try_unfold};
use os::Host;
use proto::wire;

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

/// Versions in the order of their keys, the newest of each key first: see [`Bucket::versions`](crate::Bucket::versions). After an
/// error the stream ends.
pub struct Versions(BoxStream<'static, Result<ObjectVersion, Error>>);

impl Versions {
    pub(crate) fn new(bucket: client::Bucket<Host>, prefix: Bytes) -> Self {
        let pages = try_unfold(Some((Bytes::new(), 0)), move |after| {
            let bucket = bucket.clone();
            let prefix = prefix.clone();
            async move {
                let Some((after_key, after_version)) = after else { return Ok(None) };
                let page = bucket.versions(wire::ListVersions {
                    prefix,
                    after_key,
                    after_version,
                    ..Default::default()
                });
                page.await.map(|page| Some((page.versions, page.next))).map_err(Error::from)
            }
        });
        let version = |S3Object { info, is_latest, is_marker, .. }| {
            Ok(ObjectVersion { info, is_latest, is_delete_marker: is_marker })
        };
        Self(pages.map_ok(move |page| iter(page.into_iter().map(version))).try_flatten().fuse().boxed())
    }
}

impl Stream for Versions {
    type Item = Result<ObjectVersion, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_next_unpin(context)
    }
}

impl fmt::Debug for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Versions").finish_non_exhaustive()
    }
}
