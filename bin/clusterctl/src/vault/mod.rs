//! `clusterctl vault`: the copy at a second site.

mod check;
mod exact;
mod follow;
mod keys;
mod pull;
mod restore;
mod service;
mod status;
mod take_over;
mod warnings;

use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use ::vault::{Limit, Link, VaultState};
use anyhow::{Context, ensure};
use client::{CallError, Cluster};
use env::NetError;
use os::{Host, HostOptions};
use proto::text::with_causes;
use proto::wire::change_request::Change;
use proto::wire::{SitePhase, VaultRow};
use proto::{BucketName, Identity, OperatorName, printable};

pub(crate) use self::follow::only_profile;
pub(crate) use self::take_over::review as review_take_over;
use crate::shared::output::{count, exact_time, note};
use crate::shared::session::Session;
use crate::shared::{approval, progress};

/// The pause before work continues after a site has not answered.
pub(crate) const RETRY: Duration = Duration::from_secs(10);
/// The time between two looks at work that goes on.
const WATCH: Duration = Duration::from_millis(250);
/// The operator's clock may be ahead of the vault's by this much.
const CLOCKS_APART_MS: u64 = 60_000;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Make this cluster the vault of another one, or change the settings of a vault.
    Follow(follow::Arguments),
    /// Copy from the source, with the certificate of an importer. The service cadole-vault runs this command.
    Pull(pull::Arguments),
    /// Show the recovery points, at either site. Exit status 4 if a bucket is behind or has no point, or, at the vault, for an alarm.
    Status {
        /// List all buckets, also the deleted ones.
        #[arg(long)]
        all: bool,
    },
    /// List the recovery points of a bucket, the newest first.
    Points {
        /// The bucket.
        bucket: BucketName,
    },
    /// Compute the digests of the recovery points again, and read a sample of their bytes. Needs no source.
    Verify(check::Arguments),
    /// Like verify, and also open all keys and decrypt the sample. Needs no source.
    Drill(check::Drill),
    /// At the source: bring the objects of a bucket back from the vault, as new versions. Shows the plan, and asks.
    Restore(restore::Arguments),
    /// End the alarms of a tenant, so that its old points expire again; or follow a source that was restored or replaced.
    Accept(follow::Accept),
    /// Serve the tenants from this site. Shows the loss of each bucket, and asks.
    TakeOver(take_over::Arguments),
    /// Print the copied audit log of the source, like `audit export`.
    Audit,
    /// At the source: stop watching a vault that no longer follows.
    Forget {
        /// The name in the vault's reader certificate.
        name: OperatorName,
    },
}

/// The flag that limits long work.
#[derive(Debug, clap::Args)]
pub(crate) struct Bandwidth {
    /// Limit the bandwidth: 50MB/s, or 06:00-18:00=10MB/s for these hours in UTC. May be given several times.
    #[arg(long, value_name = "[FROM-TO=]RATE")]
    limit: Vec<Limit>,
}

impl Bandwidth {
    pub(crate) fn link(&self) -> Arc<Link> {
        Link::new(self.limit.clone())
    }
}

