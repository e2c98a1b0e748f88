//! `clusterctl tenant restore`: puts a tenant's objects and settings back as they were at a time, or undoes the
//! changes of some authors.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

use anyhow::bail;
use clap::builder::NonEmptyStringValueParser;
use client::Admin;
use client::read_back::{Outcome, Selection};
use os::Host;
use proto::limits::{HOUR_MS, LOOK_BACK_MS};
use proto::wire::change_request::Change;
use proto::{BucketName, ErrorCode, TenantName, Timestamp, wire};
use serde::Serialize;

use super::doubts::{self, Doubts, FileJson};
use super::events::preparations;
use crate::shared::approval::{self, Request, RequestJson};
use crate::shared::arguments::parse_time;
use crate::shared::authors::Authors;
use crate::shared::bucket_settings::{Difference, differences, rule_text};
use crate::shared::exit::EXIT_IN_DOUBT;
use crate::shared::output::{SEE_RECOVERY, count, exact_time, labelled, note};
use crate::shared::progress::spinner;
use crate::shared::question::confirm_plan;
use crate::shared::recipient::Recipient;
use crate::shared::session::Session;
use crate::shared::{exposure, outcome};
use crate::task::restore::{CountsJson, counts_json, counts_text, result_text, subject};
use crate::task::{self, TaskJson, watch};

/// The latest changes of the alarm's actor before the time of the restore that the plan names.
const EARLIER_MAX: usize = 5;
/// The expiry rules that the plan names among those that have not changed.
const RULES_MAX: usize = 10;
/// The other authors whose undone work the plan names.
const BYSTANDERS_MAX: usize = 10;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Exit status: 3 the prefix or the key matches nothing; 7 versions are unreadable; 8 versions of that time are purged, \
                  or somebody has to look at the named files"
)]
pub(crate) struct Arguments {
    /// Name of the tenant.
    #[arg(value_name = "TENANT")]
    name: TenantName,
    /// The time to return to, with its zone. All later changes are undone, or with --by those of its authors.
    #[arg(long, visible_alias = "since", value_name = "TIME", value_parser = parse_time)]
    as_of: Timestamp,
    /// Undo only the changes of this access key, certificate or member, and keep all other work. May be repeated.
    #[arg(long, value_name = "AUTHOR", conflicts_with = "into")]
    by: Vec<String>,
    /// With --by: also undo their earlier changes after this time that weakened protection, such as a new expiry rule.
    #[arg(long, value_name = "TIME", value_parser = parse_time, requires = "by")]
    prepared_since: Option<Timestamp>,
    /// With --by: also restore the files that others have changed on top of theirs. Those edits get a grace period.
    #[arg(long, requires = "by")]
    undo_edits: bool,
    /// Name all files that are in doubt, and not only the first 20 of each kind.
    #[arg(long)]
    all_files: bool,
    /// Only this bucket. Default: all buckets, including deleted ones.
    #[arg(long)]
    bucket: Option<BucketName>,
    /// Only the keys that begin with this text. The bucket then keeps its present settings.
    #[arg(long, requires = "bucket", value_parser = NonEmptyStringValueParser::new())]
    prefix: Option<String>,
    /// Only this key. The bucket then keeps its present settings.
    #[arg(long, requires = "bucket", conflicts_with = "prefix", value_parser = NonEmptyStringValueParser::new())]
    key: Option<String>,
    /// Also delete the keys, versions and buckets that did not exist at that time; with --by, only theirs. They get a grace period.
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
    files: Vec<wire::DoubtfulFile>,
    pub(crate) complete_from_ms: u64,
}

/// A plan with all that the operator has to know about it.
struct Proposal {
    restore: wire::Restore,
    plan: Plan,
    authors: Authors,
    warnings: Vec<String>,
    /// As in [`Outcome`].
    purged: Option<u64>,
    /// The files of each kind of doubt that the text names.
    named_max: usize,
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
            plan.files.extend(page.files);
            plan.complete_from_ms = page.complete_from_ms;
            spinner.set_message(format!("planning: {} read", count(plan.counts.versions_read, "version")));
            if page.is_done {
                break;
            }
        }
        spinner.finish_and_clear();
        Ok(plan)
    }
}

