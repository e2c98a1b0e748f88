//! The times of a hard disk with its queue and its write cache. The simulator and the benchmarks share this model, so their figures
//! agree. It only computes. Times are seconds.
//!
//! Of all waiting transfers, the disk takes the one that its head reaches first. A write is answered as soon as the cache has
//! it, and a flush when the cache is empty.

// Offsets of disks fit the 53 bits of a float.
#![allow(clippy::cast_precision_loss)]

mod mechanics;

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use serde::Serialize;

pub use mechanics::{BYTES_PER_S, ROTATION};
use mechanics::{Direction, Head};

/// The disk chooses among this many reads, as the queue of SATA allows.
const QUEUE_DEPTH: usize = 32;
/// A read that has waited this long goes first.
const PATIENCE: f64 = 0.5;
const CACHE_BYTES: u64 = 64 << 20;
const CACHE_EXTENTS: usize = 128;
/// An idle disk keeps a write this long, so that the next ones may join it.
const WRITE_BACK_DELAY: f64 = 0.05;
/// Between two pieces of a cached extent, the disk may turn to a read.
const PIECE_BYTES: u64 = 1 << 20;
/// A shorter wait before a transfer is the gap between two neighbours, and does not count as a seek.
const SEEK_MIN: f64 = 0.1e-3;

/// What a host asks of the disk.
#[derive(Clone, Debug)]
pub enum Request {
    /// Reads these bytes.
    Read(Range<u64>),
    /// Writes these bytes into the cache.
    Write(Range<u64>),
    /// Empties the cache.
    Flush,
}

/// The work of a disk since its start.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Counters {
    /// The time for which the head has moved, has waited for a sector, or has transferred.
    pub busy_s: f64,
    /// The transfers that have waited for the arm or for the platter.
    pub seeks: u64,
    /// The flushes that are answered.
    pub flushes: u64,
    /// The bytes that have come from the platters.
    pub read_bytes: u64,
    /// The bytes that have gone to the platters.
    pub written_bytes: u64,
}

/// One disk. Each request has a ticket `T`, which the disk returns when the request is done.
pub struct Drive<T> {
    head: Head,
    /// The requests that the disk has not accepted yet. A flush, or a write without room, holds up those behind it.
    waiting: VecDeque<(Request, T)>,
    reads: VecDeque<QueuedRead<T>>,
    cache: Cache,
    transfer: Option<Transfer<T>>,
    /// The work so far.
    pub counters: Counters,
}

struct QueuedRead<T> {
    bytes: Range<u64>,
    since: f64,
    ticket: T,
}

enum Transfer<T> {
    Read { ends: f64, ticket: T },
    WriteBack { ends: f64 },
}

/// The bytes that are not on the platters yet.
#[derive(Default)]
struct Cache {
    /// The end of each extent, by its start. No two extents touch.
    extents: BTreeMap<u64, u64>,
    bytes: u64,
    /// The time of the first write into the empty cache.
    since: f64,
}

impl<T> Drive<T> {
    /// An idle disk with this many bytes.
    pub fn new(capacity: u64) -> Self {
        Self {
            head: Head::new(capacity),
            waiting: VecDeque::new(),
            reads: VecDeque::new(),
            cache: Cache::default(),
            transfer: None,
            counters: Counters::default(),
        }
    }

    /// Takes a request. Call [`advance`](Self::advance) with the same time before and afterwards.
    pub fn submit(&mut self, request: Request, ticket: T) {
        self.waiting.push_back((request, ticket));
    }

    /// Works until `now`, and adds the tickets of the finished requests to `done`. Returns the time of the next event.
    ///
    /// Each transfer begins when the last one ends, so a caller that comes late does not cost the disk a rotation.
    pub fn advance(&mut self, now: f64, done: &mut Vec<T>) -> Option<f64> {
        loop {
            let free_at = match self.transfer {
                Some(Transfer::Read { ends, .. } | Transfer::WriteBack { ends }) if ends > now => {
                    self.accept(now, done);
                    return Some(ends);
                }
                Some(Transfer::Read { ends, .. } | Transfer::WriteBack { ends }) => ends,
                None => now,
            };
            if let Some(Transfer::Read { ticket, .. }) = self.transfer.take() {
                done.push(ticket);
            }
            self.accept(free_at, done);
            self.begin_transfer(free_at);
            if self.transfer.is_none() {
                return (self.cache.bytes > 0).then_some(self.cache.since + WRITE_BACK_DELAY);
            }
        }
    }

