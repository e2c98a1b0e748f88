//! The traffic that a process has counted, and the cluster has not. This module never waits.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use proto::traffic::{ENTRIES_MAX, UNCOUNTED_BYTES_MAX};
use proto::wire::{self, Traffic};

use super::{Place, Source};
use crate::Monotonic;

/// A source is busy once it has read its allowed uncounted bytes divided by this number, which is 1 MiB. A busy source is reported in
/// the next two rounds. Other sources wait for up to a minute.
const BUSY_DIVISOR: u64 = 256;
/// The places of one source in a report. Further ones lose their address, and then their bucket.
const PLACES_MAX: usize = 32;
/// A request may begin to read this long after its key was looked up.
const STOP_KEPT_FOR: Duration = Duration::from_mins(10);

#[derive(Debug)]
pub(super) struct Books {
    pub(super) uncounted_bytes_max: u64,
    accounts: BTreeMap<Source, Account>,
    /// The report that the cluster has not answered. It is repeated as it is.
    unanswered: Option<Report>,
    sequence: u64,
}

#[derive(Debug, Default)]
struct Account {
    unreported: BTreeMap<Place, Traffic>,
    /// The bytes that were read in `unreported`, and in the unanswered report.
    unreported_bytes: u64,
    unanswered_bytes: u64,
    /// The last report had many bytes, so the rest of that download is reported soon, too.
    was_busy: bool,
    is_due: bool,
    /// The time at which the cluster has last said that the access key is suspended or removed.
    stopped_at: Option<Monotonic>,
    /// The running downloads. Each of them has to learn of a stop.
    downloads: usize,
}

#[derive(Debug)]
struct Report {
    sources: Vec<Source>,
    note: wire::NoteTraffic,
}

/// The answer to a download that wants to send more bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Admission {
    Counted,
    /// The bytes are counted, and a report is due at once, so that the download need not wait later.
    CountedAndDue,
    /// The cluster has to count the earlier bytes first.
    Wait,
    Stopped,
}

impl Default for Books {
    fn default() -> Self {
        Self {
            uncounted_bytes_max: UNCOUNTED_BYTES_MAX,
            accounts: BTreeMap::new(),
            unanswered: None,
            sequence: 0,
        }
    }
}

impl Books {
    /// Counts traffic that needs no admission.
    pub(super) fn add(&mut self, source: &Source, place: &Place, traffic: Traffic) {
        self.account(source).add(place, traffic);
    }

    /// Counts the bytes of a download, if they may be sent. Its access key was valid at `valid_at`.
    pub(super) fn admit(
        &mut self,
        source: &Source,
        place: &Place,
        traffic: Traffic,
        valid_at: Monotonic,
    ) -> Admission {
        let uncounted_bytes_max = self.uncounted_bytes_max;
        let account = self.account(source);
        if account.stopped_at.is_some_and(|stopped_at| stopped_at >= valid_at) {
            return Admission::Stopped;
        }
        let uncounted = account.unreported_bytes + account.unanswered_bytes;
        if uncounted > 0 && uncounted.saturating_add(traffic.read_bytes) > uncounted_bytes_max {
            account.is_due = true;
            return Admission::Wait;
        }
        account.add(place, traffic);
        if account.is_due || account.unreported_bytes < uncounted_bytes_max / 2 {
            return Admission::Counted;
        }
        account.is_due = true;
        Admission::CountedAndDue
    }

    pub(super) fn begin_download(&mut self, source: &Source) {
        self.account(source).downloads += 1;
    }

    pub(super) fn end_download(&mut self, source: &Source) {
        self.account(source).downloads -= 1;
    }

    /// Makes the busy sources due, or all of them. Forgets those that have nothing to remember.
    pub(super) fn begin_round(&mut self, takes_all: bool, now: Monotonic) {
        self.accounts.retain(|_, account| {
            let has_refusal = account.unreported.values().any(|traffic| traffic.refusals > 0);
            let is_busy = account.unreported_bytes >= self.uncounted_bytes_max / BUSY_DIVISOR
                || account.was_busy
                || has_refusal;
            account.is_due |= takes_all || is_busy;
            account.was_busy = false;
            let has_counts = !account.unreported.is_empty() || account.unanswered_bytes > 0;
            let is_stopped = account.stopped_at.is_some_and(|at| now.since(at) < STOP_KEPT_FOR);
            has_counts || is_stopped || account.downloads > 0
        });
    }

    /// The unanswered report, or a new one with the due sources. `None` if there is nothing to report.
    pub(super) fn next_report(&mut self, instance: u64) -> Option<wire::NoteTraffic> {
        if self.unanswered.is_none() {
            self.unanswered = self.new_report(instance);
        }
        self.unanswered.as_ref().map(|report| report.note.clone())
    }

    fn new_report(&mut self, instance: u64) -> Option<Report> {
        let mut sources = Vec::new();
        let mut entries = Vec::new();
        for (source, account) in self.accounts.iter_mut().filter(|(_, account)| account.is_due) {
            if entries.len() + account.unreported.len() > ENTRIES_MAX {
                break;
            }
            account.is_due = false;
            if account.unreported.is_empty() {
                continue;
            }
            account.unanswered_bytes = std::mem::take(&mut account.unreported_bytes);
            account.was_busy = account.unanswered_bytes >= self.uncounted_bytes_max / BUSY_DIVISOR;
            sources.push(source.clone());
            for (Place { bucket, address }, traffic) in std::mem::take(&mut account.unreported) {
                entries.push(wire::TrafficEntry {
                    tenant: source.tenant.clone(),
                    actor: Some(source.actor()),
                    bucket,
                    address: address.as_ref().map(IpAddr::to_string).unwrap_or_default(),
                    traffic: Some(traffic),
                });
            }
        }
        if entries.is_empty() {
            return None;
        }
        self.sequence += 1;
        let note = wire::NoteTraffic { reporter: String::new(), instance, sequence: self.sequence, entries };
        Some(Report { sources, note })
    }

