//! Retries with a back-off that grows with each failure, up to a bound.

use std::time::Duration;

use env::{BackOff, Monotonic};

/// The consecutive failures of one operation.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Retry {
    failures: u32,
    not_before: Monotonic,
}

impl Retry {
    /// Records one more failure. The back-off is `min` after the first failure, doubles with each further one, and is
    /// at most `max`.
    pub(crate) fn fail(&mut self, now: Monotonic, min: Duration, max: Duration) {
        self.not_before = now.after(BackOff::new(min, max).pause(self.failures));
        self.failures = self.failures.saturating_add(1);
    }

    /// The number of consecutive failures.
    pub(crate) const fn failures(&self) -> u32 {
        self.failures
    }

    /// The end of the back-off.
    pub(crate) const fn not_before(&self) -> Monotonic {
        self.not_before
    }

    /// Is it too early to try again?
    pub(crate) fn waits(&self, now: Monotonic) -> bool {
        now < self.not_before
    }
}
