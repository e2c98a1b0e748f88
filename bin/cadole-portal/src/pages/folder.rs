//! The restore of the lost files of a folder. It needs no freeze, since it deletes nothing.

use maud::{Markup, html};
use proto::text::hex;
use proto::wire::portal_reply::Answer;
use proto::wire::portal_request::Call;
use proto::wire::{FindDeletedReply, PortalUndelete, Restorable};

use super::{Page, buckets, check, files, publishing, restore};
use crate::failure::Failure;
use crate::gateways::unexpected;
use crate::language::tr;
use crate::view::elements::{Tone, facts, name, notice, table};
use crate::view::form;
use crate::web::fields::link;
use crate::web::response::Outcome;

/// One request reads at most this many pages of keys. A larger folder takes several steps.
const PAGES_MAX: usize = 8;
const NAMES_MAX: usize = 200;
/// The fields that describe the restore. `after` is the key at which an earlier step has ended.
const FIELDS: [&str; 5] = ["bucket", "key", "date", "time", "after"];

/// 0 if the form has none.
fn moment(page: &Page<'_>) -> Result<u64, Failure> {
    if restore::has_moment(page) { restore::moment(page) } else { Ok(0) }
}

/// The files of one step, and the key after which the next step begins.
async fn step(page: &Page<'_>, is_preview: bool) -> Result<FindDeletedReply, Failure> {
    let mut undelete = PortalUndelete {
        bucket: page.entry("bucket").to_owned(),
        path: files::key(page, "key")?.into(),
        version: 0,
        as_of_ms: moment(page)?,
        after_key: files::key(page, "after")?.into(),
    };
    let mut versions = Vec::new();
    for _ in 0..PAGES_MAX {
        let answer = if is_preview {
            page.read(Call::PreviewUndelete(undelete.clone())).await?
        } else {
            page.change(Call::Undelete(undelete.clone())).await?
        };
        let Answer::Restorable(found) = answer else { return Err(unexpected()) };
        versions.extend(found.versions);
        undelete.after_key = found.next_key;
        if undelete.after_key.is_empty() {
            break;
        }
    }
    Ok(FindDeletedReply { versions, next_key: undelete.after_key })
}

pub(super) async fn preview(page: &Page<'_>) -> Outcome {
    page.require_restorer()?;
    let l = page.language;
    let path = files::key(page, "key")?;
    let bucket = buckets::one(page, page.entry("bucket")).await?;
    let has_mistake = matches!(page.failure, Some(Failure::Field { .. }));
    let found = if has_mistake { None } else { Some(step(page, true).await?) };
    let folder = html! {
        (name(&format!("{}/{}", bucket.name, String::from_utf8_lossy(&path))))
        @if !path.is_empty() {
            a.action href=(files::url(page, "files/folder", &bucket.name, files::parent(&path))) { (l.pick("Folder above", "Dossier parent")) }
        }
    };
    let content = html! {
        div.card {
            (facts([(l.pick("Folder", "Dossier"), folder)]))
            details open[page.visit.fields.has("date") || has_mistake] {
                summary { (l.pick("Go back to a moment, also for overwritten files", "Revenir à un moment donné, y compris pour les fichiers écrasés")) }
                form action=(page.url("files/folder")) {
                    (page.hidden("bucket")) (page.hidden("key"))
                    (page.field("date", "Date").optional().input("date", ""))
                    (page.field("time", l.pick("Time", "Heure")).optional().input("time", ""))
                    button.secondary { (l.pick("Show the preview", "Afficher l’aperçu")) }
                }
            }
        }
        (publishing::warning(l, &bucket))
        @if restore::moment(page).is_ok_and(|time_ms| time_ms.saturating_add(page.overview.grace_ms) < page.overview.now_ms) {
            (notice(Tone::Warning, l.pick("Files may be missing", "Des fichiers peuvent manquer"), l.pick(
                "This moment lies before the recovery period. Only a bucket with versioning keeps files for longer.",
                "Ce moment précède le délai de récupération. Seul un compartiment avec versionnage conserve les fichiers plus longtemps.",
            )))
        }
        @if let Some(found) = &found { (plan(page, found, path.len())) }
        a href=(page.url("files")) { (l.pick("Back to the search", "Retour à la recherche")) }
    };
    Ok(page.respond(l.pick("Restore a folder", "Restaurer un dossier"), &content))
}

