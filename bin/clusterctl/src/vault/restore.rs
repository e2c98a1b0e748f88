//! `vault restore`.

use std::path::PathBuf;
use std::process::ExitCode;

use ::vault::{Repair, RepairCounts, Restore, RestoreCounts, Unreadable, bucket_settings};
use anyhow::{Context, ensure};
use client::Cluster;
use client::read_back::{Depth, Findings, Outcome, Selection};
use os::Host;
use proto::text::quoted;
use proto::time::Period;
use proto::wire::{self, Collection, Point};
use proto::{BucketName, ErrorCode, ProfileName, Timestamp, printable};
use serde::Serialize;

use super::Bandwidth;
use super::follow::only_profile;
use super::keys::{KeysJson, MissingKeys};
use super::status::PointJson;
use crate::shared::arguments::parse_time;
use crate::shared::bucket_settings::{applied_settings, differences, refuse_later_settings};
use crate::shared::outcome::{self, CheckJson};
use crate::shared::output::{count, exact_time, labelled, note, size};
use crate::shared::progress;
use crate::shared::question::{ask, is_script};
use crate::shared::session::Session;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The bucket. With --exact, the default is all buckets of the tenant.
    #[arg(required_unless_present = "exact")]
    pub(super) bucket: Option<BucketName>,
    /// Bring back all versions with their ids, dates, delete markers, tags and locks. Other versions of these keys are deleted.
    #[arg(long, conflicts_with_all = ["lost_locks", "replace_equal"])]
    pub(super) exact: bool,
    /// With --exact: also delete the keys that the point lacks. They get a grace period.
    #[arg(long, requires = "exact", conflicts_with = "keep_newer")]
    pub(super) remove_newer: bool,
    /// With --exact: leave out the changes of this access key, certificate or member. May be repeated.
    #[arg(long, value_name = "AUTHOR", requires_all = ["exact", "since"])]
    pub(super) leave_out: Vec<String>,
    /// With --leave-out: only their changes after this time.
    #[arg(long, value_name = "TIME", value_parser = parse_time, requires = "leave_out")]
    pub(super) since: Option<Timestamp>,
    /// With --into: leave out retentions and legal holds, so that the copy can be removed after a drill.
    #[arg(long, requires = "into")]
    pub(super) without_locks: bool,
    /// A configuration with the addresses of the vault and the certificate of a reader.
    #[arg(long, value_name = "FILE")]
    pub(super) from: PathBuf,
    /// Use the point that was the newest at this time, with its zone. Default: the newest point.
    #[arg(long, value_name = "TIME", value_parser = parse_time, group = "which")]
    pub(super) as_of: Option<Timestamp>,
    /// Use the point with this number.
    #[arg(long, value_name = "NUMBER", group = "which", requires = "bucket")]
    pub(super) point: Option<u64>,
    /// Restore the versions that the source has lost despite COMPLIANCE retentions, each under KEY@VERSION.POINT.
    #[arg(long, group = "which")]
    pub(super) lost_locks: bool,
    /// Only the keys that begin with this text.
    #[arg(long, default_value = "", hide_default_value = true)]
    pub(super) prefix: String,
    /// Only this key.
    #[arg(long, conflicts_with = "prefix")]
    pub(super) key: Option<String>,
    /// Restore into this bucket instead.
    #[arg(long, value_name = "BUCKET", requires = "bucket")]
    pub(super) into: Option<BucketName>,
    /// The profile of the bucket, if it has to be created. Default: the only one.
    #[arg(long)]
    pub(super) profile: Option<ProfileName>,
    /// Keep what was written, deleted or restored later than the point's version. With --exact, earlier deletions are repeated.
    #[arg(long)]
    pub(super) keep_newer: bool,
    /// Also restore the keys whose size, checksums and attributes are those of the point.
    #[arg(long)]
    pub(super) replace_equal: bool,
    /// Do not read such keys to find out whether their bytes are lost. This makes a repeated restore quicker.
    #[arg(long, conflicts_with = "replace_equal")]
    pub(super) trust_equal: bool,
    /// Go on although the bucket has a default retention or expiry rules that the point lacks. They apply to the restored objects.
    #[arg(long)]
    pub(super) apply_later_settings: bool,
    #[command(flatten)]
    pub(super) bandwidth: Bandwidth,
    /// Only show the plan.
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Do not ask.
    #[arg(long, short)]
    pub(super) yes: bool,
}

