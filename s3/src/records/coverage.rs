//! The times for which records of reads are missing. This module never waits.

use std::collections::BTreeMap;
use std::ops::Range;

use proto::limits::{DAY_MS, HOUR_MS};
use proto::traffic::{AUTHOR_DAYS, AUTHOR_HOURS};
use proto::wire::{GetTrafficReply, ReadRecords, TrafficPeriod, UncountedTime};

/// A gateway before 0.5.0 tells of a key's use only every five minutes, and a metadata server passes that on within a minute. So a use
/// may lie this far from the time at which the cluster counts it.
const REPORTED_WITHIN_MS: u64 = 10 * 60_000;

/// A time in which the key may have read objects that no record names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    /// By cluster time, in milliseconds since 1970.
    pub time_ms: Range<u64>,
    /// Why the records are missing.
    pub cause: Cause,
}

/// The reason for a [`Gap`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// No gateway has records: they were switched off or have expired, or no gateway ran.
    NoRecords,
    /// The records of this gateway have a hole: it could not store them, or they were deleted or cannot be read.
    Hole(String),
    /// The records of this gateway end, although it was not stopped: it has crashed, or cannot store them.
    End(String),
    /// Some gateway has served the key while it stored no records. The cluster knows only the hour or the day, and after five
    /// weeks only the tenant.
    Unrecorded,
    /// The cluster has no counts of the tenant for this time, so nothing tells whether a gateway without records has served the key.
    Uncounted,
}

/// The periods of one gateway process.
#[derive(Default)]
struct Process {
    gateway: String,
    periods: Vec<Range<u64>>,
    has_stopped: bool,
}

impl Process {
    fn begin_ms(&self) -> u64 {
        self.periods.iter().map(|period| period.start).min().unwrap_or_default()
    }

    fn end_ms(&self) -> u64 {
        self.periods.iter().map(|period| period.end).max().unwrap_or_default()
    }
}

/// The periods whose records were read.
#[derive(Default)]
pub(super) struct Coverage(BTreeMap<u64, Process>);

impl Coverage {
    pub(super) fn add(&mut self, records: &ReadRecords) {
        let process = self.0.entry(records.instance).or_default();
        process.gateway.clone_from(&records.gateway);
        process.periods.push(records.from_ms..records.until_ms);
        process.has_stopped |= records.is_last;
    }

    /// The gateways that have stored records after `alive_ms`, and have not reached `until_ms` yet.
    pub(super) fn awaited(&self, alive_ms: u64, until_ms: u64) -> Vec<String> {
        let is_awaited = |process: &&Process| {
            !process.has_stopped
                && (alive_ms..until_ms).contains(&process.end_ms())
                && self.successor_ms(process).is_none()
        };
        self.0.values().filter(is_awaited).map(|process| process.gateway.clone()).collect()
    }

    /// The time at which the gateway was started again. The earlier process has ended by then.
    fn successor_ms(&self, process: &Process) -> Option<u64> {
        let later = self
            .0
            .values()
            .filter(|other| other.gateway == process.gateway && !std::ptr::eq(*other, process));
        later.map(Process::begin_ms).filter(|begin_ms| *begin_ms >= process.end_ms()).min()
    }

    /// The gaps within `asked`, in the order of time. `gaps` are those that the cluster's counts show.
    pub(super) fn gaps(&self, asked: &Range<u64>, mut gaps: Vec<Gap>) -> Vec<Gap> {
        let all = self.0.values().flat_map(|process| process.periods.iter().cloned());
        let without_records = holes(all, asked.clone());
        for process in self.0.values() {
            let name = || process.gateway.clone();
            for hole in holes(process.periods.iter().cloned(), process.begin_ms()..process.end_ms()) {
                gaps.push(Gap { time_ms: hole, cause: Cause::Hole(name()) });
            }
            if !process.has_stopped {
                let end_ms = self.successor_ms(process).unwrap_or(u64::MAX);
                gaps.push(Gap { time_ms: process.end_ms()..end_ms, cause: Cause::End(name()) });
            }
        }
        for gap in &mut gaps {
            gap.time_ms = gap.time_ms.start.max(asked.start)..gap.time_ms.end.min(asked.end);
        }
        // The last records of the only gateway end where all records end, and the name of the gateway says more.
        for time_ms in without_records {
            if !gaps.iter().any(|gap| gap.time_ms == time_ms) {
                gaps.push(Gap { time_ms, cause: Cause::NoRecords });
            }
        }
        gaps.retain(|gap| !gap.time_ms.is_empty());
        gaps.sort_by_key(|gap| (gap.time_ms.start, gap.time_ms.end));
        gaps
    }
}

/// The parts of `within` that no period covers.
fn holes(periods: impl Iterator<Item = Range<u64>>, within: Range<u64>) -> Vec<Range<u64>> {
    let mut periods = Vec::from_iter(periods.filter(|period| !period.is_empty()));
    periods.sort_by_key(|period| period.start);
    let mut holes = Vec::new();
    let mut covered_ms = within.start;
    for period in periods {
        holes.push(covered_ms..period.start.min(within.end));
        covered_ms = covered_ms.max(period.end);
    }
    holes.push(covered_ms..within.end);
    holes.retain(|hole| !hole.is_empty());
    holes
}