    fn accept(&mut self, now: f64, done: &mut Vec<T>) {
        while self.waiting.front().is_some_and(|(request, _)| self.can_accept(request))
            && let Some((request, ticket)) = self.waiting.pop_front()
        {
            match request {
                Request::Read(bytes) => self.reads.push_back(QueuedRead { bytes, since: now, ticket }),
                Request::Write(bytes) => {
                    self.cache.add(bytes, now);
                    done.push(ticket);
                }
                Request::Flush => {
                    self.counters.flushes += 1;
                    done.push(ticket);
                }
            }
        }
    }

    fn can_accept(&self, request: &Request) -> bool {
        match request {
            Request::Read(_) => true,
            Request::Write(_) => self.cache.bytes < CACHE_BYTES && self.cache.extents.len() < CACHE_EXTENTS,
            Request::Flush => {
                self.cache.bytes == 0 && !matches!(self.transfer, Some(Transfer::WriteBack { .. }))
            }
        }
    }

    fn begin_transfer(&mut self, now: f64) {
        let is_idle = self.reads.is_empty() && now >= self.cache.since + WRITE_BACK_DELAY;
        let writes_back = is_idle || !self.waiting.is_empty() || self.cache.bytes > CACHE_BYTES / 2;
        let cached = self.cache.extents.keys().filter(|_| writes_back);
        let write = nearest(cached.map(|start| (self.head.wait(Direction::Write, *start, now), *start)));
        let read = if self.reads.front().is_some_and(|oldest| now - oldest.since > PATIENCE) {
            Some((0.0, 0))
        } else {
            // The kernel splits a long read, and the disk joins the pieces again.
            let follows =
                |read: &QueuedRead<T>| self.reads.iter().any(|other| other.bytes.end == read.bytes.start);
            let queued = self.reads.iter().enumerate().filter(|(_, read)| !follows(read)).take(QUEUE_DEPTH);
            nearest(
                queued.map(|(index, read)| (self.head.wait(Direction::Read, read.bytes.start, now), index)),
            )
        };

        if let Some((wait, index)) = read
            && write.is_none_or(|(wait_of_write, _)| wait <= wait_of_write)
            && let Some(QueuedRead { bytes, ticket, .. }) = self.reads.remove(index)
        {
            self.counters.read_bytes += bytes.end - bytes.start;
            self.transfer =
                Some(Transfer::Read { ends: self.move_head(Direction::Read, &bytes, now), ticket });
        } else if let Some((_, start)) = write {
            let bytes = self.cache.take_piece(start);
            self.counters.written_bytes += bytes.end - bytes.start;
            self.transfer = Some(Transfer::WriteBack { ends: self.move_head(Direction::Write, &bytes, now) });
        }
    }

    fn move_head(&mut self, direction: Direction, bytes: &Range<u64>, now: f64) -> f64 {
        self.counters.seeks += u64::from(self.head.wait(direction, bytes.start, now) > SEEK_MIN);
        let ends = self.head.transfer(direction, bytes, now);
        self.counters.busy_s += ends - now;
        ends
    }
}

fn nearest<K>(waits: impl Iterator<Item = (f64, K)>) -> Option<(f64, K)> {
    waits.min_by(|one, other| one.0.total_cmp(&other.0))
}

impl Cache {
    fn add(&mut self, mut bytes: Range<u64>, now: f64) {
        if self.bytes == 0 {
            self.since = now;
        }
        while let Some((&start, &end)) = self.extents.range(..=bytes.end).next_back()
            && end >= bytes.start
        {
            self.extents.remove(&start);
            self.bytes -= end - start;
            bytes = bytes.start.min(start)..bytes.end.max(end);
        }
        self.bytes += bytes.end - bytes.start;
        self.extents.insert(bytes.start, bytes.end);
    }

