//! `vault take-over`.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use ::vault::{SourceState, VaultState, differences, versions_behind};
use anyhow::{Context, bail, ensure};
use client::Cluster;
use client::read_back::{Outcome, Selection};
use os::Host;
use proto::wire::change_request::Change;
use proto::wire::{self, CopyHead, Point, SitePhase, TenantTime};
use proto::{TenantName, Timestamp, printable};
use serde::Serialize;

use super::status::PointJson;
use crate::shared::approval::{Request, RequestJson};
use crate::shared::arguments::parse_time;
use crate::shared::authors::Authors;
use crate::shared::outcome;
use crate::shared::output::{count, exact_time, note, size, table};
use crate::shared::question::ask;
use crate::shared::session::Session;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// After an attack: use the points that were the newest at this time, with its zone. Default: the newest points.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    as_of: Option<Timestamp>,
    /// After an attack on one tenant: use the points of this time for that tenant alone. May be repeated.
    #[arg(long, value_name = "TENANT=TIME", value_parser = parse_tenant_time, conflicts_with = "is_final")]
    tenant_as_of: Vec<(TenantName, Timestamp)>,
    /// With --tenant-as-of: leave out only the later changes of this access key, certificate or member. May be repeated.
    #[arg(long, value_name = "TENANT=AUTHOR", value_parser = parse_pair, requires = "tenant_as_of")]
    tenant_leave_out: Vec<(TenantName, String)>,
    /// After an attack: leave out the access keys of the source.
    #[arg(long)]
    without_access_keys: bool,
    /// After an attack: all tenants begin frozen, so that no expiry rule or stolen key deletes anything before a thaw.
    #[arg(long)]
    freeze: bool,
    /// For a failback: refuse unless all tenants of the source are frozen, and all digests agree.
    #[arg(long = "final", requires = "from", conflicts_with = "as_of")]
    is_final: bool,
    /// With --final: a configuration with the addresses of the source and the certificate of a reader.
    #[arg(long, value_name = "FILE", requires = "is_final")]
    from: Option<PathBuf>,
    /// Only show the plan.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask.
    #[arg(long, short)]
    yes: bool,
}

pub(super) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let cluster = session.connect().await?;
    let vault = super::read_vault(&cluster, arguments.as_of.map_or(u64::MAX, Timestamp::as_millis)).await?;
    ensure!(
        vault.row.phase() == SitePhase::Following,
        "this cluster does not follow a source now: `clusterctl vault status` shows its state"
    );
    if let Some(file) = &arguments.from {
        check_final(session, &vault, file).await?;
    }
    // The signed time names exactly the points of the plan, whatever arrives before the approval.
    let as_of_ms =
        vault.points.iter().filter(|(name, _)| !name.is_audit()).map(|(_, point)| point.completed_ms).max();
    let as_of_ms = as_of_ms.context("the vault has no recovery point of that time: `clusterctl vault points BUCKET` lists those of a bucket")?;
    ensure!(
        !arguments.freeze || vault.has_guards(),
        "--freeze needs level 4: take over, and type `clusterctl tenant freeze --all` at once"
    );
    let Arguments { without_access_keys, is_final, freeze: freezes, .. } = *arguments;
    let take_over = wire::TakeOver { as_of_ms, without_access_keys, is_final, freezes };
    let tenants = tenant_times(&cluster, &vault, arguments).await?;
    let (mut value, text) = plan(&cluster, take_over, &tenants).await?;
    if arguments.dry_run {
        session.format.print(&value, || text);
        return Ok(ExitCode::SUCCESS);
    }
    text.lines().for_each(note);
    ask(session, arguments.yes, "take over?", "add --yes")?;
    let change =
        Change::take_over(wire::TakeOver { is_final: is_final && vault.has_guards(), ..take_over }, tenants);
    let request = Request::sign(session, &cluster.admin(), change, true).await?;
    value.request = Some(request.to_json());
    let mut text = request.to_text();
    if request.outcome().is_ok() {
        let walk = super::watch(&cluster).await?.walk.unwrap_or_default();
        value.versions = Some(walk.versions_done);
        value.skipped = Some(walk.versions_skipped);
        text = format!(
            "this site serves now, with {}\nnext: stop the puller, start the gateways with the source's sealing key, change DNS, and issue new certificates to services\n\
             to check that the sealing key fits: clusterctl s3 sealing-key status",
            count(walk.versions_done, "version")
        );
        if freezes {
            text += "\nall tenants are frozen: check the expiry rules of each, and type clusterctl tenant thaw TENANT";
        }
        if without_access_keys {
            text += "\nno tenant has an access key: create new ones with clusterctl s3 key add";
        }
        if walk.versions_skipped > 0 {
            text += &format!(
                "\nleft out, because their bytes are missing or deleted versions of this cluster have their numbers: {}",
                count(walk.versions_skipped, "version")
            );
        }
    }
    session.format.print(&value, || text);
    request.outcome()?;
    // The site serves already, so the operator can go on while this reads.
    let mut outcome = Outcome { missing: value.skipped.unwrap_or(0), ..Outcome::default() };
    for tenant in cluster.admin().tenants().await? {
        outcome.read.add(
            outcome::read_back(&cluster, Selection { tenant: tenant.name, ..Default::default() }).await?,
        );
    }
    Ok(outcome::end(&outcome))
}

