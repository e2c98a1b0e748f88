//! HTTP on TCP: with TLS, or without it on loopback.
//!
//! No client can keep the server from the others. A connection ends when it is idle or its client stops reading ([`connection`]).
//! When the server is full, a connection without an admitted request makes room for a new one ([`table`]).

mod connection;
mod exchange;
mod identity;
mod table;

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use hyper::body::{Body, Incoming};
use hyper::service::Service;
use hyper::{Request, Response};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::{debug, info, warn};

use crate::Credentials;
use crate::task_times::timed;
use connection::Connection;
pub use exchange::Exchange;
use identity::Certificate;
use table::Table;

/// Connections that wait to be accepted. Beyond them the kernel drops attempts, and clients repeat those only after seconds.
const BACKLOG: i32 = 4096;
/// Pause after the system refused a connection, for example because too many files are open.
const REST: Duration = Duration::from_millis(100);

/// An HTTP server.
pub struct Server {
    listener: TcpListener,
    address: SocketAddr,
    certificate: Option<Arc<Certificate>>,
    limits: Limits,
}

/// The limits of a server that depend on its memory.
#[derive(Clone)]
pub struct Limits {
    /// The most connections at the same time. Each further stream of an HTTP/2 connection counts as a connection.
    pub connections_max: usize,
    /// The most bytes of an HTTP/2 request's body that the server receives before the service reads them.
    pub window_bytes: u32,
    /// Is called with the name of a limit whenever that limit ends a connection or a stream.
    pub count: Arc<dyn Fn(&'static str) + Send + Sync>,
}

impl Default for Limits {
    fn default() -> Self {
        Self { connections_max: 10_000, window_bytes: 1 << 20, count: Arc::new(|_| {}) }
    }
}

impl Server {
    /// Listens on `address`, with the certificate and the key in `files`, or without TLS.
    ///
    /// # Errors
    ///
    /// When the address cannot be used, or other machines could reach it without TLS; when the files cannot be used.
    pub async fn bind(address: &str, files: Option<(PathBuf, PathBuf)>) -> io::Result<Self> {
        let certificate =
            files.map(|(chain, key)| Certificate::read(chain, key, None)).transpose()?.map(Arc::new);
        let listener = TcpListener::bind(address).await?;
        socket2::SockRef::from(&listener).listen(BACKLOG)?;
        let address = listener.local_addr()?;
        if certificate.is_none() && !address.ip().is_loopback() {
            let text = "without a certificate only this machine may be served, since passwords and data would be open to \
                        everybody on the way: give it a certificate, or an address such as 127.0.0.1";
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
        Ok(Self { listener, address, certificate, limits: Limits::default() })
    }

    /// Listens on `address` for holders of the cluster's certificates. Each request of a client that has shown a valid one has it
    /// as the extension [`crate::Certificate`]; the service must refuse other requests.
    ///
    /// Without `files`, the server shows the certificate of the `credentials`, or speaks plain HTTP if the address is on loopback.
    ///
    /// # Errors
    ///
    /// When the address or the files cannot be used.
    pub async fn bind_for_members(
        address: &str,
        files: Option<(PathBuf, PathBuf)>,
        credentials: &Credentials,
    ) -> io::Result<Self> {
        let listener = TcpListener::bind(address).await?;
        let (address, own) = (listener.local_addr()?, credentials.paths());
        let files = files
            .or_else(|| (!address.ip().is_loopback()).then(|| (own.certificate.clone(), own.key.clone())));
        let certificate =
            files.map(|(chain, key)| Certificate::read(chain, key, Some(credentials.roots()))).transpose()?;
        Ok(Self { listener, address, certificate: certificate.map(Arc::new), limits: Limits::default() })
    }

    /// Whether the server speaks TLS.
    pub fn is_https(&self) -> bool {
        self.certificate.is_some()
    }

    /// The address on which the server listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The server with other limits than the default ones.
    #[must_use]
    pub fn with_limits(self, limits: Limits) -> Self {
        // A server with limits of its own moves objects.
        #[cfg(target_os = "linux")]
        env::buf::advise(crate::memory::prefer_huge_pages);
        Self { limits, ..self }
    }

    /// Answers requests until `stop` ends. Requests in progress then have `grace` to finish. Each request has its [`Exchange`] and
    /// the [`SocketAddr`] of its peer as extensions.
    pub async fn serve<S, B>(self, service: S, stop: impl Future<Output = ()>, grace: Duration)
    where
        S: Service<Request<Incoming>, Response = Response<B>> + Clone + Send + 'static,
        S::Future: Send + 'static,
        S::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
        B: Body + Send + 'static,
        B::Data: Send,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        let renewals = self.certificate.clone().map(|certificate| tokio::spawn(certificate.watch()));
        let table = Table::new(self.limits.connections_max);
        // Each connection has a receiver, so the sender also learns when the last connection has ended.
        let (stopping, _) = watch::channel(());
        // Dropping this sender breaks off the connections that are left.
        let (serving, _) = watch::channel(());
        let mut stop = std::pin::pin!(stop);
        loop {
            let accepted = async {
                let (stream, peer) = self.listener.accept().await?;
                io::Result::Ok((stream, peer, table.enter().await))
            };
            let accepted = tokio::select! {
                biased;
                () = &mut stop => break,
                accepted = accepted => accepted,
            };
            let (stream, peer, place) = match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    warn!(%error, "a connection was refused by the system");
                    table.evict();
                    sleep(REST).await;
                    continue;
                }
            };
            let connection = Connection::new(place, peer, self.limits.clone(), stopping.subscribe());
            let served = connection.serve(stream, self.certificate.clone(), service.clone());
            let mut broken_off = serving.subscribe();
            tokio::spawn(timed("http-connection", async move {
                tokio::select! {
                    biased;
                    _ = broken_off.changed() => {}
                    ended = served => if let Err(error) = ended {
                        debug!(%error, "a connection has ended");
                    },
                }
            }));
        }
        drop(self.listener);
        stopping.send_replace(());
        if timeout(grace, stopping.closed()).await.is_err() {
            info!("some requests did not end in time, and are broken off");
        }
        drop(serving);
        if let Some(renewals) = renewals {
            renewals.abort();
        }
    }
}
