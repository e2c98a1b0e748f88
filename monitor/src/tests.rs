//! The metrics, alerts, dashboards, page and manual agree with one another.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use env::rpc::Requests;
use proto::limits::DAY_MS;
use proto::{Timestamp, wire};

use crate::energy::Energy;
use crate::health::CODES;
use crate::metrics::Metrics;
use crate::page::{Language, render, render_unknown};
use crate::{alerts, dashboards};

const TB: u64 = 1_000_000_000_000;
const MARKUP: &str = "<script>\"x\"\n</script>";

/// Three racks with one node and one disk each. The third disk has failed.
fn status() -> wire::GetStatusReply {
    let node = |id: u32| wire::NodeStatus {
        node: Some(wire::Node {
            id,
            rack: format!("r{id}"),
            site: "dijon".into(),
            health: wire::Health::Up.into(),
            ..Default::default()
        }),
        power: Some(wire::Power {
            milliwatts: 200_000,
            source: wire::PowerSource::Meter as i32 - i32::from(id == 2),
        }),
        ..Default::default()
    };
    let disk = |id: u32| {
        let (health, reason) = if id == 3 { (wire::Health::Down, MARKUP) } else { (wire::Health::Up, "") };
        let disk = wire::Disk {
            id,
            node: id,
            name: "bay-7".into(),
            capacity_bytes: 100 * TB,
            health: health.into(),
            reason: reason.into(),
            ..Default::default()
        };
        let report =
            wire::DiskReport { used_bytes: 30 * TB, made_bytes_per_s: 100_000_000, ..Default::default() };
        wire::DiskStatus { disk: Some(disk), report: Some(report), slots: 1 }
    };
    let usage = [(70, 60), (100, 90)]
        .map(|(day, used)| wire::UsageSample { time_ms: day * DAY_MS, bytes: used * TB });
    wire::GetStatusReply {
        nodes: [1, 2, 3].map(node).into(),
        disks: [1, 2, 3].map(disk).into(),
        fullness: Some(wire::Fullness { near_full_percent: 85, backfill_full_percent: 90, full_percent: 95 }),
        bytes_by_disks_tolerated: vec![0, 10 * TB, 50 * TB],
        bytes_rebuilding: 3 * TB,
        slots_rebuilding: 1,
        cluster_time_ms: 100 * DAY_MS,
        upkeep: Some(wire::Upkeep {
            usage: usage.into(),
            backup_ms: 100 * DAY_MS - 600_000,
            ..Default::default()
        }),
        ..Default::default()
    }
}

fn tenants() -> Vec<wire::Tenant> {
    vec![wire::Tenant {
        name: MARKUP.into(),
        objects: 1234,
        bytes: TB,
        older_bytes: TB,
        ..Default::default()
    }]
}

fn scrape() -> String {
    let requests = Requests::default();
    requests.record("get-object", Duration::from_millis(3), Some("no-such-object"));
    requests.record_limit("memory");
    let mut metrics = Metrics::of_daemon(&"meta/1".parse().unwrap(), Timestamp::from_millis(5000), &requests);
    metrics.add_flushes(Default::default(), Default::default());
    metrics.add_raft(true, 2, 3);
    metrics.add_cluster(&status(), &tenants());
    metrics.encode().unwrap()
}

fn read(file: &str) -> String {
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(file)).unwrap_or_default()
}

/// The names of metrics in a text, without the suffixes of histograms and counters.
fn names(text: &str) -> BTreeSet<&str> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let stem = |name| {
        ["_bucket", "_count", "_sum", "_total"]
            .iter()
            .find_map(|end| str::strip_suffix(name, end))
            .unwrap_or(name)
    };
    words.filter(|word| word.starts_with("cadole_") && *word != "cadole_docs").map(stem).collect()
}

/// The values are those of the status, and a name cannot end its label.
#[test]
fn metrics_have_the_values_of_the_status() {
    let text = scrape();
    for line in [
        r#"cadole_problems{code="DISK_FAILED"} 1.0"#,
        r#"cadole_problems{code="UNREADABLE"} 0.0"#,
        r#"cadole_problem{code="DISK_FAILED",id="3",place="disk 3, bay-7 of node 3 in rack r3"} 1.0"#,
        r#"cadole_redundancy_bytes{disks_tolerated="1"} 10000000000000.0"#,
        r#"cadole_disk_up{disk="3",bay="bay-7",node="3"} 0.0"#,
        r#"cadole_tenant_bytes{tenant="<script>\"x\"\n</script>"} 2000000000000.0"#,
        r#"cadole_request_duration_seconds_bucket{le="0.005",call="get-object"} 1"#,
        r#"cadole_request_failures_total{call="get-object",code="no-such-object"} 1"#,
        r#"cadole_node_power_watts{node="2",rack="r2",site="dijon",source="rapl+model"} 200.0"#,
        "cadole_repair_remaining_seconds 10000.0",
        "cadole_backup_age_seconds 600.0",
        "# EOF",
    ] {
        assert!(text.lines().any(|found| found == line), "{line} is not in\n{text}");
    }
    assert!(!text.contains("\ncadole_drill_age_seconds"), "an unknown value has no sample");
}

