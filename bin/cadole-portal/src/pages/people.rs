//! The members of a tenant, and its open invitations.

use maud::{Markup, html};
use proto::wire::portal_reply::Answer;
use proto::wire::portal_request::Call;
use proto::wire::{PortalEmpty, PortalInvite, PortalPeople, PortalProblem, PortalRole};

use super::{Page, history};
use crate::failure::Failure;
use crate::gateways::unexpected;
use crate::language::{Language, tr};
use crate::view::elements::{Tone, action, badge, copyable, facts, name, notice, table};
use crate::web::fields::link;
use crate::web::response::{Outcome, redirect};

const NAME_CHARACTERS_MAX: usize = 100;

/// A member, or a person who is invited.
struct Person {
    id: String,
    name: String,
    role: PortalRole,
    invited_by: String,
    presence: Markup,
    /// The account that has accepted the invitation: its address if the ID token had one, or else its subject.
    account: String,
    is_member: bool,
}

pub(super) async fn list(page: &Page<'_>) -> Outcome {
    let (l, people) = (page.language, read(page).await?);
    let columns = l.pick(
        ["Name", "Role", "Last sign-in", "Invited by", "Actions"],
        ["Nom", "Rôle", "Dernière connexion", "Invitation de", "Actions"],
    );
    Ok(page.section(&html! {
        div.row {
            p { (l.pick(
                "These people can open this portal, and freeze the storage.",
                "Ces personnes peuvent ouvrir ce portail et geler le stockage.",
            )) }
            @if page.administers() { a.button href=(page.url("people/invite")) { (l.pick("Invite a person", "Inviter une personne")) } }
        }
        (table(l.pick("People", "Personnes"), columns, people.into_iter().map(|person| row(page, person))))
    }))
}

pub(super) fn invitation_form(page: &Page<'_>) -> Outcome {
    page.require_administrator()?;
    let l = page.language;
    let hint = l.pick(
        "The history shows the person’s actions under this name.",
        "L’historique affichera les actions de cette personne sous ce nom.",
    );
    let member = l.pick(
        "Sees usage, alarms and history, and can freeze the storage.",
        "Consulte l’utilisation, les alertes et l’historique, et peut geler le stockage.",
    );
    let administrator = l.pick(
        "Also manages buckets, people and restores, and creates keys that open all files. Needs a second factor.",
        "Gère aussi les compartiments, les personnes et les restaurations, et crée des clés qui ouvrent tous les fichiers. La double authentification est exigée.",
    );
    let restorer = l.pick(
        "Also finds lost files by their names, and restores them. Cannot open or publish them, or create keys. Needs no second factor.",
        "Retrouve aussi les fichiers perdus par leur nom, et les restaure. Ne peut ni les ouvrir, ni les publier, ni créer de clé. Sans double authentification.",
    );
    let mut roles = vec![("member", role(l, PortalRole::Member), member)];
    if page.has_authors() {
        roles.push(("restorer", role(l, PortalRole::Restorer), restorer));
    }
    roles.push(("administrator", role(l, PortalRole::Administrator), administrator));
    let fields = html! {
        (page.field("name", l.pick("Full name (required)", "Prénom et nom (obligatoire)")).hint(hint).input("text", ""))
        (page.field("role", l.pick("Role", "Rôle")).choices(&roles))
    };
    let button = html! { button { (l.pick("Create the invitation", "Créer l’invitation")) } };
    Ok(page.form(l.pick("Invite a person", "Inviter une personne"), "people/invite", &fields, &button))
}

pub(super) async fn invite(page: &Page<'_>) -> Outcome {
    let (l, person) = (page.language, page.entry("name"));
    if !(1..=NAME_CHARACTERS_MAX).contains(&person.chars().count()) || person.contains(char::is_control) {
        return Err(page.mistake(
            "name",
            "Enter a name of at most 100 characters.",
            "Saisissez un nom de 100 caractères au plus.",
        ));
    }
    if proto::portal::check_new_name(person).is_err() {
        return Err(page.mistake("name", "Enter the person’s own name.", "Saisissez le nom de la personne."));
    }
    let role = match page.entry("role") {
        "member" => PortalRole::Member,
        "restorer" if page.has_authors() => PortalRole::Restorer,
        "administrator" => PortalRole::Administrator,
        _ => return Err(page.unknown_choice("role")),
    };
    let answer =
        page.change(Call::Invite(PortalInvite { name: person.to_owned(), role: role.into() })).await?;
    let Answer::Invited(invited) = answer else { return Err(unexpected()) };
    let url = link(&format!("{}/invitation", page.visit.portal.config.url), [("code", &*invited.code)]);
    let end = page.time(invited.expires_ms);
    let content = html! {
        (notice(Tone::Warning, l.pick("Give this link to that person only", "Transmettez ce lien à cette seule personne"), tr!(l,
            "The portal sends no e-mail, and shows the link only now. The first person who uses it before {end} gets the access.",
            "Le portail n’envoie pas de courriel et n’affichera plus ce lien. La première personne qui l’utilise avant le {end} obtient l’accès.",
        )))
        div.card { (summary(l, person, role)) (copyable("link", l.pick("Link of the invitation", "Lien d’invitation"), &url)) }
        a.button href=(page.url("people")) { (l.pick("I have copied the link", "J’ai copié le lien")) }
    };
    Ok(page.respond(l.pick("The invitation is ready", "L’invitation est prête"), &content))
}

