//! The client of the API that the gateways offer to the portal. `proto/schema/portal.proto` has its messages.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::Context;
use hyper::header::CONTENT_TYPE;
use proto::prost::Message;
use proto::text::with_causes;
use proto::wire::portal_reply::Answer;
use proto::wire::portal_request::Call;
use proto::wire::{PortalProblem, PortalReply, PortalRequest};
use tracing::warn;

use crate::config::Config;
use crate::failure::Failure;
use crate::outbound::Outbound;
use crate::web::origin::Origin;

/// The gateways. Calls go to one of them until it fails.
pub(crate) struct Gateways {
    origins: Vec<Origin>,
    current: AtomicUsize,
    http: Outbound,
}

impl Gateways {
    pub(crate) fn new(config: &Config) -> anyhow::Result<Self> {
        let origins = config.gateways.clone();
        let http = Outbound::new(config.gateway_ca.as_deref(), origins.iter().any(Origin::is_https));
        Ok(Self { origins, current: AtomicUsize::new(0), http: http.context("gateway_ca")? })
    }

    /// Makes a call. A change that a gateway may have received is not sent to another one, unless a repeat is harmless.
    pub(crate) async fn call(&self, request: PortalRequest) -> Result<Answer, Failure> {
        let is_repeatable = request.form_id == 0 || matches!(request.call, Some(Call::Freeze(_)));
        let origins = self.origins.iter().enumerate().cycle().skip(self.current.load(Ordering::Relaxed));
        for (index, gateway) in origins.take(self.origins.len()) {
            let error = match self.send(gateway, &request).await {
                Ok(Answer::Refusal(refusal)) if refusal.problem() == PortalProblem::Unavailable => {
                    io::Error::other(refusal.message)
                }
                Ok(Answer::Refusal(refusal)) => {
                    return Err(Failure::Refused(refusal.problem(), refusal.message));
                }
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            warn!(%gateway, error = with_causes(&error), "a call to a gateway failed");
            self.current.store((index + 1) % self.origins.len(), Ordering::Relaxed);
            if !is_repeatable && error.kind() != io::ErrorKind::NotConnected {
                break;
            }
        }
        Err(PortalProblem::Unavailable.into())
    }

    async fn send(&self, gateway: &Origin, request: &PortalRequest) -> io::Result<Answer> {
        let post = hyper::Request::post(format!("{gateway}/portal/v1"))
            .header(CONTENT_TYPE, "application/x-protobuf");
        let response = self.http.send(post.body(request.encode_to_vec()).map_err(io::Error::other)?).await?;
        if !response.status().is_success() {
            let status = response.status();
            return Err(io::Error::other(format!(
                "the status is {status}: check that this is `portal.listen`"
            )));
        }
        let reply = PortalReply::decode(response.body().as_slice()).map_err(io::Error::other)?;
        reply.answer.ok_or_else(|| io::Error::other("the answer is unknown: upgrade the portal"))
    }
}

/// The failure for an answer that does not belong to its call.
pub(crate) fn unexpected() -> Failure {
    warn!("a gateway gave the answer of another call");
    PortalProblem::Unavailable.into()
}
