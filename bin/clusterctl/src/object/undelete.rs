//! `clusterctl object undelete`.

use std::process::ExitCode;

use anyhow::{Context, bail};
use client::Bucket;
use client::read_back::{Outcome, Selection};
use os::Host;
use proto::time::Period;
use proto::{ErrorCode, Failure, Timestamp, wire};
use serde::Serialize;

use crate::shared::arguments::parse_time;
use crate::shared::bucket_settings::{applied_settings, refuse_later_settings};
use crate::shared::object_path::Path;
use crate::shared::outcome;
use crate::shared::output::{Format, PagedTable, SEE_RECOVERY, count, exact_time, line, note, size, time};
use crate::shared::progress::{counter, spinner};
use crate::shared::question::{ask, warn};
use crate::shared::recipient::Recipient;
use crate::shared::session::Session;
use crate::task::restore::newer_keys;
use crate::tenant::restore;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// BUCKET/KEY for one object, BUCKET/PREFIX/ for all below a prefix, or BUCKET.
    path: Path,
    /// Take the key as a prefix, also without a slash at its end.
    #[arg(long, short)]
    recursive: bool,
    /// Give each key the object that it had at this time, such as 2026-12-24T18:00:00+01:00. Newer keys and all settings stay.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    as_of: Option<Timestamp>,
    /// Go on although the bucket's default retention or expiry rules were set after --as-of. They apply to the restored objects.
    #[arg(long, requires = "as_of")]
    apply_later_settings: bool,
    /// List the objects, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask.
    #[arg(long, short)]
    yes: bool,
}

/// The pages of one search.
#[derive(Clone)]
struct Search<'a> {
    bucket: &'a Bucket<Host>,
    next: Option<wire::FindDeleted>,
}

impl Search<'_> {
    /// The next page that has versions.
    async fn page(&mut self) -> anyhow::Result<Option<Vec<wire::Restorable>>> {
        while let Some(find) = self.next.take() {
            let wire::FindDeletedReply { versions, next_key } =
                self.bucket.find_deleted(find.clone()).await?;
            self.next = (!next_key.is_empty()).then_some(wire::FindDeleted { after_key: next_key, ..find });
            if !versions.is_empty() {
                return Ok(Some(versions));
            }
        }
        Ok(None)
    }
}

#[derive(Default)]
struct Plan {
    objects: u64,
    bytes: u64,
    replaced: u64,
    /// The time of the earliest put.
    oldest_ms: Option<u64>,
}

/// The changes of the bucket after `--as-of` that an undelete does not undo.
struct Later {
    /// The plan of a restore of the bucket. It is absent without `--as-of`, and if the cluster cannot tell.
    plan: Option<restore::Plan>,
    /// The command of that restore.
    command: String,
}

impl Later {
    async fn read(
        session: &Session,
        bucket: &Bucket<Host>,
        as_of_ms: u64,
        is_key: bool,
    ) -> anyhow::Result<Self> {
        let (tenant, bucket) = (bucket.tenant().to_string(), bucket.name().to_string());
        let command =
            format!("clusterctl tenant restore {tenant} --bucket {bucket} --as-of {}", exact_time(as_of_ms));
        if as_of_ms == 0 {
            return Ok(Self { plan: None, command });
        }
        let restore = wire::Restore { tenant, bucket, as_of_ms, ..Default::default() };
        let pages = if is_key { 1 } else { usize::MAX };
        match restore::Plan::read(&session.admin().await?, &restore, pages).await {
            // An undelete also works below level 3, and while another bucket is being deleted.
            Err(client::Error::Refused(_)) => Ok(Self { plan: None, command }),
            plan => Ok(Self { plan: Some(plan?), command }),
        }
    }

    /// As in [`Outcome`]. Only operators get a plan, so for other callers the grace period decides.
    async fn purged(
        &self,
        session: &Session,
        selection: &Selection,
        as_of_ms: u64,
        is_too_old: bool,
    ) -> anyhow::Result<Option<u64>> {
        let Some(plan) = &self.plan else { return Ok(is_too_old.then_some(0)) };
        let mut activity = Vec::new();
        if as_of_ms < plan.complete_from_ms && session.is_operator() {
            activity = session.admin().await?.history(&selection.tenant.parse()?, as_of_ms).await?.activity;
        }
        let asked = wire::Restore { bucket: selection.bucket.clone(), as_of_ms, ..Default::default() };
        Ok(asked.purged_versions(plan.complete_from_ms, &activity))
    }

