//! `cadole-s3`: S3 over HTTP in front of a Cadole cluster.
//!
//! Any number of gateways may run, on machines of their own or beside services: they are stateless. [`front`] authenticates a request
//! and enforces the limits, [`api`] translates it with the library `s3s`, and the crate `s3` carries it out. [`portal`] answers
//! the calls of `cadole-portal`.

// The binaries access the machine directly.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]
// The compiler follows the nested futures of a request to prove that they are `Send`.
#![recursion_limit = "256"]

mod api;
mod body_end;
mod checksums;
mod config;
mod front;
mod portal;
mod record;
mod sealing;
mod text;
mod xml;

use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use clap::{CommandFactory, Parser};
use client::Cluster;
use daemon::logging::{init_log, print_fatal};
use daemon::monitoring::Monitoring;
use daemon::renewals::Renewals;
use daemon::runtime;
use daemon::signals::Signals;
use env::rpc::Local;
use futures_util::FutureExt;
use futures_util::future::OptionFuture;
use os::http::Server;
use os::{Host, HostOptions};
use proto::Identity;
use proto::text::with_causes;
use s3::Gateway;
use tracing::info;

use crate::config::Config;
use crate::front::Front;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// How long requests that are under way may take after the signal to stop.
const GRACE: Duration = Duration::from_secs(30);

#[derive(Debug, Parser)]
#[command(name = "cadole-s3", version, about = "Serves the objects of a Cadole cluster over S3.")]
struct Arguments {
    /// Configuration file of the gateway.
    #[arg(long, required_unless_present = "manual")]
    config: Option<PathBuf>,
    /// Check the configuration without starting anything.
    #[arg(long)]
    check: bool,
    /// Write the man page into this directory.
    #[arg(long, hide = true, exclusive = true)]
    manual: Option<PathBuf>,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    match run(&arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            print_fatal(&format!("cadole-s3: {}", with_causes(error.as_ref())));
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let Some(file) = &arguments.config else {
        return Ok(clap_mangen::generate_to(
            Arguments::command(),
            arguments.manual.clone().unwrap_or_default(),
        )?);
    };
    let runtime = runtime()?;
    let mut renewals = Renewals::new(&runtime)?;
    let config = Config::read(file)?;
    let credentials = config.tls.credentials()?;
    let Identity::Gateway(name) = credentials.identity().clone() else {
        bail!(
            "{}: the certificate belongs to {}, not to a gateway: issue one with `cadoled ca issue --role gateway --id NAME`",
            file.display(),
            credentials.identity()
        );
    };
    let ring = sealing::read(&config.sealing_key).context("sealing_key")?;
    if arguments.check {
        config
            .check_on_machine()
            .and_then(|()| portal::check_on_machine(&config))
            .with_context(|| file.display().to_string())?;
        // A closed standard output is not a failure.
        let _ = writeln!(io::stdout(), "{}: good for an S3 gateway, gateway/{name}", file.display());
        return Ok(());
    }
    init_log(&config.log)?;
    runtime.block_on(async {
        let files = config.https.clone().map(|https| (https.certificate, https.key));
        let server = Server::bind(&config.listen, files)
            .await
            .with_context(|| format!("cannot listen on {}", config.listen))?;
        let host = Host::start(HostOptions::new(credentials))?;
        let monitoring = Monitoring::bind(&config.monitor, &host).await?;
        let cluster = Cluster::connect(host.clone(), client::Options::new(config.metas.clone())).await?;
        if let Some(site) = config.site.clone() {
            cluster.set_site(site);
        }
        let local = cluster.local().clone();
        monitoring.serve(&host, &local, ());
        let settings = config.settings()?;
        env::buf::allow_growth(usize::try_from(settings.limits.memory_bytes / 8).unwrap_or(usize::MAX));
        let server = server.with_limits(connection_limits(&settings.limits, local.clone()));
        let gateway = Gateway::new(host.clone(), cluster, ring, settings);
        gateway.begin_records().await;
        let service = Front::new(gateway.clone(), &config, local);
        let endpoint = portal::Endpoint::bind(&config, &gateway).await?;
        info!(%name, address = %server.address(), https = config.https.is_some(), "S3 gateway started");
        let mut signals = Signals::ready()?;
        let stop = async {
            tokio::select! {
                biased;
                () = signals.stop() => {}
                never = renewals.run(&host, config.authority.as_deref(), || {}) => match never {},
            }
        };
        let stop = stop.shared();
        let calls = OptionFuture::from(endpoint.map(|endpoint| endpoint.serve(stop.clone())));
        tokio::select! {
            biased;
            _ = async { tokio::join!(calls, server.serve(service, stop, GRACE)) } => {}
            never = sealing::follow(&config.sealing_key, &gateway) => match never {},
            never = gateway.report_key_uses() => match never {},
        }
        tokio::join!(gateway.abort_broken_puts(), gateway.report_last_key_uses());
        host.stop().await;
        Ok(())
    })
}

/// The limits of the HTTP server that fit the gateway's memory.
fn connection_limits(limits: &s3::Limits, local: Local) -> os::http::Limits {
    let window_bytes = (limits.memory_bytes / 2048).clamp(64 << 10, 1 << 20);
    os::http::Limits {
        connections_max: usize::try_from(limits.connections_max()).unwrap_or(usize::MAX),
        window_bytes: u32::try_from(window_bytes).unwrap_or(u32::MAX),
        count: Arc::new(move |limit| local.requests().record_limit(limit)),
    }
}
