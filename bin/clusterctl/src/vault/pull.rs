//! `vault pull`: the puller, as a service or for one round.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

use ::vault::Puller;
use anyhow::ensure;
use daemon::config::Log;
use proto::Identity;
use serde::Serialize;

use super::Bandwidth;
use super::service::Service;
use crate::shared::output::{count, duration, size};
use crate::shared::progress;
use crate::shared::session::Session;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// A configuration with the addresses of the source and the certificate of a reader.
    #[arg(long, value_name = "FILE")]
    from: PathBuf,
    /// Give each bucket a new recovery point, and end. Exit status 1 if that fails for a bucket, or leaves a new gap.
    #[arg(long)]
    once: bool,
    #[command(flatten)]
    service: Service,
    #[command(flatten)]
    bandwidth: Bandwidth,
}

impl super::Command {
    /// The log of a command that runs as a service. `level` is its filter.
    pub(crate) fn service_log(&self, level: String) -> Option<Log> {
        match self {
            Self::Pull(arguments) if !arguments.once => Some(arguments.service.log(level)),
            _ => None,
        }
    }
}

pub(super) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let identity = session.identity()?;
    ensure!(
        matches!(identity, Identity::Importer(_)),
        "the configuration has the certificate of {identity}, but the puller needs an importer of the vault: issue one with \
         `cadoled ca issue --role importer --id vault-1`"
    );
    let (host, source) = super::reader(session, &arguments.from)?;
    let link = arguments.bandwidth.link();
    if !arguments.once {
        return arguments
            .service
            .run(session.connect(), host, source, link)
            .await
            .map(|()| ExitCode::SUCCESS);
    }
    let mut puller = Puller::new(session.connect().await?, host, source, link.clone());
    let (began, bar, mut buckets) = (Instant::now(), progress::bar("copying", 0), 0);
    let mut missing_before = None;
    let mut missing = BTreeMap::new();
    let failed = puller
        .round(&mut |backlog| {
            buckets = backlog.buckets as u64;
            missing_before.get_or_insert_with(|| backlog.missing.clone());
            missing.clone_from(&backlog.missing);
            bar.set_length(bar.length().unwrap_or(0).max(backlog.bytes()).max(link.bytes()));
            bar.set_position(link.bytes());
        })
        .await?;
    bar.finish_and_clear();
    let list: Vec<_> = failed
        .iter()
        .map(|(name, reason)| FailureJson {
            tenant: name.tenant.clone(),
            bucket: name.bucket.clone(),
            reason: reason.clone(),
        })
        .collect();
    session.format.print(
        &RoundJson {
            buckets,
            bytes_copied: link.bytes(),
            failed: list,
            missing: missing.values().sum::<u64>(),
        },
        || {
            let done = buckets.saturating_sub(failed.keys().filter(|name| name.is_bucket()).count() as u64);
            let (bytes, time) = (size(link.bytes()), duration(began.elapsed().as_secs()));
            let result = format!(
                "new recovery points for {done} of {}; {bytes} copied in {time}",
                count(buckets, "bucket")
            );
            let result = missing.iter().fold(result, |text, (name, versions)| {
                format!(
                    "{text}\nthe point of {name} lacks {} that the source cannot read",
                    count(*versions, "version")
                )
            });
            failed
                .iter()
                .fold(result, |text, (name, reason)| format!("{text}\nno new point for {name}: {reason}"))
        },
    );
    let missing_before = missing_before.unwrap_or_default();
    let has_new_gap = missing.iter().any(|(name, versions)| Some(versions) > missing_before.get(name));
    Ok(if failed.is_empty() && !has_new_gap { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// The reply of `vault pull --once`.
#[derive(Serialize)]
struct RoundJson {
    buckets: u64,
    bytes_copied: u64,
    failed: Vec<FailureJson>,
    missing: u64,
}

/// A bucket that has got no new point.
#[derive(Serialize)]
struct FailureJson {
    tenant: String,
    bucket: String,
    reason: String,
}
