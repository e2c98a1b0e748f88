//! The configuration of a command, and its connection.

use std::path::PathBuf;
use std::pin::pin;
use std::time::Duration;

use cadole::ConfigError;
use client::{Cluster, Tenant};
use monitor::health::{Problem, certificate_problem, problems};
use os::{Host, HostOptions};
use proto::text::shell_word;
use proto::{Identity, TenantName, wire};

use super::output::{self, Format};

/// After this time without an answer, the operator is told which servers are asked.
const SILENT_MAX: Duration = Duration::from_secs(2);

/// The options that all commands share, and the connection to the cluster.
pub(crate) struct Session {
    pub(crate) config: Option<PathBuf>,
    pub(crate) tenant: Option<TenantName>,
    pub(crate) timeout: Duration,
    pub(crate) format: Format,
}

impl Session {
    /// Connects to the cluster.
    ///
    /// # Errors
    ///
    /// When the configuration or certificates cannot be used.
    pub(crate) async fn connect(&self) -> anyhow::Result<Cluster<Host>> {
        self.connect_as().await.map(|(cluster, _)| cluster)
    }

    /// Connects for the calls of operators.
    pub(crate) async fn admin(&self) -> anyhow::Result<client::Admin<Host>> {
        Ok(self.connect().await?.admin())
    }

    /// Connects as the tenant of the command line, of the configuration, or of the certificate, whichever
    /// comes first.
    ///
    /// # Errors
    ///
    /// When none of them names a tenant.
    pub(crate) async fn tenant(&self) -> anyhow::Result<Tenant<Host>> {
        self.cluster_and_tenant().await.map(|(_, tenant)| tenant)
    }

    /// Like [`tenant`](Self::tenant), for a command that needs the cluster, too.
    pub(crate) async fn cluster_and_tenant(&self) -> anyhow::Result<(Cluster<Host>, Tenant<Host>)> {
        let (cluster, configured) = self.connect_as().await?;
        let tenant = self.tenant.clone().or(configured);
        let tenant = tenant.ok_or_else(|| {
            anyhow::anyhow!("no tenant is specified: add --tenant NAME, or set tenant in the configuration")
        })?;
        let tenant = cluster.tenant(tenant);
        Ok((cluster, tenant))
    }

    /// Returns the S3 settings of the configuration.
    ///
    /// # Errors
    ///
    /// When the configuration has no S3 settings.
    pub(crate) fn s3(&self) -> anyhow::Result<cadole::S3> {
        let missing = "the configuration has no [s3] with sealing_key: set it to the file that the S3 gateways use, or \
                       create one with `clusterctl s3 sealing-key create FILE`";
        self.configuration()?.s3.ok_or_else(|| anyhow::anyhow!(missing))
    }

    /// Returns the problems of the cluster, and of the certificate that this command uses.
    ///
    /// # Errors
    ///
    /// When the configuration or certificates cannot be used.
    pub(crate) fn problems(&self, status: &wire::GetStatusReply) -> anyhow::Result<Vec<Problem>> {
        let own = self.configuration()?.tls.credentials()?;
        let own = certificate_problem(own.identity(), own.not_after().as_millis(), status.cluster_time_ms);
        Ok(problems(status).into_iter().chain(own).collect())
    }

    /// Prints lines for the operator besides the result. With `--json`, it prints nothing.
    pub(crate) fn say(&self, text: &str) {
        if self.format == Format::Text {
            text.lines().for_each(output::note);
        }
    }

    /// The flags that a suggested command needs at its end, to reach the same cluster and tenant.
    pub(crate) fn flags(&self) -> String {
        let tenant = self.tenant.iter().map(|name| format!(" --tenant {name}"));
        let config =
            self.config.iter().map(|file| format!(" --config {}", shell_word(&file.to_string_lossy())));
        tenant.chain(config).collect()
    }

    /// Refuses to change a thing of another tenant than the one that `--tenant` names.
    pub(crate) fn check_owner(&self, thing: &str, owner: Option<&str>) -> anyhow::Result<()> {
        match (&self.tenant, owner) {
            (Some(tenant), Some(owner)) if owner != tenant.as_str() => {
                anyhow::bail!(
                    "{thing} belongs to tenant {owner}, not to {tenant}: correct the operand or --tenant"
                )
            }
            (Some(_), None) => {
                output::note(&format!("warning: {thing} names no tenant, so --tenant has no effect"))
            }
            _ => {}
        }
        Ok(())
    }

    /// The holder of the certificate that this command uses.
    pub(crate) fn identity(&self) -> anyhow::Result<Identity> {
        Ok(self.configuration()?.tls.credentials()?.identity().clone())
    }

    pub(crate) fn is_operator(&self) -> bool {
        matches!(self.identity(), Ok(Identity::Operator(_)))
    }

    pub(crate) fn configuration(&self) -> anyhow::Result<cadole::Config> {
        let read = self.config.as_ref().map_or_else(cadole::Config::from_env, cadole::Config::open);
        read.map_err(|error| match error {
            error @ ConfigError::Missing { .. } => anyhow::anyhow!("{error}, or add --config FILE"),
            error => error.into(),
        })
    }

    async fn connect_as(&self) -> anyhow::Result<(Cluster<Host>, Option<TenantName>)> {
        let config = self.configuration()?;
        let credentials = config.tls.credentials()?;
        let own = match credentials.identity() {
            Identity::Tenant(name) | Identity::Writer(name) => Some(name.clone()),
            _ => None,
        };
        let host = Host::start(HostOptions::new(credentials))?;
        let asked = config.metas.join(", ");
        let mut options = client::Options::new(config.metas);
        options.timeout = self.timeout;
        let mut connecting = pin!(Cluster::connect(host, options));
        let connected = match tokio::time::timeout(SILENT_MAX, connecting.as_mut()).await {
            Ok(connected) => connected,
            Err(_) => {
                output::note(&format!("clusterctl: no metadata server has answered yet; asking {asked}"));
                connecting.await
            }
        };
        let cluster = connected.map_err(|error| match error {
            error @ client::Error::Unavailable(_) => {
                let seconds = self.timeout.as_secs();
                let text = format!(
                    "none of {asked} answered within {seconds} s: are they running, and reachable? If they have lost their data, \
                     `clusterctl recover` names the ways back"
                );
                anyhow::Error::new(error).context(text)
            }
            error => error.into(),
        })?;
        if let Some(site) = config.site {
            cluster.set_site(site);
        }
        Ok((cluster, config.tenant.or(own)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_suggestion_keeps_the_tenant_and_the_cluster() {
        let session = Session {
            config: Some("a b".into()),
            tenant: "dijon".parse().ok(),
            timeout: SILENT_MAX,
            format: Format::Text,
        };
        assert_eq!(session.flags(), " --tenant dijon --config 'a b'");
    }
}
