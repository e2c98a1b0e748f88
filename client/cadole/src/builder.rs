//! Opens a cluster with settings from the program.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use os::Credentials;
use proto::limits::TIMEOUT_MS_MAX;

use crate::cluster::Cluster;
use crate::config::{Config, ConfigError, Tls, check_metas};
use crate::error::Error;

/// A smaller limit is probably meant in another unit.
const MEMORY_BYTES_MIN: u64 = 1 << 20;

/// The settings with which a [`Cluster`] is opened: see [`Cluster::builder`].
///
/// ```no_run
/// # async fn example(ca: Vec<u8>, certificate: Vec<u8>, key: Vec<u8>) -> Result<(), cadole::Error> {
/// let cluster = cadole::Cluster::builder()
///     .metas(["meta-1.example:7101", "meta-2.example:7101", "meta-3.example:7101"])
///     .certificate_pem(ca, certificate, key)
///     .timeout(std::time::Duration::from_secs(10))
///     .memory_limit(256 << 20)
///     .connect()
///     .await?;
/// # Ok(())
/// # }
/// ```
#[must_use = "nothing is opened before `connect`"]
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Builder {
    metas: Vec<String>,
    tenant: Option<String>,
    site: Option<String>,
    certificate: Option<Certificate>,
    timeout: Option<Duration>,
    memory_bytes: Option<u64>,
}

#[derive(Clone)]
enum Certificate {
    Files(Tls),
    Pem { ca: Vec<u8>, certificate: Vec<u8>, key: Vec<u8> },
}

/// The text leaves out the key.
impl fmt::Debug for Certificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Files(files) => files.fmt(f),
            Self::Pem { .. } => f.write_str("Pem"),
        }
    }
}

impl Builder {
    /// Takes the servers, the tenant and the certificate from a configuration, such as that of [`Config::from_env`].
    pub fn config(self, config: Config) -> Self {
        let tenant = config.tenant.map(|name| name.to_string());
        let site = config.site.map(|name| name.to_string());
        Self { metas: config.metas, tenant, site, certificate: Some(Certificate::Files(config.tls)), ..self }
    }

    /// Sets the addresses of the metadata servers, as `host:port`. One that answers is enough.
    pub fn metas(self, addresses: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self { metas: addresses.into_iter().map(Into::into).collect(), ..self }
    }

    /// Sets the tenant whose buckets are used. A tenant's own certificate names it already.
    pub fn tenant(self, name: impl Into<String>) -> Self {
        Self { tenant: Some(name.into()), ..self }
    }

    /// The site at which the program runs, if the cluster has several. Gets read the shards of this site first.
    pub fn site(self, name: impl Into<String>) -> Self {
        Self { site: Some(name.into()), ..self }
    }

    /// Reads the certificate from these files. They are read again each hour, and when the cluster refuses the certificate.
    pub fn certificate_files(
        self,
        ca: impl Into<PathBuf>,
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
    ) -> Self {
        let files = Tls { ca: ca.into(), certificate: certificate.into(), key: key.into() };
        Self { certificate: Some(Certificate::Files(files)), ..self }
    }

    /// Takes the content of the three files, for example from a store of secrets. [`Cluster::replace_certificate`] renews it.
    pub fn certificate_pem(
        self,
        ca: impl Into<Vec<u8>>,
        certificate: impl Into<Vec<u8>>,
        key: impl Into<Vec<u8>>,
    ) -> Self {
        let pem = Certificate::Pem { ca: ca.into(), certificate: certificate.into(), key: key.into() };
        Self { certificate: Some(pem), ..self }
    }

    /// Sets how long a call waits for the cluster: 30 seconds by default, and at most ten minutes. For puts and gets, this is the
    /// time without progress, and they can set their own.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout: Some(timeout), ..self }
    }

    /// Limits the bytes that all puts and gets together keep in memory. There is no limit by default.
    ///
    /// A transfer needs one stripe, which has 6 MiB with the profile `rs-4-2`, and waits until that is free. It keeps the stripe while it
    /// waits for the program. So leave room for all readers and writers that are open at the same time. A transfer fails with
    /// [`Remedy::Retry`](crate::Remedy::Retry) if no other has ended for a whole [timeout](Self::timeout).
    pub fn memory_limit(self, bytes: u64) -> Self {
        Self { memory_bytes: Some(bytes), ..self }
    }

    /// Opens the cluster. Dropping the future leaves nothing behind.
    ///
    /// # Errors
    ///
    /// When a setting or the certificate cannot be used, or no metadata server answers in time.
    pub async fn connect(self) -> Result<Cluster, Error> {
        self.check()?;
        let tenant = self.tenant.map(|name| name.parse()).transpose()?;
        let site = self.site.map(|name| name.parse()).transpose()?;
        let credentials = match self.certificate {
            Some(Certificate::Files(files)) => files.credentials()?,
            Some(Certificate::Pem { ca, certificate, key }) => {
                Credentials::from_pem(&ca, &certificate, &key)?
            }
            None => {
                return Err(invalid(
                    "there is no certificate: call `certificate_files`, `certificate_pem` or `config`",
                )
                .into());
            }
        };
        let mut options = client::Options::new(self.metas);
        options.timeout = self.timeout.unwrap_or(options.timeout);
        Cluster::start(credentials, options, tenant, site, self.memory_bytes).await
    }

    fn check(&self) -> Result<(), ConfigError> {
        check_metas(&self.metas).map_err(invalid)?;
        if self
            .timeout
            .is_some_and(|timeout| !(1..=u128::from(TIMEOUT_MS_MAX)).contains(&timeout.as_millis()))
        {
            return Err(invalid("the timeout has to be between a millisecond and ten minutes"));
        }
        if self.memory_bytes.is_some_and(|bytes| bytes < MEMORY_BYTES_MIN) {
            return Err(invalid(format!(
                "the memory limit is in bytes, and has to be at least {MEMORY_BYTES_MIN}"
            )));
        }
        Ok(())
    }
}

fn invalid(problem: impl Into<String>) -> ConfigError {
    ConfigError::Invalid { place: "the builder".to_owned(), problem: problem.into() }
}