fn parse_pair(text: &str) -> anyhow::Result<(TenantName, String)> {
    let (tenant, value) =
        text.split_once('=').context("put the name of the tenant and = before the value")?;
    Ok((tenant.parse()?, value.to_owned()))
}

fn parse_tenant_time(text: &str) -> anyhow::Result<(TenantName, Timestamp)> {
    let (tenant, time) = parse_pair(text)?;
    Ok((tenant, parse_time(&time).map_err(|error| anyhow::anyhow!("{error}"))?))
}

async fn tenant_times(
    cluster: &Cluster<Host>,
    vault: &VaultState,
    arguments: &Arguments,
) -> anyhow::Result<Vec<TenantTime>> {
    ensure!(
        arguments.tenant_as_of.is_empty() || vault.records_decisions(),
        "--tenant-as-of needs level 5: type `clusterctl upgrade finalize`"
    );
    for (tenant, _) in &arguments.tenant_leave_out {
        ensure!(
            arguments.tenant_as_of.iter().any(|(other, _)| other == tenant),
            "--tenant-leave-out needs the time at which the attack began: add --tenant-as-of {tenant}=TIME"
        );
    }
    let mut tenants = Vec::<TenantTime>::new();
    for (tenant, time) in &arguments.tenant_as_of {
        let name = tenant.as_str();
        ensure!(tenants.iter().all(|other| other.tenant != name), "tenant {tenant} has two times: give one");
        ensure!(
            vault.heads.keys().any(|of| of.tenant == name),
            "the vault has no copy of tenant {tenant}: check the name"
        );
        let earlier = super::read_vault(cluster, time.as_millis()).await?;
        ensure!(
            earlier.points.keys().any(|of| of.tenant == name),
            "tenant {tenant} has no recovery point of that time: `clusterctl --tenant {tenant} vault points BUCKET` lists them"
        );
        let words = arguments.tenant_leave_out.iter().filter(|(other, _)| other == tenant);
        let words = Vec::from_iter(words.map(|(_, word)| word.clone()));
        let mut authors = Vec::new();
        if !words.is_empty() {
            authors = Authors::of_vault(cluster, name).await?.called(&words)?;
        }
        tenants.push(TenantTime {
            tenant: name.to_owned(),
            as_of_ms: time.as_millis(),
            authors,
            prepared_ms: 0,
        });
    }
    Ok(tenants)
}

async fn check_final(session: &Session, vault: &VaultState, file: &Path) -> anyhow::Result<()> {
    let source = SourceState::read(&super::connect_reader(session, file).await?, vault).await?;
    ensure!(
        vault.source() == Some(&source.lineage),
        "{} leads to {}, which this vault does not follow",
        file.display(),
        source.lineage
    );
    if let Some((name, _)) =
        source.collections.iter().find(|(name, state)| !name.is_audit() && !state.is_frozen)
    {
        bail!(
            "tenant {} can still change its data: type `clusterctl tenant freeze --all` at the other site",
            name.tenant
        );
    }
    let differing =
        differences(vault, &source).into_iter().filter(|name| !name.is_audit()).map(|name| name.to_string());
    let differing: Vec<_> = differing.chain(source.overflowing).take(10).collect();
    ensure!(
        differing.is_empty(),
        "the copy differs from the source in {}: wait for the puller, and repeat the command",
        differing.join(", ")
    );
    Ok(())
}

