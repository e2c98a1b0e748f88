//! The state of all streams of one connection, and their flow control. This module does no I/O.
//!
//! The rules and limits are those of QUIC. A sender stays within the window of each stream and that of the connection, and opens
//! a limited number of streams. So the receiver can always read the socket, and a stream that is not read delays no other.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem::take;
use std::task::{Poll, Waker};

use bytes::{Buf, Bytes};
use env::NetError;

use super::frame::{Frame, Kind, PAYLOAD_BYTES_MAX, Violation};
use super::outbox::Outbox;
use crate::net::error;
use crate::net::transport::{RECEIVE_WINDOW_BYTES, STREAM_RECEIVE_WINDOW_BYTES, STREAMS_MAX, Side};

/// A data frame takes this much of the connection's window beside its payload, so that the window bounds the memory of tiny
/// frames, too.
const FRAME_COST_BYTES: u32 = 128;
/// Credit is returned once this fraction of a window is free.
const CREDIT_FRACTION: u32 = 16;
/// This much of the connection's window lets a stream advance: a frame, and the credit that the peer has not returned yet.
const RESERVED_BYTES: u32 = PAYLOAD_BYTES_MAX + FRAME_COST_BYTES + RECEIVE_WINDOW_BYTES / CREDIT_FRACTION;

/// The receiver's account of a limit on bytes or streams.
struct Window {
    size: u32,
    /// The amount that the peer has used, and for which it has received no credit.
    used: u32,
    /// The part of `used` that is free again.
    freed: u32,
}

impl Window {
    fn new(size: u32) -> Self {
        Self { size, used: 0, freed: 0 }
    }

    fn occupy(&mut self, amount: u32) -> Result<(), Violation> {
        let used = self.used.checked_add(amount).filter(|used| *used <= self.size);
        self.used = used.ok_or(Violation("more than a window allows"))?;
        Ok(())
    }

    /// Returns true if credit is due.
    fn free(&mut self, amount: u32) -> bool {
        self.freed += amount;
        self.is_due()
    }

    fn is_due(&self) -> bool {
        self.freed >= self.size / CREDIT_FRACTION
    }

    /// The frame that returns the credit, if credit is due.
    fn credit(&mut self, kind: Kind, stream: u64) -> Option<Frame> {
        self.is_due().then(|| {
            self.used -= self.freed;
            Frame::new(kind, stream, take(&mut self.freed))
        })
    }
}

/// The half of a stream that this side writes.
#[derive(Default)]
struct Sending {
    /// Bytes for which the peer has not returned credit.
    unread: u32,
    /// The peer has returned credit, so it is reading this stream.
    is_read: bool,
    is_stopped: bool,
    writer: Option<Waker>,
}

/// The half of a stream that this side reads.
struct Receiving {
    frames: VecDeque<Frame>,
    window: Window,
    /// The result of reads after the last frame, once the peer has finished or reset the stream.
    end: Option<Result<(), NetError>>,
    reader: Option<Waker>,
}

/// The streams of one connection. The side that connected opens those with even ids, and the other side those with odd ids.
pub(super) struct Streams {
    sending: BTreeMap<u64, Sending>,
    receiving: BTreeMap<u64, Receiving>,
    /// Streams with a write that waits for credit.
    waiting: BTreeSet<u64>,
    next_own: u64,
    next_of_peer: u64,
    next_accepted: u64,
    /// This side's streams for which the peer has not returned credit.
    opened: u32,
    /// The cost of the frames in the outbox.
    queued: u32,
    /// The cost of the frames that have left the outbox, and for which the peer has not returned credit.
    unread: u32,
    peer_streams: Window,
    peer_bytes: Window,
    outbox: Outbox,
    is_ping_due: bool,
    /// The last frame, which follows all others.
    farewell: Option<Frame>,
    lost: Option<NetError>,
    /// The task that writes to the socket.
    driver: Option<Waker>,
}

