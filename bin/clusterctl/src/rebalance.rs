//! `clusterctl rebalance`: moves slots from full disks to empty ones, and controls that task.

use anyhow::bail;
use clap::Subcommand;
use proto::wire;
use proto::wire::{TaskKind, TaskState};

use crate::shared::session::Session;
use crate::task;
use crate::task::moved::MoveOptions;

#[derive(Clone, Copy, Debug, Subcommand)]
pub(crate) enum Command {
    /// Show the progress.
    Status,
    /// Pause: no further moves begin, and moves under way stop. Repairs go on.
    Pause,
    /// Resume after a pause.
    Resume,
    /// Cancel. Slots that have moved stay on their new disks, and moves under way end at the limit of the task.
    Cancel,
}

/// Without a subcommand, a rebalance begins.
pub(crate) async fn run(
    session: &Session,
    command: Option<Command>,
    options: &MoveOptions,
) -> anyhow::Result<()> {
    let Some(command) = command else { return task::rebalance(session, options).await };
    match command {
        Command::Status => rebalance_status(session).await,
        Command::Pause => set_rebalance(session, TaskState::Paused).await,
        Command::Resume => set_rebalance(session, TaskState::Running).await,
        Command::Cancel => set_rebalance(session, TaskState::Cancelled).await,
    }
}

/// Prints the running rebalance, or the last one.
///
/// # Errors
///
/// When there was no rebalance, or no metadata server answers.
async fn rebalance_status(session: &Session) -> anyhow::Result<()> {
    let tasks = session.admin().await?.tasks().await?;
    let rebalances = tasks.tasks.iter().filter(|task| task.kind() == TaskKind::Rebalance);
    let Some(task) = rebalances.max_by_key(|task| (task.is_active(), task.id)) else {
        bail!("there was no rebalance: begin one with `clusterctl rebalance`");
    };
    task::print(session, &tasks, task);
    Ok(())
}

/// Pauses, resumes or cancels the running rebalance.
///
/// # Errors
///
/// When no rebalance is running, or the cluster refuses.
async fn set_rebalance(session: &Session, state: TaskState) -> anyhow::Result<()> {
    let admin = session.admin().await?;
    let tasks = admin.tasks().await?;
    let mut active = tasks.tasks.iter().filter(|task| task.is_active());
    let Some(task) = active.find(|task| task.kind() == TaskKind::Rebalance) else {
        bail!("no rebalance is running: see `clusterctl task ls`");
    };
    let set = wire::SetTask { id: task.id, state: state.into(), ..Default::default() };
    task::set_and_print(session, &admin, set).await
}
