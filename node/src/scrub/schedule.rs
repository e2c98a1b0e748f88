//! The schedule decides which group to read next, and how fast.
//!
//! Each group has its own time: it is read again some time before the period since its last reading ends. So the readings stay
//! spread as they were, and a restart changes nothing. Late groups are read as fast as the limit allows. So are shards that were
//! never read, since nothing is known of their state. Groups that are on time are read at an even rate over the period.

use std::collections::BTreeMap;
use std::time::Duration;

use env::Monotonic;
use proto::{GroupId, Timestamp};

use crate::retry::Retry;

/// A time that is further ahead than this comes from a clock that was wrong.
const AHEAD_MAX: Duration = Duration::from_mins(10);

/// The next step of a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Next {
    /// Read this group.
    Read(GroupId, Urgency),
    /// Read nothing for this long.
    Wait(Duration),
}

/// Why a group is read now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Urgency {
    /// An operator wants the reading.
    Ordered,
    /// The group was never read, or too long ago.
    Late,
    /// The group is due.
    OnTime,
}

/// Chooses among groups, each with the time of its last reading. Groups that an order asks for come first, then groups
/// that are due. Among them, the group that was read longest ago comes first. A group that was never read is late if
/// `hurries` is set, and otherwise due.
pub(super) fn next(
    groups: impl IntoIterator<Item = (GroupId, Timestamp)>,
    ordered_since: Option<Timestamp>,
    now: Timestamp,
    period: Duration,
    hurries: bool,
) -> Next {
    let known = |(group, read)| (known_at(read, now), group);
    let Some((read, group)) = groups.into_iter().map(known).min() else { return Next::Wait(period) };
    if ordered_since.is_some_and(|since| read < since) {
        return Next::Read(group, Urgency::Ordered);
    }
    let age = now.since(read);
    if age >= period {
        let is_late = hurries || read > Timestamp::ZERO;
        return Next::Read(group, if is_late { Urgency::Late } else { Urgency::OnTime });
    }
    match interval(period).checked_sub(age).filter(|left| !left.is_zero()) {
        Some(left) => Next::Wait(left),
        None => Next::Read(group, Urgency::OnTime),
    }
}

/// The groups whose last reading has failed. They stay the oldest, so by age alone a few of them could take every turn.
#[derive(Debug, Default)]
pub(super) struct Failures {
    retries: BTreeMap<GroupId, Retry>,
    has_just_failed: bool,
}

impl Failures {
    pub(super) fn succeeded(&mut self, group: GroupId) {
        self.has_just_failed = false;
        self.retries.remove(&group);
    }

    /// Begins a back-off between `min` and `max`.
    pub(super) fn failed(&mut self, group: GroupId, now: Monotonic, min: Duration, max: Duration) {
        self.has_just_failed = true;
        self.retries.entry(group).or_default().fail(now, min, max);
    }

    /// Failed groups come first, in the order in which their back-offs have ended. But after each failure, one of the other
    /// groups has its turn if `schedule` finds one due.
    pub(super) fn choose(
        &self,
        groups: Vec<GroupId>,
        now: Monotonic,
        schedule: impl Fn(&[GroupId]) -> Next,
    ) -> Next {
        let is_due = |next: &Next| matches!(next, Next::Read(..));
        let (mut failed, others): (Vec<_>, Vec<_>) =
            groups.into_iter().partition(|group| self.retries.contains_key(group));
        let other = schedule(&others);
        if self.has_just_failed && is_due(&other) {
            return other;
        }
        failed.retain(|group| !self.retries[group].waits(now));
        failed.sort_by_key(|group| self.retries[group].not_before());
        failed.into_iter().map(|group| schedule(&[group])).find(is_due).unwrap_or(other)
    }
}

/// The time of a reading, or zero if that time is not possible.
pub(super) fn known_at(read: Timestamp, now: Timestamp) -> Timestamp {
    if read.since(now) > AHEAD_MAX { Timestamp::ZERO } else { read }
}

/// Time between two readings of a group. The rest of the period is for the reading itself, and for delays.
pub(super) fn interval(period: Duration) -> Duration {
    period / 5 * 4
}