impl Streams {
    pub(super) fn new(side: Side) -> Self {
        let (next_own, next_of_peer) = if side == Side::Client { (0, 1) } else { (1, 0) };
        Self {
            sending: BTreeMap::new(),
            receiving: BTreeMap::new(),
            waiting: BTreeSet::new(),
            next_own,
            next_of_peer,
            next_accepted: next_of_peer,
            opened: 0,
            queued: 0,
            unread: 0,
            peer_streams: Window::new(STREAMS_MAX),
            peer_bytes: Window::new(RECEIVE_WINDOW_BYTES),
            outbox: Outbox::default(),
            // The listener's first frame tells the other side that its certificate was accepted.
            is_ping_due: side == Side::Server,
            farewell: None,
            lost: None,
            driver: None,
        }
    }

    /// Fails once the connection is lost or closed.
    pub(super) fn check(&self) -> Result<(), NetError> {
        self.lost.clone().map_or(Ok(()), Err)
    }

    /// Opens a stream; none while the peer allows no more.
    pub(super) fn open(&mut self) -> Option<u64> {
        let id = (self.opened < STREAMS_MAX).then_some(self.next_own)?;
        self.opened += 1;
        self.next_own += 2;
        self.add(id);
        // The first bytes of the stream wake the driver.
        self.outbox.push(Frame::new(Kind::Open, id, 0));
        Some(id)
    }

    /// The next stream that the peer has opened.
    pub(super) fn accept(&mut self) -> Option<u64> {
        let id = (self.next_accepted < self.next_of_peer).then_some(self.next_accepted)?;
        self.next_accepted += 2;
        Some(id)
    }

    /// Queues as much of `bytes` as the windows allow, and leaves the rest in `bytes`.
    pub(super) fn write(&mut self, id: u64, bytes: &mut Bytes, waker: &Waker) -> Poll<Result<(), NetError>> {
        self.check()?;
        let stream = self.sending.get_mut(&id).filter(|stream| !stream.is_stopped).ok_or(NetError::Reset)?;
        // A node leaves shards unread until it has memory for them. If they filled the window, the shards that hold this memory
        // would never end. Nodes before 0.5.0 may also give it to the oldest stream before any of its bytes have come.
        let reserved = if stream.is_read {
            0
        } else if self.waiting.first().is_none_or(|oldest| id <= *oldest) {
            RESERVED_BYTES
        } else {
            2 * RESERVED_BYTES
        };
        while !bytes.is_empty() {
            let frame = Frame::carrying(Kind::Data, id, bytes, STREAM_RECEIVE_WINDOW_BYTES - stream.unread);
            if frame.value == 0 || self.queued + self.unread + cost(&frame) + reserved > RECEIVE_WINDOW_BYTES
            {
                self.waiting.insert(id);
                stream.writer = Some(waker.clone());
                return Poll::Pending;
            }
            bytes.advance(frame.payload.len());
            stream.unread += frame.value;
            self.queued += cost(&frame);
            self.outbox.push(frame);
            wake(&mut self.driver);
        }
        if self.waiting.remove(&id) {
            self.wake_writers();
        }
        Poll::Ready(Ok(()))
    }

    /// Ends the writing half after its last byte.
    pub(super) fn finish(&mut self, id: u64) {
        if let Some(stream) = self.sending.remove(&id) {
            // A stopped stream may have lost frames, so it must not look complete.
            self.send(Frame::new(if stream.is_stopped { Kind::Reset } else { Kind::Finish }, id, 0));
            self.half_ended(id);
        }
    }

    /// Gives up the writing half, unless it is finished.
    pub(super) fn reset(&mut self, id: u64) {
        if self.sending.remove(&id).is_some() {
            self.withdraw(id);
            self.send(Frame::new(Kind::Reset, id, 0));
            self.half_ended(id);
        }
    }

