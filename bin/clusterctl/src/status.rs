//! `clusterctl status`: the state of the cluster, its problems, and what to do.

use std::process::ExitCode;
use std::time::Duration;

use monitor::energy::Energy;
use monitor::health::{Kind, Problem, not_known, notices};
use monitor::space::{Space, days_until_full, growth_bytes_per_day, profile_text};
use monitor::summary::{disks_up, gateways_up, made_bytes_per_s, members_up, nodes_up};
use proto::text::hex;
use proto::wire;
use serde::Serialize;
use serde_json::Value;

use crate::health::{VaultJson, advice, problems, recovery_points, vaults_json, verdict};
use crate::shared::exit::EXIT_NOT_WHOLE;
use crate::shared::json::{VolumeJson, volumes};
use crate::shared::output::{count, duration, size};
use crate::shared::session::Session;
use crate::task::{self, TaskJson};

/// The interval at which `--wait` checks the cluster.
const POLL: Duration = Duration::from_millis(500);

/// Prints the state of the cluster. With `wait`, first waits until the storage is whole, or the time is over.
/// The exit status is then about the storage alone, so that a problem of one tenant does not stop a rolling restart.
///
/// # Errors
///
/// When no metadata server answers.
pub(crate) async fn run(session: &Session, wait: Option<Duration>) -> anyhow::Result<ExitCode> {
    let admin = session.admin().await?;
    let mut left = wait.unwrap_or_default();
    let status = loop {
        let status = admin.status().await?;
        if left.is_zero() || is_whole(&session.problems(&status)?) {
            break status;
        }
        tokio::time::sleep(POLL.min(left)).await;
        left = left.saturating_sub(POLL);
    };
    let mut tasks = admin.tasks().await?;
    tasks.tasks.retain(wire::Task::is_active);
    let problems = problems(session, &status)?;
    let notices = notices(&status, &admin.tenants().await?);
    let json = to_json(&status, &tasks, &problems, &notices);
    session.format.print(&json, || to_text(&status, &tasks, &problems) + &advice(&notices));
    let is_good = if wait.is_some() { is_whole(&problems) } else { problems.is_empty() };
    Ok(if is_good { ExitCode::SUCCESS } else { EXIT_NOT_WHOLE.into() })
}

/// Whether the daemons, the disks and the stored shards have no problem.
fn is_whole(problems: &[Problem]) -> bool {
    problems.iter().all(|problem| problem.kind() != Kind::Storage)
}

fn to_text(status: &wire::GetStatusReply, tasks: &wire::ListTasksReply, problems: &[Problem]) -> String {
    let (nodes_up, nodes) = nodes_up(status);
    let (disks_up, disks) = disks_up(status);
    let ((members_up, members), (gateways_up, gateways)) = (members_up(status), gateways_up(status));
    let objects = format!(
        "{} in {} of {}, {}",
        status.objects,
        count(status.buckets, "bucket"),
        count(status.tenants, "tenant"),
        size(status.object_bytes)
    );
    let mut rows = vec![
        ("cluster", hex(&status.cluster_id)),
        ("view of", format!("metadata server {}, the leader of term {}", status.leader_id, status.term)),
        (
            "servers",
            format!("{members_up} of {members} metadata servers and {gateways_up} of {gateways} gateways up"),
        ),
        ("nodes", format!("{nodes_up} of {nodes} up")),
        ("disks", format!("{disks_up} of {disks} up")),
        ("space", Space::of(status).text()),
    ];
    rows.extend(status.profiles.iter().map(|profile| ("", profile_text(profile))));
    rows.push(("objects", objects));
    rows.extend(
        losses(status)
            .into_iter()
            .zip(["losses"].into_iter().chain(std::iter::repeat("")))
            .map(|(line, key)| (key, line)),
    );
    rows.extend(healing(status).map(|line| ("healing", line)));
    rows.extend(tasks.tasks.iter().map(|task| ("task", task::line(task, task::pace(tasks, task.id)))));
    rows.extend(status.protection.iter().filter(|kept| kept.deleted_versions > 0).map(|kept| {
        (
            "deleted",
            format!(
                "{}, {}, kept for `clusterctl object undelete`",
                count(kept.deleted_versions, "version"),
                size(kept.deleted_bytes)
            ),
        )
    }));
    rows.push(("to drop", count(status.garbage_extents, "deleted extent")));
    rows.extend(upkeep(status));
    rows.extend(recovery_points(status).map(|line| ("copy", line)));
    let mut text: Vec<String> = rows.iter().map(|(key, value)| format!("{key:<9}{value}")).collect();
    text.push(String::new());
    text.push(verdict(problems, &not_known(status)));
    text.join("\n")
}

