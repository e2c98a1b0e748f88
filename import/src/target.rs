//! The bucket in this cluster, as it is before the import.

use client::{Bucket, Cluster};
use env::Env;
use proto::wire::{self, Collection};
use proto::{BucketName, Level, TenantName};

use crate::error::{Error, Result};

/// The bucket that gets the copies. It need not exist.
pub struct Target<E: Env> {
    pub(crate) cluster: Cluster<E>,
    pub(crate) bucket: Bucket<E>,
    pub(crate) to: Collection,
    pub(crate) settings: Option<wire::Bucket>,
}

impl<E: Env> Target<E> {
    /// Reads the settings of the bucket. `cluster` must be connected as an operator.
    ///
    /// # Errors
    ///
    /// When the cluster refuses, does not answer, or has too low a level.
    pub async fn open(cluster: &Cluster<E>, tenant: &TenantName, name: BucketName) -> Result<Self> {
        if cluster.admin().upgrade().await.map_err(Error::fatal)?.level < Level::VAULT.number() {
            return Err(Error::Refused(
                "the level of the cluster is too low for an import: type `clusterctl upgrade finalize`"
                    .to_owned(),
            ));
        }
        let to = Collection::new(tenant.as_str(), name.as_str());
        let tenant = cluster.tenant(tenant.clone());
        let bucket = tenant.bucket(name);
        let exists = tenant.buckets().await.map_err(Error::fatal)?.iter().any(|it| it.name == to.bucket);
        let settings = if exists { Some(bucket.settings().await.map_err(Error::fatal)?) } else { None };
        Ok(Self { cluster: cluster.clone(), bucket, to, settings })
    }

    /// An import into a bucket that does not exist needs a [profile](crate::Options::profile).
    pub fn exists(&self) -> bool {
        self.settings.is_some()
    }
}
