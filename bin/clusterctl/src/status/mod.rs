//! `clusterctl status`: the verdict, the problems with one command each, and the few figures that an operator needs at a glance.

mod json;
mod text;

use std::process::ExitCode;
use std::time::Duration;

use client::Admin;
use monitor::health::{Kind, Problem, notices};
use os::Host;
use proto::wire;

use crate::health::{Listing, problems};
use crate::shared::exit::EXIT_NOT_WHOLE;
use crate::shared::screen;
use crate::shared::session::Session;
use crate::shared::watch::{View, watch};
use json::StatusJson;

/// The interval at which `--wait` checks the cluster.
const POLL: Duration = Duration::from_millis(500);

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Wait until the storage has no problem, at most this many seconds. Problems of tenants do not count.
    #[arg(long, value_name = "SECONDS")]
    wait: Option<u64>,
    /// Refresh the status every 2 s, until the storage has no problem and no task runs.
    #[arg(long, conflicts_with = "wait")]
    watch: bool,
    /// Show all figures, and each problem and notice on its own.
    #[arg(long)]
    all: bool,
}

/// The answers of the leader, with the problems in them.
struct Findings {
    status: wire::GetStatusReply,
    /// Only the tasks that are active, or whose moves still go on.
    tasks: wire::ListTasksReply,
    problems: Vec<Problem>,
    notices: Vec<Problem>,
}

/// Prints the state of the cluster. After a wait, the exit status is about the storage alone, so that a problem of one tenant does
/// not stop a rolling restart.
///
/// # Errors
///
/// When no metadata server answers.
pub(crate) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let admin = session.admin().await?;
    let mut left = Duration::from_secs(arguments.wait.unwrap_or(0));
    let status = loop {
        let status = admin.status().await?;
        if left.is_zero() || is_whole(&session.problems(&status)?) {
            break status;
        }
        tokio::time::sleep(POLL.min(left)).await;
        left = left.saturating_sub(POLL);
    };
    let view = if arguments.watch {
        watch(session.format, async || look(session, &admin, admin.status().await?, arguments.all).await)
            .await
    } else {
        let view = look(session, &admin, status, arguments.all).await?;
        session.format.print(&view.json, || view.text.clone());
        view
    };
    let has_waited = arguments.wait.is_some() || arguments.watch;
    let is_good = if has_waited { view.json.whole } else { view.json.problems.is_empty() };
    Ok(if is_good { ExitCode::SUCCESS } else { EXIT_NOT_WHOLE.into() })
}

async fn look(
    session: &Session,
    admin: &Admin<Host>,
    status: wire::GetStatusReply,
    lists_all: bool,
) -> anyhow::Result<View<StatusJson>> {
    let mut tasks = admin.tasks().await?;
    tasks.tasks.retain(|task| task.is_active() || tasks.moves.iter().any(|moves| moves.task == task.id));
    let problems = problems(session, &status)?;
    let notices = notices(&status, &admin.tenants().await?);
    let findings = Findings { status, tasks, problems, notices };
    let listing = Listing { status: &findings.status, width: screen::width(), lists_all };
    Ok(View {
        json: json::to_json(&findings),
        text: text::to_text(&findings, &listing),
        is_at_rest: is_at_rest(&findings.problems, &findings.tasks),
    })
}

/// Whether the daemons, the disks and the stored shards have no problem.
fn is_whole(problems: &[Problem]) -> bool {
    problems.iter().all(|problem| problem.kind() != Kind::Storage)
}

/// Whether `--watch` has nothing left to follow.
pub(crate) fn is_at_rest(problems: &[Problem], tasks: &wire::ListTasksReply) -> bool {
    is_whole(problems) && tasks.tasks.iter().all(|task| task.state() != wire::TaskState::Running)
}

#[cfg(test)]
mod tests;
