//! `clusterctl s3 records`: switches the records of reads on. Their bucket is the switch, and its expiry rule is their retention.

use anyhow::ensure;
use client::{Bucket, Cluster};
use os::Host;
use proto::limits::DAY_MS;
use proto::time::Period;
use proto::traffic::{RECORDS_BUCKET, RECORDS_TENANT};
use proto::{ErrorCode, ProfileName, wire};
use serde::Serialize;

use crate::shared::level;
use crate::shared::output::{labelled, size};
use crate::shared::question::warn;
use crate::shared::session::Session;

/// The id of the expiry rule.
const RULE: &str = "retention";
/// The command that the texts advise.
pub(super) const SWITCH_ON: &str = "clusterctl s3 records --keep 180d";

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Record the reads, and keep the records for this time, such as 180d.
    #[arg(long, value_name = "PERIOD")]
    keep: Option<Period>,
    /// The profile of their bucket, if the cluster has several.
    #[arg(long, requires = "keep")]
    profile: Option<ProfileName>,
    /// Shorten the time without a question.
    #[arg(long, requires = "keep")]
    yes: bool,
}

/// The reply of `s3 records`. `keep_ms` is absent if they are off, or never expire.
#[derive(Serialize)]
struct RecordsJson {
    on: bool,
    keep_ms: Option<u64>,
    bytes: u64,
    frozen: bool,
}

fn bucket(cluster: &Cluster<Host>) -> anyhow::Result<Bucket<Host>> {
    Ok(cluster.tenant(::s3::records::tenant()).bucket(RECORDS_BUCKET.parse()?))
}

/// The bucket of the records. `None` if they are off.
async fn settings(cluster: &Cluster<Host>) -> anyhow::Result<Option<wire::Bucket>> {
    match bucket(cluster)?.settings().await {
        Err(error) if matches!(error.code(), Some(ErrorCode::NoSuchTenant | ErrorCode::NoSuchBucket)) => {
            Ok(None)
        }
        settings => Ok(Some(settings?)),
    }
}

/// Whether the records are off although the cluster's level allows them.
pub(super) async fn could_be_on(cluster: &Cluster<Host>) -> anyhow::Result<bool> {
    Ok(settings(cluster).await?.is_none() && level::is_reached(cluster).await?)
}

fn keep_ms(bucket: &wire::Bucket) -> Option<u64> {
    bucket.expiry.iter().filter(|rule| !rule.is_off && rule.after_ms != 0).map(|rule| rule.after_ms).min()
}

pub(super) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<()> {
    let cluster = session.connect().await?;
    if let Some(Period(keep_ms)) = arguments.keep {
        switch_on(session, &cluster, arguments, keep_ms).await?;
    }
    let Some(bucket) = settings(&cluster).await? else {
        session.format.print(&RecordsJson { on: false, keep_ms: None, bytes: 0, frozen: false }, || {
            format!("reads are not recorded, so nobody can tell what a stolen key has taken\nto record them: {SWITCH_ON}")
        });
        return Ok(());
    };
    let ledger = cluster.admin().ledger(&::s3::records::tenant()).await?.ledger.unwrap_or_default();
    let json = RecordsJson {
        on: true,
        keep_ms: keep_ms(&bucket),
        bytes: bucket.bytes,
        frozen: ledger.frozen.is_some(),
    };
    session.format.print(&json, || {
        let kept = json.keep_ms.map_or_else(|| "for ever".to_owned(), |ms| format!("for {}", Period(ms).in_words()));
        let mut lines = vec![
            labelled("records", "on: each gateway of 0.5.0 or later stores its reads once a minute"),
            labelled("kept", &format!("{kept}, in {RECORDS_TENANT}/{RECORDS_BUCKET}, which has {}", size(json.bytes))),
        ];
        if json.frozen {
            let text = format!("their tenant is frozen, so gateways cannot store them: clusterctl tenant thaw {RECORDS_TENANT}");
            lines.push(labelled("warning", &text));
        }
        lines.push("to read them: clusterctl tenant taken TENANT --by KEY --since TIME".to_owned());
        lines.join("\n")
    });
    Ok(())
}

/// Each step may be repeated, so the same command completes one that was interrupted.
async fn switch_on(
    session: &Session,
    cluster: &Cluster<Host>,
    arguments: &Arguments,
    wanted_ms: u64,
) -> anyhow::Result<()> {
    ensure!(wanted_ms >= DAY_MS, "--keep has to be at least 1d");
    let admin = cluster.admin();
    level::require(cluster, "--keep").await?;
    let present = settings(cluster).await?;
    if let Some(present) = present.as_ref().filter(|bucket| bucket.objects > 0)
        && keep_ms(present).is_none_or(|present_ms| wanted_ms < present_ms)
    {
        warn(
            session,
            arguments.yes,
            &format!("the records that are older than {} will be deleted", Period(wanted_ms).in_words()),
        )?;
    }

    let name = ::s3::records::tenant();
    let bucket_name = RECORDS_BUCKET.parse()?;
    admin.create_tenant(&name).await?;
    match &arguments.profile {
        Some(profile) => cluster.tenant(name).create_bucket(&bucket_name, profile).await?,
        None => {
            cluster.tenant(name).ensure_bucket(&bucket_name).await.map_err(|error| match error.code() {
                Some(ErrorCode::NoSuchProfile) => {
                    anyhow::Error::new(error).context("the bucket of the records needs --profile")
                }
                _ => error.into(),
            })?
        }
    };
    let rule = wire::ExpiryRule { id: RULE.to_owned(), after_ms: wanted_ms, ..Default::default() };
    // The expiry then raises no alarm, and the deletion of younger records does.
    let routine = Some(wire::Routine { pruned_after_ms: wanted_ms, ..Default::default() });
    let expiry = Some(wire::ExpiryRules { rules: vec![rule] });
    Ok(bucket(cluster)?.set(wire::SetBucket { expiry, routine, ..Default::default() }).await?)
}
