//! HTTP on TCP: with TLS, or without it on loopback.
//!
//! The files of the server's certificate are checked each minute, and read again when they have changed, because public
//! certificates are valid for weeks only.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use env::Lock;
use hyper::body::{Body, Incoming};
use hyper::service::{Service, service_fn};
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use hyper_util::server::graceful::GracefulShutdown;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use tokio::io::{AsyncRead, AsyncWrite, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tracing::{debug, info, warn};

use crate::{Credentials, certificate, credentials, text};

/// The most connections at the same time. Further clients wait until a connection has ended.
const CONNECTIONS_MAX: usize = 10_000;
/// The most bytes of one read from a socket. rustls by itself would read one record of 16 KiB at a time.
const READ_BYTES: usize = 64 << 10;
/// The time limit of a TLS handshake.
const HANDSHAKE: Duration = Duration::from_secs(10);
/// The time limit for the head of a request, and for the pause between two requests.
const HEAD: Duration = Duration::from_secs(60);
/// Time between two checks of the certificate's files.
const LOOK_EVERY: Duration = Duration::from_secs(60);
/// Pause after the system refused a connection, for example because too many files are open.
const REST: Duration = Duration::from_millis(100);

/// An HTTP server.
pub struct Server {
    listener: TcpListener,
    address: SocketAddr,
    certificate: Option<Arc<Certificate>>,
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
        let address = listener.local_addr()?;
        if certificate.is_none() && !address.ip().is_loopback() {
            let text = "without a certificate only this machine may be served, since passwords and data would be open to \
                        everybody on the way: give it a certificate, or an address such as 127.0.0.1";
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
        Ok(Self { listener, address, certificate })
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
        Ok(Self { listener, address, certificate: certificate.map(Arc::new) })
    }

    /// Whether the server speaks TLS.
    pub fn is_https(&self) -> bool {
        self.certificate.is_some()
    }

    /// The address on which the server listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Answers requests until `stop` ends. Requests in progress then have `grace` to finish.
    pub async fn serve<S, B>(self, service: S, stop: impl Future<Output = ()>, grace: Duration)
    where
        S: Service<Request<Incoming>, Response = Response<B>> + Clone + Send + 'static,
        S::Future: Send + 'static,
        S::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
        B: Body + Send + 'static,
        B::Data: Send,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        let watch = self.certificate.clone().map(|certificate| tokio::spawn(certificate.watch()));
        let room = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        let shutdown = GracefulShutdown::new();
        let mut stop = std::pin::pin!(stop);
        loop {
            let accepted = async {
                // The semaphore is never closed.
                let room = room.clone().acquire_owned().await.ok();
                (self.listener.accept().await, room)
            };
            let (accepted, room) = tokio::select! {
                biased;
                () = &mut stop => break,
                accepted = accepted => accepted,
            };
            let stream = match accepted {
                Ok((stream, _)) => stream,
                Err(error) => {
                    warn!(%error, "a connection was refused by the system");
                    sleep(REST).await;
                    continue;
                }
            };
            let (certificate, service) = (self.certificate.clone(), service.clone());
            let watcher = shutdown.watcher();
            tokio::spawn(async move {
                let _room = room;
                if let Err(error) = connection(stream, certificate, service, watcher).await {
                    debug!(%error, "a connection has ended");
                }
            });
        }
        drop(self.listener);
        if timeout(grace, shutdown.shutdown()).await.is_err() {
            info!("some requests did not end in time, and are broken off");
        }
        if let Some(watch) = watch {
            watch.abort();
        }
    }
}

type Failed = Box<dyn std::error::Error + Send + Sync>;

async fn connection<S, B>(
    stream: TcpStream,
    certificate: Option<Arc<Certificate>>,
    service: S,
    watcher: hyper_util::server::graceful::Watcher,
) -> Result<(), Failed>
where
    S: Service<Request<Incoming>, Response = Response<B>> + Send + 'static,
    S::Future: Send + 'static,
    S::Error: Into<Failed>,
    B: Body + Send + 'static,
    B::Data: Send,
    B::Error: Into<Failed>,
{
    stream.set_nodelay(true)?;
    match certificate {
        None => requests(stream, service, watcher).await,
        Some(certificate) => {
            let acceptor = TlsAcceptor::from(certificate.current());
            let stream = BufReader::with_capacity(READ_BYTES, stream);
            let stream = timeout(HANDSHAKE, acceptor.accept(stream)).await??;
            let shown = stream
                .get_ref()
                .1
                .peer_certificates()
                .and_then(<[_]>::first)
                .map(certificate::read)
                .transpose()?;
            let service = service_fn(move |mut request: Request<Incoming>| {
                if let Some(shown) = &shown {
                    request.extensions_mut().insert(shown.clone());
                }
                service.call(request)
            });
            requests(stream, service, watcher).await
        }
    }
}

