//! `clusterctl recode`: gives stored data another erasure code.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, ensure};
use proof::SignedReport;
use proto::limits::{FORMER_PROFILE_MS, RECODE_KEEP_MS};
use proto::time::Period;
use proto::wire::change_request::Change;
use proto::{BucketName, ProfileName, wire};
use serde::Serialize;

use crate::prove;
use crate::shared::approval::{Request, RequestJson};
use crate::shared::effects;
use crate::shared::json::ToleranceJson;
use crate::shared::output::{count, duration, labelled, size, tolerance};
use crate::shared::question::ask;
use crate::shared::screen::fit;
use crate::shared::session::Session;
use crate::task::{self, TaskJson, TaskOptions, watch};

#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("data").required(true))]
pub(crate) struct Arguments {
    /// Recode all data of this profile, of all tenants.
    #[arg(long, value_name = "PROFILE", group = "data")]
    from: Option<ProfileName>,
    /// Recode only this bucket of the tenant.
    #[arg(long, group = "data")]
    bucket: Option<BucketName>,
    /// The new profile. The buckets get it for their new puts, too.
    #[arg(long, value_name = "PROFILE")]
    to: ProfileName,
    /// Keep the old shards at least this long, at most 366d. They also stay while a backup needs them. Default: 7d.
    #[arg(long, value_name = "PERIOD")]
    keep_old: Option<Period>,
    /// Accept a profile that tolerates fewer failures. A second operator has to approve that.
    #[arg(long)]
    allow_weaker: bool,
    /// Write the signed proof at the end to this new file.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["no_wait", "dry_run"])]
    report: Option<PathBuf>,
    #[command(flatten)]
    options: TaskOptions,
}

impl Arguments {
    async fn order(&self, session: &Session) -> anyhow::Result<wire::Recode> {
        ensure!(
            self.bucket.is_some() || session.tenant.is_none(),
            "--from recodes the data of all tenants: leave out --tenant and CADOLE_TENANT, or name a --bucket instead"
        );
        Ok(wire::Recode {
            from: self.from.as_ref().map(ToString::to_string).unwrap_or_default(),
            tenant: if self.bucket.is_some() {
                session.tenant().await?.name().to_string()
            } else {
                String::new()
            },
            bucket: self.bucket.as_ref().map(ToString::to_string).unwrap_or_default(),
            to: self.to.to_string(),
            keep_ms: self.keep_old.map_or(RECODE_KEEP_MS, |period| period.0),
            may_weaken: self.allow_weaker,
            limit_bytes_per_s: self.options.limit.map_or(0, |limit| limit.0),
        })
    }

    /// Refuses options that the running task does not have.
    fn check_running(&self, task: &wire::Task, order: &wire::Recode) -> anyhow::Result<()> {
        let id = task.id;
        ensure!(
            self.keep_old.is_none_or(|period| period.0 == order.keep_ms),
            "task {id} runs already, to {order}. To change that time: clusterctl task keep-old {id} PERIOD"
        );
        ensure!(
            self.allow_weaker <= order.may_weaken,
            "task {id} runs already, to {order}. For other options, first type: clusterctl task cancel {id}"
        );
        ensure!(
            self.options.limit.is_none_or(|limit| limit.0 == task.limit_bytes_per_s),
            "task {id} runs already, with another limit. To change it: clusterctl task limit {id} RATE"
        );
        Ok(())
    }
}

