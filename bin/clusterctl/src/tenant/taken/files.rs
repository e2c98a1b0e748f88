//! The table and the summary that a town gets after a theft.

use std::cmp::Reverse;

use ::s3::records::{Cause, Gap};
use monitor::page::Language;
use proto::printable;
use proto::text::{quoted, spreadsheet_cell};

use super::Report;
use super::totals::Total;
use crate::shared::output::exact_time;

/// The folders and the addresses that the summary names.
const LINES_MAX: usize = 20;

/// `2027-01-09 15:04:05`, which spreadsheets take for a time.
fn utc(time_ms: u64) -> String {
    exact_time(time_ms / 1000 * 1000).replace('T', " ").replace('Z', "")
}

/// A file as in RFC 4180. Excel needs the byte order mark for UTF-8, and its French version needs semicolons.
pub(super) fn table(report: &Report, l: Language) -> String {
    let separator = l.pick(",", ";");
    let header = l.pick(
        [
            "Bucket",
            "File",
            "Version",
            "Size in bytes",
            "Bytes sent",
            "Requests",
            "First read (UTC)",
            "Last read (UTC)",
            "Address",
            "Copied to",
        ],
        [
            "Compartiment",
            "Fichier",
            "Version",
            "Taille en octets",
            "Octets envoyés",
            "Requêtes",
            "Première lecture (UTC)",
            "Dernière lecture (UTC)",
            "Adresse",
            "Copié vers",
        ],
    );
    let mut text = format!("\u{feff}{}\r\n", header.map(spreadsheet_cell).join(separator));
    for object in &report.taken.objects {
        let cells = [
            spreadsheet_cell(&object.bucket),
            spreadsheet_cell(&String::from_utf8_lossy(&object.key)),
            // A spreadsheet would round a number of more than 15 digits.
            spreadsheet_cell(&object.version.to_string()),
            object.size.to_string(),
            object.bytes.to_string(),
            object.requests.to_string(),
            utc(object.first_ms),
            utc(object.last_ms),
            spreadsheet_cell(&object.address),
            spreadsheet_cell(&object.copied_to),
        ];
        text += &cells.join(separator);
        text += "\r\n";
    }
    text
}

pub(super) fn gap_text(gap: &Gap, l: Language) -> String {
    let cause = match &gap.cause {
        Cause::NoRecords => l
            .pick(
                "the records were off or have expired, or no gateway ran",
                "les traces étaient désactivées ou ont expiré, ou aucune passerelle ne fonctionnait",
            )
            .to_owned(),
        Cause::Hole(gateway) => {
            let gateway = printable(gateway);
            l.pick(
                format!("records of gateway {gateway} are missing"),
                format!("des traces de la passerelle {gateway} manquent"),
            )
        }
        Cause::End(gateway) => {
            let gateway = printable(gateway);
            l.pick(
                format!("gateway {gateway} has crashed, or could not store its records"),
                format!(
                    "la passerelle {gateway} s’est arrêtée brutalement, ou n’a pas pu enregistrer ses traces"
                ),
            )
        }
        Cause::Unrecorded => l
            .pick(
                "a gateway that stored no records has served the key",
                "une passerelle qui n’enregistrait pas de traces a servi cette clé",
            )
            .to_owned(),
        Cause::Uncounted => l
            .pick(
                "the cluster has no counts of the tenant for this time, so it is not known whether all gateways stored records",
                "le stockage n’a pas de compteurs de la collectivité pour cette période\u{a0}: on ne sait pas si toutes les passerelles enregistraient des traces",
            )
            .to_owned(),
    };
    let from = utc(gap.time_ms.start);
    let until = utc(gap.time_ms.end.next_multiple_of(1000));
    l.pick(format!("{from} to {until} UTC: {cause}"), format!("du {from} au {until} UTC\u{a0}: {cause}"))
}

