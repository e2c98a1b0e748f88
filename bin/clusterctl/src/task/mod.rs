//! `clusterctl task`, and the steps that all commands with a task share: drains, replacements, rebalances, scrubs, recodings.
//!
//! A command shows its plan, asks, begins the task, and watches it. The cluster does the work and stores the progress. If the
//! command is killed, the operator runs it again: it finds its task and continues to watch it.

pub(crate) mod begin;
mod job;
mod list;
pub(crate) mod moved;
mod progress;
pub(crate) mod restore;
mod watch;

use proto::time::Period;
use proto::wire;

pub(crate) use begin::{delete, drain_disk, drain_node, fail_disk, rebalance, scrub};
pub(crate) use list::{print, scrubs, set_and_print};
pub(crate) use watch::watch;

use crate::shared::arguments::Rate;
use crate::shared::output::{count, size};
use crate::shared::session::Session;
use job::Job;
use serde::Serialize;
use wire::{TaskKind, TaskState};

#[derive(Clone, Copy, Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// List the tasks.
    Ls,
    /// Show all details of a task.
    Show {
        /// Id of the task.
        id: u32,
    },
    /// Pause: no further moves or reads begin, and moves under way stop. Repairs go on.
    Pause {
        /// Id of the task.
        id: u32,
    },
    /// Resume after a pause.
    Resume {
        /// Id of the task.
        id: u32,
    },
    /// Cancel. Moves under way end at the limit of the task, recoded data keeps its new code, and drained disks return to service.
    Cancel {
        /// Id of the task.
        id: u32,
    },
    /// Limit the rate at which all nodes together copy or read for the task.
    Limit {
        /// Id of the task.
        id: u32,
        /// For example 200MB/s. 0 means the cluster's default.
        rate: Rate,
    },
    /// Change the time for which a recoding keeps its old shards, also after it was cancelled.
    KeepOld {
        /// Id of the task.
        id: u32,
        /// The time from now on, at most 366d. Under the two-person rule, less than 7d needs a second operator.
        period: Period,
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
    },
}

pub(crate) async fn run(session: &Session, command: Command) -> anyhow::Result<()> {
    match command {
        Command::Ls => list::list(session).await,
        Command::Show { id } => list::show(session, id).await,
        Command::Pause { id } => list::set(session, id, TaskState::Paused).await,
        Command::Resume { id } => list::set(session, id, TaskState::Running).await,
        Command::Cancel { id } => list::set(session, id, TaskState::Cancelled).await,
        Command::Limit { id, rate } => list::set_limit(session, id, rate).await,
        Command::KeepOld { id, period, yes } => list::keep_old(session, id, period, yes).await,
    }
}

/// Options of commands that begin a task.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct TaskOptions {
    /// Only show the plan.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long, short)]
    pub(crate) yes: bool,
    /// The rate at which all nodes together may copy or read, for example 200MB/s. 0 means the cluster's default.
    #[arg(long, value_name = "RATE")]
    pub(crate) limit: Option<Rate>,
    /// Do not wait until it is done.
    #[arg(long)]
    pub(crate) no_wait: bool,
}

/// Options to delete a bucket or tenant together with its contents.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Deletion {
    /// Also delete all objects in it. They can be restored only during their grace period.
    #[arg(long)]
    pub(crate) with_objects: bool,
    /// Only show what would be deleted.
    #[arg(long, requires = "with_objects")]
    dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long, short, requires = "with_objects")]
    yes: bool,
    /// Do not wait until it is done.
    #[arg(long, requires = "with_objects")]
    no_wait: bool,
}

/// The unit in which tasks of this kind count their progress.
fn unit(kind: TaskKind) -> &'static str {
    match kind {
        TaskKind::DeleteBucket | TaskKind::DeleteTenant | TaskKind::Restore => "version",
        TaskKind::Recode => "extent",
        _ => "slot",
    }
}

/// `4, drain of node 3: 12 of 80 slots, …`.
pub(crate) fn line(task: &wire::Task, pace: Option<&wire::TaskPace>) -> String {
    format!("{}, {}: {}", task.id, Job::of(task), progress::progress(task, pace))
}

fn kind_name(kind: TaskKind) -> &'static str {
    match kind {
        TaskKind::DrainNode => "drain-node",
        TaskKind::DrainDisk => "drain-disk",
        TaskKind::FailDisk => "fail-disk",
        TaskKind::ReplaceDisk => "replace-disk",
        TaskKind::Rebalance => "rebalance",
        TaskKind::Scrub => "scrub",
        TaskKind::DeleteBucket => "delete-bucket",
        TaskKind::DeleteTenant => "delete-tenant",
        TaskKind::Restore => "restore",
        TaskKind::Recode => "recode",
        TaskKind::Unspecified => "unknown",
    }
}

