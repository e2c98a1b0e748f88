//! The network: streams with certificates on both sides, on TLS over TCP (`tcp`) or on QUIC, by quinn.
//!
//! - Both sides prove their identity with certificates of the cluster's authority (`tls`). There is no plaintext
//!   mode. `connect` returns when each side has accepted the other.
//! - A listener offers both transports on the same port number. The side that connects prefers TCP (`dial`).
//! - QUIC has one socket for all outgoing connections, and one for each address listened on.
//! - A connection uses about one core at most. A caller that needs more makes several connections.
//! - A renewed certificate is used for new connections. Existing connections go on, and those that this host has made
//!   say that they are outdated, so that callers replace them.
//! - A stream that is dropped unfinished is reset, even where quinn would finish it.

mod closed_ports;
mod connection;
mod dial;
mod error;
mod listener;
mod refusals;
mod security;
mod tcp;
mod tls;
mod transport;

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use env::{Expect, Net, NetError};
use proto::{InvalidInput, Timestamp, wire};
use quinn::{Endpoint, ServerConfig, TokioRuntime};
use ring::hmac;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tracing::{debug, warn};

pub use connection::{OsConnection, OsRecvStream, OsSendStream};
pub use listener::OsListener;

use crate::credentials::Credentials;
use crate::signature;
use closed_ports::ClosedPorts;
use dial::Dial;
use error::CODE_CLOSED;
use security::Security;

/// The time limit for a connection, name lookup included. It is shorter than the callers' own limit, so that they
/// learn the reason.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(2_500);
/// The most addresses of one name that are tried.
const ADDRESSES_MAX: usize = 4;
/// How long the previous listener may still hold an address.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(1);
const LISTEN_PAUSE: Duration = Duration::from_millis(50);
/// The time limit for closing all connections.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// This machine's network under one certificate. Clones share one network.
#[derive(Clone)]
pub struct OsNet(Arc<Inner>);

struct Inner {
    client: Endpoint,
    security: watch::Sender<Security>,
    stopping: watch::Sender<bool>,
    uses_tcp: AtomicBool,
    has_own_runtime: AtomicBool,
    renewals: AtomicU64,
    /// Held while the files of the certificate are read, so that many refused calls replace it once.
    renewing: tokio::sync::Mutex<()>,
    closed_ports: ClosedPorts,
}

