//! The history of a tenant: the acts of people, and the hourly activity of programs.

use maud::{Markup, html};
use proto::wire::portal_reply::Answer;
use proto::wire::portal_request::Call;
use proto::wire::{Activity, Actor, PortalEvent, PortalListHistory, PortalProblem, Quantity};

use super::Page;
use super::authors::{Authors, member_name};
use crate::failure::explain;
use crate::gateways::unexpected;
use crate::language::Language;
use crate::view::elements::{Tone, badge, name, table};
use crate::web::response::Outcome;

pub(super) async fn show(page: &Page<'_>) -> Outcome {
    let l = page.language;
    let before = page.visit.fields.get_or("before", "0").parse().map_err(|_| PortalProblem::NotFound)?;
    let Answer::History(mut history) = page.read(Call::History(PortalListHistory { before })).await? else {
        return Err(unexpected());
    };
    // The events already show the changes of settings.
    history.activity.retain(|hour| [hour.put, hour.lost].iter().flatten().any(|files| files.versions > 0));
    let actors = history
        .activity
        .iter()
        .map(|hour| &hour.actor)
        .chain(history.events.iter().map(|event| &event.actor));
    let ids = Vec::from_iter(actors.flatten().map(Actor::author_id));
    let authors = Authors::read(page, ids).await?;
    Ok(page.section(&html! {
        div.row { p { (l.pick("Who did what in your storage, the newest first.", "Qui a fait quoi dans votre stockage, du plus récent au plus ancien.")) } }
        @if !history.activity.is_empty() { (activity(page, &history.activity, &authors)) }
        (events(page, &history.events, &authors))
        @if history.next != 0 {
            a href=(page.url_with("history", "before", &history.next.to_string())) { (l.pick("Older actions", "Actions plus anciennes")) }
        }
    }))
}

pub(super) fn events(page: &Page<'_>, events: &[PortalEvent], authors: &Authors) -> Markup {
    let columns = page.language.pick(["Action", "By", "Time"], ["Action", "Par", "Date"]);
    table("Actions", columns, events.iter().map(|event| row(page, event, authors)))
}

pub(super) fn actor(l: Language, actor: Option<&Actor>) -> Markup {
    let (identity, key) = actor.map(|actor| (&*actor.identity, &*actor.access_key)).unwrap_or_default();
    html! {
        @if !key.is_empty() { (l.pick("Key ", "Clé ")) code { (name(key)) } }
        @else if identity.is_empty() { (l.pick("The service", "Le service")) }
        @else { (self::identity(l, identity)) }
    }
}

/// Tenants know the operators as their support.
pub(super) fn identity(l: Language, identity: &str) -> Markup {
    match identity.strip_prefix("operator/") {
        Some(operator) => html! { (l.pick("Support", "Assistance")) " (" (name(operator)) ")" },
        None if identity == proto::wire::Actor::EXPIRY_RULES => {
            html! { (l.pick("Expiry rules", "Règles d’expiration")) }
        }
        None if identity == proto::wire::Actor::RESTORE => {
            html! { (l.pick("A restore", "Une restauration")) }
        }
        None => name(member_name(identity).as_deref().unwrap_or(identity)),
    }
}

fn activity(page: &Page<'_>, hours: &[Activity], authors: &Authors) -> Markup {
    let l = page.language;
    let title = l.pick("Activity of programs, by the hour", "Activité des logiciels, heure par heure");
    let columns = l.pick(
        ["From", "By", "Bucket", "Written", "Deleted or replaced"],
        ["À partir du", "Par", "Compartiment", "Écrits", "Supprimés ou remplacés"],
    );
    let quantity = |quantity: Option<Quantity>| {
        let Quantity { versions, bytes } = quantity.unwrap_or_default();
        html! { (l.count(versions, "file", "fichier")) @if versions > 0 { " (" (l.bytes(bytes)) ")" } }
    };
    let rows = hours.iter().map(|hour| {
        let lost = html! {
            (quantity(hour.lost))
            @if hour.first_loss_ms != 0 { small { (l.pick("from ", "à partir du ")) (page.time(hour.first_loss_ms)) } }
        };
        let bucket = html! { @if !hour.bucket.is_empty() { (name(&hour.bucket)) } };
        [html! { (page.time(hour.first_ms)) }, authors.show_actor(page, hour.actor.as_ref()), bucket, quantity(hour.put), lost]
    });
    html! { details.card { summary { (title) } (table(title, columns, rows)) } }
}

