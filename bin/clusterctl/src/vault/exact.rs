//! `vault restore --exact`.

use std::process::ExitCode;

use ::vault::{Exact, ExactCounts, Precedence, Repair, bucket_settings};
use anyhow::{Context, ensure};
use client::Cluster;
use client::read_back::{Depth, Outcome, Selection};
use os::Host;
use proto::wire::{self, Collection, Point, TenantTime};
use proto::{ErrorCode, Level, Timestamp, printable};
use serde::Serialize;

use super::keys::{KeysJson, MissingKeys};
use super::restore::{
    Arguments, choose_point, choose_profile, create_bucket, locks_line, removal, repair_in_place,
};
use super::status::{PointJson, content, point_json};
use crate::shared::authors::Authors;
use crate::shared::bucket_settings::{refuse_later_settings, rule_text};
use crate::shared::outcome::{self, CheckJson};
use crate::shared::output::{count, labelled, note, size};
use crate::shared::question::ask;
use crate::shared::recipient::Recipient;
use crate::shared::session::Session;
use crate::shared::{exposure, progress};

/// The restore of one bucket, with its plan.
struct Job {
    exact: Exact<Host>,
    plan: ExactCounts,
    /// The settings of the point, and those of the bucket if it exists.
    then: wire::Bucket,
    now: Option<wire::Bucket>,
    profile: String,
}

pub(super) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let (target, tenant) = session.cluster_and_tenant().await?;
    let tenant = tenant.name().as_str();
    ensure!(
        target.level().await? >= Level::EXACT_RECOVERIES,
        "--exact needs level 5 and an operator's certificate: see `clusterctl upgrade status`"
    );
    let vault = super::connect_reader(session, &arguments.from).await?;
    let jobs = plan(&vault, &target, tenant, arguments).await?;
    let mut sum = ExactCounts::default();
    jobs.iter().for_each(|job| sum.add(job.plan.clone()));
    let keys = MissingKeys::find(session, &vault, &target, tenant, &sum.tenant_keys).await?;
    let mut lines = Vec::from_iter(jobs.iter().flat_map(|job| plan_lines(job, arguments)));
    let warning = removal(&vault, &target, tenant, jobs.first().map(|job| &job.exact.point)).await?;
    lines.extend(warning.map(|text| labelled("warning", &text)));
    let text = lines.join("\n") + &keys.text();

    let mut reply = ExactJson {
        dry_run: arguments.dry_run,
        buckets: Vec::new(),
        tenant_keys: keys.to_json(),
        repaired: 0,
        check: None,
    };
    let is_selected = arguments.key.is_some() || !arguments.prefix.is_empty();
    let is_empty = jobs.is_empty() || (is_selected && sum.wanted == 0);
    if arguments.dry_run || is_empty {
        reply.buckets = jobs.iter().map(|job| bucket_json(&job.exact, &job.plan)).collect();
        session.format.print(&reply, || text);
        return Ok(outcome::end(&Outcome { is_empty: is_empty && !arguments.dry_run, ..Outcome::default() }));
    }
    text.lines().for_each(note);
    if sum.differences() > sum.blocked || jobs.iter().any(|job| job.now.is_none()) {
        for job in
            jobs.iter().filter(|job| job.exact.into == job.exact.from && !arguments.apply_later_settings)
        {
            // A returned version keeps its own lock, so a default retention does not touch it.
            let now = job.now.clone().map(|now| wire::Bucket { lock: job.then.lock, ..now });
            now.map_or(Ok(()), |now| {
                refuse_later_settings(
                    Some(&job.then),
                    &now,
                    "Remove them first, or restore --into a new bucket",
                )
            })?;
        }
        ask(session, arguments.yes, "restore?", "add --yes")?;
    }
    keys.add(session, &target, tenant).await?;

    let mut outcome = Outcome::default();
    let mut lines = Vec::new();
    for job in &jobs {
        let done = carry_out(job).await.context("the restore has stopped; the same command continues it")?;
        lines.extend(done.failures.iter().map(|reason| printable(reason).into_owned()));
        let returned = count(done.returned.versions, "version");
        lines.push(format!(
            "restored {returned}, {}, into {}; {} deleted",
            size(done.returned.bytes),
            job.exact.into,
            done.deleted
        ));
        reply.buckets.push(bucket_json(&job.exact, &done));
        reply.repaired += check(&job.exact, arguments, &mut outcome, &mut lines).await?;
    }
    if reply.repaired > 0 {
        lines.push(format!("repaired {} in place", count(reply.repaired, "unreadable version")));
    }
    reply.check = Some(outcome::to_json(&outcome));
    session.format.print(&reply, || lines.join("\n"));
    let recipient = Recipient::new(session, &tenant.parse()?).await?;
    for Job { exact, .. } in &jobs {
        let asked = wire::Restore {
            bucket: exact.into.bucket.clone(),
            prefix: exact.prefix.clone().into(),
            is_key: exact.is_key,
            ..Default::default()
        };
        recipient.check(&asked, true).await?;
    }
    Ok(outcome::end(&outcome))
}

