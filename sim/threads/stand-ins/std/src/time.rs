//! A clock that stands still, unless a wait times out. A schedule has to repeat exactly, however long it takes.

use std::cell::Cell;
use std::ops::Sub;

pub use std::time::Duration;

thread_local! {
    static NOW: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Lets time pass. Loom does not see the clock, so only the thread that reads it may call this.
pub fn advance(duration: Duration) {
    NOW.set(NOW.get() + duration);
}

/// A point in time.
#[derive(Clone, Copy, Debug)]
pub struct Instant(Duration);

impl Instant {
    /// The current time.
    pub fn now() -> Self {
        Self(NOW.get())
    }

    /// The time since this point.
    pub fn elapsed(&self) -> Duration {
        Self::now() - *self
    }

    /// The time since `earlier`, or zero.
    pub fn duration_since(&self, earlier: Self) -> Duration {
        *self - earlier
    }

    /// The time since `earlier`, or zero.
    pub fn saturating_duration_since(&self, earlier: Self) -> Duration {
        *self - earlier
    }
}

impl Sub for Instant {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}
