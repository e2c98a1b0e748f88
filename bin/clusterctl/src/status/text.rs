//! The status as text. That of a healthy cluster fits twelve lines of 80 columns, so it has only the figures that can alarm.

use monitor::energy::Energy;
use monitor::health::{digest, not_known, verdict};
use monitor::sites::{common_point_ms, copies};
use monitor::space::{Space, days_until_full, growth_bytes_per_day, profile_text};
use monitor::summary::{disks_tolerated, disks_up, gateways_up, made_bytes_per_s, members_up, nodes_up};
use proto::text::hex;
use proto::{printable, wire};

use super::Findings;
use crate::health::{Listing, recovery_points};
use crate::shared::output::{count, duration, size};
use crate::shared::screen::fit_into;
use crate::task;

/// The codes of notices that the short status names.
const NOTICES_NAMED_MAX: usize = 2;

/// A label, and its text. An empty label continues the row before.
type Row = (&'static str, String);

pub(super) fn to_text(findings: &Findings, listing: &Listing<'_>) -> String {
    let Findings { status, problems, notices, .. } = findings;
    let not_known = not_known(status);
    let mut lines = vec![verdict(status, problems, &not_known)];
    if !problems.is_empty() {
        lines.extend(listing.lines("", problems, |entry| entry.command()));
        lines.push(String::new());
    }
    let rows = if listing.lists_all { all_rows(findings) } else { short_rows(findings) };
    lines.extend(rows.iter().map(|(label, text)| format!("{label:<9}{}", printable(text))));
    if listing.lists_all {
        lines.extend(listing.lines("notice ", notices, |entry| entry.problem.next.clone()));
        lines.extend(not_known.iter().map(|what| format!("not known: {what}")));
    }
    fit_into(&lines.join("\n"), listing.width)
}

fn short_rows(findings: &Findings) -> Vec<Row> {
    let status = &findings.status;
    let space = Space::of(status);
    let mut rows = hardware(status);
    let bound = if status.profiles.is_empty() { "at most " } else { "" };
    let mut used = format!(
        "{} used of {}, {bound}{} free",
        size(space.used_bytes),
        size(space.capacity_bytes),
        size(space.free_bytes())
    );
    if let Some(days) =
        days_until_full(space.free_bytes(), growth_bytes_per_day(status)).filter(|days| *days > 0)
    {
        used += &format!("; full in {}", count(days, "day"));
    }
    rows.push(("space", used));
    // The profile with the least room is the first to refuse puts.
    rows.extend(
        space
            .counted()
            .min_by_key(|profile| profile.writable_bytes)
            .map(|profile| ("", profile_text(profile))),
    );
    rows.push(objects(status));
    if healing(status).is_some() || disks_up(status).0 < disks_up(status).1 || status.groups_unreadable > 0 {
        rows.extend(labelled("losses", losses(status)));
    } else if let Some(disks) = disks_tolerated(status) {
        rows.push(("losses", format!("all data tolerates the failure of {}", count(disks as u64, "disk"))));
    }
    rows.extend(sites(status));
    rows.extend(work(findings));
    rows.extend(backup(status));
    rows.extend(oldest_copy(status));
    rows.extend(notices(findings));
    rows.push((
        "view of",
        format!("metadata server {}; for all figures: clusterctl status --all", status.leader_id),
    ));
    rows
}

fn all_rows(findings: &Findings) -> Vec<Row> {
    let status = &findings.status;
    let mut rows = vec![
        ("cluster", hex(&status.cluster_id)),
        ("view of", format!("metadata server {}, the leader of term {}", status.leader_id, status.term)),
    ];
    rows.extend(hardware(status));
    rows.push(("space", Space::of(status).text()));
    rows.extend(status.profiles.iter().map(|profile| ("", profile_text(profile))));
    rows.push(objects(status));
    rows.extend(labelled("losses", losses(status)));
    rows.extend(sites(status));
    rows.extend(work(findings));
    if let Some(kept) = status.protection.as_ref().filter(|kept| kept.deleted_versions > 0) {
        let versions = count(kept.deleted_versions, "version");
        rows.push((
            "deleted",
            format!("{versions}, {}, kept for `clusterctl object undelete`", size(kept.deleted_bytes)),
        ));
    }
    rows.push(("to drop", count(status.garbage_extents, "deleted extent")));
    if let Some(growth) = growth_bytes_per_day(status) {
        let text = match days_until_full(Space::of(status).free_bytes(), Some(growth)) {
            Some(days) => format!("{} a day; full in {}", size(growth), count(days, "day")),
            None => "none lately".to_owned(),
        };
        rows.push(("growth", text));
    }
    rows.extend(backup(status));
    if let Some(energy) = Energy::total(status) {
        rows.push(("power", format!("{:.0} W ({})", energy.watts, energy.source_name())));
    }
    rows.extend(recovery_points(status).map(|line| ("copy", line)));
    rows
}

fn labelled(label: &'static str, lines: Vec<String>) -> impl Iterator<Item = Row> {
    [label].into_iter().chain(std::iter::repeat("")).zip(lines)
}

fn hardware(status: &wire::GetStatusReply) -> Vec<Row> {
    let [members, gateways, nodes, disks] = [members_up, gateways_up, nodes_up, disks_up]
        .map(|up_of| up_of(status))
        .map(|(up, all)| format!("{up} of {all}"));
    vec![
        ("servers", format!("{members} metadata servers and {gateways} gateways up")),
        ("nodes", format!("{nodes} up")),
        ("disks", format!("{disks} up")),
    ]
}

fn objects(status: &wire::GetStatusReply) -> Row {
    let [buckets, tenants] = [count(status.buckets, "bucket"), count(status.tenants, "tenant")];
    ("objects", format!("{} in {buckets} of {tenants}, {}", status.objects, size(status.object_bytes)))
}

/// The repairs, the tasks, and the space that recodings still hold.
fn work(Findings { status, tasks, .. }: &Findings) -> Vec<Row> {
    let mut rows = Vec::from_iter(healing(status).map(|line| ("healing", line)));
    for task in &tasks.tasks {
        let text =
            match task::moves(tasks, task.id).filter(|_| !task.is_active()).and_then(task::fate_of_moves) {
                Some(fate) => format!("{}, {}: {fate}", task.id, task.state().name()),
                None => task::line(task, task::pace(tasks, task.id)),
            };
        rows.push(("task", text));
    }
    if status.kept_old_stored_bytes > 0 {
        let stored = size(status.kept_old_stored_bytes);
        rows.push(("recoded", format!("old shards take {stored}; see `clusterctl task keep-old`")));
    }
    rows
}

fn ago(status: &wire::GetStatusReply, time_ms: u64) -> String {
    match time_ms {
        0 => "never".to_owned(),
        _ => format!("{} ago", duration(status.cluster_time_ms.saturating_sub(time_ms) / 1000)),
    }
}

fn backup(status: &wire::GetStatusReply) -> Option<Row> {
    let row = status.upkeep.as_ref()?;
    Some(("backup", format!("{}; drill: {}", ago(status, row.backup_ms), ago(status, row.drill_ms))))
}

/// The state of the vault that lags most.
fn oldest_copy(status: &wire::GetStatusReply) -> Option<Row> {
    let text = match copies(status).map(|copy| common_point_ms(status, copy)).min()? {
        Some(point_ms) => format!("has all changes until {}", ago(status, point_ms)),
        None => "has no complete copy: see `clusterctl health`".to_owned(),
    };
    Some(("vault", text))
}

fn notices(Findings { status, notices, .. }: &Findings) -> Option<Row> {
    let mut codes = Vec::from_iter(digest(status, notices).iter().map(|entry| entry.problem.code));
    codes.dedup();
    let named = codes[..codes.len().min(NOTICES_NAMED_MAX)].join(", ");
    let text = match codes.len() {
        0 => return None,
        1..=NOTICES_NAMED_MAX => named,
        all => format!("{named}, {} more", all - NOTICES_NAMED_MAX),
    };
    Some(("notices", format!("{text}: clusterctl health")))
}

fn sites(status: &wire::GetStatusReply) -> Option<Row> {
    status.site_tolerance.map(|tolerance| ("sites", tolerance.to_string()))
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
pub(super) fn healing(status: &wire::GetStatusReply) -> Option<String> {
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