async fn plan(
    vault: &Cluster<Host>,
    target: &Cluster<Host>,
    tenant: &str,
    arguments: &Arguments,
) -> anyhow::Result<Vec<Job>> {
    let without = left_out(vault, tenant, arguments).await?;
    let precedence = match (arguments.keep_newer, arguments.remove_newer) {
        (true, _) => Precedence::Later,
        (false, true) => Precedence::OnlyPoint,
        (false, false) => Precedence::Point,
    };
    let link = arguments.bandwidth.link();
    let mut jobs = Vec::new();
    for (from, point) in points(vault, tenant, arguments).await? {
        let into =
            arguments.into.as_ref().map_or(from.clone(), |into| Collection::new(tenant, into.as_str()));
        let now = match target.tenant(tenant.parse()?).bucket(into.bucket.parse()?).settings().await {
            Err(error) if error.code() == Some(ErrorCode::NoSuchBucket) => None,
            found => Some(found?),
        };
        ensure!(
            into == from || precedence != Precedence::Later,
            "--keep-newer repeats the deletions of {from}, so it works only in that bucket"
        );
        let mut then = bucket_settings(vault, &from, point.number).await?;
        if arguments.without_locks {
            then.lock = None;
        }
        let profile = choose_profile(target, &into, now.as_ref(), arguments).await?;
        let exact = Exact {
            vault: vault.clone(),
            from,
            point,
            without: without.clone(),
            prefix: arguments.key.as_ref().unwrap_or(&arguments.prefix).clone(),
            is_key: arguments.key.is_some(),
            target: target.clone(),
            into,
            precedence,
            drops_locks: arguments.without_locks,
            link: link.clone(),
        };
        let plan = compare(&exact).await?;
        // A selection creates no bucket that has nothing of it.
        if plan.wanted > 0 || exact.prefix.is_empty() || arguments.bucket.is_some() {
            jobs.push(Job { exact, plan, then, now, profile });
        }
    }
    Ok(jobs)
}

/// The buckets of the restore, with their points.
async fn points(
    vault: &Cluster<Host>,
    tenant: &str,
    arguments: &Arguments,
) -> anyhow::Result<Vec<(Collection, Point)>> {
    if let Some(bucket) = &arguments.bucket {
        let from = Collection::new(tenant, bucket.as_str());
        let point = choose_point(vault, &from, arguments).await?;
        return Ok(vec![(from, point)]);
    }
    let as_of_ms = arguments.as_of.map_or(u64::MAX, Timestamp::as_millis);
    let state = super::read_vault(vault, as_of_ms).await?;
    if arguments.leave_out.is_empty() {
        super::alarm_warning(&state, tenant, as_of_ms, "--as-of ").iter().for_each(|warning| note(warning));
    }
    let mut points = Vec::new();
    for (name, head) in state.heads.iter().filter(|(name, _)| name.tenant == tenant && name.is_bucket()) {
        match state.points.get(name) {
            Some(point) if point.is_empty() => {
                note(&format!("warning: {name} was deleted at that time, and is left out"))
            }
            Some(point) => points.push((name.clone(), point.clone())),
            None => ensure!(
                head.expired == 0 && head.since_ms > as_of_ms,
                "{name} has no recovery point of that time: choose another time, or name the buckets one by one"
            ),
        }
    }
    Ok(points)
}

async fn left_out(
    vault: &Cluster<Host>,
    tenant: &str,
    arguments: &Arguments,
) -> anyhow::Result<Option<TenantTime>> {
    let Some(since) = arguments.since else { return Ok(None) };
    let authors = Authors::of_vault(vault, tenant).await?.called(&arguments.leave_out)?;
    Ok(Some(TenantTime { tenant: tenant.to_owned(), as_of_ms: since.as_millis(), authors, prepared_ms: 0 }))
}

async fn compare(exact: &Exact<Host>) -> anyhow::Result<ExactCounts> {
    let spinner = progress::spinner("comparing");
    let plan = exact
        .plan(&mut |counts| {
            spinner.set_message(format!("{}: {} versions compared", exact.into, counts.wanted))
        })
        .await;
    spinner.finish_and_clear();
    Ok(plan?)
}