    fn tell_newer_keys(&self) {
        match &self.plan {
            None => note("keys that did not exist at that time stay"),
            Some(plan) if plan.counts.newer_keys > 0 => note(&format!(
                "the bucket keeps {}, which did not exist at that time; to delete them, too: {} --remove-newer",
                newer_keys(&plan.counts),
                self.command
            )),
            Some(_) => {}
        }
    }

    /// Refuses the settings that are known to be later, since an intruder may have made them. Warns of the others.
    fn confirm_settings(
        &self,
        session: &Session,
        arguments: &Arguments,
        now: &wire::Bucket,
    ) -> anyhow::Result<()> {
        let applied = applied_settings(now);
        if let Some(change) = self.plan.as_ref().and_then(|plan| plan.buckets.first())
            && !arguments.apply_later_settings
        {
            refuse_later_settings(
                change.then.as_ref(),
                now,
                &format!("To put the settings back, too, type `{}`", self.command),
            )?;
        }
        if applied.is_empty() {
            return Ok(());
        }
        warn(
            session,
            arguments.yes,
            &format!("the restored objects are new versions, and get {}", applied.join("; ")),
        )
    }
}

/// Counts the objects, asks, and restores them.
pub(crate) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let path = &arguments.path;
    let is_key = !arguments.recursive && path.directory() != path.key;
    let prefix: bytes::Bytes = if is_key { path.key.clone() } else { path.directory() }.into();
    let as_of_ms = arguments.as_of.map_or(0, Timestamp::as_millis);
    let bucket = path.bucket(session).await?;
    let asked = wire::Restore {
        bucket: bucket.name().to_string(),
        prefix: prefix.clone(),
        is_key,
        ..Default::default()
    };
    let selection =
        Selection { tenant: bucket.tenant().to_string(), only_current: true, ..Selection::from(&asked) };
    let mut search = Search {
        bucket: &bucket,
        next: Some(wire::FindDeleted { prefix, is_key, as_of_ms, ..Default::default() }),
    };
    let is_purged = as_of_ms > 0 && check_reach(session, as_of_ms).await?;
    let Plan { objects, bytes, replaced, oldest_ms } =
        plan(search.clone(), arguments.dry_run && session.format == Format::Text).await?;
    if objects == 0 {
        bucket.settings().await?;
        if is_key {
            let text = "there is nothing to restore under this key; a replaced object needs --as-of, and a prefix needs --recursive";
            bail!(Failure::new(ErrorCode::NoSuchObject, text));
        }
    }
    let text = format!(
        "{}, {}, of which {replaced} replace a present object",
        count(objects, "object"),
        size(bytes)
    );
    let mut value = UndeleteJson { objects, bytes, replaced, restored: 0, newer_keys: None };
    let later = Later::read(session, &bucket, as_of_ms, is_key).await?;
    value.newer_keys = later.plan.as_ref().filter(|_| !is_key).map(|plan| plan.counts.newer_keys);
    let purged = later.purged(session, &selection, as_of_ms, is_purged).await?;
    if as_of_ms > 0 && !is_key {
        later.tell_newer_keys();
    }
    let recipient = Recipient::new(session, bucket.tenant()).await?;
    if let Some(oldest_ms) = oldest_ms {
        recipient
            .warnings(oldest_ms, true)
            .await?
            .iter()
            .for_each(|warning| note(&format!("warning: {warning}")));
    }
    if objects > 0 && !is_key {
        note(
            "each restored object is a copy with a new time and id; `clusterctl tenant restore --remove-newer` keeps those",
        );
    }
    if arguments.dry_run
        && objects > 0
        && let Ok(now) = bucket.settings().await
    {
        applied_settings(&now)
            .iter()
            .for_each(|setting| note(&format!("the restored objects would get {setting}")));
    }
    if arguments.dry_run || objects == 0 {
        session.format.print(&value, || {
            if objects == 0 {
                "there is nothing to restore".to_owned()
            } else {
                format!("would restore {text}")
            }
        });
        if arguments.dry_run {
            return Ok(ExitCode::SUCCESS);
        }
        return check(session, selection, purged).await;
    }
    let now = bucket.settings().await.with_context(|| {
        format!("{} can be restored into a bucket of the same name", count(objects, "object"))
    })?;
    later.confirm_settings(session, arguments, &now)?;
    ask(
        session,
        arguments.yes || is_key && replaced == 0,
        &format!("restore {text}?"),
        &format!("add --yes to restore {text}"),
    )?;
    let (bar, mut restored) = (counter("restoring", objects), 0);
    while let Some(versions) = search.page().await? {
        restored += u64::from(bucket.undelete(versions).await?);
        bar.set_position(restored);
    }
    bar.finish_and_clear();
    value.restored = restored;
    session.format.print(&value, || format!("restored {}", count(restored, "object")));
    recipient.check(&asked, false).await?;
    if restored >= objects {
        return check(session, selection, purged).await;
    }
    note(&format!(
        "clusterctl: {} changed or were purged meanwhile: stop the writers, and run the command again",
        objects - restored
    ));
    Ok(ExitCode::FAILURE)
}

