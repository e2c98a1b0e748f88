//! The list of problems, with one entry for each code and for each site or rack that is down.

use std::cmp::Reverse;

use maud::{Markup, html};
use proto::{printable, wire};

use super::{ATTACK, Page, class, for_operators};
use crate::health::{
    Code, Problem, Severity, Subject, alarms, close_command, dark_sites, keys, ledgers, operator,
    recovery_commands,
};
use crate::space::quota_percent;
use crate::summary::{are_all_down, racks};

/// An entry shows at most this many places. The details for operators have all.
const PLACES_MAX: usize = 8;
/// The codes that the entry of a site or a rack explains.
const OF_NODES: [&str; 3] = ["NODE_SILENT", "DISK_FAILED", "DISK_NOT_SERVED"];

/// An entry of the list.
pub(super) struct Finding<'a> {
    pub(super) severity: Severity,
    sentence: &'static str,
    places: Vec<Markup>,
    problems: Vec<&'a Problem>,
}

impl Page<'_> {
    /// The entries, the worst first.
    pub(super) fn findings(&self) -> Vec<Finding<'_>> {
        let (language, mut rest) = (self.language, Vec::from_iter(&self.problems));
        // The code of a dark site makes its entry, which stands for its racks and nodes, too.
        let dark_sites = dark_sites(self.status);
        rest.retain(|problem| !dark_sites.values().any(|nodes| self.is_explained_by(nodes, problem)));
        let mut of_racks = Vec::new();
        for ((site, rack), nodes) in racks(self.status) {
            // The loss of a rack's only node is the loss of a node.
            if nodes.len() > 1 && are_all_down(&nodes) && !dark_sites.contains_key(site) {
                let problems = rest.extract_if(.., |problem| self.is_explained_by(&nodes, problem)).collect();
                of_racks.push(self.rack_down(site, rack, &nodes, problems));
            }
        }
        let mut findings = Vec::new();
        while let Some(first) = rest.first().copied() {
            let problems: Vec<&Problem>;
            (problems, rest) = rest.into_iter().partition(|problem| problem.code == first.code);
            let plain = Code::named(first.code).map_or([first.code; 2], |code| code.plain);
            let (severity, sentence) = (first.severity(), language.pick(plain[0], plain[1]));
            let places = problems.iter().filter_map(|problem| self.describe(problem)).collect();
            findings.push(Finding { severity, sentence, places, problems });
        }
        // A rack is the cause of most other entries, but an attack goes on while the reader reads.
        let attacks = findings.iter().rposition(|finding| ATTACK.contains(&finding.problems[0].code));
        let after = attacks.map_or(0, |index| index + 1);
        findings.splice(after..after, of_racks);
        findings.sort_by_key(|finding| Reverse(finding.severity));
        findings
    }

    /// Whether the problem only says that one of these nodes, or one of their disks, is missing.
    fn is_explained_by(&self, down: &[&wire::Node], problem: &Problem) -> bool {
        let (node, _) = problem.subject.locate(self.status);
        OF_NODES.contains(&problem.code) && node.is_some_and(|node| down.contains(&node))
    }

    fn rack_down<'a>(
        &self,
        site: &str,
        rack: &str,
        nodes: &[&wire::Node],
        problems: Vec<&'a Problem>,
    ) -> Finding<'a> {
        let language = self.language;
        let ids = Vec::from_iter(nodes.iter().map(|node| node.id.to_string())).join(", ");
        let place = html! {
            strong { "Site " (site) (language.pick(", rack ", ", armoire ")) (rack) }
            (language.pick(": servers ", "\u{a0}: serveurs ")) (ids)
        };
        let sentence = language.pick(
            "A whole rack does not answer. Check its power and its network.",
            "Une armoire entière ne répond pas. Vérifiez son alimentation et son réseau.",
        );
        Finding { severity: Severity::Critical, sentence, places: vec![place], problems }
    }

    pub(super) fn broken(&self, findings: &[Finding<'_>]) -> Markup {
        let language = self.language;
        let urgency = |finding: &Finding<'_>| match finding.severity {
            // A tenant freezes itself in an emergency, and only an operator can help it further.
            _ if finding.problems.iter().any(|problem| problem.code == "TENANT_FROZEN") => {
                language.pick("Now", "Urgent")
            }
            Severity::Critical => language.pick("Now", "Urgent"),
            Severity::Warning => language.pick("Soon", "À traiter"),
            Severity::Info => "Information",
        };
        html! {
            @if !findings.is_empty() {
                h2 { (language.pick("What needs attention?", "Que faut-il traiter\u{a0}?")) }
                ul.findings { @for finding in findings {
                    li class=(class(finding.severity)) {
                        p { span.urgency { (urgency(finding)) } " " (finding.sentence) }
                        @for place in finding.places.iter().take(PLACES_MAX) { div.place { (place) } }
                        @if finding.places.len() > PLACES_MAX {
                            @let more = finding.places.len() - PLACES_MAX;
                            p { (language.pick(format!("And {more} more."), format!("Et {more} de plus."))) }
                        }
                        (for_operators(language, &html! { @for problem in &finding.problems {
                            p { code { (problem.code) } ": " (printable(&problem.text)) br; "Next: " (printable(&problem.next)) }
                        } }))
                    }
                } }
            }
        }
    }

    /// The place of a problem, and the facts that a reader needs at once.
    fn describe(&self, problem: &Problem) -> Option<Markup> {
        let (place, facts) = (self.place(&problem.subject), self.facts(problem));
        (place.is_some() || facts.is_some()).then(|| {
            html! {
                @if let Some(place) = &place { strong { (printable(place)) } }
                @if place.is_some() && facts.is_some() { (self.language.pick(": ", "\u{a0}: ")) }
                @if let Some(facts) = &facts { (facts) }
            }
        })
    }

    fn place(&self, subject: &Subject) -> Option<String> {
        let language = self.language;
        Some(match (subject, subject.locate(self.status)) {
            (Subject::Meta(id), _) => {
                format!("{} {id}", language.pick("Metadata server", "Serveur de métadonnées"))
            }
            (Subject::Site(name), _) => format!("Site {name}"),
            (Subject::Gateway(name), _) => format!("{} {name}", language.pick("Gateway", "Passerelle")),
            (Subject::Tenant(name) | Subject::Client(name), _) => name.clone(),
            (Subject::Vault(name), _) if !name.is_empty() => name.clone(),
            (Subject::Key { tenant, id }, _) => format!("{tenant}, {} {id}", language.pick("key", "clé")),
            (_, (Some(wire::Node { id, site, rack, .. }), disk)) => {
                let bay = disk.map(|disk| format!(", {} {}", language.pick("bay", "emplacement"), disk.name));
                let bay = bay.unwrap_or_default();
                language.pick(
                    format!("Site {site}, rack {rack}, server {id}{bay}"),
                    format!("Site {site}, armoire {rack}, serveur {id}{bay}"),
                )
            }
            (_, (None, _)) => return None,
        })
    }

    fn facts(&self, problem: &Problem) -> Option<Markup> {
        let (language, status) = (self.language, self.status);
        let dated =
            |english, french, time_ms| format!("{} {}", language.pick(english, french), self.time(time_ms));
        let text = match (problem.code, &problem.subject) {
            ("MASS_DELETION", Subject::Tenant(name)) => {
                // The problems of a tenant's suspects are in the order of its alarms.
                let of_tenant =
                    |other: &&Problem| (other.code, &other.subject) == (problem.code, &problem.subject);
                let place =
                    self.problems.iter().filter(of_tenant).position(|other| other.text == problem.text)?;
                let (ledger, alarm) =
                    alarms(status).filter(|(ledger, _)| ledger.tenant == *name).nth(place)?;
                return Some(self.mass_deletion(ledger, alarm));
            }
            ("TENANT_FROZEN", Subject::Tenant(name)) => {
                let (ledger, _) = ledgers(status).find(|(ledger, _)| ledger.tenant == *name)?;
                dated("since", "depuis le", ledger.frozen.as_ref()?.since_ms)
            }
            ("QUOTA_NEAR_FULL", Subject::Tenant(name)) => {
                format!("{}\u{a0}%", quota_percent(self.tenants.iter().find(|tenant| tenant.name == *name)?)?)
            }
            ("KEY_ENDS", Subject::Key { id, .. }) => {
                dated("valid until", "valable jusqu’au", keys(status).find(|key| key.id == *id)?.expires_ms)
            }
            ("CERTIFICATE_ENDS", Subject::Client(holder)) => {
                let end =
                    status.protection.as_ref()?.certificates.iter().find(|end| end.identity == *holder)?;
                dated("valid until", "valable jusqu’au", end.end_ms)
            }
            ("PURGES_HELD", _) => dated(
                "Until",
                "Jusqu’au",
                status.upkeep.as_ref()?.restoration.as_ref()?.orphans_kept_until_ms,
            ),
            ("NO_SLOTS", _) => return Some(html! { code lang="en" { (problem.next) } }),
            _ => return None,
        };
        Some(html! { (text) })
    }

    fn mass_deletion(&self, ledger: &wire::Ledger, alarm: &wire::MassDeletion) -> Markup {
        let language = self.language;
        let (files, size) = (language.count(alarm.versions, "file", "fichier"), language.size(alarm.bytes));
        let time = self.time(alarm.began_ms);
        let ago = language.duration(self.status.cluster_time_ms.saturating_sub(alarm.began_ms) / 1000);
        let actor = alarm.actor.clone().unwrap_or_default();
        let (source, name) = if actor.access_key.is_empty() {
            (language.pick("Main source: ", "Source principale\u{a0}: "), actor.to_string())
        } else {
            (
                language.pick("Main source: access key ", "Source principale\u{a0}: clé d’accès "),
                actor.access_key,
            )
        };
        let steps = language.pick(
            [
                "Stop all further changes:",
                "See what has changed:",
                "Lock the intruder out:",
                "Restore the files:",
                "Allow changes again:",
            ],
            [
                "Bloquer toute modification\u{a0}:",
                "Voir ce qui a changé\u{a0}:",
                "Couper l’accès de l’intrus\u{a0}:",
                "Restaurer les fichiers\u{a0}:",
                "Autoriser de nouveau les modifications\u{a0}:",
            ],
        );
        let commands = recovery_commands(ledger, alarm);
        let is_by_operator = alarm.actor.as_ref().and_then(operator).is_some();
        let closing = html! {
            p { (language.pick("If this was intended, end the alarm:", "Si c’était voulu, clore l’alerte\u{a0}:")) }
            (command_line(&close_command(ledger, alarm)))
        };
        html! {
            (language.pick(
                format!("{files} ({size}) since {time}, {ago} ago."),
                format!("{files} ({size}) depuis le {time}, il y a {ago}."),
            ))
            p {
                (source) strong { (printable(&name)) }
                @if !alarm.description.is_empty() { " (" (printable(&alarm.description)) ")" }
                @if !alarm.bucket.is_empty() {
                    (language.pick(", in bucket ", ", dans le compartiment ")) strong { (printable(&alarm.bucket)) }
                }
            }
            @if is_by_operator {
                (closing)
                p { (language.pick(
                    "Otherwise this certificate is stolen, and another operator takes these steps:",
                    "Sinon, ce certificat a été volé, et un autre exploitant suit ces étapes\u{a0}:",
                )) }
            }
            ol { @for (step, command) in steps.iter().zip(&commands) {
                @if let Some(command) = command { li { (step) (command_line(command)) } }
            } }
            @if !is_by_operator { (closing) }
        }
    }
}

/// A command that one click selects, and that wraps only between its words.
fn command_line(command: &str) -> Markup {
    html! { code.command lang="en" { @for (index, word) in command.split(' ').enumerate() {
        @if index > 0 { " " }
        span { (word) }
    } } }
}