/// Shows the plan, asks, signs the order, watches the task, and proves the result. A repeated command finds its task.
pub(crate) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let order = arguments.order(session).await?;
    let options = &arguments.options;
    arguments.report.as_deref().map(prove::check_new).transpose()?;
    let admin = session.admin().await?;
    let tasks = admin.tasks().await?;
    let mut running =
        tasks.tasks.iter().filter(|task| task.is_active()).filter_map(|task| Some((task, task.recode()?)));
    let mut result = RecodeJson { plan: None, request: None, task: None, proof: None };
    let task = if let Some((task, signed)) = running.find(|(_, signed)| signed.subject() == order.subject()) {
        arguments.check_running(task, signed)?;
        task.clone()
    } else {
        let plan = admin.plan_recode(order.clone()).await?;
        let change = wire::PlanProfile { recode: Some(order.clone()), ..Default::default() };
        let effects = effects::of_profile_change(&admin, change).await?.and_then(|plan| plan.effects);
        let effects = effects.as_ref();
        result.plan = Some(plan_json(&order, &plan, effects));
        if options.dry_run {
            session.format.print(&result, || plan_text(&order, &plan, effects));
            effects::check(effects)?;
            return Ok(ExitCode::SUCCESS);
        }
        session.say(&plan_text(&order, &plan, effects));
        effects::check(effects)?;
        ensure!(
            order.may_weaken || !plan.is_weaker,
            "{} is the weaker profile: choose another one, or add --allow-weaker",
            order.to
        );
        ask(session, options.yes, "recode this data?", "read the plan with --dry-run, then add --yes")?;
        let request = Request::sign_once(session, &admin, Change::Recode(order)).await?;
        result.request = Some(request.to_json());
        request.outcome().inspect_err(|_| session.format.print(&result, || request.to_text()))?;
        request.task.context("the recoding has begun; run the same command again to watch it")?
    };
    if options.dry_run || options.no_wait {
        let pace = task::pace(&tasks, task.id);
        result.task = Some(task::to_json(&task, pace));
        session.format.print(&result, || {
            format!(
                "task {}\nfor the proof at its end: clusterctl prove --recoding {}",
                task::line(&task, pace),
                task.id
            )
        });
        return Ok(ExitCode::SUCCESS);
    }
    result.task = Some(task::to_json(&watch(session, &admin, task.id).await?, None));
    let signed = prove::after_recoding(session, task.id).await?;
    result.proof = Some(&signed);
    Ok(prove::conclude(session, &signed, arguments.report.as_deref(), &result))
}

/// The reply of `recode`. The steps that the command has not taken are `null`.
#[derive(Serialize)]
struct RecodeJson<'a> {
    plan: Option<PlanJson>,
    request: Option<RequestJson>,
    task: Option<TaskJson>,
    proof: Option<&'a SignedReport>,
}

/// The seconds until the task may end. Each time that the room is used up, the task waits for old shards to go. `None` if
/// the room never suffices.
fn seconds(order: &wire::Recode, plan: &wire::PlanRecodeReply) -> Option<u64> {
    const ROUNDS_MAX: usize = 1000;
    let keep_s = order.keep_ms / 1000;
    let mut left = plan.bytes;
    let mut room = plan.room_bytes;
    let mut seconds = if left > 0 { keep_s } else { 0 };
    // Running puts may use the old profile.
    let seconds_min = if plan.buckets > 0 { FORMER_PROFILE_MS / 1000 } else { 0 };
    for _ in 0..ROUNDS_MAX {
        let copying = left.min(room).checked_div(plan.bytes_per_s)?;
        if left <= room {
            return Some(seconds.saturating_add(copying).max(seconds_min));
        }
        seconds = seconds.saturating_add(copying.max(keep_s));
        left -= room;
        let freed = u128::from(room) * u128::from(plan.stored_before_bytes);
        room = u64::try_from(freed.checked_div(plan.stored_after_bytes.into())?).unwrap_or(u64::MAX);
    }
    None
}

fn plan_json(
    order: &wire::Recode,
    plan: &wire::PlanRecodeReply,
    effects: Option<&wire::Effects>,
) -> PlanJson {
    let [before, after] = [plan.tolerance_before, plan.tolerance_after]
        .map(|it| it.map(|it| ToleranceJson { disks: it.disks, nodes: it.nodes, racks: it.racks }));
    PlanJson {
        bytes: plan.bytes,
        buckets: plan.buckets,
        stored_before_bytes: plan.stored_before_bytes,
        stored_after_bytes: plan.stored_after_bytes,
        room_bytes: plan.room_bytes,
        tolerates_before: before,
        tolerates_after: after,
        weaker: plan.is_weaker,
        bytes_per_s: plan.bytes_per_s,
        seconds: seconds(order, plan),
        staying_bytes: plan.staying_bytes,
        effects: effects::to_json(effects),
    }
}

