//! `cadole-portal`: the web pages on which tenants manage their buckets and access keys, and respond to an attack.
//!
//! The portal has no certificate of the cluster and no sealing key, and grants no rights. [`sign_in`] gets an ID token from the
//! identity provider, and exchanges it for a ticket at one of the [`gateways`]. The [`pages`] send that ticket with each call, and
//! the gateway decides. [`web`] has the rules for requests, and [`view`] the elements of the pages. The [`guide`]
//! needs no sign-in.

// The binaries access the machine directly.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

mod config;
mod failure;
mod gateways;
mod guide;
mod identity;
mod language;
mod outbound;
mod pages;
mod portal;
mod routes;
mod sign_in;
mod view;
mod visit;
mod web;

use std::convert::Infallible;
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use clap::{CommandFactory, Parser};
use daemon::logging::{init_log, print_fatal};
use daemon::renewals::Renewals;
use daemon::signals::Signals;
use hyper::service::service_fn;
use os::http::Server;
use proto::text::with_causes;
use tracing::info;

use crate::config::Config;
use crate::portal::Portal;

/// How long requests that are under way may take after the signal to stop.
const GRACE: Duration = Duration::from_secs(10);

#[derive(Debug, Parser)]
#[command(
    name = "cadole-portal",
    version,
    about = "Serves the web portal for the tenants of a Cadole cluster."
)]
struct Arguments {
    /// Configuration file of the portal.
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
    match run(Arguments::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            print_fatal(&format!("cadole-portal: {}", with_causes(error.as_ref())));
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: Arguments) -> anyhow::Result<()> {
    let Some(file) = arguments.config else {
        return Ok(clap_mangen::generate_to(Arguments::command(), arguments.manual.unwrap_or_default())?);
    };
    let portal = Config::read(&file).and_then(Portal::new).with_context(|| file.display().to_string())?;
    if arguments.check {
        // A closed standard output is not a failure.
        let _ = writeln!(io::stdout(), "{}: good for a portal at {}", file.display(), portal.config.url);
        return Ok(());
    }
    init_log(&portal.config.log)?;
    let runtime = daemon::runtime()?;
    // The server reads a renewed certificate by itself. SIGHUP would end the portal, and systemd would not restart it.
    let _survives_hangups = Renewals::new(&runtime)?;
    runtime.block_on(serve(Arc::new(portal)))
}

async fn serve(portal: Arc<Portal>) -> anyhow::Result<()> {
    let config = &portal.config;
    let files = config.https.clone().map(|https| (https.certificate, https.key));
    let server = Server::bind(&config.listen, files)
        .await
        .with_context(|| format!("cannot listen on {}", config.listen))?;
    info!(address = %server.address(), url = %config.url, "portal started");
    let service = service_fn(move |request| {
        let portal = portal.clone();
        async move { Ok::<_, Infallible>(routes::answer(&portal, request).await) }
    });
    server.serve(service, Signals::ready()?.stop(), GRACE).await;
    Ok(())
}