/// The plan of a requested take-over as it is now, for the operator who approves it.
pub(crate) async fn review(
    session: &Session,
    take_over: wire::TakeOver,
    tenants: &[TenantTime],
) -> anyhow::Result<String> {
    Ok(plan(&session.connect().await?, take_over, tenants).await?.1)
}

async fn plan(
    cluster: &Cluster<Host>,
    take_over: wire::TakeOver,
    tenants: &[TenantTime],
) -> anyhow::Result<(TakeOverJson, String)> {
    let vault = &VaultState::read_by_tenant(cluster, take_over.as_of_ms, tenants).await?;
    let is_final = take_over.is_final;
    let (mut values, mut rows) = (Vec::new(), Vec::new());
    for (name, head) in vault.heads.iter().filter(|(name, _)| !name.is_audit()) {
        let point = vault.points.get(name);
        let (summary, loss) = (point.map(Point::summary).unwrap_or_default(), loss(head, point, is_final));
        let is_current = point.is_some() && point == head.newest.as_ref() && (is_final || head.lag.is_none());
        if name.is_bucket() || !is_current {
            let number = point.map_or("none".to_owned(), |point| point.number.to_string());
            rows.push(vec![
                name.to_string(),
                number,
                summary.versions.to_string(),
                size(summary.bytes),
                loss.clone(),
            ]);
        }
        values.push(BucketJson {
            tenant: name.tenant.clone(),
            bucket: name.bucket.clone(),
            point: point.map(super::status::point_json),
            loss,
        });
    }
    let mut text = table(&["bucket", "point", "versions", "size", "lost"], &[1, 2, 3], rows)
        + "\nAll open uploads are lost.";
    if !is_final {
        text += " So are the buckets that the vault has never copied.\nThe vault cannot stop the source: disconnect it first.";
    }
    let warnings = super::warnings::of_take_over(cluster, vault, take_over, tenants).await?;
    text.extend(warnings.iter().map(|warning| format!("\n{}", printable(warning))));
    Ok((TakeOverJson { buckets: values, warnings, request: None, versions: None, skipped: None }, text))
}

/// The reply of `vault take-over`.
#[derive(Serialize)]
struct TakeOverJson {
    buckets: Vec<BucketJson>,
    warnings: Vec<String>,
    /// Absent in a dry run.
    #[serde(skip_serializing_if = "Option::is_none")]
    request: Option<RequestJson>,
    /// Absent until the take-over has ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    versions: Option<u64>,
    /// Absent until the take-over has ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    skipped: Option<u64>,
}

/// The point with which a bucket goes on, and the changes that it loses.
#[derive(Serialize)]
struct BucketJson {
    tenant: String,
    bucket: String,
    point: Option<PointJson>,
    loss: String,
}

fn loss(head: &CopyHead, point: Option<&Point>, is_final: bool) -> String {
    let Some(point) = point else {
        return if head.expired > 0 { "everything: its point has expired" } else { "everything" }.to_owned();
    };
    let mut parts = vec![if is_final && Some(point) == head.newest.as_ref() {
        if point.missing == 0 { "nothing" } else { "no change" }.to_owned()
    } else if point.time_ms == 0 {
        "all changes of the source: the point is this site's own state".to_owned()
    } else {
        format!("changes since {}", exact_time(point.time_ms))
    }];
    let (later, behind) = (head.open_point() - 1 - point.number, versions_behind(head));
    parts.extend(
        (point.missing > 0)
            .then(|| format!("{} that the source could not read", count(point.missing, "version"))),
    );
    parts.extend(point.is_empty().then(|| "the source had deleted the bucket".to_owned()));
    parts.extend((later > 0).then(|| format!("the history keeps {}", count(later, "later point"))));
    parts.extend(
        (behind.versions > 0 && !is_final)
            .then(|| format!("{} seen, and not copied", count(behind.versions, "change"))),
    );
    parts.join("; ")
}
