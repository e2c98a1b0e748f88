//! `clusterctl tenant restore`: puts a tenant's objects and settings back as they were at a time.

use anyhow::bail;
use clap::builder::NonEmptyStringValueParser;
use client::Admin;
use os::Host;
use proto::wire::change_request::Change;
use proto::{BucketName, ErrorCode, TenantName, Timestamp, wire};
use serde::Serialize;

use super::incident::{LOOK_BACK_MS, earlier_changes};
use crate::shared::approval::{self, Request, RequestJson};
use crate::shared::arguments::parse_time;
use crate::shared::bucket_settings::{Difference, differences, rule_text};
use crate::shared::exposure;
use crate::shared::output::{SEE_RECOVERY, count, exact_time, labelled};
use crate::shared::progress::spinner;
use crate::shared::question::confirm_plan;
use crate::shared::recipient::Recipient;
use crate::shared::session::Session;
use crate::task::restore::{CountsJson, counts_json, counts_text, result_text, subject};
use crate::task::{self, TaskJson, watch};

/// The latest changes of the alarm's actor before the time of the restore that the plan names.
const EARLIER_MAX: usize = 5;
/// The expiry rules that the plan names among those that have not changed.
const RULES_MAX: usize = 10;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Name of the tenant.
    #[arg(value_name = "TENANT")]
    name: TenantName,
    /// The time to return to, with its zone.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    as_of: Timestamp,
    /// Only this bucket. Default: all buckets, including deleted ones.
    #[arg(long)]
    bucket: Option<BucketName>,
    /// Only the keys that begin with this text. The bucket then keeps its present settings.
    #[arg(long, requires = "bucket", value_parser = NonEmptyStringValueParser::new())]
    prefix: Option<String>,
    /// Only this key. The bucket then keeps its present settings.
    #[arg(long, requires = "bucket", conflicts_with = "prefix", value_parser = NonEmptyStringValueParser::new())]
    key: Option<String>,
    /// Also delete the keys, versions and buckets that did not exist at that time. They get a grace period.
    #[arg(long)]
    remove_newer: bool,
    /// Copy the objects of that time into this new bucket, and leave the original unchanged.
    #[arg(long, value_name = "BUCKET", requires = "bucket", conflicts_with = "remove_newer")]
    into: Option<BucketName>,
    /// Keep the retentions, legal holds and default retentions that were set later. This needs no second operator.
    #[arg(long)]
    keep_locks: bool,
    /// Only show the plan.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask.
    #[arg(long, short)]
    yes: bool,
    /// Do not wait until it is done.
    #[arg(long)]
    no_wait: bool,
}

/// The changes that a restore would make.
#[derive(Default)]
pub(crate) struct Plan {
    pub(crate) counts: wire::RestoreCounts,
    pub(crate) buckets: Vec<wire::BucketChange>,
    complete_from_ms: u64,
}

impl Plan {
    /// Reads at most `pages` pages. The first page has the settings of the first bucket.
    pub(crate) async fn read(
        admin: &Admin<Host>,
        restore: &wire::Restore,
        pages: usize,
    ) -> Result<Self, client::Error> {
        let (spinner, mut plan, mut progress) = (spinner("planning"), Self::default(), None);
        for _ in 0..pages {
            let page = admin.plan_restore(restore, progress).await?;
            // An older server ignores the prefix, and would restore the whole bucket.
            if page.prefix != restore.prefix {
                let text =
                    "a restore of a prefix or a key needs level 4: upgrade the cluster, or use undelete";
                return Err(client::Error::Refused(proto::Failure::new(ErrorCode::UpgradeNeeded, text)));
            }
            progress = page.progress;
            plan.counts = progress.as_ref().and_then(|progress| progress.counts.clone()).unwrap_or_default();
            plan.buckets.extend(page.buckets);
            plan.complete_from_ms = page.complete_from_ms;
            spinner.set_message(format!("planning: {} read", count(plan.counts.versions_read, "version")));
            if page.is_done {
                break;
            }
        }
        spinner.finish_and_clear();
        Ok(plan)
    }

