//! Authentication by access key, and authorization by its grants.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use client::{Bucket, Cluster, Tenant};
use env::{Clock, Env, Lock, Monotonic};
use proto::wire::{AccessKey, Grant, Right};
use proto::{BucketName, ProfileName, TenantName};

use crate::buckets::KnownBuckets;
use crate::error::{Code, Refusal};
use crate::seal::SealingKey;
use crate::turns::{Turn, Turns};

/// How long a gateway uses cached access keys and settings of buckets.
pub(crate) const KEPT: Duration = Duration::from_secs(10);
/// Access keys in the cache, unknown ids included.
const KEYS_MAX: usize = 10_000;

/// State that all requests to a gateway share. Clones are the same gateway.
#[derive(Clone)]
pub struct Gateway<E: Env>(Arc<GatewayState<E>>);

struct GatewayState<E: Env> {
    env: E,
    cluster: Cluster<E>,
    sealing: SealingKey,
    settings: Settings,
    keys: Lock<BTreeMap<String, Known>>,
    pub(crate) buckets: Lock<KnownBuckets>,
    turns: Turns,
}

/// The settings of a gateway, which operators choose.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The profile of buckets that S3 clients create.
    pub profile: ProfileName,
    /// Buckets whose objects everyone may read without a signature, with their tenants.
    pub public: BTreeMap<BucketName, TenantName>,
    /// Sizes and times.
    pub limits: Limits,
}

/// Sizes and times for the handling of requests. The simulator has smaller ones.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Memory for the data in transit of all requests together.
    pub memory_bytes: u64,
    /// Smallest part of an upload, except for the last one.
    pub part_bytes_min: u64,
    /// An object of this size or more is stored in parts, even if it comes in one request …
    pub long_bytes: u64,
    /// … and each of these parts ends after this time.
    pub part_time: Duration,
}

impl Default for Limits {
    /// 2 GiB of memory, parts of 5 MiB; objects of 64 MiB or more end a part after half an hour.
    fn default() -> Self {
        Self {
            memory_bytes: 2 << 30,
            part_bytes_min: 5 << 20,
            long_bytes: 64 << 20,
            part_time: Duration::from_mins(30),
        }
    }
}

/// A cached answer of the cluster about an access key.
#[derive(Clone)]
struct Known {
    since: Monotonic,
    signer: Result<Arc<Signer>, Refusal>,
}

/// The holder of an access key.
#[derive(Debug)]
pub struct Signer {
    /// Tenant and grants.
    pub caller: Caller,
    /// Secret that requests are signed with.
    pub secret: String,
    expires_ms: u64,
}

/// An authenticated client.
#[derive(Clone, Debug, PartialEq)]
pub struct Caller {
    /// The tenant whose buckets the client uses.
    pub tenant: TenantName,
    /// The access key.
    pub key: String,
    grants: Vec<Grant>,
}

impl<E: Env> Gateway<E> {
    /// A gateway to a cluster. `sealing` opens the secrets of access keys.
    pub fn new(env: E, cluster: Cluster<E>, sealing: SealingKey, settings: Settings) -> Self {
        let turns = Turns::new(settings.limits.memory_bytes);
        let (keys, buckets) = Default::default();
        Self(Arc::new(GatewayState { env, cluster, sealing, settings, keys, buckets, turns }))
    }

    /// The host on which the gateway runs.
    pub fn env(&self) -> &E {
        &self.0.env
    }

    pub(crate) fn cluster(&self) -> &Cluster<E> {
        &self.0.cluster
    }

    /// The holder of this access key.
    ///
    /// # Errors
    ///
    /// `InvalidAccessKeyId` for an unknown or expired key; `SlowDown` when the cluster does not answer.
    pub async fn signer(&self, id: &str) -> Result<Arc<Signer>, Refusal> {
        let signer = match self.known(id) {
            Some(signer) => signer,
            None => self.ask(id).await,
        }?;
        if signer.expires_ms != 0 && self.0.cluster.now().as_millis() >= signer.expires_ms {
            let text = format!("access key {id} has expired: an operator makes a new one");
            return Err(Refusal::new(Code::InvalidAccessKeyId, text));
        }
        Ok(signer)
    }

