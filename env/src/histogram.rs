//! Counts of durations, for metrics.

use std::time::Duration;

/// The upper bounds of the buckets in microseconds: from the flush of an SSD to the time limit of a call.
const BOUNDS_US: [u64; 15] = [
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000,
    5_000_000, 30_000_000,
];

/// Counts durations in fixed buckets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Histogram {
    counts: [u64; BOUNDS_US.len() + 1],
    sum: Duration,
}

impl Histogram {
    /// Counts one duration.
    pub fn record(&mut self, duration: Duration) {
        self.counts[BOUNDS_US.partition_point(|bound| Duration::from_micros(*bound) < duration)] += 1;
        self.sum = self.sum.saturating_add(duration);
    }

    /// Adds the durations of another histogram.
    pub(crate) fn merge(&mut self, other: &Self) {
        self.counts.iter_mut().zip(other.counts).for_each(|(count, more)| *count += more);
        self.sum = self.sum.saturating_add(other.sum);
    }

    /// The sum of all durations.
    pub fn sum(&self) -> Duration {
        self.sum
    }

    /// The number of durations.
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// The inclusive upper bound of each bucket, with the count of that bucket alone. The last bucket has no bound.
    pub fn buckets(&self) -> impl Iterator<Item = (Option<Duration>, u64)> {
        BOUNDS_US.map(|bound| Some(Duration::from_micros(bound))).into_iter().chain([None]).zip(self.counts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A duration on a bound belongs to the bucket below, and the last bucket takes all longer ones.
    #[test]
    fn bounds_are_inclusive() {
        let mut histogram = Histogram::default();
        [0, 100, 101, 30_000_001]
            .map(Duration::from_micros)
            .into_iter()
            .for_each(|took| histogram.record(took));
        let filled: Vec<_> = histogram.buckets().filter(|(_, count)| *count > 0).collect();
        let bound = |micros| Some(Duration::from_micros(micros));
        assert_eq!(filled, [(bound(100), 2), (bound(250), 1), (None, 1)]);
        assert_eq!((histogram.count(), histogram.sum()), (4, Duration::from_micros(30_000_202)));
    }
}
