//! The time that this server takes to flush its log.
//!
//! A follower acknowledges entries when its log is flushed, so slow flushes delay every change.

use std::sync::Arc;
use std::time::Duration;

use env::{Lock, LockGuard, Monotonic};
use proto::limits::SLOW_FLUSH_MS;
use tracing::warn;

use crate::raft::progress::{Progress, Store};

/// Flushes are judged by their mean over this period.
const PERIOD: Duration = Duration::from_secs(60);
/// With fewer flushes in a period, their mean says nothing about the disk.
const FLUSHES_MIN: u32 = 10;
/// Time between two warnings in the log.
const TELL_EVERY: Duration = Duration::from_secs(60 * 60);

/// Times of flushes. Clones share one set.
#[derive(Clone, Debug)]
pub struct FlushTimes {
    progress: Progress,
    times: Arc<Lock<Times>>,
}

impl FlushTimes {
    /// Times flushes by this clock.
    pub fn new(now: impl Fn() -> Monotonic + Send + Sync + 'static) -> Self {
        Self { progress: Progress::new(now), times: Arc::default() }
    }

    /// The steps of work that are under way. Each flush is one of them.
    pub(crate) fn progress(&self) -> &Progress {
        &self.progress
    }

    /// Times one flush, and logs a warning when flushes are slow.
    pub(crate) async fn time<T>(&self, flush: impl Future<Output = T>) -> T {
        let began = self.progress.now();
        let busy = self.progress.begin_on(Store::Log);
        let output = flush.await;
        drop(busy);
        let now = self.progress.now();
        let slow = self.times().note(now, now.since(began));
        if let Some(mean) = slow {
            warn!(
                mean_ms = mean.as_millis(),
                "this metadata server is slow to flush its log, and every change waits for that: put its data on an SSD of \
                 its own"
            );
        }
        output
    }

    /// Mean time of a flush in the last minute, in milliseconds; 0 when there were too few.
    pub(crate) fn mean_ms(&self) -> u64 {
        let mean = self.times().mean(self.progress.now());
        u64::try_from(mean.as_millis()).unwrap_or(u64::MAX)
    }

    fn times(&self) -> LockGuard<'_, Times> {
        self.times.lock()
    }
}

#[derive(Debug, Default)]
struct Times {
    /// Start of the present period.
    began: Monotonic,
    flushes: u32,
    total: Duration,
    /// The last complete period: its end, and the mean of its flushes.
    last: Option<(Monotonic, Duration)>,
    logged: Option<Monotonic>,
}

impl Times {
    /// Counts a flush. Returns the mean when a warning about slow flushes is due.
    fn note(&mut self, now: Monotonic, took: Duration) -> Option<Duration> {
        self.flushes += 1;
        self.total += took;
        if now.since(self.began) < PERIOD {
            return None;
        }
        let mean = if self.flushes < FLUSHES_MIN { Duration::ZERO } else { self.total / self.flushes };
        self.last = Some((now, mean));
        (self.began, self.flushes, self.total) = (now, 0, Duration::ZERO);
        let is_slow = mean >= Duration::from_millis(SLOW_FLUSH_MS);
        let was_logged = self.logged.is_some_and(|logged| now.since(logged) < TELL_EVERY);
        if !is_slow || was_logged {
            return None;
        }
        self.logged = Some(now);
        Some(mean)
    }

    fn mean(&self, now: Monotonic) -> Duration {
        self.last.filter(|(ended, _)| now.since(*ended) < PERIOD * 2).map_or(Duration::ZERO, |(_, mean)| mean)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Slow flushes are reported once an hour, and no longer when they are fast again. Too few flushes are never reported.
    #[test]
    fn slow_disks_are_logged() {
        let at = |seconds| Monotonic::new(Duration::from_secs(seconds));
        let mut times = Times::default();
        let slow = Duration::from_millis(SLOW_FLUSH_MS);
        let logged: Vec<u64> = (1..=7200).filter(|s| times.note(at(*s), slow).is_some()).collect();
        assert_eq!(logged, [60, 3660]);
        assert_eq!((times.mean(at(7200)), times.mean(at(7400))), (slow, Duration::ZERO));
        assert!((7200..10_000).all(|s| times.note(at(s), slow / 2).is_none()));
        assert_eq!(times.mean(at(10_000)), slow / 2);
        let mut idle = Times::default();
        assert!((1..100).all(|minute| idle.note(at(minute * 60), slow * 9).is_none()));
    }
}