    fn to_json(&self, warnings: &[String]) -> PlanJson {
        let setting = |Difference { setting, then, now }| SettingJson { setting, then, now };
        let bucket = |change: &wire::BucketChange| BucketJson {
            bucket: name_of(change).to_owned(),
            existed: change.then.is_some(),
            exists: change.now.is_some(),
            settings: differences(change).into_iter().map(setting).collect(),
        };
        PlanJson {
            counts: counts_json(&self.counts),
            buckets: self.buckets.iter().map(bucket).collect(),
            complete_from_ms: self.complete_from_ms,
            warnings: warnings.to_vec(),
        }
    }

    fn to_text(&self, restore: &wire::Restore, warnings: &[String]) -> String {
        let mut lines = vec![labelled("plan", &subject(restore))];
        for change in &self.buckets {
            let fate = match (&change.then, &change.now) {
                (Some(_), Some(_)) if !restore.prefix.is_empty() => "keeps its present settings",
                (Some(_), Some(_)) => "has other settings now",
                (Some(_), None) => "was deleted, and is created again",
                (None, _) if restore.removes_newer && restore.prefix.is_empty() => {
                    "did not exist then, and is deleted unless it has locked versions"
                }
                (None, _) => "did not exist then, and stays",
            };
            lines.push(labelled("bucket", &format!("{} {fate}", name_of(change))));
            let settings = change.then.iter().flat_map(|_| differences(change));
            lines.extend(settings.map(|difference| labelled("", &difference.to_string())));
        }
        lines.extend(counts_text(restore, &self.counts));
        lines.extend(warnings.iter().map(|warning| labelled("warning", warning)));
        lines.join("\n")
    }
}

/// The changes that a restore would make.
#[derive(Serialize)]
struct PlanJson {
    counts: CountsJson,
    buckets: Vec<BucketJson>,
    complete_from_ms: u64,
    warnings: Vec<String>,
}

/// A bucket whose settings or existence have changed.
#[derive(Serialize)]
struct BucketJson {
    bucket: String,
    existed: bool,
    exists: bool,
    settings: Vec<SettingJson>,
}

/// A setting that has changed.
#[derive(Serialize)]
struct SettingJson {
    setting: &'static str,
    then: String,
    now: String,
}

/// Shows the plan, asks, begins the task, and watches it. The same command finds its task again.
pub(crate) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<()> {
    let admin = session.admin().await?;
    let name = |name: &Option<BucketName>| name.as_ref().map(ToString::to_string).unwrap_or_default();
    let mut restore = wire::Restore {
        tenant: arguments.name.to_string(),
        bucket: name(&arguments.bucket),
        as_of_ms: arguments.as_of.as_millis(),
        removes_newer: arguments.remove_newer,
        into: name(&arguments.into),
        unlocks: !arguments.keep_locks,
        keeps_buckets: false,
        prefix: arguments.key.clone().or(arguments.prefix.clone()).unwrap_or_default().into(),
        is_key: arguments.key.is_some(),
    };
    if let Some(task) = running(&admin, &restore).await? {
        session.say(&format!("task {} runs already", task.id));
        return follow(session, &admin, task, None, !arguments.no_wait && !arguments.dry_run).await;
    }
    let plan = Plan::read(&admin, &restore, usize::MAX).await?;
    restore.unlocks &= plan.counts.unlocked > 0;
    let warnings = warnings(session, &admin, &restore, &plan).await?;
    let (value, text) = (plan.to_json(&warnings), plan.to_text(&restore, &warnings));
    if arguments.dry_run {
        session.format.print(&DryRunJson { plan: value }, || text);
        return Ok(());
    }
    confirm_plan(session, arguments.yes, &text, "continue?")?;
    let change = Change::Restore(restore.clone());
    match approval::check(session, &admin, &change).await {
        Err(error) if error.code() == Some(ErrorCode::ApprovalNeeded) => {
            session.say(
                "undoing locks takes two operators; with --keep-locks, one operator can restore the rest now",
            );
            let request = match Request::pending(&admin, &change).await? {
                Some(request) => request,
                None => Request::sign(session, &admin, change, arguments.yes).await?,
            };
            session
                .format
                .print(&RequestedJson { plan: value, request: request.to_json() }, || request.to_text());
            return request.outcome();
        }
        checked => checked?,
    }
    let task = admin.begin_restore(&restore, &plan.counts).await?;
    session.say(&format!("task {} begins; it continues if this command is interrupted", task.id));
    follow(session, &admin, task, Some(value), !arguments.no_wait).await
}

