//! `vault follow` and `vault accept`: the settings of a vault.

use std::collections::BTreeMap;

use std::path::PathBuf;

use ::vault::{SourceState, VaultState};
use anyhow::{Context, bail, ensure};
use client::Cluster;
use os::Host;
use proto::limits::DAY_MS;
use proto::time::Period;
use proto::wire::change_request::Change;
use proto::wire::{AcceptChanges, Follow, Lineage, Quantity, SitePhase};
use proto::{ByteSize, ProfileName, TenantName};

use crate::shared::approval;
use crate::shared::arguments::TypedPeriod;
use crate::shared::output::{count, note, size};
use crate::shared::question::{ask, confirm_period};
use crate::shared::session::Session;

const KEEP: Period = Period(30 * DAY_MS);

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// A configuration with the addresses of the source and the certificate of a reader. Default: the source so far.
    source: Option<PathBuf>,
    /// Keep each recovery point for this time after the next one is complete. Default: 30d.
    #[arg(long, value_name = "PERIOD")]
    keep: Option<TypedPeriod>,
    /// The erasure-code profile of all copies. Default: the only one.
    #[arg(long)]
    profile: Option<ProfileName>,
    /// The most bytes that the vault takes in a day. Default: 0, which means no limit.
    #[arg(long, value_name = "SIZE")]
    daily_budget: Option<ByteSize>,
    /// The most versions that the vault takes in a day. Default: 0, which means no limit.
    #[arg(long, value_name = "NUMBER")]
    daily_versions: Option<u64>,
    /// The most bytes of one tenant in a day. Default: half of --daily-budget.
    #[arg(long, value_name = "SIZE")]
    tenant_budget: Option<ByteSize>,
    /// The most versions of one tenant in a day. Default: half of --daily-versions.
    #[arg(long, value_name = "NUMBER")]
    tenant_versions: Option<u64>,
    /// Do not ask.
    #[arg(long, short)]
    yes: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Accept {
    /// The tenant whose changes were intended, or are dealt with.
    #[arg(value_name = "TENANT", required_unless_present = "source")]
    name: Option<TenantName>,
    /// Raise the tenant's next alarm when it loses this many percent in a week; 0 for never. Default: unchanged, at first 10.
    #[arg(long, value_name = "PERCENT", conflicts_with = "source")]
    alarm_percent: Option<u32>,
    /// Take over the ages of the routines that the tenant's buckets have now, so that their pruning raises no further alarm.
    #[arg(long, conflicts_with = "source")]
    routines: bool,
    /// After a take-over: destroy all recovery points of the tenant now, to make room. Its present objects stay.
    #[arg(long, conflicts_with = "source")]
    drop_history: bool,
    /// Follow the restored or new cluster that answers at the source's addresses.
    #[arg(long, conflicts_with = "name")]
    source: bool,
    /// Do not ask.
    #[arg(long, short)]
    yes: bool,
}

pub(super) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<()> {
    let cluster = session.connect().await?;
    let (vault, tenants) = (VaultState::read(&cluster, 0).await?, cluster.admin().tenants().await?);
    let source = Some(source(session, arguments, &cluster, &vault).await?);
    let (before, kept) = (
        vault.row.follow.clone().unwrap_or_default(),
        vault.row.follow.as_ref().map(|it| Period(it.keep_ms)),
    );
    let profile = match &arguments.profile {
        Some(name) => name.to_string(),
        None if kept.is_some() => before.profile,
        None => only_profile(&cluster).await?,
    };
    let keep = arguments
        .keep
        .map(|keep| confirm_period(session, arguments.yes, "the retention of points", kept, keep))
        .transpose()?;
    let changed = |old: Option<Quantity>, bytes: Option<u64>, versions: Option<u64>| {
        let old = old.unwrap_or_default();
        Some(Quantity { bytes: bytes.unwrap_or(old.bytes), versions: versions.unwrap_or(old.versions) })
    };
    let (bytes, versions, half) =
        (arguments.daily_budget.map(|it| it.0), arguments.daily_versions, |all: u64| all.div_ceil(2));
    let of_tenant = (
        arguments.tenant_budget.map(|it| it.0).or(bytes.map(half)),
        arguments.tenant_versions.or(versions.map(half)),
    );
    let follow = Follow {
        source,
        profile,
        keep_ms: keep.or(kept).unwrap_or(KEEP).0,
        budget: changed(before.budget, bytes, versions),
        tenant_budget: changed(before.tenant_budget, of_tenant.0, of_tenant.1),
        if_empty: tenants.is_empty() && vault.heads.is_empty(),
    };
    if !tenants.is_empty() {
        note(&format!(
            "this cluster will stop serving {} with {}. Their buckets become recovery points, and their open uploads are aborted. \
             The versions that the source lacks expire after {}.",
            count(tenants.len() as u64, "tenant"),
            size(tenants.iter().map(|tenant| tenant.bytes + tenant.older_bytes).sum()),
            Period(follow.keep_ms).in_words()
        ));
        ask(session, arguments.yes, "continue?", "add --yes")?;
    }
    approval::request(session, Change::Follow(follow), arguments.yes || !tenants.is_empty()).await?;
    super::watch(&cluster).await?;
    if vault.row.phase() == SitePhase::Serving {
        note("the cluster is a vault; start its puller: systemctl enable --now cadole-vault");
        if !cluster
            .admin()
            .status()
            .await?
            .protection
            .and_then(|it| it.safeguards)
            .is_some_and(|it| it.needs_two_persons)
        {
            note(
                "one operator alone can shorten its retention or take over, until you type: clusterctl protect two-persons",
            );
        }
    }
    Ok(())
}