/// The work that a recoding would do.
#[derive(Serialize)]
struct PlanJson {
    bytes: u64,
    buckets: u32,
    stored_before_bytes: u64,
    stored_after_bytes: u64,
    room_bytes: u64,
    tolerates_before: Option<ToleranceJson>,
    tolerates_after: Option<ToleranceJson>,
    weaker: bool,
    bytes_per_s: u64,
    seconds: Option<u64>,
    staying_bytes: u64,
    effects: Option<effects::EffectsJson>,
}

fn plan_text(order: &wire::Recode, plan: &wire::PlanRecodeReply, effects: Option<&wire::Effects>) -> String {
    let [before, after] = [plan.tolerance_before, plan.tolerance_after].map(|it| {
        let wire::Tolerance { disks, nodes, racks } = it.unwrap_or_default();
        tolerance(disks, nodes, racks)
    });
    let [stored_before, stored_after] = [plan.stored_before_bytes, plan.stored_after_bytes].map(size);
    let room = if plan.bytes <= plan.room_bytes {
        "the old and the new shards fit at once".to_owned()
    } else {
        format!("for {} of objects; then the task waits until old shards go", size(plan.room_bytes))
    };
    let time = seconds(order, plan).map_or_else(
        || "the task cannot end without more disks".to_owned(),
        |seconds| {
            let copying = duration(plan.bytes / plan.bytes_per_s.max(1));
            format!(
                "about {} or as the backups allow; the copying takes {copying} at {}/s",
                duration(seconds),
                size(plan.bytes_per_s)
            )
        },
    );
    // A leader before 0.5.0 has only the counters of the bucket.
    let remark = if order.bucket.is_empty() || effects.is_some() {
        ""
    } else {
        " and its deleted versions, unless they have the new profile"
    };
    let mut lines = vec![
        labelled("recodes", &format!("{}: {} of objects{remark}", order.subject(), size(plan.bytes))),
        labelled(
            "new puts",
            &format!("get the new profile in {}", count(plan.buckets.into(), "more bucket")),
        ),
        labelled("shards", &format!("{stored_before} now, {stored_after} afterwards")),
        labelled("room", &room),
        labelled(
            "keeps",
            &format!("the old shards for {}, and until all kept backups are newer", Period(order.keep_ms)),
        ),
        labelled("time", &time),
    ];
    if plan.staying_bytes > 0 {
        let text = format!(
            "{} of objects keep their stronger code, since they share their bytes",
            size(plan.staying_bytes)
        );
        lines.push(labelled("stays", &text));
    }
    lines.extend(effects::lines(effects, 10));
    if effects.is_none() {
        lines.push(labelled("survives", &format!("{before} now; {after} afterwards")));
    }
    if order.keep_ms < RECODE_KEEP_MS {
        lines.push(labelled(
            "approval",
            "under the two-person rule, a second operator has to approve this --keep-old",
        ));
    }
    if plan.is_weaker {
        lines.push(labelled(
            "warning",
            "the new profile has less parity or a smaller failure domain, which needs --allow-weaker and a second operator",
        ));
    } else if effects.is_none()
        && plan.tolerance_before.zip(plan.tolerance_after).is_some_and(|(old, new)| new.is_worse_than(old))
    {
        lines.push(labelled(
            "warning",
            "on the present hardware, the data will tolerate the loss of fewer nodes or racks",
        ));
    }
    fit(&lines.join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// With little room, the kept shards set the pace. A code that needs more space may never fit.
    #[test]
    fn the_time_counts_the_waits_for_room() {
        let order = wire::Recode { keep_ms: 1_000_000, ..Default::default() };
        let time = |room_bytes, stored_after_bytes| {
            let plan = wire::PlanRecodeReply {
                bytes: 700,
                stored_before_bytes: 2000,
                bytes_per_s: 10,
                ..Default::default()
            };
            seconds(&order, &wire::PlanRecodeReply { room_bytes, stored_after_bytes, ..plan })
        };
        assert_eq!(
            [time(700, 1000), time(100, 1000), time(100, 4000), time(0, 1000)],
            [Some(1070), Some(3040), None, None]
        );
    }
}
