//! The check that ends each recovery: are the files back, and can they be read?

use hyper::header::REFRESH;
use maud::{Markup, html};
use proto::Level;
use proto::text::hex;
use proto::wire::portal_reply::Answer;
use proto::wire::portal_request::Call;
use proto::wire::{PortalCheck, PortalChecked, PortalPlace, Restore};

use super::{Page, buckets, files, synchronising};
use crate::failure::Failure;
use crate::gateways::unexpected;
use crate::language::tr;
use crate::view::elements::{Tone, facts, name, notice};
use crate::web::fields::link;
use crate::web::response::{Outcome, Response, add_header, redirect};

/// The check of the present content of one file.
pub(super) fn of_file(bucket: &str, key: &[u8]) -> PortalCheck {
    PortalCheck { is_key: true, ..of_folder(bucket, key, 0) }
}

pub(super) fn of_folder(bucket: &str, prefix: &[u8], as_of_ms: u64) -> PortalCheck {
    let (bucket, prefix) = (bucket.to_owned(), prefix.to_vec().into());
    PortalCheck { bucket, prefix, as_of_ms, only_current: true, ..Default::default() }
}

pub(super) fn of_restore(restore: &Restore) -> PortalCheck {
    let Restore { bucket, into, prefix, is_key, as_of_ms, .. } = restore.clone();
    let bucket = if into.is_empty() { bucket } else { into };
    PortalCheck { bucket, prefix, is_key, as_of_ms, ..Default::default() }
}

/// Confirms a recovery with `success` if one step shows that the files are back. Otherwise the page of the check tells more.
pub(super) async fn end(page: &Page<'_>, check: PortalCheck, success: impl FnOnce() -> Response) -> Response {
    if !page.has_authors() {
        return success();
    }
    match step(page, &check).await {
        Ok(found) if found.next.is_none() && is_back(&found) => success(),
        // The change is made, so a failure of the check must not look like its refusal.
        _ => redirect(&url(page, &check, &PortalChecked::default())),
    }
}

/// The address of a step. `earlier` has the sums of the steps before it.
pub(super) fn url(page: &Page<'_>, check: &PortalCheck, earlier: &PortalChecked) -> String {
    let after = earlier.next.clone().unwrap_or_default();
    let flag = |is_set: bool| if is_set { "1".to_owned() } else { String::new() };
    let fields = [
        ("bucket", check.bucket.clone()),
        ("key", hex(&check.prefix)),
        ("one", flag(check.is_key)),
        ("current", flag(check.only_current)),
        ("as_of", check.as_of_ms.to_string()),
        ("after_bucket", after.bucket),
        ("after_key", hex(&after.key)),
        ("after_version", after.version.to_string()),
        ("read", earlier.versions.to_string()),
        ("unreadable", earlier.unreadable.to_string()),
    ];
    let given = fields.iter().filter(|(_, value)| !value.is_empty());
    link(&page.url("files/check"), given.map(|(field, value)| (*field, value.as_str())))
}

async fn step(page: &Page<'_>, check: &PortalCheck) -> Result<PortalChecked, Failure> {
    let Answer::Checked(found) = page.read(Call::Check(check.clone())).await? else {
        return Err(unexpected());
    };
    Ok(found)
}

fn is_back(found: &PortalChecked) -> bool {
    found.versions > 0 && found.unreadable == 0 && found.purged.is_none()
}