/// Plain text, which every office program opens. Names are quoted, so they cannot pose as sentences of the report.
pub(super) fn summary(report: &Report, l: Language) -> String {
    let mut sections = vec![facts(report, l)];
    if report.totals.all.objects > 0 {
        let addresses =
            report.totals.by_address.iter().map(|(address, total)| (printable(address).into_owned(), total));
        let folders = report.totals.by_folder.iter().map(|(folder, total)| (quoted(folder), total));
        sections.push(listed(
            l.pick("Addresses that have read", "Adresses à l’origine des lectures"),
            addresses,
            l,
        ));
        sections.push(listed(l.pick("Folders that were read", "Dossiers lus"), folders, l));
    }
    sections.push(completeness(report, l));
    sections.push(section(
        l.pick("What this report cannot tell", "Ce que ce rapport ne peut pas dire"),
        limits(report, l),
    ));
    let duty = l.pick(
        "If these files hold personal data, the GDPR gives the controller 72 hours from learning of the breach to notify the supervisory authority (Article 33). If the risk is high, the people concerned have to be told, too (Article 34). Record the breach in any case.",
        "Si ces fichiers contiennent des données personnelles, le RGPD donne au responsable du traitement 72 heures, à compter du moment où il a connaissance de la violation, pour la notifier à la CNIL (article 33). Si le risque est élevé, les personnes concernées doivent aussi être informées (article 34). Dans tous les cas, consignez la violation.",
    );
    sections.push(section(l.pick("Next steps", "Suites à donner"), vec![duty.to_owned()]));
    format!("\u{feff}{}\n", sections.join("\n\n")).replace('\n', "\r\n")
}

fn section(title: &str, lines: Vec<String>) -> String {
    format!("{title}\n{}\n{}", "-".repeat(title.chars().count()), lines.join("\n"))
}

fn amount(total: &Total, l: Language) -> String {
    let files = l.count(total.objects, "file", "fichier");
    let size = l.size(total.bytes);
    let first = utc(total.first_ms);
    let last = utc(total.last_ms);
    l.pick(
        format!("{files}, {size}, from {first} to {last} UTC"),
        format!("{files}, {size}, du {first} au {last} UTC"),
    )
}

fn facts(report: &Report, l: Language) -> String {
    let Report { search, author, totals, .. } = report;
    let line = |english: &str, french: &str, value: String| {
        l.pick(format!("{english}: {value}"), format!("{french}\u{a0}: {value}"))
    };
    let mut key = printable(&search.access_key).into_owned();
    if !author.description.is_empty() {
        key += &format!(" ({})", quoted(&author.description));
    }
    let since = utc(search.time_ms.start);
    let until = utc(search.time_ms.end);
    let period = l.pick(format!("{since} to {until} UTC"), format!("du {since} au {until} UTC"));
    let mut lines = vec![
        line("Organisation", "Collectivité", search.tenant.to_string()),
        line("Access key", "Clé d’accès", key),
        line("Period examined", "Période examinée", period),
    ];
    if !search.networks.is_empty() {
        let networks = Vec::from_iter(search.networks.iter().map(ToString::to_string)).join(", ");
        lines.push(line("Only reads from", "Seulement les lectures depuis", networks));
    }
    let read = match totals.all.objects {
        0 => l.pick("the records show no read", "les traces ne montrent aucune lecture").to_owned(),
        _ => amount(&totals.all, l),
    };
    lines.push(line("Read, in whole or in part", "Lus, en tout ou en partie", read));
    if totals.copies > 0 {
        let copies = l.count(totals.copies, "file", "fichier");
        lines.push(line(
            "Copied to another name in the storage",
            "Copiés sous un autre nom dans le stockage",
            copies,
        ));
    }
    section(l.pick("Files read with an access key", "Fichiers lus avec une clé d’accès"), lines)
}

/// The largest totals.
fn listed<'a>(title: &str, totals: impl Iterator<Item = (String, &'a Total)>, l: Language) -> String {
    let mut totals = Vec::from_iter(totals);
    totals.sort_by_key(|(_, total)| Reverse(total.objects));
    let colon = l.pick(":", "\u{a0}:");
    let mut lines = Vec::from_iter(
        totals.iter().take(LINES_MAX).map(|(name, total)| format!("- {name}{colon} {}", amount(total, l))),
    );
    if let Some(more @ 1..) = totals.len().checked_sub(LINES_MAX) {
        lines.push(l.pick(
            format!("- {more} more: see the table"),
            format!("- {more} de plus\u{a0}: voir le tableau"),
        ));
    }
    section(title, lines)
}

