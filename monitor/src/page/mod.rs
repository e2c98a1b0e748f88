//! The status page: HTML without scripts, for readers without technical knowledge.
//!
//! `maud` escapes every value, so no name or reason becomes markup.

mod findings;
mod language;
mod racks;
mod sites;
#[cfg(test)]
mod tests;
mod usage;

use jiff::tz::TimeZone;
use maud::{DOCTYPE, Markup, PreEscaped, html};
use proto::{printable, wire};

pub use language::Language;

use self::findings::Finding;
use crate::energy::Energy;
use crate::health::{Problem, Severity, not_known, notices, problems};
use crate::summary::{
    awaited_disks, disks_tolerated, disks_up, gateways_up, members_up, nodes_up, repair_bytes, repair_seconds,
};

/// The `Content-Security-Policy` of the page, which loads and runs nothing.
pub const POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'";
/// The codes that mean that some files cannot be read.
const DAMAGE: &[&str] = &["UNREADABLE", "SET_ASIDE", "CONTRADICTION"];
/// The codes that may mean an attack.
const ATTACK: &[&str] = &["MASS_DELETION", "MASS_READ", "VAULT_MASS_CHANGE", "VAULT_CONFLICT"];

/// The page of a cluster.
pub fn render(
    language: Language,
    zone: &TimeZone,
    status: &wire::GetStatusReply,
    tenants: &[wire::Tenant],
) -> String {
    let status = &sites::without_object_names(status.clone());
    let page = Page {
        language,
        zone,
        status,
        tenants,
        problems: [problems(status), notices(status, tenants)].concat(),
    };
    let findings = page.findings();
    let time = page.time(status.cluster_time_ms);
    let leader = status.leader_id;
    let body = html! {
        (page.verdict(&findings)) (page.broken(&findings)) (page.repair()) (page.sites()) (page.racks())
        (page.space()) (page.history()) (page.tenants()) (page.upkeep())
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

/// The class of the style sheet for a severity.
fn class(severity: Severity) -> &'static str {
    match severity {
        Severity::Critical => "bad",
        Severity::Warning => "mind",
        Severity::Info => "good",
    }
}

struct Page<'a> {
    language: Language,
    zone: &'a TimeZone,
    status: &'a wire::GetStatusReply,
    tenants: &'a [wire::Tenant],
    /// The problems and the notices.
    problems: Vec<Problem>,
}

impl Page<'_> {
    /// `2026-12-25 19:10 CET`. Tenants read local times in the portal, and tell them on the phone.
    fn time(&self, time_ms: u64) -> String {
        let time = i64::try_from(time_ms).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
        time.unwrap_or(jiff::Timestamp::MAX)
            .to_zoned_datetime(self.zone.clone())
            .strftime("%F %R %Z")
            .to_string()
    }

    fn has(&self, codes: &[&str]) -> bool {
        self.problems.iter().any(|problem| codes.contains(&problem.code))
    }

    /// `3 hours ago`, or `never` for 0.
    fn ago(&self, time_ms: u64) -> String {
        let language = self.language;
        match language.duration(self.status.cluster_time_ms.saturating_sub(time_ms) / 1000) {
            _ if time_ms == 0 => language.pick("never", "jamais").to_owned(),
            time => language.pick(format!("{time} ago"), format!("il y a {time}")),
        }
    }

    /// The class and the text of the banner's title.
    fn headline(&self, worst: Option<Severity>) -> (&'static str, &'static str) {
        let (class, english, french) = match worst {
            _ if self.has(DAMAGE) => {
                ("bad", "Some data may be unreadable", "Certaines données peuvent être illisibles")
            }
            _ if self.has(ATTACK) => (
                "bad",
                "Possible attack: an operator has to act now",
                "Attaque possible\u{a0}: un exploitant doit intervenir sans attendre",
            ),
            _ if disks_tolerated(self.status) == Some(0) => {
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
        (class, self.language.pick(english, french))
    }

    fn verdict(&self, findings: &[Finding<'_>]) -> Markup {
        let (language, status) = (self.language, self.status);
        let (class, headline) = self.headline(findings.first().map(|finding| finding.severity));
        // Spare disks are no comfort when files are damaged or being deleted.
        let tolerated = disks_tolerated(status).filter(|_| !self.has(DAMAGE) && !self.has(ATTACK));
        let margin = tolerated.map(|disks| match disks {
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
        let sites = status.site_tolerance.filter(|_| tolerated.is_some()).map(|tolerance| match tolerance.sites() {
            0 => language.pick(
                "If a whole site failed now, some files might be out of reach.",
                "Si un site entier tombait en panne maintenant, certains fichiers pourraient être inaccessibles.",
            ),
            _ => language.pick(
                "All files would also survive the loss of a whole site.",
                "Tous les fichiers survivraient aussi à la perte d’un site entier.",
            ),
        });
        let counts = [
            (language.pick("Storage servers", "Serveurs de stockage actifs"), nodes_up(status)),
            (language.pick("Disks", "Disques actifs"), disks_up(status)),
            (language.pick("Metadata servers", "Serveurs de métadonnées actifs"), members_up(status)),
            (language.pick("Gateways", "Passerelles actives"), gateways_up(status)),
        ];
        html! {
            header class=(class) {
                h1 { (headline) }
                @if let Some(margin) = margin { p { (margin) } }
                @if let Some(sites) = sites { p { (sites) } }
                dl { @for (name, (up, all)) in counts { div {
                    dt { (name) }
                    dd { @if all == 0 {
                        (language.pick("none known", "aucune trace"))
                    } @else {
                        (language.pick(format!("{up} of {all} up"), format!("{up} sur {all}")))
                    } }
                } } }
            }
        }
    }

    fn repair(&self) -> Markup {
        let (language, status) = (self.language, self.status);
        let size = language.size(repair_bytes(status));
        let text = match repair_seconds(status) {
            _ if self.has(&["UNREADABLE"]) => language.pick(
                "Unreadable files cannot be repaired until their disks are back.",
                "Les fichiers illisibles ne peuvent pas être réparés avant le retour de leurs disques.",
            ).to_owned(),
            _ if !awaited_disks(status).is_empty() => language.pick(
                "No repair of the missing disks begins by itself, because this looks like a failure of power or network. \
                 An operator has to bring the servers back, or give them up.",
                "La réparation des disques manquants ne commencera pas d’elle-même, car il semble s’agir d’une panne d’électricité \
                 ou de réseau. Un exploitant doit remettre les serveurs en service, ou les déclarer perdus.",
            ).to_owned(),
            None if status.slots_rebuilding == 0 && !status.disks_out.is_empty() => language.pick(
                format!("The repair of {size} is due, but has not begun. If this lasts, no other disk can take the data, and an operator has to replace or add disks."),
                format!("La réparation de {size} aurait dû commencer. Si cela dure, aucun autre disque ne peut recevoir les données, et un exploitant doit remplacer ou ajouter des disques."),
            ),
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

    fn upkeep(&self) -> Markup {
        let (language, status) = (self.language, self.status);
        let upkeep = status.upkeep.clone().unwrap_or_default();
        html! {
            h2 { (language.pick("Precautions and energy", "Précautions et énergie")) }
            p { (language.pick("Last backup of the list of files: ", "Dernière sauvegarde de la liste des fichiers : ")) (self.ago(upkeep.backup_ms)) "." }
            p { (language.pick("Last test of a restore: ", "Dernier essai de restauration : ")) (self.ago(upkeep.drill_ms)) "." }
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
