//! The files and the settings that one author has changed.

use maud::{Markup, html};
use proto::Level;
use proto::text::hex;
use proto::wire::portal_reply::Answer;
use proto::wire::portal_request::Call;
use proto::wire::{
    Author, PortalEvent, PortalListChanges, PortalListHistory, PortalProblem, TracePosition, TracedVersion,
    VersionAct,
};

use super::authors::{self, Authors};
use super::{Page, buckets, files, history, restore, undo};
use crate::failure::Failure;
use crate::gateways::unexpected;
use crate::language::Language;
use crate::view::elements::{facts, table};
use crate::web::fields::link;
use crate::web::response::Outcome;

/// One request reads at most this many pages of versions, and shows at most this many versions.
const PAGES_MAX: usize = 20;
const VERSIONS_MAX: usize = 100;
/// The pages of the tenant's history in which the author's other actions are looked for.
const EVENT_PAGES_MAX: usize = 5;
const EVENTS_MAX: usize = 50;

/// One page of an author's changes.
struct Changes {
    versions: Vec<TracedVersion>,
    next: Option<TracePosition>,
}

pub(super) async fn show(page: &Page<'_>) -> Outcome {
    page.require_administrator()?;
    page.require_level(Level::AUTHORS)?;
    let l = page.language;
    let title = l.pick("Changes by one author", "Modifications d’un auteur");
    let id = authors::parse_id(page.entry("id")).ok_or(PortalProblem::NotFound)?;
    let known = Authors::read(page, [id]).await?;
    let Some(author) = known.get(id) else {
        let text = l.pick(
            "No change by this author is recorded.",
            "Aucune modification de cet auteur n’est enregistrée.",
        );
        return Ok(page.respond(title, &html! { p.card.empty { (text) } }));
    };
    let filter = filter(page).await?;
    let head = html! {
        div.card {
            (facts([(l.pick("Author", "Auteur"), authors::plain(l, author))]))
            (filter)
            a href=(undo::url_for_author(page, id)) { (l.pick("Undo this author’s changes", "Annuler les modifications de cet auteur")) }
        }
    };
    if page.failure.is_some() {
        return Ok(page.respond(title, &head));
    }
    let since_ms = if restore::has_moment(page) { restore::moment(page)? } else { 0 };
    let changes = read(page, id, since_ms).await?;
    let is_whole = page.entry("bucket").is_empty() && page.entry("at").is_empty();
    let events = if is_whole { events(page, author, since_ms).await? } else { Vec::new() };
    let content = html! {
        (head)
        h2 { (l.pick("Files", "Fichiers")) }
        (file_table(page, &changes))
        @if let Some(next) = &changes.next {
            @let kept = ["id", "bucket", "date", "time"].map(|field| (field, page.entry(field)));
            @let position = [("at", &*next.bucket), ("key", &hex(&next.key)), ("version", &next.version.to_string())];
            p { a.button.secondary href=(link(&page.url("history/author"), kept.into_iter().chain(position))) { (l.pick("Further files", "Fichiers suivants")) } }
        }
        @if !events.is_empty() {
            h2 { (l.pick("Latest other actions", "Autres actions récentes")) }
            (history::events(page, &events, &known))
        }
    };
    Ok(page.respond(title, &content))
}

async fn filter(page: &Page<'_>) -> Result<Markup, Failure> {
    let l = page.language;
    let bucket = buckets::choice(page, "").await?;
    Ok(html! {
        details open[restore::has_moment(page) || page.visit.fields.has("bucket")] {
            summary { (l.pick("Limit the list", "Limiter la liste")) }
            form action=(page.url("history/author")) {
                (page.hidden("id"))
                (bucket)
                (page.field("date", l.pick("Since the date", "Depuis le")).optional().input("date", ""))
                (page.field("time", l.pick("Time", "Heure")).optional().input("time", ""))
                button.secondary { (l.pick("Show", "Afficher")) }
            }
        }
    })
}