fn completeness(report: &Report, l: Language) -> String {
    let gaps = &report.taken.gaps;
    let verdict = if gaps.is_empty() {
        l.pick("The records cover the whole period.", "Les traces couvrent toute la période.")
    } else {
        l.pick(
            "THE LIST MAY BE INCOMPLETE. In these times, the key may have read any file that it had access to:",
            "LA LISTE EST PEUT-ÊTRE INCOMPLÈTE. Pendant ces périodes, la clé a pu lire tout fichier auquel elle avait accès\u{a0}:",
        )
    };
    let mut lines = vec![verdict.to_owned()];
    lines.extend(gaps.iter().map(|gap| format!("- {}", gap_text(gap, l))));
    section(l.pick("Completeness", "Exhaustivité"), lines)
}

fn limits(report: &Report, l: Language) -> Vec<String> {
    let mut lines = Vec::from(l.pick(
        [
            "- Who has read. The list also has the reads of the key’s own program; compare the addresses with your own.",
            "- Whether the bytes have arrived. A download that was broken off counts with the bytes that were sent.",
            "- Which names of files were seen. A listing shows names, sizes and dates, and is not recorded.",
            "- What was read with other keys, or on your own computers.",
        ],
        [
            "- Qui a lu. La liste contient aussi les lectures du logiciel légitime\u{a0}; comparez les adresses aux vôtres.",
            "- Si les données sont arrivées. Un téléchargement interrompu compte pour les octets envoyés.",
            "- Quels noms de fichiers ont été vus. Une liste montre noms, tailles et dates, et n’est pas tracée.",
            "- Ce qui a été lu avec d’autres clés, ou sur vos propres ordinateurs.",
        ],
    ));
    if report.may_have_published || report.totals.copies > 0 {
        lines.push(l.pick(
            "- Whether files were fetched through public access. The key has copied files or changed permissions, and public reads are not recorded.",
            "- Si des fichiers ont été récupérés par un accès public. La clé a copié des fichiers ou modifié des droits, et les lectures publiques ne sont pas tracées.",
        ));
    }
    lines.into_iter().map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use ::s3::records::{Search, Taken, TakenObject};

    use super::super::totals::Totals;
    use super::*;

    fn report(gaps: Vec<Gap>) -> Report {
        let object = |key: &'static str, address: &str| TakenObject {
            bucket: "share".into(),
            key: key.into(),
            address: address.into(),
            size: 2_000,
            bytes: 1_500,
            requests: 1,
            first_ms: 61_500,
            last_ms: 62_000,
            ..Default::default()
        };
        let objects = vec![
            object("=cmd|'/c calc'!A1;\"\n/x", "192.0.2.66"),
            object("paie/été.ods", "192.0.2.66"),
            object("paie/été.ods", "192.0.2.7"),
        ];
        Report {
            search: Search {
                tenant: "dijon".parse().unwrap(),
                access_key: "K".into(),
                time_ms: 0..99_000,
                networks: Vec::new(),
            },
            author: Default::default(),
            is_known: true,
            totals: Totals::of(&objects),
            taken: Taken { objects, gaps, ..Default::default() },
            may_have_published: false,
            has_sealing_key: true,
        }
    }

    /// A thief chooses the names of the objects that he has put. None becomes a formula, a cell or a row.
    #[test]
    fn names_stay_text() {
        let table = table(&report(Vec::new()), Language::French);
        let lines = Vec::from_iter(table.split("\r\n"));
        assert_eq!(lines.len(), 5, "{table}");
        assert!(lines[0].starts_with("\u{feff}\"Compartiment\";"));
        let row = r#""share";"'=cmd|'/c calc'!A1;""\n/x";"'0";2000;1500;1;1970-01-01 00:01:01;1970-01-01 00:01:02;"'192.0.2.66";"""#;
        assert_eq!(lines[1], row);
    }

    /// A file that two addresses have read counts once, and a gap is never missed.
    #[test]
    fn the_summary_counts_files_and_names_gaps() {
        let complete = summary(&report(Vec::new()), Language::English).replace('\u{a0}', " ");
        assert!(
            complete.contains("in part: 2 files, 4.5") && complete.contains("cover the whole period"),
            "{complete}"
        );
        assert!(complete.contains("- \"share/paie/\": 1 file, 3"), "{complete}");
        let gap = Gap { time_ms: 1_000..2_001, cause: Cause::End("s3-1".into()) };
        let partial = summary(&report(vec![gap]), Language::French);
        assert!(
            partial.contains("INCOMPLÈTE") && partial.contains("00:00:01 au 1970-01-01 00:00:03 UTC"),
            "{partial}"
        );
    }
}