/// The manual lists exactly the metrics that exist, and alerts and dashboards ask for no others.
#[test]
fn names_agree() {
    let (text, manual) = (scrape(), read("docs/monitoring.md"));
    assert_eq!(names(&manual), names(&text));
    for file in dashboards::dashboards().map(|(_, file)| file).iter().chain([&alerts::rules()]) {
        assert!(names(file).is_subset(&names(&text)), "{:?}", &names(file) - &names(&text));
    }
}

/// Each health code has an alert, and each alert has a command and a runbook that exists.
#[test]
fn alerts_have_runbooks() {
    let alerts = alerts::alerts();
    for code in CODES {
        assert_eq!(
            alerts.iter().filter(|alert| alert.expression.contains(&format!("\"{}\"", code.name))).count(),
            1
        );
    }
    for alert in alerts {
        let (page, anchor) = alert.runbook.split_once('#').unwrap();
        assert!(read(&format!("docs/{page}")).contains(&format!("<a id=\"{anchor}\">")), "{}", alert.runbook);
        assert!(!alert.command.is_empty());
    }
}

/// The files in `deploy/` are the generated ones. With `CADOLE_WRITE=1` this test writes them.
#[test]
fn deployed_files_are_generated() {
    let dashboards = dashboards::dashboards().map(|(name, text)| (format!("deploy/grafana/{name}"), text));
    for (file, text) in
        dashboards.into_iter().chain([("deploy/prometheus/alerts.yml".to_owned(), alerts::rules())])
    {
        if std::env::var_os("CADOLE_WRITE").is_some() {
            std::fs::write(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(&file), &text).unwrap();
        }
        assert!(
            read(&file) == text,
            "{file} is out of date: run `CADOLE_WRITE=1 cargo test -p cadole-monitor`"
        );
    }
}

/// The page answers each of its questions in both languages, and no text of a user becomes markup.
#[test]
fn the_page_answers() {
    for (language, parts) in [
        (
            Language::English,
            [
                "needs attention",
                "if 1 more disk failed",
                "rack r3, server 3, bay bay-7",
                "need 3 hours",
                "47 % full",
                "about 3 months",
                "1,234",
                "10 minutes ago",
            ],
        ),
        (
            Language::French,
            [
                "un point est à traiter",
                "de 1 disque de plus",
                "armoire r3, serveur 3, emplacement bay-7",
                "demandent 3 heures",
                "Plein à 47 %",
                "dans 3 mois",
                "2,0 To",
                "il y a 10 minutes",
            ],
        ),
    ] {
        let page = render(language, &status(), &tenants()).replace('\u{a0}', " ");
        parts.iter().for_each(|part| assert!(page.contains(part), "{part} is not in {page}"));
        for page in [page, render_unknown(language, MARKUP)] {
            assert!(!page.contains("<script") && page.contains("&lt;script&gt;"), "{page}");
        }
    }
}

/// The page never calls data safe that is unreadable, or that tolerates no failure.
#[test]
fn safe_is_a_large_word() {
    let unreadable = wire::GetStatusReply { groups_unreadable: 1, ..status() };
    let exposed = wire::GetStatusReply { bytes_by_disks_tolerated: vec![1, 0, TB], ..status() };
    for status in [unreadable, exposed] {
        let page = render(Language::English, &status, &[]);
        assert!(!page.contains("is safe") && page.contains("<header class=\"bad\">"), "{page}");
    }
}

/// 600 W for 90 TB are 4870 Wh for a TB and month. A sum is as inexact as its least exact part.
#[test]
fn energy_is_summed() {
    let total = Energy::total(&status()).unwrap();
    assert_eq!(
        (total.watt_hours_per_tb_month().map(f64::round), total.source_name()),
        (Some(4870.0), "rapl+model")
    );
}