    /// Removes the first piece of the extent that begins at `start`.
    fn take_piece(&mut self, start: u64) -> Range<u64> {
        let end = self.extents.remove(&start).unwrap_or(start);
        let piece = start..end.min(start + PIECE_BYTES);
        if piece.end < end {
            self.extents.insert(piece.end, end);
        }
        self.bytes -= piece.end - piece.start;
        piece
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CAPACITY: u64 = 6_000_000_000_000;
    const COUNT: u32 = 2000;
    const PAGE: u64 = 4096;
    const MIB: u64 = 1 << 20;

    /// Keeps `depth` requests under way, from a host that needs 0.1 ms for each. Returns the counters once the disk is idle.
    fn run(depth: usize, requests: impl IntoIterator<Item = Request>) -> Counters {
        let mut drive = Drive::new(CAPACITY);
        let mut requests = requests.into_iter();
        let mut free = vec![(); depth];
        let mut now = 0.0;
        loop {
            let next = drive.advance(now, &mut free);
            if !free.is_empty()
                && let Some(request) = requests.next()
            {
                free.pop();
                now += 0.1e-3;
                drive.advance(now, &mut free);
                drive.submit(request, ());
            } else if let Some(next) = next {
                now = next.max(now);
            } else {
                assert_eq!(free.len(), depth, "a request is not answered");
                return drive.counters;
            }
        }
    }

    fn random_pages() -> impl Iterator<Item = Range<u64>> {
        let step = |state: &u64| Some(state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1));
        let states = std::iter::successors(Some(1), step).take(COUNT as usize);
        states.map(|state| (state >> 16) % (CAPACITY / PAGE) * PAGE).map(|start| start..start + PAGE)
    }

    fn in_order(bytes: u64) -> impl Iterator<Item = Range<u64>> {
        (0..u64::from(COUNT)).map(move |number| number * bytes..(number + 1) * bytes)
    }

    fn flushed(writes: impl Iterator<Item = Range<u64>>) -> impl Iterator<Item = Request> {
        writes.flat_map(|bytes| [Request::Write(bytes), Request::Flush])
    }

    #[track_caller]
    fn assert_takes(counters: Counters, seconds: f64) {
        let each = counters.busy_s / f64::from(COUNT);
        assert!((each / seconds - 1.0).abs() < 0.03, "{each} s instead of {seconds} s: {counters:?}");
    }

    /// A lone transfer takes the mean seek and the mean latency of the maker's specification.
    #[test]
    fn random_transfers_take_the_specified_time() {
        assert_takes(run(1, random_pages().map(Request::Read)), 7.4e-3 + 4.16e-3);
        assert_takes(run(1, flushed(random_pages())), 8.2e-3 + 4.16e-3);
    }

    /// Neighbours cost only their bytes, also if they come one at a time.
    #[test]
    fn sequential_transfers_do_not_seek() {
        for bytes in [64 << 10, MIB] {
            assert_takes(run(1, in_order(bytes).map(Request::Read)), bytes as f64 / BYTES_PER_S);
            assert_takes(run(1, in_order(bytes).map(Request::Write)), bytes as f64 / BYTES_PER_S);
        }
    }

    /// After each flush of a log, the platter has to come round again.
    #[test]
    fn a_flushed_append_takes_a_rotation() {
        let counters = run(1, flushed(in_order(PAGE)));
        assert_takes(counters, ROTATION);
        assert_eq!((counters.flushes, counters.written_bytes), (u64::from(COUNT), u64::from(COUNT) * PAGE));
    }

    /// A queue of reads and a cache of writes are served in the order of their positions.
    #[test]
    fn sorting_saves_time() {
        let alone = run(1, random_pages().map(Request::Read)).busy_s;
        let queued = run(QUEUE_DEPTH, random_pages().map(Request::Read)).busy_s;
        let cached = run(1, random_pages().map(Request::Write)).busy_s;
        assert!((0.3..0.5).contains(&(queued / alone)), "{queued} s against {alone} s");
        assert!(cached < queued, "{cached} s against {queued} s");
    }

    /// The disk does not begin a long read in its middle, although it may reach that first.
    #[test]
    fn split_reads_take_one_seek() {
        let piece = |start: u64, number: u64| start + number * MIB..start + (number + 1) * MIB;
        let pieces = random_pages().flat_map(|page| [0, 1, 2, 3].map(|number| piece(page.start, number)));
        let seeks = run(16, pieces.map(Request::Read)).seeks;
        assert!(seeks < u64::from(COUNT) * 11 / 10, "{seeks} seeks");
    }

    #[test]
    fn overlapping_writes_are_written_once() {
        let counters = run(1, [PAGE..3 * PAGE, 0..2 * PAGE, PAGE..2 * PAGE].map(Request::Write));
        assert_eq!((counters.seeks, counters.written_bytes), (1, 3 * PAGE));
    }
}
