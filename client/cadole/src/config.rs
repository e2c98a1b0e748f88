//! The configuration with which a program reaches its cluster.

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};

use proto::{Label, TenantName, check_address};
use serde::Deserialize;

/// The addresses of the metadata servers, and the certificate for the connections to them.
///
/// The configuration is a TOML file. `clusterctl` reads the same file. Paths are relative to the file:
///
/// ```toml
/// metas = ["meta-1.example:7101", "meta-2.example:7101", "meta-3.example:7101"]
/// tenant = "dijon"      # not needed with a tenant's own certificate
///
/// [tls]
/// ca = "ca.crt"
/// certificate = "tenant-dijon.crt"
/// key = "tenant-dijon.key"
/// ```
///
/// Each of these environment variables replaces a setting of the file:
///
/// | variable | setting |
/// | --- | --- |
/// | `CADOLE_CONFIG` | the file itself |
/// | `CADOLE_METAS` | `metas`, separated by commas |
/// | `CADOLE_TENANT` | `tenant` |
/// | `CADOLE_SITE` | `site` |
/// | `CADOLE_CA`, `CADOLE_CERTIFICATE`, `CADOLE_KEY` | the files of `[tls]` |
///
/// If `CADOLE_METAS` and the three variables of `[tls]` are set, no file is needed. Otherwise, if
/// `CADOLE_CONFIG` is not set, the file is the first that exists of `.cadole/dev/clusterctl.toml`,
/// `~/.config/cadole/clusterctl.toml` and `/etc/cadole/clusterctl.toml`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Config {
    /// `host:port` of metadata servers; one that answers is enough.
    pub metas: Vec<String>,
    /// The tenant whose buckets are used when the program names no tenant.
    pub tenant: Option<TenantName>,
    /// The site at which the program runs, if the cluster has several. Gets read the shards of this site first.
    pub site: Option<Label>,
    /// Certificates.
    pub tls: Tls,
    /// The settings of `clusterctl s3`. This library does not use them.
    pub s3: Option<S3>,
}

/// The paths of the certificates.
pub type Tls = os::CredentialPaths;

/// The settings of `clusterctl s3`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct S3 {
    /// The file with the key that encrypts the secrets of access keys. The gateways use the same key.
    pub sealing_key: PathBuf,
    /// The address at which S3 clients reach a gateway. `clusterctl s3` names it in the commands that it
    /// prints.
    pub endpoint: Option<String>,
}

/// The configuration cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// There is no file, and the environment variables do not suffice.
    #[error("no configuration: name a file in CADOLE_CONFIG, or put it at {}", or(places))]
    Missing {
        /// The paths where a file was looked for.
        places: Vec<PathBuf>,
    },
    /// The file cannot be read.
    #[error("{}: cannot be read: {error}", path.display())]
    Unreadable {
        /// The path of the file.
        path: PathBuf,
        /// The reason.
        error: io::Error,
    },
    /// A setting breaks a rule.
    #[error("{place}: {problem}")]
    Invalid {
        /// The file or the environment variable.
        place: String,
        /// The setting, and the rule that it breaks.
        problem: String,
    },
}

fn or(places: &[PathBuf]) -> String {
    places.iter().map(|place| place.display().to_string()).collect::<Vec<_>>().join(" or ")
}

impl Config {
    /// Reads the configuration that the environment names: see [`Config`].
    ///
    /// # Errors
    ///
    /// When there is no configuration, or a setting breaks a rule.
    pub fn from_env() -> Result<Self, ConfigError> {
        Self::of(&Variables::of(|name| std::env::var_os(name)), None)
    }

    /// Reads the configuration in `file`. Environment variables replace its settings, as in
    /// [`from_env`](Self::from_env).
    ///
    /// # Errors
    ///
    /// When the file cannot be read, or a setting breaks a rule.
    pub fn open(file: impl AsRef<Path>) -> Result<Self, ConfigError> {
        Self::of(&Variables::of(|name| std::env::var_os(name)), Some(file.as_ref()))
    }

    /// Reads the named file. Without a named file, one of the usual files is read, but only if the variables do
    /// not suffice.
    fn of(variables: &Variables, file: Option<&Path>) -> Result<Self, ConfigError> {
        let named = file.or(variables.config.as_deref());
        let mut config = match (named, variables.whole()) {
            (Some(file), _) => Self::read(file, variables)?,
            (None, Some(config)) => config,
            (None, None) => Self::read(&usual_place(variables.home.as_deref())?, variables)?,
        };
        variables.replace(&mut config)?;
        check_metas(&config.metas)
            .map_err(|problem| ConfigError::Invalid { place: variables.place_of_metas(named), problem })?;
        Ok(config)
    }

