//! The subcommands of `clusterctl task`.

use anyhow::Context;
use client::Admin;
use futures_util::future::OptionFuture;
use os::Host;
use proto::time::Period;
use proto::{printable, wire};
use wire::change_request::Change;
use wire::{SitePhase, TaskKind, TaskState};

use super::progress::progress;
use super::{Job, fate_of_moves, kind_name, listed_json, moves, pace, restore};
use crate::shared::approval;
use crate::shared::arguments::Rate;
use crate::shared::output::{labelled, table, time};
use crate::shared::screen::fit;
use crate::shared::session::Session;

/// Prints the running tasks, and the tasks that ended lately.
///
/// # Errors
///
/// When no metadata server answers.
pub(super) async fn list(session: &Session) -> anyhow::Result<()> {
    let cluster = session.connect().await?;
    let tasks = cluster.admin().tasks().await?;
    let json = tasks.tasks.iter().map(|task| listed_json(&tasks, task)).collect::<Vec<_>>();
    // Below level 3, the cluster does not know this call.
    let vault =
        OptionFuture::from(session.is_operator().then(|| cluster.ask(wire::GetVault::default()))).await;
    let site = vault.and_then(|reply| site_row(&reply.ok()?.vault?));
    session.format.print(&json, || list_text(&tasks, site));
    Ok(())
}

/// The change of a site's role has no id, since operators can neither pause nor cancel it.
fn site_row(vault: &wire::VaultRow) -> Option<Vec<String>> {
    let work = match vault.phase() {
        SitePhase::Serving | SitePhase::Following => return None,
        SitePhase::TakingOver => "take-over",
        SitePhase::Converting => "conversion into a vault",
    };
    let walk = vault.walk.as_ref()?;
    let done = format!("{} of {} versions", walk.versions_done, walk.versions_total);
    Some(["", work, TaskState::Running.name(), "", &done].map(str::to_owned).into())
}

fn list_text(tasks: &wire::ListTasksReply, site: Option<Vec<String>>) -> String {
    if tasks.tasks.is_empty() && site.is_none() {
        return "no task is running, and no task has ended recently".to_owned();
    }
    let row = |task: &wire::Task| {
        let mut left =
            if task.is_active() { progress(task, pace(tasks, task.id)) } else { progress(task, None) };
        if let Some(moves) = moves(tasks, task.id).filter(|_| !task.is_active()) {
            left += &format!(", {} still under way", moves.slots);
        }
        vec![
            task.id.to_string(),
            Job::of(task).to_string(),
            task.state().name().to_owned(),
            time(task.created_ms),
            left,
        ]
    };
    let header = ["task", "what", "state", "since", "progress"];
    table(&header, &[0], tasks.tasks.iter().map(row).chain(site).collect())
}

/// Prints one task.
///
/// # Errors
///
/// When there is no such task, or no metadata server answers.
pub(super) async fn show(session: &Session, id: u32) -> anyhow::Result<()> {
    let tasks = session.admin().await?.tasks().await?;
    let found = tasks.tasks.iter().find(|task| task.id == id);
    let task = found.with_context(|| format!("there is no task {id}: see `clusterctl task ls`"))?;
    print(session, &tasks, task);
    Ok(())
}

/// Running scrubs.
pub(crate) fn scrubs(tasks: &wire::ListTasksReply) -> Vec<&wire::Task> {
    tasks.tasks.iter().filter(|task| task.kind() == TaskKind::Scrub && task.is_active()).collect()
}

/// Pauses, resumes or cancels a task.
///
/// # Errors
///
/// What the cluster refused.
pub(super) async fn set(session: &Session, id: u32, state: TaskState) -> anyhow::Result<()> {
    change(session, wire::SetTask { id, state: state.into(), ..Default::default() }).await
}

/// Sets the rate limit of a task.
///
/// # Errors
///
/// What the cluster refused.
pub(super) async fn set_limit(session: &Session, id: u32, limit: Rate) -> anyhow::Result<()> {
    change(session, wire::SetTask { id, limit_bytes_per_s: Some(limit.0), ..Default::default() }).await
}

/// Changes the time for the old shards of a recoding.
///
/// # Errors
///
/// What the cluster refused, or that a second operator has to approve it.
pub(super) async fn keep_old(session: &Session, id: u32, period: Period, yes: bool) -> anyhow::Result<()> {
    approval::request(session, Change::KeepOld(wire::KeepOld { task: id, keep_ms: period.0 }), yes)
        .await
        .map(drop)
}

