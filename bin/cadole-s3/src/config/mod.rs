//! The configuration file of a gateway.

pub(crate) mod portal;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, bail};
use daemon::config::{DEFAULT_LOG, Log, Monitor, machine, parse};
use daemon::proxies::{Network, ProxyHeader};
use os::CredentialPaths;
use proto::{BucketName, ByteSize, ProfileName, check_address};
use s3::{Limits, Settings};
use s3s::host::SingleDomain;
use serde::Deserialize;

use portal::PortalConfig;

/// The format is TOML. An unknown key is an error. `docs/reference/configuration.md` explains each key;
/// a test compares the page with the code.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Config {
    pub(crate) listen: String,
    pub(crate) metas: Vec<String>,
    pub(crate) profile: ProfileName,
    pub(crate) sealing_key: PathBuf,
    pub(crate) site: Option<proto::Label>,
    pub(crate) domain: Option<String>,
    #[serde(default)]
    pub(crate) public: Vec<String>,
    #[serde(default = "signature_v2")]
    pub(crate) signature_v2: bool,
    #[serde(default)]
    pub(crate) trusted_proxies: Vec<Network>,
    #[serde(default)]
    pub(crate) proxy_header: ProxyHeader,
    #[serde(default = "memory")]
    pub(crate) memory: ByteSize,
    #[serde(default = "day_ms")]
    pub(crate) day_ms: u64,
    pub(crate) authority: Option<String>,
    pub(crate) https: Option<Https>,
    pub(crate) portal: Option<PortalConfig>,
    pub(crate) tls: CredentialPaths,
    #[serde(default)]
    pub(crate) log: Log,
    #[serde(default)]
    pub(crate) monitor: Monitor,
}

fn signature_v2() -> bool {
    true
}

fn memory() -> ByteSize {
    ByteSize(Limits::default().memory_bytes)
}

fn day_ms() -> u64 {
    24 * 60 * 60 * 1000
}

/// The certificate that clients see.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Https {
    pub(crate) certificate: PathBuf,
    pub(crate) key: PathBuf,
}

impl Config {
    /// Reads and checks a file; relative paths in it become relative to its directory.
    ///
    /// # Errors
    ///
    /// When it cannot be read, or has an unknown, missing or wrong key.
    pub(crate) fn read(file: &Path) -> anyhow::Result<Self> {
        let text = os::text::read(file).with_context(|| format!("{}: cannot be read", file.display()))?;
        let mut config: Self =
            parse(&text).map_err(|error| anyhow!("{}: {}", file.display(), error.trim_end()))?;
        config.check().with_context(|| file.display().to_string())?;
        if config.log.level == DEFAULT_LOG {
            // The default of the other daemons names a library that the gateway does not have.
            config.log.level = "info".to_owned();
        }
        if !config.log.level.contains("s3s") {
            // `s3s` logs each refused request as an error, and at lower levels whole requests with their signatures.
            config.log.level += ",s3s=off";
        }
        let base = file.parent().unwrap_or(Path::new("."));
        let https = config.https.iter_mut();
        let https = https
            .flat_map(|https| [("https.certificate", &mut https.certificate), ("https.key", &mut https.key)]);
        let provider = config.portal.iter_mut().flat_map(|portal| &mut portal.provider_ca);
        let provider = provider.map(|path| ("portal.provider_ca", path));
        let tls = &mut config.tls;
        let paths = [
            ("tls.ca", &mut tls.ca),
            ("tls.certificate", &mut tls.certificate),
            ("tls.key", &mut tls.key),
            ("sealing_key", &mut config.sealing_key),
        ];
        os::text::resolve(base, paths.into_iter().chain(https).chain(provider))
            .with_context(|| file.display().to_string())?;
        Ok(config)
    }

    /// Checks what only the start would notice: the log filter, the addresses and the files of this machine.
    ///
    /// # Errors
    ///
    /// The first problem, with its key.
    pub(crate) fn check_on_machine(&self) -> anyhow::Result<()> {
        machine::check_log(&self.log)?;
        machine::check_sockets(("listen", &self.listen), &self.monitor)?;
        self.metas.iter().try_for_each(|address| machine::check_peer("metas", address))?;
        machine::check_authority("authority", self.authority.as_deref(), &self.tls)?;
        match &self.https {
            Some(https) => {
                machine::check_https(("https.certificate", &https.certificate), ("https.key", &https.key))
            }
            None if machine::is_loopback(&self.listen) => Ok(()),
            None => bail!(
                "listen is {}, which other machines can reach: add [https], or listen on 127.0.0.1",
                self.listen
            ),
        }
    }

    /// The settings that the crate `s3` needs.
    ///
    /// # Errors
    ///
    /// When an entry of `public` is invalid, or two entries have the same bucket name.
    pub(crate) fn settings(&self) -> anyhow::Result<Settings> {
        let mut public = BTreeMap::new();
        for name in &self.public {
            let (tenant, bucket) = name.split_once('/').with_context(|| {
                format!(
                    "public: {name:?} is not a valid entry: write TENANT/BUCKET, for example dijon/website"
                )
            })?;
            let bucket: BucketName = bucket.parse().context("public")?;
            if public.insert(bucket, tenant.parse().context("public")?).is_some() {
                bail!(
                    "public: {name} has the same bucket name as another entry, and unsigned requests do not name the tenant: rename one"
                );
            }
        }
        let limits = Limits { memory_bytes: self.memory.0, ..Limits::default() };
        Ok(Settings { profile: self.profile.clone(), public, limits })
    }

