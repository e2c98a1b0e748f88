//! Disks that answer far later than their peers. Clients should avoid them before they fail.
//!
//! A disk counts as slow after it has been slow for some time. It counts as well again after a time without slowness that grows
//! with each relapse. A disk that is not used counts as well. Only a few disks count as slow at once: if many are slow, the cause
//! is the load or the network.

use std::collections::BTreeMap;
use std::time::Duration;

use env::Monotonic;
use proto::{DiskId, wire};

use crate::health::flapping::Flapping;

/// Operations in the last minute that are needed to judge a disk.
const OPERATIONS_MIN: u32 = 20;
/// Number of other disks that are needed to know the usual time.
const PEERS_MIN: usize = 3;
/// A disk is slow when it takes this many times as long as usual …
const TIMES_USUAL: u64 = 8;
/// … and at least this long, in microseconds.
const SLOW_US_MIN: u64 = 100_000;
/// How long a disk must be slow before it counts as slow.
const SLOW_FOR: Duration = Duration::from_secs(20);
/// Half of the time that a disk must be well after its second relapse.
const WELL_FOR: Duration = Duration::from_secs(15);
/// One disk in this many may count as slow at once, but always at least one.
const DISKS_PER_SLOW: usize = 10;

/// The slow disks; see the module.
#[derive(Clone, Debug, Default)]
pub(crate) struct Slowness {
    disks: BTreeMap<DiskId, DiskSlowness>,
}

#[derive(Clone, Debug, Default)]
struct DiskSlowness {
    /// How the disk compares with its peers, while it counts as slow.
    slow: Option<String>,
    /// Since when the disk's reports have contradicted `slow`.
    otherwise_since: Option<Monotonic>,
    flapping: Flapping,
}

impl Slowness {
    /// Takes the latest reports. Call this often.
    pub(crate) fn look<'a>(
        &mut self,
        now: Monotonic,
        reports: impl Iterator<Item = (DiskId, &'a wire::DiskReport)>,
    ) {
        let busy = |report: &wire::DiskReport| report.operations >= OPERATIONS_MIN;
        let means: BTreeMap<DiskId, Option<u64>> =
            reports.map(|(disk, report)| (disk, busy(report).then_some(report.wait_us))).collect();
        self.disks.retain(|disk, _| means.contains_key(disk));
        let mut known: Vec<u64> = means.values().flatten().copied().collect();
        known.sort_unstable();
        let usual_us = known.get(known.len() / 2).copied().filter(|_| known.len() > PEERS_MIN);
        let slow_us = usual_us.map(|usual| usual.saturating_mul(TIMES_USUAL).max(SLOW_US_MIN));
        let mut room = (means.len() / DISKS_PER_SLOW).max(1).saturating_sub(self.slow().count());
        for (disk, mean_us) in means {
            let over = mean_us.zip(slow_us).filter(|(mean, slow)| mean > slow).map(|(mean, _)| mean);
            let text = over.map(|mean| {
                let (mean, usual) = (mean / 1000, usual_us.unwrap_or_default() / 1000);
                format!("it takes {mean} ms to answer on average, its peers {usual} ms")
            });
            let slowness = self.disks.entry(disk).or_default();
            let became_slow = slowness.learn(now, text, room > 0);
            room = room.saturating_sub(usize::from(became_slow));
        }
    }

    /// How a slow disk compares with its peers; `None` for a disk that is not slow.
    pub(crate) fn of(&self, disk: DiskId) -> Option<&str> {
        self.disks.get(&disk)?.slow.as_deref()
    }

    fn slow(&self) -> impl Iterator<Item = &DiskSlowness> {
        self.disks.values().filter(|slowness| slowness.slow.is_some())
    }
}

impl DiskSlowness {
    /// Returns true when the disk begins to count as slow.
    fn learn(&mut self, now: Monotonic, slow: Option<String>, may_become_slow: bool) -> bool {
        if slow.is_some() == self.slow.is_some() {
            self.otherwise_since = None;
            return false;
        }
        let lasted = now.since(*self.otherwise_since.get_or_insert(now));
        let enough = if slow.is_some() { SLOW_FOR } else { SLOW_FOR.max(self.flapping.wait(WELL_FOR)) };
        if lasted < enough || (slow.is_some() && !may_become_slow) {
            return false;
        }
        self.otherwise_since = None;
        self.slow = slow;
        if self.slow.is_some() {
            self.flapping.relapse(now);
        }
        self.slow.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The reports of disks 1, 2, …: their mean waits in ms. Each mean is of many operations, except for means of 0 ms.
    struct Cluster(Slowness, u64);

    impl Cluster {
        fn new() -> Self {
            Self(Slowness::default(), 0)
        }

        /// Lets this many seconds pass. Returns the disks that are slow then.
        fn after(&mut self, seconds: u64, means_ms: &[u64]) -> Vec<u32> {
            let report = |mean_ms: &u64| wire::DiskReport {
                wait_us: *mean_ms * 1000,
                operations: if *mean_ms == 0 { 0 } else { 1000 },
                ..Default::default()
            };
            let reports: Vec<(DiskId, wire::DiskReport)> =
                (1..).map(DiskId).zip(means_ms.iter().map(report)).collect();
            for _ in 0..seconds {
                self.1 += 1;
                let now = Monotonic::new(Duration::from_secs(self.1));
                self.0.look(now, reports.iter().map(|(disk, report)| (*disk, report)));
            }
            let disks = reports.iter().map(|(disk, _)| *disk);
            disks.filter(|disk| self.0.of(*disk).is_some()).map(|disk| disk.0).collect()
        }
    }

    /// A disk that is far slower than its peers counts as slow after a while, and no other disk does. The reason compares it with
    /// its peers.
    #[test]
    fn outliers_are_slow() {
        let mut cluster = Cluster::new();
        assert_eq!(cluster.after(20, &[10, 12, 900, 9, 11]), []);
        assert_eq!(cluster.after(1, &[10, 12, 900, 9, 11]), [3]);
        let reason = cluster.0.of(DiskId(3)).unwrap();
        assert_eq!(reason, "it takes 900 ms to answer on average, its peers 11 ms");
        let mut moderate = Cluster::new();
        assert_eq!(moderate.after(100, &[1, 1, 99, 1, 1]), [], "no harm done yet");
        assert_eq!(moderate.after(100, &[300, 400, 900, 300, 350]), [], "all are slow");
        assert_eq!(moderate.after(100, &[900, 0, 1, 0, 1]), [], "too few to compare with");
        assert_eq!(moderate.after(100, &[900, 900, 900, 1, 1, 1, 1, 1]).len(), 1, "one at a time");
    }

    /// A disk that was slow for a moment stays well. A slow disk that recovers, or is no longer used, counts as well again, later
    /// with each relapse.
    #[test]
    fn slowness_passes() {
        let (slow, well, unused) = ([10, 10, 900, 10], [10, 10, 10, 10], [10, 10, 0, 10]);
        let mut cluster = Cluster::new();
        for _ in 0..10 {
            assert_eq!(cluster.after(15, &slow), []);
            assert_eq!(cluster.after(1, &well), []);
        }
        for (again, wait) in [(&well, 20), (&unused, 30), (&well, 60), (&unused, 60)] {
            assert_eq!(cluster.after(21, &slow), [3]);
            assert_eq!(cluster.after(wait, again), [3], "after {wait} s");
            assert_eq!(cluster.after(1, again), [], "after {wait} s");
        }
    }
}
