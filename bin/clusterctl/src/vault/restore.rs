//! `vault restore`.

use std::path::PathBuf;
use std::process::ExitCode;

use ::vault::{Restore, RestoreCounts, Rows};
use anyhow::{Context, ensure};
use client::Cluster;
use os::Host;
use proto::prost::Message;
use proto::time::Period;
use proto::wire::{self, Collection, Point};
use proto::{BucketName, ProfileName, Timestamp, printable};
use serde_json::json;

use super::Bandwidth;
use super::follow::only_profile;
use super::keys::MissingKeys;
use crate::output::{count, note, size};
use crate::protect::parse_time;
use crate::question::ask;
use crate::{Session, progress};

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The bucket.
    bucket: BucketName,
    /// A configuration with the addresses of the vault and the certificate of a reader.
    #[arg(long, value_name = "FILE")]
    from: PathBuf,
    /// Use the point that was the newest at this time, with its zone. Default: the newest point.
    #[arg(long, value_name = "TIME", value_parser = parse_time, group = "which")]
    as_of: Option<Timestamp>,
    /// Use the point with this number.
    #[arg(long, value_name = "NUMBER", group = "which")]
    point: Option<u64>,
    /// Restore the versions that the source has lost despite COMPLIANCE retentions, each under KEY@VERSION.POINT.
    #[arg(long, group = "which")]
    lost_locks: bool,
    /// Only the keys that begin with this text.
    #[arg(long, default_value = "", hide_default_value = true)]
    prefix: String,
    /// Restore into this bucket instead.
    #[arg(long, value_name = "BUCKET")]
    into: Option<BucketName>,
    /// The profile of the bucket, if it has to be created. Default: the only one.
    #[arg(long)]
    profile: Option<ProfileName>,
    /// Skip the keys that were written later than the point's version of them.
    #[arg(long)]
    keep_newer: bool,
    /// Also restore the keys whose size, checksums and attributes are those of the point.
    #[arg(long)]
    replace_equal: bool,
    #[command(flatten)]
    bandwidth: Bandwidth,
    /// Only show the plan.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask.
    #[arg(long, short)]
    yes: bool,
}

