//! The path of a request through the portal.

use hyper::body::Incoming;
use proto::wire::PortalProblem;
use tracing::debug;

use crate::failure::Failure;
use crate::guide::GUIDE_URL;
use crate::portal::Portal;
use crate::visit::{Verb, Visit};
use crate::web::cookie::Cookie;
use crate::web::response::{self, Outcome, Response};
use crate::{pages, sign_in, view};

pub(crate) async fn answer(portal: &Portal, request: hyper::Request<Incoming>) -> Response {
    let (head, body) = request.into_parts();
    let mut visit = Visit::new(portal, head);
    let outcome = match visit.admit(body).await {
        Ok(verb) => route(&visit, verb).await,
        Err(failure) => Err(failure),
    };
    if let Err(Failure::Refused(PortalProblem::TicketEnded, _)) = outcome {
        visit.forget_session();
        visit.session = None;
    }
    let mut response = outcome.unwrap_or_else(|failure| sign_in::entrance::failed(&visit, &failure));
    if visit.fields.has("lang") {
        Cookie::Language.set(&mut response, &portal.config.url, visit.language.code());
    }
    response::protect(&mut response, &portal.config.url);
    // Queries have codes and secrets, so the log has only the path.
    debug!(client = %visit.client, path = visit.path(), status = response.status().as_u16(), "request");
    response
}

async fn route(visit: &Visit<'_>, verb: Verb) -> Outcome {
    match (verb, visit.path()) {
        (Verb::Get, "/style.css") => Ok(response::asset("text/css", include_str!("view/style.css"))),
        (Verb::Get, "/icon.svg") => Ok(response::asset("image/svg+xml", include_str!("view/icon.svg"))),
        (Verb::Get, "/-/health") => Ok(response::text("text/plain", "ok\n".to_owned())),
        (Verb::Get, "/") => Ok(sign_in::entrance::home(visit)),
        (Verb::Get, "/guide") => Ok(response::redirect(GUIDE_URL)),
        (Verb::Get, path) if path.starts_with(GUIDE_URL) => view::guide::show(visit),
        (Verb::Get, "/invitation") => sign_in::invitation(visit),
        (Verb::Get, "/sign-in") => sign_in::begin(visit).await,
        (Verb::Get, "/callback") => sign_in::finish(visit).await,
        (Verb::Get, "/development") => sign_in::as_developer(visit).await,
        (Verb::Post, "/sign-out") => sign_in::sign_out(visit).await,
        _ => pages::route(visit, verb).await,
    }
}
