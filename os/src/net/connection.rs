//! Connections and their streams, over either transport.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use bytes::Bytes;
use env::{Connection, NetError, RecvStream, SendStream};
use futures_util::FutureExt;
use proto::{Identity, Serial};
use tokio::sync::watch;

use super::error::{self, CODE_CLOSED, CODE_GIVEN_UP};
use super::security::Security;
use super::tcp;
use crate::certificate::Shown;

/// A connection, or a half of a stream, of one of the two transports.
#[derive(Clone)]
enum Over<Q, T> {
    Quic(Q),
    Tcp(T),
}

/// A connection whose peer is known.
#[derive(Clone)]
pub struct OsConnection {
    connection: Over<quinn::Connection, tcp::Connection>,
    peer: Arc<Shown>,
    address: SocketAddr,
    /// Changes when this host replaces the certificate with which it has connected. `None` for an accepted connection.
    security: Option<watch::Receiver<Security>>,
}

impl OsConnection {
    pub(super) fn over_quic(connection: quinn::Connection, peer: Shown) -> Self {
        Self {
            address: connection.remote_address(),
            connection: Over::Quic(connection),
            peer: Arc::new(peer),
            security: None,
        }
    }

    pub(super) fn over_tcp(connection: tcp::Connection, peer: Shown, address: SocketAddr) -> Self {
        Self { connection: Over::Tcp(connection), peer: Arc::new(peer), address, security: None }
    }

    /// Makes the connection outdated as soon as `security` changes.
    pub(super) fn until_changed(self, security: watch::Receiver<Security>) -> Self {
        Self { security: Some(security), ..self }
    }

    /// True for TLS over TCP, and false for QUIC.
    pub fn is_tcp(&self) -> bool {
        matches!(self.connection, Over::Tcp(_))
    }
}

impl Connection for OsConnection {
    type Send = OsSendStream;
    type Recv = OsRecvStream;

    fn peer(&self) -> &Identity {
        &self.peer.certificate.identity
    }

    fn peer_serial(&self) -> &Serial {
        &self.peer.certificate.serial
    }

    fn peer_certificate_end(&self) -> Option<proto::Timestamp> {
        Some(self.peer.certificate.not_after)
    }

    fn peer_confinement(&self) -> Option<&proto::Confinement> {
        self.peer.confinement.as_ref()
    }

    fn peer_address(&self) -> String {
        canonical(self.address).to_string()
    }

    async fn open(&self) -> Result<(OsSendStream, OsRecvStream), NetError> {
        match &self.connection {
            Over::Quic(connection) => {
                connection.open_bi().await.map(quic_stream).map_err(|e| error::lost(&e))
            }
            Over::Tcp(connection) => connection.open().await.map(tcp_stream),
        }
    }

    async fn accept(&self) -> Result<(OsSendStream, OsRecvStream), NetError> {
        match &self.connection {
            Over::Quic(connection) => {
                connection.accept_bi().await.map(quic_stream).map_err(|e| error::lost(&e))
            }
            Over::Tcp(connection) => connection.accept().await.map(tcp_stream),
        }
    }

    fn close(&self, reason: &str) {
        match &self.connection {
            Over::Quic(connection) => connection.close(CODE_CLOSED, reason.as_bytes()),
            Over::Tcp(connection) => connection.close(reason),
        }
    }

    fn is_closed(&self) -> bool {
        match &self.connection {
            Over::Quic(connection) => connection.close_reason().is_some(),
            Over::Tcp(connection) => connection.is_closed(),
        }
    }

    fn is_outdated(&self) -> bool {
        self.security.as_ref().is_some_and(|security| security.has_changed().unwrap_or(false))
    }
}

fn quic_stream((send, recv): (quinn::SendStream, quinn::RecvStream)) -> (OsSendStream, OsRecvStream) {
    (OsSendStream { stream: Over::Quic(send), state: Writing::Whole }, OsRecvStream(Over::Quic(recv)))
}

fn tcp_stream((send, recv): (tcp::SendHalf, tcp::RecvHalf)) -> (OsSendStream, OsRecvStream) {
    (OsSendStream { stream: Over::Tcp(send), state: Writing::Whole }, OsRecvStream(Over::Tcp(recv)))
}

/// An IPv4 peer of a socket for both families is written as IPv4.
pub(super) fn canonical(address: SocketAddr) -> SocketAddr {
    match address.ip() {
        IpAddr::V6(ip) if ip.to_ipv4_mapped().is_some() => {
            SocketAddr::new(address.ip().to_canonical(), address.port())
        }
        _ => address,
    }
}

/// The state of a stream that this side writes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Writing {
    /// All writes are complete.
    Whole,
    /// A write is under way, or was dropped halfway. The bytes that were sent must not be taken for a message.
    Torn,
    /// The stream was finished.
    Finished,
}

/// The half of a stream that this side writes.
pub struct OsSendStream {
    stream: Over<quinn::SendStream, tcp::SendHalf>,
    state: Writing,
}

impl SendStream for OsSendStream {
    async fn write(&mut self, bytes: Bytes) -> Result<(), NetError> {
        if self.state != Writing::Whole {
            return Err(NetError::Lost("the stream is finished or was given up".to_owned()));
        }
        self.state = Writing::Torn;
        match &mut self.stream {
            Over::Quic(stream) => stream.write_chunk(bytes).await.map_err(error::writing)?,
            Over::Tcp(stream) => stream.write(bytes).await?,
        }
        self.state = Writing::Whole;
        Ok(())
    }

    fn finish(&mut self) -> Result<(), NetError> {
        if self.state != Writing::Whole {
            return Err(NetError::Lost("the stream is finished or was given up".to_owned()));
        }
        match &mut self.stream {
            Over::Quic(stream) => stream.finish().map_err(|error| NetError::Lost(error.to_string()))?,
            Over::Tcp(stream) => stream.finish(),
        }
        self.state = Writing::Finished;
        Ok(())
    }
}

/// Resets an unfinished stream. quinn would finish it, and the peer would take half a message for a whole one.
impl Drop for OsSendStream {
    fn drop(&mut self) {
        if self.state != Writing::Finished
            && let Over::Quic(stream) = &mut self.stream
        {
            // Fails when the stream has failed already.
            let _ = stream.reset(CODE_GIVEN_UP);
        }
    }
}

/// The half of a stream that this side reads. Dropping it tells the peer to stop.
pub struct OsRecvStream(Over<quinn::RecvStream, tcp::RecvHalf>);

impl RecvStream for OsRecvStream {
    async fn read(&mut self, max_bytes: usize) -> Result<Option<Bytes>, NetError> {
        assert!(max_bytes > 0, "a read of at most {max_bytes} bytes would not differ from the end");
        match &mut self.0 {
            Over::Quic(stream) => {
                let chunk = stream.read_chunk(max_bytes, true).await.map_err(error::reading)?;
                Ok(chunk.map(|chunk| chunk.bytes))
            }
            Over::Tcp(stream) => stream.read(max_bytes).await,
        }
    }
}

/// A message is read to its announced length, and not to the end of the stream. quinn would tell the peer to stop, with a
/// packet of its own, unless the end has been read.
impl Drop for OsRecvStream {
    fn drop(&mut self) {
        if let Over::Quic(stream) = &mut self.0 {
            // Nothing to do for a stream that has failed, or that the peer has not ended yet.
            drop(stream.read_chunk(1, true).now_or_never());
        }
    }
}