pub(super) async fn removal_form(page: &Page<'_>) -> Outcome {
    page.require_administrator()?;
    let l = page.language;
    let people = read(page).await?;
    let person = people.iter().find(|person| person.id == page.entry("id")).ok_or(PortalProblem::NotFound)?;
    let cancelled =
        people.iter().filter(|other| person.is_member && !other.is_member && other.invited_by == person.name);
    let fields = html! {
        (page.hidden("id"))
        (summary(l, &person.name, person.role))
        p { (l.pick(
            "The person loses access to the portal at once. Access keys keep working: replace those that the person knows.",
            "Cette personne perd aussitôt l’accès au portail. Les clés d’accès restent valables : remplacez celles qu’elle connaît.",
        )) }
        @for other in cancelled {
            (notice(Tone::Warning, l.pick("An invitation by this person ends, too", "Une invitation de cette personne sera aussi annulée"), html! {
                (name(&other.name)) (l.pick(" will need a new one.", " devra en recevoir une nouvelle."))
            }))
        }
    };
    let button = html! { button.danger { (l.pick("Remove the access", "Retirer l’accès")) } };
    Ok(page.form(
        l.pick("Remove this person?", "Retirer cette personne ?"),
        "people/remove",
        &fields,
        &button,
    ))
}

pub(super) async fn remove(page: &Page<'_>) -> Outcome {
    page.change(Call::RemovePerson(page.entry("id").to_owned())).await?;
    if page.entry("id") == page.member.id {
        page.visit.forget_session();
        return Ok(redirect("/"));
    }
    Ok(page.done("The access is removed.", "L’accès est retiré."))
}

pub(super) fn role(l: Language, role: PortalRole) -> &'static str {
    match role {
        PortalRole::Administrator => l.pick("Administrator", "Administrateur"),
        PortalRole::Restorer => l.pick("Restorer", "Chargé de récupération"),
        PortalRole::Member | PortalRole::Unspecified => l.pick("Member", "Membre"),
    }
}

async fn read(page: &Page<'_>) -> Result<Vec<Person>, Failure> {
    let l = page.language;
    let Answer::People(PortalPeople { members, invitations }) =
        page.read(Call::People(PortalEmpty {})).await?
    else {
        return Err(unexpected());
    };
    let members = members.into_iter().map(|member| Person {
        role: member.role(),
        presence: html! { @if member.signed_in_ms == 0 { (l.pick("Never", "Jamais")) } @else { (page.time(member.signed_in_ms)) } },
        id: member.id,
        name: member.name,
        invited_by: member.invited_by,
        account: if member.email.is_empty() { member.account.unwrap_or_default().subject } else { member.email },
        is_member: true,
    });
    let invited = invitations.into_iter().map(|invitation| Person {
        role: invitation.role(),
        presence: html! {
            (badge(Tone::Warning, l.pick("Invitation pending", "Invitation en attente")))
            small { (l.pick("Valid until ", "Valable jusqu’au ")) (page.date(invitation.expires_ms)) }
        },
        id: invitation.id,
        name: invitation.name,
        invited_by: invitation.invited_by,
        account: String::new(),
        is_member: false,
    });
    Ok(members.chain(invited).collect())
}

fn row(page: &Page<'_>, person: Person) -> [Markup; 5] {
    let l = page.language;
    let title = html! {
        (name(&person.name))
        @if person.id == page.member.id { " " (badge(Tone::Neutral, l.pick("You", "Vous"))) }
        @if person.is_member { small { (l.pick("Account: ", "Compte : ")) (name(&person.account)) } }
    };
    let actions = html! {
        @if page.administers() { (action(&page.url_with("people/remove", "id", &person.id), l.pick("Remove", "Retirer"), &person.name)) }
    };
    [
        title,
        html! { (role(l, person.role)) },
        person.presence,
        history::identity(l, &person.invited_by),
        actions,
    ]
}

fn summary(l: Language, person: &str, given: PortalRole) -> Markup {
    facts([(l.pick("Name", "Nom"), name(person)), (l.pick("Role", "Rôle"), html! { (role(l, given)) })])
}
