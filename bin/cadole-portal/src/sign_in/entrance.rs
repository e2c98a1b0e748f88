//! The pages that belong to no tenant.

use maud::{Markup, html};
use proto::wire::PortalProblem;

use crate::failure::Failure;
use crate::identity::Session;
use crate::view::elements::{detail, name};
use crate::view::layout::{Languages, Layout, sign_in_link};
use crate::visit::Visit;
use crate::web::fields::link;
use crate::web::response::{Response, redirect};

/// Offers the sign-in, or leads to the person's tenants.
pub(crate) fn home(visit: &Visit<'_>) -> Response {
    let l = visit.language;
    let Some(session) = visit.session.as_deref() else {
        let content = html! {
            p { (l.pick(
                "Follow your organisation’s backups, manage their access keys, and protect your data in an attack.",
                "Suivez les sauvegardes de votre collectivité, gérez leurs clés d’accès et protégez vos données en cas d’attaque.",
            )) }
            (sign_in(visit))
            small { (l.pick("First visit? Open the link of your invitation.", "Première visite ? Ouvrez le lien de votre invitation.")) }
        };
        return respond(visit, None, l.pick("Your storage portal", "Votre portail de stockage"), &content);
    };
    if let [only] = &session.grant.memberships[..] {
        return redirect(&format!("/tenants/{}/", only.tenant));
    }
    let content = html! {
        ul { @for member in &session.grant.memberships { li { a.action href={ "/tenants/" (member.tenant) "/" } { (name(&member.tenant)) } } } }
    };
    respond(visit, Some(session), l.pick("Choose an organisation", "Choisissez une collectivité"), &content)
}

pub(crate) fn invitation(visit: &Visit<'_>, accept: &str) -> Response {
    let l = visit.language;
    let content = html! {
        p { (l.pick(
            "Sign in with your own work account. The invitation gives that account access to your organisation’s storage, and works only once.",
            "Connectez-vous avec votre propre compte professionnel. L’invitation lui donne accès au stockage de votre collectivité et ne sert qu’une fois.",
        )) }
        @if visit.portal.provider.is_some() {
            a.button href=(accept) { (l.pick("Accept and sign in", "Accepter et se connecter")) }
        } @else {
            (sign_in(visit))
        }
    };
    respond(
        visit,
        visit.session.as_deref(),
        l.pick("You are invited", "Vous avez reçu une invitation"),
        &content,
    )
}

pub(crate) fn signed_out(visit: &Visit<'_>, next: &str) -> Response {
    let l = visit.language;
    let content = html! { a.button href=(next) { (l.pick("Continue", "Continuer")) } };
    respond(visit, None, l.pick("You have left the portal", "Vous avez quitté le portail"), &content)
}

pub(crate) fn failed(visit: &Visit<'_>, failure: &Failure) -> Response {
    let title = failure.explain(visit.language).0;
    let mut response = respond(visit, visit.session.as_deref(), title, &advice(visit, failure, "/"));
    *response.status_mut() = failure.status();
    response
}

/// A sign-in that has failed. `other_account` ends the provider's session, which would return the same account again.
pub(crate) fn refused(
    visit: &Visit<'_>,
    failure: &Failure,
    invitation: &str,
    other_account: Option<&str>,
) -> Response {
    let l = visit.language;
    let is_open =
        !invitation.is_empty() && !matches!(failure, Failure::Refused(PortalProblem::BadInvitation, _));
    let content = html! {
        (explanation(visit, failure))
        @if is_open {
            p { a.button href=(link("/invitation", [("code", invitation)])) { (l.pick("Back to the invitation", "Revenir à l’invitation")) } }
        } @else {
            (sign_in(visit))
        }
        @if let Some(address) = other_account {
            p { a.button.secondary href=(address) { (l.pick("Use another account", "Utiliser un autre compte")) } }
            @if is_open { small { (l.pick("Then open the link of your invitation again.", "Rouvrez ensuite le lien de votre invitation.")) } }
        }
    };
    let mut response = respond(visit, visit.session.as_deref(), failure.explain(l).0, &content);
    *response.status_mut() = failure.status();
    response
}

fn explanation(visit: &Visit<'_>, failure: &Failure) -> Markup {
    let l = visit.language;
    html! {
        p { (failure.explain(l).1) (detail(l, failure)) }
        @if let Failure::UnknownAccount(Some(email)) = failure { p { (l.pick("Account: ", "Compte : ")) (name(email)) } }
    }
}

/// Explains a failure, and offers the next step.
pub(crate) fn advice(visit: &Visit<'_>, failure: &Failure, back: &str) -> Markup {
    let l = visit.language;
    html! {
        (explanation(visit, failure))
        @match failure {
            Failure::Refused(PortalProblem::TicketEnded | PortalProblem::BadToken, _) => {
                (sign_in(visit))
                @if visit.portal.provider.is_some() {
                    form method="post" action="/sign-out" { button.secondary { (l.pick("Sign out", "Se déconnecter")) } }
                }
            },
            _ => a.button.secondary href=(back) { (l.pick("Back", "Retour")) },
        }
    }
}

fn sign_in(visit: &Visit<'_>) -> Markup {
    let l = visit.language;
    html! {
        @if let Some(provider) = &visit.portal.config.provider {
            p { a.button href=(sign_in_link(false)) { (l.pick("Sign in with ", "S’identifier avec ")) (provider.name) } }
            p { a.button.secondary href=(sign_in_link(true)) {
                (l.pick("Administrators: with a second factor", "Administrateurs : double authentification"))
            } }
        } @else {
            p.notice.neutral { (l.pick(
                "This development cluster has no identity provider. To sign in, open the link that it printed at its start.",
                "Ce cluster de développement n’a pas de fournisseur d’identité. Pour vous connecter, ouvrez le lien affiché à son démarrage.",
            )) }
        }
    }
}

fn respond(visit: &Visit<'_>, session: Option<&Session>, title: &str, content: &Markup) -> Response {
    let content = html! { div.card.entrance { h1 { (title) } (content) } };
    Layout { title, languages: Languages::Both, session, person: html! {}, navigation: html! {}, content }
        .respond(visit)
}
