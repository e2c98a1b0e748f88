//! The configuration file of the portal.

use std::num::NonZeroU16;
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, bail, ensure};
use daemon::config::{Log, check_address, machine, parse};
use daemon::proxies::{Network, ProxyHeader};
use openidconnect::IssuerUrl;
use serde::Deserialize;

use crate::web::origin::{Origin, is_confidential};

/// The format is TOML. An unknown key is an error. `docs/operators/set-up/portal-setup.md` explains each key;
/// a test compares the page with the code.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Config {
    pub(crate) listen: String,
    pub(crate) url: Origin,
    pub(crate) gateways: Vec<Origin>,
    pub(crate) gateway_ca: Option<PathBuf>,
    pub(crate) s3_url: Origin,
    #[serde(default = "name")]
    pub(crate) name: String,
    pub(crate) support: Option<String>,
    pub(crate) accessibility_url: Option<reqwest::Url>,
    pub(crate) time_zone: Option<String>,
    #[serde(default = "per_minute")]
    pub(crate) sign_ins_per_minute: NonZeroU16,
    #[serde(default = "per_minute")]
    pub(crate) forms_per_minute: NonZeroU16,
    #[serde(default)]
    pub(crate) trusted_proxies: Vec<Network>,
    #[serde(default)]
    pub(crate) proxy_header: ProxyHeader,
    #[serde(default)]
    pub(crate) development: bool,
    pub(crate) provider: Option<ProviderConfig>,
    pub(crate) https: Option<Https>,
    #[serde(default)]
    pub(crate) log: Log,
}

/// The certificate that browsers see.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Https {
    pub(crate) certificate: PathBuf,
    pub(crate) key: PathBuf,
}

/// The OpenID provider, and the portal's registration there.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ProviderConfig {
    pub(crate) name: String,
    pub(crate) issuer: IssuerUrl,
    pub(crate) client_id: String,
    pub(crate) client_secret_file: PathBuf,
    #[serde(default)]
    pub(crate) client_authentication: ClientAuthentication,
    pub(crate) administrator_acr: Vec<String>,
    #[serde(default)]
    pub(crate) acr_parameter: AcrParameter,
    #[serde(default = "pkce")]
    pub(crate) pkce: bool,
    #[serde(default)]
    pub(crate) user_info: UserInfo,
    pub(crate) ca: Option<PathBuf>,
}

/// The place of the client's secret in a request for tokens.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ClientAuthentication {
    #[default]
    Basic,
    Post,
}

/// The parameter with which the portal asks for a second factor.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum AcrParameter {
    #[default]
    AcrValues,
    Claims,
    /// The first value, as an authentication context of Entra ID.
    Acrs,
    /// The provider decides by its own rules.
    None,
}

/// The format in which the portal asks for the user info.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "snake_case")]
pub(crate) enum UserInfo {
    #[default]
    None,
    Json,
    Jwt,
}

fn name() -> String {
    "Cadole".to_owned()
}

fn per_minute() -> NonZeroU16 {
    const { NonZeroU16::new(30).unwrap() }
}

fn pkce() -> bool {
    true
}

impl Config {
    /// Reads and checks a file; relative paths in it become relative to its directory.
    pub(crate) fn read(file: &Path) -> anyhow::Result<Self> {
        let mut config = Self::parse(&os::text::read(file).context("cannot be read")?)?;
        let mut paths = Vec::from_iter(config.gateway_ca.as_mut().map(|ca| ("gateway_ca", ca)));
        if let Some(https) = &mut config.https {
            paths.extend([("https.certificate", &mut https.certificate), ("https.key", &mut https.key)]);
        }
        if let Some(provider) = &mut config.provider {
            paths.push(("provider.client_secret_file", &mut provider.client_secret_file));
            paths.extend(provider.ca.as_mut().map(|ca| ("provider.ca", ca)));
        }
        os::text::resolve(file.parent().unwrap_or(Path::new(".")), paths)?;
        if let Some(https) = &config.https {
            machine::check_https(("https.certificate", &https.certificate), ("https.key", &https.key))?;
        }
        Ok(config)
    }

    fn parse(text: &str) -> anyhow::Result<Self> {
        let config: Self = parse(text).map_err(|error| anyhow!("{}", error.trim_end()))?;
        machine::check_log(&config.log)?;
        config.check_addresses()?;
        ensure!(!config.name.trim().is_empty(), "name is empty: remove the key to use the default");
        match &config.provider {
            Some(provider) => provider.check()?,
            None if config.development => {}
            None => bail!(
                "[provider] is missing, so nobody could sign in: docs/operators/set-up/portal-setup.md has examples"
            ),
        }
        Ok(config)
    }

