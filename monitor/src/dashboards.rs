//! The dashboards for Grafana.

use serde_json::{Value, json};

use crate::health::{CODES, Severity};

/// The width of Grafana's grid.
const COLUMNS: u32 = 24;

/// A panel: its type in Grafana, its title, the unit of its values, and its queries with their legends.
struct Panel(&'static str, &'static str, &'static str, Vec<(String, &'static str)>);

fn stat(title: &'static str, unit: &'static str, query: &str) -> Panel {
    Panel("stat", title, unit, vec![(query.to_owned(), "")])
}

fn graph(title: &'static str, unit: &'static str, queries: &[(&str, &'static str)]) -> Panel {
    Panel(
        "timeseries",
        title,
        unit,
        queries.iter().map(|(query, legend)| ((*query).to_owned(), *legend)).collect(),
    )
}

/// The names of the files, and their contents.
pub fn dashboards() -> [(&'static str, String); 2] {
    [
        (
            "cluster.json",
            dashboard("cluster", cluster().into_iter().chain(busiest()).chain(vault()).collect()),
        ),
        ("daemons.json", dashboard("daemons", daemons())),
    ]
}

fn cluster() -> Vec<Panel> {
    let problems = |severity| {
        let codes: Vec<_> =
            CODES.iter().filter(|code| code.severity == severity).map(|code| code.name).collect();
        format!(r#"sum(max by (code) (cadole_problems{{code=~"{}"}}))"#, codes.join("|"))
    };
    vec![
        stat("Critical problems", "none", &problems(Severity::Critical)),
        stat("Warnings", "none", &problems(Severity::Warning)),
        stat("Nodes that are not up", "none", "sum(1 - max by (node) (cadole_node_up))"),
        stat("Disks that are not up", "none", "sum(1 - max by (disk) (cadole_disk_up))"),
        stat("Objects", "short", "max(cadole_objects)"),
        stat("Space that can be written", "bytes", "max(cadole_space_free_bytes)"),
        stat("Age of the backup", "s", "max(cadole_backup_age_seconds)"),
        stat("Oldest scrub", "s", "max(cadole_disk_scrub_age_seconds)"),
        Panel(
            "state-timeline",
            "Problems",
            "none",
            vec![("max by (code) (cadole_problems)".to_owned(), "{{code}}")],
        ),
        graph(
            "Data by the disk failures that it tolerates",
            "bytes",
            &[
                ("max by (disks_tolerated) (cadole_redundancy_bytes)", "{{disks_tolerated}} more"),
                ("max(cadole_unreadable_bytes)", "unreadable"),
            ],
        ),
        graph("Sites whose loss is survived", "none", &[("max(cadole_sites_tolerated)", "sites")]),
        graph("Repair: remaining data", "bytes", &[("max(cadole_repair_remaining_bytes)", "all slots")]),
        graph("Repair: rate", "binBps", &[("max(cadole_repair_bytes_per_second)", "all disks")]),
        graph("Repair: remaining time", "s", &[("max(cadole_repair_remaining_seconds)", "all slots")]),
        graph(
            "Space",
            "bytes",
            &[
                ("max(cadole_space_capacity_bytes)", "capacity"),
                ("max(cadole_space_used_bytes)", "used"),
                ("max(cadole_deleted_bytes)", "deleted, can be restored"),
            ],
        ),
        graph(
            "Fullest disks",
            "percentunit",
            &[(
                "topk(10, max by (node, bay) (cadole_disk_used_bytes / cadole_disk_size_bytes))",
                "node {{node}}, {{bay}}",
            )],
        ),
        graph(
            "Slowest disks",
            "s",
            &[("topk(10, max by (node, bay) (cadole_disk_wait_seconds))", "node {{node}}, {{bay}}")],
        ),
        graph(
            "Largest tenants",
            "bytes",
            &[("topk(10, max by (tenant) (cadole_tenant_bytes))", "{{tenant}}")],
        ),
        graph(
            "Deleted or replaced in the last 24 hours",
            "bytes",
            &[("topk(10, max by (tenant) (cadole_tenant_lost_bytes))", "{{tenant}}")],
        ),
        graph(
            "Power",
            "watt",
            &[("max by (node, source) (cadole_node_power_watts)", "node {{node}} ({{source}})")],
        ),
        graph(
            "Energy per TB and month",
            "watth",
            &[(
                "max by (node, source) (cadole_node_watt_hours_per_terabyte_month)",
                "node {{node}} ({{source}})",
            )],
        ),
    ]
}

fn busiest() -> [Panel; 3] {
    let panel = |title, unit, metric: &str| {
        graph(
            title,
            unit,
            &[(&format!("topk(10, max by (tenant, place) ({metric}))"), "{{tenant}} at {{place}}")],
        )
    };
    [
        panel("Busiest tenants: requests", "reqps", "cadole_tenant_requests_per_second"),
        panel("Busiest tenants: bytes", "binBps", "cadole_tenant_bytes_per_second"),
        panel("Busiest tenants: wait for a turn", "s", "cadole_tenant_wait_seconds"),
    ]
}

fn vault() -> [Panel; 3] {
    [
        graph(
            "Vault: oldest recovery points",
            "s",
            &[
                (
                    "topk(10, max by (vault, tenant, bucket) (cadole_vault_point_age_seconds))",
                    "{{vault}} {{tenant}}/{{bucket}}",
                ),
                (
                    "topk(10, max by (vault, tenant, bucket) (cadole_vault_first_point_wait_seconds))",
                    "{{vault}} {{tenant}}/{{bucket}}: no point yet",
                ),
            ],
        ),
        stat("Vault: age of the last report", "s", "max(cadole_vault_report_age_seconds)"),
        stat("Vault: age of the last drill", "s", "max(cadole_vault_drill_age_seconds)"),
    ]
}

fn daemons() -> Vec<Panel> {
    vec![
        stat("Daemons that answer", "none", "count(cadole_daemon)"),
        stat("Versions of the software", "none", "count(count by (software) (cadole_daemon))"),
        stat("Next certificate expires in", "s", "min(cadole_certificate_end_timestamp_seconds) - time()"),
        stat("Elections in the last day", "none", "max(changes(cadole_meta_term[1d]))"),
        graph(
            "Requests",
            "reqps",
            &[("sum by (call) (rate(cadole_request_duration_seconds_count[5m]))", "{{call}}")],
        ),
        graph(
            "Failed requests",
            "reqps",
            &[("sum by (code) (rate(cadole_request_failures_total[5m]))", "{{code}}")],
        ),
        graph(
            "Shards between sites",
            "binBps",
            &[(
                "sum by (site, direction) (rate(cadole_remote_shard_bytes_total[5m]))",
                "{{direction}} at {{site}}",
            )],
        ),
        // The quantile of a histogram without new samples is NaN. `> 0` keeps these empty series out of the legend.
        graph(
            "Requests: 99th percentile",
            "s",
            &[(
                "histogram_quantile(0.99, sum by (call, le) (rate(cadole_request_duration_seconds_bucket[5m]))) > 0",
                "{{call}}",
            )],
        ),
        graph(
            "Flushes: 99th percentile",
            "s",
            &[(
                "histogram_quantile(0.99, sum by (instance, target, le) (rate(cadole_flush_duration_seconds_bucket[5m]))) > 0",
                "{{instance}}, {{target}}",
            )],
        ),
        graph("Leader", "none", &[("cadole_meta_leader", "{{instance}}")]),
        graph("Entries applied", "ops", &[("deriv(cadole_meta_applied_index[5m])", "{{instance}}")]),
    ]
}

fn dashboard(name: &str, panels: Vec<Panel>) -> String {
    let source = json!({ "type": "prometheus", "uid": "${source}" });
    let (mut x, mut y) = (0, 0);
    let panels = (1..).zip(panels).map(|(id, Panel(kind, title, unit, queries)): (u32, _)| {
        let (w, h) = match kind {
            "stat" => (COLUMNS / 4, 4),
            "state-timeline" => (COLUMNS, 14),
            _ => (COLUMNS / 2, 8),
        };
        let place = json!({ "x": x, "y": y, "w": w, "h": h });
        (x, y) = if x + w < COLUMNS { (x + w, y) } else { (0, y + h) };
        // With a range query, a stat would show its last known value: "0 critical problems" while no leader answers.
        let instant = kind == "stat";
        let target = |(name, (query, legend))| {
            json!({ "refId": name, "expr": query, "legendFormat": legend, "instant": instant, "range": !instant, "datasource": source })
        };
        // Only a count of problems that is known to be zero is green.
        let mut steps = vec![json!({ "color": "text", "value": null })];
        if queries.iter().any(|(query, _)| query.contains("_problems") || query.contains("_up")) {
            steps.extend([json!({ "color": "green", "value": 0 }), json!({ "color": "red", "value": 1 })]);
        }
        let color = if kind == "timeseries" { "palette-classic" } else { "thresholds" };
        json!({
            "id": id, "type": kind, "title": title, "gridPos": place, "datasource": source,
            "fieldConfig": {
                "defaults": {
                    "unit": unit, "min": 0, "color": { "mode": color }, "thresholds": { "mode": "absolute", "steps": steps },
                },
                "overrides": [],
            },
            "targets": ('A'..).zip(queries).map(target).collect::<Value>(),
        })
    });
    let dashboard = json!({
        "uid": format!("cadole-{name}"), "title": format!("Cadole: {name}"), "tags": ["cadole"],
        "description": "Generated from monitor/src/dashboards.rs.",
        "schemaVersion": 39, "refresh": "1m", "time": { "from": "now-24h", "to": "now" },
        "templating": { "list": [{ "name": "source", "label": "Prometheus", "type": "datasource", "query": "prometheus" }] },
        "panels": panels.collect::<Value>(),
    });
    format!("{dashboard:#}\n")
}
