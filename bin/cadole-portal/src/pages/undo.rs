//! A restore by author: its choices, its preview and its start.
//!
//! The address of the page has all choices, so a link of the preview can offer a wider or a narrower restore. An address without
//! choices stands for the advice of the alarm.

use std::collections::BTreeSet;

use maud::{Markup, html};
use proto::Level;
use proto::text::hex;
use proto::wire::portal_reply::Answer;
use proto::wire::portal_request::Call;
use proto::wire::{Actor, Author, PlanRestoreReply, PortalLosses, PortalProblem, PortalUndo, Restore};

use super::authors::{self, Authors};
use super::doubts::Doubts;
use super::{Page, files, losses, preview, restore};
use crate::failure::{Failure, explain};
use crate::gateways::unexpected;
use crate::language::{tr, zoned};
use crate::view::elements::{Tone, detail, facts, notice};
use crate::view::form;
use crate::web::fields::link;
use crate::web::response::Outcome;

const PATH: &str = "emergency/undo";
/// Each chosen author has a field of this name and its id.
const BY: &str = "by-";
/// A field that tells choices from the advice, even if no author is chosen.
const CHOSEN: &str = "chosen";

pub(super) async fn show(page: &Page<'_>) -> Outcome {
    page.require_administrator()?;
    page.require_level(Level::AUTHORS)?;
    let l = page.language;
    let has_mistake = matches!(page.failure, Some(Failure::Field { .. }));
    let mut undo = choices(page)?;
    if page.visit.fields.has("typed") && !has_mistake {
        undo = with_typed_moment(page, undo)?;
    }
    let losses = losses::read(page).await?;
    let is_complete = !has_mistake && !undo.authors.is_empty() && undo.as_of_ms != 0;
    let mut plan = None;
    let mut refusal = None;
    if is_complete {
        match page.read(Call::PreviewUndo(undo.clone())).await {
            Ok(Answer::Preview(found)) => plan = Some(found),
            Ok(_) => return Err(unexpected()),
            // Other choices may work, so their form has to stay.
            Err(failure) if failure.keeps_form() => refusal = Some(failure),
            Err(failure) => return Err(failure),
        }
    }
    let offered = offered_authors(page, &undo, &losses);
    let in_doubt = plan.iter().flat_map(|plan| &plan.files).map(|file| file.author);
    let authors = Authors::read(page, Vec::from_iter(in_doubt.chain(offered.iter().copied()))).await?;
    let offered = Vec::from_iter(offered.iter().filter_map(|id| authors.get(*id)));
    let is_undone =
        restore::read(page).await?.iter().any(|task| restore::has_undone_attack(task, &page.ledger));
    let content = html! {
        @if is_undone {
            (notice(Tone::Neutral, l.pick("A restore has already finished", "Une restauration est déjà terminée"), l.pick(
                "This page shows what one more would change. The versions that the first one has replaced may appear here as losses.",
                "Cette page montre ce qu’une restauration de plus changerait. Les versions que la première a remplacées peuvent y figurer comme des pertes.",
            )))
        }
        @if let Some(failure) = &refusal {
            (notice(Tone::Bad, l.pick("These choices are not possible", "Ces choix ne sont pas possibles"), detail(l, failure)))
        }
        @if let Some(plan) = &plan { (preview(page, &undo, plan, &authors).await?) }
        @if offered.is_empty() {
            p.card { (l.pick(
                "No author has lost files lately. To undo the changes of another one, open its changes from the history or from the access keys.",
                "Aucun auteur n’a causé de perte récemment. Pour annuler les modifications d’un autre, ouvrez-les depuis l’historique ou les clés d’accès.",
            )) }
        } @else {
            details.card open[plan.is_none()] {
                summary { (l.pick("Choose the authors and the moment", "Choisir les auteurs et le moment")) }
                (choice_form(page, &undo, &offered))
            }
        }
        @for trail in losses.trails.iter().filter(|trail| trail.author.iter().any(|author| undo.authors.contains(&author.id()))) {
            section.card { h2 { (losses::heading(page, trail)) } (losses::evidence(page, &losses, trail)) }
        }
    };
    Ok(page.respond(l.pick("Restore by author", "Restauration par auteur"), &content))
}

