//! The buckets of a tenant.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::{Arc, MutexGuard};

use env::{Clock, Env, Monotonic};
use proto::wire::{Bucket, Right, SetBucket};
use proto::{BucketName, TenantName};

use crate::access::{KEPT, Work, bucket_name};
use crate::error::{Code, Refusal};

/// Buckets in the cache.
const BUCKETS_MAX: usize = 10_000;

/// Settings of buckets, each with the time at which they were read.
pub(crate) type KnownBuckets = BTreeMap<(TenantName, BucketName), (Monotonic, Arc<Bucket>)>;

impl<E: Env> Work<E> {
    /// Creates a bucket. The name must be valid for every S3 client, though the cluster accepts other names, too.
    ///
    /// # Errors
    ///
    /// `BucketAlreadyOwnedByYou`, `AccessDenied`, `InvalidBucketName`.
    pub async fn create_bucket(&self, name: &str, with_lock: bool) -> Result<(), Refusal> {
        check_new_name(name)?;
        let name = bucket_name(name)?;
        self.caller.may(Right::Configure, &name, b"")?;
        if with_lock {
            self.tenant().create_bucket_with_lock(&name, self.profile()).await?;
        } else {
            self.tenant().create_new_bucket(&name, self.profile()).await?;
        }
        Ok(())
    }

    /// Removes an empty bucket.
    ///
    /// # Errors
    ///
    /// `NoSuchBucket`, `BucketNotEmpty`, `AccessDenied`.
    pub async fn delete_bucket(&self, name: &str) -> Result<(), Refusal> {
        let name = bucket_name(name)?;
        self.caller.may(Right::Configure, &name, b"")?;
        Ok(self.tenant().delete_bucket(&name).await?)
    }

    /// A bucket with its settings.
    ///
    /// # Errors
    ///
    /// `NoSuchBucket`, `AccessDenied`.
    pub async fn head_bucket(&self, name: &str) -> Result<Bucket, Refusal> {
        let name = bucket_name(name)?;
        self.caller.knows(&name)?;
        Ok(self.tenant().bucket(name).settings().await?)
    }

    /// Changes the settings that `set` contains.
    ///
    /// # Errors
    ///
    /// `NoSuchBucket`, `AccessDenied`, `InvalidArgument`.
    pub async fn set_bucket(&self, name: &str, set: SetBucket) -> Result<(), Refusal> {
        let name = bucket_name(name)?;
        self.caller.may(Right::Configure, &name, b"")?;
        let set = self.tenant().bucket(name.clone()).set(set).await;
        self.buckets().remove(&(self.caller.tenant.clone(), name));
        Ok(set?)
    }

    /// The settings of a bucket. They may be a few seconds old.
    ///
    /// # Errors
    ///
    /// `NoSuchBucket`; when the cluster does not answer.
    pub async fn settings(&self, name: &BucketName) -> Result<Arc<Bucket>, Refusal> {
        let (id, now) = ((self.caller.tenant.clone(), name.clone()), self.env().clock().now());
        if let Some((since, known)) = self.buckets().get(&id)
            && now.since(*since) < KEPT
        {
            return Ok(known.clone());
        }
        let found = Arc::new(self.tenant().bucket(name.clone()).settings().await?);
        let mut buckets = self.buckets();
        if buckets.len() >= BUCKETS_MAX {
            buckets.clear();
        }
        buckets.insert(id, (now, found.clone()));
        Ok(found)
    }

    fn buckets(&self) -> MutexGuard<'_, KnownBuckets> {
        self.known_buckets().lock()
    }

    /// The buckets for which the caller's key has grants, by name.
    ///
    /// # Errors
    ///
    /// When the cluster does not answer.
    pub async fn list_buckets(&self) -> Result<Vec<Bucket>, Refusal> {
        let mut buckets = self.tenant().buckets().await?;
        buckets.retain(|bucket| bucket.name.parse().is_ok_and(|name| self.caller.knows(&name).is_ok()));
        Ok(buckets)
    }
}

fn check_new_name(name: &str) -> Result<(), Refusal> {
    let is_good = name.len() >= 3
        && !["..", ".-", "-."].iter().any(|wrong| name.contains(wrong))
        && name.parse::<Ipv4Addr>().is_err();
    let text = format!(
        "no bucket can be called {name:?}: names have 3 to 63 characters, are no IP address, and have no dot beside another or a hyphen"
    );
    if is_good { Ok(()) } else { Err(Refusal::new(Code::InvalidBucketName, text)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Names that some client could not use are refused when a bucket is created, since the name can still be changed then.
    #[test]
    fn new_names() {
        for good in ["abc", "a.b-c", "1.2.3", "192.168.5.256"] {
            assert_eq!(check_new_name(good), Ok(()), "{good}");
        }
        for wrong in ["ab", "a..b", "a.-b", "a-.b", "192.168.5.4"] {
            assert!(check_new_name(wrong).is_err(), "{wrong}");
        }
    }
}
