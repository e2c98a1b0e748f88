//! The state of the portal, and the path of a request through it.

use std::sync::Arc;

use anyhow::Context;
use daemon::proxies::Proxies;
use hyper::body::Incoming;
use jiff::tz::TimeZone;
use proto::wire::PortalProblem;
use tracing::debug;

use crate::config::Config;
use crate::failure::Failure;
use crate::gateways::Gateways;
use crate::pages;
use crate::sign_in::{self, Provider, Sessions};
use crate::web::cookie::Cookie;
use crate::web::limiter::Limiter;
use crate::web::response::{self, Outcome, Response};
use crate::web::visit::{Verb, Visit};

/// All that requests share.
pub(crate) struct Portal {
    pub(crate) config: Config,
    pub(crate) zone: TimeZone,
    pub(crate) proxies: Proxies,
    pub(crate) gateways: Arc<Gateways>,
    pub(crate) provider: Option<Provider>,
    pub(crate) sessions: Sessions,
    pub(crate) sign_ins: Limiter,
    pub(crate) forms: Limiter,
}

impl Portal {
    /// Reads the files that the configuration names. This sends no request.
    pub(crate) fn new(config: Config) -> anyhow::Result<Self> {
        let zone = config.time_zone.as_deref().map(TimeZone::get).transpose();
        let zone = zone.context("time_zone needs a name such as \"Europe/Paris\", and the package tzdata")?;
        Ok(Self {
            zone: zone.or_else(|| TimeZone::try_system().ok()).unwrap_or(TimeZone::UTC),
            proxies: Proxies { networks: config.trusted_proxies.clone(), header: config.proxy_header },
            gateways: Arc::new(Gateways::new(&config)?),
            provider: config
                .provider
                .clone()
                .map(|provider| Provider::new(provider, &config.url))
                .transpose()?,
            sessions: Sessions::default(),
            sign_ins: Limiter::new(config.sign_ins_per_minute),
            forms: Limiter::new(config.forms_per_minute),
            config,
        })
    }

    pub(crate) async fn answer(&self, request: hyper::Request<Incoming>) -> Response {
        let (head, body) = request.into_parts();
        let mut visit = Visit::new(self, head);
        let outcome = match visit.admit(body).await {
            Ok(verb) => route(&visit, verb).await,
            Err(failure) => Err(failure),
        };
        if let Err(Failure::Refused(PortalProblem::TicketEnded, _)) = outcome {
            visit.forget_session();
            visit.session = None;
        }
        let mut response = outcome.unwrap_or_else(|failure| pages::entrance::failed(&visit, &failure));
        if visit.fields.has("lang") {
            Cookie::Language.set(&mut response, &self.config.url, visit.language.code());
        }
        response::protect(&mut response, &self.config.url);
        // Queries have codes and secrets, so the log has only the path.
        debug!(client = %visit.client, path = visit.path(), status = response.status().as_u16(), "request");
        response
    }
}

async fn route(visit: &Visit<'_>, verb: Verb) -> Outcome {
    match (verb, visit.path()) {
        (Verb::Get, "/style.css") => Ok(response::asset("text/css", include_str!("view/style.css"))),
        (Verb::Get, "/icon.svg") => Ok(response::asset("image/svg+xml", include_str!("view/icon.svg"))),
        (Verb::Get, "/-/health") => Ok(response::text("text/plain", "ok\n".to_owned())),
        (Verb::Get, "/") => Ok(pages::entrance::home(visit)),
        (Verb::Get, "/invitation") => sign_in::invitation(visit),
        (Verb::Get, "/sign-in") => sign_in::begin(visit).await,
        (Verb::Get, "/callback") => sign_in::finish(visit).await,
        (Verb::Get, "/development") => sign_in::as_developer(visit).await,
        (Verb::Post, "/sign-out") => sign_in::sign_out(visit).await,
        _ => pages::route(visit, verb).await,
    }
}
