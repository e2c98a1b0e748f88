use serde_json::{Value, json};

use super::text::{healing, to_text};
use super::*;

fn to_json(findings: &Findings) -> Value {
    json!(super::json::to_json(findings))
}

fn findings(status: wire::GetStatusReply) -> Findings {
    Findings { status, tasks: wire::ListTasksReply::default(), problems: Vec::new(), notices: Vec::new() }
}

fn in_80_columns(findings: &Findings) -> String {
    to_text(findings, &Listing { status: &findings.status, width: Some(80), lists_all: false })
}

fn status() -> wire::GetStatusReply {
    let node = wire::Node { id: 1, health: wire::Health::Up.into(), ..Default::default() };
    let disk = wire::Disk {
        node: 1,
        health: wire::Health::Up.into(),
        capacity_bytes: 10 << 30,
        ..Default::default()
    };
    let report = wire::DiskReport {
        used_bytes: 1 << 30,
        made_bytes_per_s: 64 << 20,
        verified_since_ms: 1,
        ..Default::default()
    };
    wire::GetStatusReply {
        cluster_id: vec![1, 2].into(),
        leader_id: 2,
        term: 3,
        nodes: vec![wire::NodeStatus { node: Some(node), ..Default::default() }],
        disks: vec![wire::DiskStatus { history: None, disk: Some(disk), report: Some(report), slots: 1 }],
        fullness: Some(wire::Fullness { full_percent: 95, ..Default::default() }),
        groups_by_disks_tolerated: vec![3, 0, 40],
        bytes_by_disks_tolerated: vec![1 << 20, 0, 5 << 30],
        groups_unreadable: 1,
        bytes_unreadable: 7,
        slots_rebuilding: 4,
        bytes_rebuilding: 256 << 20,
        ..Default::default()
    }
}

/// The histogram begins with the least redundant groups. Repair shows an estimate, and a task its progress.
#[test]
fn the_whole_picture() {
    let task = wire::Task {
        id: 4,
        kind: wire::TaskKind::DrainNode.into(),
        state: wire::TaskState::Running.into(),
        node: 9,
        slots_total: 2,
        bytes_total: 1 << 30,
        ..Default::default()
    };
    let tasks = wire::ListTasksReply { tasks: vec![task], ..Default::default() };
    let expected = "\
healthy: every node and disk answers, and all shards are present and verified
servers  0 of 0 metadata servers and 0 of 0 gateways up
nodes    1 of 1 up
disks    1 of 1 up
space    1 GiB used of 10 GiB, at most 8.5 GiB free
objects  0 in 0 buckets of 0 tenants, 0 B
losses   1 group             7 B  cannot be read completely now
         2 groups          1 MiB  tolerate no further failure
         40 groups         5 GiB  tolerate the failure of 2 more disks
healing  4 slots being rebuilt, shards missing in 0 extents; 64 MiB/s, at most
         256 MiB or 4 s left
task     4, drain of node 9: 0 of 2 slots, 0 B of 1 GiB
view of  metadata server 2; for all figures: clusterctl status --all";
    let findings = Findings { tasks, ..findings(status()) };
    assert_eq!(in_80_columns(&findings), expected);
    let json = to_json(&findings);
    assert_eq!(json["space"]["used_bytes"], 1_u64 << 30);
    assert_eq!((&json["healthy"], &json["tasks"][0]["id"]), (&json!(true), &json!(4)));
}

/// A problem of a tenant makes the cluster unhealthy, but its storage stays whole.
#[test]
fn tenants_do_not_delay_maintenance() {
    for (code, is_whole) in
        [("MASS_DELETION", true), ("KEY_ENDS", true), ("VAULT_BEHIND", true), ("NODE_SILENT", false)]
    {
        let subject = monitor::health::Subject::Cluster;
        let problem = Problem { code, subject, text: String::new(), next: String::new() };
        let json = to_json(&Findings { problems: vec![problem], ..findings(status()) });
        assert_eq!((&json["whole"], &json["healthy"]), (&json!(is_whole), &json!(false)), "{code}");
    }
}

/// Without missing shards there is no line about repair. Without a rate there is no estimate.
#[test]
fn healing_says_what_it_knows() {
    let mut status = status();
    status.disks.clear();
    assert_eq!(
        healing(&status).as_deref(),
        Some("4 slots being rebuilt, shards missing in 0 extents; 0 B/s, at most 256 MiB left")
    );
    status.slots_rebuilding = 0;
    assert_eq!(healing(&status), None);
}

/// A large cluster with several profiles, vaults and notices still fits twelve lines while it is healthy.
#[test]
fn a_healthy_cluster_fits_twelve_lines() {
    let profile = |name: &str| wire::ProfileSpace {
        name: name.to_owned(),
        is_used: true,
        writable_bytes: 900 << 40,
        raw_bytes: 1200 << 40,
        limit: "rack dijon/r12".to_owned(),
        ..Default::default()
    };
    let usage = [(0, 1 << 50), (30, 1 << 51)]
        .map(|(day, bytes)| wire::UsageSample { time_ms: day * 86_400_000, bytes });
    let mut status = wire::GetStatusReply {
        profiles: vec![profile("rs-14-4"), profile("rs-4-2")],
        upkeep: Some(wire::Upkeep { usage: usage.into(), backup_ms: 1, ..Default::default() }),
        groups_unreadable: 0,
        slots_rebuilding: 0,
        objects: 100_000_000,
        ..status()
    };
    status.sites.get_or_insert_default().copies = vec![wire::CopyStatus::default(); 2];
    let notices = ["FULL_DISKS_UNDECIDED", "SEALING_KEY_MISSING", "DRILL_OLD"].map(|code| Problem {
        code,
        subject: monitor::health::Subject::Cluster,
        text: String::new(),
        next: String::new(),
    });
    let text = in_80_columns(&Findings { notices: notices.into(), ..findings(status) });
    assert!(text.starts_with("healthy") && text.lines().count() <= 12, "{text}");
}
