//! Getting an object.

use std::fmt;
use std::future::{Future, IntoFuture};
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use client::{GetError, GetOptions, ObjectInfo, ObjectStream, Selection};
use futures_util::stream::{BoxStream, Stream, StreamExt, TryStreamExt, unfold};
use os::Host;
use proto::{InvalidInput, ObjectKey, Version};
use tokio::io::{AsyncRead, ReadBuf};

use crate::error::Error;

/// Maximum memory that [`Object::bytes`] allocates in advance. More is allocated only as the bytes arrive.
const CAPACITY_MAX: u64 = 64 << 20;

/// A get that begins when it is awaited: see [`Bucket::get`](crate::Bucket::get).
#[must_use = "nothing is read before this is awaited"]
#[derive(Debug)]
pub struct Get {
    bucket: client::Bucket<Host>,
    key: Result<ObjectKey, InvalidInput>,
    options: GetOptions,
    selection: Selection,
}

impl Get {
    pub(crate) fn new(bucket: client::Bucket<Host>, key: Result<ObjectKey, InvalidInput>) -> Self {
        Self { bucket, key, options: GetOptions::default(), selection: Selection::default() }
    }

    /// Reads only the bytes of `range`, which is cut at the end of the object. A range that begins beyond that end is
    /// [refused](GetError::BadRange).
    pub fn range(mut self, range: impl RangeBounds<u64>) -> Self {
        let start = match range.start_bound() {
            Bound::Included(first) => *first,
            Bound::Excluded(before) => before.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(last) => last.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        self.options.range = Some(start..end);
        self.selection.suffix = None;
        self
    }

    /// Reads only the last `bytes` bytes, or all of a shorter object. This replaces a range.
    pub fn suffix(mut self, bytes: u64) -> Self {
        self.options.range = None;
        self.selection.suffix = Some(bytes);
        self
    }

    /// Reads this version, which may be an older one. Two ranges of one version always fit together.
    pub fn version(mut self, version: Version) -> Self {
        self.selection.version = Some(version);
        self
    }

    /// Reads the object only if it still has this version. Otherwise the error
    /// [`is_precondition_failed`](Error::is_precondition_failed).
    pub fn if_version(mut self, version: Version) -> Self {
        self.selection.if_version = Some(version);
        self
    }

    /// Sets the time limit of one stripe. The default is 30 seconds.
    pub fn timeout(mut self, stripe: Duration) -> Self {
        self.options.timeout = Some(stripe);
        self
    }
}

impl IntoFuture for Get {
    type Output = Result<Object, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let key = self.key?;
            let stream = self.bucket.select(&key, self.selection, self.options).await?;
            if stream.s3_object().facts.encryption.is_some() {
                return Err(Error::Encrypted { key });
            }
            Ok(Object::new(stream))
        })
    }
}

/// An object whose bytes arrive in order while they are read. An object is a [`Stream`] and an [`AsyncRead`],
/// and [`bytes`](Self::bytes) returns all bytes at once.
///
/// Every byte is verified before it is returned, and belongs to the version that [`info`](Self::info) describes.
/// After an error, the remaining bytes do not arrive. A read that is dropped loses no bytes: the next one continues
/// in the same place. Dropping the object stops its reads.
pub struct Object {
    info: ObjectInfo,
    range: Range<u64>,
    stream: BoxStream<'static, Result<Bytes, Error>>,
    /// The part of the last piece that a reader has not taken yet.
    rest: Bytes,
}

impl fmt::Debug for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { info, range, .. } = self;
        f.debug_struct("Object").field("info", info).field("range", range).finish_non_exhaustive()
    }
}

impl Object {
    pub(crate) fn new(stream: ObjectStream<Host>) -> Self {
        let (info, range) = (stream.info().clone(), stream.range());
        let version = info.version;
        let stream = unfold(Some(stream), move |stream| async move {
            let mut stream = stream?;
            let next = stream.next().await;
            // Before its first piece, the stream may change to a newer version, which `info` does not describe.
            if stream.info().version != version {
                return Some((Err(GetError::Changed { version }.into()), None));
            }
            Some((next.map_err(Error::from).transpose()?, Some(stream)))
        });
        Self { info, range, stream: stream.fuse().boxed(), rest: Bytes::new() }
    }

    /// Skips bytes if they have arrived already, and returns whether they have.
    pub(crate) fn skip_at_hand(&mut self, bytes: u64) -> bool {
        let at_hand = usize::try_from(bytes).ok().filter(|bytes| *bytes <= self.rest.len());
        at_hand.map(|bytes| self.rest.split_to(bytes)).is_some()
    }

    /// The metadata of the object.
    pub fn info(&self) -> &ObjectInfo {
        &self.info
    }

    /// The range of the object that this stream returns.
    pub fn range(&self) -> Range<u64> {
        self.range.clone()
    }

    /// Returns all bytes that have not been read yet, in memory. Dropping the future stops the reads.
    ///
    /// # Errors
    ///
    /// When some of the bytes do not arrive.
    pub async fn bytes(mut self) -> Result<Bytes, Error> {
        let Some(first) = self.try_next().await? else { return Ok(Bytes::new()) };
        let Some(second) = self.try_next().await? else { return Ok(first) };
        let length = (self.range.end - self.range.start).min(CAPACITY_MAX);
        let mut all = BytesMut::with_capacity(usize::try_from(length).unwrap_or_default());
        all.extend_from_slice(&first);
        all.extend_from_slice(&second);
        while let Some(piece) = self.try_next().await? {
            all.extend_from_slice(&piece);
        }
        Ok(all.freeze())
    }
}

impl Stream for Object {
    type Item = Result<Bytes, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if !self.rest.is_empty() {
            return Poll::Ready(Some(Ok(std::mem::take(&mut self.rest))));
        }
        self.stream.poll_next_unpin(context)
    }
}

impl AsyncRead for Object {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        while self.rest.is_empty() {
            match ready!(self.stream.poll_next_unpin(context)) {
                Some(piece) => self.rest = piece.map_err(io::Error::other)?,
                None => return Poll::Ready(Ok(())),
            }
        }
        let length = self.rest.len().min(buffer.remaining());
        let piece = self.rest.split_to(length);
        buffer.put_slice(&piece);
        Poll::Ready(Ok(()))
    }
}