async fn source(
    session: &Session,
    arguments: &Arguments,
    cluster: &Cluster<Host>,
    vault: &VaultState,
) -> anyhow::Result<Lineage> {
    let followed = vault.source().filter(|_| vault.row.phase() == SitePhase::Following);
    let Some(file) = &arguments.source else {
        return vault
            .source()
            .cloned()
            .context("this cluster follows no source yet: give the source's configuration file");
    };
    let remote = super::connect_reader(session, file).await?;
    ensure!(
        remote.id() != cluster.id(),
        "{} leads to this cluster itself: give the configuration of the other site",
        file.display()
    );
    let source = SourceState::read(&remote, vault).await?;
    if let Some(followed) = followed.filter(|followed| **followed != source.lineage) {
        bail!(
            "{} leads to {}, but this vault follows {followed}: correct the file, or give it to the puller and type \
             `clusterctl vault accept --source`",
            file.display(),
            source.lineage
        );
    }
    let buckets: Vec<_> = source
        .collections
        .iter()
        .filter(|(name, _)| name.is_bucket())
        .flat_map(|(_, it)| &it.summary)
        .collect();
    let bytes = buckets.iter().fold(0_u64, |sum, bucket| sum.saturating_add(bucket.bytes));
    note(&format!("the source has {} in {}", size(bytes), count(buckets.len() as u64, "bucket")));
    Ok(source.lineage)
}

/// The profile of a cluster that has exactly one.
pub(crate) async fn only_profile(cluster: &Cluster<Host>) -> anyhow::Result<String> {
    let profiles = cluster.admin().map().await?.profiles.into_iter();
    let names: Vec<_> =
        profiles.map(|profile| profile.name).filter(|name| !name.ends_with(".small")).collect();
    match &names[..] {
        [only] => Ok(only.clone()),
        [] => bail!("this cluster has no profile yet: create one first, as for a bucket"),
        _ => bail!("this cluster has several profiles: add --profile with one of {}", names.join(", ")),
    }
}

pub(super) async fn accept(session: &Session, accept: &Accept) -> anyhow::Result<()> {
    let cluster = session.connect().await?;
    let VaultState { row: vault, heads, .. } = super::read_vault(&cluster, 0).await?;
    let follow = vault.follow.unwrap_or_default();
    let keep = Period(follow.keep_ms).in_words();
    let change = if let Some(tenant) = &accept.name {
        ensure!(
            heads.keys().any(|name| name.tenant == tenant.as_str()),
            "the vault has no copy of tenant {tenant}"
        );
        note(&if accept.drop_history {
            format!(
                "all points of {tenant} will be destroyed at once, except for versions under a COMPLIANCE retention"
            )
        } else {
            format!(
                "the points of {tenant} that were replaced more than {keep} ago will be destroyed at once"
            )
        });
        // A hostile source could declare any routine. So the vault believes only those that its operators have seen here.
        let mut pruned_after_ms = BTreeMap::new();
        for (name, head) in
            heads.iter().filter(|(name, _)| name.tenant == tenant.as_str() && name.is_bucket())
        {
            let Some(point) = head.recovery_point().filter(|_| accept.routines) else { continue };
            let routine =
                ::vault::bucket_settings(&cluster, name, point.number).await?.routine.unwrap_or_default();
            if routine.pruned_after_ms != 0 {
                let age = Period(routine.pruned_after_ms).in_words();
                note(&format!("in {name}, the loss of versions older than {age} will raise no alarm"));
                pruned_after_ms.insert(name.bucket.clone(), routine.pruned_after_ms);
            }
        }
        ensure!(
            !accept.routines || !pruned_after_ms.is_empty(),
            "no bucket of {tenant} has a routine with an age in its newest point: declare one at the source with `clusterctl bucket routine`"
        );
        Change::AcceptChanges(AcceptChanges {
            pruned_after_ms,
            tenant: tenant.to_string(),
            alarm_percent: accept.alarm_percent,
            drops_history: accept.drop_history,
        })
    } else {
        let other = vault.pull.and_then(|pull| pull.other_source);
        let source = Some(other.context(
            "the puller has not met another source: `clusterctl vault status` shows its last report",
        )?);
        note(&format!(
            "the vault may have the only copy of puts that the source has lost, and will keep them for only {keep}. To restore them \
             first, type at the source: clusterctl --tenant NAME vault restore BUCKET --from vault.toml --keep-newer"
        ));
        Change::Follow(Follow { source, if_empty: false, ..follow })
    };
    ask(session, accept.yes, "continue?", "add --yes")?;
    approval::request(session, change, true).await.map(drop)
}