fn plan(page: &Page<'_>, found: &FindDeletedReply, folder_bytes: usize) -> Markup {
    let l = page.language;
    if found.versions.is_empty() && found.next_key.is_empty() {
        let text = if restore::has_moment(page) {
            l.pick(
                "This folder has no file to restore that was deleted or overwritten after that moment.",
                "Ce dossier n’a aucun fichier à restaurer qui ait été supprimé ou écrasé après ce moment.",
            )
        } else {
            l.pick(
                "This folder has no deleted file to restore. For overwritten files, choose a moment above.",
                "Ce dossier n’a aucun fichier supprimé à restaurer. Pour des fichiers écrasés, choisissez un moment ci-dessus.",
            )
        };
        return html! { p.card.empty { (text) } };
    }
    let count = l.count(found.versions.len() as u64, "file", "fichier");
    let size = l.bytes(found.versions.iter().fold(0, |sum, version| version.size.saturating_add(sum)));
    let start = html! {
        @for field in FIELDS { (page.hidden(field)) }
        div.row {
            p {
                (tr!(l, "To restore: {count} ({size}). No other file changes.", "À restaurer : {count} ({size}). Aucun autre fichier ne change."))
                @if !found.next_key.is_empty() { " " (l.pick("The rest of the folder follows in a further step.", "Le reste du dossier suivra à l’étape suivante.")) }
            }
            @if !page.is_frozen() { button { (l.pick("Restore these files", "Restaurer ces fichiers")) } }
        }
    };
    let row = |version: &Restorable| {
        let effect = if version.replaces == 0 {
            l.pick("Returns", "Rétabli")
        } else {
            l.pick("Replaces the present file", "Remplace le fichier actuel")
        };
        let key = String::from_utf8_lossy(version.key.get(folder_bytes..).unwrap_or_default());
        [name(&key), html! { (page.time(version.modified_ms)) }, html! { (effect) }]
    };
    let columns = l.pick(["File", "Version of", "Effect"], ["Fichier", "Version du", "Effet"]);
    let more = l.number(found.versions.len().saturating_sub(NAMES_MAX) as u64);
    html! {
        div.card { (form::post(page.session, &page.url("files/folder"), &start)) }
        @if !found.versions.is_empty() { (table(l.pick("Files", "Fichiers"), columns, found.versions.iter().take(NAMES_MAX).map(row))) }
        @if found.versions.len() > NAMES_MAX { p { (tr!(l, "And {more} more.", "Et {more} de plus.")) } }
    }
}

pub(super) async fn restore(page: &Page<'_>) -> Outcome {
    let done = step(page, false).await?;
    if !done.next_key.is_empty() {
        let after = hex(&done.next_key);
        let fields = FIELDS.map(|field| (field, if field == "after" { &after } else { page.entry(field) }));
        return Ok(page.restored_at(
            &link(&page.url("files/folder"), fields),
            "A part of the folder is done. Go on with the next one.",
            "Une partie du dossier est traitée. Poursuivez avec la suivante.",
        ));
    }
    let success = || {
        if done.versions.is_empty() {
            page.done("No file was left to restore.", "Il ne restait aucun fichier à restaurer.")
        } else {
            page.restored_at(
                &page.url("files"),
                "The files of the folder are restored.",
                "Les fichiers du dossier sont restaurés.",
            )
        }
    };
    let check = check::of_folder(page.entry("bucket"), &files::key(page, "key")?, moment(page)?);
    Ok(check::end(page, check, success).await)
}
