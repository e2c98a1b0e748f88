//! The alert rules for Prometheus: one for each health code, and a few for what the cluster cannot report itself.

use std::fmt::Write;

use serde_json::Value;

use crate::health::{CODES, Code, Severity};

/// The address of the manual: the external label `cadole_docs` of Prometheus, or else the copy that the package installs.
const DOCS: &str = r#"{{ or $externalLabels.cadole_docs "file:///usr/share/doc/cadole" }}"#;

/// An alert rule.
#[derive(Clone, Debug)]
pub struct Alert {
    /// The name of the alert.
    pub name: String,
    /// The condition, in PromQL.
    pub expression: String,
    /// How long the condition must hold.
    pub after: &'static str,
    /// How soon an operator has to act.
    pub severity: Severity,
    /// One sentence for the pager.
    pub summary: String,
    /// The first command to type.
    pub command: String,
    /// The page of `docs/` and the anchor of the runbook.
    pub runbook: String,
}

/// All alerts.
pub fn alerts() -> Vec<Alert> {
    let alert = |name: &str, severity, after, expression: &str, summary: &str, command: &str| Alert {
        name: name.to_owned(),
        expression: expression.to_owned(),
        after,
        severity,
        summary: summary.to_owned(),
        command: command.to_owned(),
        runbook: format!("health.md#{}", name.to_lowercase()),
    };
    let others = [
        alert(
            "CadoleNoLeader",
            Severity::Critical,
            "2m",
            "absent(cadole_objects)",
            "No metadata server leads, so nothing can be read or written.",
            "systemctl status cadole-meta",
        ),
        alert(
            "CadoleNoRedundancy",
            Severity::Critical,
            "5m",
            r#"max(cadole_redundancy_bytes{disks_tolerated="0"}) > 0 unless max(cadole_absences_announced) == 1"#,
            "{{ $value | humanize1024 }}B of objects tolerate no further failure.",
            "clusterctl status",
        ),
        alert(
            "CadoleDaemonDown",
            Severity::Warning,
            "5m",
            r#"up{job="cadole"} == 0"#,
            "Prometheus cannot reach the daemon at {{ $labels.instance }}.",
            "systemctl status 'cadole-*'",
        ),
        alert(
            "CadoleCertificateOfDaemon",
            Severity::Critical,
            "1h",
            "cadole_certificate_end_timestamp_seconds - time() < 7 * 86400",
            "The certificate of the daemon at {{ $labels.instance }} ends within a week.",
            "cadoled ca list",
        ),
        alert(
            "CadoleScrubLate",
            Severity::Warning,
            "1h",
            "max by (disk) (cadole_disk_scrub_age_seconds / cadole_disk_scrub_period_seconds) > 1.25",
            "Disk {{ $labels.disk }} was not read completely within its period.",
            "clusterctl scrub status",
        ),
        alert(
            "CadoleFullSoon",
            Severity::Warning,
            "1d",
            "max(cadole_space_free_bytes / (cadole_space_growth_bytes_per_second > 0)) < 90 * 86400",
            "At the growth of the last month, the disks are full in {{ $value | humanizeDuration }}.",
            "clusterctl whatif --add node",
        ),
    ];
    CODES.iter().map(of_code).chain(others).collect()
}

fn of_code(code: &Code) -> Alert {
    let word = |word: &str| word[..1].to_owned() + &word[1..].to_lowercase();
    let (labels, details) = match code.name {
        "MASS_DELETION" => (
            ", actor, as_of, bucket",
            " It seems to have begun after {{ $labels.as_of }}, by {{ $labels.actor }}{{ with $labels.bucket }}, in bucket {{ . }}{{ end }}. \
             For the evidence, and the command that undoes it: clusterctl tenant incident {{ $labels.id }}",
        ),
        "MASS_READ" | "FOREIGN_ADDRESS" => (", actor", " The suspect is {{ $labels.actor }}."),
        _ => ("", ""),
    };
    Alert {
        name: format!("Cadole{}", code.name.split('_').map(word).collect::<String>()),
        // Without the label of the instance, the alert goes on when another server takes the lead.
        expression: format!(r#"max by (code, id, place{labels}) (cadole_problem{{code="{}"}})"#, code.name),
        after: code.alert_after,
        severity: code.severity,
        summary: format!("{{{{ $labels.place }}}}: {}{details}", code.plain[0]),
        command: code.command.replace("{id}", "{{ $labels.id }}"),
        runbook: format!("health.md#{}", code.name.to_lowercase()),
    }
}

/// The file of rules, in YAML.
pub fn rules() -> String {
    // A string of JSON is a string of YAML, too.
    let quoted = |text: &str| Value::from(text).to_string();
    let head = "# Generated from monitor/src/alerts.rs.\ngroups:\n  - name: cadole\n    rules:\n".to_owned();
    alerts().into_iter().fold(head, |mut file, alert| {
        // Writing to a string cannot fail.
        let _ = write!(
            file,
            "      - alert: {}\n        expr: {}\n        for: {}\n        labels:\n          severity: {}\n        \
             annotations:\n          summary: {}\n          command: {}\n          runbook_url: {}\n",
            alert.name,
            quoted(&alert.expression),
            alert.after,
            format!("{:?}", alert.severity).to_lowercase(),
            quoted(&alert.summary),
            quoted(&alert.command),
            quoted(&format!("{DOCS}/{}", alert.runbook)),
        );
        file
    })
}