/// The histogram of redundancy. The groups that tolerate the fewest failures come first.
fn losses(status: &wire::GetStatusReply) -> Vec<String> {
    let mut lines = Vec::new();
    let line = |groups: u64, bytes: u64, what: &str| {
        format!("{:<12} {:>10}  {what}", count(groups, "group"), size(bytes))
    };
    if status.groups_unreadable > 0 {
        lines.push(line(status.groups_unreadable, status.bytes_unreadable, "cannot be read completely now"));
    }
    for (disks, groups) in status.groups_by_disks_tolerated.iter().enumerate() {
        // Unreadable groups are included in the groups that tolerate no failure.
        let groups = if disks == 0 { groups.saturating_sub(status.groups_unreadable) } else { *groups };
        let bytes = status.bytes_by_disks_tolerated.get(disks).copied().unwrap_or_default();
        if groups > 0 {
            let what = match disks {
                0 => "tolerate no further failure".to_owned(),
                disks => format!("tolerate the failure of {}", count(disks as u64, "more disk")),
            };
            lines.push(line(groups, bytes, &what));
        }
    }
    if lines.is_empty() {
        lines.push("no groups yet".to_owned());
    }
    lines
}

/// The progress of repairs: what is left, the rate, and the remaining time. `None` when there is nothing to repair.
fn healing(status: &wire::GetStatusReply) -> Option<String> {
    if status.slots_rebuilding == 0 && status.slots_missing == 0 {
        return None;
    }
    let rate = made_bytes_per_s(status);
    let left = match (status.bytes_rebuilding, rate) {
        (0, _) => String::new(),
        (bytes, 0) => format!(", at most {} left", size(bytes)),
        (bytes, rate) => format!(", at most {} or {} left", size(bytes), duration(bytes.div_ceil(rate))),
    };
    Some(format!(
        "{} being rebuilt, shards missing in {}; {}/s{left}",
        count(status.slots_rebuilding, "slot"),
        count(status.extents_incomplete, "extent"),
        size(rate)
    ))
}

/// The growth, the backup and the power, as far as they are known.
fn upkeep(status: &wire::GetStatusReply) -> impl Iterator<Item = (&'static str, String)> {
    let free_bytes = Space::of(status).free_bytes();
    let growth = growth_bytes_per_day(status).map(|growth| match days_until_full(free_bytes, Some(growth)) {
        Some(days) => format!("{} a day; full in {}", size(growth), count(days, "day")),
        None => "none lately".to_owned(),
    });
    let ago = |time_ms: u64| match time_ms {
        0 => "never".to_owned(),
        _ => format!("{} ago", duration(status.cluster_time_ms.saturating_sub(time_ms) / 1000)),
    };
    let backup =
        status.upkeep.as_ref().map(|row| format!("{}; drill: {}", ago(row.backup_ms), ago(row.drill_ms)));
    let power =
        Energy::total(status).map(|energy| format!("{:.0} W ({})", energy.watts, energy.source_name()));
    [("growth", growth), ("backup", backup), ("power", power)]
        .into_iter()
        .filter_map(|(key, line)| Some((key, line?)))
}

fn to_json(
    status: &wire::GetStatusReply,
    tasks: &wire::ListTasksReply,
    problems: &[Problem],
    notices: &[Problem],
) -> StatusJson {
    let member = |m: &wire::MemberStatus| {
        let member = m.member.clone().unwrap_or_default();
        MemberJson {
            id: member.id,
            address: member.address,
            voter: member.voter,
            leader: m.is_leader,
            matched_index: m.matched_index,
            answered_ms_ago: m.answered_ms_ago,
            volumes: volumes(&m.volumes),
        }
    };
    let (nodes_up, nodes) = nodes_up(status);
    let (disks_up, disks) = disks_up(status);
    let not_known = not_known(status);
    StatusJson {
        cluster_id: hex(&status.cluster_id),
        view_of: status.leader_id,
        term: status.term,
        applied_index: status.applied_index,
        whole: is_whole(problems),
        healthy: problems.is_empty() && not_known.is_empty(),
        problems: problems.iter().map(Problem::to_json).collect(),
        not_known,
        members: status.members.iter().map(member).collect(),
        gateways: status
            .gateways
            .iter()
            .map(|g| GatewayJson { name: g.name.clone(), heard_ms_ago: g.heard_ms_ago })
            .collect(),
        nodes_up,
        nodes,
        disks_up,
        disks,
        disks_held_back: status.disks_held_back.clone(),
        disks_out: status.disks_out.clone(),
        disks_expected: status.disks_expected.clone(),
        space: Space::of(status).to_json(),
        tenants: status.tenants,
        buckets: status.buckets,
        objects: status.objects,
        object_bytes: status.object_bytes,
        redundancy: redundancy_json(status),
        growth_bytes_per_day: growth_bytes_per_day(status),
        backup_ms: status.upkeep.as_ref().map(|row| row.backup_ms).filter(|ms| *ms > 0),
        drill_ms: status.upkeep.as_ref().map(|row| row.drill_ms).filter(|ms| *ms > 0),
        vaults: vaults_json(status),
        tasks: tasks.tasks.iter().map(|t| task::to_json(t, task::pace(tasks, t.id))).collect(),
        notices: notices.iter().map(Problem::to_json).collect(),
    }
}

