//! A cluster, and the tenant whose buckets are used.

use std::fmt;
use std::path::Path;

use os::{Host, HostOptions};
use proto::{BucketName, Identity, InvalidInput, ProfileName, TenantName};

use crate::bucket::Bucket;
use crate::config::Config;
use crate::error::Error;

/// A cluster that has answered. All clones share its connections.
#[derive(Clone)]
pub struct Cluster {
    client: client::Cluster<Host>,
    host: Host,
    tenant: Option<TenantName>,
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cluster")
            .field("id", &self.client.id())
            .field("tenant", &self.tenant)
            .finish_non_exhaustive()
    }
}

impl Cluster {
    /// Opens the cluster that the environment names: see [`Config`]. This method must be called within a tokio
    /// runtime. Dropping the future leaves nothing behind.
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
        let credentials = config.tls.credentials()?;
        let own = match credentials.identity() {
            Identity::Tenant(name) | Identity::Writer(name) => Some(name.clone()),
            _ => None,
        };
        let host = Host::start(HostOptions::new(credentials))?.surviving_panics();
        let client = client::Cluster::connect(host.clone(), client::Options::new(config.metas)).await?;
        Ok(Self { client, host, tenant: config.tenant.or(own) })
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
        Ok(Bucket::new(self.own()?.bucket(name.as_ref().parse()?)))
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
        let tenant = self.own()?;
        tenant.create_bucket(&name, &profile).await?;
        Ok(Bucket::new(tenant.bucket(name)))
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
        self.own()?.ensure_bucket(&name).await?;
        self.bucket(name.as_str())
    }

    /// Deletes an empty bucket. If the future is dropped, the bucket may or may not have been deleted.
    ///
    /// # Errors
    ///
    /// When the bucket has objects, or does not exist.
    pub async fn delete_bucket(&self, name: impl AsRef<str>) -> Result<(), Error> {
        Ok(self.own()?.delete_bucket(&name.as_ref().parse()?).await?)
    }

    /// Returns the names of the tenant's buckets, in order. Dropping the future changes nothing.
    ///
    /// # Errors
    ///
    /// When the tenant does not exist, or no server answers.
    pub async fn buckets(&self) -> Result<Vec<BucketName>, Error> {
        let buckets = self.own()?.buckets().await?;
        Ok(buckets.iter().map(|bucket| bucket.name.parse()).collect::<Result<_, _>>()?)
    }

    /// Closes the connections to all servers. Otherwise the servers notice only after some seconds that this
    /// program is gone. This must be the last call: operations that are in progress fail. It takes at most one
    /// second, or ten more while failed puts remove their parts. If the future is dropped, some servers may notice later.
    pub async fn close(self) {
        self.client.settle().await;
        self.host.stop().await;
    }

    /// The underlying client library, for calls that this library does not have, such as those of operators.
    pub fn client(&self) -> &client::Cluster<Host> {
        &self.client
    }

    fn own(&self) -> Result<client::Tenant<Host>, InvalidInput> {
        let unknown =
            "whose buckets? Set `tenant` in the configuration or CADOLE_TENANT, or call `Cluster::tenant`";
        let name = self.tenant.clone().ok_or_else(|| InvalidInput::new(unknown))?;
        Ok(self.client.tenant(name))
    }
}