impl OsNet {
    /// Opens the socket for outgoing connections. Must be called within a tokio runtime.
    ///
    /// # Errors
    ///
    /// When no socket can be opened, or the credentials cannot be used.
    pub fn start(credentials: Credentials) -> Result<Self, NetError> {
        let cannot = |reason: String| NetError::CannotListen { address: "any address".to_owned(), reason };
        let security = Security::new(credentials).map_err(cannot)?;
        // One socket serves both address families, where the machine has both.
        let client = endpoint(SocketAddr::from((Ipv6Addr::UNSPECIFIED, 0)), None)
            .or_else(|_| endpoint(SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)), None))
            .map_err(|error| cannot(error.to_string()))?;
        let ((security, _), (stopping, _)) = (watch::channel(security), watch::channel(false));
        let (uses_tcp, closed_ports) = (AtomicBool::new(true), ClosedPorts::default());
        Ok(Self(Arc::new(Inner {
            client,
            security,
            stopping,
            uses_tcp,
            has_own_runtime: AtomicBool::new(false),
            renewals: AtomicU64::new(0),
            renewing: tokio::sync::Mutex::new(()),
            closed_ports,
        })))
    }

    /// Makes new connections belong to the [library's runtime](crate::own_runtime), whichever runtime asks for them.
    pub(crate) fn use_own_runtime(&self) {
        self.0.has_own_runtime.store(true, Ordering::Relaxed);
    }

    /// Sets whether new listeners and connections use TCP beside QUIC, as they do at first.
    pub fn use_tcp(&self, uses_tcp: bool) {
        self.0.uses_tcp.store(uses_tcp, Ordering::Relaxed);
    }

    /// The credentials of this process.
    pub fn credentials(&self) -> Credentials {
        self.0.security.borrow().credentials.clone()
    }

    /// Replaces the credentials for new connections in both directions.
    ///
    /// # Errors
    ///
    /// When the credentials cannot be used. The text says why, and nothing changes.
    pub(crate) fn renew(&self, credentials: Credentials) -> Result<(), String> {
        self.0.security.send_replace(Security::new(credentials)?);
        self.0.renewals.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    /// A reference to the network that does not keep it open.
    pub(crate) fn downgrade(&self) -> WeakNet {
        WeakNet { inner: Arc::downgrade(&self.0), stopping: self.0.stopping.subscribe() }
    }

    /// Closes all connections and listeners, and notifies the peers. Takes at most a second.
    pub async fn stop(&self) {
        self.0.stopping.send_replace(true);
        self.0.client.close(CODE_CLOSED, b"stopping");
        let goodbye = async {
            self.0.client.wait_idle().await;
            self.0.stopping.closed().await;
        };
        if tokio::time::timeout(STOP_TIMEOUT, goodbye).await.is_err() {
            debug!("some peers did not take leave in time");
        }
    }

    /// Tries the addresses of a name one after the other. Each address gets an equal share of the time.
    async fn connect_any(&self, address: &str, expect: &Expect) -> Result<OsConnection, NetError> {
        let unreachable =
            |reason: &str| NetError::Unreachable { address: address.to_owned(), reason: reason.to_owned() };
        let found = resolve(address).await.map_err(|error| unreachable(&error.to_string()))?;
        let share = CONNECT_TIMEOUT / u32::try_from(found.len()).unwrap_or(1).max(1);
        let mut failed = unreachable("the name has no address");
        for socket_address in found {
            let attempt = self.connect_one(address, socket_address, expect);
            match tokio::time::timeout(share, attempt).await {
                Ok(Ok(connection)) => return Ok(connection),
                Ok(Err(error)) => failed = error,
                Err(_) => failed = unreachable("no answer"),
            }
        }
        Err(failed)
    }

    async fn connect_one(
        &self,
        address: &str,
        resolved: SocketAddr,
        expect: &Expect,
    ) -> Result<OsConnection, NetError> {
        let renewals = self.0.security.subscribe();
        let (security, stopping) = (renewals.borrow().clone(), self.0.stopping.subscribe());
        let uses_tcp = self.0.uses_tcp.load(Ordering::Relaxed) && !*stopping.borrow();
        let Inner { client: endpoint, closed_ports, .. } = &*self.0;
        let dial = Dial { address, resolved, expect, security, endpoint, closed_ports, stopping };
        let connection = if uses_tcp { dial.best().await } else { dial.over_quic().await }?;
        Ok(connection.until_changed(renewals))
    }

    /// Listens for TCP beside QUIC. Another program may have the TCP port, which is no reason not to start.
    async fn listen_tcp(&self, address: SocketAddr) -> Option<TcpListener> {
        if !self.0.uses_tcp.load(Ordering::Relaxed) {
            return None;
        }
        let listener = bind_patiently(|| TcpListener::bind(address)).await;
        if let Err(error) = &listener {
            warn!(%address, %error, "the TCP port cannot be used: peers connect over QUIC, which takes more processor time");
        }
        listener.ok()
    }
}

impl Net for OsNet {
    type Listener = OsListener;
    type Connection = OsConnection;

