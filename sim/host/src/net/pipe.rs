//! One direction of a stream: unread data and data in transit.
//!
//! The arrival time of each piece is determined when it is sent. [`STALLED`] marks data that a cut link holds up. This
//! module uses no clock and no random numbers, and does not know its connection.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;

use super::wait::{STALLED, Slot};

/// The most unread bytes of a stream, as `os` configures quinn.
pub(super) const WINDOW_BYTES: u64 = 1 << 20;
/// The reader announces the new end of its window after this many bytes (quinn: an eighth of the window).
const CREDIT_BYTES: u64 = WINDOW_BYTES / 8;

struct Piece {
    at: Duration,
    bytes: Bytes,
    /// The length of the write that begins with this piece, until its first byte is read. 0 if the piece continues a
    /// write.
    begins: u64,
}

/// The result of a read.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Taken {
    /// Bytes, and the length of the write that begins with them. The length is 0 if the bytes continue a write.
    Bytes(Bytes, u64),
    /// The end of the stream.
    End,
    /// The sender has reset the stream.
    Reset,
    /// No data will arrive before this time.
    Nothing(Duration),
}

/// One direction of a stream, as described in the module.
pub(super) struct Pipe {
    pieces: VecDeque<Piece>,
    /// The arrival time of the last piece. `sent_at` is the time at which it was sent.
    last_at: Duration,
    sent_at: Duration,
    fin_at: Option<Duration>,
    reset_at: Option<Duration>,
    /// New ends of the window that are in transit to the writer.
    credits: VecDeque<(Duration, u64)>,
    stopped_at: Option<Duration>,
    sent: u64,
    consumed: u64,
    /// The end of the window that the writer knows. `told` is the last one that the reader sent.
    limit: u64,
    told: u64,
    pub(super) reader: Slot,
    pub(super) writer: Slot,
    writer_done: bool,
    reader_done: bool,
}

impl Pipe {
    pub(super) fn new() -> Self {
        Self {
            pieces: VecDeque::new(),
            last_at: Duration::ZERO,
            sent_at: Duration::ZERO,
            fin_at: None,
            reset_at: None,
            credits: VecDeque::new(),
            stopped_at: None,
            sent: 0,
            consumed: 0,
            limit: WINDOW_BYTES,
            told: WINDOW_BYTES,
            reader: Slot::default(),
            writer: Slot::default(),
            writer_done: false,
            reader_done: false,
        }
    }

    /// Number of bytes that the writer may send now.
    pub(super) fn room(&mut self, now: Duration) -> u64 {
        while let Some((_, limit)) = self.credits.front().filter(|(at, _)| *at <= now) {
            self.limit = *limit;
            self.credits.pop_front();
        }
        self.limit - self.sent
    }

    /// Returns true if the writer has got a credit, and so knows that the reader has begun.
    pub(super) fn has_credit(&self) -> bool {
        self.limit > WINDOW_BYTES
    }

    /// The next time at which the writer receives a credit or a stop.
    pub(super) fn news_for_writer(&self) -> Duration {
        let credit = self.credits.front().map_or(STALLED, |(at, _)| *at);
        credit.min(self.stopped_at.unwrap_or(STALLED))
    }

    /// Returns true if the writer knows that the reader has stopped the stream.
    pub(super) fn is_stopped(&self, now: Duration) -> bool {
        self.stopped_at.is_some_and(|at| at <= now)
    }

    /// Sends a piece that arrives at `at` or later, because pieces keep their order. `begins` is the length of the
    /// write for its first piece, otherwise 0. Returns the arrival time.
    pub(super) fn push(&mut self, now: Duration, at: Duration, bytes: Bytes, begins: u64) -> Duration {
        self.sent += bytes.len() as u64;
        self.sent_at = now;
        self.last_at = self.last_at.max(at);
        if !self.reader_done {
            self.pieces.push_back(Piece { at: self.last_at, bytes, begins });
        }
        self.last_at
    }

    /// Holds up all pieces that are sent from now on, as a cut link does.
    pub(super) fn hold(&mut self) {
        self.last_at = STALLED;
    }

    /// Sends bytes that will never be received.
    pub(super) fn push_nowhere(&mut self, bytes: u64) {
        self.sent += bytes;
    }

    /// Ends the stream. If the last piece was sent just now, the end arrives together with it.
    pub(super) fn finish(&mut self, now: Duration, at: Duration) -> Duration {
        let alone = self.sent == 0 || self.sent_at != now;
        // If a part of the last write never arrives, the end must not arrive either.
        let at = if alone || at == STALLED { self.last_at.max(at) } else { self.last_at };
        self.fin_at = Some(at);
        self.writer_done = true;
        at
    }