pub(super) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let (mut restore, point) = prepare(session, arguments).await?;
    let plan = compare(&restore).await?;
    let bucket = match session.tenant().await?.bucket(restore.into.bucket.parse()?).settings().await {
        Err(error) if error.code() == Some(ErrorCode::NoSuchBucket) => None,
        found => Some(found?),
    };
    let profile = choose_profile(&restore.target, &restore.into, bucket.as_ref(), arguments).await?;
    let keys =
        MissingKeys::find(session, &restore.vault, &restore.target, &restore.into.tenant, &plan.tenant_keys)
            .await?;
    let mut then = match restore.point {
        Some(point) => Some(bucket_settings(&restore.vault, &restore.from, point).await?),
        None => None,
    };
    if arguments.without_locks {
        ensure!(
            bucket.as_ref().is_none_or(|it| it.lock.is_none()),
            "{} has object lock: name a new bucket",
            restore.into
        );
        then.iter_mut().for_each(|settings| settings.lock = None);
    }
    let mut lines = plan_lines(&restore, point.as_ref(), bucket.as_ref(), &plan).await?;
    if bucket.as_ref().or(then.as_ref()).is_some_and(|settings| settings.lock.is_some()) {
        lines.extend(locks_line(plan.locked, plan.compliance_until_ms, arguments.into.is_some()));
    }
    lines.extend(then.iter().flat_map(|then| left_behind(&restore, then, bucket.as_ref())));
    let text = lines.join("\n") + &keys.text();
    let to_json = |counts: &RestoreCounts, repaired, check| RestoreJson {
        point: point.as_ref().map(super::status::point_json),
        dry_run: arguments.dry_run,
        objects: counts.restored.versions,
        bytes: counts.restored.bytes,
        equal: counts.equal,
        newer: counts.newer,
        failed: counts.failed,
        failures: counts.failures.clone(),
        tenant_keys: keys.to_json(),
        unreadable: counts.unreadable,
        relocked: counts.relocked,
        repaired,
        check,
    };
    let compared = then
        .as_ref()
        .zip(bucket.as_ref())
        .filter(|_| restore.into == restore.from && !arguments.apply_later_settings);
    let remedy = "Remove them first, or restore --into a new bucket";
    let mut refusal = compared.and_then(|(then, now)| refuse_later_settings(Some(then), now, remedy).err());
    let is_empty = plan.restored.versions + plan.equal + plan.newer == 0 && !arguments.lost_locks;
    let is_selected = !restore.prefix.is_empty();
    if arguments.dry_run || (is_empty && is_selected) {
        session.format.print(&to_json(&plan, 0, None), || text);
        refusal.iter().for_each(|error| note(&format!("warning: {error}")));
        return Ok(outcome::end(&Outcome { is_empty: !arguments.dry_run, ..Outcome::default() }));
    }
    text.lines().for_each(note);
    if plan.restored.versions + plan.relocked > 0 || bucket.is_none() || keys.adds_any() {
        refusal.take().map_or(Ok(()), Err)?;
        ask(session, arguments.yes, "restore?", "add --yes")?;
    } else if !arguments.trust_equal {
        // Only the objects that turn out to be unreadable can change. A script without --yes gets a report of them.
        let is_unconfirmed_script = !arguments.yes && is_script(session);
        if is_unconfirmed_script || refusal.is_some() {
            restore.unreadable = Unreadable::Report;
        } else {
            ask(session, arguments.yes, "restore the objects that cannot be read?", "add --yes")?;
        }
    }
    keys.add(session, &restore.target, &restore.into.tenant).await?;
    if bucket.is_none() {
        create_bucket(&restore.target, &restore.into, profile, then.unwrap_or_default()).await?;
    }
    let selection = Selection {
        tenant: restore.into.tenant.clone(),
        bucket: restore.into.bucket.clone(),
        prefix: restore.prefix.clone().into(),
        is_key: restore.is_key && !arguments.lost_locks,
        only_current: false,
    };
    // A version that can be repaired keeps its id and its lock, so that comes before a new version.
    let mut repaired = 0;
    if restore.unreadable == Unreadable::Replace && bucket.is_some() {
        let from = Some(restore.from.clone());
        let repair = Repair {
            vault: restore.vault.clone(),
            target: restore.target.clone(),
            from,
            link: restore.link.clone(),
        };
        let counts = repair_in_place(&repair, &selection, Depth::Ends).await?;
        outcome::unreadable_lines(&counts.read)
            .iter()
            .for_each(|line| note(&format!("not repaired: {line}")));
        repaired = counts.repaired;
    }
    let bytes = plan.restored.bytes + if arguments.trust_equal { 0 } else { plan.equal_bytes };
    let done =
        carry_out(&restore, bytes).await.context("the restore has stopped; the same command continues it")?;
    let outcome =
        Outcome { read: outcome::read_back(&restore.target, selection).await?, ..Outcome::default() };
    let check = Some(outcome::to_json(&outcome));
    session.format.print(&to_json(&done, repaired, check), || result_text(&restore.into, &done, repaired));
    if done.failed > 0 && restore.unreadable == Unreadable::Report {
        note(
            &refusal
                .map_or("to restore the unreadable objects, add --yes".to_owned(), |error| error.to_string()),
        );
    }
    let status = outcome::end(&outcome);
    Ok(if done.failed == 0 { status } else { ExitCode::FAILURE })
}

