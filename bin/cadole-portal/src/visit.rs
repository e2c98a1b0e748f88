//! One request of a browser.

use std::future::poll_fn;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use hyper::body::{Body, Incoming};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use proto::wire::PortalProblem;

use crate::failure::Failure;
use crate::identity::Session;
use crate::language::Language;
use crate::portal::Portal;
use crate::web::cookie::Cookie;
use crate::web::fields::Fields;
use crate::web::secret;

const FORM_BYTES_MAX: usize = 16 << 10;
const FORM_TIMEOUT: Duration = Duration::from_secs(10);

/// The method of an admitted request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verb {
    Get,
    /// A form from one of the session's own pages.
    Post,
}

/// A request, with its session and its language.
pub(crate) struct Visit<'a> {
    pub(crate) portal: &'a Portal,
    pub(crate) client: IpAddr,
    pub(crate) language: Language,
    pub(crate) session: Option<Arc<Session>>,
    /// The query, or the body of a form.
    pub(crate) fields: Fields,
    head: Parts,
}

impl<'a> Visit<'a> {
    pub(crate) fn new(portal: &'a Portal, head: Parts) -> Self {
        let cookie = |cookie: Cookie| cookie.get(&head.headers, &portal.config.url);
        let peer = head.extensions.get().map_or(Ipv4Addr::UNSPECIFIED.into(), SocketAddr::ip);
        let fields = Fields::parse(head.uri.query().unwrap_or_default().as_bytes());
        let chosen = [fields.get("lang"), cookie(Cookie::Language)].into_iter().find_map(Language::parse);
        Self {
            portal,
            client: portal.proxies.client(peer, &head.headers),
            language: chosen
                .unwrap_or_else(|| Language::preferred(header(&head, "accept-language").unwrap_or_default())),
            session: portal.sessions.get(cookie(Cookie::Session)),
            fields,
            head,
        }
    }

    /// Reads a form, and checks its session, its origin, its token and its rate. No handler gets a form in another way.
    pub(crate) async fn admit(&mut self, body: Incoming) -> Result<Verb, Failure> {
        match self.head.method {
            Method::GET | Method::HEAD => return Ok(Verb::Get),
            Method::POST => {}
            _ => return Err(Failure::Malformed(StatusCode::METHOD_NOT_ALLOWED)),
        }
        let form = tokio::time::timeout(FORM_TIMEOUT, read_form(body)).await;
        self.fields = form.unwrap_or(Err(StatusCode::REQUEST_TIMEOUT)).map_err(Failure::Malformed)?;
        let is_own = header(&self.head, "origin")
            .is_none_or(|origin| origin == self.portal.config.url.to_string())
            && header(&self.head, "sec-fetch-site").is_none_or(|site| site == "same-origin");
        if is_own && self.session.is_none() && self.path() == "/sign-out" {
            return Ok(Verb::Post);
        }
        let session = self.signed_in()?;
        if !is_own || !secret::matches(&session.csrf_token, self.fields.get("csrf")) {
            return Err(Failure::ForeignForm);
        }
        // These forms count apart, so a thief of the account cannot use up its owner's right to send them.
        let urgent = ["/freeze", "/sign-out"].into_iter().find(|end| self.path().ends_with(end));
        let caller = if urgent.is_some() { &session.grant.ticket } else { &session.account.subject };
        self.portal.forms.admit((caller, urgent))?;
        Ok(Verb::Post)
    }

    pub(crate) fn path(&self) -> &str {
        self.head.uri.path()
    }

    pub(crate) fn is_form(&self) -> bool {
        self.head.method == Method::POST
    }

    pub(crate) fn cookie(&self, cookie: Cookie) -> &str {
        cookie.get(&self.head.headers, &self.portal.config.url)
    }

    pub(crate) fn signed_in(&self) -> Result<&Session, PortalProblem> {
        self.session.as_deref().ok_or(PortalProblem::TicketEnded)
    }

    pub(crate) fn forget_session(&self) {
        self.portal.sessions.end(self.cookie(Cookie::Session));
    }

    /// Whether the request comes from this machine, for the portal's own address, and shows no sign of a proxy.
    pub(crate) fn is_local(&self) -> bool {
        let host = self.head.uri.authority().map(|host| host.as_str()).or(header(&self.head, "host"));
        let is_forwarded =
            ["forwarded", "x-forwarded-for"].iter().any(|name| self.head.headers.contains_key(*name));
        self.client.is_loopback() && host == Some(self.portal.config.url.authority()) && !is_forwarded
    }
}

/// A value that is not text counts as empty.
fn header<'a>(head: &'a Parts, name: &str) -> Option<&'a str> {
    head.headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

async fn read_form(mut body: Incoming) -> Result<Fields, StatusCode> {
    let mut bytes = Vec::new();
    while let Some(frame) = poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await {
        let data = frame.map_err(|_| StatusCode::BAD_REQUEST)?.into_data().unwrap_or_default();
        if bytes.len() + data.len() > FORM_BYTES_MAX {
            return Err(StatusCode::PAYLOAD_TOO_LARGE);
        }
        bytes.extend_from_slice(&data);
    }
    Ok(Fields::parse(&bytes))
}
