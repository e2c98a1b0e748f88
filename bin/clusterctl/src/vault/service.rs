//! `vault pull` as a service. Like each daemon, it has a log, metrics, and certificates that it renews and reloads.

use std::sync::Arc;
use std::time::Duration;

use ::vault::{Link, Puller};
use client::Cluster;
use daemon::config::{Log, LogFormat, Monitor};
use daemon::monitoring::{Monitoring, Observed};
use daemon::renewals::Renewals;
use daemon::signals::Signals;
use monitor::metrics::Metrics;
use os::Host;
use proto::InvalidInput;

/// The flags of the service.
#[derive(Debug, clap::Args)]
#[group(id = "service", conflicts_with = "once", multiple = true)]
pub(super) struct Service {
    /// The seconds between two looks for changes.
    #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=3600))]
    every: u64,
    /// Serve metrics at this address.
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_address)]
    metrics: Option<String>,
    /// Write each line of the log as a JSON object.
    #[arg(long)]
    json_log: bool,
    /// The vault's `cadoled ca serve`, which renews the certificate of the importer.
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_address)]
    authority: Option<String>,
    /// The source's `cadoled ca serve`, which renews the certificate of the reader.
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_address)]
    source_authority: Option<String>,
}

fn parse_address(text: &str) -> Result<String, InvalidInput> {
    proto::check_address(text).map(|()| text.to_owned())
}

struct ObservedLink(Arc<Link>);

impl Observed for ObservedLink {
    async fn add_metrics(&self, metrics: &mut Metrics) {
        metrics.add_puller(self.0.bytes());
    }
}

impl Service {
    pub(super) fn log(&self, level: String) -> Log {
        Log { level, format: if self.json_log { LogFormat::Json } else { LogFormat::Text } }
    }

    /// Pulls until a signal ends the service. The puller keeps its progress in the vault, so it stops at once.
    pub(super) async fn run(
        &self,
        vault: impl Future<Output = anyhow::Result<Cluster<Host>>>,
        reader: Host,
        source: client::Options,
        link: Arc<Link>,
    ) -> anyhow::Result<()> {
        let mut importer_renewals = Renewals::listen()?;
        let mut reader_renewals = Renewals::listen()?;
        let vault = vault.await?;
        let importer = vault.env();
        let monitor = Monitor { metrics: self.metrics.clone(), ..Monitor::default() };
        Monitoring::bind(&monitor, importer).await?.serve(
            importer,
            vault.local(),
            ObservedLink(link.clone()),
        );
        let puller = Puller::new(vault.clone(), reader.clone(), source, link);
        let mut signals = Signals::ready()?;
        tokio::select! {
            biased;
            () = signals.stop() => Ok(()),
            never = importer_renewals.run(importer, self.authority.as_deref(), || {}) => match never {},
            never = reader_renewals.run(&reader, self.source_authority.as_deref(), || {}) => match never {},
            never = puller.run(Duration::from_secs(self.every)) => match never {},
        }
    }
}
