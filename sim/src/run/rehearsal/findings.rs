//! The result of a rehearsal.

use std::fmt;
use std::time::Duration;

use proto::ByteSize;

use super::Event;

/// The steady rate is measured between these percentages of the work, after its start and before its tail.
pub(super) const STEADY_PERCENT: [u64; 2] = [15, 75];
/// The mean rate is measured until the last slot is whole.
pub(super) const ALL_PERCENT: [u64; 2] = [1, 100];

/// The result of a rehearsal. All bytes are those of the real cluster.
#[derive(Clone, Debug)]
pub struct Findings {
    /// What has happened.
    pub event: Event,
    /// The shards that the model has rebuilt or moved.
    pub measured_bytes: u64,
    /// The steady rate of that work.
    pub bytes_per_s: u64,
    /// The mean rate until the last slot is whole.
    pub mean_bytes_per_s: u64,
    /// The shards that the full cluster would rebuild or move.
    pub real_bytes: u64,
    /// The puts and the gets before the event.
    pub before: [Latencies; 2],
    /// The puts and the gets between the event and the first repair.
    pub waiting: [Latencies; 2],
    /// The puts and the gets beside the repair.
    pub working: [Latencies; 2],
}

/// The operations of one kind in one period.
#[derive(Clone, Debug, Default)]
pub struct Latencies {
    /// The times of the successful operations, in ascending order.
    pub times: Vec<Duration>,
    /// The number of the others.
    pub failed: usize,
}

impl Latencies {
    pub(super) fn of(operations: impl Iterator<Item = Option<Duration>>) -> Self {
        let mut all = Self::default();
        for took in operations {
            all.times.extend(took);
            all.failed += usize::from(took.is_none());
        }
        all.times.sort();
        all
    }

    /// The time that this percentage of the successful operations has not exceeded.
    pub fn percentile(&self, percent: usize) -> Duration {
        let place = (self.times.len() * percent).div_ceil(100).saturating_sub(1);
        self.times.get(place).copied().unwrap_or_default()
    }
}

/// The rate between two percentages of a work of `bytes`, whose progress in any unit is known at each time of `curve`.
pub(super) fn rate(curve: &[(Duration, u64)], bytes: u64, percentages: [u64; 2]) -> Option<u64> {
    let (first, last) = (curve.first()?.1, curve.last()?.1);
    let [from, to] = percentages
        .map(|percent| curve.iter().position(|(_, made)| (made - first) * 100 >= (last - first) * percent));
    let (from, to) = (curve[from?.saturating_sub(1)], curve[to?]);
    let made = (u128::from(bytes) * u128::from(to.1 - from.1)).checked_div((last - first).into())?;
    u64::try_from((made * 1000).checked_div((to.0 - from.0).as_millis())?).ok()
}

impl Findings {
    /// The time from the event until the full cluster has done the work at this rate.
    fn real_time(&self, bytes_per_s: u64) -> Duration {
        let meta::Detection { down_after, out_after, .. } = meta::Detection::default();
        let wait = if self.event.is_task() { Duration::ZERO } else { down_after + out_after };
        wait + Duration::from_secs(self.real_bytes / bytes_per_s.max(1))
    }
}

impl fmt::Display for Findings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let measured = ByteSize(self.measured_bytes >> 20 << 20);
        writeln!(f, "{:?}: {:.1} TB, measured over {measured}", self.event, self.real_bytes as f64 / 1e12)?;
        for (name, rate) in
            [("steady rate", self.bytes_per_s), ("until the last slot", self.mean_bytes_per_s)]
        {
            let minutes = self.real_time(rate).as_secs() / 60;
            writeln!(
                f,
                "{name}: {} MB/s, done after {} h {:02} min",
                rate / 1_000_000,
                minutes / 60,
                minutes % 60
            )?;
        }
        write!(
            f,
            "{:<28}{:>8}{:>8}{:>10}{:>10}{:>12}",
            "objects of 18 MB", "number", "failed", "p50 ms", "p99 ms", "longest ms"
        )?;
        for (period, kinds) in [
            ("before", &self.before),
            ("until work begins", &self.waiting),
            ("beside the work", &self.working),
        ] {
            for (kind, all) in ["puts", "gets"].into_iter().zip(kinds) {
                let [median, slow, longest] =
                    [50, 99, 100].map(|percent| all.percentile(percent).as_millis());
                let name = format!("{kind} {period}");
                write!(
                    f,
                    "\n{name:<28}{:>8}{:>8}{median:>10}{slow:>10}{longest:>12}",
                    all.times.len() + all.failed,
                    all.failed
                )?;
            }
        }
        Ok(())
    }
}