/// The reply of a restore that needs a second operator.
#[derive(Serialize)]
struct RequestedJson {
    plan: PlanJson,
    request: RequestJson,
}

/// The reply of a dry run.
#[derive(Serialize)]
struct DryRunJson {
    plan: PlanJson,
}

/// The plan of a requested restore as it is now, for the operator who approves it.
pub(crate) async fn review(session: &Session, restore: &wire::Restore) -> anyhow::Result<String> {
    let admin = session.admin().await?;
    let plan = Plan::read(&admin, restore, usize::MAX).await?;
    Ok(plan.to_text(restore, &warnings(session, &admin, restore, &plan).await?))
}

/// The task that does this restore already. It may have had no locks to undo.
async fn running(admin: &Admin<Host>, restore: &wire::Restore) -> anyhow::Result<Option<wire::Task>> {
    for task in admin
        .tasks()
        .await?
        .tasks
        .into_iter()
        .filter(|task| task.is_active() && task.tenant == restore.tenant)
    {
        let Some(other) = &task.restore else { continue };
        if *other == (wire::Restore { unlocks: restore.unlocks && other.unlocks, ..restore.clone() }) {
            return Ok(Some(task));
        }
        bail!(
            "task {} is restoring {}: wait for it, or type `clusterctl task cancel {0}`",
            task.id,
            subject(other)
        );
    }
    Ok(None)
}

async fn warnings(
    session: &Session,
    admin: &Admin<Host>,
    restore: &wire::Restore,
    plan: &Plan,
) -> anyhow::Result<Vec<String>> {
    let name = &restore.tenant.parse()?;
    let recipient = Recipient::new(session, name).await?;
    let brings_versions = plan.counts.objects + plan.counts.older_versions > 0;
    let mut warnings = Vec::new();
    if restore.as_of_ms < plan.complete_from_ms {
        let until = exact_time(plan.complete_from_ms);
        warnings.push(format!(
            "versions and settings that were replaced until {until} are purged, so some may be missing; {SEE_RECOVERY}"
        ));
    }
    if brings_versions {
        warnings.extend(recipient.warnings(restore.as_of_ms, false).await?);
    }
    warnings.extend(publications(session, restore, plan).await?);
    if !restore.into.is_empty() {
        return Ok(warnings);
    }
    for change in &plan.buckets {
        let rules = change.unexpected_rules(!restore.prefix.is_empty());
        warnings.extend(rules.map(|rule| {
            format!("in bucket {}, this expiry rule will apply: {}", name_of(change), rule_text(rule))
        }));
    }
    if brings_versions {
        let mut buckets = Vec::new();
        for bucket in recipient.buckets(&restore.bucket).await? {
            buckets.push(bucket.settings().await?);
        }
        warnings.extend(lasting_rules(plan, &buckets));
    }
    let mut history = admin.history(name, restore.as_of_ms.saturating_sub(LOOK_BACK_MS)).await?;
    let ledger = history.status.take().and_then(|status| status.ledger).unwrap_or_default();
    if ledger.frozen.is_none() && restore.prefix.is_empty() {
        warnings.push(format!(
            "the tenant can still write, so later versioning and object lock stay on; first: clusterctl tenant freeze {name}"
        ));
    }
    if ledger.alarm.as_ref().is_some_and(|alarm| alarm.began_ms <= restore.as_of_ms) {
        warnings.push(format!(
            "the losses of the alarm began before that time: clusterctl tenant incident {name}"
        ));
    }
    let earlier = earlier_changes(&ledger, &history, restore.as_of_ms);
    for wire::Event { time_ms, actor, act, detail } in earlier.iter().rev().take(EARLIER_MAX) {
        let (actor, time) = (actor.clone().unwrap_or_default(), exact_time(*time_ms));
        warnings.push(format!("this earlier change by {actor} is not undone: {time} {act} {detail}"));
    }
    if !earlier.is_empty() {
        warnings.push(format!(
            "for all earlier changes, and the restore that undoes them: clusterctl tenant incident {name}"
        ));
    }
    Ok(warnings)
}

