//! Begins a task: shows the plan, asks the operator, and starts the task.

use anyhow::bail;
use client::Admin;
use os::Host;
use proto::{BucketName, ByteSize, DiskId, NodeId, TenantName, printable, wire};
use serde::Serialize;
use serde_json::Value;
use wire::{Duty, TaskKind};

use super::moved::{MoveOptions, MoveProof, ProofJson};
use super::watch::watch;
use super::{Deletion, Job, TaskJson, TaskOptions, to_json, unit};
use crate::shared::output::{count, duration, size};
use crate::shared::question::confirm_plan;
use crate::shared::screen::fit;
use crate::shared::session::Session;
use crate::shared::{approval, effects};

/// Drains the disks of a node.
///
/// # Errors
///
/// What the cluster refused: the missing capacity or domain is named.
pub(crate) async fn drain_node(session: &Session, node: NodeId, options: &MoveOptions) -> anyhow::Result<()> {
    let begin = wire::BeginTask { node: node.0, ..of_kind(TaskKind::DrainNode) };
    let next = format!(
        "node {node} is empty: stop its daemon, then `clusterctl node rm {node}`, or return it to service with \
                        `clusterctl node undrain {node}`"
    );
    run(session, begin, options, &next).await
}

/// Drains a disk.
///
/// # Errors
///
/// What the cluster refused: the missing capacity or domain is named.
pub(crate) async fn drain_disk(session: &Session, disk: DiskId, options: &MoveOptions) -> anyhow::Result<()> {
    let begin = wire::BeginTask { disk: disk.0, ..of_kind(TaskKind::DrainDisk) };
    let next = format!("disk {disk} is empty; `clusterctl disk undrain {disk}` returns it to service");
    run(session, begin, options, &next).await
}

/// Marks a disk as failed: its slots move to other disks, and no new data is written to it.
///
/// # Errors
///
/// What the cluster refused.
pub(crate) async fn fail_disk(
    session: &Session,
    disk: DiskId,
    reason: String,
    options: &MoveOptions,
) -> anyhow::Result<()> {
    let begin = wire::BeginTask { disk: disk.0, reason, ..of_kind(TaskKind::FailDisk) };
    let next = format!("disk {disk} has no data any more; next: clusterctl disk replace {disk}");
    run(session, begin, options, &next).await
}

/// Rebalances the disks.
///
/// # Errors
///
/// What the cluster refused.
pub(crate) async fn rebalance(session: &Session, options: &MoveOptions) -> anyhow::Result<()> {
    run(session, of_kind(TaskKind::Rebalance), options, "to see how full each disk is now: clusterctl tree")
        .await
}

/// Begins a scrub of all disks, of the disks of a node, or of one disk.
///
/// # Errors
///
/// What the cluster refused.
pub(crate) async fn scrub(
    session: &Session,
    node: Option<NodeId>,
    disk: Option<DiskId>,
    deep: bool,
    options: &TaskOptions,
) -> anyhow::Result<()> {
    let (node, disk) = (node.map_or(0, |node| node.0), disk.map_or(0, |disk| disk.0));
    let begin = wire::BeginTask { node, disk, deep, ..of_kind(TaskKind::Scrub) };
    // A scrub needs no confirmation, since it deletes and moves nothing.
    let options = MoveOptions::without_proof(TaskOptions { yes: true, ..options.clone() });
    run(session, begin, &options, "damaged shards are being reconstructed: clusterctl status").await
}

/// Deletes a bucket with its objects, or a tenant with its buckets.
///
/// # Errors
///
/// What the cluster refused.
pub(crate) async fn delete(
    session: &Session,
    tenant: &TenantName,
    bucket: Option<&BucketName>,
    deletion: &Deletion,
) -> anyhow::Result<()> {
    let kind = if bucket.is_some() { TaskKind::DeleteBucket } else { TaskKind::DeleteTenant };
    let bucket = bucket.map(ToString::to_string).unwrap_or_default();
    let begin = wire::BeginTask { tenant: tenant.to_string(), bucket, ..of_kind(kind) };
    let Deletion { dry_run, yes, no_wait, .. } = *deletion;
    let options = MoveOptions::without_proof(TaskOptions { dry_run, yes, no_wait, limit: None });
    run(
        session,
        begin,
        &options,
        "the space is free when the grace of the objects is over; `clusterctl protect` shows it",
    )
    .await
}