/// The task as JSON. `pace` is its recent rate, if known.
pub(crate) fn to_json(task: &wire::Task, pace: Option<&wire::TaskPace>) -> TaskJson {
    let scrub = task.scrub.as_ref().map(|scrub| {
        let disk = (scrub.disk != 0).then_some(scrub.disk);
        ScrubJson { disk, deep: scrub.deep, damaged_extents: scrub.damaged }
    });
    TaskJson {
        scrub,
        id: task.id,
        kind: kind_name(task.kind()),
        state: task.state().name(),
        reason: task.reason.clone(),
        created_ms: task.created_ms,
        ended_ms: (task.ended_ms != 0).then_some(task.ended_ms),
        limit_bytes_per_s: task.limit_bytes_per_s,
        node: (task.node != 0).then_some(task.node),
        tenant: Some(task.tenant.clone()).filter(|name| !name.is_empty()),
        bucket: Some(task.bucket.clone()).filter(|name| !name.is_empty()),
        disks: task.disks.clone(),
        to_disk: (task.to_disk != 0).then_some(task.to_disk),
        slots_total: task.slots_total,
        slots_done: task.slots_done,
        bytes_total: task.bytes_total,
        bytes_done: task.bytes_done,
        bytes_per_s: pace.map(|pace| pace.bytes_per_s),
        stuck: pace.map(|pace| pace.stuck.clone()).filter(|stuck| !stuck.is_empty()),
        restore: restore::result_json(task),
        recode: recode_json(task),
        under_way: None,
    }
}

/// A task. The fields that do not apply to its kind are `null`.
#[derive(Serialize)]
pub(crate) struct TaskJson {
    scrub: Option<ScrubJson>,
    id: u32,
    kind: &'static str,
    state: &'static str,
    reason: String,
    created_ms: u64,
    ended_ms: Option<u64>,
    limit_bytes_per_s: u64,
    node: Option<u32>,
    tenant: Option<String>,
    bucket: Option<String>,
    disks: Vec<u32>,
    to_disk: Option<u32>,
    slots_total: u64,
    slots_done: u64,
    bytes_total: u64,
    bytes_done: u64,
    bytes_per_s: Option<u64>,
    stuck: Option<String>,
    restore: Option<restore::RestoreJson>,
    recode: Option<RecodeJson>,
    /// Only the commands that list or change tasks have this field, and only while slots are under way.
    #[serde(skip_serializing_if = "Option::is_none")]
    under_way: Option<UnderWayJson>,
}

/// The slots that a task has begun to copy.
#[derive(Serialize)]
struct UnderWayJson {
    slots: u64,
    bytes: u64,
}

/// A task of this list as JSON, with its rate and its moves.
pub(crate) fn listed_json(tasks: &wire::ListTasksReply, task: &wire::Task) -> TaskJson {
    let under_way =
        moves(tasks, task.id).map(|moves| UnderWayJson { slots: moves.slots, bytes: moves.bytes });
    TaskJson { under_way, ..to_json(task, pace(tasks, task.id)) }
}

/// The slots that a task has begun to copy, if there are any.
pub(crate) fn moves(tasks: &wire::ListTasksReply, id: u32) -> Option<&wire::MovesUnderWay> {
    tasks.moves.iter().find(|moves| moves.task == id)
}

/// Says what happens to the moves of a task that does not run.
pub(crate) fn fate_of_moves(moves: &wire::MovesUnderWay) -> Option<String> {
    let wire::MovesUnderWay { task, slots, bytes, limit_bytes_per_s: limit, .. } = *moves;
    let slots = format!("{} of up to {}", count(slots, "slot"), size(bytes));
    match moves.state() {
        TaskState::Running => None,
        TaskState::Paused => Some(format!(
            "{slots} stop halfway, and stay readable; each first ends its present piece within the limit"
        )),
        _ if limit == 0 => {
            Some(format!("{slots} still move, at the cluster's default rate: see `clusterctl task limit`"))
        }
        _ => Some(format!(
            "{slots} still move, and keep the limit of {}/s; to lift it: clusterctl task limit {task} 0",
            size(limit)
        )),
    }
}

/// The arguments and the findings of a scrub.
#[derive(Serialize)]
struct ScrubJson {
    disk: Option<u32>,
    deep: bool,
    damaged_extents: u64,
}

/// The recent rate of a task, if the leader has measured it.
pub(crate) fn pace(tasks: &wire::ListTasksReply, id: u32) -> Option<&wire::TaskPace> {
    tasks.paces.iter().find(|pace| pace.id == id)
}

/// The order and the old extents of a recoding; `None` for other tasks.
fn recode_json(task: &wire::Task) -> Option<RecodeJson> {
    let order = task.recode()?;
    let [from, tenant, bucket] = [&order.from, &order.tenant, &order.bucket]
        .map(|name| Some(name.clone()).filter(|name| !name.is_empty()));
    Some(RecodeJson {
        from,
        tenant,
        bucket,
        to: order.to.clone(),
        keep_ms: order.keep_ms,
        may_weaken: order.may_weaken,
        kept_bytes: task.is_active().then_some(task.recoding.as_ref()?.kept_bytes),
    })
}

/// The order of a recoding.
#[derive(Serialize)]
struct RecodeJson {
    from: Option<String>,
    tenant: Option<String>,
    bucket: Option<String>,
    to: String,
    keep_ms: u64,
    may_weaken: bool,
    /// The size of the old extents, while the task is active.
    kept_bytes: Option<u64>,
}
