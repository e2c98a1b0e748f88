//! A cluster, and the tenant whose buckets are used.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use env::Env;
use objects::{Holder, Service};
use os::{Credentials, Host, HostOptions};
use proto::{BucketName, Identity, InvalidInput, ProfileName, TenantName};

use crate::bucket::Bucket;
use crate::builder::Builder;
use crate::calls::{Calls, Metrics, Subject};
use crate::config::Config;
use crate::error::Error;

/// A cluster that has answered. All clones share its connections.
#[derive(Clone)]
pub struct Cluster {
    service: Service<Host>,
    calls: Arc<Calls>,
    tenant: Option<TenantName>,
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cluster")
            .field("id", &self.client().id())
            .field("tenant", &self.tenant)
            .finish_non_exhaustive()
    }
}

impl Cluster {
    /// Opens the cluster that the environment names: see [`Config`]. Dropping the future leaves nothing behind.
    ///
    /// # Errors
    ///
    /// When the configuration or the certificate cannot be used, or no metadata server answers within 30 seconds.
    pub async fn from_env() -> Result<Self, Error> {
        Self::connect(Config::from_env()?).await
    }

    /// Opens a cluster like [`from_env`](Self::from_env), with the configuration in `file`. Environment variables that
    /// are set replace the values in the file.
    ///
    /// # Errors
    ///
    /// As [`from_env`](Self::from_env).
    pub async fn open(file: impl AsRef<Path>) -> Result<Self, Error> {
        Self::connect(Config::open(file)?).await
    }

    /// Opens a cluster like [`from_env`](Self::from_env), with the configuration `config`.
    ///
    /// # Errors
    ///
    /// As [`from_env`](Self::from_env).
    pub async fn connect(config: Config) -> Result<Self, Error> {
        Self::start(
            config.tls.credentials()?,
            client::Options::new(config.metas),
            config.tenant,
            config.site,
            None,
        )
        .await
    }

    /// Opens a cluster with settings from the program, such as a certificate in memory, a timeout or a limit for memory.
    pub fn builder() -> Builder {
        Builder::default()
    }

    pub(crate) async fn start(
        credentials: Credentials,
        options: client::Options,
        tenant: Option<TenantName>,
        site: Option<proto::Label>,
        memory_bytes: Option<u64>,
    ) -> Result<Self, Error> {
        let (own, holder) = match credentials.identity() {
            Identity::Tenant(name) | Identity::Writer(name) => (Some(name.clone()), Holder::Service),
            _ => (None, Holder::Other),
        };
        let host = Host::start_for_library(HostOptions::new(credentials))?;
        let calls = Arc::<Calls>::default();
        let connect = async { Ok(client::Cluster::connect(host, options).await?) };
        let client = calls.run("connect", Subject::default(), connect).await?;
        if let Some(site) = site {
            client.set_site(site);
        }
        Ok(Self { service: Service::new(&client, holder, memory_bytes), calls, tenant: tenant.or(own) })
    }

    /// Replaces the certificate with the content of three files, as [`Builder::certificate_pem`] takes it. Calls that are in progress
    /// go on.
    ///
    /// # Errors
    ///
    /// When the certificate cannot be used, or belongs to another holder. Then nothing changes.
    pub fn replace_certificate(
        &self,
        ca: impl AsRef<[u8]>,
        certificate: impl AsRef<[u8]>,
        key: impl AsRef<[u8]>,
    ) -> Result<(), Error> {
        let credentials = Credentials::from_pem(ca.as_ref(), certificate.as_ref(), key.as_ref())?;
        Ok(self.host().replace_certificate(&credentials)?)
    }

    /// Returns the counters of all calls so far, for the program's own metrics. This method sends no request.
    pub fn metrics(&self) -> Metrics {
        self.calls.metrics(self.service.memory_in_use())
    }

    /// Returns the same cluster with the buckets of the tenant `name`. Only an operator's certificate may use
    /// the buckets of another tenant.
    ///
    /// # Errors
    ///
    /// When the name breaks a rule. This method sends no request: the first operation reports a tenant that
    /// does not exist.
    pub fn tenant(&self, name: impl AsRef<str>) -> Result<Self, Error> {
        Ok(Self { tenant: Some(name.as_ref().parse()?), ..self.clone() })
    }

    /// Returns a bucket. This method sends no request: the first operation reports a bucket that does not
    /// exist.
    ///
    /// # Errors
    ///
    /// When the name breaks a rule, or no tenant is known.
    pub fn bucket(&self, name: impl AsRef<str>) -> Result<Bucket, Error> {
        let bucket = self.service.bucket(self.own()?.name().clone(), name.as_ref().parse()?);
        Ok(Bucket::new(bucket, self.calls.clone()))
    }