/// The buckets that are public after the restore, if it changes their settings or may change their objects.
async fn publications(
    session: &Session,
    restore: &wire::Restore,
    plan: &Plan,
) -> anyhow::Result<Vec<String>> {
    let present = session.connect().await?.tenant(restore.tenant.parse()?).buckets().await?;
    let changes_objects = plan.counts.objects + plan.counts.acls > 0;
    let mut lines = Vec::new();
    for now in present {
        let change =
            plan.buckets.iter().find(|change| name_of(change) == now.name && restore.into.is_empty());
        let target = if restore.into.is_empty() { &restore.bucket } else { &restore.into };
        if (target.is_empty() || *target == now.name) && (changes_objects || change.is_some()) {
            let after = change.map_or_else(|| now.clone(), |change| change.outcome(restore, &now));
            lines.extend(exposure::warning(&now.name, &after));
        }
    }
    Ok(lines)
}

/// The expiry rules that a bucket had then, and has now. They count from the old times of the restored versions.
fn lasting_rules(plan: &Plan, buckets: &[wire::Bucket]) -> Vec<String> {
    let mut lines = Vec::new();
    for bucket in buckets {
        let change = plan.buckets.iter().find(|change| name_of(change) == bucket.name);
        let unchanged = wire::BucketChange { then: Some(bucket.clone()), now: Some(bucket.clone()) };
        for rule in change.unwrap_or(&unchanged).lasting_rules() {
            lines.push(format!(
                "in bucket {}, this expiry rule stays, and may delete restored versions again: {}",
                bucket.name,
                rule_text(rule)
            ));
        }
    }
    let more = lines.len().saturating_sub(RULES_MAX) as u64;
    lines.truncate(RULES_MAX);
    lines.extend((more > 0).then(|| {
        format!(
            "{} may delete restored versions again: see `clusterctl bucket expiry`",
            count(more, "further rule")
        )
    }));
    lines
}

async fn follow(
    session: &Session,
    admin: &Admin<Host>,
    task: wire::Task,
    plan: Option<PlanJson>,
    waits: bool,
) -> anyhow::Result<()> {
    let (id, task) = (task.id, if waits { watch(session, admin, task.id).await? } else { task });
    session.format.print(&BegunJson { plan, task: task::to_json(&task, None) }, || {
        if !waits {
            return format!("task {id} continues: clusterctl task show {id}");
        }
        let restore = task.restore.clone().unwrap_or_default();
        let mut lines = vec![format!("task {id} has restored {}", subject(&restore))];
        lines.extend(result_text(&task));
        if restore.into.is_empty() {
            lines.push(format!(
                "when its data and credentials are safe, end a freeze: clusterctl tenant thaw {}",
                restore.tenant
            ));
        }
        lines.join("\n")
    });
    match task.restore.filter(|_| waits) {
        Some(restore) => Recipient::new(session, &restore.tenant.parse()?).await?.check(&restore, true).await,
        None => Ok(()),
    }
}

/// The reply of a restore that has a task. A task that ran already has no plan.
#[derive(Serialize)]
struct BegunJson {
    plan: Option<PlanJson>,
    task: TaskJson,
}

fn name_of(change: &wire::BucketChange) -> &str {
    change.then.as_ref().or(change.now.as_ref()).map_or("", |bucket| &bucket.name)
}