    fn read(file: &Path, variables: &Variables) -> Result<Self, ConfigError> {
        let text =
            os::text::read(file).map_err(|error| ConfigError::Unreadable { path: file.to_owned(), error })?;
        let invalid = |problem| ConfigError::Invalid { place: file.display().to_string(), problem };
        let mut config: Self = toml::from_str(&text).map_err(|error| {
            let line = error.span().map(|span| 1 + text[..span.start].matches('\n').count());
            let line = line.map(|line| format!("line {line}: ")).unwrap_or_default();
            let problem = format!("{line}{}", error.message().replace('\n', ", "));
            invalid(os::text::typographic_mistake(&text).unwrap_or(problem))
        })?;
        let Tls { ca, certificate, key } = &mut config.tls;
        let paths = [
            ("tls.ca", ca, &variables.ca),
            ("tls.certificate", certificate, &variables.certificate),
            ("tls.key", key, &variables.key),
        ];
        // A path that a variable replaces may be empty.
        let paths =
            paths.into_iter().filter(|(.., variable)| variable.is_none()).map(|(key, path, _)| (key, path));
        let sealing_key = config.s3.as_mut().map(|s3| ("s3.sealing_key", &mut s3.sealing_key));
        os::text::resolve(file.parent().unwrap_or(Path::new(".")), paths.chain(sealing_key))
            .map_err(|error| invalid(error.to_string()))?;
        Ok(config)
    }
}

pub(crate) fn check_metas(metas: &[String]) -> Result<(), String> {
    if metas.is_empty() {
        return Err("metas is empty: name at least one metadata server, host:port".to_owned());
    }
    metas.iter().try_for_each(|address| check_address(address)).map_err(|error| format!("metas: {error}"))
}

fn usual_place(home: Option<&Path>) -> Result<PathBuf, ConfigError> {
    let directories = [
        Some(".cadole/dev".into()),
        home.map(|home| home.join(".config/cadole")),
        Some("/etc/cadole".into()),
    ];
    let places: Vec<PathBuf> =
        directories.into_iter().flatten().map(|place: PathBuf| place.join("clusterctl.toml")).collect();
    places.iter().find(|place| place.exists()).cloned().ok_or(ConfigError::Missing { places })
}

/// The settings in the environment. An empty variable counts as absent.
#[derive(Debug, Default)]
struct Variables {
    config: Option<PathBuf>,
    metas: Option<String>,
    tenant: Option<String>,
    site: Option<String>,
    ca: Option<PathBuf>,
    certificate: Option<PathBuf>,
    key: Option<PathBuf>,
    home: Option<PathBuf>,
}

fn parse_variable<T: std::str::FromStr<Err: std::fmt::Display>>(
    name: &str,
    value: &str,
) -> Result<T, ConfigError> {
    value
        .parse()
        .map_err(|error| ConfigError::Invalid { place: name.to_owned(), problem: format!("{error}") })
}

impl Variables {
    fn of(variable: impl Fn(&str) -> Option<OsString>) -> Self {
        let value = |name: &str| variable(name).filter(|value| !value.is_empty());
        let text = |name: &str| value(name).map(|value| value.to_string_lossy().into_owned());
        let path = |name: &str| value(name).map(PathBuf::from);
        Self {
            config: path("CADOLE_CONFIG"),
            metas: text("CADOLE_METAS"),
            tenant: text("CADOLE_TENANT"),
            site: text("CADOLE_SITE"),
            ca: path("CADOLE_CA"),
            certificate: path("CADOLE_CERTIFICATE"),
            key: path("CADOLE_KEY"),
            home: path("HOME"),
        }
    }

    /// A configuration without a file, if the variables suffice.
    fn whole(&self) -> Option<Config> {
        self.metas.as_ref()?;
        let tls =
            Tls { ca: self.ca.clone()?, certificate: self.certificate.clone()?, key: self.key.clone()? };
        Some(Config { metas: Vec::new(), tenant: None, site: None, tls, s3: None })
    }

