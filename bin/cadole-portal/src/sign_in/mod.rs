//! The beginning and the end of a session.

pub(crate) mod entrance;

use hyper::header::REFRESH;
use proto::text::with_causes;
use proto::wire::portal_reply::Answer;
use proto::wire::portal_request::Call;
use proto::wire::{PortalEmpty, PortalProblem, PortalRequest, PortalSignIn};
use tracing::{info, warn};

use crate::failure::Failure;
use crate::gateways::unexpected;
use crate::identity::{Account, Provider, Session, provider};
use crate::visit::Visit;
use crate::web::cookie::Cookie;
use crate::web::fields::link;
use crate::web::limiter::subscriber;
use crate::web::response::{Outcome, add_header, redirect};
use crate::web::secret;

const INVITATION_BYTES_MAX: usize = 512;
/// The sign-ins that one browser can have under way, in several tabs. Their cookie has `ATTEMPT.INVITATION` for each.
const ATTEMPTS_MAX: usize = 4;
const ATTEMPT_SEPARATOR: &str = "~";

/// Offers to accept an invitation. Opening the link does not use it up, since mail scanners open links.
pub(crate) fn invitation(visit: &Visit<'_>) -> Outcome {
    let code = invitation_code(visit.fields.get("code"))?;
    // Another tab may show an invitation with the present token.
    let token = Some(visit.cookie(Cookie::Invitation)).filter(|token| secret::is_random(token));
    let token = token.map_or_else(secret::random, ToOwned::to_owned);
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
    let [second_factor, asks_again] = ["second_factor", "other_account"].map(|name| visit.fields.has(name));
    let url = provider(visit)?.authorization_url(&attempt, second_factor, asks_again).await;
    let mut response = redirect(&url.map_err(|error| unavailable(&error))?);
    let newest = format!("{attempt}.{invitation}");
    let all = Vec::from_iter([newest.as_str()].into_iter().chain(attempts(visit)).take(ATTEMPTS_MAX));
    Cookie::SignIn.set(&mut response, &visit.portal.config.url, &all.join(ATTEMPT_SEPARATOR));
    Ok(response)
}

/// Receives the browser from the provider.
pub(crate) async fn finish(visit: &Visit<'_>) -> Outcome {
    limit(visit)?;
    let mut all = attempts(visit).filter_map(|entry| entry.split_once('.'));
    let found =
        all.find(|(attempt, _)| secret::matches(&provider::state(attempt), visit.fields.get("state")));
    if found.is_none() && visit.session.is_some() {
        // The Back button has led here.
        return Ok(redirect("/"));
    }
    let (attempt, invitation) = found.unwrap_or_default();
    let (account, id_token) = match provider(visit)?.redeem(attempt, &visit.fields).await {
        Ok(redeemed) => redeemed,
        Err(error) => {
            warn!(client = %visit.client, error = with_causes(error.as_ref()), "a sign-in failed");
            return Ok(entrance::refused(visit, &PortalProblem::BadToken.into(), invitation, None));
        }
    };
    let other_account = account.sign_out_url.clone().unwrap_or_else(|| "/sign-in?other_account=1".to_owned());
    let proof = PortalSignIn { id_token, invitation: invitation.to_owned(), ..Default::default() };
    let mut response = match open_session(visit, account, proof).await {
        Ok(response) => response,
        Err(failure) => return Ok(entrance::refused(visit, &failure, invitation, Some(&other_account))),
    };
    let others = Vec::from_iter(attempts(visit).filter(|entry| !entry.starts_with(attempt)));
    Cookie::SignIn.set(&mut response, &visit.portal.config.url, &others.join(ATTEMPT_SEPARATOR));
    Ok(response)
}

/// The entries of the cookie that the portal can have written.
fn attempts<'a>(visit: &'a Visit<'_>) -> impl Iterator<Item = &'a str> {
    let is_own = |(attempt, code): (&str, &str)| {
        secret::is_random(attempt) && (code.is_empty() || invitation_code(code).is_ok())
    };
    visit
        .cookie(Cookie::SignIn)
        .split(ATTEMPT_SEPARATOR)
        .filter(move |entry| entry.split_once('.').is_some_and(is_own))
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

/// Ends the session at the portal, at the gateways, and then at the provider. The provider's session may outlast the portal's.
pub(crate) async fn sign_out(visit: &Visit<'_>) -> Outcome {
    visit.forget_session();
    if let Some(session) = &visit.session {
        let ticket = session.grant.ticket.clone();
        let call = Some(Call::SignOut(PortalEmpty {}));
        if let Err(failure) =
            visit.portal.gateways.call(PortalRequest { ticket, call, ..Default::default() }).await
        {
            // Only the portal had the ticket, so the person is signed out all the same.
            info!(?failure, "no gateway has recorded a sign-out");
        }
    }
    let next = match (visit.portal.sessions.last(visit.cookie(Cookie::Session)), &visit.portal.provider) {
        (Some(session), _) => session.account.sign_out_url.clone(),
        (None, Some(provider)) => {
            limit(visit)?;
            provider.anonymous_sign_out_url().await.map_err(|error| unavailable(&error))?
        }
        (None, None) => None,
    };
    let next = next.as_deref().unwrap_or("/");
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
    let earlier = portal.sessions.last(visit.cookie(Cookie::Session));
    let id = portal.sessions.add(Session::new(account, grant, earlier.as_deref()))?;
    let mut response = redirect("/");
    Cookie::Session.set(&mut response, &portal.config.url, &id);
    Ok(response)
}

fn unavailable(error: &anyhow::Error) -> Failure {
    warn!(error = with_causes(error.as_ref()), "cannot reach the provider");
    Failure::ProviderUnavailable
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
