//! The history of one file, and the restore of one of its versions, in place or as a copy.

use std::cmp::Reverse;

use maud::{Markup, html};
use proto::text::hex;
use proto::wire::portal_reply::Answer;
use proto::wire::portal_request::Call;
use proto::wire::{
    Bucket, PortalCopyVersion, PortalListVersions, PortalProblem, PortalUndelete, PortalVersion,
    PortalVersions,
};

use super::authors::Authors;
use super::files::{key, url};
use super::{Page, buckets, check, publishing};
use crate::gateways::unexpected;
use crate::language::{tr, zoned};
use crate::view::elements::{Tone, badge, facts, name, notice, table};
use crate::view::form;
use crate::web::response::Outcome;

/// On the page of a copy that was just made, this field has the key of its file.
const ORIGINAL: &str = "original";

/// A row of the history.
#[derive(Clone, Copy)]
enum Step<'a> {
    Saved(&'a PortalVersion),
    /// A delete marker has hidden the file.
    Hidden(&'a PortalVersion),
    /// The version was deleted, and no other one took its place.
    Deleted(&'a PortalVersion),
}

impl Step<'_> {
    fn time_ms(self) -> u64 {
        match self {
            Self::Saved(version) | Self::Hidden(version) => version.modified_ms,
            Self::Deleted(version) => version.left_ms,
        }
    }

    fn author(self) -> u64 {
        match self {
            Self::Saved(version) | Self::Hidden(version) => version.author,
            Self::Deleted(version) => version.deleted_by,
        }
    }

    /// The order in which the steps took place. The date of an imported version is earlier than its arrival.
    fn order(self) -> (u64, u64) {
        match self {
            Self::Saved(version) | Self::Hidden(version) => (version.arrived_ms, version.version),
            Self::Deleted(version) => (version.left_ms, u64::MAX),
        }
    }
}

pub(super) async fn show(page: &Page<'_>) -> Outcome {
    page.require_restorer()?;
    let l = page.language;
    let key = key(page, "key")?;
    let bucket = buckets::one(page, page.entry("bucket")).await?;
    let list = PortalListVersions {
        bucket: bucket.name.clone(),
        key: key.clone().into(),
        before: page.number("before")?,
    };
    let Answer::Versions(found) = page.read(Call::Versions(list)).await? else { return Err(unexpected()) };
    let steps = steps(&found);
    let authors = Authors::read(page, steps.iter().map(|step| step.author())).await?;
    let title = l.pick("Versions of the file", "Versions du fichier");
    let columns = l.pick(["Time", "Event", "By", "Action"], ["Date", "Événement", "Par", "Action"]);
    let rows = steps.iter().map(|step| {
        let action = if let Step::Saved(version) = step {
            actions(page, &bucket, &key, version)
        } else {
            html! {}
        };
        [html! { (page.time(step.time_ms())) }, event(page, *step), authors.show(page, step.author()), action]
    });
    let content = html! {
        @if page.visit.fields.has(ORIGINAL) { (copy_notice(page)?) }
        div.card {
            (facts([(l.pick("File", "Fichier"), name(&String::from_utf8_lossy(&key))), (l.pick("Bucket", "Compartiment"), name(&bucket.name))]))
            p {
                (l.pick(
                    "A restore changes no other file. The version that it replaces stays in this list.",
                    "Une restauration ne touche à aucun autre fichier. La version qu’elle remplace reste dans cette liste.",
                ))
                @if page.has_authors() {
                    " " (l.pick(
                        "So if in doubt, choose “Restore”. To keep two versions side by side, choose “Restore as a copy”.",
                        "Dans le doute, choisissez donc « Restaurer ». Pour garder deux versions côte à côte, choisissez « Restaurer une copie ».",
                    ))
                }
            }
        }
        (publishing::warning(l, &bucket))
        @if steps.is_empty() {
            p.card.empty { (l.pick("No version of this file is left.", "Il ne reste aucune version de ce fichier.")) }
        } @else {
            (table(title, columns, rows))
        }
        div.row {
            @if found.next != 0 {
                a href={ (url(page, "files/versions", &bucket.name, &key)) "&before=" (found.next) } { (l.pick("Older versions", "Versions plus anciennes")) }
            }
            a href=(page.url("files")) { (l.pick("Back to the search", "Retour à la recherche")) }
        }
    };
    Ok(page.respond(title, &content))
}

pub(super) async fn restore(page: &Page<'_>) -> Outcome {
    let bucket = page.entry("bucket");
    let key = key(page, "key")?;
    let undelete = PortalUndelete {
        bucket: bucket.to_owned(),
        path: key.clone().into(),
        version: version(page)?,
        ..Default::default()
    };
    page.change(Call::Undelete(undelete)).await?;
    let history = url(page, "files/versions", bucket, &key);
    let success = || page.restored_at(&history, "The file is restored.", "Le fichier est restauré.");
    Ok(check::end(page, check::of_file(bucket, &key), success).await)
}

/// Leads to the page of the copy, which shows its name.
pub(super) async fn copy(page: &Page<'_>) -> Outcome {
    let l = page.language;
    // Windows allows no colon in the name of a file.
    let saved = zoned(page.number("saved")?, &page.visit.portal.zone).strftime("%F %Hh%M").to_string();
    let copy = PortalCopyVersion {
        bucket: page.entry("bucket").to_owned(),
        key: key(page, "key")?.into(),
        version: version(page)?,
        label: tr!(l, "version of {saved}", "version du {saved}"),
    };
    let Answer::Restorable(made) = page.change(Call::CopyVersion(copy)).await? else {
        return Err(unexpected());
    };
    let made = made.versions.first().ok_or_else(unexpected)?;
    let history = url(page, "files/versions", page.entry("bucket"), &made.key);
    let original = hex(&key(page, "key")?);
    let success = || {
        page.restored_at(
            &format!("{history}&{ORIGINAL}={original}"),
            "The copy is in the storage, under the name below.",
            "La copie est dans le stockage, sous le nom ci-dessous.",
        )
    };
    Ok(check::end(page, check::of_file(page.entry("bucket"), &made.key), success).await)
}

fn copy_notice(page: &Page<'_>) -> Result<Markup, PortalProblem> {
    let l = page.language;
    let original = url(page, "files/versions", page.entry("bucket"), &key(page, ORIGINAL)?);
    let advice = html! {
        (l.pick(
            "To open the copy, fetch it with the program that sends your files, such as rclone. If it is the right version, you still have to choose “Restore” for the original. ",
            "Pour ouvrir la copie, rapatriez-la avec le logiciel qui envoie vos fichiers, par exemple rclone. Si c’est la bonne version, il reste à cliquer sur « Restaurer » pour le fichier d’origine. ",
        ))
        a href=(original) { (l.pick("See the versions of the original", "Voir les versions du fichier d’origine")) }
    };
    Ok(notice(
        Tone::Neutral,
        l.pick("The original has not changed", "Le fichier d’origine n’a pas changé"),
        advice,
    ))
}

/// The version 0 would stand for a whole folder.
fn version(page: &Page<'_>) -> Result<u64, PortalProblem> {
    Some(page.number("version")?).filter(|version| *version != 0).ok_or(PortalProblem::NotFound)
}

/// The newest first.
fn steps(found: &PortalVersions) -> Vec<Step<'_>> {
    let mut steps = Vec::from_iter(found.markers.iter().map(Step::Hidden));
    for version in &found.versions {
        steps.push(Step::Saved(version));
        let mut others = found.versions.iter().chain(&found.markers);
        let is_replaced =
            others.any(|other| other.version > version.version && other.arrived_ms == version.left_ms);
        if version.left_ms != 0 && !is_replaced {
            steps.push(Step::Deleted(version));
        }
    }
    steps.sort_by_key(|step| Reverse(step.order()));
    steps
}

