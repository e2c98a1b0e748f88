//! The buckets of a tenant.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

use env::{Clock, Env, Monotonic};
use proto::limits::BUCKET_TAGS_MAX;
use proto::wire::{Bucket, Right, SetBucket, Tags, Versioning};
use proto::{BucketName, TenantName};

use crate::access::{CACHE_TTL, Gateway, RequestContext, bucket_name};
use crate::error::{Code, Error};
use crate::put::check_tags;

/// Buckets in the cache.
const BUCKETS_MAX: usize = 10_000;

/// Settings of buckets, each with the time at which they were read.
pub(crate) type BucketCache = BTreeMap<(TenantName, BucketName), (Monotonic, Arc<Bucket>)>;

/// The names of the options that have no effect, and that clients read back.
pub mod echo {
    /// `LocationConstraint`.
    pub const REGION: &str = "region";
    /// `BucketKeyEnabled`.
    pub const BUCKET_KEY: &str = "bucket-key";
    /// `MfaDelete`.
    pub const MFA_DELETE: &str = "mfa-delete";
    /// The bucket has a public access block, which may block nothing.
    pub const ACCESS_BLOCK: &str = "access-block";

    /// Sets an option, or removes it.
    pub fn set(name: &str, value: Option<impl ToString>) -> std::collections::BTreeMap<String, String> {
        [(name.to_owned(), value.map(|value| value.to_string()).unwrap_or_default())].into()
    }
}

/// The settings that a request gives a new bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewBucket {
    /// The bucket has object lock.
    pub with_lock: bool,
    /// The bucket's ownership controls say that the owner is enforced.
    pub is_owner_enforced: bool,
    /// Its tags.
    pub tags: BTreeMap<String, String>,
    /// The region that the bucket reports. A bucket that exists keeps its own.
    pub region: Option<String>,
}

impl<E: Env> Gateway<E> {
    /// The settings of a bucket, from the cache if they are there.
    pub(crate) async fn bucket_settings(
        &self,
        tenant: &TenantName,
        name: &BucketName,
    ) -> Result<Arc<Bucket>, Error> {
        let id = (tenant.clone(), name.clone());
        let now = self.env().clock().now();
        if let Some((since, known)) = self.bucket_cache().lock().get(&id)
            && now.since(*since) < CACHE_TTL
        {
            return Ok(known.clone());
        }
        let found = Arc::new(self.cluster().tenant(tenant.clone()).bucket(name.clone()).settings().await?);
        let mut buckets = self.bucket_cache().lock();
        if buckets.len() >= BUCKETS_MAX {
            buckets.clear();
        }
        buckets.insert(id, (now, found.clone()));
        Ok(found)
    }
}

impl<E: Env> RequestContext<E> {
    /// Makes sure that a bucket exists with these settings. As in S3, a bucket that exists already is not an error. That holds for keys
    /// that may not create buckets, too, because rclone asks before each upload.
    ///
    /// # Errors
    ///
    /// `BucketAlreadyOwnedByYou` when the existing bucket lacks the lock or has other tags; `AccessDenied`, `InvalidBucketName`.
    pub async fn ensure_bucket(&self, name: &str, new: NewBucket) -> Result<(), Error> {
        let NewBucket { with_lock, is_owner_enforced, tags, mut region } = new;
        check_tags(&tags, BUCKET_TAGS_MAX)?;
        if let Err(error) = self.create_bucket(name, with_lock).await {
            region = None;
            let may_exist = [Code::BucketAlreadyOwnedByYou, Code::AccessDenied, Code::InvalidBucketName];
            let found =
                if may_exist.contains(&error.code) { self.head_bucket(name).await.ok() } else { None };
            let has_other_tags =
                |found: &Bucket| !tags.is_empty() && !found.tags.is_empty() && found.tags != tags;
            if found.is_none_or(|found| with_lock && found.lock.is_none() || has_other_tags(&found)) {
                return Err(error);
            }
        }
        let set = SetBucket {
            is_owner_enforced: is_owner_enforced.then_some(true),
            tags: (!tags.is_empty()).then_some(Tags { tags }),
            echoes: region.map(|region| echo::set(echo::REGION, Some(region))).unwrap_or_default(),
            ..Default::default()
        };
        if set == SetBucket::default() { Ok(()) } else { self.set_bucket(name, set).await }
    }

