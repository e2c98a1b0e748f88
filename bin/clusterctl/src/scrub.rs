//! `clusterctl scrub`: begins scrubs, and shows their progress on each disk.

use monitor::summary::served_disks;
use proto::{DiskId, NodeId, wire};
use serde::Serialize;

use crate::shared::output::{duration, size, table, time};
use crate::shared::session::Session;
use crate::task::{self, TaskJson, TaskOptions};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Read and verify all shards now instead of by schedule, and wait.
    Start {
        /// Only this disk.
        #[arg(long, value_name = "DISK", conflicts_with = "node")]
        disk: Option<u32>,
        /// Only the disks of this node.
        #[arg(long, value_name = "NODE")]
        node: Option<u32>,
        /// Also compare the shards of each stripe with one another. This finds shards with a valid checksum and wrong content,
        /// and reads every shard twice.
        #[arg(long)]
        deep: bool,
        #[command(flatten)]
        options: TaskOptions,
    },
    /// Show the progress and the rate of each disk, and when it was last verified.
    Status,
}

/// Runs the command.
///
/// # Errors
///
/// What the cluster refused.
pub(crate) async fn run(session: &Session, command: Command) -> anyhow::Result<()> {
    match command {
        Command::Start { disk, node, deep, options } => {
            task::scrub(session, node.map(NodeId), disk.map(DiskId), deep, &options).await
        }
        Command::Status => status(session).await,
    }
}

async fn status(session: &Session) -> anyhow::Result<()> {
    let admin = session.admin().await?;
    let (status, tasks) = (admin.status().await?, admin.tasks().await?);
    let disks = served_disks(&status).map(|(disk, status)| to_json(disk, status)).collect();
    let pace = |scrub: &wire::Task| task::pace(&tasks, scrub.id);
    let scrubs = task::scrubs(&tasks);
    let under_way = scrubs.iter().map(|scrub| task::to_json(scrub, pace(scrub))).collect();
    let lines = || scrubs.iter().map(|scrub| format!("task {}", task::line(scrub, pace(scrub)))).collect();
    session.format.print(&StatusJson { disks, tasks: under_way }, || text(&status, lines()));
    Ok(())
}

/// The reply of `scrub status`.
#[derive(Serialize)]
struct StatusJson {
    disks: Vec<DiskJson>,
    tasks: Vec<TaskJson>,
}

fn to_json(disk: &wire::Disk, status: &wire::DiskStatus) -> DiskJson {
    let report = status.report.clone().unwrap_or_default();
    let scrub = report.scrub.clone().unwrap_or_default();
    let known = |ms: u64| (ms != 0).then_some(ms);
    DiskJson {
        id: disk.id,
        node: disk.node,
        name: disk.name.clone(),
        task: (scrub.task != 0).then_some(scrub.task),
        groups_total: scrub.groups_total,
        groups_done: scrub.groups_done,
        bytes_total: scrub.bytes_total,
        bytes_done: scrub.bytes_done,
        bytes_per_s: scrub.bytes_per_s,
        whole_since_ms: known(report.verified_since_ms),
        parity_since_ms: known(scrub.parity_since_ms),
        damaged_extents: disk.damaged_shards,
        contradictions: scrub.contradictions,
    }
}

/// The progress of the scrub on one disk.
#[derive(Serialize)]
struct DiskJson {
    id: u32,
    node: u32,
    name: String,
    task: Option<u32>,
    groups_total: u32,
    groups_done: u32,
    bytes_total: u64,
    bytes_done: u64,
    bytes_per_s: u64,
    whole_since_ms: Option<u64>,
    parity_since_ms: Option<u64>,
    damaged_extents: u32,
    contradictions: u64,
}

fn text(status: &wire::GetStatusReply, mut lines: Vec<String>) -> String {
    let header = [
        "disk",
        "node",
        "name",
        "groups read",
        "bytes",
        "rate",
        "left",
        "whole since",
        "parity since",
        "damaged",
    ];
    let rows = served_disks(status).map(|(disk, status)| row(disk, status)).collect();
    lines.push(table(&header, &[0, 1, 9], rows));
    lines.join("\n")
}

fn row(disk: &wire::Disk, status: &wire::DiskStatus) -> Vec<String> {
    let report = status.report.clone().unwrap_or_default();
    let scrub = report.scrub.unwrap_or_default();
    let left = scrub.bytes_total.saturating_sub(scrub.bytes_done);
    // Scheduled reads of a disk never end, so they have no estimate.
    let is_counted = scrub.task != 0 && scrub.bytes_per_s > 0 && scrub.groups_done < scrub.groups_total;
    let known = |ms: u64| if ms == 0 { "not known".to_owned() } else { time(ms) };
    vec![
        disk.id.to_string(),
        disk.node.to_string(),
        disk.name.clone(),
        format!("{} of {}", scrub.groups_done, scrub.groups_total),
        format!("{} of {}", size(scrub.bytes_done), size(scrub.bytes_total)),
        format!("{}/s", size(scrub.bytes_per_s)),
        if is_counted { duration(left.div_ceil(scrub.bytes_per_s)) } else { String::new() },
        known(report.verified_since_ms),
        known(scrub.parity_since_ms),
        disk.damaged_shards.to_string(),
    ]
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn to_json(disk: &wire::Disk, status: &wire::DiskStatus) -> Value {
        json!(super::to_json(disk, status))
    }

    /// A disk that a task reads has an estimate. For a disk that was never read completely, the state is not known.
    #[test]
    fn how_far() {
        let scrub = wire::ScrubReport {
            task: 3,
            groups_total: 8,
            groups_done: 2,
            bytes_total: 8 << 20,
            bytes_done: 2 << 20,
            bytes_per_s: 1 << 20,
            parity_since_ms: 1_000,
            ..Default::default()
        };
        let disk =
            wire::Disk { id: 4, node: 2, name: "bay-1".into(), damaged_shards: 1, ..Default::default() };
        let report = |scrub| wire::DiskReport { scrub: Some(scrub), ..Default::default() };
        let status = |scrub| wire::DiskStatus {
            history: None,
            disk: Some(disk.clone()),
            report: Some(report(scrub)),
            slots: 8,
        };
        let row_of = |scrub| row(&disk, &status(scrub)).join("|");
        assert_eq!(
            row_of(scrub.clone()),
            "4|2|bay-1|2 of 8|2 MiB of 8 MiB|1 MiB/s|6 s|not known|1970-01-01T00:00:01Z|1"
        );
        assert!(row_of(wire::ScrubReport { task: 0, ..scrub }).contains("|1 MiB/s||"));
        assert_eq!(to_json(&disk, &wire::DiskStatus::default())["whole_since_ms"], Value::Null);
    }
}