    /// Creates a bucket whose objects are coded by `profile`, for example `rs-4-2`. The call succeeds if the
    /// bucket exists already with this profile. If the future is dropped, the bucket may or may not have been
    /// created.
    ///
    /// # Errors
    ///
    /// When the tenant or profile does not exist, or the bucket has another profile.
    pub async fn create_bucket(
        &self,
        name: impl AsRef<str>,
        profile: impl AsRef<str>,
    ) -> Result<Bucket, Error> {
        let (name, profile): (BucketName, ProfileName) = (name.as_ref().parse()?, profile.as_ref().parse()?);
        let bucket = self.bucket(name.as_str())?;
        let create = async {
            if self.profile_if_limited(&bucket).await?.is_none_or(|found| found != profile.as_str()) {
                self.own()?.create_bucket(&name, &profile).await?;
            }
            Ok::<_, Error>(())
        };
        bucket.run("create_bucket", b"", create).await?;
        Ok(bucket)
    }

    /// Returns a bucket, and creates it with the cluster's only profile if it does not exist. The cluster has to be of 0.4.0 or
    /// newer. If the future is dropped, the bucket may or may not have been created.
    ///
    /// # Errors
    ///
    /// When the tenant does not exist, or the cluster has several profiles. The error names them, for
    /// [`create_bucket`](Self::create_bucket).
    pub async fn ensure_bucket(&self, name: impl AsRef<str>) -> Result<Bucket, Error> {
        let name: BucketName = name.as_ref().parse()?;
        let bucket = self.bucket(name.as_str())?;
        let ensure = async {
            if self.profile_if_limited(&bucket).await?.is_none() {
                self.own()?.ensure_bucket(&name).await?;
            }
            Ok::<_, Error>(())
        };
        bucket.run("ensure_bucket", b"", ensure).await?;
        Ok(bucket)
    }

    /// The profile of a bucket that exists, if the certificate may lack the right to create it. Services create their buckets at each
    /// start, and should start with a limited certificate, too.
    async fn profile_if_limited(&self, bucket: &Bucket) -> Result<Option<String>, Error> {
        let credentials = self.host().net().credentials();
        if credentials.confinement().is_none() && !matches!(credentials.identity(), Identity::Writer(_)) {
            return Ok(None);
        }
        match bucket.client().settings().await.map_err(Error::from) {
            Ok(settings) => Ok(Some(settings.profile)),
            Err(error) if error.is_not_found() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Deletes an empty bucket. If the future is dropped, the bucket may or may not have been deleted.
    ///
    /// # Errors
    ///
    /// When the bucket has objects, or does not exist.
    pub async fn delete_bucket(&self, name: impl AsRef<str>) -> Result<(), Error> {
        let bucket = self.bucket(name)?;
        bucket.run("delete_bucket", b"", self.own()?.delete_bucket(bucket.client().name())).await
    }

    /// Returns the names of the tenant's buckets, in order. Dropping the future changes nothing.
    ///
    /// # Errors
    ///
    /// When the tenant does not exist, or no server answers.
    pub async fn buckets(&self) -> Result<Vec<BucketName>, Error> {
        let buckets =
            self.calls.run("buckets", Subject::default(), async { Ok(self.own()?.buckets().await?) }).await?;
        Ok(buckets.iter().map(|bucket| bucket.name.parse()).collect::<Result<_, _>>()?)
    }

    /// Closes the connections to all servers. Otherwise the servers notice only after some seconds that this
    /// program is gone. Later calls of its clones and buckets fail with [`Error::Closed`], and so do those in progress.
    ///
    /// It takes at most one second, or ten more while failed puts remove their parts and unanswered changes are withdrawn.
    /// If the future is dropped, some servers may notice later.
    pub async fn close(self) {
        self.calls.close();
        os::own_runtime::inside(async {
            self.client().settle().await;
            self.host().stop().await;
        })
        .await;
    }

    /// The underlying client library, for calls that this library does not have, such as those of operators. It knows no keys,
    /// and its futures need a tokio runtime with timers.
    pub fn client(&self) -> &client::Cluster<Host> {
        self.service.client()
    }

    fn host(&self) -> &Host {
        self.client().env()
    }

    fn own(&self) -> Result<client::Tenant<Host>, InvalidInput> {
        let unknown =
            "whose buckets? Set `tenant` in the configuration or CADOLE_TENANT, or call `Cluster::tenant`";
        let name = self.tenant.clone().ok_or_else(|| InvalidInput::new(unknown))?;
        Ok(self.client().tenant(name))
    }
}