    /// The writer resets the stream. The reset may overtake sent bytes.
    pub(super) fn reset(&mut self, at: Duration) {
        if !self.writer_done {
            self.reset_at = Some(at);
            self.writer_done = true;
        }
    }

    /// The reader stops the stream. Returns the number of unread bytes.
    pub(super) fn stop(&mut self, at: Duration) -> u64 {
        if !self.reader_done {
            self.stopped_at = Some(at);
        }
        self.end_reading()
    }

    fn end_reading(&mut self) -> u64 {
        self.reader_done = true;
        self.pieces = VecDeque::new();
        let unread = self.sent - self.consumed;
        self.consumed = self.sent;
        unread
    }

    /// Reads at most `max` bytes that have arrived until `now`. Bytes that would arrive after `deaf_from` are
    /// lost. The second value is the number of bytes that are no longer unread.
    pub(super) fn take(&mut self, now: Duration, deaf_from: Duration, max: usize) -> (Taken, u64) {
        let horizon = now.min(deaf_from);
        if self.reset_at.is_some_and(|at| at <= horizon) {
            return (Taken::Reset, self.end_reading());
        }
        if let Some(piece) = self.pieces.front_mut().filter(|piece| piece.at <= horizon) {
            let begins = std::mem::take(&mut piece.begins);
            let bytes = if piece.bytes.len() > max {
                piece.bytes.split_to(max)
            } else {
                self.pieces.pop_front().map_or_else(Bytes::new, |piece| piece.bytes)
            };
            let length = bytes.len() as u64;
            self.consumed += length;
            return (Taken::Bytes(bytes, begins), length);
        }
        if self.pieces.is_empty() && self.fin_at.is_some_and(|at| at <= horizon) {
            return (Taken::End, self.end_reading());
        }
        let next = self.pieces.front().map(|piece| piece.at).or(self.fin_at).unwrap_or(STALLED);
        let next = next.min(self.reset_at.unwrap_or(STALLED));
        (Taken::Nothing(if next > deaf_from { STALLED } else { next }), 0)
    }

    /// Returns true if the reader should send a new credit to the writer.
    pub(super) fn owes_credit(&self) -> bool {
        !self.writer_done && !self.reader_done && self.consumed + WINDOW_BYTES - self.told >= CREDIT_BYTES
    }

    /// Sends a new credit to the writer. Returns its arrival time.
    pub(super) fn tell_credit(&mut self, at: Duration) -> Duration {
        self.told = self.consumed + WINDOW_BYTES;
        let at = self.credits.back().map_or(at, |(before, _)| at.max(*before));
        self.credits.push_back((at, self.told));
        at
    }

    /// The link to the reader works again. Delayed data arrives from `base` on.
    pub(super) fn release_to_reader(&mut self, base: Duration) {
        let fresh = |at: &mut Duration| {
            if *at == STALLED {
                *at = base;
            }
        };
        self.pieces.iter_mut().for_each(|piece| fresh(&mut piece.at));
        fresh(&mut self.last_at);
        self.fin_at.iter_mut().chain(&mut self.reset_at).for_each(fresh);
        // Data that was in transit before the cut may arrive later than the delayed data.
        let mut latest = Duration::ZERO;
        for piece in &mut self.pieces {
            latest = latest.max(piece.at);
            piece.at = latest;
        }
        self.last_at = self.last_at.max(latest);
        if let Some(fin_at) = &mut self.fin_at {
            *fin_at = latest.max(*fin_at);
        }
    }

    /// The link to the writer works again. Delayed credits arrive at `base`.
    pub(super) fn release_to_writer(&mut self, base: Duration) {
        let credits = self.credits.iter_mut().map(|(at, _)| at);
        for at in credits.chain(&mut self.stopped_at) {
            if *at == STALLED {
                *at = base;
            }
        }
    }

    /// The writer has lost the connection, and gets its buffers back. A reader that stands still may read the bytes later.
    pub(super) fn release_buffers(&mut self) {
        for piece in &mut self.pieces {
            piece.bytes = Bytes::copy_from_slice(&piece.bytes);
        }
    }

    /// Returns true if the reader has not stopped or finished reading.
    pub(super) fn is_read(&self) -> bool {
        !self.reader_done
    }