    /// A client without a signature may read objects of public buckets, unless their tenant forbids it.
    ///
    /// # Errors
    ///
    /// `AccessDenied` for any other bucket.
    pub async fn visitor(&self, bucket: &str) -> Result<Caller, Refusal> {
        let found = bucket.parse().ok().and_then(|name: BucketName| self.0.settings.public.get(&name));
        let tenant = found.cloned().ok_or_else(|| {
            Refusal::new(Code::AccessDenied, "the request is not signed: sign it with an access key")
        })?;
        let rights = vec![Right::Read.into()];
        let grant = Grant { bucket: bucket.to_owned(), rights, ..Default::default() };
        let caller = Caller { tenant, key: "(none)".to_owned(), grants: vec![grant] };
        let access = self.work(caller.clone()).settings(&bucket_name(bucket)?).await?.public_access;
        if access.is_some_and(|access| access.ignores_lists || access.is_restricted) {
            let text = "the bucket's public access block forbids requests without a signature";
            return Err(Refusal::new(Code::AccessDenied, text));
        }
        Ok(caller)
    }

    fn known(&self, id: &str) -> Option<Result<Arc<Signer>, Refusal>> {
        let now = self.0.env.clock().now();
        let known = self.keys().get(id).cloned();
        known.filter(|known| now.since(known.since) < KEPT).map(|known| known.signer)
    }

    async fn ask(&self, id: &str) -> Result<Arc<Signer>, Refusal> {
        let since = self.0.env.clock().now();
        let signer = match self.0.cluster.access_key(id).await {
            Ok(key) => self.open(key).map(Arc::new),
            Err(error) => Err(error.into()),
        };
        // An unavailable cluster is not cached.
        if signer.as_ref().err().is_none_or(|refusal| refusal.code == Code::InvalidAccessKeyId) {
            let mut keys = self.keys();
            if keys.len() >= KEYS_MAX {
                keys.clear();
            }
            keys.insert(id.to_owned(), Known { since, signer: signer.clone() });
        }
        signer
    }

    fn open(&self, key: AccessKey) -> Result<Signer, Refusal> {
        let secret = self.0.sealing.open(&key.id, &key.sealed_secret);
        let secret = secret.map_err(|error| Refusal::new(Code::InternalError, error.to_string()))?;
        let caller = Caller { tenant: key.tenant.parse()?, key: key.id, grants: key.grants };
        Ok(Signer { caller, secret, expires_ms: key.expires_ms })
    }

    fn keys(&self) -> MutexGuard<'_, BTreeMap<String, Known>> {
        self.0.keys.lock()
    }

    /// Operations on behalf of a client.
    pub fn work(&self, caller: Caller) -> Work<E> {
        Work { gateway: self.clone(), caller, asks_bypass: false }
    }
}

impl Caller {
    /// Checks that the client has the right `right` for all keys of the bucket that begin with `prefix`, or for the bucket
    /// itself.
    ///
    /// # Errors
    ///
    /// `AccessDenied`, with the missing right.
    pub fn may(&self, right: Right, bucket: &BucketName, prefix: &[u8]) -> Result<(), Refusal> {
        let right_number = i32::from(right);
        let allows = |grant: &Grant| {
            is_of(grant, bucket) && prefix.starts_with(&grant.prefix) && grant.rights.contains(&right_number)
        };
        if self.grants.iter().any(allows) {
            return Ok(());
        }
        let what = match right {
            Right::Unspecified => "use",
            Right::Read => "read objects in",
            Right::Write => "write objects to",
            Right::Delete => "delete objects from",
            Right::List => "list",
            Right::Configure => "make, remove or change",
            Right::Lock => "lock objects in",
            Right::Bypass => "bypass locks in",
        };
        let text = format!(
            "access key {} may not {what} bucket {bucket} there: an operator makes keys that may",
            self.key
        );
        Err(Refusal::new(Code::AccessDenied, text))
    }

