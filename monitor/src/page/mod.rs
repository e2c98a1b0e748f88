//! The status page: HTML without scripts, for readers without technical knowledge.
//!
//! `maud` escapes every value, so no name or reason becomes markup.

mod language;

use std::cmp::Reverse;

use maud::{DOCTYPE, Markup, PreEscaped, html};
use proto::{printable, wire};

pub use language::Language;

use crate::energy::Energy;
use crate::health::{Code, Problem, Severity, Subject, not_known, problems};
use crate::space::{Space, days_until_full, growth_bytes_per_day, tenant_bytes};
use crate::summary::{disks_tolerated, disks_up, nodes_up, repair_bytes, repair_seconds};

/// The `Content-Security-Policy` of the page, which loads and runs nothing.
pub const POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'";
/// A forecast reaches no further.
const FORECAST_DAYS_MAX: u64 = 3650;

/// The page of a cluster.
pub fn render(language: Language, status: &wire::GetStatusReply, tenants: &[wire::Tenant]) -> String {
    let page = Page { language, status, problems: problems(status) };
    let (time, leader) = (Language::time(status.cluster_time_ms), status.leader_id);
    let body = html! {
        (page.verdict()) (page.broken()) (page.repair()) (page.space()) (page.tenants(tenants)) (page.upkeep())
        footer {
            (language.pick(
                format!("As metadata server {leader} saw it at {time}. This page changes nothing."),
                format!("Vu par le serveur de métadonnées {leader} le {time}. Cette page ne modifie rien."),
            ))
        }
    };
    document(language, &body)
}

/// The page of a server that cannot learn the status.
pub fn render_unknown(language: Language, reason: &str) -> String {
    let body = html! {
        header.bad {
            h1 { (language.pick("The state of the storage is not known", "L’état du stockage est inconnu")) }
            p { (language.pick(
                "This server reaches too few of the servers that keep the list of files. Files may be unavailable until they are back. \
                 This does not mean that files are lost.",
                "Ce serveur joint trop peu des serveurs qui tiennent la liste des fichiers. Les fichiers peuvent être indisponibles \
                 jusqu’à leur retour. Cela ne signifie pas que des fichiers sont perdus.",
            )) }
        }
        (for_operators(language, &html! { p { (printable(reason)) } }))
    };
    document(language, &body)
}

fn document(language: Language, body: &Markup) -> String {
    let title = language.pick("Cadole: state of the storage", "Cadole : état du stockage");
    let (other, name) = language.pick(("fr", "Français"), ("en", "English"));
    let page = html! {
        (DOCTYPE)
        html lang=(language.tag()) {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta http-equiv="refresh" content="60";
                title { (title) }
                style { (PreEscaped(include_str!("style.css"))) }
            }
            body {
                nav { strong { (title) } a href={ "?lang=" (other) } lang=(other) { (name) } }
                main { (body) }
            }
        }
    };
    page.into_string()
}

fn for_operators(language: Language, details: &Markup) -> Markup {
    html! { details { summary { (language.pick("For operators", "Pour les exploitants (en anglais)")) } div lang="en" { (details) } } }
}

fn severity(problem: &Problem) -> Severity {
    Code::named(problem.code).map_or(Severity::Warning, |code| code.severity)
}

struct Page<'a> {
    language: Language,
    status: &'a wire::GetStatusReply,
    problems: Vec<Problem>,
}

