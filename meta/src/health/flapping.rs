//! Flapping: a node or disk that fails and recovers again and again must stay well for longer each time before it counts as up.

use std::time::Duration;

use env::{BackOff, Monotonic};

/// A relapse counts as the first one again when the last relapse was this long ago.
const FORGOTTEN_AFTER: Duration = Duration::from_mins(10);
/// Longest waiting time.
const WAIT_MAX: Duration = Duration::from_mins(1);

/// The relapses of one node or disk. The first one causes no waiting time. Each later one doubles the waiting time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Flapping {
    relapses: u32,
    last: Monotonic,
}

impl Flapping {
    /// Notes that the node or disk is no longer well.
    pub(crate) fn relapse(&mut self, now: Monotonic) {
        let is_first = self.relapses == 0 || now.since(self.last) >= FORGOTTEN_AFTER;
        self.relapses = if is_first { 1 } else { self.relapses.saturating_add(1) };
        self.last = now;
    }

    /// How long the node or disk must be well without a break. `unit` is half of the waiting time after the second relapse.
    pub(crate) fn wait(&self, unit: Duration) -> Duration {
        match self.relapses {
            0 | 1 => Duration::ZERO,
            more => BackOff::new(unit, WAIT_MAX).pause(more - 1),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first relapse causes no waiting time. Later ones double it, up to a bound. Relapses are forgotten after a while.
    #[test]
    fn waits_double_and_are_forgotten() {
        let at = |seconds| Monotonic::new(Duration::from_secs(seconds));
        let mut flapping = Flapping::default();
        let mut waits = Vec::new();
        for relapse in 0..8 {
            flapping.relapse(at(relapse * 100));
            waits.push(flapping.wait(Duration::from_secs(3)).as_secs());
        }
        assert_eq!(waits, [0, 6, 12, 24, 48, 60, 60, 60]);
        flapping.relapse(at(700 + 599));
        assert_eq!(flapping.wait(Duration::from_secs(3)).as_secs(), 60);
        flapping.relapse(at(1299 + 600));
        assert_eq!(flapping.wait(Duration::from_secs(3)), Duration::ZERO);
    }
}