pub(super) async fn start(page: &Page<'_>) -> Outcome {
    // The advice may have changed since the preview, so only explicit choices start a restore.
    if !page.visit.fields.has(CHOSEN) {
        return Err(Failure::ForeignForm);
    }
    let undo = PortalUndo {
        versions_total: page.number("versions")?,
        bytes_total: page.number("bytes")?,
        ..choices(page)?
    };
    page.change(Call::StartUndo(undo)).await?;
    Ok(page.done(
        "The restore has begun. It goes on if you close this page.",
        "La restauration a commencé. Elle se poursuit même si vous fermez cette page.",
    ))
}

/// The preview of this restore by author.
pub(super) fn url(page: &Page<'_>, restore: &Restore) -> String {
    url_of(page, &choices_of(restore))
}

/// The page with one author. It asks for the moment, unless the alarm has a guess for this author.
pub(super) fn url_for_author(page: &Page<'_>, id: u64) -> String {
    let advice = advice(page).filter(|advice| advice.authors.contains(&id)).unwrap_or_default();
    url_of(page, &PortalUndo { authors: vec![id], ..advice })
}

/// The link to the same preview with the other choice for the files that the authors have added.
pub(super) fn choice_for_added(page: &Page<'_>, restore: &Restore) -> Markup {
    let l = page.language;
    let other = Restore { removes_newer: !restore.removes_newer, ..restore.clone() };
    let (label, advice) = if other.removes_newer {
        l.pick(
            ("Delete the added files, too", "A ransom note may be among them. Keep them if this key also made your backups."),
            ("Supprimer aussi les fichiers ajoutés", "Une demande de rançon peut en faire partie. Gardez-les si cette clé servait aussi à vos sauvegardes."),
        )
    } else {
        l.pick(
            ("Keep the added files", "Keep them if this key also made your backups."),
            ("Garder les fichiers ajoutés", "Gardez-les si cette clé servait aussi à vos sauvegardes."),
        )
    };
    html! { div { a href=(url(page, &other)) { (label) } } small { (advice) } }
}

fn url_of(page: &Page<'_>, undo: &PortalUndo) -> String {
    link(&page.url(PATH), fields(undo).iter().map(|(name, value)| (name.as_str(), value.as_str())))
}

fn advice(page: &Page<'_>) -> Option<PortalUndo> {
    page.ledger.advised_undo().as_ref().map(choices_of)
}

fn choices_of(restore: &Restore) -> PortalUndo {
    PortalUndo {
        authors: restore.authors.iter().map(Actor::author_id).collect(),
        as_of_ms: restore.as_of_ms,
        prepared_ms: restore.prepared_ms,
        removes_newer: restore.removes_newer,
        undoes_edits: restore.undoes_edits,
        bucket: restore.bucket.clone(),
        key: restore.prefix.clone(),
        ..Default::default()
    }
}

/// The fields from which [`choices`] reads these choices.
fn fields(undo: &PortalUndo) -> Vec<(String, String)> {
    let named = [
        (CHOSEN, "yes".to_owned()),
        ("since", undo.as_of_ms.to_string()),
        ("prepared", undo.prepared_ms.to_string()),
        ("added", if undo.removes_newer { "remove" } else { "keep" }.to_owned()),
        ("edits", if undo.undoes_edits { "undo" } else { "keep" }.to_owned()),
        ("bucket", undo.bucket.clone()),
        ("key", hex(&undo.key)),
    ];
    let of_authors =
        undo.authors.iter().map(|id| (format!("{BY}{}", authors::id_text(*id)), "yes".to_owned()));
    named.map(|(name, value)| (name.to_owned(), value)).into_iter().chain(of_authors).collect()
}

fn choices(page: &Page<'_>) -> Result<PortalUndo, Failure> {
    if !page.visit.fields.has(CHOSEN) {
        return Ok(advice(page).unwrap_or_default());
    }
    let ids: Option<Vec<u64>> = page.visit.fields.names_behind(BY).map(authors::parse_id).collect();
    Ok(PortalUndo {
        authors: ids.ok_or(PortalProblem::NotFound)?,
        as_of_ms: page.number("since")?,
        prepared_ms: page.number("prepared")?,
        removes_newer: page.entry("added") == "remove",
        undoes_edits: page.entry("edits") == "undo",
        bucket: page.entry("bucket").to_owned(),
        key: files::key(page, "key")?.into(),
        ..Default::default()
    })
}