fn of_kind(kind: TaskKind) -> wire::BeginTask {
    wire::BeginTask { kind: kind.into(), ..Default::default() }
}

async fn run(
    session: &Session,
    begin: wire::BeginTask,
    options: &MoveOptions,
    next: &str,
) -> anyhow::Result<()> {
    let admin = session.admin().await?;
    let (proof, options) = (options.prepare(&admin).await?, &options.task);
    let Some((plan, task)) = begin_or_find(session, &admin, begin, options).await? else {
        proof.into_iter().for_each(MoveProof::skip);
        return Ok(());
    };
    let ended = if options.no_wait { task } else { watch(session, &admin, task.id).await? };
    let mut json = ResultJson {
        plan: plan.as_ref().map(plan_json),
        task: to_json(&ended, None),
        proof: None,
        shards_missing: None,
    };
    if let Some(proof) = proof {
        json.proof = Some(proof.finish(session, &admin, plan.is_some()).await);
    }
    let proof = json.proof.as_ref().map(ProofJson::to_text).unwrap_or_default();
    // A scrub counts only the damage of the shards that exist.
    let mut lacks_shards = None;
    if ended.scrub.is_some() && !options.no_wait {
        lacks_shards =
            admin.status().await.ok().map(|status| status.groups_unreadable > 0 || status.slots_missing > 0);
        json.shards_missing = Some(lacks_shards);
    }
    session.format.print(&json, || {
        if options.no_wait {
            return format!(
                "task {} ({}) continues: clusterctl task show {}",
                ended.id,
                Job::of(&ended),
                ended.id
            );
        }
        let about =
            if ended.reason.is_empty() { String::new() } else { format!("; {}", printable(&ended.reason)) };
        if let Some(scrub) = &ended.scrub {
            let found = match scrub.damaged {
                0 if lacks_shards.is_none() => {
                    "no damage was found; for missing shards, see `clusterctl health`".to_owned()
                }
                0 if lacks_shards == Some(true) => {
                    "no damage was found, but shards are missing: see `clusterctl health`".to_owned()
                }
                0 => "no damage was found".to_owned(),
                damaged => format!("{} found damaged\n{next}", count(damaged, "extent")),
            };
            return format!(
                "task {} ({}) is done: {} read, {found}",
                ended.id,
                Job::of(&ended),
                size(ended.bytes_done)
            );
        }
        let done = format!("{}, {}", count(ended.slots_done, unit(ended.kind())), size(ended.bytes_done));
        let did = if ended.kind().is_deletion() { "deleted" } else { "moved" };
        format!("task {} ({}) is done: {done} {did}{about}\n{next}{proof}", ended.id, Job::of(&ended))
    });
    Ok(())
}

/// The reply of a command that has begun a task, or has found it running.
#[derive(Serialize)]
struct ResultJson {
    plan: Option<PlanJson>,
    task: TaskJson,
    #[serde(flatten)]
    proof: Option<ProofJson>,
    /// Only a scrub that has ended has this field. It is `null` if the cluster has not answered.
    #[serde(skip_serializing_if = "Option::is_none")]
    shards_missing: Option<Option<bool>>,
}