pub(super) async fn show(page: &Page<'_>) -> Outcome {
    page.require_restorer()?;
    page.require_level(Level::EXACT_RECOVERIES)?;
    let l = page.language;
    let after = PortalPlace {
        bucket: page.entry("after_bucket").to_owned(),
        key: files::key(page, "after_key")?.into(),
        version: page.number("after_version")?,
    };
    let check = PortalCheck {
        bucket: page.entry("bucket").to_owned(),
        prefix: files::key(page, "key")?.into(),
        is_key: page.visit.fields.has("one"),
        only_current: page.visit.fields.has("current"),
        as_of_ms: page.number("as_of")?,
        after: Some(after).filter(|after| !after.bucket.is_empty()),
    };
    let mut found = step(page, &check).await?;
    found.versions = found.versions.saturating_add(page.number("read")?);
    found.unreadable = found.unreadable.saturating_add(page.number("unreadable")?);

    let scope = html! {
        (name(buckets::one_or_all(l, &check.bucket)))
        @if !check.prefix.is_empty() { small { (name(&String::from_utf8_lossy(&check.prefix))) } }
    };
    let next = found.next.is_some().then(|| url(page, &check, &found));
    let content = html! {
        (result(page, &found))
        @if found.versions > 0 { (synchronising::warning(l)) }
        div.card {
            (facts([
                (l.pick("Bucket", "Compartiment"), scope),
                (l.pick("Versions checked", "Versions vérifiées"), html! { (l.number(found.versions)) }),
                (l.pick("Unreadable", "Illisibles"), html! { (l.number(found.unreadable)) }),
            ]))
            @if !check.is_key {
                p { small { (l.pick(
                    "The check also reads the files that needed no restore, so it may count more than the restore did.",
                    "La vérification lit aussi les fichiers qui n’avaient pas à être restaurés. Elle peut donc en compter plus que la restauration.",
                )) } }
            }
            @if !found.examples.is_empty() {
                ul { @for PortalPlace { bucket, key, .. } in &found.examples { li { (files::title(page, bucket, key)) } } }
            }
            @if let Some(next) = &next { a.button href=(next) { (l.pick("Go on", "Continuer")) } }
        }
        // Only the restores of the page "Emergency" bring older versions back.
        @if check.only_current {
            a href=(page.url("files")) { (l.pick("Back to the search", "Retour à la recherche")) }
        } @else {
            a href=(page.url("emergency")) { (l.pick("Back to the emergency steps", "Retour aux étapes d’urgence")) }
        }
    };
    let mut response = page.respond(l.pick("Result of the restore", "Résultat de la restauration"), &content);
    // A step that names files waits until the person has read them.
    if let Some(next) = next.filter(|_| found.examples.is_empty()) {
        add_header(&mut response, REFRESH, &format!("1; url={next}"));
    }
    Ok(response)
}

fn result(page: &Page<'_>, found: &PortalChecked) -> Markup {
    let l = page.language;
    let unreadable = l.count(found.unreadable, "version", "version");
    html! {
        @if found.unreadable > 0 {
            (notice(Tone::Bad, l.pick("Some files cannot be read", "Certains fichiers sont illisibles"), tr!(l,
                "The storage cannot read {unreadable}. Tell support, who can repair them from an off-site copy.",
                "Le stockage ne parvient pas à lire {unreadable}. Prévenez l’assistance, qui peut les réparer à partir d’une copie hors site.",
            )))
        }
        @if let Some(purged) = found.purged {
            @let purged = l.count(purged, "version", "version");
            (notice(Tone::Warning, l.pick("Files may be missing", "Des fichiers peuvent manquer"), html! {
                @if found.purged != Some(0) { (tr!(l, "Up to {purged} of that moment can no longer be restored here. ", "Jusqu’à {purged} de ce moment ne peuvent plus être restaurées ici. ")) }
                (l.pick(
                    "Files whose recovery period had ended before the restore are missing. Ask support whether an off-site copy has them.",
                    "Les fichiers dont le délai de récupération était écoulé avant la restauration manquent. Demandez à l’assistance si une copie hors site les contient.",
                ))
            }))
        }
        @if found.next.is_some() {
            (notice(Tone::Neutral, l.pick("The check is not finished", "La vérification n’est pas terminée"), l.pick(
                "Keep this page open until it shows the result.",
                "Gardez cette page ouverte jusqu’au résultat.",
            )))
        } @else if found.versions == 0 {
            (notice(Tone::Bad, l.pick("No file is back", "Aucun fichier n’a été rétabli"), l.pick(
                "There is no file at this place. Check the path, the date and the time.",
                "Aucun fichier ne se trouve à cet emplacement. Vérifiez le chemin, la date et l’heure.",
            )))
        } @else if is_back(found) {
            (notice(Tone::Good, l.pick("The files are back", "Les fichiers sont rétablis"), l.pick(
                "Each of them is there, and can be read.",
                "Chacun d’eux est présent et lisible.",
            )))
        }
    }
}
