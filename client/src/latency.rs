//! The recent latencies of shard reads, and the hedge delay: the time before other shards are asked.
//!
//! Busy hard disks are often slow, and each hedge makes them busier. So only a small share of the reads may hedge after the
//! usual delay. The others wait several times as long, which still gets them past a disk that is dead.

use std::time::Duration;

/// Number of remembered reads.
const RECENT: usize = 64;
/// Hedge delay while no latency is known.
const HEDGE_UNKNOWN: Duration = Duration::from_millis(250);
/// Shortest hedge delay.
const HEDGE_MIN: Duration = Duration::from_millis(50);
/// Longest hedge delay.
const HEDGE_MAX: Duration = Duration::from_secs(1);
/// Longest hedge delay on a full link, where a stripe takes up to two seconds, and further shards would only add to that.
const HEDGE_ON_FULL_LINK_MAX: Duration = Duration::from_secs(5);
/// The hedge delay as a multiple of the median latency.
const HEDGE_MEDIANS: u32 = 3;
/// This many shard reads earn one hedge.
const READS_PER_HEDGE: u32 = 20;
/// The most hedges that are saved up, as for the reads that are under way when a node stops.
const SAVED_HEDGES_MAX: u32 = 16;
/// A read without a hedge in its budget waits for this many hedge delays.
pub(crate) const DELAYS_WITHOUT_BUDGET: u32 = 4;

/// Where a shard lies, as seen from the reader. Each distance has its own latencies, or all remote shards would seem slow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Distance {
    /// At the reader's site, or the reader does not know its site.
    Local,
    Remote,
}

/// The latencies of the latest reads at one distance.
#[derive(Debug, Default)]
struct Recent {
    latencies: Vec<Duration>,
    next: usize,
}

impl Recent {
    fn add(&mut self, took: Duration) {
        if self.latencies.len() < RECENT {
            self.latencies.push(took);
        } else {
            self.latencies[self.next] = took;
        }
        self.next = (self.next + 1) % RECENT;
    }

    fn median(&self) -> Option<Duration> {
        if self.latencies.is_empty() {
            return None;
        }
        let mut sorted = [Duration::ZERO; RECENT];
        let sorted = &mut sorted[..self.latencies.len()];
        sorted.copy_from_slice(&self.latencies);
        let middle = sorted.len() / 2;
        Some(*sorted.select_nth_unstable(middle).1)
    }
}

/// The latencies of the latest reads.
#[derive(Debug, Default)]
pub(crate) struct Latencies {
    local: Recent,
    remote: Recent,
    /// The reads that are needed to pay for the past hedges.
    owed_reads: u32,
}

impl Latencies {
    /// Records the latency of a shard read.
    pub(crate) fn add(&mut self, distance: Distance, took: Duration) {
        match distance {
            Distance::Local => self.local.add(took),
            Distance::Remote => self.remote.add(took),
        }
        self.owed_reads = self.owed_reads.saturating_sub(1);
    }

    /// Takes a hedge from the budget, if it has one.
    pub(crate) fn take_hedge(&mut self) -> bool {
        let owed_reads = self.owed_reads + READS_PER_HEDGE;
        if owed_reads > SAVED_HEDGES_MAX * READS_PER_HEDGE {
            return false;
        }
        self.owed_reads = owed_reads;
        true
    }

    /// How long to wait for a shard before other shards are asked as well: three times the median latency.
    pub(crate) fn hedge_delay(&self, distance: Distance, is_link_full: bool) -> Duration {
        let recent = match distance {
            Distance::Local => &self.local,
            Distance::Remote => &self.remote,
        };
        let Some(median) = recent.median() else { return HEDGE_UNKNOWN };
        let longest = if is_link_full { HEDGE_ON_FULL_LINK_MAX } else { HEDGE_MAX };
        median.saturating_mul(HEDGE_MEDIANS).clamp(HEDGE_MIN, longest)
    }
}

#[cfg(test)]
mod tests {
    use super::Distance::{Local, Remote};
    use super::*;

    /// The hedge delay follows the median latency, stays within its bounds, and forgets old latencies.
    #[test]
    fn the_wait_follows_the_median() {
        let mut latencies = Latencies::default();
        assert_eq!(latencies.hedge_delay(Local, false), HEDGE_UNKNOWN);
        latencies.add(Local, Duration::from_millis(1));
        assert_eq!(latencies.hedge_delay(Local, false), HEDGE_MIN);
        for _ in 0..RECENT {
            latencies.add(Local, Duration::from_millis(40));
        }
        latencies.add(Local, Duration::from_secs(30));
        assert_eq!(latencies.hedge_delay(Local, false), Duration::from_millis(120));
        for _ in 0..RECENT {
            latencies.add(Local, Duration::from_secs(30));
        }
        assert_eq!(latencies.hedge_delay(Local, false), HEDGE_MAX);
    }

    /// Many fast reads at the own site do not make the usual latency of another site look slow.
    #[test]
    fn each_distance_has_its_own_wait() {
        let mut latencies = Latencies::default();
        latencies.add(Remote, Duration::from_millis(60));
        for _ in 0..RECENT {
            latencies.add(Local, Duration::from_millis(8));
        }
        assert_eq!([Local, Remote].map(|at| latencies.hedge_delay(at, false).as_millis()), [50, 180]);
    }

    /// If all reads are slow, a twentieth of them hedge. A long calm saves no more than the first hedges.
    #[test]
    fn hedges_have_a_budget() {
        let mut latencies = Latencies::default();
        for _ in 0..1000 {
            latencies.add(Local, HEDGE_MIN);
        }
        let mut hedges = 0;
        for _ in 0..1000 {
            latencies.add(Local, HEDGE_MAX);
            hedges += u32::from(latencies.take_hedge());
        }
        assert_eq!(hedges, SAVED_HEDGES_MAX + 49);
    }
}
