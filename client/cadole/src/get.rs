//! Getting an object.

use std::fmt;
use std::future::{Future, IntoFuture};
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use client::{GetError, GetOptions, ObjectInfo, Selection};
use env::Lock;
use futures_util::stream::{BoxStream, Stream, StreamExt, TryStreamExt, unfold};
use objects::Download;
use os::Host;
use proto::{InvalidInput, ObjectKey, Version};
use tokio::io::{AsyncRead, ReadBuf};

use crate::bucket::Bucket;
use crate::error::Error;

/// Maximum memory that [`Object::bytes`] allocates in advance. More is allocated only as the bytes arrive.
const CAPACITY_MAX: u64 = 64 << 20;

/// A get that begins when it is awaited: see [`Bucket::get`](crate::Bucket::get).
#[must_use = "nothing is read before this is awaited"]
#[derive(Debug)]
pub struct Get {
    bucket: Bucket,
    key: Result<ObjectKey, InvalidInput>,
    options: GetOptions,
    selection: Selection,
    begins_slowly: bool,
}

impl Get {
    pub(crate) fn new(bucket: Bucket, key: Result<ObjectKey, InvalidInput>) -> Self {
        Self {
            bucket,
            key,
            options: GetOptions::default(),
            selection: Selection::default(),
            begins_slowly: false,
        }
    }

    /// Fetches few bytes first, for a reader that may seek at any time.
    pub(crate) fn beginning_slowly(self) -> Self {
        Self { begins_slowly: true, ..self }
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
            let Self { bucket, key, options, selection, begins_slowly } = self;
            let key = key?;
            let mut download =
                bucket.run("get", key.as_bytes(), bucket.objects().get(&key, selection, options)).await?;
            if begins_slowly {
                download.begin_slowly();
            }
            Ok(Object::new(bucket, download))
        })
    }
}

/// An object whose bytes arrive in order while they are read. An object is a [`Stream`] and an [`AsyncRead`],
/// and [`bytes`](Self::bytes) returns all bytes at once.
///
/// Every byte is verified before it is returned, and belongs to the version that [`info`](Self::info) describes.
/// After an error, the next read goes on at the same byte, or fails again: the end comes only after the last byte.
/// A read that is dropped loses no bytes: the next one continues in the same place. Dropping the object stops its reads.
pub struct Object {
    info: ObjectInfo,
    range: Range<u64>,
    /// The lock is never taken. It only makes the object `Sync`.
    stream: Lock<BoxStream<'static, Result<Bytes, Error>>>,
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
    pub(crate) fn new(bucket: Bucket, download: Download<Host>) -> Self {
        let info = download.object().info.clone();
        let range = download.range();
        let reading = Reading { bucket, key: info.key.clone(), download, gone: None };
        let stream = unfold(Box::new(reading), |mut reading| async move {
            Some((reading.next().await.transpose()?, reading))
        });
        Self { info, range, stream: Lock::new(stream.fuse().boxed()), rest: Bytes::new() }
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

/// The state of an object's stream.
struct Reading {
    bucket: Bucket,
    key: ObjectKey,
    download: Download<Host>,
    /// The version, once a read has found it replaced.
    gone: Option<Version>,
}

impl Reading {
    async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        // The first error advises to repeat the get. A caller who repeats only the read must not do so for ever.
        if let Some(version) = self.gone {
            return Err(Error::Gone { version });
        }
        let next = self.bucket.run("read", self.key.as_bytes(), self.download.next()).await;
        match &next {
            Ok(Some(piece)) => self.bucket.calls().note_read(piece.len()),
            Err(Error::Get(GetError::Changed { version })) => self.gone = Some(*version),
            _ => {}
        }
        next
    }
}

impl Stream for Object {
    type Item = Result<Bytes, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if !self.rest.is_empty() {
            return Poll::Ready(Some(Ok(std::mem::take(&mut self.rest))));
        }
        self.stream.get_mut().poll_next_unpin(context)
    }
}

impl AsyncRead for Object {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        while self.rest.is_empty() {
            match ready!(self.stream.get_mut().poll_next_unpin(context)) {
                Some(piece) => self.rest = piece?,
                None => return Poll::Ready(Ok(())),
            }
        }
        let length = self.rest.len().min(buffer.remaining());
        let piece = self.rest.split_to(length);
        buffer.put_slice(&piece);
        Poll::Ready(Ok(()))
    }
}