/// A repeated command has nothing to restore either, but then its selection has objects.
async fn check(session: &Session, selection: Selection, purged: Option<u64>) -> anyhow::Result<ExitCode> {
    let read = outcome::read_back(&session.connect().await?, selection).await?;
    Ok(outcome::end(&Outcome { is_empty: read.versions.versions == 0, purged, read, ..Outcome::default() }))
}

/// The reply of `object undelete`.
#[derive(Serialize)]
struct UndeleteJson {
    objects: u64,
    bytes: u64,
    replaced: u64,
    restored: u64,
    /// The keys that did not exist at the time of `--as-of`, if they are known.
    newer_keys: Option<u64>,
}

async fn plan(mut search: Search<'_>, lists: bool) -> anyhow::Result<Plan> {
    let (spinner, mut plan) = (spinner("searching"), Plan::default());
    let mut table = PagedTable::new(&["size", "put at", "now", "key"], &[0], &[10, 20, 8, 0]);
    while let Some(versions) = search.page().await? {
        for version in &versions {
            plan.objects += 1;
            plan.bytes += version.size;
            plan.oldest_ms =
                Some(plan.oldest_ms.map_or(version.modified_ms, |it| it.min(version.modified_ms)));
            plan.replaced += u64::from(version.replaces != 0);
        }
        if lists {
            let row = |version: &wire::Restorable| {
                let now = if version.replaces == 0 { "deleted" } else { "replaced" };
                vec![
                    size(version.size),
                    time(version.modified_ms),
                    now.to_owned(),
                    String::from_utf8_lossy(&version.key).into_owned(),
                ]
            };
            spinner.suspend(|| line(&table.page(&versions.iter().map(row).collect::<Vec<_>>())));
        }
    }
    spinner.finish_and_clear();
    Ok(plan)
}

/// Warns when objects of that time may have been purged, and returns whether that is so.
async fn check_reach(session: &Session, as_of_ms: u64) -> anyhow::Result<bool> {
    let status = session.admin().await?.status().await?;
    let protection = status.protection.unwrap_or_default();
    let grace_ms = protection.safeguards.unwrap_or_default().grace_ms;
    if as_of_ms > status.cluster_time_ms {
        bail!("--as-of is in the future: cluster time is {}", time(status.cluster_time_ms));
    }
    if as_of_ms.saturating_add(grace_ms) < status.cluster_time_ms {
        note(&format!(
            "clusterctl: some objects of that time may be gone, since deleted objects stay for {}; {SEE_RECOVERY}",
            Period(grace_ms)
        ));
    } else if as_of_ms < protection.full_ms {
        note(&format!(
            "clusterctl: some objects of that time may be gone, since space was short at {}; {SEE_RECOVERY}",
            time(protection.full_ms)
        ));
    } else {
        return Ok(false);
    }
    Ok(true)
}
