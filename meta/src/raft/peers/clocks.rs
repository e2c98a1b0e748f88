//! The median clock of the members.
//!
//! Cluster time does not follow a clock backwards. If a wrong clock put a time in the future into it, cluster time would stand still until then, and
//! delay everything that waits for it. So a leader asks for the members' clocks with each append, and follows the median clock.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use env::{Clock, Lock, Monotonic};
use proto::Timestamp;

/// Keeps a source of time from setting the wall clock of a running server far ahead.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SteadyClock {
    wall: Timestamp,
    at: Monotonic,
}

impl SteadyClock {
    /// The most that the wall clock may gain on the monotonic clock, besides a thousandth for drift.
    const LEAD_MAX: Duration = Duration::from_hours(24);

    /// A clock that is behind `cluster_time` at the start can be corrected later.
    pub(crate) fn start(clock: &impl Clock, cluster_time: Timestamp) -> Self {
        Self { wall: clock.wall().max(cluster_time), at: clock.now() }
    }

    /// The wall clock, as far as the time since the start makes it credible.
    pub(crate) fn wall(self, clock: &impl Clock) -> Timestamp {
        let elapsed = clock.now().since(self.at);
        clock.wall().min(self.wall.after(elapsed + elapsed / 1000 + Self::LEAD_MAX))
    }
}

/// Wall clocks of other members, and when they were received. Clones share one set.
#[derive(Clone, Debug, Default)]
pub struct Clocks(Arc<Lock<BTreeMap<u64, (Timestamp, Monotonic)>>>);

impl Clocks {
    /// Notes the time that a member has sent.
    pub(crate) fn heard(&self, member: u64, wall: Timestamp, now: Monotonic) {
        self.0.lock().insert(member, (wall, now));
    }

    /// Whether the clock of this member is known.
    pub(crate) fn knows(&self, member: u64) -> bool {
        self.0.lock().contains_key(&member)
    }

    /// The median of this server's clock and the known clocks of the `others`. With an even number of clocks, the
    /// earlier one of the two median clocks counts.
    pub(crate) fn median(
        &self,
        own: Timestamp,
        now: Monotonic,
        others: impl Iterator<Item = u64>,
    ) -> Timestamp {
        let heard = self.0.lock();
        let is_now = |(wall, at): &(Timestamp, Monotonic)| {
            let since_ms = u64::try_from(now.since(*at).as_millis()).unwrap_or(u64::MAX);
            Timestamp::from_millis(wall.as_millis().saturating_add(since_ms))
        };
        let mut all: Vec<Timestamp> = others.filter_map(|other| heard.get(&other).map(is_now)).collect();
        all.push(own);
        all.sort_unstable();
        all.get((all.len() - 1) / 2).copied().unwrap_or(own)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// With two or more clocks, a single clock that is ahead has no effect. With three or more, neither has a single clock that
    /// is behind.
    #[test]
    fn one_clock_alone_moves_nothing() {
        let clocks = Clocks::default();
        let at = |seconds| Monotonic::new(Duration::from_secs(seconds));
        let time = |own: u64, now, others: &[u64]| {
            clocks.median(Timestamp::from_millis(own), at(now), others.iter().copied()).as_millis()
        };
        assert_eq!(time(5_000, 0, &[2, 3]), 5_000);
        clocks.heard(2, Timestamp::from_millis(1_000), at(0));
        assert_eq!((time(900_000, 1, &[2, 3]), time(1_500, 1, &[2, 3])), (2_000, 1_500));
        clocks.heard(3, Timestamp::from_millis(5), at(1));
        assert_eq!((time(900_000, 1, &[2, 3]), time(3, 1, &[2, 3])), (2_000, 5));
        assert_eq!(time(900_000, 1, &[]), 900_000, "they are no members any more");
    }
}