/// The times in which a gateway without records may have served the key, as exactly as the cluster still knows them.
///
/// The key has its hours for a day, and its days for five weeks. Records are kept for longer, so the days of the whole tenant stand
/// in for earlier times, and for a key whose row was dropped.
pub(super) fn unrecorded(traffic: &GetTrafficReply, access_key: &str) -> Vec<Gap> {
    let mut times = Vec::new();
    let mut known_from_ms = u64::MAX;
    if let Some(own) = traffic.authors.iter().find(|author| author.actor().access_key == access_key) {
        times.extend(marked(&own.hours, HOUR_MS, known_from_ms));
        known_from_ms = (traffic.now_ms / HOUR_MS + 1).saturating_sub(AUTHOR_HOURS) * HOUR_MS;
        times.extend(marked(&own.days, DAY_MS, known_from_ms));
        known_from_ms = (traffic.now_ms / DAY_MS + 1).saturating_sub(AUTHOR_DAYS) * DAY_MS;
    }
    times.extend(marked(&traffic.days, DAY_MS, known_from_ms));
    UncountedTime::join(&mut times);
    let gap = |time: UncountedTime| Gap { time_ms: time.from_ms..time.until_ms, cause: Cause::Unrecorded };
    times.into_iter().map(gap).collect()
}

/// The times around the periods with unrecorded reads, as far as these periods lie before `until_ms`.
fn marked(periods: &[TrafficPeriod], length_ms: u64, until_ms: u64) -> Vec<UncountedTime> {
    let mut times = Vec::new();
    for period in periods.iter().filter(|period| period.traffic.is_some_and(|it| it.is_unrecorded)) {
        let begin_ms = period.number.saturating_mul(length_ms);
        let end_ms = begin_ms.saturating_add(length_ms).min(until_ms);
        if begin_ms < end_ms {
            times.push(UncountedTime {
                from_ms: begin_ms.saturating_sub(REPORTED_WITHIN_MS),
                until_ms: end_ms.saturating_add(REPORTED_WITHIN_MS),
            });
        }
    }
    times
}

/// The times for which the cluster could not show a gateway without records.
pub(super) fn uncounted(traffic: &GetTrafficReply) -> Vec<Gap> {
    let gap = |time: &UncountedTime| Gap {
        time_ms: time.from_ms.saturating_sub(REPORTED_WITHIN_MS)..time.until_ms,
        cause: Cause::Uncounted,
    };
    traffic.uncounted.iter().map(gap).collect()
}

#[cfg(test)]
mod tests {
    use proto::wire::{Actor, Author, AuthorTraffic, Traffic};

    use super::*;

    fn coverage(periods: &[(&str, u64, Range<u64>, bool)]) -> Coverage {
        let mut coverage = Coverage::default();
        for (gateway, instance, time, is_last) in periods.iter().cloned() {
            let gateway = gateway.to_owned();
            let from_ms = time.start;
            let until_ms = time.end;
            coverage.add(&ReadRecords {
                gateway,
                instance,
                from_ms,
                until_ms,
                is_last,
                ..Default::default()
            });
        }
        coverage
    }

    fn gap(time_ms: Range<u64>, cause: Cause) -> Gap {
        Gap { time_ms, cause }
    }

    /// A second gateway hides neither the crash of the first, nor a lost object. A clean stop leaves no gap.
    #[test]
    fn each_gateway_has_its_own_gaps() {
        let coverage = coverage(&[
            ("a", 1, 10..20, false),
            ("a", 1, 30..40, false),
            ("a", 2, 55..60, true),
            ("b", 3, 12..90, false),
        ]);
        let name = |name: &str| name.to_owned();
        let expected = [
            gap(0..10, Cause::NoRecords),
            gap(20..30, Cause::Hole(name("a"))),
            gap(40..55, Cause::End(name("a"))),
            gap(90..100, Cause::End(name("b"))),
        ];
        assert_eq!(coverage.gaps(&(0..100), Vec::new()), expected);
        assert_eq!(coverage.gaps(&(56..90), Vec::new()), []);
        assert_eq!((coverage.awaited(0, 100), coverage.awaited(91, 100)), (vec![name("b")], vec![]));
    }

    /// An old gateway leaves no object at all, so only the cluster's counts show it.
    #[test]
    fn a_gateway_without_records_is_a_gap() {
        let marked = |number| TrafficPeriod {
            number,
            traffic: Some(Traffic { is_unrecorded: true, ..Default::default() }),
        };
        let own = AuthorTraffic {
            author: Some(Author { actor: Some(Actor::of_key("K")), ..Default::default() }),
            hours: vec![marked(50 * 24 + 2), marked(50 * 24 + 3)],
            days: vec![marked(40), marked(50)],
            ..Default::default()
        };
        // Day 1 is too old for the key's row. The mark of day 45 belongs to another key.
        let days = [1, 40, 45, 50].map(marked).to_vec();
        let now_ms = 50 * DAY_MS + 23 * HOUR_MS;
        let traffic = GetTrafficReply { days, authors: vec![own], now_ms, ..Default::default() };
        let times = |key| Vec::from_iter(unrecorded(&traffic, key).into_iter().map(|gap| gap.time_ms));
        let around = |hours: Range<u64>| {
            hours.start * HOUR_MS - REPORTED_WITHIN_MS..hours.end * HOUR_MS + REPORTED_WITHIN_MS
        };
        assert_eq!(times("K"), [24..48, 960..984, 1202..1204].map(around));
        assert_eq!(times("DROPPED"), [24..48, 960..984, 1080..1104, 1200..1224].map(around));
    }
}