/// Checks the entries of the form of choices.
fn with_typed_moment(page: &Page<'_>, mut undo: PortalUndo) -> Result<PortalUndo, Failure> {
    if undo.authors.is_empty() {
        return Err(page.mistake("authors", "Choose at least one author.", "Choisissez au moins un auteur."));
    }
    // The form has whole seconds. If its time is unchanged, honest work of the same second must not be undone.
    let typed_ms = restore::moment(page)?;
    if typed_ms / 1000 != undo.as_of_ms / 1000 {
        undo.as_of_ms = typed_ms;
    }
    if undo.prepared_ms >= undo.as_of_ms {
        undo.prepared_ms = 0;
    }
    Ok(undo)
}

/// The chosen authors, the suspects, and all others who have lost files lately.
fn offered_authors(page: &Page<'_>, undo: &PortalUndo, losses: &PortalLosses) -> BTreeSet<u64> {
    let mut ids = BTreeSet::from_iter(undo.authors.iter().copied());
    ids.extend(page.ledger.suspects.iter().map(|suspect| suspect.author().id()));
    ids.extend(losses.trails.iter().flat_map(|trail| &trail.author).map(Author::id));
    ids
}

/// The plan, which is also the form that starts the restore.
async fn preview(
    page: &Page<'_>,
    undo: &PortalUndo,
    plan: &PlanRestoreReply,
    authors: &Authors,
) -> Result<Markup, Failure> {
    let l = page.language;
    let restore = undo.of(&page.tenant.name, plan.authors.clone());
    let counts = plan.progress.as_ref().and_then(|progress| progress.counts.clone()).unwrap_or_default();
    let doubts = Doubts { page, files: &plan.files, counts: &counts, authors };
    let chosen = html! { @for id in &undo.authors { div { (authors.show(page, *id)) } } };
    let content = html! {
        div.card {
            @for (name, value) in fields(undo) { input type="hidden" name=(name) value=(value); }
            input type="hidden" name="versions" value=(counts.versions_read);
            input type="hidden" name="bytes" value=(counts.bytes);
            p { (l.pick(
                "Nothing has been changed yet. This undoes only the changes of the authors below, and keeps everyone else’s work.",
                "Rien n’a encore été modifié. Seules les modifications des auteurs ci-dessous seront annulées, et le travail des autres sera conservé.",
            )) }
            (notes(page, undo))
            (preview::warnings(page, &restore, plan))
            (preview::publications(page, &restore, plan).await?)
            (preview::lasting_rules(page, &restore, plan, &counts).await?)
            div.joined {
                (facts([(l.pick("Authors", "Auteurs"), chosen)]))
                (preview::effects(page, &restore, &doubts))
            }
            @if page.ledger.alarm.is_some() {
                p { small { (l.pick(
                    "The alarm may count more files: it counts each deletion and each overwrite, also those of the 24 hours before it.",
                    "L’alerte peut compter plus de fichiers : elle compte chaque suppression et chaque remplacement, y compris ceux des 24 heures qui la précèdent.",
                )) } }
            }
            (preview::bucket_changes(l, &restore, plan))
            (doubts.of_undo(&restore))
            @if !page.is_frozen() {
                @let (title, _) = explain(PortalProblem::NotFrozen, l);
                (notice(Tone::Warning, title, l.pick("Otherwise the attack could go on during the restore.", "Sinon, l’attaque pourrait se poursuivre pendant la restauration.")))
            }
            div.row {
                @if page.is_frozen() { button.danger[undo.removes_newer] { (l.pick("Start the restore", "Lancer la restauration")) } }
                @else { a.button.danger href=(page.url("emergency/freeze")) { (l.pick("Freeze the storage", "Geler le stockage")) } }
                a href=(page.url("emergency")) { (l.pick("Back to the emergency steps", "Retour aux étapes d’urgence")) }
            }
        }
    };
    Ok(form::post(page.session, &page.url(PATH), &content))
}

