//! The processor time under each [`Lock`](crate::Lock), in programs that are compiled with `--cfg lock_times`.
//!
//! One thread holds a lock at a time, so the busiest lock limits a process however many cores it has. Usual builds cannot measure
//! that, since the guard of a `Lock` is the one of the standard library. The log filter `env::lock_times=trace` shows the times.

use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{LockResult, Mutex, MutexGuard, OnceLock, PoisonError, TryLockError};
use std::time::Duration;

/// A lock writes a line whenever it has been held this long.
const REPORT_EVERY_NS: u64 = 1_000_000;

static THREAD_TIME: OnceLock<fn() -> Duration> = OnceLock::new();

/// Starts the measurement. `thread_time` returns the processor time of the calling thread.
pub fn measure_with(thread_time: fn() -> Duration) {
    THREAD_TIME.set(thread_time).ok();
}

fn thread_time() -> Duration {
    THREAD_TIME.get().map_or(Duration::ZERO, |time| time())
}

/// A [`Mutex`] that counts the time for which it is held.
#[derive(Debug, Default)]
pub struct TimedMutex<T: ?Sized> {
    unreported_ns: AtomicU64,
    mutex: Mutex<T>,
}

impl<T> TimedMutex<T> {
    /// Guards `value`.
    pub const fn new(value: T) -> Self {
        Self { unreported_ns: AtomicU64::new(0), mutex: Mutex::new(value) }
    }
}

#[allow(clippy::missing_errors_doc, reason = "the signatures are those of `Mutex`")]
impl<T: ?Sized> TimedMutex<T> {
    /// As [`Mutex::lock`].
    pub fn lock(&self) -> LockResult<TimedGuard<'_, T>> {
        Ok(self.time(self.mutex.lock().unwrap_or_else(PoisonError::into_inner)))
    }

    /// As [`Mutex::try_lock`].
    pub fn try_lock(&self) -> Result<TimedGuard<'_, T>, TryLockError<MutexGuard<'_, T>>> {
        self.mutex.try_lock().map(|guard| self.time(guard))
    }

    /// As [`Mutex::get_mut`].
    pub fn get_mut(&mut self) -> LockResult<&mut T> {
        self.mutex.get_mut()
    }

    fn time<'a>(&'a self, guard: MutexGuard<'a, T>) -> TimedGuard<'a, T> {
        let name = std::any::type_name::<T>();
        TimedGuard { guard, _hold: Hold { unreported_ns: &self.unreported_ns, name, since: thread_time() } }
    }
}

/// A held lock.
pub struct TimedGuard<'a, T: ?Sized> {
    guard: MutexGuard<'a, T>,
    /// Dropped after `guard`, so the lock is free while the log is written.
    _hold: Hold<'a>,
}

struct Hold<'a> {
    unreported_ns: &'a AtomicU64,
    name: &'static str,
    since: Duration,
}

impl Drop for Hold<'_> {
    fn drop(&mut self) {
        let held = thread_time().saturating_sub(self.since);
        let unreported_ns = self.unreported_ns;
        unreported_ns.fetch_add(held.as_nanos().try_into().unwrap_or(0), Ordering::Relaxed);
        if unreported_ns.load(Ordering::Relaxed) >= REPORT_EVERY_NS {
            let cpu_us = unreported_ns.swap(0, Ordering::Relaxed) / 1000;
            // The address tells the locks of one type apart.
            let number = std::ptr::from_ref(unreported_ns).addr();
            tracing::trace!(lock = self.name, number, cpu_us, "a lock was held");
        }
    }
}

impl<T: ?Sized> Deref for TimedGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.guard
    }
}

impl<T: ?Sized> DerefMut for TimedGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.guard
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    thread_local! {
        static USED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
    }

    fn compute(microseconds: u64) {
        USED.set(USED.get() + Duration::from_micros(microseconds));
    }

    #[test]
    fn only_the_time_under_the_lock_counts() {
        measure_with(|| USED.get());
        let mutex = TimedMutex::new(0);
        for _ in 0..2 {
            compute(100);
            let mut guard = mutex.lock().unwrap();
            *guard += 1;
            compute(7);
        }
        assert_eq!(mutex.unreported_ns.load(Ordering::Relaxed), 14_000);
        assert_eq!(*mutex.try_lock().unwrap(), 2);
    }
}