    /// Creates a bucket. The name must be valid for every S3 client, though the cluster accepts other names, too.
    ///
    /// # Errors
    ///
    /// `BucketAlreadyOwnedByYou`, `AccessDenied`, `InvalidBucketName`.
    pub async fn create_bucket(&self, name: &str, with_lock: bool) -> Result<(), Error> {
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
    pub async fn delete_bucket(&self, name: &str) -> Result<(), Error> {
        let name = bucket_name(name)?;
        self.caller.may(Right::Configure, &name, b"")?;
        let deleted = self.tenant().delete_bucket(&name).await;
        self.forget_settings(&name);
        Ok(deleted?)
    }

    /// A bucket with its settings.
    ///
    /// # Errors
    ///
    /// `NoSuchBucket`, `AccessDenied`.
    pub async fn head_bucket(&self, name: &str) -> Result<Bucket, Error> {
        let parsed = bucket_name(name)?;
        self.caller.check_bucket(&parsed)?;
        let mut bucket = self.tenant().bucket(parsed).settings().await?;
        bucket.is_open_at_gateway |= self.is_open_here(name);
        Ok(bucket)
    }

    /// Changes the settings that `set` contains.
    ///
    /// # Errors
    ///
    /// `NoSuchBucket`, `AccessDenied`, `InvalidArgument`.
    pub async fn set_bucket(&self, name: &str, set: SetBucket) -> Result<(), Error> {
        let name = bucket_name(name)?;
        self.caller.may(Right::Configure, &name, b"")?;
        self.change_bucket(name, set).await
    }

    /// The caller has checked the client's rights.
    pub(crate) async fn change_bucket(&self, name: BucketName, set: SetBucket) -> Result<(), Error> {
        let suspends = set.versioning == Some(Versioning::Suspended.into());
        let set = self.tenant().bucket(name.clone()).set(set).await;
        self.forget_settings(&name);
        set.map_err(|error| match Error::from(error) {
            // Terraform recognises a locked bucket by the words of Amazon S3.
            error if suspends && error.code == Code::InvalidBucketState => Error::new(
                error.code,
                "An Object Lock configuration is present on this bucket, so the versioning state cannot be changed.",
            ),
            error => error,
        })
    }

    /// Makes the next call of [`settings`](Self::settings) ask the cluster.
    pub(crate) fn forget_settings(&self, name: &BucketName) {
        self.gateway().bucket_cache().lock().remove(&(self.caller.tenant.clone(), name.clone()));
    }

    /// Whether the cluster has refused a plain object because the bucket encrypts by now. The cache then has the new settings.
    pub(crate) async fn missed_encryption(&self, name: &BucketName, error: &Error) -> bool {
        if error.code != Code::InvalidBucketState {
            return false;
        }
        self.forget_settings(name);
        self.settings(name).await.is_ok_and(|settings| settings.encrypts)
    }

    /// The settings of a bucket. They may be a few seconds old.
    ///
    /// # Errors
    ///
    /// `NoSuchBucket`; when the cluster does not answer.
    pub async fn settings(&self, name: &BucketName) -> Result<Arc<Bucket>, Error> {
        self.gateway().bucket_settings(&self.caller.tenant, name).await
    }

    /// The buckets for which the caller's key has grants, by name.
    ///
    /// # Errors
    ///
    /// When the cluster does not answer.
    pub async fn list_buckets(&self) -> Result<Vec<Bucket>, Error> {
        let mut buckets = self.tenant().buckets().await?;
        buckets
            .retain(|bucket| bucket.name.parse().is_ok_and(|name| self.caller.check_bucket(&name).is_ok()));
        Ok(buckets)
    }
}

pub(crate) fn check_new_name(name: &str) -> Result<(), Error> {
    let is_good = name.len() >= 3
        && !["..", ".-", "-."].iter().any(|wrong| name.contains(wrong))
        && name.parse::<Ipv4Addr>().is_err();
    let text = format!(
        "{name:?} is not a valid bucket name: it must have 3 to 63 characters, must not be an IP address, and must not have a dot next to a dot or a hyphen"
    );
    if is_good { Ok(()) } else { Err(Error::new(Code::InvalidBucketName, text)) }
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
