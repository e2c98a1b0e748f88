//! The section `[portal]` of a gateway's configuration.

use std::net::IpAddr;
use std::path::PathBuf;

use anyhow::{Context, bail, ensure};
use proto::check_address;
use proto::portal::FIELD_BYTES_MAX;
use reqwest::Url;
use serde::Deserialize;

use super::Config;

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PortalConfig {
    pub(crate) listen: String,
    pub(crate) issuer: Option<String>,
    pub(crate) client_id: Option<String>,
    pub(crate) administrator_acr: Option<Vec<String>>,
    #[serde(default)]
    pub(crate) administrator_claim: FactorClaim,
    #[serde(default)]
    pub(crate) trusted_audiences: Vec<String>,
    pub(crate) provider_ca: Option<PathBuf>,
    #[serde(default)]
    pub(crate) development: bool,
}

/// The claim of an ID token that proves a second factor.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "snake_case")]
pub(crate) enum FactorClaim {
    #[default]
    Acr,
    /// The authentication contexts of Entra ID.
    Acrs,
    /// The methods of RFC 8176.
    Amr,
}

impl PortalConfig {
    pub(crate) fn check(&self, gateway: &Config) -> anyhow::Result<()> {
        check_address(&self.listen).context("portal.listen")?;
        ensure!(
            self.listen != gateway.listen || self.listen.ends_with(":0"),
            "listen and portal.listen have the same port: give each its own"
        );
        if self.development {
            let mut addresses = [&self.listen, &gateway.listen].into_iter().chain(&gateway.metas);
            ensure!(
                addresses.all(|address| address.rsplit_once(':').is_some_and(|(host, _)| is_loopback(host)))
                    && gateway.trusted_proxies.is_empty(),
                "portal.development is only for a development cluster on loopback, without proxies: remove the key"
            );
        }
        match (&self.issuer, &self.client_id, &self.administrator_acr) {
            (Some(issuer), Some(client_id), Some(acr)) => {
                let url = secure_url(issuer).context("portal.issuer")?;
                ensure!(
                    url.query().is_none() && url.fragment().is_none() && issuer.len() <= FIELD_BYTES_MAX,
                    "portal.issuer has a query, a fragment, or more than {FIELD_BYTES_MAX} bytes: use the claim `iss` of an ID token"
                );
                ensure!(
                    !client_id.is_empty(),
                    "portal.client_id is empty: use the portal's id at the provider"
                );
                ensure!(
                    !acr.is_empty() && !acr.contains(&String::new()),
                    "portal.administrator_acr is empty: list the values of the claim `acr` that prove a second factor"
                );
                Ok(())
            }
            (None, None, None) if self.development && !self.describes_provider() => Ok(()),
            _ => bail!("[portal] needs all of issuer, client_id and administrator_acr"),
        }
    }

    fn describes_provider(&self) -> bool {
        self.provider_ca.is_some()
            || self.administrator_claim != FactorClaim::Acr
            || !self.trusted_audiences.is_empty()
    }
}

/// Parses the URL of a provider. Without TLS, anyone on the way could replace the provider's keys.
pub(crate) fn secure_url(text: &str) -> anyhow::Result<Url> {
    let url = Url::parse(text).with_context(|| format!("{text:?} is not a URL"))?;
    let is_local = url.scheme() == "http" && url.host_str().is_some_and(is_loopback);
    ensure!(
        url.scheme() == "https" || is_local,
        "{text:?} must begin with https://, unless it is on loopback"
    );
    Ok(url)
}

/// Other names do not count, because their addresses can change.
pub(crate) fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.trim_matches(['[', ']']).parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}