/// Reads a selection back, and repairs its unreadable versions from the vault.
pub(super) async fn repair_in_place(
    repair: &Repair<Host>,
    selection: &Selection,
    depth: Depth,
) -> anyhow::Result<RepairCounts> {
    let checking = progress::spinner("checking");
    let mut tell = |read: &Findings| {
        checking.set_message(format!("checking: {}", count(read.versions.versions, "version")))
    };
    let counts = loop {
        match repair.run(selection, depth, &mut tell).await {
            Ok(counts) => break counts,
            Err(error) => super::wait_out(error).await?,
        }
    };
    checking.finish_and_clear();
    Ok(counts)
}

/// The line of a plan about the locks that the restored versions get.
pub(super) fn locks_line(locked: u64, compliance_until_ms: u64, is_copy: bool) -> Option<String> {
    if locked == 0 {
        return None;
    }
    let mut text = format!("{} get their retention or legal hold", count(locked, "version"));
    if compliance_until_ms != 0 {
        let until = Timestamp::from_millis(compliance_until_ms);
        text += &format!("; nobody can delete those in COMPLIANCE mode, or their bucket, until {until}");
    }
    if is_copy {
        text += "; for a drill, add --without-locks";
    }
    Some(labelled("locks", &text))
}

/// The reply of `vault restore`: the plan or the result.
#[derive(Serialize)]
struct RestoreJson {
    point: Option<PointJson>,
    dry_run: bool,
    objects: u64,
    bytes: u64,
    equal: u64,
    newer: u64,
    failed: u64,
    failures: Vec<String>,
    tenant_keys: KeysJson,
    unreadable: u64,
    relocked: u64,
    /// The unreadable versions that were repaired in place.
    repaired: u64,
    /// Absent in a plan.
    check: Option<CheckJson>,
}

async fn prepare(session: &Session, arguments: &Arguments) -> anyhow::Result<(Restore<Host>, Option<Point>)> {
    let tenant = session.tenant().await?;
    let vault = super::connect_reader(session, &arguments.from).await?;
    let name = |bucket: &BucketName| Collection::new(tenant.name().as_str(), bucket.as_str());
    let bucket = arguments.bucket.as_ref().context("name a bucket, or add --exact")?;
    let from = name(bucket);
    let point = if arguments.lost_locks { None } else { Some(choose_point(&vault, &from, arguments).await?) };
    let restore = Restore {
        vault,
        from,
        into: name(arguments.into.as_ref().unwrap_or(bucket)),
        point: point.as_ref().map(|point| point.number),
        prefix: arguments.key.as_ref().unwrap_or(&arguments.prefix).clone(),
        is_key: arguments.key.is_some(),
        target: session.connect().await?,
        keeps_newer: arguments.keep_newer,
        replaces_equal: arguments.replace_equal,
        unreadable: if arguments.trust_equal { Unreadable::Ignore } else { Unreadable::Replace },
        link: arguments.bandwidth.link(),
    };
    Ok((restore, point))
}