    /// Takes the answer to the last report.
    pub(super) fn settle(&mut self, stopped_keys: &[String], now: Monotonic) {
        for source in self.unanswered.take().map(|report| report.sources).unwrap_or_default() {
            let account = self.account(&source);
            account.unanswered_bytes = 0;
            if stopped_keys.contains(&source.access_key) {
                account.stopped_at = Some(now);
            }
        }
    }

    fn account(&mut self, source: &Source) -> &mut Account {
        // The usual case copies no names.
        if !self.accounts.contains_key(source) {
            self.accounts.insert(source.clone(), Account::default());
        }
        self.accounts.get_mut(source).unwrap_or_else(|| unreachable!("the account was just made"))
    }
}

impl Account {
    fn add(&mut self, place: &Place, traffic: Traffic) {
        self.unreported_bytes = self.unreported_bytes.saturating_add(traffic.read_bytes);
        if let Some(sum) = self.unreported.get_mut(place) {
            return sum.add(traffic);
        }
        let place = match self.unreported.len() {
            places if places < PLACES_MAX => place.clone(),
            places if places < 2 * PLACES_MAX => Place { bucket: place.bucket.clone(), address: None },
            _ => Place::default(),
        };
        self.unreported.entry(place).or_default().add(traffic);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn at(seconds: u64) -> Monotonic {
        Monotonic::new(Duration::from_secs(seconds))
    }

    fn read(books: &mut Books, key: &str, read_bytes: u64, valid_s: u64) -> Admission {
        let traffic = Traffic { read_bytes, ..Traffic::default() };
        books.admit(&Source::of_key("t", key), &Place::default(), traffic, at(valid_s))
    }

    fn bytes_of(note: &wire::NoteTraffic) -> u64 {
        note.entries.iter().map(|entry| entry.traffic.unwrap().read_bytes).sum()
    }

    /// A key gets 256 MiB before the cluster answers, and nothing after its suspension. Other keys go on, and so does a resumed one.
    #[test]
    fn downloads_wait_for_the_count() {
        let mut books = Books::default();
        assert_eq!(read(&mut books, "A", 127 * MIB, 0), Admission::Counted);
        assert_eq!(books.next_report(7), None);
        assert_eq!(read(&mut books, "A", MIB, 0), Admission::CountedAndDue);
        let first = books.next_report(7).unwrap();
        assert_eq!(read(&mut books, "A", 128 * MIB, 0), Admission::CountedAndDue);
        assert_eq!(read(&mut books, "A", 1, 0), Admission::Wait);
        assert_eq!(read(&mut books, "B", 1, 0), Admission::Counted);
        assert_eq!(books.next_report(7), Some(first.clone()), "a repeat has to be the same report");

        books.settle(&["A".into()], at(5));
        assert_eq!(read(&mut books, "A", 1, 5), Admission::Stopped);
        let second = books.next_report(7).unwrap();
        assert_eq!((second.sequence, bytes_of(&second)), (first.sequence + 1, 128 * MIB));
        assert_eq!(read(&mut books, "A", 1, 6), Admission::Counted);
    }

    /// A download that rests for hours still learns that its key was suspended. Afterwards nothing stays in memory.
    #[test]
    fn a_stop_outlasts_each_download() {
        let mut books = Books::default();
        let source = Source::of_key("t", "A");
        books.begin_download(&source);
        read(&mut books, "A", MIB, 0);
        books.begin_round(false, at(5));
        books.next_report(7).unwrap();
        books.settle(&["A".into()], at(5));
        books.begin_round(true, at(50_000));
        assert_eq!(read(&mut books, "A", 1, 0), Admission::Stopped);
        books.end_download(&source);
        books.begin_round(true, at(50_001));
        assert!(books.accounts.is_empty());
    }

    /// The last bytes of a large download are reported as soon as the others, and a trickle only with all sources.
    #[test]
    fn busy_sources_are_reported_first() {
        let mut books = Books::default();
        let mut round = |read_bytes, takes_all| {
            read(&mut books, "A", read_bytes, 0);
            books.begin_round(takes_all, at(0));
            let note = books.next_report(7);
            books.settle(&[], at(0));
            note.as_ref().map(bytes_of)
        };
        let reported = [round(MIB, false), round(1, false), round(2, false), round(4, true)];
        assert_eq!(reported, [Some(MIB), Some(1), None, Some(6)]);
    }

    /// Any number of keys, buckets and addresses gives reports of bounded size, which have each byte once.
    #[test]
    fn reports_are_bounded_and_complete() {
        let mut books = Books::default();
        for number in 0..20_000_u32 {
            let place =
                Place { bucket: (number % 97).to_string(), address: Some(number.to_be_bytes().into()) };
            let traffic = Traffic { read_bytes: 1, ..Traffic::default() };
            books.add(&Source::of_key("t", &(number % 10).to_string()), &place, traffic);
        }
        books.begin_round(true, at(0));
        let mut reported = 0;
        while let Some(note) = books.next_report(7) {
            assert!(note.entries.len() <= ENTRIES_MAX);
            reported += bytes_of(&note);
            books.settle(&[], at(0));
        }
        assert_eq!(reported, 20_000);
    }
}