/// The rate at which `bytes` are read once in an interval, during `hours` hours of each day.
pub(super) fn even_bytes_per_s(bytes: u64, period: Duration, hours: u32) -> u64 {
    let millis = interval(period).as_millis().saturating_mul(hours.into()) / 24;
    let rate = u128::from(bytes).saturating_mul(1000).div_ceil(millis.max(1));
    u64::try_from(rate).unwrap_or(u64::MAX).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PERIOD: Duration = Duration::from_secs(1000);
    const NOW: Timestamp = Timestamp::from_millis(10_000_000);

    fn at(ago_s: u64) -> Timestamp {
        Timestamp::from_millis(NOW.as_millis() - ago_s * 1000)
    }

    fn after(groups: &[(u32, Timestamp)], since: Option<Timestamp>) -> Next {
        next(groups.iter().map(|(group, read)| (GroupId(*group), *read)), since, NOW, PERIOD, true)
    }

    /// The group that was read longest ago is next, when its time has come. A group that was never read, or is late, is
    /// read at once.
    #[test]
    fn the_oldest_is_next() {
        let read = |group, urgency| Next::Read(GroupId(group), urgency);
        assert_eq!(after(&[], None), Next::Wait(PERIOD));
        assert_eq!(after(&[(1, at(10)), (2, at(700))], None), Next::Wait(Duration::from_secs(100)));
        assert_eq!(after(&[(1, at(10)), (2, at(800))], None), read(2, Urgency::OnTime));
        assert_eq!(after(&[(1, at(1000)), (2, at(999))], None), read(1, Urgency::Late));
        assert_eq!(after(&[(1, at(1000)), (2, Timestamp::ZERO)], None), read(2, Urgency::Late));
        let patiently = |read| next([(GroupId(1), read)], None, NOW, PERIOD, false);
        assert_eq!(patiently(Timestamp::ZERO), read(1, Urgency::OnTime));
        assert_eq!(patiently(at(1000)), read(1, Urgency::Late));
    }

    /// An order is for groups that were not read since.
    #[test]
    fn orders_go_first() {
        let groups = [(1, at(10)), (2, at(60))];
        assert_eq!(after(&groups, Some(at(30))), Next::Read(GroupId(2), Urgency::Ordered));
        assert_eq!(after(&groups, Some(at(60))), Next::Wait(Duration::from_secs(740)));
    }

    /// Groups 1 and 2 always fail, and each attempt outlasts the back-off. Group 3 fails once.
    #[test]
    fn failing_groups_leave_turns_to_the_others() {
        let second = Duration::from_secs(1);
        let mut read = BTreeMap::from_iter((1..=6).map(|group| (GroupId(group), Timestamp::ZERO)));
        let mut failures = Failures::default();
        let mut now = Monotonic::default();
        let mut turns = Vec::new();
        for _ in 0..12 {
            let schedule =
                |groups: &[GroupId]| next(groups.iter().map(|it| (*it, read[it])), None, NOW, PERIOD, true);
            let Next::Read(group, _) = failures.choose(read.keys().copied().collect(), now, schedule) else {
                break;
            };
            now = now.after(2 * second);
            if group.0 < 3 || group.0 == 3 && !turns.contains(&3) {
                failures.failed(group, now, second, second);
            } else {
                failures.succeeded(group);
                read.insert(group, NOW);
            }
            turns.push(group.0);
        }
        assert_eq!(turns, [1, 2, 3, 4, 1, 5, 2, 6, 3, 1, 2, 1]);
    }

    /// A clock that was far ahead does not keep a group from being read. A clock that is a little ahead does not matter.
    #[test]
    fn times_to_come_are_none() {
        let ahead = |seconds: u64| Timestamp::from_millis(NOW.as_millis() + seconds * 1000);
        assert_eq!(after(&[(1, ahead(3_600))], None), Next::Read(GroupId(1), Urgency::Late));
        assert_eq!(after(&[(1, ahead(60))], None), Next::Wait(Duration::from_secs(800)));
    }

    /// All bytes are read once within an interval, whatever the number of hours.
    #[test]
    fn evenly() {
        assert_eq!(even_bytes_per_s(8_000, PERIOD, 24), 10);
        assert_eq!(even_bytes_per_s(8_000, PERIOD, 12), 20);
        assert_eq!(even_bytes_per_s(0, PERIOD, 24), 1);
        assert_eq!(even_bytes_per_s(u64::MAX, Duration::from_nanos(1), 1), u64::MAX);
    }
}
