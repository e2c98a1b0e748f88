//! Limits and measurements of rates.
//!
//! A [`Pacer`] keeps repairs and moves within the allowed rate. A [`Meter`] measures rates and waiting times for reports.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use env::{Lock, LockGuard, Monotonic};
use proto::{DiskId, wire};

/// Longest sleep before the rate is read again, since it may have been raised.
pub(crate) const LOOK: Duration = Duration::from_secs(1);
/// A [`Meter`] covers this many seconds.
const WINDOW_S: u64 = 60;

/// Limits a rate in bytes per second. A caller that comes when no debt is left goes on at once, and its bytes become
/// the new debt. So the limit holds for amounts of any size.
#[derive(Debug, Default)]
pub(crate) struct Pacer {
    /// 0 for no limit.
    bytes_per_s: AtomicU64,
    owed: Lock<Debt>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Debt {
    bytes: u64,
    since: Monotonic,
}

impl Debt {
    /// Reduces the debt by the bytes that the rate has allowed since the last call.
    fn pay(&mut self, bytes_per_s: u64, now: Monotonic) {
        let paid = u128::from(bytes_per_s).saturating_mul(now.since(self.since).as_nanos()) / 1_000_000_000;
        if paid > 0 || self.bytes == 0 {
            self.bytes = self.bytes.saturating_sub(u64::try_from(paid).unwrap_or(u64::MAX));
            self.since = now;
        }
    }

    fn left(&self, bytes_per_s: u64) -> Duration {
        let nanos =
            u128::from(self.bytes).saturating_mul(1_000_000_000).div_ceil(u128::from(bytes_per_s.max(1)));
        Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
    }
}

impl Pacer {
    /// Sets the rate from now on; 0 for no limit.
    pub(crate) fn set(&self, bytes_per_s: u64) {
        self.bytes_per_s.store(bytes_per_s, Ordering::Relaxed);
    }

    /// Lets `bytes` bytes go on at once, and adds them to the debt. Later callers wait for them.
    pub(crate) fn borrow(&self, now: Monotonic, bytes: u64) {
        let mut owed = self.owed.lock();
        owed.pay(self.bytes_per_s.load(Ordering::Relaxed), now);
        owed.bytes = owed.bytes.saturating_add(bytes);
    }

    /// Spends `bytes` if that is possible now. Otherwise returns the time until it is, at the present rate.
    pub(crate) fn try_spend(&self, now: Monotonic, bytes: u64) -> Option<Duration> {
        let rate = self.bytes_per_s.load(Ordering::Relaxed);
        let mut owed = self.owed.lock();
        if rate == 0 {
            *owed = Debt { bytes: 0, since: now };
            return None;
        }
        owed.pay(rate, now);
        if owed.bytes > 0 {
            return Some(owed.left(rate));
        }
        *owed = Debt { bytes, since: now };
        None
    }
}

/// The pacers of moves: one for each task that has its own limit, and one for all other moves.
#[derive(Debug, Default)]
pub(crate) struct MovePacers {
    of_tasks: Lock<BTreeMap<u32, Arc<Pacer>>>,
    of_others: Arc<Pacer>,
}

impl MovePacers {
    /// Takes the limits of a heartbeat. A leader before 0.5.0 has only one for all moves.
    pub(crate) fn set(&self, reply: &wire::HeartbeatReply) {
        let of_others = reply.move_limits.iter().find(|limit| limit.task == 0);
        self.of_others.set(of_others.map_or(reply.move_bytes_per_s, |limit| limit.bytes_per_s));
        let mut of_tasks = self.of_tasks.lock();
        let mut before = std::mem::take(&mut *of_tasks);
        for limit in reply.move_limits.iter().filter(|limit| limit.task != 0) {
            let pacer = before.remove(&limit.task).unwrap_or_default();
            pacer.set(limit.bytes_per_s);
            of_tasks.insert(limit.task, pacer);
        }
    }

    /// The pacer for the moves of a task; 0 for moves without one.
    pub(crate) fn of(&self, task: u32) -> Arc<Pacer> {
        self.of_tasks.lock().get(&task).unwrap_or(&self.of_others).clone()
    }
}

/// The amounts of each disk, by second: bytes that were repaired or read, or microseconds that clients waited.
#[derive(Debug, Default)]
pub(crate) struct Meter(Lock<BTreeMap<DiskId, VecDeque<Second>>>);

#[derive(Clone, Copy, Debug)]
struct Second {
    second: u64,
    sum: u64,
    times: u32,
}

impl Meter {
    pub(crate) fn note(&self, disk: DiskId, amount: u64, now: Monotonic) {
        let second = now.since_start().as_secs();
        let mut disks = self.disks();
        let seconds = disks.entry(disk).or_default();
        forget(seconds, second);
        match seconds.back_mut() {
            Some(last) if last.second == second => {
                last.sum = last.sum.saturating_add(amount);
                last.times = last.times.saturating_add(1);
            }
            _ => seconds.push_back(Second { second, sum: amount, times: 1 }),
        }
    }