    /// Returns the next bytes, at most `max_bytes`. Bytes that have arrived can be read after the loss of the connection.
    pub(super) fn read(
        &mut self,
        id: u64,
        max_bytes: usize,
        waker: &Waker,
    ) -> Poll<Result<Option<Bytes>, NetError>> {
        let stream = self.receiving.get_mut(&id).ok_or(NetError::Reset)?;
        let Some(mut frame) = stream.frames.pop_front() else {
            if let Some(end) = stream.end.clone().or_else(|| self.lost.clone().map(Err)) {
                return Poll::Ready(end.map(|()| None));
            }
            stream.reader = Some(waker.clone());
            return Poll::Pending;
        };
        if frame.payload.len() > max_bytes {
            let first = frame.payload.split_to(max_bytes);
            stream.frames.push_front(frame);
            return Poll::Ready(Ok(Some(first)));
        }
        stream.window.free(frame.value);
        if stream.end.is_none()
            && let Some(credit) = stream.window.credit(Kind::StreamCredit, id)
        {
            self.send(credit);
        }
        self.free(&frame);
        Poll::Ready(Ok(Some(frame.payload)))
    }

    /// Gives up the reading half.
    pub(super) fn stop(&mut self, id: u64) {
        if let Some(stream) = self.receiving.remove(&id) {
            stream.frames.iter().for_each(|frame| self.free(frame));
            if stream.end.is_none() {
                self.send(Frame::new(Kind::Stop, id, 0));
            }
            self.half_ended(id);
        }
    }

    /// Shows the peer that this side is alive.
    pub(super) fn ping(&mut self) {
        self.is_ping_due = true;
        wake(&mut self.driver);
    }

    /// Fails all streams, and tells the peer the reason after the frames that are queued.
    pub(super) fn close(&mut self, reason: &str) {
        if self.lost.is_none() {
            self.farewell = Some(Frame::carrying(Kind::Close, 0, &reason.to_owned().into(), u32::MAX));
            self.fail(error::CLOSED_HERE.to_owned());
        }
    }

    /// Fails all streams, and drops the frames that were not sent.
    pub(super) fn lose(&mut self, reason: String) {
        self.outbox = Outbox::default();
        self.fail(reason);
    }

    /// Is ready when [`outgoing`](Self::outgoing) would be.
    pub(super) fn has_outgoing(&mut self, waker: &Waker) -> Poll<()> {
        let is_credit_due = self.peer_bytes.is_due() || self.peer_streams.is_due();
        if !self.outbox.is_empty() || is_credit_due || self.is_ping_due || self.lost.is_some() {
            return Poll::Ready(());
        }
        self.driver = Some(waker.clone());
        Poll::Pending
    }

    /// Fills the empty `batch` with the next frames for the socket. The batch stays empty when the connection has ended.
    pub(super) fn outgoing(&mut self, batch: &mut Vec<Frame>, waker: &Waker) -> Poll<()> {
        batch.extend(take(&mut self.is_ping_due).then(|| Frame::new(Kind::Ping, 0, 0)));
        // This credit is returned only as fast as the socket takes it. So a peer that does not read cannot fill the outbox.
        batch.extend(self.peer_bytes.credit(Kind::ConnectionCredit, 0));
        batch.extend(self.peer_streams.credit(Kind::OpenCredit, 0));
        self.outbox.take(batch);
        let leaving: u32 = batch.iter().map(cost).sum();
        self.queued -= leaving;
        self.unread += leaving;
        if batch.is_empty() {
            if self.lost.is_none() {
                self.driver = Some(waker.clone());
                return Poll::Pending;
            }
            batch.extend(self.farewell.take());
        }
        Poll::Ready(())
    }

