//! Decides when operations begin.
//!
//! In a closed loop, an operation begins when an earlier one has ended. A slow answer delays the operations after it, and their
//! latencies do not include that delay. In an open loop, each operation is due at a fixed time, whether or not earlier ones
//! have ended, and its latency counts from that time. If the maximum number of operations is in flight, the next one begins
//! late, and its latency includes the wait.

use std::time::Duration;

/// The cluster keeps up with a rate if at least this percentage of the operations that were due have begun.
const FOLLOWED_PERCENT: u64 = 98;

/// When operations begin, and how many. Without `duration` and `operations`, the load never ends.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Schedule {
    /// Operations per second in an open loop; none in a closed loop.
    pub(super) rate: Option<u32>,
    /// No operation begins after this time.
    pub(super) duration: Option<Duration>,
    /// Maximum number of operations.
    pub(super) operations: Option<u64>,
}

impl Schedule {
    /// When operation `number`, counted from 0, is due, if a worker is free for it at `elapsed` after the start. None if the
    /// operation may no longer begin.
    pub(super) fn due(&self, number: u64, elapsed: Duration) -> Option<Duration> {
        let due = self.rate.map_or(elapsed, |rate| due_at(number, rate));
        let is_in_time = self.duration.is_none_or(|duration| due.max(elapsed) < duration);
        let is_left = self.operations.is_none_or(|operations| number < operations);
        (is_in_time && is_left).then_some(due)
    }

    /// How many operations were due within `elapsed` after the start; none in a closed loop.
    pub(super) fn due_within(&self, elapsed: Duration) -> Option<u64> {
        let elapsed = self.duration.map_or(elapsed, |duration| duration.min(elapsed));
        let due = elapsed.as_nanos() * u128::from(self.rate?) / 1_000_000_000;
        let due = u64::try_from(due).unwrap_or(u64::MAX);
        Some(self.operations.map_or(due, |operations| operations.min(due)))
    }

    /// Whether the cluster kept up with the rate: `begun` operations are nearly all that were due by `end`, and nearly all that
    /// were due by `last_began`, when the last operation began.
    pub(super) fn is_followed(&self, begun: u64, last_began: Duration, end: Duration) -> bool {
        // The maximum number of operations would hide how late the last one began.
        let unlimited = Self { operations: None, ..*self };
        let mut due = [unlimited.due_within(last_began), self.due_within(end)].into_iter().flatten();
        due.all(|due| begun * 100 >= due * FOLLOWED_PERCENT)
    }
}

fn due_at(number: u64, rate: u32) -> Duration {
    let (seconds, rest) = (number / u64::from(rate), number % u64::from(rate));
    Duration::from_secs(seconds) + Duration::from_nanos(rest * 1_000_000_000 / u64::from(rate))
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    /// An operation is due at its fixed time, even if a worker is free only later, and the rate does not drift.
    #[test]
    fn open_loops_keep_their_times() {
        let open = Schedule { rate: Some(300), duration: None, operations: None };
        assert_eq!(open.due(0, ms(0)), Some(ms(0)));
        assert_eq!(open.due(30, ms(0)), Some(ms(100)));
        assert_eq!(open.due(30, ms(5000)), Some(ms(100)));
        assert_eq!(open.due(300 * 86_400, ms(0)), Some(Duration::from_secs(86_400)));
    }

    /// In a closed loop, an operation is due when a worker is free.
    #[test]
    fn closed_loops_wait() {
        let closed = Schedule { rate: None, duration: Some(ms(1000)), operations: Some(3) };
        assert_eq!(closed.due(2, ms(999)), Some(ms(999)));
        assert_eq!((closed.due(2, ms(1000)), closed.due(3, ms(0))), (None, None));
        assert_eq!(closed.due_within(ms(500)), None);
        assert!(closed.is_followed(0, ms(500), ms(900)));
    }

    /// Operations that were due but never began are counted, and a rate that the cluster did not keep up with is detected.
    #[test]
    fn late_operations_are_counted() {
        let open = Schedule { rate: Some(100), duration: Some(ms(2000)), operations: None };
        assert_eq!((open.due(199, ms(0)), open.due(200, ms(0))), (Some(ms(1990)), None));
        assert_eq!(open.due(10, ms(2000)), None, "due long ago, but the duration is over");
        assert_eq!((open.due_within(ms(2500)), open.due_within(ms(1000))), (Some(200), Some(100)));
        assert!(open.is_followed(200, ms(1990), ms(2100)) && !open.is_followed(150, ms(1990), ms(2100)));
        assert!(!open.is_followed(50, ms(490), ms(2100)), "nothing began after the first half second");
        let few = Schedule { operations: Some(50), ..open };
        assert_eq!(few.due_within(ms(1000)), Some(50));
        assert!(few.is_followed(50, ms(490), ms(900)) && !few.is_followed(50, ms(900), ms(990)));
    }
}
