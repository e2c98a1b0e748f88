//! The records that a gateway has not stored yet. This module never waits.

use std::collections::VecDeque;

use bytes::Bytes;
use proto::Timestamp;
use proto::prost::Message;
use proto::traffic::RECORDS_FORMAT;
use proto::wire::{ReadRecord, ReadRecords};

/// A period ends early when its records have about this size.
const PERIOD_BYTES: usize = 4 << 20;
/// The closed periods that wait for the cluster. Beyond that, the oldest are dropped.
const WAITING_BYTES_MAX: usize = 64 << 20;

/// The reads of the open period, and the closed periods.
pub(crate) struct Journal {
    open: ReadRecords,
    open_bytes: usize,
    /// The number of the open period.
    sequence: u64,
    /// The names and the contents of the objects to store, the oldest first.
    closed: VecDeque<(String, Bytes)>,
    state: State,
}

/// The result of the last put.
#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    NotTried,
    Stored,
    /// The records wait.
    Failed,
    /// The records are dropped.
    NoBucket,
}

/// The place of a download's record.
#[derive(Clone, Copy)]
pub(crate) struct Position {
    sequence: u64,
    index: usize,
}

impl Journal {
    pub(crate) fn new(now: Timestamp) -> Self {
        let open = ReadRecords { format: RECORDS_FORMAT, from_ms: now.as_millis(), ..Default::default() };
        Self { open, open_bytes: 0, sequence: 0, closed: VecDeque::new(), state: State::NotTried }
    }

    pub(super) fn has_writer(&self) -> bool {
        self.open.instance != 0
    }

    pub(super) fn set_writer(&mut self, gateway: &str, instance: u64) {
        gateway.clone_into(&mut self.open.gateway);
        self.open.instance = instance.max(1);
    }

    /// Adds bytes to a download, whose last record is at `last`. Returns the place of its record now.
    pub(crate) fn add(
        &mut self,
        download: &ReadRecord,
        last: Option<Position>,
        bytes: u64,
        now: Timestamp,
    ) -> Position {
        // The gateway's estimate of cluster time may step back, but each record has to lie in its period.
        let now_ms = now.as_millis().max(self.open.from_ms);
        self.open.until_ms = self.open.until_ms.max(now_ms);
        if let Some(last) = last.filter(|last| last.sequence == self.sequence) {
            let record = &mut self.open.reads[last.index];
            record.bytes += bytes;
            record.last_ms = record.last_ms.max(now_ms);
            return last;
        }
        let record = ReadRecord {
            bytes,
            first_ms: now_ms,
            last_ms: now_ms,
            is_continued: last.is_some(),
            ..download.clone()
        };
        self.open_bytes += record.encoded_len();
        self.open.reads.push(record);
        Position { sequence: self.sequence, index: self.open.reads.len() - 1 }
    }

    pub(super) fn is_full(&self) -> bool {
        self.open_bytes >= PERIOD_BYTES
    }

    /// Ends the open period. Returns the number of waiting periods that were dropped to make room.
    pub(super) fn close(&mut self, now: Timestamp, is_last: bool) -> usize {
        let until_ms = now.as_millis().max(self.open.from_ms).max(self.open.until_ms);
        let records = ReadRecords {
            until_ms,
            is_last,
            reads: std::mem::take(&mut self.open.reads),
            ..self.open.clone()
        };
        self.closed.push_back((super::object_name(&records, self.sequence), super::encode(&records)));
        self.open.from_ms = until_ms;
        self.open_bytes = 0;
        self.sequence += 1;

        let mut dropped = 0;
        let mut waiting_bytes: usize = self.closed.iter().map(|(_, content)| content.len()).sum();
        while waiting_bytes > WAITING_BYTES_MAX
            && let Some((_, content)) = self.closed.pop_front()
        {
            waiting_bytes -= content.len();
            dropped += 1;
        }
        dropped
    }

