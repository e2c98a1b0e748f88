//! The HTTP endpoint that `cadole-portal` calls. `proto/schema/portal.proto` defines its messages, and [`s3::portal`] has its rules.
//!
//! It has a port of its own, so a firewall can keep S3 clients away from it, and their load does not delay a freeze.

mod id_token;
mod provider;

use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use daemon::config::machine;
use http::header::{ALLOW, CACHE_CONTROL, CONTENT_TYPE};
use http::{HeaderValue, Method, Request, Response, StatusCode};
use hyper::body::Incoming;
use hyper::service::service_fn;
use os::Host;
use os::http::{Limits, Server};
use proto::portal::{MEDIA_TYPE, PATH, REQUEST_BYTES_MAX};
use proto::prost::Message;
use proto::wire::portal_reply::Answer;
use proto::wire::portal_request::Call;
use proto::wire::{PortalProblem, PortalRefusal, PortalReply, PortalRequest, PortalSignIn, PortalSignedIn};
use s3::Gateway;
use s3::portal::Portal;
use s3s::Body;
use tokio::time::timeout;
use tracing::{debug, info, warn};

use crate::config::Config;
use provider::Provider;

/// This also bounds the calls under way.
const CONNECTIONS_MAX: usize = 512;
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
const CALL_TIMEOUT: Duration = Duration::from_secs(25);

/// The endpoint, before it serves.
pub(crate) struct Endpoint {
    server: Server,
    service: Arc<Service>,
}

struct Service {
    portal: Portal<Host>,
    provider: Option<Provider>,
    is_development: bool,
}

/// Checks the address and the files of the section `[portal]` on this machine.
pub(crate) fn check_on_machine(config: &Config) -> anyhow::Result<()> {
    let Some(own) = &config.portal else { return Ok(()) };
    machine::check_sockets(("portal.listen", &own.listen), &config.monitor)?;
    ensure!(
        config.https.is_some() || machine::is_loopback(&own.listen),
        "portal.listen is {}, which other machines can reach: add [https], or listen on 127.0.0.1",
        own.listen
    );
    Provider::new(own).map(drop)
}

impl Endpoint {
    /// `None` without the section `[portal]`.
    pub(crate) async fn bind(config: &Config, gateway: &Gateway<Host>) -> anyhow::Result<Option<Self>> {
        let Some(own) = &config.portal else { return Ok(None) };
        let service = Service {
            portal: Portal::new(gateway.clone()),
            provider: Provider::new(own)?,
            is_development: own.development,
        };
        let files = config.https.clone().map(|https| (https.certificate, https.key));
        let server = Server::bind(&own.listen, files)
            .await
            .with_context(|| format!("portal.listen: cannot listen on {}", own.listen))?
            .with_limits(Limits {
                connections_max: CONNECTIONS_MAX,
                window_bytes: 64 << 10,
                ..Limits::default()
            });
        info!(listen = %server.address(), development = own.development, "the portal's API is open");
        Ok(Some(Self { server, service: Arc::new(service) }))
    }

    /// Answers calls until `stop` ends.
    pub(crate) async fn serve(self, stop: impl Future<Output = ()>) {
        let Self { server, service } = self;
        let respond = service_fn(move |request| {
            let service = service.clone();
            async move { Ok::<_, Infallible>(service.respond(request).await) }
        });
        server.serve(respond, stop, CALL_TIMEOUT).await;
    }
}

impl Service {
    async fn respond(&self, request: Request<Incoming>) -> Response<Body> {
        let peer = request.extensions().get().map_or(IpAddr::from([0; 4]), SocketAddr::ip);
        let is_forwarded =
            ["forwarded", "x-forwarded-for"].into_iter().any(|name| request.headers().contains_key(name));
        let request = match parse(request).await {
            Ok(request) => request,
            Err(status) => {
                let text = format!(
                    "send POST {PATH} with a PortalRequest of at most {REQUEST_BYTES_MAX} bytes, as {MEDIA_TYPE}\n"
                );
                return response(status, "text/plain", text.into_bytes());
            }
        };
        let call = request.call.as_ref().map_or("none", Call::name);
        let answer = async {
            let Some(Call::SignIn(sign_in)) = &request.call else { return self.portal.call(request).await };
            self.portal.admit_sign_in(peer)?;
            self.sign_in(sign_in, peer.is_loopback() && !is_forwarded).await.map(Answer::SignedIn)
        };
        let late =
            |_| Err(PortalProblem::Unavailable.because("the cluster is not responding: try again later"));
        let result = timeout(CALL_TIMEOUT, Box::pin(answer)).await.unwrap_or_else(late);
        match result.as_ref().map_err(|it| (it.problem(), it.message.chars().take(500).collect::<String>())) {
            Ok(_) => debug!(call, %peer, "portal call answered"),
            Err((PortalProblem::Unavailable, reason)) => warn!(call, %peer, ?reason, "portal call failed"),
            Err((
                PortalProblem::BadToken | PortalProblem::BadInvitation | PortalProblem::NotAMember,
                reason,
            )) => {
                info!(call, %peer, ?reason, "portal call refused");
            }
            Err((_, reason)) => debug!(call, %peer, ?reason, "portal call refused"),
        }
        response(StatusCode::OK, MEDIA_TYPE, PortalReply::from(result).encode_to_vec())
    }

    async fn sign_in(&self, sign_in: &PortalSignIn, is_local: bool) -> Result<PortalSignedIn, PortalRefusal> {
        let PortalSignIn { id_token, invitation, development_secret } = sign_in;
        if development_secret.is_empty() {
            let missing =
                || PortalProblem::Unavailable.because("the gateway has no provider: set portal.issuer");
            let token = self.provider.as_ref().ok_or_else(missing)?.verify(id_token).await?;
            return self.portal.sign_in(token, invitation).await;
        }
        if !self.is_development || !is_local {
            return Err(PortalProblem::BadToken
                .because("only a development cluster on loopback signs in without a provider"));
        }
        if !id_token.is_empty() || !invitation.is_empty() {
            return Err(PortalProblem::Invalid
                .because("a sign-in without a provider takes no token and no invitation"));
        }
        self.portal.sign_in_developer(development_secret).await
    }
}

/// A page of another site cannot make a browser send this media type.
async fn parse(request: Request<Incoming>) -> Result<PortalRequest, StatusCode> {
    if request.uri().path() != PATH {
        return Err(StatusCode::NOT_FOUND);
    }
    if request.method() != Method::POST {
        return Err(StatusCode::METHOD_NOT_ALLOWED);
    }
    if request.headers().get(CONTENT_TYPE).is_none_or(|kind| kind != MEDIA_TYPE) {
        return Err(StatusCode::UNSUPPORTED_MEDIA_TYPE);
    }
    let mut body = Body::from(request.into_body());
    let read = timeout(BODY_TIMEOUT, body.store_all_limited(REQUEST_BYTES_MAX)).await;
    let bytes = read.map_err(|_| StatusCode::REQUEST_TIMEOUT)?.map_err(|_| StatusCode::PAYLOAD_TOO_LARGE)?;
    PortalRequest::decode(bytes).map_err(|_| StatusCode::BAD_REQUEST)
}

fn response(status: StatusCode, media_type: &'static str, body: Vec<u8>) -> Response<Body> {
    let mut response = Response::new(Body::from(body));
    *response.status_mut() = status;
    for (name, value) in [(CONTENT_TYPE, media_type), (CACHE_CONTROL, "no-store"), (ALLOW, "POST")] {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}