pub(crate) async fn run(session: &Session, command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::Status { all } => return status::run(session, all).await,
        Command::Pull(arguments) => return pull::run(session, &arguments).await,
        Command::Verify(arguments) => return check::run(session, &arguments, None).await,
        Command::Drill(drill) => return check::run(session, &drill.check, Some(&drill.sealing_key)).await,
        Command::Restore(arguments) if arguments.exact => return exact::run(session, &arguments).await,
        Command::Restore(arguments) => return restore::run(session, &arguments).await,
        Command::Follow(arguments) => follow::run(session, &arguments).await?,
        Command::Accept(arguments) => follow::accept(session, &arguments).await?,
        Command::TakeOver(arguments) => return take_over::run(session, &arguments).await,
        Command::Points { bucket } => status::points(session, &bucket).await?,
        Command::Audit => status::audit(session).await?,
        Command::Forget { name } => {
            drop(approval::request(session, Change::ForgetVault(name.to_string()), false).await?)
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Starts a host with the certificate of the other site. No other role than a reader may leave its site.
fn reader(session: &Session, file: &Path) -> anyhow::Result<(Host, client::Options)> {
    let config = cadole::Config::open(file)?;
    let credentials = config.tls.credentials()?;
    ensure!(
        matches!(credentials.identity(), Identity::Reader(_)),
        "{} has the certificate of {}, but this command needs a reader of the other site: issue one there with \
         `cadoled ca issue --role reader --id vault-1`",
        file.display(),
        credentials.identity()
    );
    Ok((
        Host::start(HostOptions::new(credentials))?,
        client::Options { timeout: session.timeout, ..client::Options::new(config.metas) },
    ))
}

pub(crate) async fn connect_reader(session: &Session, file: &Path) -> anyhow::Result<Cluster<Host>> {
    let (host, options) = reader(session, file)?;
    let asked = options.metas.join(", ");
    let spinner = progress::spinner(&format!("asking {asked}"));
    let connected = Cluster::connect(host, options).await;
    spinner.finish_and_clear();
    connected.map_err(|error| {
        let advice = match &error {
            client::Error::Unavailable(CallError::Net { error: NetError::Untrusted { .. }, .. }) => {
                "These must be metadata servers of version 0.3.0 or later, under the authority of the file's certificates"
            }
            client::Error::Unavailable(_) => "Check the addresses and the firewall",
            _ => "It refuses",
        };
        anyhow::Error::new(error).context(format!("nothing was changed, since the site of {} cannot be read at {asked}. {advice}", file.display()))
    })
}

/// Reads a cluster that is or was a vault.
async fn read_vault(cluster: &Cluster<Host>, as_of_ms: u64) -> anyhow::Result<VaultState> {
    let state = VaultState::read(cluster, as_of_ms).await?;
    ensure!(state.row.follow.is_some(), "the cluster is no vault: use the configuration of the second site");
    ensure!(
        as_of_ms == u64::MAX || as_of_ms <= state.time_ms.saturating_add(CLOCKS_APART_MS),
        "{} is in the future: the vault's time is {}",
        exact_time(as_of_ms),
        exact_time(state.time_ms)
    );
    Ok(state)
}

/// A warning if a point of this time may have the work of an intruder.
///
/// `flag` is the beginning of the option that chooses a time for the tenant.
fn alarm_warning(vault: &VaultState, tenant: &str, completed_ms: u64, flag: &str) -> Option<String> {
    let began_ms = *vault.alarms_ms.get(tenant)?;
    let losses = vault
        .mass_changes
        .iter()
        .find(|copy| copy.tenant == tenant)
        .map_or(0, |copy| copy.losses_until(completed_ms));
    let lost = count(losses, "version");
    if completed_ms < began_ms {
        let text = format!(
            "warning: tenant {tenant} had lost up to {lost} in the days before its alarm, and this state lacks them, too"
        );
        return (losses > 0).then_some(text);
    }
    let left = if losses > 0 {
        format!(", which leaves the suspicious loss of up to {lost} in place")
    } else {
        String::new()
    };
    Some(format!(
        "warning: tenant {tenant} has had an alarm since {}, and this is a later state{left}: choose an earlier one with {flag}{}",
        exact_time(began_ms),
        exact_time(began_ms.saturating_sub(1))
    ))
}

/// Shows the progress of a conversion or a take-over, until it has ended.
async fn watch(cluster: &Cluster<Host>) -> anyhow::Result<VaultRow> {
    let bar = progress::counter("versions", 0);
    loop {
        let read = VaultState::read(cluster, 0).await;
        let row =
            read.context("the cluster goes on by itself: `clusterctl vault status` shows the progress")?.row;
        if matches!(row.phase(), SitePhase::Serving | SitePhase::Following) {
            bar.finish_and_clear();
            return Ok(row);
        }
        let walk = row.walk.unwrap_or_default();
        bar.set_length(walk.versions_total);
        bar.set_position(walk.versions_done);
        tokio::time::sleep(WATCH).await;
    }
}

/// Shows the bytes that pass a link during a restore.
async fn with_progress(
    link: &Link,
    bytes: u64,
    work: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<()> {
    let bar = progress::bar("restoring", bytes);
    let earlier_bytes = link.bytes();
    let mut work = Box::pin(work);
    let done = loop {
        match tokio::time::timeout(WATCH, &mut work).await {
            Ok(done) => break done,
            Err(_) => bar.set_position(link.bytes() - earlier_bytes),
        }
    };
    bar.finish_and_clear();
    done
}

/// Waits before another attempt, unless the error needs an operator.
async fn wait_out(error: ::vault::Error) -> anyhow::Result<()> {
    if !error.is_transient() {
        return Err(error.into());
    }
    note(&format!("{}; continuing in {} s", printable(&with_causes(&error)), RETRY.as_secs()));
    tokio::time::sleep(RETRY).await;
    Ok(())
}