    fn replace(&self, config: &mut Config) -> Result<(), ConfigError> {
        if let Some(metas) = &self.metas {
            config.metas = metas.split(',').map(|address| address.trim().to_owned()).collect();
        }
        if let Some(tenant) = &self.tenant {
            config.tenant = Some(parse_variable("CADOLE_TENANT", tenant)?);
        }
        if let Some(site) = &self.site {
            config.site = Some(parse_variable("CADOLE_SITE", site)?);
        }
        let Tls { ca, certificate, key } = &mut config.tls;
        for (setting, value) in [(ca, &self.ca), (certificate, &self.certificate), (key, &self.key)] {
            if let Some(value) = value {
                setting.clone_from(value);
            }
        }
        Ok(())
    }

    /// The place where `metas` was set, for an error.
    fn place_of_metas(&self, file: Option<&Path>) -> String {
        match (&self.metas, file) {
            (None, Some(file)) => file.display().to_string(),
            (None, None) => "the configuration".to_owned(),
            (Some(_), _) => "CADOLE_METAS".to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const GOOD: &str =
        "metas = [\"h:1\"]\ntenant = \"demo\"\n[tls]\nca = \"ca\"\ncertificate = \"c\"\nkey = \"k\"\n";

    /// Paths are relative to the file; typos and empty lists are refused by name.
    #[test]
    fn files_are_checked() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("clusterctl.toml");
        let read = |text: &str| {
            fs::write(&file, text).unwrap();
            Config::of(&Variables::default(), Some(&file))
        };
        assert_eq!(read(GOOD).unwrap().tls.ca, dir.path().join("ca"));
        // Notepad saves files in this form.
        let windows = format!("\u{feff}{}", GOOD.replace('\n', "\r\n"));
        assert_eq!(read(&windows).unwrap().metas, ["h:1"]);
        for (right, wrong, part) in [
            ("metas", "meta", "unknown field `meta`"),
            ("[\"h:1\"]", "[]", "metas is empty"),
            ("h:1", "10.0.0.1", "clusterctl.toml: metas: \"10.0.0.1\" has no port"),
            ("key = \"k\"", "kee = 1", "line 6: unknown field `kee`"),
            ("key = \"k\"", "key = \"\"", "clusterctl.toml: tls.key is empty"),
            ("key = ", "key =\u{a0}", "line 6, column 6 has a no-break space"),
            ("demo", "DEMO", "allowed are"),
        ] {
            let error = read(&GOOD.replace(right, wrong)).expect_err(wrong).to_string();
            assert!(error.contains(part), "{error}");
        }
    }

    /// Variables replace settings of the file, one by one. If the variables suffice, no file is read.
    #[test]
    fn variables_replace_settings() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("own.toml");
        fs::write(&file, GOOD).unwrap();
        let of = |said: &[(&str, &str)]| {
            let variable =
                |name: &str| said.iter().find(|(said, _)| *said == name).map(|(_, value)| value.into());
            Config::of(&Variables::of(variable), None)
        };
        let named = ("CADOLE_CONFIG", file.to_str().unwrap());
        let config = of(&[named, ("CADOLE_METAS", "a:1, b:2"), ("CADOLE_TENANT", "dijon")]).unwrap();
        assert_eq!(config.metas, ["a:1", "b:2"]);
        assert_eq!(config.tenant.unwrap().as_str(), "dijon");
        assert_eq!(config.tls.ca, dir.path().join("ca"));
        let config = of(&[named, ("CADOLE_KEY", "/run/key"), ("CADOLE_TENANT", "")]).unwrap();
        assert_eq!((config.tls.key, config.tenant.unwrap().as_str()), ("/run/key".into(), "demo"));

        let whole =
            [("CADOLE_METAS", "a:1"), ("CADOLE_CA", "ca"), ("CADOLE_CERTIFICATE", "c"), ("CADOLE_KEY", "k")];
        assert_eq!(of(&whole).unwrap().tls.certificate, Path::new("c"));
        for (said, part) in [
            (("CADOLE_METAS", "a"), "CADOLE_METAS: metas: \"a\" has no port"),
            (("CADOLE_SITE", "Dijon Nord"), "CADOLE_SITE: "),
            (("CADOLE_TENANT", "É"), "CADOLE_TENANT: tenant name"),
            (("CADOLE_CONFIG", "/nowhere/x.toml"), "/nowhere/x.toml: cannot be read"),
        ] {
            let mut all = vec![said];
            all.extend(whole.iter().filter(|(name, _)| *name != said.0));
            let error = of(&all).expect_err(part).to_string();
            assert!(error.contains(part), "{error}");
        }
    }
}
