//! The certificate of an HTTPS server.
//!
//! Its files are checked each minute, and read again when they have changed, because public certificates are valid for weeks only.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use env::Lock;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{RootCertStore, ServerConfig};
use tokio::time::sleep;
use tracing::{info, warn};

use crate::{credentials, text};

/// Time between two checks of the certificate's files.
const LOOK_EVERY: Duration = Duration::from_secs(60);

/// The certificate that clients see.
pub(super) struct Certificate {
    chain: PathBuf,
    key: PathBuf,
    /// The authority whose certificates clients may show.
    clients: Option<Arc<RootCertStore>>,
    current: Lock<(Vec<CertificateDer<'static>>, Arc<ServerConfig>)>,
}

impl Certificate {
    pub(super) fn read(
        chain: PathBuf,
        key: PathBuf,
        clients: Option<Arc<RootCertStore>>,
    ) -> io::Result<Self> {
        let certificates = read_chain(&chain)?;
        let config = configure(certificates.clone(), &chain, &key, clients.clone())?;
        Ok(Self { chain, key, clients, current: Lock::new((certificates, config)) })
    }

    pub(super) fn current(&self) -> Arc<ServerConfig> {
        self.current.lock().1.clone()
    }

    pub(super) async fn watch(self: Arc<Self>) {
        loop {
            sleep(LOOK_EVERY).await;
            let own = self.clone();
            let looked = tokio::task::spawn_blocking(move || own.renew()).await;
            match looked {
                Ok(Ok(true)) => {
                    info!(file = %self.chain.display(), "the certificate has changed: new connections use it")
                }
                Ok(Err(error)) => {
                    warn!(%error, "the certificate on disk cannot be used; keeping the current one");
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
    let (provider, checks_clients) = (credentials::https_provider(), clients.is_some());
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
    if checks_clients {
        // A resumed session keeps its client certificate without a new check, also after the certificate has expired.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
    }
    Ok(Arc::new(config))
}

fn of_file(path: &Path, problem: &dyn std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{}: {problem}", path.display()))
}
