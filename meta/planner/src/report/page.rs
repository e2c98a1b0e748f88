//! One HTML page for the people who approve a purchase. It loads nothing, and has no script.

use maud::{DOCTYPE, Markup, PreEscaped, html};
use monitor::page::Language;
use placement::FailureDomain;

use super::{PartWords, Report, odds};
use crate::Comparison;
use crate::comparison::possible;

/// The page of a comparison.
pub fn html(comparison: &Comparison, language: Language) -> String {
    let report = Report::new(comparison, language);
    let title = language.pick("Cadole: plan for the storage", "Cadole : plan du stockage");
    let page = html! {
        (DOCTYPE)
        html lang=(language.tag()) {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) }
                style { (PreEscaped(include_str!("style.css"))) }
            }
            body { main {
                p { strong { (title) } }
                header.impossible[comparison.verdict.is_err()] { h1 { (report.verdict) } p { (report.demand.join(" ")) } }
                ul { @for note in &report.notes { li { (note) } } }
                @if !report.columns.is_empty() { (chart(comparison, language)) (table(comparison, &report, language)) }
                h2 { (language.pick("Assumptions", "Hypothèses")) }
                ul { @for assumption in &report.assumptions { li { (assumption) } } }
            } }
        }
    };
    page.into_string()
}

fn is_recommended(comparison: &Comparison, name: &str) -> bool {
    comparison.verdict.as_deref() == Ok(name)
}

/// Explains the name of the recommended profile, or else of the first one.
fn example(comparison: &Comparison, language: Language) -> String {
    let Some((candidate, _)) = comparison.recommended().or(possible(&comparison.candidates).next()) else {
        return String::new();
    };
    let profile = &candidate.profile;
    let [k, m, all, lost] = [profile.k(), profile.m(), profile.slots(), profile.losses_max()];
    let name = profile.name();
    language.pick(
        format!("The profile {name} cuts a file into {k} parts, and adds {m} parts of redundancy. Any {lost} of these {all} may be lost."),
        format!("Le profil {name} coupe un fichier en {k} parts, et ajoute {m} parts de redondance. On peut perdre {lost} de ces {all} parts, n’importe lesquelles."),
    )
}

/// A bar of disks for each profile, divided into data, redundancy and free space.
fn chart(comparison: &Comparison, language: Language) -> Markup {
    let disk_bytes = comparison.wish.hardware.disk_bytes as f64;
    let data_bytes = comparison.wish.demand.stored_bytes();
    let disks_max = possible(&comparison.candidates).map(|(_, proposal)| proposal.disks).fold(1, u64::max);
    let width = |bytes: f64| format!("width:{:.1}%", 100.0 * bytes / disk_bytes / disks_max as f64);
    let PartWords { any, after_loss, .. } = PartWords::of(&comparison.wish, language);
    let title = if comparison.wish.hardware.failure_domain == FailureDomain::Site {
        language.pick(
            "Disks of all sites together, for each profile",
            "Disques de tous les sites, pour chaque profil",
        )
    } else {
        language
            .pick("Disks of the main site, for each profile", "Disques du site principal, pour chaque profil")
    };
    html! {
        h2 { (title) }
        p { (example(comparison, language)) }
        p.legend {
            span { i.data {} (language.pick("data", "données")) }
            span { i.parity {} (language.pick("redundancy", "redondance")) }
            span { i.free {} (language.pick("reserve", "réserve")) }
        }
        @for (candidate, proposal) in possible(&comparison.candidates) {
            @let name = candidate.profile.name().as_str();
            @let used_bytes = proposal.used_bytes as f64;
            figure.recommended[is_recommended(comparison, name)] {
                figcaption {
                    strong { (name) " · " (language.count(proposal.disks, "disk", "disque")) }
                    span {
                        (language.pick("yearly risk: ", "risque annuel\u{a0}: ")) (odds(language, proposal.risk.total()))
                        @if proposal.risk.disks_after_rack.is_none() {
                            (language.pick(format!("; the loss of {any} destroys data"), format!("\u{a0}; la perte d’{any} détruit des données")))
                        } @else if proposal.risk.disks_after_rack == Some(0) {
                            (language.pick("; no redundancy ", "\u{a0}; sans redondance ")) (after_loss)
                        }
                    }
                }
                div.bar aria-hidden="true" {
                    i.data style=(width(data_bytes)) {}
                    i.parity style=(width(used_bytes - data_bytes)) {}
                    i.free style=(width(proposal.disks as f64 * disk_bytes - used_bytes)) {}
                }
            }
        }
    }
}

fn table(comparison: &Comparison, report: &Report, language: Language) -> Markup {
    html! {
        h2 { (language.pick("All figures", "Tous les chiffres")) }
        div.wide tabindex="0" { table {
            colgroup { col; @for name in &report.columns { col.recommended[is_recommended(comparison, name)]; } }
            tr { td {} @for name in &report.columns { th scope="col" { (name) } } }
            @for (label, cells) in &report.rows {
                tr { th scope="row" { (label) } @for cell in cells { td { (cell) } } }
            }
        } }
    }
}
