//! The evidence for an alarm: the losses of each author in each bucket over time, beside its usual level.

use maud::{Markup, html};
use proto::Level;
use proto::limits::HOUR_MS;
use proto::wire::portal_reply::Answer;
use proto::wire::portal_request::Call;
use proto::wire::{PortalEmpty, PortalLosses, PortalTrail};

use super::{Page, authors};
use crate::failure::Failure;
use crate::gateways::unexpected;
use crate::language::{tr, zoned};
use crate::view::chart;
use crate::view::elements::{Tone, badge, name, table};
use crate::web::response::Outcome;

pub(super) async fn show(page: &Page<'_>) -> Outcome {
    page.require_level(Level::AUTHORS)?;
    let l = page.language;
    let losses = read(page).await?;
    let content = html! {
        div.row { p { (l.pick(
            "Each chart shows the files that one author has deleted or replaced in one bucket. A program’s temporary files and a bucket’s declared routine are left out.",
            "Chaque graphique montre les fichiers qu’un auteur a supprimés ou remplacés dans un compartiment. Les fichiers temporaires d’un logiciel et les habitudes déclarées d’un compartiment n’y figurent pas.",
        )) } }
        @if losses.trails.is_empty() {
            p.card.empty { (l.pick("No such loss was recorded lately.", "Aucune perte de ce type n’a été enregistrée récemment.")) }
        }
        @for trail in &losses.trails { section.card { h2 { (heading(page, trail)) } (evidence(page, &losses, trail)) } }
        @if losses.omitted > 0 {
            @let omitted = l.number(losses.omitted);
            p { (tr!(l, "Smaller charts that are left out: {omitted}.", "Graphiques de moindre importance non affichés : {omitted}.")) }
        }
        a href=(page.url("emergency")) { (l.pick("Back to the emergency steps", "Retour aux étapes d’urgence")) }
    };
    Ok(page.respond(l.pick("Losses over time", "Évolution des pertes"), &content))
}

pub(super) async fn read(page: &Page<'_>) -> Result<PortalLosses, Failure> {
    match page.read(Call::Losses(PortalEmpty {})).await? {
        Answer::Losses(losses) => Ok(losses),
        _ => Err(unexpected()),
    }
}

pub(super) fn heading(page: &Page<'_>, trail: &PortalTrail) -> Markup {
    let l = page.language;
    html! {
        (l.pick("Bucket ", "Compartiment ")) (name(&trail.bucket))
        @if trail.is_suspect { " " (badge(Tone::Bad, l.pick("Alarm", "Alerte"))) }
    }
}

/// The author of a trail, its chart, and the same numbers as a table.
pub(super) fn evidence(page: &Page<'_>, losses: &PortalLosses, trail: &PortalTrail) -> Markup {
    let l = page.language;
    let lost = l.count(trail.series.iter().copied().fold(0, u64::saturating_add), "file", "fichier");
    let usual = l.number(trail.usual_per_day);
    let width = l.count(losses.column_ms / HOUR_MS, "hour", "heure");
    let summary =
        tr!(l, "Lost: {lost}. On a usual day: {usual}.", "Pertes : {lost}. Un jour habituel : {usual}.");
    let ends = [hour(page, losses.from_ms), l.pick("Now", "Maintenant").to_owned()];
    let title = l.pick("Losses over time", "Évolution des pertes");
    let columns = l.pick(["From", "Deleted or replaced"], ["À partir du", "Supprimés ou remplacés"]);
    let rows = (0_u64..).zip(&trail.series).filter(|(_, lost)| **lost > 0).map(|(column, lost)| {
        let from_ms = losses.from_ms.saturating_add(column.saturating_mul(losses.column_ms));
        [html! { (hour(page, from_ms)) }, html! { (l.number(*lost)) }]
    });
    html! {
        p { (authors::linked(page, &trail.author.clone().unwrap_or_default())) }
        (chart::losses(l, trail, ends, &summary))
        p {
            (tr!(l, "In all: {lost}. One bar covers {width}.", "Au total : {lost}. Une barre couvre {width}."))
            @if trail.routine > 0 {
                @let routine = l.count(trail.routine, "file", "fichier");
                (tr!(l, " In addition, the bucket’s routine explains the deletion of {routine}.", " En outre, les habitudes du compartiment expliquent la suppression de {routine}."))
            }
        }
        @if trail.series.iter().any(|lost| *lost > 0) {
            details { summary { (l.pick("Show as a table", "Afficher sous forme de tableau")) } (table(title, columns, rows)) }
        }
    }
}

fn hour(page: &Page<'_>, time_ms: u64) -> String {
    let time = zoned(time_ms, &page.visit.portal.zone);
    format!("{}, {}", page.language.date(&time), time.strftime("%H:%M"))
}