/// The choices that the counts of a plan do not show.
fn notes(page: &Page<'_>, undo: &PortalUndo) -> Markup {
    let l = page.language;
    html! {
        @if advice(page).is_some_and(|advice| advice.as_of_ms == undo.as_of_ms) {
            @let began = page.time(undo.as_of_ms + 1);
            (notice(Tone::Neutral, &tr!(l, "We estimate that the attack began on {began}", "Nous estimons que l’attaque a commencé le {began}"), l.pick(
                "That is the first unusual loss that the alarm has seen. Compare it with the charts below, and with what you know. To change it, open “Choose the authors and the moment” below this preview.",
                "C’est la première perte inhabituelle que l’alerte a relevée. Comparez avec les graphiques ci-dessous et avec ce que vous savez. Pour changer cette heure, ouvrez « Choisir les auteurs et le moment », sous cet aperçu.",
            )))
        }
        @if undo.prepared_ms != 0 {
            @let since = page.time(undo.prepared_ms);
            (notice(Tone::Neutral, l.pick("The preparation is undone, too", "La préparation est annulée elle aussi"), tr!(l,
                "This includes the earlier changes with which these authors have weakened a protection since {since}.",
                "Cela inclut les modifications antérieures par lesquelles ces auteurs ont affaibli une protection depuis le {since}.",
            )))
        }
        @if undo.undoes_edits {
            (notice(Tone::Warning, l.pick("Later edits by others are replaced", "Les retouches faites depuis par d’autres sont remplacées"), l.pick(
                "Files that others have edited on top of these changes go back to before the attack, too. The edited versions can still be restored.",
                "Les fichiers que d’autres ont retouchés par-dessus ces modifications reviennent eux aussi à leur état d’avant l’attaque. Les versions retouchées restent restaurables.",
            )))
        }
    }
}

fn choice_form(page: &Page<'_>, undo: &PortalUndo, offered: &[&Author]) -> Markup {
    let l = page.language;
    let moment = Some(undo.as_of_ms).filter(|ms| *ms != 0).map(|ms| zoned(ms, &page.visit.portal.zone));
    let [date, time] = ["%F", "%T"]
        .map(|format| moment.as_ref().map(|it| it.strftime(format).to_string()).unwrap_or_default());
    let added = l.pick(
        [
            ("keep", "Keep them", "Keep them if this key also made your backups."),
            ("remove", "Delete them", "This removes ransom notes and encrypted copies."),
        ],
        [
            ("keep", "Les garder", "Gardez-les si cette clé servait aussi à vos sauvegardes."),
            ("remove", "Les supprimer", "Les demandes de rançon et les copies chiffrées disparaissent."),
        ],
    );
    let edits = l.pick(
        [
            ("keep", "Keep them as they are", "The preview lists them."),
            ("undo", "Go back to before the attack", "The edited versions can still be restored."),
        ],
        [
            ("keep", "Les laisser tels quels", "L’aperçu en donne la liste."),
            ("undo", "Revenir avant l’attaque", "Les versions retouchées restent restaurables."),
        ],
    );
    let boxes = offered.iter().map(|author| {
        (
            format!("{BY}{}", authors::id_text(author.id())),
            authors::plain(l, author),
            undo.authors.contains(&author.id()),
        )
    });
    let is_carried = |name: &str| [CHOSEN, "since", "prepared", "bucket", "key"].contains(&name);
    html! {
        form.narrow action=(page.url(PATH)) {
            input type="hidden" name="typed" value="yes";
            @for (name, value) in fields(undo) { @if is_carried(&name) { input type="hidden" name=(name) value=(value); } }
            (page.field("authors", l.pick("Authors", "Auteurs")).checkboxes(boxes))
            (page.field("date", l.pick("Undo their changes after this date (required)", "Annuler leurs modifications après cette date (obligatoire)")).input("date", &date))
            (page.field("time", l.pick("Time (required)", "Heure (obligatoire)")).input("time", &time))
            (page.field("added", l.pick("Files that they have added", "Fichiers qu’ils ont ajoutés")).choices_with(if undo.removes_newer { "remove" } else { "keep" }, &added))
            (page.field("edits", l.pick("Files that others have edited since", "Fichiers retouchés depuis par d’autres")).choices(&edits))
            button.secondary { (l.pick("Show the preview", "Afficher l’aperçu")) }
        }
    }
}