    async fn connect(&self, address: &str, expect: &Expect) -> Result<OsConnection, NetError> {
        // The state of a handshake is large, and would otherwise be a part of the future of every call. Its type is
        // deep, too, and would bring the compiler's check for `Send` in the programs of users to its recursion limit.
        let attempt: std::pin::Pin<Box<dyn Future<Output = _> + Send + '_>> = Box::pin(async {
            tokio::time::timeout(CONNECT_TIMEOUT, self.connect_any(address, expect)).await
        });
        let has_own_runtime = self.0.has_own_runtime.load(Ordering::Relaxed);
        let connected =
            if has_own_runtime { crate::own_runtime::inside(attempt).await } else { attempt.await };
        match connected {
            Ok(connected) => connected,
            Err(_) => Err(NetError::Unreachable {
                address: address.to_owned(),
                reason: format!("no answer within {} ms", CONNECT_TIMEOUT.as_millis()),
            }),
        }
    }

    async fn listen(&self, address: &str) -> Result<OsListener, NetError> {
        let cannot = |error: io::Error| NetError::CannotListen {
            address: address.to_owned(),
            reason: error.to_string(),
        };
        let found = resolve(address).await.map_err(cannot)?;
        let first = found.first().copied().ok_or_else(|| cannot(io::ErrorKind::AddrNotAvailable.into()))?;
        let Security { credentials, server, .. } = self.0.security.borrow().clone();
        let server = Some((server, transport::reset_key(credentials.key().secret_der(), first)));
        let endpoint = bind_patiently(|| async { endpoint(first, server.clone()) }).await.map_err(cannot)?;
        let bound = endpoint.local_addr().map_err(cannot)?;
        let (tcp, security) = (self.listen_tcp(bound).await, self.0.security.subscribe());
        Ok(OsListener::start(endpoint, tcp, bound.to_string(), security, self.0.stopping.subscribe()))
    }

    fn sign(&self, message: &[u8]) -> Result<wire::Signature, InvalidInput> {
        signature::sign(&self.credentials(), message)
    }

    fn verify(&self, message: &[u8], signature: &wire::Signature) -> Result<(), InvalidInput> {
        signature::verify(&self.credentials().roots(), message, signature).map(drop)
    }

    fn certificate_end(&self) -> Option<Timestamp> {
        Some(self.0.security.borrow().credentials.not_after())
    }

    fn renewals(&self) -> u64 {
        self.0.renewals.load(Ordering::Relaxed)
    }

    async fn look_for_certificate(&self) {
        let _alone = self.0.renewing.lock().await;
        if let Err(error) = crate::renewal::renew(&crate::clock::OsClock::new(), self).await {
            debug!(%error, "the certificate on disk cannot be used; keeping the current one");
        }
    }
}

/// A reference to a network that does not keep it open.
pub(crate) struct WeakNet {
    inner: Weak<Inner>,
    stopping: watch::Receiver<bool>,
}

impl WeakNet {
    /// The network, while another reference keeps it open.
    pub(crate) fn upgrade(&self) -> Option<OsNet> {
        self.inner.upgrade().map(OsNet)
    }

    /// Returns when the network is closed.
    pub(crate) async fn closed(&mut self) {
        listener::stopped(&mut self.stopping).await;
    }
}

async fn resolve(address: &str) -> io::Result<Vec<SocketAddr>> {
    let found: Vec<_> = tokio::net::lookup_host(address).await?.take(ADDRESSES_MAX).collect();
    if found.is_empty() {
        return Err(io::Error::other(InvalidInput::new("the name has no address")));
    }
    Ok(found)
}

/// Opens a listening socket. The previous listener at this address may still be closing its connections, so this
/// waits a while.
async fn bind_patiently<T, F: Future<Output = io::Result<T>>>(bind: impl Fn() -> F) -> io::Result<T> {
    let deadline = tokio::time::Instant::now() + LISTEN_TIMEOUT;
    loop {
        match bind().await {
            Err(error)
                if error.kind() == io::ErrorKind::AddrInUse && tokio::time::Instant::now() < deadline =>
            {
                tokio::time::sleep(LISTEN_PAUSE).await;
            }
            other => return other,
        }
    }
}

fn endpoint(address: SocketAddr, server: Option<(ServerConfig, hmac::Key)>) -> io::Result<Endpoint> {
    let (server, resets) = server.unzip();
    let config = transport::endpoint_config(resets)?;
    Endpoint::new(config, server, transport::socket(address)?, Arc::new(TokioRuntime))
}
