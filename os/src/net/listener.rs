//! Accepts connections.
//!
//! A task for each transport takes incoming connections. Each handshake is a task of its own with a time limit, so that a client that
//! is slow, unresponsive or hostile does not delay others.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use env::Listener;

use quinn::{ConnectionError, Endpoint, Incoming};
use rustls::pki_types::CertificateDer;
use tokio::net::TcpListener;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tracing::{debug, info};

use super::connection::{OsConnection, canonical};
use super::error::{CODE_CLOSED, CODE_REFUSED};
use super::refusals::{HandshakeError, Refusals};
use super::security::Security;
use super::transport::Side;
use super::{tcp, tls};
use crate::certificate::Shown;

/// The most handshakes of each transport at the same time.
const HANDSHAKES_MAX: usize = 256;
/// With fewer free places than this, a client must first prove that its address is genuine.
const HANDSHAKES_RESERVED: usize = HANDSHAKES_MAX / 2;
/// The time limit of a handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// The most QUIC connections at one address at the same time. This bounds the memory that all peers together can take.
const CONNECTIONS_MAX: usize = 8192;
/// The most connections that are established and not accepted yet.
const BACKLOG: usize = 64;
/// The pause after the system has failed to accept a connection, for example for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Accepts connections at one address. Dropping it refuses new connections; accepted ones go on.
pub struct OsListener {
    accepted: mpsc::Receiver<OsConnection>,
    address: String,
}

impl OsListener {
    /// Accepts connections at `endpoint` and `tcp` until the listener is dropped, or until `stopping` becomes true.
    pub(super) fn start(
        endpoint: Endpoint,
        tcp: Option<TcpListener>,
        address: String,
        security: watch::Receiver<Security>,
        stopping: watch::Receiver<bool>,
    ) -> Self {
        let (sender, accepted) = mpsc::channel(BACKLOG);
        let handshakes = Handshakes {
            accepted: sender,
            slots: Arc::new(Semaphore::new(HANDSHAKES_MAX)),
            refusals: Arc::new(Refusals::new()),
            security,
        };
        info!(address, tcp = tcp.is_some(), "listening");
        if let Some(listener) = tcp {
            // Sockets that stay silent must not take the places of QUIC's handshakes.
            let slots = Arc::new(Semaphore::new(HANDSHAKES_MAX));
            tokio::spawn(run_tcp(listener, Handshakes { slots, ..handshakes.clone() }, stopping.clone()));
        }
        tokio::spawn(run_quic(endpoint, handshakes, stopping));
        Self { accepted, address }
    }
}

impl Listener for OsListener {
    type Connection = OsConnection;

    async fn accept(&mut self) -> Option<OsConnection> {
        self.accepted.recv().await
    }

    fn address(&self) -> String {
        self.address.clone()
    }
}

async fn run_quic(endpoint: Endpoint, handshakes: Handshakes, mut stopping: watch::Receiver<bool>) {
    loop {
        let incoming = tokio::select! {
            biased;
            () = stopped(&mut stopping) => {
                endpoint.close(CODE_CLOSED, b"stopping");
                break endpoint.wait_idle().await;
            }
            () = handshakes.accepted.closed() => {
                break endpoint.set_server_config(None);
            }
            incoming = endpoint.accept() => incoming,
        };
        match incoming {
            Some(incoming) if endpoint.open_connections() >= CONNECTIONS_MAX => {
                handshakes.refuse(incoming, "too many connections");
            }
            Some(incoming) => handshakes.admit(incoming),
            None => break,
        }
    }
}

/// A socket for which there is no room is closed. Its peer then connects over QUIC.
async fn run_tcp(listener: TcpListener, handshakes: Handshakes, mut stopping: watch::Receiver<bool>) {
    loop {
        let accepted = tokio::select! {
            biased;
            () = stopped(&mut stopping) => return,
            () = handshakes.accepted.closed() => return,
            accepted = listener.accept() => accepted,
        };
        let Ok((stream, address)) = accepted else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        match (tcp::Socket::accepted(stream), handshakes.slots.clone().try_acquire_owned()) {
            (Ok(socket), Ok(slot)) => {
                tokio::spawn(handshakes.clone().over_tcp(socket, canonical(address), slot, stopping.clone()));
            }
            (Err(error), _) => handshakes.refusals.refused(address, error),
            (_, Err(_)) => handshakes.refusals.refused(address, "too many TCP handshakes at once"),
        }
    }
}

/// Waits until the host stops, or until nothing is left that could stop it.
pub(super) async fn stopped(stopping: &mut watch::Receiver<bool>) {
    let _ = stopping.wait_for(|stopping| *stopping).await;
}

