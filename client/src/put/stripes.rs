//! The stripes of a put that are still to be written.
//!
//! A source gives its bytes only once, and a stripe may be half read when an extent ends. So one stream and one backlog outlive all
//! extents of the put, and each extent continues where the last one has stopped.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use env::{Clock, Elapsed, Env};
use futures_util::stream::{FusedStream, Stream, StreamExt, unfold};

use super::Put;
use super::backlog::Backlog;
use crate::error::PutError;
use crate::source::{Feed, Source};

/// The stripes of a source, in order. Dropping a wait for the next stripe loses nothing.
pub(super) trait StripeStream:
    Stream<Item = Result<Bytes, PutError>> + FusedStream + Unpin + Send
{
}

impl<S> StripeStream for S where S: Stream<Item = Result<Bytes, PutError>> + FusedStream + Unpin + Send {}

/// Cuts the rest of the feed into stripes.
///
/// The stream borrows the feed, so nothing else can ask the feed for its checksum. The stream therefore stores the checksum of all
/// stripes that it has returned in `crc32c`.
pub(super) fn cut<S: Source>(
    feed: &mut Feed<S>,
    stripe_bytes: usize,
    crc32c: &AtomicU32,
) -> impl FusedStream<Item = Result<Bytes, PutError>> + Send {
    let stream = unfold(feed, move |feed| async move {
        let stripe = match feed.stripe(stripe_bytes).await {
            Ok(Some(bytes)) => Ok(bytes),
            Ok(None) => return None,
            Err(error) => Err(error),
        };
        crc32c.store(feed.returned_crc32c(), Ordering::Relaxed);
        Some((stripe, feed))
    });
    stream.fuse()
}

/// The stripes that are still to be written: first those of the backlog, and then those of the stream.
pub(super) struct Stripes<'a, S> {
    pub(super) stream: S,
    pub(super) backlog: Backlog,
    /// The checksum of all stripes that were read.
    pub(super) crc32c: &'a AtomicU32,
}

impl<S: StripeStream> Stripes<'_, S> {
    /// Waits until the backlog has a stripe. Returns false at the end of the source. Dropping the future loses nothing.
    pub(super) async fn has_more<E: Env>(&mut self, put: &Put<'_, E>) -> Result<bool, PutError> {
        if self.backlog.is_empty() {
            let next = put.within_idle_limit(async { self.stream.next().await.transpose() }).await?;
            self.backlog.stripes.extend(next);
        }
        Ok(!self.backlog.is_empty())
    }

    /// Decides between two extents whether a part ends there. It does if the source gives no stripe within `timeout`. A `timeout` of
    /// zero means that the part is due already.
    ///
    /// Returns the checksum of the written stripes if the part ends.
    pub(super) async fn end_of_part<E: Env>(
        &mut self,
        put: &Put<'_, E>,
        timeout: Duration,
    ) -> Result<Option<u32>, PutError> {
        // The checksum covers the backlog too, so it fits the written stripes only while the backlog is empty.
        if !self.backlog.is_empty() {
            return Ok(None);
        }
        let crc32c = self.crc32c.load(Ordering::Relaxed);
        match put.session.env.clock().timeout(timeout, self.has_more(put)).await {
            Err(Elapsed) => Ok(Some(crc32c)),
            Ok(Ok(true)) if timeout.is_zero() => Ok(Some(crc32c)),
            // The next stripe has come in time.
            Ok(Ok(true)) => Ok(None),
            // The source has ended, so the last commit of the put takes these extents.
            Ok(Ok(false)) => Ok(None),
            Ok(Err(error)) => Err(error),
        }
    }
}
