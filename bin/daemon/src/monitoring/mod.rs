//! Serves the metrics of a daemon, and the status page of a metadata server.

mod access;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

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
use meta::Observer;
use monitor::metrics::{self, Metrics};
use monitor::page::{self, Language};
use os::http::Server;
use os::{Host, flush_times};
use proto::{Failure, wire};
use tokio::sync::Mutex;
use tracing::info;

use crate::config::Monitor;

/// A status is used this long, so that many readers cost the leader no more than one.
const FRESH_FOR: Duration = Duration::from_secs(2);

type Overview = Arc<Result<(wire::GetStatusReply, Vec<wire::Tenant>), Failure>>;

/// The kind of a daemon, with the parts that only this kind has.
pub enum Daemon {
    /// An S3 gateway.
    Gateway,
    /// A storage node.
    Node,
    /// A metadata server.
    Meta(Observer<Host>),
}

#[derive(Clone, Copy, Debug)]
enum Site {
    Metrics,
    Page,
}

/// The sockets of the metrics and the page.
pub struct Monitoring(Vec<(Site, Server)>);

struct Watched {
    host: Host,
    local: Local,
    daemon: Daemon,
    last: Mutex<Option<(Instant, Overview)>>,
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
            let server = server.with_context(|| format!("monitor.{key}: cannot serve {address}"))?;
            info!(site = key, address = %server.address(), https = server.is_https(), "monitoring is served");
            servers.push((site, server));
        }
        Ok(Self(servers))
    }

    /// Answers requests until the process ends. `local` has the daemon's revocations and requests.
    pub fn serve(self, host: &Host, local: &Local, daemon: Daemon) {
        let watched =
            Arc::new(Watched { host: host.clone(), local: local.clone(), daemon, last: Mutex::default() });
        for (site, server) in self.0 {
            let (watched, is_https) = (watched.clone(), server.is_https());
            let service = service_fn(move |request| {
                let watched = watched.clone();
                async move { Ok::<_, Infallible>(watched.answer(site, is_https, request).await) }
            });
            tokio::spawn(server.serve(service, std::future::pending(), Duration::ZERO));
        }
    }
}

impl Watched {
    async fn answer(&self, site: Site, is_https: bool, request: Request<Incoming>) -> Response<String> {
        if let Err(reason) = access::check(&request, is_https, self.local.trust(), self.host.clock().wall()) {
            return plain(StatusCode::FORBIDDEN, &reason);
        }
        if !matches!(*request.method(), Method::GET | Method::HEAD) {
            let mut response = plain(StatusCode::METHOD_NOT_ALLOWED, "nothing can be changed here");
            response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
            return response;
        }
        match (site, request.uri().path(), &self.daemon) {
            (Site::Metrics, "/metrics", _) => match self.metrics().await.encode() {
                Ok(text) => respond(StatusCode::OK, metrics::CONTENT_TYPE, text),
                Err(error) => plain(StatusCode::INTERNAL_SERVER_ERROR, &error.to_string()),
            },
            (Site::Metrics, ..) => plain(StatusCode::NOT_FOUND, "the metrics are at /metrics"),
            (Site::Page, "/", Daemon::Meta(observer)) => {
                let accepted = request.headers().get(ACCEPT_LANGUAGE).and_then(|value| value.to_str().ok());
                let language =
                    Language::choose(request.uri().query().unwrap_or_default(), accepted.unwrap_or_default());
                let (status, html) = match &*self.overview(observer).await {
                    Ok((status, tenants)) => (StatusCode::OK, page::render(language, status, tenants)),
                    Err(failure) => {
                        (StatusCode::SERVICE_UNAVAILABLE, page::render_unknown(language, &failure.message))
                    }
                };
                respond(status, "text/html; charset=utf-8", html)
            }
            (Site::Page, ..) => plain(StatusCode::NOT_FOUND, "the page is at /"),
        }
    }

    async fn metrics(&self) -> Metrics {
        let credentials = self.host.net().credentials();
        let mut metrics =
            Metrics::of_daemon(credentials.identity(), credentials.not_after(), self.local.requests());
        if !matches!(self.daemon, Daemon::Gateway) {
            metrics.add_flushes(flush_times::DISKS.histogram(), flush_times::STORES.histogram());
        }
        if let Daemon::Meta(observer) = &self.daemon
            && let Some((leadership, applied_index)) = observer.leadership()
        {
            metrics.add_raft(leadership.leads, leadership.term, applied_index);
            if leadership.leads
                && let Ok((status, tenants)) = &*self.overview(observer).await
            {
                metrics.add_cluster(status, tenants);
            }
        }
        metrics
    }

    async fn overview(&self, observer: &Observer<Host>) -> Overview {
        let mut last = self.last.lock().await;
        if let Some((_, overview)) = last.as_ref().filter(|(time, _)| time.elapsed() < FRESH_FOR) {
            return overview.clone();
        }
        let overview = Arc::new(observer.overview().await);
        last.insert((Instant::now(), overview)).1.clone()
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
