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

pub(crate) const TB: u64 = 1_000_000_000_000;
/// 2026-12-26T02:00:00Z.
pub(crate) const NOW_MS: u64 = 1_798_250_400_000;
pub(crate) const MARKUP: &str = "<script>\"x\"\n</script>";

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
        wire::DiskStatus { history: None, disk: Some(disk), report: Some(report), slots: 1 }
    };
    let usage = [(70, 60), (100, 90)]
        .map(|(day, used)| wire::UsageSample { time_ms: day * DAY_MS, bytes: used * TB });
    wire::GetStatusReply {
        nodes: [1, 2, 3].map(node).into(),
        disks: [1, 2, 3].map(disk).into(),
        fullness: Some(wire::Fullness { near_full_percent: 85, backfill_full_percent: 90, full_percent: 95 }),
        profiles: vec![wire::ProfileSpace {
            name: "mirror-2".into(),
            is_used: true,
            writable_bytes: 97 * TB,
            raw_bytes: 194 * TB,
            reserve_rack: "rack r3".into(),
            size_without_rack_bytes: 200 * TB,
            ..Default::default()
        }],
        bytes_by_disks_tolerated: vec![0, 10 * TB, 50 * TB],
        bytes_rebuilding: 3 * TB,
        slots_rebuilding: 1,
        out_share_max_percent: 50,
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

/// A cluster without problems or notices: five racks, each with two nodes of 29 disks.
pub(crate) fn healthy() -> wire::GetStatusReply {
    let health = wire::Health::Up.into();
    let node = |id: u32| {
        let (site, rack) = ("dijon".into(), format!("r{}", id.div_ceil(2)));
        wire::NodeStatus {
            node: Some(wire::Node { id, site, rack, health, ..Default::default() }),
            ..Default::default()
        }
    };
    let disk = |id: u32| {
        let (node, name, capacity_bytes) = (id.div_ceil(29), format!("bay-{}", (id - 1) % 29 + 1), 20 * TB);
        let report = wire::DiskReport {
            used_bytes: 8 * TB + u64::from(id * 7 % 11) * TB / 5,
            capacity_bytes,
            verified_since_ms: NOW_MS,
            ..Default::default()
        };
        let disk = wire::Disk { id, node, name, capacity_bytes, health, ..Default::default() };
        wire::DiskStatus { history: None, disk: Some(disk), report: Some(report), slots: 40 }
    };
    let member = |id| wire::MemberStatus {
        member: Some(wire::Member { id, ..Default::default() }),
        answered_ms_ago: Some(100),
        ..Default::default()
    };
    let sample =
        |days: u64| wire::UsageSample { time_ms: NOW_MS - days * DAY_MS, bytes: (2610 - 9 * days) * TB };
    let on_full_disks = wire::OnFullDisks::RefuseWrites.into();
    wire::GetStatusReply {
        leader_id: 1,
        members: (1..=3).map(member).collect(),
        gateways: ["s3-1", "s3-2"]
            .map(|name| wire::GatewayStatus { name: name.into(), ..Default::default() })
            .into(),
        nodes: (1..=10).map(node).collect(),
        disks: (1..=290).map(disk).collect(),
        out_share_max_percent: 25,
        bytes_by_disks_tolerated: vec![0, 0, 1700 * TB],
        cluster_time_ms: NOW_MS,
        upkeep: Some(wire::Upkeep {
            usage: (0..31).rev().map(sample).collect(),
            backup_ms: NOW_MS - 600_000,
            drill_ms: NOW_MS - 3 * DAY_MS,
            ..Default::default()
        }),
        protection: Some(wire::ProtectionStatus {
            safeguards: Some(wire::Safeguards { grace_ms: 7 * DAY_MS, on_full_disks, ..Default::default() }),
            deleted_bytes: 40 * TB,
            has_ledgers: true,
            ..Default::default()
        }),
        fullness: status().fullness,
        profiles: vec![wire::ProfileSpace {
            name: "rs-4-2".into(),
            writable_bytes: 1900 * TB,
            raw_bytes: 2850 * TB,
            reserve_rack: "rack dijon/r5".into(),
            size_without_rack_bytes: 4640 * TB,
            ..Default::default()
        }],
        ..Default::default()
    }
}

fn ledger(tenant: &str, change: impl FnOnce(&mut wire::Ledger)) -> wire::LedgerStatus {
    let mut ledger = wire::Ledger { tenant: tenant.into(), ..Default::default() };
    change(&mut ledger);
    let (deleted_bytes_max, row_bytes_max) = (Some(1 << 40), Some(1 << 30));
    wire::LedgerStatus { ledger: Some(ledger), deleted_bytes_max, row_bytes_max, ..Default::default() }
}

/// The healthy cluster, in which one stolen key has read a bucket, and another was refused.
pub(crate) fn robbed() -> wire::GetStatusReply {
    let theft = |key, read, refusals| wire::Theft {
        actor: Some(wire::Actor::of_key(key)),
        read,
        refusals,
        ..Default::default()
    };
    let thefts =
        vec![theft("ONE", Some(wire::Quantity { versions: 1, bytes: 1 << 30 }), 0), theft("TWO", None, 1)];
    let mut status = healthy();
    status.protection.get_or_insert_default().ledgers = vec![ledger("dijon", |row| row.thefts = thefts)];
    status
}

/// The healthy cluster, in which a stolen key deletes objects.
pub(crate) fn attacked() -> wire::GetStatusReply {
    let actor = Some(wire::Actor { access_key: "CKSTOLEN4QX7M2PLW9AB".into(), ..Default::default() });
    let alarm = wire::MassDeletion {
        began_ms: NOW_MS - 8_400_000,
        actor,
        versions: 15_000,
        bytes: 1 << 40,
        ..Default::default()
    };
    let mut status = healthy();
    status.protection.get_or_insert_default().ledgers = vec![ledger("dijon", |row| row.alarm = Some(alarm))];
    status
}

/// The healthy cluster, in which an operator's certificate has deleted much of a tenant.
pub(crate) fn emptied_by_operator() -> wire::GetStatusReply {
    let actor =
        wire::Actor { identity: "operator/alice".into(), serial: vec![7; 16].into(), ..Default::default() };
    let alarm =
        wire::MassDeletion { began_ms: NOW_MS, actor: Some(actor), versions: 1000, ..Default::default() };
    let mut status = healthy();
    status.protection.get_or_insert_default().ledgers = vec![ledger("dijon", |row| row.alarm = Some(alarm))];
    status
}

/// The healthy cluster, in which a backup program has raised a false alarm before an intruder began.
pub(crate) fn with_two_suspects() -> wire::GetStatusReply {
    let suspect = |key: &str, bucket: &str, began_ms| wire::MassDeletion {
        actor: Some(wire::Actor { access_key: key.into(), ..Default::default() }),
        bucket: bucket.into(),
        began_ms,
        versions: 200,
        ..Default::default()
    };
    let pruner = wire::MassDeletion { has_worked: true, ..suspect("PRUNER", "backups", 2_000) };
    let description = "PC of the reception".into();
    let thief =
        wire::MassDeletion { description, prepared_ms: 1_000, ..suspect("THIEF", "documents", 3_000) };
    let mut status = healthy();
    status.protection.get_or_insert_default().ledgers = vec![ledger("dijon", |row| {
        row.alarm = Some(pruner.clone());
        row.suspects = vec![pruner, thief];
    })];
    status
}

/// The attacked cluster, with all other problems of tenants and most notices.
pub(crate) fn troubled() -> wire::GetStatusReply {
    let mut status = attacked();
    let protection = status.protection.get_or_insert_default();
    protection.ledgers[0].ledger.get_or_insert_default().frozen =
        Some(wire::Frozen { since_ms: NOW_MS, reason: MARKUP.into() });
    protection.ledgers.push(ledger("beaune", |row| row.row_bytes = 2 << 30));
    protection.ledgers.push(ledger("talant", |row| row.deleted_bytes = 700 << 30));
    let key = |id: &str, suspended_ms, expires_ms| wire::KeyNotice {
        id: id.into(),
        tenant: "dijon".into(),
        description: MARKUP.into(),
        expires_ms,
        suspended_ms,
    };
    protection.keys = vec![key("CKSTOLEN4QX7M2PLW9AB", NOW_MS, 0), key("CKNIGHTLY", 0, NOW_MS + 12 * DAY_MS)];
    (protection.keys_total, protection.safeguards) = (5, Some(wire::Safeguards::default()));
    let upkeep = status.upkeep.get_or_insert_default();
    upkeep.restoration.get_or_insert_default().orphans_kept_until_ms = NOW_MS + DAY_MS;
    upkeep.drill_ms = 0;
    (status.gateways[1].heard_ms_ago, status.disks[289].slots) = (3_600_000, 0);
    status
}

/// The recovery point of a bucket that the vault has followed for an hour.
pub(crate) fn point(bucket: &str, point_ms: u64) -> wire::BucketPoint {
    wire::BucketPoint {
        tenant: "dijon".into(),
        bucket: bucket.into(),
        point_ms,
        since_ms: NOW_MS - 3_600_000,
        trouble: String::new(),
    }
}

/// The healthy cluster as the source of this vault, or as a vault if the name is empty.
pub(crate) fn with_copy(vault: &str, points: Vec<wire::BucketPoint>) -> wire::GetStatusReply {
    let row = wire::VaultRow {
        phase: wire::SitePhase::Following.into(),
        drill_ms: NOW_MS - DAY_MS,
        ..Default::default()
    };
    let copy = wire::CopyStatus {
        vault: vault.into(),
        reported_ms: NOW_MS - 5_000,
        buckets: points.len() as u64,
        points,
    };
    let sites = wire::SitesStatus {
        vault: vault.is_empty().then_some(row),
        copies: vec![copy],
        ..Default::default()
    };
    wire::GetStatusReply { sites: Some(sites), ..healthy() }
}

/// A vault with all its problems. Two reasons name an object.
pub(crate) fn alarmed_vault() -> wire::GetStatusReply {
    let reason = format!("salaries.ods {MARKUP}");
    let late = wire::BucketPoint { trouble: reason.clone(), ..point("share", NOW_MS - 3 * DAY_MS) };
    let mut status = with_copy("", vec![point("new", 0), late, point(MARKUP, NOW_MS)]);
    let sites = status.sites.get_or_insert_default();
    sites.alarms = vec![wire::TenantCopy {
        tenant: "dijon".into(),
        mass_change_ms: NOW_MS,
        conflict_ms: NOW_MS,
        conflict: reason.clone(),
        gap_ms: NOW_MS,
        gap: reason,
        ..Default::default()
    }];
    sites.vault.get_or_insert_default().pull = Some(wire::PullState {
        trouble: MARKUP.into(),
        other_source: Some(wire::Lineage::default()),
        overflowing: vec!["beaune".into()],
        ..Default::default()
    });
    status
}

/// Three tenants. The last is at 97 % of its quota.
pub(crate) fn towns() -> Vec<wire::Tenant> {
    let town = |(name, bytes, quota): (&str, u64, Option<u64>)| wire::Tenant {
        name: name.into(),
        objects: bytes * 123_457,
        bytes: bytes * TB,
        quota: quota.map(|bytes| wire::Quota { bytes: Some(bytes * TB), objects: None }),
        ledger: Some(ledger(name, |row| row.deleted_bytes = bytes * TB / 50)),
        ..Default::default()
    };
    [("dijon", 1200, None), ("chevigny-saint-sauveur", 403, Some(800)), ("beaune", 97, Some(100))]
        .map(town)
        .into()
}

fn scrape() -> String {
    let requests = Requests::default();
    requests.record("get-object", Duration::from_millis(3), Some("no-such-object"));
    requests.record_limit("memory");
    let mut metrics = Metrics::of_daemon(&"meta/1".parse().unwrap(), Timestamp::from_millis(5000), &requests);
    metrics.add_flushes(Default::default(), Default::default());
    metrics.add_raft(true, 2, 3);
    metrics.add_puller(4);
    metrics.add_site_traffic(&Default::default());
    metrics.add_cluster(&status(), &tenants());
    metrics.encode().unwrap()
}

fn read(file: &str) -> String {
    std::fs::read_to_string(Path::new("..").join(file)).unwrap_or_default()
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

/// The alert of a mass deletion gets the key and the time from its labels. Notices and deleted bytes have samples.
#[test]
fn metrics_describe_an_attack() {
    let mut metrics = Metrics::default();
    metrics.add_cluster(&troubled(), &towns());
    let text = metrics.encode().unwrap();
    for line in [
        r#"cadole_problem{code="MASS_DELETION",id="dijon",place="tenant dijon",actor="access key CKSTOLEN4QX7M2PLW9AB",as_of="2026-12-25T23:39:59.999Z"} 1.0"#,
        r#"cadole_problem{code="TENANT_FROZEN",id="dijon",place="tenant dijon"} 1.0"#,
        r#"cadole_problem{code="QUOTA_NEAR_FULL",id="beaune",place="tenant beaune"} 1.0"#,
        r#"cadole_tenant_deleted_bytes{tenant="dijon"} 24000000000000.0"#,
        r#"cadole_gateway_up{gateway="s3-2"} 0.0"#,
    ] {
        assert!(text.lines().any(|found| found == line), "{line} is not in\n{text}");
    }
}

/// The sums of the busiest tenants become rates. A place without requests has no mean wait, and a name cannot end its label.
#[test]
fn metrics_have_the_busiest_tenants() {
    let nodes = Some(wire::Load { requests: 120, bytes: 6000, waited_us: 30_000_000 });
    let tenants = vec![wire::BusyTenant { name: MARKUP.into(), nodes, ..Default::default() }];
    let busiest = Some(wire::BusiestTenants { period_ms: 60_000, tenants });
    let mut metrics = Metrics::default();
    metrics.add_cluster(&wire::GetStatusReply { busiest, ..status() }, &[]);
    let text = metrics.encode().unwrap().replace(r#"tenant="<script>\"x\"\n</script>","#, "");
    for line in [
        r#"cadole_tenant_requests_per_second{place="nodes"} 2.0"#,
        r#"cadole_tenant_requests_per_second{place="gateways"} 0.0"#,
        r#"cadole_tenant_bytes_per_second{place="nodes"} 100.0"#,
        r#"cadole_tenant_wait_seconds{place="nodes"} 0.25"#,
    ] {
        assert!(text.lines().any(|found| found == line), "{line} is not in\n{text}");
    }
    assert_eq!(text.matches("\ncadole_tenant_wait_seconds").count(), 1);
}

/// A link may come back by itself, but a level does not.
#[test]
fn a_vault_below_its_source_is_behind_at_once() {
    let is_behind = |trouble: &str| {
        let mut status = with_copy("", vec![point("mail", NOW_MS)]);
        let vault = status.sites.get_or_insert_default().vault.get_or_insert_default();
        vault.pull = Some(wire::PullState { trouble: trouble.into(), ..Default::default() });
        let mut metrics = Metrics::default();
        metrics.add_cluster(&status, &[]);
        metrics.encode().unwrap().contains(r#"code="VAULT_BEHIND",id="",place="this vault"} 1"#)
    };
    assert!(is_behind("the vault is at level 4, and needs level 5: upgrade its programs"));
    assert!(!is_behind("the source does not answer"));
}

/// A bucket without a recovery point has no age, and no label has a reason.
#[test]
fn metrics_have_the_recovery_points() {
    let mut metrics = Metrics::default();
    metrics.add_cluster(&alarmed_vault(), &[]);
    let text = metrics.encode().unwrap();
    for line in [
        r#"cadole_problem{code="VAULT_BEHIND",id="",place="this vault"} 1.0"#,
        r#"cadole_vault_point_age_seconds{vault="",tenant="dijon",bucket="share"} 259200.0"#,
        r#"cadole_vault_first_point_wait_seconds{vault="",tenant="dijon",bucket="new"} 3600.0"#,
        r#"cadole_vault_report_age_seconds{vault=""} 5.0"#,
        "cadole_vault_drill_age_seconds 86400.0",
    ] {
        assert_eq!(text.lines().filter(|found| *found == line).count(), 1, "{line} in\n{text}");
    }
    assert_eq!((text.matches(r#""new""#).count(), text.contains("salaries")), (1, false));
}

/// The manual lists exactly the metrics that exist, and alerts and dashboards ask for no others.
#[test]
fn names_agree() {
    let text = scrape();
    let manual = read("docs/reference/metrics.md");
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
            std::fs::write(Path::new("..").join(&file), &text).unwrap();
        }
        assert!(read(&file) == text, "{file} is out of date: run `CADOLE_WRITE=1 cargo xtask test monitor`");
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
                "30 % full",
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
                "pleins à 30 %",
                "dans 3 mois",
                "2,0 To",
                "il y a 10 minutes",
            ],
        ),
    ] {
        let page = render(language, &jiff::tz::TimeZone::UTC, &status(), &tenants()).replace('\u{a0}', " ");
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
        let page = render(Language::English, &jiff::tz::TimeZone::UTC, &status, &[]);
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

/// A cluster with each mistake in its topology.
pub(crate) fn mislabelled() -> wire::GetStatusReply {
    let mut status = wire::GetStatusReply { groups_crowded: 7, ..healthy() };
    status.nodes[0].node.get_or_insert_default().site = "site-1".into();
    status.nodes[2].is_unreachable = true;
    status.disks[0].disk.get_or_insert_default().duty_reason = placement::labels::UNCONFIRMED.into();
    status.disks[1].report.get_or_insert_default().shard_bytes_max = Some(1 << 19);
    status.profiles[0].shard_bytes = 1 << 20;
    status.profiles[0].safer_domain = "rack".into();
    let member = |(id, rack): (u64, &str)| wire::MemberStatus {
        member: Some(wire::Member { id, voter: true, ..Default::default() }),
        rack: rack.into(),
        answered_ms_ago: Some(0),
        ..Default::default()
    };
    status.site_tolerance = Some(wire::SiteTolerance { sites_of_shards: 1, ..Default::default() });
    status.members = [(1, "dijon/r2"), (2, "dijon/r2"), (3, "")].map(member).to_vec();
    // The leader has lost the link to a new site, whose server another member reaches.
    status.members[0].is_leader = true;
    status.members[1].reached = vec![4];
    status.members.push(wire::MemberStatus {
        member: Some(wire::Member { id: 4, ..Default::default() }),
        rack: "beaune/r1".into(),
        ..Default::default()
    });
    status
}

/// The racks 4 and 5 stand at a second site with the third metadata server. None of these daemons answers.
pub(crate) fn with_dark_site() -> wire::GetStatusReply {
    let mut status = healthy();
    status.site_tolerance = Some(wire::SiteTolerance::default());
    for node in status.nodes[6..].iter_mut().filter_map(|of| of.node.as_mut()) {
        node.site = "beaune".into();
        node.set_health(wire::Health::Down);
    }
    for (member, rack) in status.members.iter_mut().zip(["dijon/r1", "office/r1", "beaune/r4"]) {
        member.rack = rack.into();
    }
    status.members[0].is_leader = true;
    status.members[2].answered_ms_ago = None;
    status
}