fn event(page: &Page<'_>, step: Step<'_>) -> Markup {
    let l = page.language;
    let deletion = badge(Tone::Warning, l.pick("Deletion", "Suppression"));
    match step {
        Step::Saved(version) => {
            html! { (l.pick("Saved", "Enregistrement")) small { (l.bytes(version.size)) } }
        }
        Step::Hidden(_) => deletion,
        Step::Deleted(version) => {
            let saved = page.time(version.modified_ms);
            html! { (deletion) small { (tr!(l, "of the version of {saved}", "de la version du {saved}")) } }
        }
    }
}

fn actions(page: &Page<'_>, bucket: &Bucket, key: &[u8], version: &PortalVersion) -> Markup {
    let l = page.language;
    if version.is_current {
        return badge(Tone::Good, l.pick("Current version", "Version actuelle"));
    }
    if page.is_frozen() {
        return html! { (l.pick("Not during a freeze", "Impossible pendant un gel")) };
    }
    let exposure = bucket.exposure();
    if !page.administers() && exposure.covers(key) {
        return html! { (l.pick("Public: ask an administrator", "Public : adressez-vous à un administrateur")) };
    }
    let button = |path, label: &str| {
        let fields = html! {
            (page.hidden("bucket")) (page.hidden("key"))
            input type="hidden" name="saved" value=(version.modified_ms);
            button.secondary name="version" value=(version.version) { (label) span.spoken { " " (page.time(version.modified_ms)) } }
        };
        form::post(page.session, &page.url(path), &fields)
    };
    let would_be_public = exposure.by_acl && version.is_public;
    html! {
        div.buttons {
            @if page.administers() || !would_be_public { (button("files/versions", l.pick("Restore", "Restaurer"))) }
            @if page.has_authors() { (button("files/copy", l.pick("Restore as a copy", "Restaurer une copie"))) }
        }
    }
}
