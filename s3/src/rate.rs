//! A limit on the units per second: requests, or bytes.

use std::time::Duration;

use env::Monotonic;

/// Unused allowance is kept for this time, so a second's worth may come at once.
const BURST: Duration = Duration::from_secs(1);

/// The use of a rate so far.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Rate {
    per_s: u64,
    /// The time at which everything that was spent is paid for.
    paid: Monotonic,
}

impl Rate {
    /// How far the use is ahead of the limit and its burst. A changed limit forgives the debt of the earlier one.
    pub(crate) fn debt(&mut self, per_s: u64, now: Monotonic) -> Duration {
        if self.per_s != per_s {
            *self = Self { per_s, paid: now };
        }
        self.paid.since(now).saturating_sub(BURST)
    }

    /// Spends units, and returns the debt after that.
    pub(crate) fn spend(&mut self, units: u64, per_s: u64, now: Monotonic) -> Duration {
        self.debt(per_s, now);
        let nanos = u128::from(units) * 1_000_000_000 / u128::from(per_s.max(1));
        self.paid = self.paid.max(now).after(Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX)));
        self.debt(per_s, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A second's worth is free, more has to wait, and idle time is not saved up.
    #[test]
    fn debts_grow_and_are_paid() {
        let (mut rate, at) = (Rate::default(), |seconds| Monotonic::new(Duration::from_secs(seconds)));
        assert_eq!(rate.spend(100, 100, at(5)), Duration::ZERO);
        assert_eq!(rate.spend(300, 100, at(5)), Duration::from_secs(3));
        assert_eq!(rate.debt(100, at(7)), Duration::from_secs(1));
        assert_eq!(rate.spend(200, 100, at(60)), Duration::from_secs(1));
        assert_eq!(rate.debt(1_000, at(60)), Duration::ZERO);
    }
}