    fn check_addresses(&self) -> anyhow::Result<()> {
        check_address("listen", &self.listen)?;
        let is_loopback = machine::is_loopback(&self.listen);
        ensure!(
            is_loopback || self.https.is_some(),
            "listen is {}, which other machines can reach: add [https], or listen on 127.0.0.1",
            self.listen
        );
        ensure!(self.https.is_none() || self.url.is_https(), "with [https], url must begin with https://");
        ensure!(
            !self.gateways.is_empty(),
            "gateways is empty: list the `portal.listen` of a gateway as a URL"
        );
        ensure!(
            self.url.is_loopback() || self.url.host() != self.s3_url.host(),
            "url and s3_url have the same host, where buckets can serve web pages: give the portal its own host name"
        );
        ensure!(
            self.accessibility_url.iter().all(is_confidential),
            "accessibility_url must begin with https://"
        );
        let is_local = is_loopback
            && self.trusted_proxies.is_empty()
            && self.gateways.iter().chain([&self.url]).all(Origin::is_loopback);
        ensure!(
            is_local || !self.development,
            "development signs in without a provider: it needs listen, url and gateways on loopback, and no trusted_proxies"
        );
        Ok(())
    }
}

impl ProviderConfig {
    fn check(&self) -> anyhow::Result<()> {
        ensure!(is_confidential(self.issuer.url()), "provider.issuer must begin with https://");
        ensure!(!self.name.trim().is_empty(), "provider.name is empty: it labels the button that signs in");
        ensure!(!self.client_id.is_empty(), "provider.client_id is empty: copy it from the provider");
        let is_word = |acr: &String| !acr.is_empty() && !acr.contains(char::is_whitespace);
        ensure!(
            !self.administrator_acr.is_empty() && self.administrator_acr.iter().all(is_word),
            "provider.administrator_acr needs one or more values without spaces: copy the list of the gateways"
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str = include_str!("../../../docs/operators/set-up/portal-setup.md");
    const TOP: &str = "listen = '127.0.0.1:8080'\nurl = 'https://portal.example.org'\n\
                       gateways = ['http://127.0.0.1:9100']\ns3_url = 'https://s3.example.org'\n";
    const PROVIDER: &str = "name = 'ID'\nissuer = 'https://id.example.org'\nclient_id = 'portal'\n\
                            client_secret_file = 'secret'\nadministrator_acr = ['2']\n";

    fn read(text: &str) -> Result<String, String> {
        Config::parse(text).map(|config| format!("{config:?}")).map_err(|error| format!("{error:#}"))
    }

    /// The manual has each key with its default, and its examples of providers are valid.
    #[test]
    fn the_manual_matches() {
        let inline = format!("{TOP}provider = {{ {} }}\n", PROVIDER.trim().replace('\n', ", "));
        daemon::config::page::check(PAGE, "## Configuration", &inline, read);
        daemon::config::page::check(PAGE, "### `[provider]`", &format!("{TOP}[provider]\n{PROVIDER}"), read);
        let examples = PAGE.split("```").filter_map(|block| block.strip_prefix("toml\n[provider]"));
        let valid: Vec<_> = examples.map(|keys| read(&format!("{TOP}[provider]{keys}")).unwrap()).collect();
        assert_eq!(valid.len(), 4);
    }

    /// A setting that would expose sessions or secrets is refused with its remedy.
    #[test]
    fn unsafe_settings_are_refused() {
        for (good, bad, remedy) in [
            ("127.0.0.1:8080", "0.0.0.0:8080", "add [https]"),
            ("https://portal", "http://portal", "https://"),
            ("https://id", "http://id", "https://"),
            ("127.0.0.1:9100", "192.0.2.1:9100", "https://"),
            ("portal.example.org", "portal.example.org/path", "only a host"),
            ("s3.example.org", "portal.example.org:9000", "own host name"),
            ("listen", "development = true\nlisten", "on loopback"),
            ("['2']", "[]", "one or more"),
        ] {
            let error = read(&format!("{TOP}[provider]\n{PROVIDER}").replace(good, bad)).unwrap_err();
            assert!(error.contains(remedy), "{bad}: {error}");
        }
    }
}
