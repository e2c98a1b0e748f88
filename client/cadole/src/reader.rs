//! Reading an object through [`AsyncRead`] and [`AsyncSeek`].

use std::fmt;
use std::io::{self, SeekFrom};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use client::{GetError, ObjectInfo};
use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncSeek, ReadBuf};

use crate::bucket::Bucket;
use crate::error::Error;
use crate::get::Object;

/// Reads one version of an object like a file: see [`Bucket::reader`].
///
/// All bytes belong to the version that [`info`](Self::info) describes. If that version is gone, a read fails. Its
/// [`io::Error`] then has an [`Error::Get`] with [`GetError::Changed`] inside. After any error, the next read tries again at
/// the same position.
///
/// A read after a far seek asks the cluster again, and fetches three stripes ahead. For a few scattered bytes,
/// [`Get::range`](crate::Get::range) is cheaper. A read that is dropped loses no bytes. Dropping the reader stops its reads.
pub struct Reader {
    bucket: Bucket,
    info: ObjectInfo,
    position: u64,
    state: State,
}

enum State {
    Closed,
    Opening(BoxFuture<'static, Result<Object, Error>>),
    Open(Box<Object>),
}

impl Reader {
    pub(crate) fn new(bucket: Bucket, object: Object) -> Self {
        Self { bucket, info: object.info().clone(), position: 0, state: State::Open(Box::new(object)) }
    }

    /// The metadata of the version.
    pub fn info(&self) -> &ObjectInfo {
        &self.info
    }

    fn open(&self) -> State {
        let version = self.info.version;
        let get = self.bucket.get(self.info.key.as_bytes()).version(version).range(self.position..);
        State::Opening(Box::pin(async move {
            get.await.map_err(|error| match error {
                Error::Get(GetError::NoSuchObject(_)) => GetError::Changed { version }.into(),
                other => other,
            })
        }))
    }
}

impl AsyncRead for Reader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        while self.position < self.info.size {
            let next = match &mut self.state {
                State::Closed => Ok(self.open()),
                State::Opening(opening) => ready!(opening.as_mut().poll(context))
                    .map(Box::new)
                    .map(State::Open)
                    .map_err(io::Error::other),
                State::Open(object) => {
                    let before = buffer.filled().len();
                    match ready!(Pin::new(&mut **object).poll_read(context, buffer)) {
                        Ok(()) => {
                            self.position += (buffer.filled().len() - before) as u64;
                            break;
                        }
                        Err(error) => Err(error),
                    }
                }
            };
            self.state = State::Closed;
            self.state = next?;
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncSeek for Reader {
    fn start_seek(mut self: Pin<&mut Self>, to: SeekFrom) -> io::Result<()> {
        let position = match to {
            SeekFrom::Start(offset) => Some(offset),
            SeekFrom::End(offset) => self.info.size.checked_add_signed(offset),
            SeekFrom::Current(offset) => self.position.checked_add_signed(offset),
        };
        let outside = || {
            io::Error::new(io::ErrorKind::InvalidInput, "the position is before the first byte, or too large")
        };
        let position = position.ok_or_else(outside)?;
        let is_there = match (position.checked_sub(self.position), &mut self.state) {
            (Some(0), _) => true,
            (Some(ahead), State::Open(object)) => object.skip_at_hand(ahead),
            _ => false,
        };
        if !is_there {
            self.state = State::Closed;
        }
        self.position = position;
        Ok(())
    }

    fn poll_complete(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<u64>> {
        Poll::Ready(Ok(self.position))
    }
}

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { info, position, .. } = self;
        f.debug_struct("Reader").field("info", info).field("position", position).finish_non_exhaustive()
    }
}
