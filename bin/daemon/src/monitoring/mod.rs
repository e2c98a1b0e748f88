//! Serves the metrics of a daemon, and the status page of a metadata server.

mod access;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use env::rpc::Local;
use env::{Clock, Env};
use hyper::body::Incoming;
use hyper::header::{
    ACCEPT_LANGUAGE, ALLOW, CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderValue,
    X_CONTENT_TYPE_OPTIONS,
};
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use monitor::metrics::{self, Metrics};
use monitor::page::{self, Language};
use os::Host;
use os::http::Server;
use proto::Failure;
use tracing::info;

use crate::config::Monitor;

/// The target of the log lines. It is the same in all daemons.
const LOG: &str = "cadoled::monitoring";

/// The metrics and the page that only one kind of daemon has. The gateway has neither, and passes `()`.
pub trait Observed: Send + Sync + 'static {
    /// Adds to the metrics that every daemon has.
    fn add_metrics(&self, _metrics: &mut Metrics) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Renders the status page as HTML, or returns `None` if this daemon has no page.
    fn page(&self, _language: Language) -> impl Future<Output = Option<Result<String, Failure>>> + Send {
        async { None }
    }
}

impl Observed for () {}

#[derive(Clone, Copy, Debug)]
enum Site {
    Metrics,
    Page,
}

/// The sockets of the metrics and the page.
pub struct Monitoring(Vec<(Site, Server)>);

struct Handler<D> {
    host: Host,
    local: Local,
    daemon: D,
}

impl Monitoring {
    /// Listens on the configured addresses.
    ///
    /// # Errors
    ///
    /// When an address or a certificate cannot be used.
    pub async fn bind(config: &Monitor, host: &Host) -> anyhow::Result<Self> {
        let for_browsers = config.page_certificate.clone().zip(config.page_key.clone());
        let mut servers = Vec::new();
        for (site, key, address, files) in [
            (Site::Metrics, "metrics", &config.metrics, None),
            (Site::Page, "page", &config.page, for_browsers),
        ] {
            let Some(address) = address else { continue };
            let server = Server::bind_for_members(address, files, &host.net().credentials()).await;
            let server = server.with_context(|| format!("monitor.{key}: cannot listen on {address}"))?;
            info!(target: LOG, site = key, address = %server.address(), https = server.is_https(), "monitoring server started");
            servers.push((site, server));
        }
        Ok(Self(servers))
    }

    /// Answers requests until the process ends. `local` has the daemon's revocations and requests.
    pub fn serve(self, host: &Host, local: &Local, daemon: impl Observed) {
        let handler = Arc::new(Handler { host: host.clone(), local: local.clone(), daemon });
        for (site, server) in self.0 {
            let (handler, is_https) = (handler.clone(), server.is_https());
            let service = service_fn(move |request| {
                let handler = handler.clone();
                async move { Ok::<_, Infallible>(handler.answer(site, is_https, request).await) }
            });
            tokio::spawn(server.serve(service, std::future::pending(), Duration::ZERO));
        }
    }
}

impl<D: Observed> Handler<D> {
    async fn answer(&self, site: Site, is_https: bool, request: Request<Incoming>) -> Response<String> {
        if let Err(reason) = access::check(&request, is_https, self.local.trust(), self.host.clock().wall()) {
            return plain(StatusCode::FORBIDDEN, &reason);
        }
        if !matches!(*request.method(), Method::GET | Method::HEAD) {
            let mut response = plain(StatusCode::METHOD_NOT_ALLOWED, "only GET and HEAD are allowed");
            response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
            return response;
        }
        match (site, request.uri().path()) {
            (Site::Metrics, "/metrics") => match self.metrics().await.encode() {
                Ok(text) => respond(StatusCode::OK, metrics::CONTENT_TYPE, text),
                Err(error) => plain(StatusCode::INTERNAL_SERVER_ERROR, &error.to_string()),
            },
            (Site::Metrics, _) => plain(StatusCode::NOT_FOUND, "the metrics are at /metrics"),
            (Site::Page, "/") => {
                let accepted = request.headers().get(ACCEPT_LANGUAGE).and_then(|value| value.to_str().ok());
                let language =
                    Language::choose(request.uri().query().unwrap_or_default(), accepted.unwrap_or_default());
                let (status, html) = match self.daemon.page(language).await {
                    Some(Ok(html)) => (StatusCode::OK, html),
                    Some(Err(failure)) => {
                        (StatusCode::SERVICE_UNAVAILABLE, page::render_unknown(language, &failure.message))
                    }
                    None => return plain(StatusCode::NOT_FOUND, "only metadata servers serve the page"),
                };
                respond(status, "text/html; charset=utf-8", html)
            }
            (Site::Page, _) => plain(StatusCode::NOT_FOUND, "the page is at /"),
        }
    }

    async fn metrics(&self) -> Metrics {
        let credentials = self.host.net().credentials();
        let mut metrics =
            Metrics::of_daemon(credentials.identity(), credentials.not_after(), self.local.requests());
        metrics.add_site_traffic(self.local.site());
        self.daemon.add_metrics(&mut metrics).await;
        metrics
    }
}

fn plain(status: StatusCode, text: &str) -> Response<String> {
    respond(status, "text/plain; charset=utf-8", format!("{text}\n"))
}

fn respond(status: StatusCode, content_type: &'static str, body: String) -> Response<String> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    for (name, value) in [
        (CONTENT_TYPE, content_type),
        (CONTENT_SECURITY_POLICY, page::POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (CACHE_CONTROL, "no-store"),
    ] {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}