pub(super) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let (tenant, vault) = (session.tenant().await?, super::connect_reader(session, &arguments.from).await?);
    let name = |bucket: &BucketName| Collection::new(tenant.name().as_str(), bucket.as_str());
    let (from, into) = (name(&arguments.bucket), name(arguments.into.as_ref().unwrap_or(&arguments.bucket)));
    let point = if arguments.lost_locks { None } else { Some(choose_point(&vault, &from, arguments).await?) };
    let restore = Restore {
        vault,
        from,
        into,
        point: point.as_ref().map(|point| point.number),
        prefix: arguments.prefix.clone(),
        target: session.connect().await?,
        keeps_newer: arguments.keep_newer,
        replaces_equal: arguments.replace_equal,
        link: arguments.bandwidth.link(),
    };
    let spinner = progress::spinner("comparing");
    let plan = restore
        .plan(&mut |it| {
            spinner.set_message(format!("{} keys compared", it.restored.versions + it.equal + it.newer))
        })
        .await;
    spinner.finish_and_clear();
    let (plan, bucket) =
        (plan?, tenant.buckets().await?.into_iter().find(|bucket| bucket.name == restore.into.bucket));
    let profile = match (&bucket, &arguments.profile) {
        (Some(bucket), _) => bucket.profile.clone(),
        (None, Some(profile)) => profile.to_string(),
        (None, None) => only_profile(&restore.target).await?,
    };
    ensure!(
        arguments.profile.iter().all(|it| it.as_str() == profile),
        "{} exists with profile {profile}: leave out --profile",
        restore.into
    );
    let keys = MissingKeys::find(session, &restore, &plan).await?;
    let (text, to_json) = (
        plan_text(&restore, point.as_ref(), bucket.as_ref(), &plan).await? + &keys.text(),
        |counts: &RestoreCounts| {
            json!({
                "point": point.as_ref().map(super::status::point_json), "dry_run": arguments.dry_run,
                "objects": counts.restored.versions, "bytes": counts.restored.bytes, "equal": counts.equal, "newer": counts.newer,
                "failed": counts.failed, "failures": counts.failures, "tenant_keys": keys.to_json(),
            })
        },
    );
    if arguments.dry_run || plan.restored.versions == 0 && bucket.is_some() {
        session.format.print(&to_json(&plan), || text);
        return Ok(ExitCode::SUCCESS);
    }
    text.lines().for_each(note);
    ask(session, arguments.yes, "restore?", "add --yes")?;
    keys.add(session, &restore).await?;
    if bucket.is_none() {
        create_bucket(&restore, profile).await?;
    }
    let done = carry_out(&restore, plan.restored.bytes)
        .await
        .context("the restore has stopped; the same command continues it")?;
    session.format.print(&to_json(&done), || {
        let failures: String =
            done.failures.iter().map(|reason| format!("{}\n", printable(reason))).collect();
        let (objects, bytes) = (count(done.restored.versions, "object"), size(done.restored.bytes));
        format!("{failures}restored {objects}, {bytes}, into {}; {} failed", restore.into, done.failed)
    });
    Ok(if done.failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn choose_point(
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
    if let Some(warning) = super::alarm_warning(&state, &from.tenant, point.completed_ms) {
        note(&format!("{warning}; to list the points: {}", list()));
    }
    Ok(point)
}

async fn plan_text(
    restore: &Restore<Host>,
    point: Option<&Point>,
    bucket: Option<&wire::Bucket>,
    plan: &RestoreCounts,
) -> anyhow::Result<String> {
    let from = match point {
        None => format!("the locked versions that {} has lost", restore.from),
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
    lines.extend(losses(restore, bucket, plan).await?);
    Ok(lines.join("\n"))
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
async fn create_bucket(restore: &Restore<Host>, profile: String) -> anyhow::Result<()> {
    let mut record = wire::BucketRecord::default();
    if let Some(point) = restore.point {
        record.merge(
            Rows::new(&restore.vault, &restore.from, point, None).next().await?.unwrap_or_default().record,
        )?;
    }
    let (target, settings) = (&restore.target, record.settings.unwrap_or_default());
    let names = || (restore.into.tenant.clone(), restore.into.bucket.clone(), target.command_id());
    let ((tenant, bucket, command_id), with_lock) = (names(), record.lock.is_some());
    target
        .ask(wire::CreateBucket { tenant, bucket, profile, command_id, must_be_new: true, with_lock })
        .await?;
    let (tenant, bucket, command_id) = names();
    let set = wire::SetBucket {
        tenant,
        bucket,
        command_id,
        versioning: Some(record.versioning),
        tags: Some(wire::Tags { tags: settings.tags }),
        cors: Some(wire::CorsRules { rules: settings.cors }),
        encrypts: settings.encrypts.then_some(true),
        public_access: settings.public_access,
        is_owner_enforced: Some(settings.is_owner_enforced),
        quota: None,
        expiry: None,
    };
    target.ask(set).await?;
    if !settings.expiry.is_empty()
        || record.quota.is_some()
        || record.lock.is_some_and(|lock| lock != Default::default())
    {
        note(
            "the new bucket lacks the expiry rules, the quota, and the default and longest retention of the point: set them again",
        );
    }
    Ok(())
}

async fn carry_out(restore: &Restore<Host>, bytes: u64) -> anyhow::Result<RestoreCounts> {
    let (bar, mut counts) = (progress::bar("restoring", bytes), RestoreCounts::default());
    let work = async {
        while let Err(error) = restore.run(&mut counts).await {
            super::wait_out(error).await?;
        }
        anyhow::Ok(())
    };
    let mut work = Box::pin(work);
    let done = loop {
        match tokio::time::timeout(super::WATCH, &mut work).await {
            Ok(done) => break done,
            Err(_) => bar.set_position(restore.link.bytes()),
        }
    };
    drop(work);
    bar.finish_and_clear();
    done.map(|()| counts)
}
