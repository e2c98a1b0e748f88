//! The failed attempts for the part that a reader waits for. This module never waits.

use std::time::Duration;

use env::Monotonic;

use crate::error::GetError;

/// The failures since a part has last arrived.
#[derive(Default)]
pub(super) struct Retries {
    /// Number of times that the part was requested again.
    count: u32,
    /// The time of the first failure. All further attempts share one timeout, which begins then.
    first_failed_at: Option<Monotonic>,
    /// The error of the previous attempt.
    previous_error: Option<GetError>,
}

impl Retries {
    pub(super) fn count(&self) -> u32 {
        self.count
    }

    pub(super) fn has_failed(&self) -> bool {
        self.first_failed_at.is_some()
    }

    /// The time that is left for further attempts. The first call after a failure starts the timeout.
    pub(super) fn time_left(&mut self, now: Monotonic, timeout: Duration) -> Duration {
        let first_failed_at = *self.first_failed_at.get_or_insert(now);
        first_failed_at.after(timeout).since(now)
    }

    /// Notes that the part is requested again after `error`.
    pub(super) fn note_retry(&mut self, error: GetError) {
        self.count += 1;
        self.previous_error = Some(error);
    }

    /// Chooses the error to report for an attempt that has failed with `error`.
    pub(super) fn most_telling(&mut self, error: GetError, timeout: Duration) -> GetError {
        let previous_error = self.previous_error.take();
        let GetError::DeadlineExceeded { reasons, .. } = error else { return error };
        match previous_error {
            // The attempt had too little time to learn a reason.
            Some(previous_error) if reasons.lines().is_empty() => previous_error,
            // The attempt may have had only the rest of the timeout, but the caller has waited for all of it.
            _ => GetError::DeadlineExceeded { after: timeout, reasons },
        }
    }
}