fn plan_lines(Job { exact, plan, then, now, .. }: &Job, arguments: &Arguments) -> Vec<String> {
    let mut lines = vec![
        labelled(
            "from",
            &format!("point {} of {}: {}", exact.point.number, exact.from, content(&exact.point)),
        ),
        labelled("into", &format!("{}{}", exact.into, if now.is_none() { ", which is created" } else { "" })),
        labelled(
            "restore",
            &format!(
                "{} of {}, {}, with their ids",
                plan.returned.versions,
                count(plan.wanted, "version"),
                size(plan.returned.bytes)
            ),
        ),
    ];
    let mut add = |label, number: u64, noun, text: &str| {
        if number > 0 {
            lines.push(labelled(label, &format!("{} {text}", count(number, noun))));
        }
    };
    add("change", plan.changed, "version", "to the point's tags, ACL and lock; no lock gets weaker");
    add("delete", plan.deleted, "version", "that the point lacks; they get a grace period");
    add("leave", plan.later, "version", "with a later change");
    add("leave", plan.newer_keys, "key", "that the point lacks; --remove-newer deletes them");
    add(
        "warning",
        plan.blocked,
        "version",
        "cannot get the point's state, because of a lock or a later version; see --into",
    );
    lines.extend(
        exact.without.iter().map(|without| labelled("omit", &printable(&format!("this gives {without}")))),
    );
    lines.extend(locks_line(plan.locked, plan.compliance_until_ms, arguments.into.is_some()));
    let Some(now) = now else { return lines };
    if plan.needs_lock && now.lock.is_none() {
        lines.push(labelled(
            "settings",
            "the bucket gets versioning and object lock, which cannot be switched off",
        ));
    } else if plan.needs_versioning && now.versioning() == wire::Versioning::Never {
        lines
            .push(labelled("settings", "the bucket gets versioning, which can only be suspended afterwards"));
    }
    if plan.returned.versions > 0 {
        let rules = now
            .deleting_rules()
            .map(|rule| format!("this expiry rule counts from the old dates: {}", rule_text(rule)));
        lines.extend(rules.chain(exposure::warning(&now.name, now)).map(|text| labelled("warning", &text)));
    }
    if then.versioning() == wire::Versioning::Never && now.versioning() != wire::Versioning::Never {
        lines.push(labelled("settings", "the bucket keeps its versioning, which the point lacks"));
    }
    lines
}

async fn carry_out(Job { exact, plan, then, now, profile }: &Job) -> anyhow::Result<ExactCounts> {
    if now.is_none() {
        create_bucket(&exact.target, &exact.into, profile.clone(), then.clone()).await?;
    }
    exact.prepare_bucket(plan).await?;
    let mut done = ExactCounts::default();
    let work = async {
        while let Err(error) = exact.run(&mut done).await {
            super::wait_out(error).await?;
        }
        Ok(())
    };
    super::with_progress(&exact.link, plan.returned.bytes, work).await?;
    Ok(done)
}

/// Compares the bucket with its point, and reads it back. Returns the number of versions that were repaired.
async fn check(
    exact: &Exact<Host>,
    arguments: &Arguments,
    outcome: &mut Outcome,
    lines: &mut Vec<String>,
) -> anyhow::Result<u64> {
    let left = compare(exact).await?;
    outcome.missing += left.differences();
    lines.extend(
        left.examples.iter().map(|text| printable(&format!("in {}, {text}", exact.into)).into_owned()),
    );
    if left.differences() == 0 && exact.precedence == Precedence::Later && exact.prefix.is_empty() {
        exact.mark_complete().await?;
    }
    let Collection { tenant, bucket } = exact.into.clone();
    let selection = Selection {
        tenant,
        bucket,
        prefix: exact.prefix.clone().into(),
        is_key: exact.is_key,
        only_current: false,
    };
    let repair = Repair {
        vault: exact.vault.clone(),
        target: exact.target.clone(),
        from: Some(exact.from.clone()),
        link: exact.link.clone(),
    };
    let counts =
        repair_in_place(&repair, &selection, if arguments.trust_equal { Depth::Ends } else { Depth::Whole })
            .await?;
    outcome.read.add(counts.read);
    Ok(counts.repaired)
}

fn bucket_json(exact: &Exact<Host>, counts: &ExactCounts) -> BucketJson {
    BucketJson {
        bucket: exact.into.bucket.clone(),
        point: point_json(&exact.point),
        versions: counts.returned.versions,
        bytes: counts.returned.bytes,
        changed: counts.changed,
        deleted: counts.deleted,
        later: counts.later,
        newer_keys: counts.newer_keys,
        blocked: counts.blocked,
        failures: counts.failures.clone(),
    }
}

/// The reply of `vault restore --exact`: the plan or the result.
#[derive(Serialize)]
struct ExactJson {
    dry_run: bool,
    buckets: Vec<BucketJson>,
    tenant_keys: KeysJson,
    repaired: u64,
    /// Absent in a plan.
    check: Option<CheckJson>,
}

/// The effects in one bucket.
#[derive(Serialize)]
struct BucketJson {
    bucket: String,
    point: PointJson,
    versions: u64,
    bytes: u64,
    changed: u64,
    deleted: u64,
    later: u64,
    newer_keys: u64,
    blocked: u64,
    failures: Vec<String>,
}
