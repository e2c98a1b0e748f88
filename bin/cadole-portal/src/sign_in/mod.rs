//! The beginning and the end of a session.

mod provider;
mod sessions;

use hyper::header::REFRESH;
use proto::text::with_causes;
use proto::wire::portal_reply::Answer;
use proto::wire::portal_request::Call;
use proto::wire::{PortalEmpty, PortalProblem, PortalRequest, PortalSignIn};
use tracing::{info, warn};

use self::provider::Account;
pub(crate) use self::provider::Provider;
pub(crate) use self::sessions::{Session, Sessions};
use crate::failure::Failure;
use crate::gateways::unexpected;
use crate::pages::entrance;
use crate::web::cookie::Cookie;
use crate::web::fields::link;
use crate::web::limiter::subscriber;
use crate::web::response::{Outcome, add_header, redirect};
use crate::web::secret;
use crate::web::visit::Visit;

const INVITATION_BYTES_MAX: usize = 512;

/// Offers to accept an invitation. Opening the link does not use it up, since mail scanners open links.
pub(crate) fn invitation(visit: &Visit<'_>) -> Outcome {
    let (code, token) = (invitation_code(visit.fields.get("code"))?, secret::random());
    let mut response =
        entrance::invitation(visit, &link("/sign-in", [("invitation", code), ("csrf", &token)]));
    Cookie::Invitation.set(&mut response, &visit.portal.config.url, &token);
    Ok(response)
}

/// Sends the browser to the provider. A link leads here, since the policy of the pages forbids forms that redirect to other hosts.
pub(crate) async fn begin(visit: &Visit<'_>) -> Outcome {
    limit(visit)?;
    let invitation = match visit.fields.get("invitation") {
        "" => "",
        code if secret::matches(visit.cookie(Cookie::Invitation), visit.fields.get("csrf")) => {
            invitation_code(code)?
        }
        _ => return Err(Failure::ForeignForm),
    };
    let attempt = secret::random();
    let url = provider(visit)?.authorization_url(&attempt, visit.fields.has("second_factor")).await;
    let mut response = redirect(&url.map_err(|error| {
        warn!(error = with_causes(error.as_ref()), "cannot begin a sign-in");
        Failure::ProviderUnavailable
    })?);
    Cookie::SignIn.set(&mut response, &visit.portal.config.url, &format!("{attempt}.{invitation}"));
    Ok(response)
}

/// Receives the browser from the provider.
pub(crate) async fn finish(visit: &Visit<'_>) -> Outcome {
    limit(visit)?;
    let (attempt, invitation) = visit.cookie(Cookie::SignIn).split_once('.').unwrap_or_default();
    let (account, id_token) = provider(visit)?.redeem(attempt, &visit.fields).await.map_err(|error| {
        warn!(client = %visit.client, error = with_causes(error.as_ref()), "a sign-in failed");
        PortalProblem::BadToken
    })?;
    open_session(
        visit,
        account,
        PortalSignIn { id_token, invitation: invitation.to_owned(), ..Default::default() },
    )
    .await
}

/// Signs in with the link that `cadoled dev` prints.
pub(crate) async fn as_developer(visit: &Visit<'_>) -> Outcome {
    if !visit.portal.config.development || !visit.is_local() || !visit.fields.has("secret") {
        return Err(PortalProblem::NotFound.into());
    }
    limit(visit)?;
    let proof =
        PortalSignIn { development_secret: visit.fields.get("secret").to_owned(), ..Default::default() };
    open_session(visit, Account::default(), proof).await
}

/// Ends the session at the portal, at the gateways, and then at the provider.
pub(crate) async fn sign_out(visit: &Visit<'_>) -> Outcome {
    let session = visit.signed_in()?;
    visit.forget_session();
    let (ticket, call) = (session.grant.ticket.clone(), Some(Call::SignOut(PortalEmpty {})));
    if let Err(failure) =
        visit.portal.gateways.call(PortalRequest { ticket, call, ..Default::default() }).await
    {
        // Only the portal had the ticket, so the person is signed out all the same.
        info!(?failure, "no gateway has recorded a sign-out");
    }
    let next = session.account.sign_out_url.as_deref().unwrap_or("/");
    let mut response = entrance::signed_out(visit, next);
    add_header(&mut response, REFRESH, &format!("0; url={next}"));
    Cookie::Session.set(&mut response, &visit.portal.config.url, "");
    Ok(response)
}

async fn open_session(visit: &Visit<'_>, account: Account, proof: PortalSignIn) -> Outcome {
    let (portal, client) = (visit.portal, visit.client);
    let answer =
        portal.gateways.call(PortalRequest { call: Some(Call::SignIn(proof)), ..Default::default() }).await;
    let answer = answer.map_err(|failure| {
        warn!(%client, subject = account.subject, ?failure, "a gateway refused a sign-in");
        match failure {
            Failure::Refused(PortalProblem::NotAMember, _) => Failure::UnknownAccount(account.email.clone()),
            other => other,
        }
    });
    let Answer::SignedIn(grant) = answer? else { return Err(unexpected()) };
    info!(%client, subject = account.subject, second_factor = grant.has_second_factor, "signed in");
    visit.forget_session();
    let id = portal.sessions.add(Session::new(account, grant))?;
    let mut response = redirect("/");
    Cookie::SignIn.set(&mut response, &portal.config.url, "");
    Cookie::Session.set(&mut response, &portal.config.url, &id);
    Ok(response)
}

/// Each step of a sign-in has its own count.
fn limit(visit: &Visit<'_>) -> Result<(), PortalProblem> {
    visit.portal.sign_ins.admit((subscriber(visit.client), visit.path()))
}

fn provider<'a>(visit: &Visit<'a>) -> Result<&'a Provider, PortalProblem> {
    visit.portal.provider.as_ref().ok_or(PortalProblem::NotFound)
}

/// Accepts only text that is safe in a cookie.
fn invitation_code(text: &str) -> Result<&str, PortalProblem> {
    let is_safe = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    if is_safe && (1..=INVITATION_BYTES_MAX).contains(&text.len()) {
        Ok(text)
    } else {
        Err(PortalProblem::BadInvitation)
    }
}
