//! The time that a file system on a hard disk takes. The [`Drive`] is that of the benchmarks, which have a real XFS on it.
//!
//! A simulation stores little, and all of that would lie on a few neighbouring tracks. So the layout is that of a full disk instead:
//! each file has a random place, and so has each read that does not continue an earlier one.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

use drive::{Drive, Request};
use tokio::sync::oneshot;

use super::names::FileNumber;

/// The stroke of the arm.
const CAPACITY: u64 = 1 << 44;
/// XFS keeps its journal in the middle.
const JOURNAL: Range<u64> = CAPACITY / 2..CAPACITY / 2 + 4096;
/// A read continues one of the last `READS_REMEMBERED` reads if at most `GAP_BYTES_MAX` lie between them.
const READS_REMEMBERED: usize = 64;
const GAP_BYTES_MAX: u64 = 1 << 20;

/// The bytes of one transfer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    pub(super) file: FileNumber,
    pub(super) offset: u64,
    pub(super) bytes: u64,
}

impl Span {
    /// The file and the offset at which the next transfer would continue this one.
    pub(super) fn end(self) -> (FileNumber, u64) {
        (self.file, self.offset.saturating_add(self.bytes))
    }
}

/// Tells a task that its request is done.
pub(super) type Ticket = oneshot::Sender<()>;

/// A hard disk, and the places of the files on it.
pub(super) struct Platters {
    /// Each simulated byte stands for this many.
    scale: u64,
    drive: Drive<Ticket>,
    files: BTreeMap<FileNumber, Written>,
    /// The last reads, each with the position of its end.
    reads: VecDeque<(Span, u64)>,
}

/// The part of a file that has got its first bytes.
#[derive(Default)]
struct Written {
    end: u64,
    /// The end that the journal knows.
    recorded: u64,
}

impl Platters {
    pub(super) fn new(scale: u64) -> Self {
        Self { scale, drive: Drive::new(CAPACITY), files: BTreeMap::new(), reads: VecDeque::new() }
    }

    pub(super) fn read(&mut self, span: Span) -> Request {
        let start = self.continuation(span).unwrap_or_else(|| scattered(span.file, span.offset));
        let end = start + span.bytes * self.scale;
        self.reads.truncate(READS_REMEMBERED - 1);
        self.reads.push_front((span, end));
        Request::Read(start..end)
    }

    /// The position of a read that follows an earlier one.
    fn continuation(&self, span: Span) -> Option<u64> {
        for (earlier, position) in &self.reads {
            let (file, end) = earlier.end();
            if file == span.file && (end..=end + GAP_BYTES_MAX / self.scale).contains(&span.offset) {
                return Some(position + (span.offset - end) * self.scale);
            }
        }
        None
    }

    pub(super) fn write(&mut self, span: Span) -> Request {
        let written = self.files.entry(span.file).or_default();
        written.end = written.end.max(span.offset + span.bytes);
        let start = scattered(span.file, 0) + span.offset * self.scale;
        Request::Write(start..start + span.bytes * self.scale)
    }

    /// The requests of a flush, of which each waits for the one before.
    pub(super) fn flush(&mut self, file: FileNumber) -> Vec<Request> {
        let written = self.files.entry(file).or_default();
        if written.recorded == written.end {
            return vec![Request::Flush];
        }
        // Until the journal says otherwise, the new bytes would read as zeros after a crash.
        written.recorded = written.end;
        vec![Request::Flush, Request::Write(JOURNAL), Request::Flush]
    }

    /// Takes a request. [`advance`](Self::advance) has to follow with the same time.
    pub(super) fn submit(&mut self, request: Request, ticket: Ticket, now: Duration, done: &mut Vec<Ticket>) {
        self.advance(now, done);
        self.drive.submit(request, ticket);
    }

    /// Works until `now`, and adds the tickets of the finished requests to `done`. Returns the time of the next event.
    pub(super) fn advance(&mut self, now: Duration, done: &mut Vec<Ticket>) -> Option<Duration> {
        let next = self.drive.advance(now.as_secs_f64(), done)?;
        // Rounded down, the time would come before the event.
        Some(Duration::from_secs_f64(next) + Duration::from_nanos(1))
    }
}

/// A position that looks random, by the last steps of `SplitMix64`.
fn scattered(file: FileNumber, offset: u64) -> u64 {
    let mut bits = (file + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15).wrapping_add(offset);
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    (bits ^ (bits >> 31)) % CAPACITY
}