impl Proposal {
    /// A restore that has no locks to undo does not ask for that, so that it needs no second operator.
    async fn read(
        session: &Session,
        admin: &Admin<Host>,
        mut restore: wire::Restore,
        named_max: usize,
    ) -> anyhow::Result<Self> {
        let plan = Plan::read(admin, &restore, usize::MAX).await?;
        restore.unlocks &= plan.counts.unlocked > 0;
        let mut history =
            admin.history(&restore.tenant.parse()?, restore.as_of_ms.saturating_sub(LOOK_BACK_MS)).await?;
        let authors = Authors::from(std::mem::take(&mut history.authors));
        let mut warnings = warnings(session, &restore, &plan).await?;
        if restore.into.is_empty() {
            warnings.extend(warnings_of_history(&restore, &history, &authors));
        }
        let purged = restore.purged_versions(plan.complete_from_ms, &history.activity);
        Ok(Self { restore, plan, authors, warnings, purged, named_max })
    }

    /// The advised commands may undo locks that this restore does not meet.
    fn doubt_lines(&self) -> Vec<String> {
        let restore = wire::Restore {
            unlocks: self.restore.unlocks || self.plan.counts.locks_kept == 0,
            ..self.restore.clone()
        };
        Doubts { restore: &restore, files: &self.plan.files, authors: &self.authors }.to_lines(self.named_max)
    }

    /// The check after the end of the task. A restore to a time does exactly as it is told, so it has no doubts of its own.
    async fn end(&self, session: &Session) -> anyhow::Result<ExitCode> {
        let mut doubts = 0;
        if self.restore.is_by_author() {
            doubts = BTreeSet::from_iter(self.plan.files.iter().map(|file| (&file.bucket, &file.key))).len()
                as u64;
        }
        if doubts > 0 {
            note(&format!(
                "clusterctl: the restore has ended, but somebody has to look at {}",
                count(doubts, "file")
            ));
        }
        let read = outcome::read_back(&session.connect().await?, Selection::from(&self.restore)).await?;
        Ok(outcome::end(&Outcome { purged: self.purged, doubts, read, ..Outcome::default() }))
    }

    fn to_json(&self) -> PlanJson {
        let Self { restore, plan, authors, warnings, .. } = self;
        let setting = |Difference { setting, then, now }| SettingJson { setting, then, now };
        let bucket = |change: &wire::BucketChange| BucketJson {
            bucket: name_of(change).to_owned(),
            existed: change.then.is_some(),
            exists: change.now.is_some(),
            settings: differences(change).into_iter().map(setting).collect(),
        };
        PlanJson {
            counts: counts_json(&plan.counts),
            buckets: plan.buckets.iter().map(bucket).collect(),
            files: Doubts { restore, files: &plan.files, authors }.to_json(),
            complete_from_ms: plan.complete_from_ms,
            warnings: warnings.clone(),
        }
    }

    fn to_text(&self) -> String {
        let Self { restore, plan, authors, warnings, .. } = self;
        let mut lines = vec![labelled("plan", &subject(restore))];
        for actor in &restore.authors {
            lines.push(labelled("author", &authors.text_of(Some(actor))));
        }
        for change in &plan.buckets {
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
        lines.extend(counts_text(restore, &plan.counts));
        lines.extend(self.doubt_lines());
        lines.extend(warnings.iter().map(|warning| labelled("warning", warning)));
        lines.join("\n")
    }
}

/// The changes that a restore would make.
#[derive(Serialize)]
struct PlanJson {
    counts: CountsJson,
    buckets: Vec<BucketJson>,
    files: Vec<FileJson>,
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
pub(crate) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let admin = session.admin().await?;
    let restore = order_of(&admin, arguments).await?;
    let named_max = if arguments.all_files { usize::MAX } else { doubts::NAMED_MAX };
    if let Some(task) = running(&admin, &restore).await? {
        session.say(&format!("task {} runs already", task.id));
        let waits = !arguments.no_wait && !arguments.dry_run;
        follow(session, &admin, task, None, waits).await?;
        if !waits {
            return Ok(ExitCode::SUCCESS);
        }
        if !restore.into.is_empty() {
            // No plan copies into a bucket that exists.
            let read = outcome::read_back(&session.connect().await?, Selection::from(&restore)).await?;
            return Ok(outcome::end(&Outcome { read, ..Outcome::default() }));
        }
        // The first plan is gone, but another one finds the files that are still in doubt.
        let rest = Proposal::read(session, &admin, restore, named_max).await?;
        rest.doubt_lines().iter().for_each(|line| note(line));
        return rest.end(session).await;
    }
    let proposal = Proposal::read(session, &admin, restore, named_max).await?;
    let restore = &proposal.restore;
    let (value, text) = (proposal.to_json(), proposal.to_text());
    if arguments.dry_run {
        session.format.print(&DryRunJson { plan: value }, || text);
        return Ok(ExitCode::SUCCESS);
    }
    if proposal.restore.matches_nothing(&proposal.plan.counts) {
        session.format.print(&DryRunJson { plan: value }, || text);
        return Ok(outcome::end(&Outcome { is_empty: true, purged: proposal.purged, ..Outcome::default() }));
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
            return request.outcome().map(|()| ExitCode::SUCCESS);
        }
        checked => checked?,
    }
    let task = admin.begin_restore(restore, &proposal.plan.counts).await?;
    session.say(&format!("task {} begins; it continues if this command is interrupted", task.id));
    let task = follow(session, &admin, task, Some(value), !arguments.no_wait).await?;
    if arguments.no_wait {
        return Ok(ExitCode::SUCCESS);
    }
    // Clients may have changed further files since the plan, unless the tenant is frozen.
    let edited = task.restored.and_then(|progress| progress.counts).map_or(0, |counts| counts.edited);
    if edited > proposal.plan.counts.edited {
        let rest = Proposal::read(session, &admin, restore.clone(), named_max).await?;
        rest.doubt_lines().iter().for_each(|line| note(line));
        note("clusterctl: the restore has ended, but others have changed files since its plan");
        return Ok(EXIT_IN_DOUBT.into());
    }
    proposal.end(session).await
}