/// Shows the plan, asks, and begins the task, or finds a running task that does the same. Returns `None` after a dry run
/// or a signed request, or if there is nothing to do.
///
/// # Errors
///
/// The obstacle, and what to do about it.
pub(crate) async fn begin_or_find(
    session: &Session,
    admin: &Admin<Host>,
    mut begin: wire::BeginTask,
    options: &TaskOptions,
) -> anyhow::Result<Option<(Option<wire::TaskPlan>, wire::Task)>> {
    begin.limit_bytes_per_s = options.limit.map_or(0, |limit| limit.0);
    let asked = admin.begin_task(wire::BeginTask { dry_run: true, ..begin.clone() }).await?;
    if let Some(task) = asked.task {
        let task = follow_limit(admin, task, options).await?;
        if options.dry_run {
            session.format.print(&RunningJson { task: to_json(&task, None) }, || runs_already(&task));
            return Ok(None);
        }
        session.say(&runs_already(&task));
        return Ok(Some((None, task)));
    }
    let plan = asked.plan.unwrap_or_default();
    let kind = TaskKind::try_from(begin.kind).unwrap_or_default();
    if options.dry_run {
        session.format.print(&OnlyPlanJson { plan: plan_json(&plan) }, || plan_text(kind, &plan));
    }
    let may_wait = matches!(kind, TaskKind::FailDisk | TaskKind::ReplaceDisk);
    if !plan.shortage.is_empty() && !may_wait {
        bail!("this cannot be done: {}", plan.shortage);
    }
    if !may_wait {
        effects::check(plan.effects.as_ref())?;
    }
    if options.dry_run {
        return Ok(None);
    }
    if kind == TaskKind::Rebalance && plan.slots == 0 {
        session.format.print(&OnlyPlanJson { plan: plan_json(&plan) }, || plan_text(kind, &plan));
        return Ok(None);
    }
    if plan.slots == 0 && is_drained(&admin.map().await?, kind, &begin) {
        session.format.print(&OnlyPlanJson { plan: plan_json(&plan) }, || "it is drained already".to_owned());
        return Ok(None);
    }
    confirm_plan(session, options.yes, &plan_text(kind, &plan), "continue?")?;
    let begun = match begin.deletion() {
        Some(change) => {
            let Some(task) = approval::request(session, change, options.yes).await? else { return Ok(None) };
            let plan =
                wire::TaskPlan { slots: task.slots_total, bytes: task.bytes_total, ..Default::default() };
            wire::BeginTaskReply { task: Some(task), plan: Some(plan) }
        }
        None => admin.begin_task(begin).await?,
    };
    let task =
        begun.task.ok_or_else(|| anyhow::anyhow!("the cluster began no task: see `clusterctl task ls`"))?;
    session.say(&format!("task {} ({}) begins", task.id, Job::of(&task)));
    Ok(Some((begun.plan.or(Some(plan)), task)))
}

/// The reply of a command that begins no task.
#[derive(Serialize)]
struct OnlyPlanJson {
    plan: PlanJson,
}

/// The reply of a dry run whose task runs already.
#[derive(Serialize)]
struct RunningJson {
    task: TaskJson,
}

/// Whether a completed drain has taken the disks out of service.
fn is_drained(map: &wire::Map, kind: TaskKind, begin: &wire::BeginTask) -> bool {
    let meant = |disk: &&wire::Disk| match kind {
        TaskKind::DrainNode => disk.node == begin.node && disk.duty() != Duty::Retired,
        TaskKind::DrainDisk => disk.id == begin.disk,
        _ => false,
    };
    let mut disks = map.disks.iter().filter(meant).peekable();
    disks.peek().is_some() && disks.all(|disk| disk.duty() != Duty::Unspecified)
}

/// Sets the limit of the command line on a running task.
async fn follow_limit(
    admin: &Admin<Host>,
    task: wire::Task,
    options: &TaskOptions,
) -> anyhow::Result<wire::Task> {
    match options.limit {
        Some(limit) if limit.0 != task.limit_bytes_per_s && !options.dry_run => {
            let set = wire::SetTask { id: task.id, limit_bytes_per_s: Some(limit.0), ..Default::default() };
            Ok(admin.set_task(set).await?)
        }
        _ => Ok(task),
    }
}

fn runs_already(task: &wire::Task) -> String {
    format!("task {} ({}) is under way already", task.id, Job::of(task))
}