impl Page<'_> {
    fn has(&self, codes: &[&str]) -> bool {
        self.problems.iter().any(|problem| codes.contains(&problem.code))
    }

    fn verdict(&self) -> Markup {
        let (language, tolerated) = (self.language, disks_tolerated(self.status));
        let is_damaged = self.has(&["UNREADABLE", "SET_ASIDE", "CONTRADICTION"]);
        let (class, english, french) = match self.problems.iter().map(severity).max() {
            _ if is_damaged => {
                ("bad", "Some data may be unreadable", "Certaines données peuvent être illisibles")
            }
            _ if tolerated == Some(0) => {
                ("bad", "The data is readable, but at risk", "Les données sont lisibles, mais menacées")
            }
            Some(Severity::Critical) => {
                ("bad", "An operator has to act now", "Un exploitant doit intervenir sans attendre")
            }
            Some(Severity::Warning) => (
                "mind",
                "The data is safe, but something needs attention",
                "Les données sont en sécurité, mais un point est à traiter",
            ),
            Some(Severity::Info) => ("good", "The data is safe", "Les données sont en sécurité"),
            None => (
                "good",
                "The data is safe, and nothing is broken",
                "Les données sont en sécurité, et rien n’est en panne",
            ),
        };
        let margin = tolerated.filter(|_| !is_damaged).map(|disks| match disks {
            0 => language
                .pick(
                    "If one more disk fails, some files cannot be read.",
                    "Si un disque de plus tombe en panne, certains fichiers seront illisibles.",
                )
                .to_owned(),
            disks => {
                let disks = language.count(disks as u64, "more disk", "disque");
                language.pick(
                    format!("No file would be lost if {disks} failed now."),
                    format!("Aucun fichier ne serait perdu en cas de panne de {disks} de plus."),
                )
            }
        });
        let ((nodes_up, nodes), (disks_up, disks)) = (nodes_up(self.status), disks_up(self.status));
        html! {
            header class=(class) {
                h1 { (language.pick(english, french)) }
                @if let Some(margin) = margin { p { (margin) } }
                p { (language.pick(
                    format!("Working: {nodes_up} of {nodes} storage servers, {disks_up} of {disks} disks."),
                    format!("En service : {nodes_up} serveurs de stockage sur {nodes}, {disks_up} disques sur {disks}."),
                )) }
            }
        }
    }

    fn broken(&self) -> Markup {
        let (language, mut problems) = (self.language, Vec::from_iter(&self.problems));
        problems.sort_by_key(|problem| Reverse(severity(problem)));
        let class = |problem| match severity(problem) {
            Severity::Critical => "bad",
            Severity::Warning => "mind",
            Severity::Info => "good",
        };
        html! {
            @if !problems.is_empty() {
                h2 { (language.pick("What is broken?", "Qu’est-ce qui ne va pas ?")) }
                ul { @for problem in problems {
                    li class=(class(problem)) {
                        p { (Code::named(problem.code).map_or(problem.code, |code| language.pick(code.plain[0], code.plain[1]))) }
                        @if let Some(place) = self.place(problem.subject) { p { strong { (place) } } }
                        (for_operators(language, &html! {
                            p { code { (problem.code) } ": " (printable(&problem.text)) }
                            p { "Next: " (printable(&problem.next)) }
                        }))
                    }
                } }
            }
        }
    }

    fn place(&self, subject: Subject) -> Option<String> {
        let language = self.language;
        if let Subject::Meta(id) = subject {
            return Some(format!("{} {id}", language.pick("Metadata server", "Serveur de métadonnées")));
        }
        let (Some(wire::Node { id, site, rack, .. }), disk) = subject.locate(self.status) else {
            return None;
        };
        let bay = disk
            .map(|disk| format!(", {} {}", language.pick("bay", "emplacement"), disk.name))
            .unwrap_or_default();
        Some(language.pick(
            format!("Site {site}, rack {rack}, server {id}{bay}"),
            format!("Site {site}, armoire {rack}, serveur {id}{bay}"),
        ))
    }

    fn repair(&self) -> Markup {
        let (language, status) = (self.language, self.status);
        let size = language.size(repair_bytes(status));
        let text = match repair_seconds(status) {
            _ if self.has(&["OUTAGE", "UNREADABLE"]) => language.pick(
                "The repair waits until the servers are back, or until an operator gives them up.",
                "La réparation attend le retour des serveurs, ou qu’un exploitant les déclare perdus.",
            ).to_owned(),
            Some(0) if status.slots_missing == 0 => return html! {},
            None if status.slots_rebuilding == 0 => language.pick(
                format!("The disks may come back. If they do not, {size} have to be repaired. The duration appears here once the repair has begun."),
                format!("Les disques peuvent revenir. Sinon, il faudra réparer {size}. La durée s’affichera ici dès le début de la réparation."),
            ),
            Some(0) | None => language.pick(
                "The repair is under way. Its duration is not known yet.",
                "La réparation est en cours. Sa durée n’est pas encore connue.",
            ).to_owned(),
            Some(seconds) => {
                let time = language.duration(seconds);
                language.pick(
                    format!("At the present speed, the remaining {size} need {time}."),
                    format!("Au rythme actuel, les {size} restants demandent {time}."),
                )
            }
        };
        html! { h2 { (language.pick("When is everything repaired?", "Quand tout sera-t-il réparé ?")) } p { (text) } }
    }

    fn space(&self) -> Markup {
        let (language, space) = (self.language, Space::of(self.status));
        let usable = space.without_largest(self.status.fullness.unwrap_or_default().full_percent);
        let percent = (u128::from(space.used_bytes) * 100).checked_div(usable.into()).unwrap_or(0);
        let (used, all) = (language.size(space.used_bytes), language.size(usable));
        let growth = growth_bytes_per_day(self.status);
        let forecast = match days_until_full(usable.saturating_sub(space.used_bytes), growth) {
            Some(0) => language
                .pick("More disks are needed now.", "Il faut ajouter des disques dès maintenant.")
                .to_owned(),
            Some(days) if days <= FORECAST_DAYS_MAX => {
                let time = language.duration(days * 86_400);
                language.pick(
                    format!("At the recent growth, it is full in about {time}."),
                    format!("Au rythme récent, il sera plein dans {time} environ."),
                )
            }
            _ if growth.is_some() => language
                .pick(
                    "At the recent growth, it is not full within ten years.",
                    "Au rythme récent, il ne sera pas plein avant dix ans.",
                )
                .to_owned(),
            _ => language
                .pick(
                    "A forecast needs the measurements of two days.",
                    "Une prévision demande deux jours de mesures.",
                )
                .to_owned(),
        };
        html! {
            h2 #space { (language.pick("How full is the storage?", "Le stockage est-il plein ?")) }
            meter min="0" max="100" low="75" high="90" optimum="0" value=(percent) aria-labelledby="space" {}
            p { strong { (language.pick(format!("{percent}\u{a0}% full: {used} of {all}."), format!("Plein à {percent}\u{a0}% : {used} sur {all}."))) } " " (forecast) }
            p { small { (language.pick(
                "These figures include the spare parts that protect the files, and leave room to repair a whole rack.",
                "Ces chiffres incluent la redondance qui protège les fichiers, et réservent la place pour réparer une armoire entière.",
            )) } }
        }
    }

    fn tenants(&self, tenants: &[wire::Tenant]) -> Markup {
        let (language, mut tenants) = (self.language, Vec::from_iter(tenants));
        tenants.sort_by_key(|tenant| Reverse(tenant_bytes(tenant)));
        html! {
            h2 { (language.pick("Who uses what?", "Qui utilise quoi ?")) }
            @if tenants.is_empty() {
                p { (language.pick("There is no organisation yet.", "Il n’y a pas encore d’organisme.")) }
            } @else {
                table {
                    thead { tr { @for title in language.pick(["Organisation", "Files", "Size", "Limit"], ["Organisme", "Fichiers", "Taille", "Limite"]) { th { (title) } } } }
                    tbody { @for tenant in tenants { tr {
                        td { (tenant.name) }
                        td { (language.number(tenant.objects)) }
                        td { (language.size(tenant_bytes(tenant))) }
                        td { (tenant.quota.and_then(|quota| quota.bytes).map_or("–".to_owned(), |bytes| language.size(bytes))) }
                    } } }
                }
            }
        }
    }

    fn upkeep(&self) -> Markup {
        let (language, status) = (self.language, self.status);
        let upkeep = status.upkeep.clone().unwrap_or_default();
        let ago =
            |time_ms: u64| match language.duration(status.cluster_time_ms.saturating_sub(time_ms) / 1000) {
                _ if time_ms == 0 => language.pick("never", "jamais").to_owned(),
                time => language.pick(format!("{time} ago"), format!("il y a {time}")),
            };
        html! {
            h2 { (language.pick("Precautions and energy", "Précautions et énergie")) }
            p { (language.pick("Last backup of the list of files: ", "Dernière sauvegarde de la liste des fichiers : ")) (ago(upkeep.backup_ms)) "." }
            p { (language.pick("Last test of a restore: ", "Dernier essai de restauration : ")) (ago(upkeep.drill_ms)) "." }
            p { @if not_known(status).is_empty() {
                (language.pick("All disks were read and verified recently.", "Tous les disques ont été relus et vérifiés récemment."))
            } @else {
                (language.pick("Some disks have not been read and verified recently.", "Certains disques n’ont pas été relus et vérifiés récemment."))
            } }
            @if let Some(energy) = Energy::total(status) {
                p {
                    (language.pick("Power of the storage servers: ", "Puissance des serveurs de stockage : ")) (language.scaled(energy.watts, "W"))
                    @if let Some(monthly) = energy.watt_hours_per_tb_month().filter(|_| energy.used_bytes >= 1_000_000_000_000) {
                        (language.pick(", or ", ", soit ")) (language.scaled(monthly, "Wh")) (language.pick(" for each TB and month", " par To et par mois"))
                    }
                    (match energy.source {
                        wire::PowerSource::Meter => language.pick(" (measured).", " (mesure)."),
                        wire::PowerSource::Rapl => language.pick(" (partly measured, partly modelled).", " (en partie mesure, en partie modèle)."),
                        wire::PowerSource::Model => language.pick(" (modelled, not measured).", " (modèle, et non mesure)."),
                    })
                }
            }
        }
    }
}
