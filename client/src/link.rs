//! Keeps the stripes of all transfers of a process within what its link can move.
//!
//! Forty transfers over a slow link would put hundreds of megabytes on their way at once. Each stripe would then take as long as all
//! of them together, and run out of time when it is nearly there. So stripes wait here instead, where no time limit runs while others
//! arrive. The limit grows while stripes are quick, so a fast link soon has none.

use std::pin::pin;
use std::time::Duration;

use env::fair::{Gates, Held, Pass, Width};
use env::{Clock, Monotonic};
use futures_util::future::poll_immediate;

/// A stripe of at most this length does not wait, and does not count.
const SHORT_BYTES_MAX: u64 = 128 << 10;
/// The bytes in flight at the beginning, and the least ones.
const FIRST_BYTES: u64 = 16 << 20;
const BYTES_MIN: u64 = 4 << 20;
/// A stripe that takes less shows that the link has room.
const QUICK: Duration = Duration::from_secs(1);
/// A stripe that takes longer shows that the link is full. This is well below the time after which a put gives up a disk.
const SLOW: Duration = Duration::from_secs(2);

/// The two directions of a link, each of which has its own speed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Direction {
    Put,
    Get,
}

/// The bytes that may be in flight in one direction.
#[derive(Clone, Debug)]
pub(crate) struct Flight {
    bytes_max: u64,
    is_congested: bool,
}

impl Width for Flight {
    fn admits(&mut self, held: Held, bytes: u64, _: Monotonic) -> bool {
        // A single transfer with wide stripes does not have to prove its link first.
        let is_first_window = !self.is_congested && held.requests < crate::memory::STRIPES_MAX;
        is_first_window || held.bytes + bytes <= self.bytes_max
    }

    fn note_moved(&mut self, bytes: u64, took: Duration, held: Held, _: Monotonic) {
        if took < QUICK {
            // Stripes that hang on a disk say nothing about the link, so they leave as much room as before.
            self.bytes_max = self.bytes_max.max(held.bytes).saturating_add(2 * bytes);
            self.is_congested = false;
        } else if took > SLOW {
            self.bytes_max = self.bytes_max.min(held.bytes).saturating_sub(bytes / 2).max(BYTES_MIN);
            self.is_congested = true;
        }
    }
}

/// A stripe on its way. The caller [counts it as moved](Pass::count_as_moved) if it arrives.
pub(crate) struct InFlight<C: Clock> {
    pass: Option<Pass<Direction, Flight, C>>,
    /// The beginning of the stripe's time limit: that of its wait, or the last arrival of another stripe during that wait.
    pub(crate) since: Monotonic,
    /// The stripe had to wait, so the link is full. Slow answers then say little about their disks.
    pub(crate) has_waited: bool,
}

impl<C: Clock> InFlight<C> {
    /// A stripe that the link does not limit.
    pub(crate) fn uncounted(since: Monotonic) -> Self {
        Self { pass: None, since, has_waited: false }
    }

    /// Ends a stripe that has arrived.
    pub(crate) fn arrive(self) {
        if let Some(mut pass) = self.pass {
            pass.count_as_moved();
        }
    }
}

/// The link between a client and the storage nodes.
pub(crate) struct Link<C: Clock> {
    clock: C,
    gates: Gates<Direction, Flight, C>,
}

impl<C: Clock> Link<C> {
    pub(crate) fn new(clock: C) -> Self {
        let first = Flight { bytes_max: FIRST_BYTES, is_congested: false };
        Self { gates: Gates::new(clock.clone(), first), clock }
    }

    /// Waits until a stripe of `bytes` may set out. `note_progress` is called now and then while other stripes arrive.
    ///
    /// If none arrives for most of `timeout`, those in flight may all hang on their disks. This one then tries its own.
    pub(crate) async fn enter(
        &self,
        direction: Direction,
        bytes: u64,
        timeout: Duration,
        note_progress: impl Fn(),
    ) -> InFlight<C> {
        let mut since = self.clock.now();
        if bytes <= SHORT_BYTES_MAX {
            return InFlight::uncounted(since);
        }
        let mut entering = pin!(self.gates.enter(direction, bytes));
        if let Some(pass) = poll_immediate(entering.as_mut()).await {
            return InFlight { pass: Some(pass), since, has_waited: false };
        }
        loop {
            let patience = since.after(timeout / 3 * 2).since(self.clock.now());
            let pass = self.clock.timeout(patience, entering.as_mut()).await.ok();
            let arrival = self.gates.moved_at(&direction).filter(|at| *at > since);
            if let Some(at) = arrival {
                since = at;
                note_progress();
            }
            if pass.is_some() || arrival.is_none() {
                return InFlight { pass, since, has_waited: true };
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// The stripes of 4 MiB in flight on a link of this speed, after a hundred have arrived. More always wait.
    fn in_flight(bytes_per_s: u64) -> usize {
        let mut flight = Flight { bytes_max: FIRST_BYTES, is_congested: false };
        let (mut held, now) = (Held::default(), Monotonic::default());
        for _ in 0..100 {
            while held.requests < 1000 && (held.requests == 0 || flight.admits(held, 4 * MIB, now)) {
                held = Held { requests: held.requests + 1, bytes: held.bytes + 4 * MIB };
            }
            flight.note_moved(4 * MIB, Duration::from_millis(held.bytes * 1000 / bytes_per_s), held, now);
            held = Held { requests: held.requests - 1, bytes: held.bytes - 4 * MIB };
        }
        held.requests + 1
    }

    /// A slow link has one or two seconds of bytes in flight, or a single stripe. A fast one has as many as it is given.
    #[test]
    fn the_window_follows_the_link() {
        assert_eq!(in_flight(MIB), 1);
        assert!((3..=6).contains(&in_flight(12 * MIB)));
        assert!(in_flight(3000 * MIB) > 200);
    }
}
