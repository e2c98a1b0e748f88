//! The security of connections: the certificate, and the settings of both sides that follow from it.

use std::sync::Arc;

use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use quinn::{ClientConfig, ServerConfig};

use super::tls;
use super::transport::{self, Side};
use crate::credentials::Credentials;

/// The settings for new connections in both directions. Clones are cheap.
#[derive(Clone)]
pub(super) struct Security {
    pub(super) credentials: Credentials,
    pub(super) client: ClientConfig,
    pub(super) server: ServerConfig,
    pub(super) tls_client: Arc<rustls::ClientConfig>,
    pub(super) tls_server: Arc<rustls::ServerConfig>,
}

impl Security {
    /// # Errors
    ///
    /// When the credentials cannot be used. The text says why.
    pub(super) fn new(credentials: Credentials) -> Result<Self, String> {
        let (tls_client, tls_server) = (tls::client(&credentials)?, tls::server(&credentials)?);
        let client = QuicClientConfig::try_from(tls_client.clone()).map_err(|error| error.to_string())?;
        let server = QuicServerConfig::try_from(tls_server.clone()).map_err(|error| error.to_string())?;
        let mut client = ClientConfig::new(Arc::new(client));
        client.transport_config(Arc::new(transport::config(Side::Client)));
        let mut server = ServerConfig::with_crypto(Arc::new(server));
        server
            .transport_config(Arc::new(transport::config(Side::Server)))
            .max_incoming(transport::INCOMING_MAX)
            .incoming_buffer_size_total(transport::INCOMING_BYTES_MAX)
            // Servers do not change their addresses, and clients of a data centre do not roam.
            .migration(false);
        Ok(Self { credentials, client, server, tls_client, tls_server })
    }
}