    /// Checks that one of the client's grants is for the bucket.
    ///
    /// # Errors
    ///
    /// `AccessDenied`.
    pub fn knows(&self, bucket: &BucketName) -> Result<(), Refusal> {
        if self.grants.iter().any(|grant| is_of(grant, bucket)) {
            return Ok(());
        }
        Err(Refusal::new(Code::AccessDenied, format!("access key {} is not for bucket {bucket}", self.key)))
    }
}

fn is_of(grant: &Grant, bucket: &BucketName) -> bool {
    grant.bucket.is_empty() || grant.bucket == bucket.as_str()
}

/// Operations on behalf of an authenticated client.
pub struct Work<E: Env> {
    gateway: Gateway<E>,
    /// The client.
    pub caller: Caller,
    /// Whether the request asks to override retentions in GOVERNANCE mode.
    pub asks_bypass: bool,
}

impl<E: Env> Work<E> {
    /// The host on which the gateway runs.
    pub fn env(&self) -> &E {
        self.gateway.env()
    }

    pub(crate) fn now(&self) -> proto::Timestamp {
        self.gateway.0.cluster.now()
    }

    pub(crate) fn sealing(&self) -> &SealingKey {
        &self.gateway.0.sealing
    }

    pub(crate) fn known_buckets(&self) -> &Lock<KnownBuckets> {
        &self.gateway.0.buckets
    }

    pub(crate) fn limits(&self) -> &Limits {
        &self.gateway.0.settings.limits
    }

    /// Whether everyone may read the objects of this bucket.
    pub fn is_public(&self, bucket: &str) -> bool {
        let public = &self.gateway.0.settings.public;
        bucket.parse().is_ok_and(|name: BucketName| public.get(&name) == Some(&self.caller.tenant))
    }

    /// Waits until the request may transfer this many bytes.
    pub(crate) async fn turn(&self, bytes: u64) -> Result<Turn, Refusal> {
        self.gateway.0.turns.take(self.env().clock(), &self.caller.tenant, bytes).await
    }

    pub(crate) fn profile(&self) -> &ProfileName {
        &self.gateway.0.settings.profile
    }

    pub(crate) fn tenant(&self) -> Tenant<E> {
        self.gateway.0.cluster.tenant(self.caller.tenant.clone())
    }

    /// The bucket, if the client has this right on keys with the prefix `prefix`.
    pub(crate) fn bucket(&self, right: Right, name: &str, prefix: &[u8]) -> Result<Bucket<E>, Refusal> {
        let name = bucket_name(name)?;
        self.caller.may(right, &name, prefix)?;
        Ok(self.tenant().bucket(name))
    }
}

/// Parses a bucket's name from a request.
pub(crate) fn bucket_name(text: &str) -> Result<BucketName, Refusal> {
    text.parse()
        .map_err(|error: proto::InvalidInput| Refusal::new(Code::InvalidBucketName, error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn grant(bucket: &str, prefix: &'static str, rights: &[Right]) -> Grant {
        let rights = rights.iter().map(|right| i32::from(*right)).collect();
        Grant { bucket: bucket.into(), prefix: prefix.into(), rights }
    }

    /// A grant gives the rights that it names, and no others.
    #[test]
    fn grants_are_kept() {
        let grants =
            vec![grant("backup", "2026/", &[Right::Read, Right::Write]), grant("", "", &[Right::List])];
        let caller = Caller { tenant: "dijon".parse().unwrap(), key: "AKIA".into(), grants };
        let [backup, other] = ["backup", "other"].map(|name| name.parse().unwrap());
        for (right, bucket, key, is_allowed) in [
            (Right::Write, &backup, "2026/a", true),
            (Right::Write, &backup, "2025/a", false),
            (Right::Delete, &backup, "2026/a", false),
            (Right::Write, &other, "2026/a", false),
            (Right::List, &other, "", true),
            (Right::Configure, &other, "", false),
        ] {
            let found = caller.may(right, bucket, key.as_bytes()).map_err(|refusal| refusal.code);
            assert_eq!(found.is_ok(), is_allowed, "{right:?} {bucket} {key}");
            assert!(is_allowed || found == Err(Code::AccessDenied));
        }
        let narrow = Caller { grants: caller.grants[..1].to_vec(), ..caller };
        assert!(narrow.knows(&backup).is_ok() && narrow.knows(&other).is_err());
    }
}