    fn check(&self) -> anyhow::Result<()> {
        if self.day_ms == 0 {
            bail!("day_ms must not be 0: remove the key to use the default");
        }
        self.settings()?;
        if self.trusted_proxies.is_empty() && self.proxy_header != ProxyHeader::default() {
            bail!(
                "proxy_header has no effect without trusted_proxies: list the addresses of the proxies there"
            );
        }
        if let Some(domain) = &self.domain {
            SingleDomain::new(domain).with_context(|| format!("domain {domain:?}"))?;
        }
        self.monitor.check(false)?;
        check_address(&self.listen).context("listen")?;
        self.portal.iter().try_for_each(|portal| portal.check(self))?;
        if self.metas.is_empty() {
            return Err(anyhow!("metas is empty: list at least one metadata server as host:port"));
        }
        self.metas.iter().try_for_each(|address| check_address(address).context("metas"))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use daemon::config::page;

    use super::*;

    const PAGE: &str = include_str!("../../../../docs/reference/configuration.md");
    const GOOD: &str = "listen = \"127.0.0.1:9000\"\nmetas = [\"h:1\"]\nprofile = \"rs-4-2\"\nsealing_key = \"s3.key\"\n\
                        [tls]\nca = \"ca\"\ncertificate = \"c\"\nkey = \"k\"\n";

    const PORTAL: &str = "[portal]\nlisten = '127.0.0.1:9100'\nissuer = 'https://id.example.org'\nclient_id = 'portal'\n\
                          administrator_acr = ['eidas2']\n";

    /// The provider needs TLS and a second factor, and only a cluster on loopback may do without a provider.
    #[test]
    fn the_portal_is_checked() {
        let check =
            |text: &str| parse::<Config>(text).expect("TOML").check().map_err(|error| format!("{error:#}"));
        let good = format!("{}{PORTAL}development = true\n", GOOD.replace("h:1", "[::1]:1"));
        assert_eq!(check(&good), Ok(()));
        for (right, wrong, part) in [
            ("https://id", "http://id", "must begin with https://"),
            ("example.org", "example.org/?a", "has a query"),
            ("['eidas2']", "[]", "second factor"),
            ("client_id = 'portal'", "", "needs all of"),
            (":9100", ":9000", "the same port"),
            ("127.0.0.1:9100", "0.0.0.0:9100", "only for a development cluster"),
            ("127.0.0.1:9000", "0.0.0.0:9000", "only for a development cluster"),
            ("[::1]:1", "meta.example.org:1", "only for a development cluster"),
            ("[tls]", "trusted_proxies = ['127.0.0.1']\n[tls]", "only for a development cluster"),
        ] {
            let error = check(&good.replace(right, wrong)).expect_err(wrong);
            assert!(error.contains(part), "{error}");
        }
    }

    /// Paths are relative to the file; the error for an invalid value names its key.
    #[test]
    fn configuration_is_checked() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("s3.toml");
        let read = |text: &str| {
            fs::write(&file, text).expect("written");
            Config::read(&file)
        };
        assert_eq!(read(GOOD).expect("good").sealing_key, dir.path().join("s3.key"));
        let https = format!("{GOOD}[https]\ncertificate = \"/a/b\"\nkey = \"x\"\n");
        assert_eq!(read(&https).expect("good").https.expect("there").certificate, Path::new("/a/b"));
        let json = read(&format!("{GOOD}[log]\nformat = \"json\"\n")).expect("good");
        assert_eq!(json.log.level, "info,s3s=off", "the format does not change the default of the level");
        let debug = read(&format!("{GOOD}[log]\nlevel = \"debug\"\n")).expect("good");
        assert_eq!(debug.log.level, "debug,s3s=off", "the library would log signatures");
        for (right, wrong, part) in [
            ("[tls]", "trusted_proxies = [\"proxy.example.org\"]\n[tls]", "such as 192.0.2.0/28"),
            ("[tls]", "proxy_header = \"forwarded\"\n[tls]", "without trusted_proxies"),
            ("metas", "meta", "did you mean `metas`?"),
            ("[\"h:1\"]", "[]", "metas is empty"),
            ("127.0.0.1:9000", "9000", "listen"),
            ("[tls]", "public = [\"website\"]\n[tls]", "write TENANT/BUCKET"),
            ("[tls]", "public = [\"a/w\", \"b/w\"]\n[tls]", "rename one"),
        ] {
            let error = format!("{:#}", read(&GOOD.replace(right, wrong)).expect_err(wrong));
            assert!(error.contains(part), "{error}");
        }
    }

    /// `docs/reference/configuration.md` has each key of a gateway, with its default and range.
    #[test]
    fn page_is_right() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("s3.toml");
        let read = |text: &str| {
            fs::write(&file, text).expect("written");
            Config::read(&file).map(|config| format!("{config:?}")).map_err(|error| format!("{error:#}"))
        };
        let keys = "listen = 'a:1'\nmetas = ['a:2']\nprofile = 'rs-4-2'\nsealing_key = 's3.key'\n\
                    tls = { ca = 'ca', certificate = 'c', key = 'k' }\n";
        page::check(PAGE, "## `cadole-s3`: gateways", keys, read);
        page::check(PAGE, "### `[https]`", &format!("{keys}[https]\ncertificate = 'c'\nkey = 'k'\n"), read);
        let portal = format!("{keys}{PORTAL}");
        page::check(PAGE, "### `[portal]`", &portal, read);
    }
}