async fn compare(restore: &Restore<Host>) -> anyhow::Result<RestoreCounts> {
    let keys = |counts: &RestoreCounts| counts.restored.versions + counts.equal + counts.newer;
    let spinner = progress::spinner("comparing");
    let plan =
        restore.plan(&mut |counts| spinner.set_message(format!("{} keys compared", keys(counts)))).await?;
    spinner.finish_and_clear();
    ensure!(
        !restore.is_key || keys(&plan) > 0,
        "the point has no object {}: check the key, or choose an earlier point with --as-of",
        quoted(&restore.prefix)
    );
    Ok(plan)
}

pub(super) async fn choose_profile(
    target: &Cluster<Host>,
    into: &Collection,
    bucket: Option<&wire::Bucket>,
    arguments: &Arguments,
) -> anyhow::Result<String> {
    let profile = match (bucket, &arguments.profile) {
        (Some(bucket), _) => bucket.profile.clone(),
        (None, Some(profile)) => profile.to_string(),
        (None, None) => only_profile(target).await?,
    };
    ensure!(
        arguments.profile.iter().all(|it| it.as_str() == profile),
        "{into} exists with profile {profile}: leave out --profile"
    );
    Ok(profile)
}

fn result_text(into: &Collection, done: &RestoreCounts, repaired: u64) -> String {
    let mut lines = Vec::from_iter(done.failures.iter().map(|reason| printable(reason).into_owned()));
    lines.extend(
        (done.unreadable > 0)
            .then(|| format!("replaced {} that could not be read", count(done.unreadable, "object"))),
    );
    if repaired > 0 {
        lines.push(format!("repaired {} in place", count(repaired, "unreadable version")));
    }
    lines.extend((done.relocked > 0).then(|| format!("locked {} again", count(done.relocked, "object"))));
    let objects = count(done.restored.versions, "object");
    lines.push(format!(
        "restored {objects}, {}, into {into}; {} failed",
        size(done.restored.bytes),
        done.failed
    ));
    lines.join("\n")
}

pub(super) async fn choose_point(
    vault: &Cluster<Host>,
    from: &Collection,
    arguments: &Arguments,
) -> anyhow::Result<Point> {
    let mut state = super::read_vault(vault, arguments.as_of.map_or(u64::MAX, Timestamp::as_millis))
        .await
        .with_context(|| arguments.from.display().to_string())?;
    let listed = vault
        .ask(wire::ListPoints { collection: Some(from.clone()), from: arguments.point.unwrap_or(0) })
        .await?
        .points;
    let point = match arguments.point {
        Some(number) => listed.into_iter().find(|point| point.number == number),
        None => state.points.remove(from),
    };
    let list = || {
        format!(
            "clusterctl --config {} --tenant {} vault points {}",
            arguments.from.display(),
            from.tenant,
            from.bucket
        )
    };
    let point = point
        .with_context(|| format!("{from} has no such recovery point; to list its points: {}", list()))?;
    ensure!(
        !point.is_empty(),
        "{from} did not exist at point {}; choose an earlier one from: {}",
        point.number,
        list()
    );
    if let Some(warning) = super::alarm_warning(&state, &from.tenant, point.completed_ms, "--as-of ") {
        note(&format!("{warning}; to list the points: {}", list()));
    }
    Ok(point)
}