async fn change(session: &Session, set: wire::SetTask) -> anyhow::Result<()> {
    let admin = session.admin().await?;
    if session.tenant.is_some()
        && let Some(task) = admin.tasks().await?.tasks.iter().find(|task| task.id == set.id)
    {
        session.check_owner(&format!("task {}", set.id), Job::of(task).tenant())?;
    }
    set_and_print(session, &admin, set).await
}

/// Changes a task, and prints it with the fate of its moves.
///
/// # Errors
///
/// What the cluster refused.
pub(crate) async fn set_and_print(
    session: &Session,
    admin: &Admin<Host>,
    set: wire::SetTask,
) -> anyhow::Result<()> {
    let task = admin.set_task(set).await?;
    // The change is made, so a list that fails only leaves the moves out. The rate is that of the time before the change.
    let moves = admin.tasks().await.map(|tasks| tasks.moves).unwrap_or_default();
    print(session, &wire::ListTasksReply { moves, ..Default::default() }, &task);
    Ok(())
}

pub(crate) fn print(session: &Session, tasks: &wire::ListTasksReply, task: &wire::Task) {
    session.format.print(&listed_json(tasks, task), || {
        let fate = moves(tasks, task.id)
            .and_then(fate_of_moves)
            .map(|fate| format!("\n{}", labelled("moves", &fate)));
        fit(&(show_text(task, pace(tasks, task.id)) + &fate.unwrap_or_default()))
    });
}

fn show_text(task: &wire::Task, pace: Option<&wire::TaskPace>) -> String {
    let limit = match task.limit_bytes_per_s {
        0 => "the cluster's default".to_owned(),
        limit => proto::TypedSize::of_limit(limit).per_second(),
    };
    let disks: Vec<String> = task.disks.iter().map(u32::to_string).collect();
    let rows = [
        ("task", format!("{} ({})", task.id, kind_name(task.kind()))),
        ("what", Job::of(task).to_string()),
        ("state", task.state().name().to_owned()),
        ("reason", task.reason.clone()),
        ("disks", disks.join(" ")),
        ("new disk", if task.to_disk == 0 { String::new() } else { task.to_disk.to_string() }),
        ("since", time(task.created_ms)),
        ("ended", time(task.ended_ms)),
        ("limit", limit),
        ("progress", progress(task, pace)),
    ];
    let rows = rows.iter().filter(|(_, value)| !value.is_empty());
    let rows = rows.map(|(key, value)| format!("{key:<10}{}", printable(value)));
    rows.chain(restore::result_text(task)).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn task(id: u32, kind: TaskKind, state: TaskState) -> wire::Task {
        wire::Task {
            id,
            kind: kind.into(),
            state: state.into(),
            node: 3,
            disks: vec![5, 6],
            created_ms: 1_000,
            slots_total: 10,
            slots_done: 4,
            bytes_total: 10 << 20,
            bytes_done: 4 << 20,
            ..Default::default()
        }
    }

    /// A task has an estimate only while it runs.
    #[test]
    fn tasks_in_a_table() {
        let tasks = wire::ListTasksReply {
            tasks: vec![
                task(1, TaskKind::DrainNode, TaskState::Done),
                task(2, TaskKind::Rebalance, TaskState::Running),
            ],
            paces: vec![
                wire::TaskPace { id: 1, bytes_per_s: 1, ..Default::default() },
                wire::TaskPace { id: 2, bytes_per_s: 1 << 20, ..Default::default() },
            ],
            ..Default::default()
        };
        let walk = Some(Default::default());
        let vault = wire::VaultRow { phase: SitePhase::TakingOver.into(), walk, ..Default::default() };
        let text = list_text(&tasks, site_row(&vault));
        let lines: Vec<&str> = text.lines().map(str::trim).collect();
        assert!(lines[1].starts_with("1  drain of node 3  done"), "{text}");
        assert!(lines[1].ends_with("4 of 10 slots, 4 MiB of 10 MiB"), "{text}");
        assert!(lines[2].ends_with("4 of 10 slots, 4 MiB of 10 MiB, 1 MiB/s, about 6 s left"), "{text}");
        assert!(lines[3].starts_with("take-over"), "{text}");
        assert!(list_text(&wire::ListTasksReply::default(), None).contains("no task"));
    }

    /// Fields that do not apply to the task are omitted.
    #[test]
    fn a_task_in_full() {
        let mut task = task(7, TaskKind::ReplaceDisk, TaskState::Running);
        task.disks.truncate(1);
        let text = show_text(&task, None);
        let expected = "task      7 (replace-disk)\nwhat      replacement of disk 5\nstate     running\ndisks     5\n\
                        since     1970-01-01T00:00:01Z\nlimit     the cluster's default\n\
                        progress  4 of 10 slots, 4 MiB of 10 MiB";
        assert_eq!(text, expected);
    }
}
