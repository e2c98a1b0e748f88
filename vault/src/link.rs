//! The bandwidth and the memory that all transfers of a process share.

use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use env::{Clock, Lock, Monotonic};
use proto::{ByteSize, InvalidInput, Timestamp};
use tokio::sync::Semaphore;

/// The memory for bytes on their way, in MiB.
pub(crate) const MEMORY_MIB: usize = 192;
/// At a lower rate, the transfers that share it would exceed their time limits.
const BYTES_PER_S_MIN: u64 = 500_000;
const DAY_MINUTES: u64 = 24 * 60;
/// Unused bandwidth is saved for this long, since timers are late.
const CREDIT: Duration = Duration::from_millis(50);

/// A limit on the bandwidth: `50MB/s` for the whole day, or `06:00-18:00=10MB/s` for these hours in UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limit {
    from_minute: u64,
    minutes: u64,
    bytes_per_s: u64,
}

impl FromStr for Limit {
    type Err = InvalidInput;

    fn from_str(text: &str) -> Result<Self, InvalidInput> {
        let (hours, rate) = text.split_once('=').unwrap_or(("00:00-24:00", text));
        let minute = |time: &str| {
            let (hour, minute) = time.trim().split_once(':')?;
            let (hour, minute) = (hour.parse::<u8>().ok()?, minute.parse::<u8>().ok().filter(|it| *it < 60)?);
            Some(u64::from(hour) * 60 + u64::from(minute)).filter(|it| *it <= DAY_MINUTES)
        };
        let span = hours.split_once('-').and_then(|(from, to)| minute(from).zip(minute(to)));
        let (from, to) = span.filter(|(from, to)| from != to && *from < DAY_MINUTES).ok_or_else(|| {
            InvalidInput::new(format!(
                "{hours:?} is no span of the day: write it in UTC, as in 06:00-18:00=10MB/s"
            ))
        })?;
        let ByteSize(bytes_per_s) = ByteSize::parse_rate(rate.trim())?;
        if bytes_per_s < BYTES_PER_S_MIN {
            return Err(InvalidInput::new("the lowest limit is 500kB/s"));
        }
        Ok(Self {
            from_minute: from,
            minutes: if from < to { to - from } else { to + DAY_MINUTES - from },
            bytes_per_s,
        })
    }
}

/// The connection to another store, as all transfers share it.
#[derive(Debug)]
pub struct Link {
    limits: Vec<Limit>,
    /// The time at which the bytes so far are paid for.
    paid_until: Lock<Monotonic>,
    bytes: AtomicU64,
    pub(crate) memory: Semaphore,
}

impl Link {
    /// At each time of the day, the lowest of the limits for that time applies.
    pub fn new(limits: Vec<Limit>) -> Arc<Self> {
        let paid_until = Lock::new(Monotonic::new(Duration::ZERO));
        Arc::new(Self { limits, paid_until, bytes: AtomicU64::new(0), memory: Semaphore::new(MEMORY_MIB) })
    }

    /// The bytes of objects that have passed so far.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn bytes_per_s(&self, time: Timestamp) -> Option<u64> {
        let minute = time.as_millis() / 60_000 + DAY_MINUTES;
        let present =
            self.limits.iter().filter(|limit| (minute - limit.from_minute) % DAY_MINUTES < limit.minutes);
        present.map(|limit| limit.bytes_per_s).min()
    }

    /// Counts bytes of objects, and waits until the limit allows them.
    pub async fn pass(&self, clock: &impl Clock, bytes: usize) {
        self.wait(clock, bytes).await;
        self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Waits until the limit allows some bytes.
    pub(crate) async fn wait(&self, clock: &impl Clock, bytes: usize) {
        let Some(rate) = self.bytes_per_s(clock.wall()) else { return };
        let until = {
            let mut paid_until = self.paid_until.lock();
            let earliest = Monotonic::new(clock.now().since_start().saturating_sub(CREDIT));
            *paid_until = earliest
                .max(*paid_until)
                .after(Duration::from_nanos((bytes as u64).saturating_mul(1_000_000_000) / rate));
            *paid_until
        };
        clock.sleep_until(until).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A span may cross midnight, it excludes its end, and the lowest limit wins.
    #[test]
    fn limits_follow_the_time_of_day() {
        let link = |limits: &[&str]| Link::new(limits.iter().map(|text| text.parse().unwrap()).collect());
        let at = |link: &Link, hour: u64| {
            link.bytes_per_s(Timestamp::from_millis((48 + hour) * 3_600_000)).map(|it| it / 1_000_000)
        };
        let spans = link(&["22:00-02:00=5MB/s", "1:00 - 18:00 = 9MB/s"]);
        assert_eq!([21, 22, 1, 2, 18].map(|hour| at(&spans, hour)), [None, Some(5), Some(5), Some(9), None]);
        assert_eq!([0, 23].map(|hour| at(&link(&["7MB/s"]), hour)), [Some(7); 2]);
        for wrong in [
            "",
            "0",
            "1kB/s",
            "6-18=1MB/s",
            "06:00-06:00=1MB/s",
            "24:00-00:00=1MB/s",
            "06:60-25:00=1MB/s",
            "06:00-18:00",
        ] {
            assert!(wrong.parse::<Limit>().is_err(), "{wrong}");
        }
    }
}