    /// The amount per second over the last minute, or since the first amount if that is more recent.
    pub(crate) fn per_s(&self, disk: DiskId, now: Monotonic) -> u64 {
        let second = now.since_start().as_secs();
        let (sum, _, first) = self.last_minute(disk, second);
        sum / second.saturating_sub(first).saturating_add(1)
    }

    /// The mean amount of the last minute, and the number of amounts.
    pub(crate) fn mean(&self, disk: DiskId, now: Monotonic) -> (u64, u32) {
        let (sum, times, _) = self.last_minute(disk, now.since_start().as_secs());
        (sum.checked_div(times.into()).unwrap_or_default(), times)
    }

    /// The sum of the last minute's amounts, their number, and the second of the first one.
    fn last_minute(&self, disk: DiskId, now: u64) -> (u64, u32, u64) {
        let mut disks = self.disks();
        let Some(seconds) = disks.get_mut(&disk) else { return (0, 0, now) };
        forget(seconds, now);
        let first = seconds.front().map_or(now, |first| first.second);
        seconds.iter().fold((0, 0, first), |(sum, times, first), one| {
            (one.sum.saturating_add(sum), one.times.saturating_add(times), first)
        })
    }

    fn disks(&self) -> LockGuard<'_, BTreeMap<DiskId, VecDeque<Second>>> {
        self.0.lock()
    }
}

fn forget(seconds: &mut VecDeque<Second>, now: u64) {
    while seconds.front().is_some_and(|first| first.second.saturating_add(WINDOW_S) <= now) {
        seconds.pop_front();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Monotonic {
        Monotonic::new(Duration::from_millis(millis))
    }

    /// In any period, at most the allowed bytes and one more amount go on. A new rate takes effect at once, and rate 0
    /// is no limit.
    #[test]
    fn rates_are_kept() {
        let pacer = Pacer::default();
        assert_eq!(pacer.try_spend(at(0), u64::MAX), None);
        pacer.set(1000);
        let mut through = 0;
        for millis in 0..10_000 {
            while pacer.try_spend(at(millis), 300).is_none() {
                through += 300;
            }
        }
        assert!((9_600..=10_300).contains(&through), "{through}");
        assert_eq!(pacer.try_spend(at(20_000), 5_000), None);
        assert_eq!(pacer.try_spend(at(21_000), 1), Some(Duration::from_secs(4)));
        pacer.set(4_000);
        assert_eq!(pacer.try_spend(at(21_500), 1), Some(Duration::from_millis(500)));
        assert_eq!(pacer.try_spend(at(22_000), 1), None);
        pacer.set(0);
        assert_eq!((0..100).find_map(|_| pacer.try_spend(at(22_000), u64::MAX)), None);
    }

    /// Borrowed bytes go on at once, and the next caller waits for them.
    #[test]
    fn borrowed_bytes_are_paid_later() {
        let pacer = Pacer::default();
        pacer.set(1000);
        assert_eq!(pacer.try_spend(at(0), 1000), None);
        pacer.borrow(at(0), 4000);
        assert_eq!(pacer.try_spend(at(1000), 0), Some(Duration::from_secs(4)));
    }

    /// The limit of a task slows no other move, and keeps its debt from one heartbeat to the next.
    #[test]
    fn each_task_has_its_own_pacer() {
        let pacers = MovePacers::default();
        let move_limits = vec![wire::MoveLimit::default(), wire::MoveLimit { task: 7, bytes_per_s: 10 }];
        let reply = wire::HeartbeatReply { move_bytes_per_s: 10, move_limits, ..Default::default() };
        for expected in [[true, true, true], [false, true, true]] {
            pacers.set(&reply);
            assert_eq!([7, 8, 0].map(|task| pacers.of(task).try_spend(at(0), 1000).is_none()), expected);
        }
    }

    /// Frequent calls at a slow rate lose no fraction of a byte.
    #[test]
    fn slow_rates_get_on() {
        let pacer = Pacer::default();
        pacer.set(3);
        assert_eq!(pacer.try_spend(at(0), 3), None);
        let first = (0..2_000).find(|millis| pacer.try_spend(at(*millis), 1).is_none());
        assert_eq!(first, Some(1_002));
    }

    /// The rate and the mean cover the last minute. Both are 0 after an idle minute.
    #[test]
    fn the_last_minute_counts() {
        let (meter, disk) = (Meter::default(), DiskId(1));
        assert_eq!(meter.per_s(disk, at(0)), 0);
        for second in 100..=109 {
            meter.note(disk, 500, at(second * 1000));
            meter.note(disk, 500, at(second * 1000 + 999));
        }
        meter.note(DiskId(2), 1 << 40, at(109_000));
        assert_eq!(meter.per_s(disk, at(109_999)), 1000);
        assert_eq!(meter.per_s(disk, at(119_999)), 500);
        assert_eq!(meter.mean(disk, at(119_999)), (500, 20));
        assert_eq!(meter.mean(disk, at(168_999)), (500, 2));
        assert_eq!((meter.per_s(disk, at(169_000)), meter.mean(disk, at(169_000))), (0, (0, 0)));
    }
}