async fn plan_lines(
    restore: &Restore<Host>,
    point: Option<&Point>,
    bucket: Option<&wire::Bucket>,
    plan: &RestoreCounts,
) -> anyhow::Result<Vec<String>> {
    let from = match point {
        None => format!("the locked versions that {} has lost, each under KEY@VERSION.POINT", restore.from),
        Some(point) => {
            format!("point {} of {}: {}", point.number, restore.from, super::status::content(point))
        }
    };
    let mut lines = vec![
        format!("from      {from}"),
        format!("into      {}{}", restore.into, if bucket.is_none() { ", which is created" } else { "" }),
        format!(
            "restore   {}, {}, as new versions",
            count(plan.restored.versions, "object"),
            size(plan.restored.bytes)
        ),
        format!(
            "leave     {} with the same content, {} newer, and all keys that the point lacks",
            plan.equal, plan.newer
        ),
    ];
    lines.extend(
        removal(&restore.vault, &restore.target, &restore.from.tenant, point)
            .await?
            .map(|text| labelled("warning", &text)),
    );
    if plan.equal > 0 && restore.unreadable != Unreadable::Ignore {
        lines.push(labelled(
            "read",
            &format!("{} with the same content, and restore the unreadable objects", size(plan.equal_bytes)),
        ));
    }
    if plan.relocked > 0 {
        lines.push(labelled(
            "lock",
            &format!("{} with the same content again", count(plan.relocked, "object")),
        ));
    }
    let applied = bucket.map(applied_settings).unwrap_or_default();
    lines.extend(
        applied.iter().map(|setting| labelled("settings", &format!("the restored objects get {setting}"))),
    );
    if plan.locked > 0 && bucket.is_some_and(|bucket| bucket.default_retention().is_some()) {
        lines.push(labelled("", "an object that has a retention in the point keeps that one instead"));
    }
    lines.extend(shortage(restore, bucket, plan).await?.map(|text| labelled("warning", &text)));
    lines.extend(losses(restore, bucket, plan).await?);
    Ok(lines)
}

/// The lines of the plan about the parts of the point that do not return. `then` has the settings of the point.
fn left_behind(restore: &Restore<Host>, then: &wire::Bucket, now: Option<&wire::Bucket>) -> Vec<String> {
    let mut lines = Vec::new();
    if then.versioning() != wire::Versioning::Never {
        lines.push(labelled(
            "omit",
            "the older versions and delete markers of the point; --exact brings them back",
        ));
    }
    if now.is_some() && restore.into == restore.from {
        let change = wire::BucketChange { then: Some(then.clone()), now: now.cloned() };
        lines.extend(differences(&change).iter().map(|it| labelled("omit", &format!("the point's {it}"))));
    }
    lines
}

/// The vault's tombstone of the tenant, if the point belongs to a removed tenant.
pub(super) async fn removal(
    vault: &Cluster<Host>,
    target: &Cluster<Host>,
    name: &str,
    point: Option<&Point>,
) -> anyhow::Result<Option<String>> {
    let removed_ms = ::vault::keys::of_tenant(vault, name).await?.removed_ms;
    let tenant = target.admin().tenants().await?.into_iter().find(|tenant| tenant.name == name);
    let created_ms = tenant.map_or(u64::MAX, |tenant| tenant.created_ms);
    let time = exact_time(removed_ms);
    Ok(if created_ms < removed_ms {
        Some(format!(
            "tenant {name} was removed at {time}, and is back with older metadata: consider removing it again"
        ))
    } else if removed_ms != 0 && point.is_some_and(|point| point.completed_ms < created_ms) {
        Some(format!(
            "the point belongs to a tenant {name} that was removed at {time}, so the present one gets its data"
        ))
    } else {
        None
    })
}

/// The quota or the lack of space at which the restore would stop.
async fn shortage(
    restore: &Restore<Host>,
    bucket: Option<&wire::Bucket>,
    plan: &RestoreCounts,
) -> anyhow::Result<Option<String>> {
    let admin = restore.target.admin();
    let mut growth = plan.restored;
    if bucket.is_some_and(|bucket| bucket.versioning() == wire::Versioning::Never) {
        growth.versions -= plan.replaced;
        growth.bytes = growth.bytes.saturating_sub(plan.replaced_bytes);
    }
    let tenant = admin.tenants().await?.into_iter().find(|tenant| tenant.name == restore.into.tenant);
    let quotas = [
        tenant.map(|it| {
            ("tenant", it.quota, it.objects + it.older_versions, it.bytes + it.older_bytes + it.upload_bytes)
        }),
        bucket.map(|it| {
            ("bucket", it.quota, it.objects + it.older_versions, it.bytes + it.older_bytes + it.upload_bytes)
        }),
    ];
    for (owner, quota, objects, bytes) in quotas.into_iter().flatten() {
        let exceeds = |most: Option<u64>, used: u64, more: u64| {
            most.is_some_and(|most| more > most.saturating_sub(used))
        };
        if quota.is_some_and(|it| {
            exceeds(it.objects, objects, growth.versions) || exceeds(it.bytes, bytes, growth.bytes)
        }) {
            let needed =
                format!("{} and {}", size(bytes + growth.bytes), count(objects + growth.versions, "object"));
            return Ok(Some(format!(
                "the restore will stop at the quota of the {owner}, unless it allows {needed}"
            )));
        }
    }
    let profiles = admin.status().await?.profiles.into_iter();
    let room = profiles
        .filter(|it| bucket.is_none_or(|bucket| bucket.profile == it.name))
        .map(|it| it.writable_bytes)
        .max();
    Ok(room
        .filter(|room| *room < plan.restored.bytes)
        .map(|room| format!("the disks have room for only {}", size(room))))
}