/// Describes the plan as text.
pub(super) fn plan_text(kind: TaskKind, plan: &wire::TaskPlan) -> String {
    let mut lines = Vec::new();
    if kind == TaskKind::Rebalance && plan.slots == 0 {
        lines.push("nothing to move".to_owned());
    } else {
        let does = match kind {
            TaskKind::Scrub => "reads",
            kind if kind.is_deletion() => "deletes",
            _ => "moves",
        };
        lines.push(format!("{does:<10}{}, {}", count(plan.slots, unit(kind)), size(plan.bytes)));
    }
    for (when, imbalance) in [("before", &plan.before), ("after", &plan.after)] {
        if let Some(imbalance) = imbalance {
            lines.push(format!("{when:<10}{}", imbalance_text(imbalance)));
        }
    }
    if let (Some(before), Some(after)) = (&plan.before, &plan.after) {
        lines.extend(gains(before, after, plan.effects.is_none()));
    }
    if kind != TaskKind::Rebalance && plan.fullest_disk != 0 {
        let (disk, fill) = (plan.fullest_disk, percent(plan.fullest_permille));
        lines.push(format!("fullest   disk {disk}, {fill} after the task"));
    }
    if plan.slots > 0 && !kind.is_deletion() {
        lines.push(format!("takes     {}", time_text(kind, plan)));
    }
    if !plan.stuck.is_empty() {
        lines.push(format!("uneven    {}", plan.stuck));
    }
    if !plan.shortage.is_empty() {
        lines.push(format!("missing   {}", plan.shortage));
    }
    if plan.slots > 0 {
        lines.extend(effects::lines(plan.effects.as_ref(), 10));
    }
    fit(&lines.join("\n"))
}

/// The effects of a rebalance on the spread of groups. The plan of a leader before 0.5.0 has the room of profiles only here.
fn gains(before: &wire::Imbalance, after: &wire::Imbalance, with_room: bool) -> Vec<String> {
    let mut lines = Vec::new();
    if before.groups_crowded > 0 {
        lines.push(format!(
            "crowded   {} could be spread more widely; afterwards {}",
            count(before.groups_crowded, "group"),
            after.groups_crowded
        ));
    }
    // A higher number would only count the new groups of a cluster that has grown.
    if before.groups_without_spare > after.groups_without_spare {
        let groups = count(before.groups_without_spare, "group");
        lines.push(format!(
            "at risk   {groups} may be lost with a rack and one more disk; afterwards {}",
            after.groups_without_spare
        ));
    }
    for (now, then) in
        before.profiles.iter().zip(&after.profiles).filter(|(now, then)| with_room && now != then)
    {
        lines.push(format!(
            "room      {}; now {}",
            monitor::space::profile_text(then),
            size(now.writable_bytes)
        ));
    }
    lines
}

fn time_text(kind: TaskKind, plan: &wire::TaskPlan) -> String {
    match plan.limit_bytes_per_s {
        0 if kind == TaskKind::Scrub => "as long as the nodes' own rate limit allows".to_owned(),
        0 => "as long as the disks need: there is no rate limit".to_owned(),
        limit => format!("{} at {}/s", duration(plan.bytes.div_ceil(limit)), ByteSize(limit)),
    }
}

fn imbalance_text(imbalance: &wire::Imbalance) -> String {
    format!(
        "mean {}, fullest disk {} at {}, emptiest disk {} at {}",
        percent(imbalance.mean_permille),
        imbalance.fullest_disk,
        percent(imbalance.fullest_permille),
        imbalance.emptiest_disk,
        percent(imbalance.emptiest_permille)
    )
}

fn percent(permille: u32) -> String {
    format!("{}.{} %", permille / 10, permille % 10)
}

/// The plan as JSON.
fn plan_json(plan: &wire::TaskPlan) -> PlanJson {
    let imbalance = |imbalance: &wire::Imbalance| ImbalanceJson {
        mean_permille: imbalance.mean_permille,
        fullest_disk: imbalance.fullest_disk,
        fullest_permille: imbalance.fullest_permille,
        emptiest_disk: imbalance.emptiest_disk,
        emptiest_permille: imbalance.emptiest_permille,
        groups_crowded: imbalance.groups_crowded,
        groups_without_spare: imbalance.groups_without_spare,
        profiles: monitor::space::profiles_json(&imbalance.profiles),
    };
    let limit = plan.limit_bytes_per_s;
    PlanJson {
        slots: plan.slots,
        bytes: plan.bytes,
        limit_bytes_per_s: limit,
        seconds: (limit > 0).then(|| plan.bytes.div_ceil(limit)),
        fullest_disk: plan.fullest_disk,
        fullest_permille: plan.fullest_permille,
        before: plan.before.as_ref().map(imbalance),
        after: plan.after.as_ref().map(imbalance),
        stuck: plan.stuck.clone(),
        shortage: plan.shortage.clone(),
        effects: effects::to_json(plan.effects.as_ref()),
    }
}