async fn order_of(admin: &Admin<Host>, arguments: &Arguments) -> anyhow::Result<wire::Restore> {
    let name = |name: &Option<BucketName>| name.as_ref().map(ToString::to_string).unwrap_or_default();
    let mut authors = Vec::new();
    if !arguments.by.is_empty() {
        authors = Authors::read(admin, &arguments.name).await?.called(&arguments.by)?;
    }
    Ok(wire::Restore {
        tenant: arguments.name.to_string(),
        bucket: name(&arguments.bucket),
        as_of_ms: arguments.as_of.as_millis(),
        removes_newer: arguments.remove_newer,
        into: name(&arguments.into),
        unlocks: !arguments.keep_locks,
        keeps_buckets: false,
        prefix: arguments.key.clone().or(arguments.prefix.clone()).unwrap_or_default().into(),
        is_key: arguments.key.is_some(),
        authors,
        prepared_ms: arguments.prepared_since.map_or(0, Timestamp::as_millis),
        undoes_edits: arguments.undo_edits,
    })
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
    Ok(Proposal::read(session, &admin, restore.clone(), doubts::NAMED_MAX).await?.to_text())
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

async fn warnings(session: &Session, restore: &wire::Restore, plan: &Plan) -> anyhow::Result<Vec<String>> {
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
    Ok(warnings)
}

/// The warnings about the alarm, about the preparation of the attack, and about honest work.
fn warnings_of_history(
    restore: &wire::Restore,
    history: &wire::ListHistoryReply,
    authors: &Authors,
) -> Vec<String> {
    let name = &restore.tenant;
    let ledger = history.status.clone().and_then(|status| status.ledger).unwrap_or_default();
    let mut warnings = Vec::new();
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
    for suspect in
        ledger.suspects.iter().filter(|it| !restore.bucket.is_empty() && it.bucket != restore.bucket)
    {
        let lost = count(suspect.versions, "version");
        warnings.push(format!(
            "the suspicious loss of {lost} by {} is outside this bucket, and stays",
            suspect.author()
        ));
    }
    let mut earlier = preparations(&ledger, history, restore.as_of_ms);
    earlier.retain(|event| {
        let is_selected = restore.authors.iter().any(|actor| event.actor.as_ref() == Some(actor));
        !(is_selected && (1..event.time_ms).contains(&restore.prepared_ms))
    });
    for wire::Event { time_ms, actor, act, detail, .. } in earlier.iter().rev().take(EARLIER_MAX) {
        let (actor, time) = (authors.text_of(actor.as_ref()), exact_time(*time_ms));
        warnings.push(format!("this earlier change by {actor} is not undone: {time} {act} {detail}"));
    }
    if !earlier.is_empty() {
        warnings.push(format!(
            "for all earlier changes, and the restore that undoes them: clusterctl tenant incident {name}"
        ));
    }
    warnings.extend(settings_shortly_before(restore, &history.events, authors));
    if !restore.is_by_author() && restore.prefix.is_empty() {
        warnings.extend(bystanders(restore, &ledger, &history.activity, authors));
    }
    warnings
}

/// The settings that the authors changed in the hour before their attack or its preparation. They weaken nothing, so they may be a
/// program's work, and stay. But an intruder may have begun with them.
fn settings_shortly_before(
    restore: &wire::Restore,
    events: &[wire::Event],
    authors: &Authors,
) -> Vec<String> {
    let first_ms = if restore.prepared_ms == 0 { restore.as_of_ms } else { restore.prepared_ms };
    let shortly_before = first_ms.saturating_sub(HOUR_MS)..=restore.as_of_ms;
    let stays = |event: &&wire::Event| {
        let is_selected = restore.authors.iter().any(|actor| event.actor.as_ref() == Some(actor));
        is_selected && !event.weakens && shortly_before.contains(&event.time_ms)
    };
    let staying = Vec::from_iter(events.iter().filter(stays));
    let Some(first) = staying.first() else { return Vec::new() };
    let mut lines = Vec::new();
    for wire::Event { time_ms, actor, act, detail, .. } in staying.iter().take(EARLIER_MAX) {
        let (actor, time) = (authors.text_of(actor.as_ref()), exact_time(*time_ms));
        lines.push(format!("this change by {actor} weakens nothing, and stays: {time} {act} {detail}"));
    }
    let as_of_ms = first.time_ms.saturating_sub(1);
    let prepared_ms = if restore.prepared_ms < as_of_ms { restore.prepared_ms } else { 0 };
    let earlier = wire::Restore { as_of_ms, prepared_ms, unlocks: true, ..restore.clone() };
    lines.push(format!("if the attack began with that: {}", earlier.command()));
    lines
}

/// The work that a restore to a time undoes although no alarm is about it.
fn bystanders(
    restore: &wire::Restore,
    ledger: &wire::Ledger,
    activity: &[wire::Activity],
    authors: &Authors,
) -> Vec<String> {
    let Some(undo) = ledger.advised_undo() else { return Vec::new() };
    let mut changes = BTreeMap::<(String, &str), u64>::new();
    for hour in activity.iter().filter(|hour| hour.last_ms > restore.as_of_ms && !hour.bucket.is_empty()) {
        let is_suspect = undo.authors.iter().any(|actor| hour.actor.as_ref() == Some(actor));
        if !is_suspect && (restore.bucket.is_empty() || hour.bucket == restore.bucket) {
            let versions = hour.put.unwrap_or_default().versions.max(hour.lost.unwrap_or_default().versions);
            let others = hour.settings + hour.tags + hour.locks + hour.acls;
            *changes.entry((authors.text_of(hour.actor.as_ref()), &hour.bucket)).or_default() +=
                versions + others;
        }
    }
    let mut lines = Vec::new();
    for ((author, bucket), number) in changes.iter().take(BYSTANDERS_MAX) {
        lines.push(format!(
            "this also undoes up to {} by {author} in bucket {bucket}",
            count(*number, "change")
        ));
    }
    if !lines.is_empty() {
        lines.push(format!("to keep the work of all but the suspects: {}", undo.command()));
    }
    lines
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
) -> anyhow::Result<wire::Task> {
    let (id, task) = (task.id, if waits { watch(session, admin, task.id).await? } else { task });
    let is_frozen = waits && is_frozen(admin, &task.tenant).await;
    session.format.print(&BegunJson { plan, task: task::to_json(&task, None) }, || {
        if !waits {
            return format!("task {id} continues: clusterctl task show {id}");
        }
        let restore = task.restore.clone().unwrap_or_default();
        let mut lines = vec![format!("task {id} has restored {}", subject(&restore))];
        lines.extend(result_text(&task));
        if is_frozen && restore.into.is_empty() {
            lines.push(format!(
                "when its data and credentials are safe, end the freeze: clusterctl tenant thaw {}",
                restore.tenant
            ));
        }
        lines.join("\n")
    });
    if let Some(restore) = task.restore.as_ref().filter(|_| waits) {
        Recipient::new(session, &restore.tenant.parse()?).await?.check(restore, true).await?;
    }
    Ok(task)
}

/// The data is back, so a failure of this query must not fail the command. `health` names a freeze, too.
async fn is_frozen(admin: &Admin<Host>, tenant: &str) -> bool {
    let Ok(name) = tenant.parse::<TenantName>() else { return false };
    admin.ledger(&name).await.is_ok_and(|status| status.ledger.is_some_and(|ledger| ledger.frozen.is_some()))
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