    /// Takes a frame of the peer. A frame for a half that this side has ended was on its way meanwhile, and is dropped.
    pub(super) fn incoming(&mut self, frame: Frame) -> Result<(), Violation> {
        let Frame { kind, stream: id, value, .. } = frame;
        let credited = |used: u32| used.checked_sub(value).ok_or(Violation("more credit than was used"));
        match kind {
            Kind::Ping => {}
            Kind::Open if id != self.next_of_peer => return Err(Violation("a stream out of order")),
            Kind::Open => {
                self.peer_streams.occupy(1)?;
                self.next_of_peer += 2;
                self.add(id);
            }
            Kind::Data => self.arrived(frame)?,
            Kind::Finish | Kind::Reset => {
                if let Some(stream) = self.receiving.get_mut(&id) {
                    stream.end.get_or_insert(if kind == Kind::Finish {
                        Ok(())
                    } else {
                        Err(NetError::Reset)
                    });
                    wake(&mut stream.reader);
                }
            }
            Kind::Stop => {
                self.withdraw(id);
                if let Some(stream) = self.sending.get_mut(&id) {
                    stream.is_stopped = true;
                    wake(&mut stream.writer);
                }
            }
            Kind::StreamCredit => {
                if let Some(stream) = self.sending.get_mut(&id) {
                    stream.unread = credited(stream.unread)?;
                    stream.is_read = true;
                    wake(&mut stream.writer);
                }
            }
            Kind::ConnectionCredit => {
                self.unread = credited(self.unread)?;
                self.wake_writers();
            }
            Kind::OpenCredit => self.opened = credited(self.opened)?,
            Kind::Close => self.lose(error::closed_by_peer(&frame.payload)),
        }
        Ok(())
    }

    fn arrived(&mut self, frame: Frame) -> Result<(), Violation> {
        self.peer_bytes.occupy(cost(&frame))?;
        match self.receiving.get_mut(&frame.stream) {
            Some(stream) if stream.end.is_some() => return Err(Violation("bytes after the end of a stream")),
            Some(stream) if frame.value > 0 => {
                stream.window.occupy(frame.value)?;
                stream.frames.push_back(frame);
                wake(&mut stream.reader);
            }
            _ => self.free(&frame),
        }
        Ok(())
    }

    fn add(&mut self, id: u64) {
        let window = Window::new(STREAM_RECEIVE_WINDOW_BYTES);
        self.sending.insert(id, Sending::default());
        self.receiving.insert(id, Receiving { frames: VecDeque::new(), window, end: None, reader: None });
    }

    /// The peer may open another stream when both halves of one of its streams have ended here.
    fn half_ended(&mut self, id: u64) {
        let has_ended = !self.sending.contains_key(&id) && !self.receiving.contains_key(&id);
        if has_ended && id % 2 == self.next_of_peer % 2 && self.peer_streams.free(1) {
            wake(&mut self.driver);
        }
    }

    /// Frees the part of the connection's window that a received frame took.
    fn free(&mut self, frame: &Frame) {
        if self.peer_bytes.free(cost(frame)) {
            wake(&mut self.driver);
        }
    }

    fn send(&mut self, frame: Frame) {
        if self.lost.is_none() {
            self.outbox.push(frame);
            wake(&mut self.driver);
        }
    }

    fn withdraw(&mut self, id: u64) {
        self.waiting.remove(&id);
        self.queued -= self.outbox.withdraw(id).iter().map(cost).sum::<u32>();
        self.wake_writers();
    }

    fn fail(&mut self, reason: String) {
        self.lost.get_or_insert(NetError::Lost(reason));
        self.wake_writers();
        self.receiving.values_mut().for_each(|stream| wake(&mut stream.reader));
        wake(&mut self.driver);
    }

    fn wake_writers(&mut self) {
        self.sending.values_mut().for_each(|stream| wake(&mut stream.writer));
    }
}

/// The part of the connection's window that a frame takes.
fn cost(frame: &Frame) -> u32 {
    if frame.kind == Kind::Data { frame.value + FRAME_COST_BYTES } else { 0 }
}

fn wake(waiting: &mut Option<Waker>) {
    if let Some(waker) = waiting.take() {
        waker.wake();
    }
}

#[cfg(test)]
mod tests;