/// The lines of the plan about the objects and the locks that the bucket cannot keep.
async fn losses(
    restore: &Restore<Host>,
    bucket: Option<&wire::Bucket>,
    plan: &RestoreCounts,
) -> anyhow::Result<Vec<String>> {
    let mut lines = Vec::new();
    if plan.replaced > 0 && bucket.is_some_and(|bucket| bucket.versioning() != wire::Versioning::Enabled) {
        lines.push(format!(
            "replace   {}, since the bucket's versioning is off: see --into and --keep-newer",
            count(plan.replaced, "present object")
        ));
    }
    let longest_ms = match bucket {
        _ if plan.locked == 0 => return Ok(lines),
        Some(bucket) => bucket.lock.map(|lock| lock.longest_retention_ms),
        None if restore.point.is_none() => None,
        None => {
            let protection = restore.target.admin().status().await?.protection;
            protection.and_then(|it| it.safeguards).map(|it| it.longest_retention_ms)
        }
    };
    let left_ms = plan.retained_until_ms.saturating_sub(restore.target.now().as_millis());
    match longest_ms {
        None => lines.push(format!(
            "locks     {} will be missing, since the bucket has no object lock",
            count(plan.locked, "lock")
        )),
        Some(longest_ms) if left_ms > longest_ms => lines.push(format!(
            "locks     retentions until {} will be cut to {}, unless you raise the longest retention first",
            Timestamp::from_millis(plan.retained_until_ms),
            Period(longest_ms).in_words()
        )),
        Some(_) => {}
    }
    Ok(lines)
}

/// Creates the bucket with the settings of the point. Its expiry rules and its quota could undo or stop the restore.
pub(super) async fn create_bucket(
    target: &Cluster<Host>,
    into: &Collection,
    profile: String,
    settings: wire::Bucket,
) -> anyhow::Result<()> {
    let names = || (into.tenant.clone(), into.bucket.clone(), target.command_id());
    let ((tenant, bucket, command_id), with_lock) = (names(), settings.lock.is_some());
    target
        .ask(wire::CreateBucket { tenant, bucket, profile, command_id, must_be_new: true, with_lock })
        .await?;
    let (tenant, bucket, command_id) = names();
    let set = wire::SetBucket {
        tenant,
        bucket,
        command_id,
        versioning: Some(settings.versioning),
        tags: Some(wire::Tags { tags: settings.tags }),
        cors: Some(wire::CorsRules { rules: settings.cors }),
        encrypts: settings.encrypts.then_some(true),
        public_access: settings.public_access,
        is_owner_enforced: Some(settings.is_owner_enforced),
        website: settings.website,
        echoes: settings.echoes,
        quota: None,
        expiry: None,
        allows_public: None,
        policy: None,
        routine: None,
    };
    target.ask(set).await?;
    if settings.allows_public {
        note(
            "the new bucket is private, unlike that of the point: see `clusterctl bucket public`, and set the policy again",
        );
    }
    if !settings.expiry.is_empty()
        || settings.quota.is_some()
        || settings.routine.is_some()
        || settings.lock.is_some_and(|lock| lock != Default::default())
    {
        note(
            "the new bucket lacks the expiry rules, the quota, the routine, and the default and longest retention of the point: set them again",
        );
    }
    Ok(())
}

async fn carry_out(restore: &Restore<Host>, bytes: u64) -> anyhow::Result<RestoreCounts> {
    let mut counts = RestoreCounts::default();
    let work = async {
        while let Err(error) = restore.run(&mut counts).await {
            super::wait_out(error).await?;
        }
        Ok(())
    };
    super::with_progress(&restore.link, bytes, work).await?;
    Ok(counts)
}