/// The handshakes under way at one endpoint.
#[derive(Clone)]
struct Handshakes {
    accepted: mpsc::Sender<OsConnection>,
    slots: Arc<Semaphore>,
    refusals: Arc<Refusals>,
    security: watch::Receiver<Security>,
}

impl Handshakes {
    fn admit(&self, incoming: Incoming) {
        if self.slots.available_permits() < HANDSHAKES_RESERVED && incoming.may_retry() {
            // Fails only for a connection that may not be retried.
            let _ = incoming.retry();
            return;
        }
        match self.slots.clone().try_acquire_owned() {
            Ok(slot) => {
                tokio::spawn(self.clone().over_quic(incoming, slot));
            }
            Err(_) => self.refuse(incoming, "too many handshakes at once"),
        }
    }

    fn refuse(&self, incoming: Incoming, reason: &str) {
        self.refusals.refused(canonical(incoming.remote_address()), reason);
        incoming.refuse();
    }

    async fn over_quic(self, incoming: Incoming, slot: OwnedSemaphorePermit) {
        let address = canonical(incoming.remote_address());
        let work = async {
            // The endpoint has the certificate with which it was opened. A renewed certificate is used from here on.
            let config = Arc::new(self.security.borrow().server.clone());
            let connecting = incoming.accept_with(config)?;
            let connection = connecting.await?;
            let peer = identify(&connection).inspect_err(|reason| {
                connection.close(CODE_REFUSED, reason.as_bytes());
            })?;
            let Ok(place) = self.accepted.reserve().await else { return Ok(()) };
            welcome(&connection).await?;
            debug!(%address, peer = %peer.certificate.identity, "connection accepted over QUIC");
            place.send(OsConnection::over_quic(connection, peer));
            Ok(())
        };
        self.complete(address, slot, work).await;
    }

    async fn over_tcp(
        self,
        socket: tcp::Socket,
        address: SocketAddr,
        slot: OwnedSemaphorePermit,
        stopping: watch::Receiver<bool>,
    ) {
        let work = async {
            let config = self.security.borrow().tls_server.clone();
            let socket = socket.secure_server(config).await?;
            let peer = socket.peer()?;
            let Ok(place) = self.accepted.reserve().await else { return Ok(()) };
            debug!(%address, peer = %peer.certificate.identity, "connection accepted over TCP");
            let connection = tcp::Connection::start(socket, Side::Server, stopping);
            place.send(OsConnection::over_tcp(connection, peer, address));
            Ok(())
        };
        self.complete(address, slot, work).await;
    }

    /// Holds `slot` until the connection is accepted, so that connections do not pile up at a service that accepts
    /// none.
    async fn complete(
        &self,
        address: SocketAddr,
        slot: OwnedSemaphorePermit,
        work: impl Future<Output = Result<(), HandshakeError>>,
    ) {
        match tokio::time::timeout(HANDSHAKE_TIMEOUT, work).await {
            Ok(Ok(())) => {}
            Ok(Err(HandshakeError::PeerLeft)) => debug!(%address, "the peer has left during the handshake"),
            Ok(Err(HandshakeError::Refused(reason))) => self.refusals.refused(address, reason),
            Err(_) => self.refusals.refused(address, "the handshake took too long"),
        }
        drop(slot);
    }
}

/// Tells the peer that it is accepted, by a stream without bytes. In TLS 1.3, the side that connects completes the
/// handshake before the listener has seen its certificate. That side waits for this stream, and so knows that it is
/// not refused before it sends anything.
async fn welcome(connection: &quinn::Connection) -> Result<(), ConnectionError> {
    let mut stream = connection.open_uni().await?;
    // A new stream can be finished unless the connection is lost, which the owner of the connection will notice.
    let _ = stream.finish();
    Ok(())
}

/// Waits until the peer has accepted this side.
pub(super) async fn await_welcome(connection: &quinn::Connection) -> Result<(), ConnectionError> {
    let mut stream = connection.accept_uni().await?;
    // The stream is empty, and any content is ignored. An error here is an error of the connection, which its first
    // use will show.
    let _ = stream.read_chunk(1, true).await;
    connection.set_max_concurrent_uni_streams(quinn::VarInt::from_u32(0));
    Ok(())
}

/// The identity of the peer of a connection whose certificate was verified.
pub(super) fn identify(connection: &quinn::Connection) -> Result<Shown, String> {
    let chain = connection
        .peer_identity()
        .and_then(|identity| identity.downcast::<Vec<CertificateDer<'static>>>().ok());
    tls::identify(&chain.unwrap_or_default())
}
