//! Reading an object through [`AsyncRead`] and [`AsyncSeek`].

use std::fmt;
use std::io::{self, SeekFrom};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use client::{GetError, ObjectInfo};
use env::Lock;
use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncSeek, ReadBuf};

use crate::bucket::Bucket;
use crate::error::Error;
use crate::get::Object;

/// Reads one version of an object like a file: see [`Bucket::reader`].
///
/// All bytes belong to the version that [`info`](Self::info) describes. If that version is gone, a read fails. Its
/// [`io::Error`] then has an [`Error`] of the kind [`Changed`](crate::ErrorKind::Changed) inside. After any error, the next read tries
/// again at the same position.
///
/// A read after a far seek asks the cluster again, and fetches 64 KiB. That doubles while the program reads on, up to three stripes.
/// A read that is dropped loses no bytes. Dropping the reader stops its reads.
pub struct Reader {
    bucket: Bucket,
    info: ObjectInfo,
    position: u64,
    state: State,
    /// The last read has found the version replaced.
    was_changed: bool,
}

enum State {
    Closed,
    /// The lock is never taken. It only makes the reader `Sync`.
    Opening(Lock<BoxFuture<'static, Result<Object, Error>>>),
    Open(Box<Object>),
}

impl Reader {
    pub(crate) fn new(bucket: Bucket, object: Object) -> Self {
        Self {
            bucket,
            info: object.info().clone(),
            position: 0,
            state: State::Open(Box::new(object)),
            was_changed: false,
        }
    }

    /// The metadata of the version.
    pub fn info(&self) -> &ObjectInfo {
        &self.info
    }

    fn open(&self) -> State {
        let version = self.info.version;
        let get = self
            .bucket
            .get(self.info.key.as_bytes())
            .version(version)
            .range(self.position..)
            .beginning_slowly();
        // The first error advises to open the object again. A caller who repeats only the read must not do so for ever.
        let changed =
            if self.was_changed { Error::Gone { version } } else { GetError::Changed { version }.into() };
        State::Opening(Lock::new(Box::pin(async move {
            get.await.map_err(|error| match error {
                Error::Get(GetError::NoSuchObject(_)) => changed,
                other => other,
            })
        })))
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
                State::Opening(opening) => ready!(opening.get_mut().as_mut().poll(context))
                    .map(Box::new)
                    .map(State::Open)
                    .map_err(io::Error::from),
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
            if let Err(error) = &next {
                self.was_changed = error.kind() == io::ErrorKind::StaleNetworkFileHandle;
            }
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