    /// Returns true if both sides have finished.
    pub(super) fn is_done(&self) -> bool {
        self.writer_done && self.reader_done
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn bytes(length: usize) -> Bytes {
        vec![7; length].into()
    }

    fn read(pipe: &mut Pipe, now: u32) -> Taken {
        pipe.take(MS * now, STALLED, usize::MAX).0
    }

    /// Pieces keep their order with any latencies, and the end comes last.
    #[test]
    fn order() {
        let mut pipe = Pipe::new();
        assert_eq!(pipe.push(MS, MS * 9, bytes(1), 3), MS * 9);
        assert_eq!(pipe.push(MS, MS * 4, bytes(2), 0), MS * 9, "it does not overtake");
        assert_eq!(pipe.finish(MS * 2, MS * 3), MS * 9);
        assert_eq!(read(&mut pipe, 8), Taken::Nothing(MS * 9));
        assert_eq!(read(&mut pipe, 9), Taken::Bytes(bytes(1), 3));
        assert_eq!(read(&mut pipe, 9), Taken::Bytes(bytes(2), 0));
        assert_eq!(read(&mut pipe, 9), Taken::End);
        assert!(pipe.is_done());
    }

    /// If a part of a write is lost, the end does not arrive after the other part.
    #[test]
    fn no_end_without_the_whole() {
        let mut pipe = Pipe::new();
        pipe.push(MS, MS * 2, bytes(1), 3);
        pipe.push_nowhere(2);
        assert_eq!(pipe.finish(MS, STALLED), STALLED);
        assert_eq!(read(&mut pipe, 2), Taken::Bytes(bytes(1), 3));
        assert_eq!(read(&mut pipe, 90), Taken::Nothing(STALLED));
    }

    /// A reset overtakes and discards unread data. A finished stream cannot be reset.
    #[test]
    fn resets() {
        let mut pipe = Pipe::new();
        pipe.push(MS, MS * 9, bytes(5), 5);
        pipe.reset(MS * 3);
        assert_eq!(read(&mut pipe, 2), Taken::Nothing(MS * 3));
        assert_eq!(pipe.take(MS * 3, STALLED, 10), (Taken::Reset, 5));

        let mut pipe = Pipe::new();
        pipe.finish(MS, MS * 2);
        pipe.reset(MS);
        assert_eq!(read(&mut pipe, 2), Taken::End);
    }

    /// The writer can fill one window, and continue only after a new credit has arrived.
    #[test]
    fn windows() {
        let mut pipe = Pipe::new();
        assert_eq!(pipe.room(MS), WINDOW_BYTES);
        pipe.push(MS, MS, bytes(1 << 20), 1 << 20);
        assert_eq!(pipe.room(MS), 0);
        assert_eq!(pipe.take(MS, STALLED, 100_000).1, 100_000);
        assert!(!pipe.owes_credit(), "less than an eighth");
        assert_eq!(pipe.take(MS, STALLED, 100_000).1, 100_000);
        assert!(pipe.owes_credit());
        assert_eq!(pipe.tell_credit(MS * 5), MS * 5);
        assert_eq!((pipe.room(MS * 4), pipe.news_for_writer()), (0, MS * 5));
        assert_eq!(pipe.room(MS * 5), 200_000);
    }

    /// Bytes that a cut link delays arrive in order when it works again. Bytes after the end of the connection never
    /// arrive.
    #[test]
    fn stalls() {
        let mut pipe = Pipe::new();
        pipe.push(MS, MS * 8, bytes(1), 1);
        pipe.push(MS, STALLED, bytes(2), 2);
        pipe.finish(MS * 2, STALLED);
        assert_eq!(read(&mut pipe, 8), Taken::Bytes(bytes(1), 1));
        assert_eq!(read(&mut pipe, 90), Taken::Nothing(STALLED));
        pipe.release_to_reader(MS * 100);
        assert_eq!(read(&mut pipe, 90), Taken::Nothing(MS * 100));
        assert_eq!(pipe.take(MS * 100, MS * 99, 9).0, Taken::Nothing(STALLED), "deaf from then on");
        assert_eq!(read(&mut pipe, 100), Taken::Bytes(bytes(2), 2));
        assert_eq!(read(&mut pipe, 100), Taken::End);
    }

    /// A pipe keeps the writer's buffer until the writer has lost the connection. The reader still gets the bytes.
    #[test]
    fn buffers_return_to_the_writer() {
        let (mut pipe, buffer) = (Pipe::new(), bytes(10));
        pipe.push(MS, MS, buffer.clone(), 10);
        assert!(!buffer.is_unique());
        pipe.release_buffers();
        assert!(buffer.is_unique());
        assert_eq!(read(&mut pipe, 1), Taken::Bytes(buffer, 10));
    }

    /// After a stop, unread data is discarded, and the writer notices the stop when it arrives.
    #[test]
    fn stops() {
        let mut pipe = Pipe::new();
        pipe.push(MS, MS, bytes(10), 10);
        assert_eq!(pipe.stop(MS * 4), 10);
        assert!(!pipe.is_stopped(MS * 3) && pipe.is_stopped(MS * 4));
        pipe.push(MS, MS, bytes(10), 10);
        pipe.reset(MS * 5);
        assert!(pipe.is_done() && pipe.pieces.is_empty());
    }
}
