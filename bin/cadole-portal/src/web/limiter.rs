//! Rate limits in constant memory.

use std::hash::{BuildHasher, Hash, RandomState};
use std::net::{IpAddr, Ipv6Addr};
use std::num::NonZeroU16;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use proto::wire::PortalProblem;

const MINUTE_US: u64 = 60_000_000;
const BUCKETS: usize = 1 << 18;

/// Token buckets that hold the requests of one minute. A keyed hash assigns a caller to a bucket, so a flood of callers takes no
/// memory and resets no count, and a caller cannot choose with whom it shares a bucket.
pub(crate) struct Limiter {
    /// For each bucket, the time at which it is full again.
    full_at_us: Vec<AtomicU64>,
    cost_us: u64,
    hasher: RandomState,
    started: Instant,
}

impl Limiter {
    pub(crate) fn new(per_minute: NonZeroU16) -> Self {
        Self {
            full_at_us: (0..BUCKETS).map(|_| AtomicU64::new(0)).collect(),
            cost_us: MINUTE_US / u64::from(per_minute.get()),
            hasher: RandomState::new(),
            started: Instant::now(),
        }
    }

    /// Counts a request, or refuses it.
    pub(crate) fn admit(&self, caller: impl Hash) -> Result<(), PortalProblem> {
        self.admit_at(caller, u64::try_from(self.started.elapsed().as_micros()).unwrap_or_default())
    }

    fn admit_at(&self, caller: impl Hash, now_us: u64) -> Result<(), PortalProblem> {
        let index = usize::try_from(self.hasher.hash_one(caller) % BUCKETS as u64).unwrap_or_default();
        let take = |full_at: u64| {
            Some(full_at.max(now_us) + self.cost_us).filter(|later| *later <= now_us + MINUTE_US)
        };
        let taken = self.full_at_us[index].try_update(Ordering::Relaxed, Ordering::Relaxed, take);
        taken.map(drop).map_err(|_| PortalProblem::RateLimited)
    }
}

/// The part of an address that its owner cannot vary: a subscriber often has a whole IPv6 network of 56 bits.
pub(crate) fn subscriber(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(_) => address,
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 72 << 72).into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A caller gets a burst and then the rate. Refused requests cost nothing, and a pause saves up no more than the burst.
    #[test]
    fn a_burst_is_followed_by_the_rate() {
        let limiter = Limiter::new(3.try_into().unwrap());
        let admitted =
            |second: u64| (0..10).filter(|_| limiter.admit_at("a", second * 1_000_000).is_ok()).count();
        assert_eq!([0, 19, 20, 60, 3600].map(admitted), [3, 0, 1, 2, 3]);
    }
}