async fn read(page: &Page<'_>, author: u64, since_ms: u64) -> Result<Changes, Failure> {
    let mut changes = Changes { versions: Vec::new(), next: None };
    if page.visit.fields.has("at") {
        let bucket = page.entry("at").to_owned();
        changes.next = Some(TracePosition {
            bucket,
            key: files::key(page, "key")?.into(),
            version: page.number("version")?,
        });
    }
    for _ in 0..PAGES_MAX {
        let list = PortalListChanges {
            author,
            bucket: page.entry("bucket").to_owned(),
            since_ms,
            after: changes.next,
        };
        let Answer::Changes(found) = page.read(Call::Changes(list)).await? else { return Err(unexpected()) };
        changes.versions.extend(found.versions);
        changes.next = found.next;
        if changes.next.is_none() || changes.versions.len() >= VERSIONS_MAX {
            break;
        }
    }
    if changes.versions.len() > VERSIONS_MAX {
        changes.versions.truncate(VERSIONS_MAX);
        let TracedVersion { bucket, key, version, .. } = changes.versions[VERSIONS_MAX - 1].clone();
        changes.next = Some(TracePosition { bucket, key, version });
    }
    Ok(changes)
}

async fn events(page: &Page<'_>, author: &Author, since_ms: u64) -> Result<Vec<PortalEvent>, Failure> {
    let member = authors::member_name(&author.actor().identity);
    let is_own = |event: &PortalEvent| event.actor == author.actor || member.as_ref() == Some(&event.person);
    let mut events = Vec::new();
    let mut before = 0;
    for _ in 0..EVENT_PAGES_MAX {
        let Answer::History(history) = page.read(Call::History(PortalListHistory { before })).await? else {
            return Err(unexpected());
        };
        events.extend(history.events.into_iter().filter(|event| is_own(event) && event.time_ms > since_ms));
        before = history.next;
        if before == 0 || events.len() >= EVENTS_MAX {
            break;
        }
    }
    events.truncate(EVENTS_MAX);
    Ok(events)
}

fn file_table(page: &Page<'_>, changes: &Changes) -> Markup {
    let l = page.language;
    if changes.versions.is_empty() {
        let text = if changes.next.is_some() {
            l.pick("Nothing is found so far.", "Aucun résultat pour l’instant.")
        } else {
            l.pick("No change of a file was found.", "Aucune modification de fichier n’a été trouvée.")
        };
        return html! { p.card.empty { (text) } };
    }
    let of_files = changes.versions.chunk_by(|one, other| one.bucket == other.bucket && one.key == other.key);
    let columns = l.pick(["File", "Changes"], ["Fichier", "Modifications"]);
    table(l.pick("Files", "Fichiers"), columns, of_files.map(|versions| row(page, versions)))
}

/// The versions are those of one file.
fn row(page: &Page<'_>, versions: &[TracedVersion]) -> [Markup; 2] {
    let TracedVersion { bucket, key, .. } = &versions[0];
    let mut changes = Vec::new();
    for version in versions {
        changes
            .extend(version.changes.iter().map(|change| (change.time_ms, change.act(), version.is_marker)));
    }
    changes.sort_by_key(|(time_ms, ..)| std::cmp::Reverse(*time_ms));
    let has = |wanted, at_ms| changes.contains(&(at_ms, wanted, false));
    let lines = html! {
        @for &(time_ms, act, is_marker) in &changes {
            // An overwrite removes one version and adds another one.
            @let is_overwrite = has(VersionAct::Added, time_ms) && has(VersionAct::Removed, time_ms);
            @if !(is_overwrite && act == VersionAct::Removed) {
                div { (words(page.language, act, is_marker, is_overwrite)) small { (page.time(time_ms)) } }
            }
        }
    };
    [files::title(page, bucket, key), lines]
}

fn words(l: Language, act: VersionAct, is_marker: bool, is_overwrite: bool) -> &'static str {
    match act {
        VersionAct::Added if is_marker => l.pick("Deleted", "Supprimé"),
        VersionAct::Added if is_overwrite => l.pick("Overwritten", "Écrasé"),
        VersionAct::Added => l.pick("Saved", "Enregistré"),
        VersionAct::Removed if is_marker => l.pick("Deletion undone", "Suppression annulée"),
        VersionAct::Removed => l.pick("Version deleted", "Version supprimée"),
        VersionAct::Returned => l.pick("Restored", "Restauré"),
        VersionAct::Tags => l.pick("Tags changed", "Étiquettes modifiées"),
        VersionAct::Lock => l.pick("Lock changed", "Verrou modifié"),
        VersionAct::Acl => l.pick("Made public or private", "Rendu public ou privé"),
        VersionAct::Unspecified => l.pick("Changed", "Modifié"),
    }
}
