//! Writing an object through [`AsyncWrite`].

use std::future::{Future, IntoFuture, Ready, poll_fn, ready};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use client::{FullReceipt, Receipt, Source, SourceError};
use env::{Clock, Env, Lock, Spawn, Task};
use futures_util::future::BoxFuture;
use os::Host;
use os::spawn::OsTask;
use proto::InvalidInput;
use tokio::io::{AsyncWrite, DuplexStream, duplex};
use tokio::sync::oneshot;
use tracing::Instrument;

use crate::body::Body;
use crate::error::Error;
use crate::put::{Commits, Describes, Put};

/// The bytes that a writer accepts before its put takes them.
const BUFFER_BYTES: usize = 1 << 20;
/// The longest interval at which a put learns that its idle writer is still there.
const HEARTBEAT_MAX: Duration = Duration::from_secs(1);

/// The cause of a put's end without an outcome.
const STOPPED: &str = "its task has panicked";

/// The body of a put that gives a [`Writer`].
#[derive(Debug)]
#[non_exhaustive]
pub struct Written;

impl Describes for Written {}
impl Commits for Written {}

/// Writes an object, which becomes visible at [`finish`](Self::finish): see [`Bucket::writer`](crate::Bucket::writer).
///
/// **A writer that is dropped stores nothing**, and the key stays unchanged. Neither `flush` nor `shutdown` makes bytes visible or
/// durable. The program may pause between two writes, but has to finish within a week.
///
/// When the put fails, the next write returns an [`io::Error`] that has the [`Error`] inside. To repeat the put, write all bytes
/// to a new writer.
#[must_use = "nothing is stored before `finish`"]
#[derive(Debug)]
pub struct Writer {
    put: Running,
    pipe: DuplexStream,
    is_finished: Arc<AtomicBool>,
    is_shut_down: bool,
    /// The text of the put's error, once a write has returned that.
    outcome: Result<oneshot::Receiver<Result<FullReceipt, Error>>, String>,
}

/// A put on a task of its own, which ends with this value.
struct Running {
    /// An aborted task drops its future some time later, on another thread. The program's next put could begin before that, and this
    /// one could overwrite it. So the future is kept here, where `drop` takes it away at once.
    future: Arc<Lock<Option<BoxFuture<'static, ()>>>>,
    task: OsTask,
}

impl Running {
    fn start(host: &Host, put: BoxFuture<'static, ()>) -> Self {
        let future = Arc::new(Lock::new(Some(put)));
        let shared = future.clone();
        let drive = poll_fn(move |context| {
            let mut shared = shared.lock();
            // If the put panics, it is dropped here, and the writer learns of that.
            let Some(mut put) = shared.take() else { return Poll::Ready(()) };
            let polled = put.as_mut().poll(context);
            if polled.is_pending() {
                *shared = Some(put);
            }
            polled
        });
        Self { future, task: host.spawn().spawn("writer", drive) }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        drop(self.future.lock().take());
        self.task.abort();
    }
}

impl std::fmt::Debug for Running {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Running")
    }
}

impl IntoFuture for Put<Written> {
    type Output = Result<Writer, Error>;
    type IntoFuture = Ready<Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let Self { bucket, key, options, facts, .. } = self;
        let key = match key {
            Ok(key) => key,
            Err(error) => return ready(Err(error.into())),
        };
        let (pipe, other_end) = duplex(BUFFER_BYTES);
        let (sender, outcome) = oneshot::channel();
        let is_finished = Arc::<AtomicBool>::default();
        let host = bucket.client().env().clone();
        let source = Pipe {
            body: Body::reader(other_end),
            is_finished: is_finished.clone(),
            host: host.clone(),
            heartbeat: options.timeout.map_or(HEARTBEAT_MAX, |idle| HEARTBEAT_MAX.min(idle / 2)),
            progress: Arc::default(),
        };
        // The put has a task of its own, since it has to go on while the program does not write.
        let put = async move {
            let put = bucket
                .run("writer", key.as_bytes(), bucket.objects().put_in_full(&key, source, options, facts))
                .await;
            if let Ok(stored) = &put {
                bucket.calls().note_put(stored.receipt.size);
            }
            drop(sender.send(put));
        };
        let put = Running::start(&host, Box::pin(put.in_current_span()));
        ready(Ok(Writer { put, pipe, is_finished, is_shut_down: false, outcome: Ok(outcome) }))
    }
}

impl Writer {
    /// Makes the object visible. If the future is dropped, the put stops, as any [put](crate::Bucket::put) does.
    ///
    /// # Errors
    ///
    /// As for a put.
    pub async fn finish(self) -> Result<Receipt, Error> {
        Ok(self.finish_with_sites().await?.receipt)
    }

    /// Like [`finish`](Self::finish). The receipt also names the sites that the object tolerates.
    ///
    /// # Errors
    ///
    /// As for a put.
    pub async fn finish_with_sites(self) -> Result<FullReceipt, Error> {
        let Self { put: _running, pipe, is_finished, outcome, .. } = self;
        is_finished.store(true, Ordering::Release);
        drop(pipe);
        let outcome = outcome.map_err(|cause| has_failed(&cause))?;
        outcome.await.map_err(|_| has_failed(STOPPED))?
    }

    /// Returns the error of a put that has ended, since no put succeeds before `finish`.
    fn poll_failure(&mut self, context: &mut Context<'_>) -> Poll<io::Error> {
        let outcome = match &mut self.outcome {
            Ok(outcome) => ready!(Pin::new(outcome).poll(context)),
            Err(cause) => return Poll::Ready(has_failed(cause).into()),
        };
        let error = outcome.ok().and_then(Result::err);
        self.outcome = Err(error.as_ref().map_or(STOPPED.to_owned(), ToString::to_string));
        Poll::Ready(error.unwrap_or_else(|| has_failed(STOPPED)).into())
    }
}

fn has_failed(cause: &str) -> Error {
    InvalidInput::new(format!("the put of this writer has failed before, so begin a new one: {cause}")).into()
}

impl AsyncWrite for Writer {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.is_shut_down {
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::BrokenPipe, "the writer is shut down")));
        }
        match ready!(Pin::new(&mut self.pipe).poll_write(context, bytes)) {
            Ok(written) => Poll::Ready(Ok(written)),
            Err(_) => self.poll_failure(context).map(Err),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(match self.poll_failure(context) {
            Poll::Ready(error) => Err(error),
            Poll::Pending => Ok(()),
        })
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.is_shut_down = true;
        self.poll_flush(context)
    }
}

/// The bytes of a writer, as the source of its put.
struct Pipe {
    body: Body,
    is_finished: Arc<AtomicBool>,
    host: Host,
    heartbeat: Duration,
    progress: Arc<AtomicU64>,
}

impl Source for Pipe {
    async fn read(&mut self, max: usize) -> Result<Option<Bytes>, SourceError> {
        loop {
            match self.host.clock().timeout(self.heartbeat, self.body.read(max)).await {
                Ok(Ok(None)) if !self.is_finished.load(Ordering::Acquire) => {
                    return Err(SourceError::new("the writer was dropped"));
                }
                Ok(piece) => return piece,
                Err(env::Elapsed) => _ = self.progress.fetch_add(1, Ordering::Relaxed),
            }
        }
    }

    fn count_progress_in(&mut self, counter: &Arc<AtomicU64>) {
        self.progress = counter.clone();
    }
}