fn row(page: &Page<'_>, event: &PortalEvent, authors: &Authors) -> [Markup; 3] {
    let l = page.language;
    let action = html! {
        (act(l, &event.act))
        @if event.problem.is_some() { " " (badge(Tone::Bad, l.pick("Refused", "Refus"))) small { (explain(event.problem(), l).0) } }
        @if !event.target.is_empty() { small { (name(&event.target)) } }
        @if !event.detail.is_empty() {
            details.detail { summary { (l.pick("Detail", "Détail technique")) } small lang="en" { (name(&event.detail)) } }
        }
    };
    let by = if event.person.is_empty() {
        authors.show_actor(page, event.actor.as_ref())
    } else {
        name(&event.person)
    };
    [action, by, html! { (page.time(event.time_ms)) }]
}

/// The acts of later versions keep their names.
fn act(l: Language, act: &str) -> &str {
    match act {
        "sign-in" => l.pick("Sign-in", "Connexion"),
        "sign-out" => l.pick("Sign-out", "Déconnexion"),
        "invite" => "Invitation",
        "join" => l.pick("Acceptance of an invitation", "Acceptation d’une invitation"),
        "remove-person" => l.pick("Removal of a person", "Retrait d’une personne"),
        "revoke" => l.pick("Revocation of recent access", "Révocation des accès récents"),
        "freeze" => l.pick("Freeze", "Gel du stockage"),
        "thaw" => l.pick("End of the freeze", "Levée du gel"),
        "restore" => l.pick("Restore", "Restauration"),
        "undelete" => l.pick("Restore of files", "Restauration de fichiers"),
        "copy-version" => l.pick("Restore of a copy", "Restauration d’une copie"),
        "undo" => l.pick("Undoing of changes", "Annulation de modifications"),
        "set-routine" => {
            l.pick("Change of a bucket’s routine", "Modification des habitudes d’un compartiment")
        }
        "create-bucket" => l.pick("Creation of a bucket", "Création d’un compartiment"),
        "enable-versioning" => l.pick("Start of versioning", "Activation du versionnage"),
        "set-bucket" => l.pick("Change of a bucket", "Modification d’un compartiment"),
        "set-bucket-lock" => l.pick("Change of a lock", "Modification d’un verrouillage"),
        "delete-bucket" => l.pick("Deletion of a bucket", "Suppression d’un compartiment"),
        "create-key" | "add-access-key" => l.pick("Creation of a key", "Création d’une clé"),
        "replace-key" => l.pick("Replacement of a key", "Remplacement d’une clé"),
        "bind-key" => l.pick(
            "Replacement of a key by a bound one",
            "Remplacement d’une clé par une clé limitée à des réseaux",
        ),
        "set-access-key" => l.pick("Change of a key", "Modification d’une clé"),
        "remove-key" | "delete-access-key" => l.pick("Removal of a key", "Suppression d’une clé"),
        "set-tenant" => l.pick("Change of the quota or settings", "Modification du quota ou des réglages"),
        "set-loss-rules" => l.pick(
            "Change of the deletion alarm or limit",
            "Modification de l’alerte ou de la limite de suppression",
        ),
        "export-usage" => l.pick("Export of the usage", "Export de l’utilisation"),
        "omit-events" => {
            l.pick("Further actions, too many to list", "Autres actions, trop nombreuses pour être listées")
        }
        other => other,
    }
}