    pub(super) fn oldest(&self) -> Option<(String, Bytes)> {
        self.closed.front().cloned()
    }

    /// Notes that the oldest period is stored. Returns whether the put before it has failed, or there was none.
    pub(super) fn note_stored(&mut self) -> bool {
        self.closed.pop_front();
        std::mem::replace(&mut self.state, State::Stored) != State::Stored
    }

    /// Returns whether the put before it has succeeded, so that the failure is news.
    pub(super) fn note_failure(&mut self) -> bool {
        std::mem::replace(&mut self.state, State::Failed) == State::Stored
    }

    pub(super) fn note_no_bucket(&mut self) {
        self.closed.clear();
        self.state = State::NoBucket;
    }

    /// Whether the records reach the cluster, as far as this gateway knows. Before its first object, a crash would leave no trace of
    /// the process, and so no gap.
    pub(crate) fn is_stored(&self) -> bool {
        self.state == State::Stored
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Timestamp {
        Timestamp::from_millis(ms)
    }

    fn take(journal: &mut Journal) -> ReadRecords {
        let (_, content) = journal.oldest().unwrap();
        journal.note_stored();
        ReadRecords::decode(content).unwrap()
    }

    /// A crash loses only the last period of a long download. A clock that steps back leaves no hole between the periods.
    #[test]
    fn a_long_download_has_a_record_in_each_period() {
        let mut journal = Journal::new(at(1_000));
        let download = ReadRecord::default();
        let first = journal.add(&download, None, 5, at(2_000));
        let first = journal.add(&download, Some(first), 6, at(3_000));
        journal.close(at(2_500), false);
        journal.add(&download, Some(first), 7, at(2_600));
        journal.close(at(9_000), true);

        let outline = |records: ReadRecords| {
            let [read] = &records.reads[..] else { panic!("{records:?}") };
            (records.from_ms..records.until_ms, read.first_ms..read.last_ms, read.bytes, read.is_continued)
        };
        assert_eq!(outline(take(&mut journal)), (1_000..3_000, 2_000..3_000, 11, false));
        assert_eq!(outline(take(&mut journal)), (3_000..9_000, 3_000..3_000, 7, true));
    }

    /// A cluster that takes no records costs the gateway a bounded memory.
    #[test]
    fn waiting_periods_are_bounded() {
        let mut journal = Journal::new(at(0));
        let download = ReadRecord { key: vec![b'k'; 1024].into(), ..Default::default() };
        let mut dropped = 0;
        for minute in 0..20 {
            while !journal.is_full() {
                journal.add(&download, None, 1, at(minute * 60_000));
            }
            dropped += journal.close(at(minute * 60_000), false);
        }
        assert_eq!((dropped, journal.closed.len()), (5, 15));
    }

    /// The name and the bytes of an object are the format.
    #[test]
    fn golden_records() {
        let mut journal = Journal::new(at(1));
        journal.set_writer("g", 2);
        let text = |text: &str| text.to_owned();
        let download = ReadRecord {
            tenant: text("t"),
            access_key: text("K"),
            address: text("::1"),
            bucket: text("b"),
            key: "k".into(),
            version: 3,
            size: 4,
            copied_to: text("b/c"),
            ..Default::default()
        };
        journal.add(&download, None, 5, at(6));
        journal.close(at(7), true);
        let (name, content) = journal.oldest().unwrap();
        assert_eq!(name, "1970-01-01T00:00:00Z_0000000000000002_0");
        let head = b"\x08\x01\x12\x01g\x19\x02\0\0\0\0\0\0\0\x20\x01\x28\x07\x30\x01\x3a\x20";
        let read = b"\x0a\x01t\x12\x01K\x1a\x03::1\x22\x01b\x2a\x01k\x30\x03\x38\x04\x40\x05\x48\x06\x50\x06\x62\x03b/c";
        assert_eq!(content, [&head[..], read].concat());
    }
}
