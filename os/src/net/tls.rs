//! TLS: both sides verified against the cluster's authority, version 1.3 only.
//!
//! rustls' own verifiers do all the checking. There are no session tickets: each connection proves
//! anew that both certificates are valid today.

use std::sync::Arc;

use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::pki_types::CertificateDer;
use rustls::server::WebPkiClientVerifier;
use rustls::version::TLS13;

use crate::certificate::{self, Shown};
use crate::credentials::{Credentials, provider};

/// The protocol's name; a later, incompatible protocol has another.
const ALPN: &[u8] = b"cadole/1";

/// The settings of the side that connects.
///
/// # Errors
///
/// When the credentials cannot be used. The text says why.
pub(super) fn client(credentials: &Credentials) -> Result<Arc<rustls::ClientConfig>, String> {
    let provider = provider();
    let verifier = WebPkiServerVerifier::builder_with_provider(credentials.roots(), provider.clone())
        .build()
        .map_err(|error| error.to_string())?;
    let mut config = rustls::ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])
        .map_err(|error| error.to_string())?
        .with_webpki_verifier(verifier)
        .with_client_auth_cert(credentials.chain(), credentials.key())
        .map_err(|error| error.to_string())?;
    config.alpn_protocols = vec![ALPN.to_vec()];
    config.enable_secret_extraction = true;
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}

/// The settings of the side that listens.
///
/// # Errors
///
/// When the credentials cannot be used. The text says why.
pub(super) fn server(credentials: &Credentials) -> Result<Arc<rustls::ServerConfig>, String> {
    let provider = provider();
    let verifier = WebPkiClientVerifier::builder_with_provider(credentials.roots(), provider.clone())
        .build()
        .map_err(|error| error.to_string())?;
    let mut config = rustls::ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])
        .map_err(|error| error.to_string())?
        .with_client_cert_verifier(verifier)
        .with_single_cert(credentials.chain(), credentials.key())
        .map_err(|error| error.to_string())?;
    config.alpn_protocols = vec![ALPN.to_vec()];
    config.enable_secret_extraction = true;
    config.send_tls13_tickets = 0;
    config.session_storage = Arc::new(rustls::server::NoServerSessionStorage {});
    Ok(Arc::new(config))
}

/// The identity in a chain of certificates that a handshake has verified.
///
/// # Errors
///
/// When the chain names no holder. The text says why.
pub(super) fn identify(chain: &[CertificateDer<'_>]) -> Result<Shown, String> {
    let own = chain.first().ok_or("the peer showed no certificate")?;
    certificate::read(own).map_err(|error| format!("the certificate cannot be used: {error}"))
}