/// The reply of `status`.
#[derive(Serialize)]
struct StatusJson {
    cluster_id: String,
    view_of: u64,
    term: u64,
    applied_index: u64,
    /// The storage has no problem. A tenant may have one.
    whole: bool,
    healthy: bool,
    problems: Vec<Value>,
    not_known: Vec<String>,
    members: Vec<MemberJson>,
    gateways: Vec<GatewayJson>,
    nodes_up: usize,
    nodes: usize,
    disks_up: usize,
    disks: usize,
    disks_held_back: Vec<u32>,
    disks_out: Vec<u32>,
    disks_expected: Vec<u32>,
    space: Value,
    tenants: u64,
    buckets: u64,
    objects: u64,
    object_bytes: u64,
    redundancy: RedundancyJson,
    growth_bytes_per_day: Option<u64>,
    backup_ms: Option<u64>,
    drill_ms: Option<u64>,
    vaults: Vec<VaultJson>,
    tasks: Vec<TaskJson>,
    notices: Vec<Value>,
}

/// An S3 gateway.
#[derive(Serialize)]
struct GatewayJson {
    name: String,
    heard_ms_ago: u64,
}

/// A metadata server.
#[derive(Serialize)]
struct MemberJson {
    id: u64,
    address: String,
    voter: bool,
    leader: bool,
    matched_index: u64,
    answered_ms_ago: Option<u64>,
    volumes: Vec<VolumeJson>,
}

fn redundancy_json(status: &wire::GetStatusReply) -> RedundancyJson {
    RedundancyJson {
        groups: status.groups,
        groups_by_disks_tolerated: status.groups_by_disks_tolerated.clone(),
        groups_unreadable: status.groups_unreadable,
        bytes_by_disks_tolerated: status.bytes_by_disks_tolerated.clone(),
        bytes_unreadable: status.bytes_unreadable,
        groups_below_policy: status.groups_below_policy,
        groups_crowded: status.groups_crowded,
        slots_rebuilding: status.slots_rebuilding,
        bytes_rebuilding: status.bytes_rebuilding,
        made_bytes_per_s: made_bytes_per_s(status),
        extents: status.extents,
        extents_incomplete: status.extents_incomplete,
        slots_missing: status.slots_missing,
        garbage_extents: status.garbage_extents,
    }
}

/// The failures that the groups tolerate, and the repairs that are left.
#[derive(Serialize)]
struct RedundancyJson {
    groups: u64,
    groups_by_disks_tolerated: Vec<u64>,
    groups_unreadable: u64,
    bytes_by_disks_tolerated: Vec<u64>,
    bytes_unreadable: u64,
    groups_below_policy: u64,
    groups_crowded: u64,
    slots_rebuilding: u64,
    bytes_rebuilding: u64,
    made_bytes_per_s: u64,
    extents: u64,
    extents_incomplete: u64,
    slots_missing: u64,
    garbage_extents: u64,
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn to_json(status: &wire::GetStatusReply, tasks: &wire::ListTasksReply, problems: &[Problem]) -> Value {
        json!(super::to_json(status, tasks, problems, &[]))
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
cluster  0102
view of  metadata server 2, the leader of term 3
servers  0 of 0 metadata servers and 0 of 0 gateways up
nodes    1 of 1 up
disks    1 of 1 up
space    1 GiB used of 10 GiB; at most 8.5 GiB can still be written, parity included
objects  0 in 0 buckets of 0 tenants, 0 B
losses   1 group             7 B  cannot be read completely now
         2 groups          1 MiB  tolerate no further failure
         40 groups         5 GiB  tolerate the failure of 2 more disks
healing  4 slots being rebuilt, shards missing in 0 extents; 64 MiB/s, at most 256 MiB or 4 s left
task     4, drain of node 9: 0 of 2 slots, 0 B of 1 GiB
to drop  0 deleted extents

healthy";
        let text = to_text(&status(), &tasks, &[]);
        assert!(text.starts_with(expected), "{text}");
        let json = to_json(&status(), &tasks, &[]);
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
            let json = to_json(&status(), &wire::ListTasksReply::default(), &[problem]);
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
}