/// The work that a task would do.
#[derive(Serialize)]
struct PlanJson {
    slots: u64,
    bytes: u64,
    limit_bytes_per_s: u64,
    seconds: Option<u64>,
    fullest_disk: u32,
    fullest_permille: u32,
    before: Option<ImbalanceJson>,
    after: Option<ImbalanceJson>,
    stuck: String,
    shortage: String,
    effects: Option<effects::EffectsJson>,
}

/// How evenly the disks are filled.
#[derive(Serialize)]
struct ImbalanceJson {
    mean_permille: u32,
    fullest_disk: u32,
    fullest_permille: u32,
    emptiest_disk: u32,
    emptiest_permille: u32,
    groups_crowded: u64,
    groups_without_spare: u64,
    profiles: Value,
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn plan_json(plan: &wire::TaskPlan) -> Value {
        json!(super::plan_json(plan))
    }

    fn rebalance_plan() -> wire::TaskPlan {
        let imbalance = |fullest_permille, emptiest_permille| wire::Imbalance {
            mean_permille: 412,
            fullest_disk: 3,
            fullest_permille,
            emptiest_disk: 9,
            emptiest_permille,
            ..Default::default()
        };
        wire::TaskPlan {
            slots: 24,
            bytes: 40 << 30,
            limit_bytes_per_s: 128 << 20,
            before: Some(imbalance(480, 0)),
            after: Some(imbalance(430, 395)),
            ..Default::default()
        }
    }

    /// The plan of a rebalance says what moves, how the fullness of the disks changes, and how long it takes.
    #[test]
    fn a_rebalance() {
        let text = plan_text(TaskKind::Rebalance, &rebalance_plan());
        let expected = "moves     24 slots, 40 GiB\n\
                        before    mean 41.2 %, fullest disk 3 at 48.0 %, emptiest disk 9 at 0.0 %\n\
                        after     mean 41.2 %, fullest disk 3 at 43.0 %, emptiest disk 9 at 39.5 %\n\
                        takes     5 min 20 s at 128 MiB/s";
        assert_eq!(text, expected);
        let json = plan_json(&rebalance_plan());
        assert_eq!((&json["seconds"], &json["after"]["fullest_permille"]), (&json!(320), &json!(430)));
    }

    /// Drained disks are not drained again, but a disk that was added since is drained.
    #[test]
    fn drained_already() {
        let disk = |id, node, duty: Duty| wire::Disk { id, node, duty: duty.into(), ..Default::default() };
        let disks =
            vec![disk(1, 1, Duty::Draining), disk(2, 1, Duty::Retired), disk(3, 2, Duty::Unspecified)];
        let mut map = wire::Map { disks, ..Default::default() };
        let node = |node| wire::BeginTask { node, ..Default::default() };
        let disk_of = |disk| wire::BeginTask { disk, ..Default::default() };
        assert!(is_drained(&map, TaskKind::DrainNode, &node(1)));
        assert!(!is_drained(&map, TaskKind::DrainNode, &node(2)));
        assert!(!is_drained(&map, TaskKind::DrainNode, &node(9)));
        assert!(is_drained(&map, TaskKind::DrainDisk, &disk_of(1)));
        assert!(!is_drained(&map, TaskKind::FailDisk, &disk_of(1)));
        map.disks.push(disk(4, 1, Duty::Unspecified));
        assert!(!is_drained(&map, TaskKind::DrainNode, &node(1)));
    }

    /// The plan of a drain names the disk that will be fullest. If the drain is impossible, the plan says what is missing.
    #[test]
    fn a_drain() {
        let plan = wire::TaskPlan {
            slots: 1,
            bytes: 1 << 20,
            fullest_disk: 2,
            fullest_permille: 871,
            shortage: "rack r3 is needed".into(),
            ..Default::default()
        };
        let expected = "moves     1 slot, 1 MiB\nfullest   disk 2, 87.1 % after the task\n\
                        takes     as long as the disks need: there is no rate limit\nmissing   rack r3 is needed";
        assert_eq!(plan_text(TaskKind::DrainNode, &plan), expected);
        assert_eq!(plan_text(TaskKind::Rebalance, &wire::TaskPlan::default()), "nothing to move");
    }
}
