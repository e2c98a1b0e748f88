//! The frame around each call: its runtime, its span and its counters.

use std::collections::BTreeMap;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;

use env::{Clock, Lock, Monotonic};
use os::clock::OsClock;
use tracing::field::Empty;

use crate::error::Error;

/// The counters of a [`Cluster`](crate::Cluster) and its clones, since it was opened: see [`Cluster::metrics`](crate::Cluster::metrics).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Metrics {
    /// The counters of each call that was made, by the name of its method, such as `put` or `head`. Each page of a listing counts as a
    /// call of `list` or `versions`, and each piece of an object as one of `read`.
    pub calls: BTreeMap<&'static str, CallMetrics>,
    /// The plain bytes of the objects and parts that were stored.
    pub bytes_put: u64,
    /// The plain bytes that were read.
    pub bytes_read: u64,
    /// The part of the [memory limit](crate::Builder::memory_limit) that transfers have now. 0 without a limit.
    pub memory_bytes: u64,
}

/// The counters of one kind of call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CallMetrics {
    /// The calls that have succeeded.
    pub succeeded: u64,
    /// The calls that have returned an error, also for a missing object or a failed condition.
    pub failed: u64,
    /// The calls whose future was dropped.
    pub dropped: u64,
    /// The time of all these calls together.
    pub time: Duration,
}

/// The state that all calls of a cluster share.
#[derive(Debug, Default)]
pub(crate) struct Calls {
    is_closed: AtomicBool,
    counters: Lock<BTreeMap<&'static str, CallMetrics>>,
    bytes_put: AtomicU64,
    bytes_read: AtomicU64,
}

/// The subject of a call, for its span.
#[derive(Clone, Copy, Default)]
pub(crate) struct Subject<'a> {
    pub(crate) bucket: &'a str,
    /// A key or a prefix.
    pub(crate) key: &'a [u8],
}

impl Calls {
    /// Runs a call on the caller's task, with the timers and sockets of the library's runtime.
    pub(crate) async fn run<T>(
        &self,
        call: &'static str,
        subject: Subject<'_>,
        work: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let Subject { bucket, key } = subject;
        let span =
            tracing::info_span!("cadole", call, bucket, key = %String::from_utf8_lossy(key), error = Empty);
        let mut counted = Counted { calls: self, call, began: OsClock::new().now(), has_succeeded: None };
        let mut work = pin!(work);
        let result = poll_fn(|context| {
            // Without this check, the call would wait until its time is over for servers that it can no longer reach.
            if self.is_closed.load(Ordering::Relaxed) {
                return Poll::Ready(Err(Error::Closed));
            }
            span.in_scope(|| os::own_runtime::enter(|| work.as_mut().poll(context)))
        })
        .await;
        if let Err(error) = &result {
            span.record("error", tracing::field::debug(error.kind()));
        }
        counted.has_succeeded = Some(result.is_ok());
        result
    }

    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
    }

    pub(crate) fn note_put(&self, bytes: u64) {
        self.bytes_put.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn note_read(&self, bytes: usize) {
        self.bytes_read.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(crate) fn metrics(&self, memory_bytes: u64) -> Metrics {
        Metrics {
            calls: self.counters.lock().clone(),
            bytes_put: self.bytes_put.load(Ordering::Relaxed),
            bytes_read: self.bytes_read.load(Ordering::Relaxed),
            memory_bytes,
        }
    }
}

/// Counts a call when it ends, in whichever way.
struct Counted<'a> {
    calls: &'a Calls,
    call: &'static str,
    began: Monotonic,
    /// `None` until the call returns.
    has_succeeded: Option<bool>,
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        let took = OsClock::new().now().since(self.began);
        let mut counters = self.calls.counters.lock();
        let counters = counters.entry(self.call).or_default();
        counters.time += took;
        match self.has_succeeded {
            Some(true) => counters.succeeded += 1,
            Some(false) => counters.failed += 1,
            None => counters.dropped += 1,
        }
    }
}
