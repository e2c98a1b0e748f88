//! Connections and their streams, as processes use them.

use std::future::{pending, poll_fn};
use std::sync::Arc;

use bytes::Bytes;
use env::{Connection, NetError, RecvStream, SendStream};
use proto::{Identity, Serial};

use super::conn::{Conn, Side, StreamId};
use super::faults::{Sent, Verdict};
use super::flow::Writing;
use crate::host::Life;

/// One end of a connection. The end closes when the last clone is dropped.
pub(super) struct End {
    conn: Arc<Conn>,
    side: Side,
    peer_address: String,
    peer_serial: Serial,
    peer_confinement: Option<proto::Confinement>,
}

impl End {
    fn life(&self) -> &Life {
        self.conn.life(self.side)
    }

    /// Never returns if the process is dead.
    async fn alive(&self) {
        if !self.life().is_alive() {
            pending::<()>().await;
        }
    }

    /// Reports an operation, which may kill the host. Never returns if the process is dead.
    async fn step(&self, what: &'static str, after: bool) {
        if !self.life().step(what, after) {
            pending::<()>().await;
        }
    }

    /// True if the peer must learn that this end closes the stream.
    fn speaks(&self) -> bool {
        self.life().is_alive()
    }
}

impl Drop for End {
    fn drop(&mut self) {
        self.conn.close(self.side, "");
    }
}

/// An established connection. The peer's identity is known.
#[derive(Clone)]
pub struct SimConnection(Arc<End>);

impl SimConnection {
    pub(super) fn new(conn: Arc<Conn>, side: Side, peer_address: String) -> Self {
        let peer_serial = conn.life(side.other()).host.serial();
        let peer_confinement = crate::lock(&conn.life(side.other()).host.confinement).clone();
        Self(Arc::new(End { conn, side, peer_address, peer_serial, peer_confinement }))
    }

    fn streams(&self, stream: StreamId) -> (SimSend, SimRecv) {
        let send = SimSend { end: self.0.clone(), stream, state: Stage::Whole, writes: 0 };
        (send, SimRecv { end: self.0.clone(), stream, ended: None })
    }
}

impl Connection for SimConnection {
    type Send = SimSend;
    type Recv = SimRecv;

    fn peer(&self) -> &Identity {
        self.0.conn.life(self.0.side.other()).host.identity()
    }

    fn peer_serial(&self) -> &Serial {
        &self.0.peer_serial
    }

    fn peer_confinement(&self) -> Option<&proto::Confinement> {
        self.0.peer_confinement.as_ref()
    }

    fn peer_address(&self) -> String {
        self.0.peer_address.clone()
    }

    async fn open(&self) -> Result<(SimSend, SimRecv), NetError> {
        self.0.alive().await;
        let stream = poll_fn(|context| self.0.conn.poll_open(self.0.side, context)).await?;
        Ok(self.streams(stream))
    }

    async fn accept(&self) -> Result<(SimSend, SimRecv), NetError> {
        self.0.alive().await;
        let stream = poll_fn(|context| self.0.conn.poll_accept(self.0.side, context)).await?;
        Ok(self.streams(stream))
    }

    fn close(&self, reason: &str) {
        self.0.conn.close(self.0.side, reason);
    }

    fn is_closed(&self) -> bool {
        self.0.conn.is_lost(self.0.side)
    }
}

/// The state of a stream that this end writes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// All writes were sent completely.
    Whole,
    /// A write is in progress, or was cancelled halfway. The written part must not count as a message.
    Torn,
    /// The stream was finished.
    Finished,
}

/// The writing half of a stream.
pub struct SimSend {
    end: Arc<End>,
    stream: StreamId,
    state: Stage,
    writes: u64,
}

impl SimSend {
    fn must_be_whole(&self) -> Result<(), NetError> {
        if self.state == Stage::Whole {
            return Ok(());
        }
        Err(NetError::Lost("the stream is finished or was given up".to_owned()))
    }

    /// Sends `bytes`, which the network and the taps may change.
    async fn send(&mut self, mut bytes: Bytes) -> Result<(), NetError> {
        let End { conn, side, .. } = &*self.end;
        let network = conn.network();
        let fate = network.fate();
        for tap in fate.taps.iter().flatten() {
            match tap.message(self.describe(&bytes)) {
                Verdict::Pass => {}
                Verdict::Replace(other) => bytes = other,
                Verdict::Reset => {
                    conn.reset(*side, self.stream);
                    return Err(NetError::Reset);
                }
                Verdict::Hold => conn.hold(*side, self.stream),
            }
        }
        self.writes += 1;
        let mut writing = Writing::new(bytes, fate.splits);
        if fate.breaks {
            // The connection breaks here. Until this end notices it, the remaining bytes are lost.
            conn.send_part(*side, self.stream, &mut writing);
            network.break_one(conn);
            conn.world().probe("a connection broke within a message");
        }
        poll_fn(|context| conn.poll_write(*side, self.stream, &mut writing, context)).await
    }

    fn describe<'a>(&self, bytes: &'a Bytes) -> Sent<'a> {
        let End { conn, side, .. } = &*self.end;
        Sent {
            from: conn.host(*side),
            to: conn.host(side.other()),
            connection: conn.id(),
            stream: self.stream.0,
            opener: self.stream.opener() == *side,
            index: self.writes,
            bytes,
        }
    }
}

impl SendStream for SimSend {
    async fn write(&mut self, bytes: Bytes) -> Result<(), NetError> {
        self.must_be_whole()?;
        self.end.step("net.send", false).await;
        self.state = Stage::Torn;
        if !bytes.is_empty() {
            self.send(bytes).await?;
        }
        self.end.step("net.send", true).await;
        self.state = Stage::Whole;
        Ok(())
    }

    fn finish(&mut self) -> Result<(), NetError> {
        self.must_be_whole()?;
        let died = || NetError::Lost("the process has died".to_owned());
        if !self.end.life().step("net.finish", false) {
            return Err(died());
        }
        self.end.conn.finish(self.end.side, self.stream)?;
        self.state = Stage::Finished;
        if self.end.life().step("net.finish", true) { Ok(()) } else { Err(died()) }
    }
}

/// Resets an unfinished stream, so that the peer cannot mistake a part of a message for the whole.
impl Drop for SimSend {
    fn drop(&mut self) {
        if self.state != Stage::Finished && self.end.speaks() {
            self.end.conn.reset(self.end.side, self.stream);
        }
    }
}

/// The reading half of a stream.
pub struct SimRecv {
    end: Arc<End>,
    stream: StreamId,
    /// The final result. Further reads return it again.
    ended: Option<Result<(), NetError>>,
}

impl RecvStream for SimRecv {
    async fn read(&mut self, max_bytes: usize) -> Result<Option<Bytes>, NetError> {
        assert!(max_bytes > 0, "a read of at most {max_bytes} bytes would not differ from the end");
        self.end.alive().await;
        if let Some(ended) = &self.ended {
            return ended.clone().map(|()| None);
        }
        let End { conn, side, .. } = &*self.end;
        let read = poll_fn(|context| conn.poll_read(*side, self.stream, max_bytes, context)).await;
        match &read {
            Ok(Some(_)) | Err(NetError::Lost(_)) => {}
            Ok(None) => self.ended = Some(Ok(())),
            Err(error) => self.ended = Some(Err(error.clone())),
        }
        read
    }
}

impl Drop for SimRecv {
    fn drop(&mut self) {
        if self.ended.is_none() && self.end.speaks() {
            self.end.conn.stop(self.end.side, self.stream);
        }
    }
}