async fn requests<T, S, B>(
    stream: T,
    service: S,
    watcher: hyper_util::server::graceful::Watcher,
) -> Result<(), Failed>
where
    T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    S: Service<Request<Incoming>, Response = Response<B>> + Send + 'static,
    S::Future: Send + 'static,
    S::Error: Into<Failed>,
    B: Body + Send + 'static,
    B::Data: Send,
    B::Error: Into<Failed>,
{
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder.http1().timer(TokioTimer::new()).header_read_timeout(HEAD);
    builder.http2().timer(TokioTimer::new()).keep_alive_interval(HEAD);
    let connection = builder.serve_connection(TokioIo::new(stream), service).into_owned();
    watcher.watch(connection).await
}

/// The certificate that clients see.
struct Certificate {
    chain: PathBuf,
    key: PathBuf,
    /// The authority whose certificates clients may show.
    clients: Option<Arc<RootCertStore>>,
    current: Lock<(Vec<CertificateDer<'static>>, Arc<ServerConfig>)>,
}

impl Certificate {
    fn read(chain: PathBuf, key: PathBuf, clients: Option<Arc<RootCertStore>>) -> io::Result<Self> {
        let certificates = read_chain(&chain)?;
        let config = configure(certificates.clone(), &chain, &key, clients.clone())?;
        Ok(Self { chain, key, clients, current: Lock::new((certificates, config)) })
    }

    fn current(&self) -> Arc<ServerConfig> {
        self.current.lock().1.clone()
    }

    async fn watch(self: Arc<Self>) {
        loop {
            sleep(LOOK_EVERY).await;
            let own = self.clone();
            let looked = tokio::task::spawn_blocking(move || own.renew()).await;
            match looked {
                Ok(Ok(true)) => {
                    info!(file = %self.chain.display(), "the certificate has changed: new connections use it")
                }
                Ok(Err(error)) => {
                    warn!(%error, "the certificate on disk is of no use: the one that was there before stays");
                }
                Ok(Ok(false)) | Err(_) => {}
            }
        }
    }

    /// Reads the files again. True when the certificate has changed.
    fn renew(&self) -> io::Result<bool> {
        let certificates = read_chain(&self.chain)?;
        if certificates == self.current.lock().0 {
            return Ok(false);
        }
        let config = configure(certificates.clone(), &self.chain, &self.key, self.clients.clone())?;
        *self.current.lock() = (certificates, config);
        Ok(true)
    }
}

fn read_chain(path: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    let pem = text::read_pem(path).map_err(|error| of_file(path, &error))?;
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    match certificates {
        Ok(certificates) if !certificates.is_empty() => Ok(certificates),
        Ok(_) => Err(of_file(path, &"it holds no certificate")),
        Err(error) => Err(of_file(path, &error)),
    }
}

fn configure(
    certificates: Vec<CertificateDer<'static>>,
    chain: &Path,
    key: &Path,
    clients: Option<Arc<RootCertStore>>,
) -> io::Result<Arc<ServerConfig>> {
    let pem = text::read_pem(key).map_err(|error| of_file(key, &error))?;
    let key = PrivateKeyDer::from_pem_slice(pem.as_bytes())
        .map_err(|error| of_file(key, &format!("it holds no private key ({error})")))?;
    let provider = credentials::https_provider();
    let verifier = match clients {
        // A client without a certificate gets a sentence from the service, which says more than an alert of TLS.
        Some(roots) => WebPkiClientVerifier::builder_with_provider(roots, provider.clone())
            .allow_unauthenticated()
            .build()
            .map_err(io::Error::other)?,
        None => WebPkiClientVerifier::no_client_auth(),
    };
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .with_client_cert_verifier(verifier)
        .with_single_cert(certificates, key)
        .map_err(|error| of_file(chain, &format!("it and its key cannot be used together ({error})")))?;
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}

fn of_file(path: &Path, problem: &dyn std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{}: {problem}", path.display()))
}
