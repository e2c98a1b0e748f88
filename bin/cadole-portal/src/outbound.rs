//! Requests to the gateways and to the identity provider.

use std::io;
use std::path::Path;
use std::pin::Pin;
use std::time::Duration;

use anyhow::{Context, ensure};
use openidconnect::{AsyncHttpClient, HttpRequest, HttpResponse};

use crate::web::origin::is_confidential;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const TIMEOUT: Duration = Duration::from_secs(30);
/// Shorter than the time after which common servers close an idle connection.
const IDLE: Duration = Duration::from_secs(2);
const RESPONSE_BYTES_MAX: usize = 8 << 20;

/// An HTTP client that follows no redirect, uses no proxy, and sends nothing unencrypted to another machine.
pub(crate) struct Outbound(reqwest::Client);

impl Outbound {
    /// Trusts the authorities in `ca`. Without that file, it trusts those of the machine, if it `needs_tls`.
    pub(crate) fn new(ca: Option<&Path>, needs_tls: bool) -> anyhow::Result<Self> {
        let mut builder = reqwest::Client::builder()
            .no_proxy()
            .redirect(reqwest::redirect::Policy::none())
            .user_agent(concat!("cadole-portal/", env!("CARGO_PKG_VERSION")))
            .connect_timeout(CONNECT_TIMEOUT)
            .pool_idle_timeout(IDLE)
            .timeout(TIMEOUT);
        if let Some(ca) = ca {
            ensure!(needs_tls, "it has no effect without an address that begins with https://");
            let pem = os::text::read_pem(ca).with_context(|| format!("{} cannot be read", ca.display()))?;
            let roots = reqwest::Certificate::from_pem_bundle(pem.as_bytes())?;
            ensure!(!roots.is_empty(), "{} has no certificate in PEM format", ca.display());
            builder = builder.tls_certs_only(roots);
        } else if !needs_tls {
            builder = builder.tls_certs_only([]);
        }
        Ok(Self(builder.build()?))
    }

    /// Sends a request. After the error `NotConnected`, the server has certainly not received it.
    pub(crate) async fn send(&self, request: HttpRequest) -> io::Result<HttpResponse> {
        let request = reqwest::Request::try_from(request).map_err(failed)?;
        if !is_confidential(request.url()) {
            return Err(io::Error::other(format!("{} does not use HTTPS", request.url())));
        }
        let mut incoming = self.0.execute(request).await.map_err(failed)?;
        let mut response = HttpResponse::default();
        *response.status_mut() = incoming.status();
        *response.headers_mut() = incoming.headers().clone();
        while let Some(chunk) = incoming.chunk().await.map_err(failed)? {
            if response.body().len() + chunk.len() > RESPONSE_BYTES_MAX {
                return Err(io::Error::other(format!("the response exceeds {RESPONSE_BYTES_MAX} bytes")));
            }
            response.body_mut().extend_from_slice(&chunk);
        }
        Ok(response)
    }
}

fn failed(error: reqwest::Error) -> io::Error {
    io::Error::new(if error.is_connect() { io::ErrorKind::NotConnected } else { io::ErrorKind::Other }, error)
}

impl<'c> AsyncHttpClient<'c> for Outbound {
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<HttpResponse>> + Send + 'c>>;

    fn call(&'c self, request: HttpRequest) -> Self::Future {
        Box::pin(self.send(request))
    }
}
