//! Authentication by access key, and authorization by its grants.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use client::{Bucket, Cluster, Tenant};
use env::fair::Party;
use env::{Clock, Env, Lock, Monotonic, SharedLock};
use keys::{KeyId, SealingKeyRing};
use proto::limits::ACCESS_KEY_BYTES_MAX;
use proto::network::Network;
use proto::text::quoted;
use proto::wire::{AccessKey, Grant, RateLimit, Right};
use proto::{BucketName, ProfileName, TenantName};
use tokio::sync::Semaphore;

use crate::access_key_use::KeyUses;
use crate::buckets::BucketCache;
use crate::error::{Code, Error};
use crate::health::Health;
use crate::key_cache::KeyCache;
use crate::limits::{Limits, RateOwner, Resources};
use crate::public::{PublicBucket, PublicLookups};
use crate::records::Journal;

/// How long a gateway uses cached access keys and settings of buckets.
pub(crate) const CACHE_TTL: Duration = Duration::from_secs(10);
/// Access keys in the cache, unknown ids included.
const KEYS_MAX: usize = 10_000;
/// Concurrent queries to the cluster for clients that are not authenticated yet.
const LOOKUPS_MAX: usize = 32;
/// The timeout of such a query, including its time in the queue.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);

/// State that all requests to a gateway share. Clones are the same gateway.
#[derive(Clone)]
pub struct Gateway<E: Env>(Arc<GatewayState<E>>);

struct GatewayState<E: Env> {
    env: E,
    cluster: Cluster<E>,
    key_cache: SharedLock<KeyCache>,
    settings: Settings,
    keys: SharedLock<BTreeMap<String, CachedKey>>,
    key_uses: Lock<KeyUses>,
    journal: Lock<Journal>,
    lookups: Semaphore,
    public_lookups: PublicLookups,
    buckets: Lock<BucketCache>,
    resources: Resources,
    health: Health,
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

/// A cached answer of the cluster about an access key.
#[derive(Clone)]
struct CachedKey {
    since: Monotonic,
    signer: Result<Arc<Signer>, Error>,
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
    /// The access key; `None` for an anonymous reader of a public bucket.
    pub key: Option<String>,
    grants: Vec<Grant>,
    pub(crate) rate_limit: RateLimit,
    /// The secret of the access key has format 2, which proves that the cluster has tenant keys.
    pub(crate) has_tenant_keys: bool,
    /// The bucket of an anonymous reader.
    pub public: Option<Arc<PublicBucket>>,
    /// The key works only from these networks, unless there is none.
    pub(crate) networks: Arc<[Network]>,
    /// The address of the client, once [`Gateway::accept`] has checked it.
    pub(crate) address: Option<IpAddr>,
    /// The cluster has confirmed the access key at this time, or later.
    pub(crate) valid_at: Monotonic,
}

impl<E: Env> Gateway<E> {
    /// A gateway to a cluster. `ring` opens the secrets of access keys, and the keys of tenants.
    pub fn new(env: E, cluster: Cluster<E>, ring: SealingKeyRing, settings: Settings) -> Self {
        let (resources, lookups) = (Resources::new(&settings.limits), Semaphore::new(LOOKUPS_MAX));
        let (keys, key_uses, buckets, health) = Default::default();
        Self(Arc::new(GatewayState {
            journal: Lock::new(Journal::new(cluster.now())),
            env,
            cluster,
            key_cache: SharedLock::new(KeyCache::new(ring)),
            settings,
            keys,
            key_uses,
            lookups,
            public_lookups: PublicLookups::default(),
            buckets,
            resources,
            health,
        }))
    }

    /// The host on which the gateway runs.
    pub fn env(&self) -> &E {
        &self.0.env
    }

    pub(crate) fn cluster(&self) -> &Cluster<E> {
        &self.0.cluster
    }

    pub(crate) fn resources(&self) -> &Resources {
        &self.0.resources
    }

    pub(crate) fn settings(&self) -> &Settings {
        &self.0.settings
    }

    pub(crate) fn key_cache(&self) -> &SharedLock<KeyCache> {
        &self.0.key_cache
    }

    pub(crate) fn forget_access_keys(&self) {
        self.0.keys.write().clear();
    }

    pub(crate) fn forget_access_key(&self, id: &str) {
        self.0.keys.write().remove(id);
    }

    pub(crate) fn journal(&self) -> &Lock<Journal> {
        &self.0.journal
    }

    pub(crate) fn key_uses(&self) -> &Lock<KeyUses> {
        &self.0.key_uses
    }

    pub(crate) fn public_lookups(&self) -> &PublicLookups {
        &self.0.public_lookups
    }

    pub(crate) fn bucket_cache(&self) -> &Lock<BucketCache> {
        &self.0.buckets
    }

    pub(crate) fn health(&self) -> &Health {
        &self.0.health
    }

    /// The holder of this access key.
    ///
    /// # Errors
    ///
    /// `InvalidAccessKeyId` for an unknown or expired key; `AccessDenied` for a suspended key; `SlowDown` when the cluster does not
    /// answer; `ServiceUnavailable` when it refuses the gateway.
    pub async fn signer(&self, id: &str) -> Result<Arc<Signer>, Error> {
        if id.len() > ACCESS_KEY_BYTES_MAX {
            let text = format!("the access key ID is longer than {ACCESS_KEY_BYTES_MAX} characters");
            return Err(self.over_limit("key-id", Code::InvalidAccessKeyId, text));
        }
        let signer = match self.cached_key(id) {
            Some(signer) => signer,
            // A key that is in use does not wait behind a flood of unknown ids.
            None if self.0.keys.read().get(id).is_some_and(|cached| cached.signer.is_ok()) => {
                Box::pin(self.fetch_key(id)).await
            }
            None => Box::pin(self.look_up(self.fetch_key(id))).await,
        }?;
        if signer.expires_ms != 0 && self.0.cluster.now().as_millis() >= signer.expires_ms {
            let text = format!("access key {id} has expired: ask an operator for a new one");
            return Err(Error::new(Code::InvalidAccessKeyId, text));
        }
        Ok(signer)
    }

    /// Asks the cluster on behalf of a client that is not authenticated. Only a few such queries run at a time.
    pub(crate) async fn look_up<T: Send>(
        &self,
        query: impl Future<Output = Result<T, Error>> + Send,
    ) -> Result<T, Error> {
        self.in_time(async {
            let _permit = self.0.lookups.acquire().await;
            query.await
        })
        .await
    }

    /// Limits the time of a query for a client that is not authenticated, with its time in a queue.
    pub(crate) async fn in_time<T: Send>(
        &self,
        response: impl Future<Output = Result<T, Error>> + Send,
    ) -> Result<T, Error> {
        let late =
            |_| Err(Error::new(Code::SlowDown, "the metadata service is not responding: try again later"));
        self.env().clock().timeout(LOOKUP_TIMEOUT, response).await.unwrap_or_else(late)
    }

    fn cached_key(&self, id: &str) -> Option<Result<Arc<Signer>, Error>> {
        let now = self.0.env.clock().now();
        let cached = self.0.keys.read().get(id).cloned();
        cached.filter(|cached| now.since(cached.since) < CACHE_TTL).map(|cached| cached.signer)
    }

    async fn fetch_key(&self, id: &str) -> Result<Arc<Signer>, Error> {
        // Another request may have asked while this one waited.
        if let Some(signer) = self.cached_key(id) {
            return signer;
        }
        let since = self.0.env.clock().now();
        let signer = match self.0.cluster.access_key(id).await {
            Ok(key) => self.open(key, since).map(Arc::new),
            Err(error) => Err(error.into()),
        };
        // An unavailable cluster is not cached.
        let is_refusal = |error: &Error| matches!(error.code, Code::InvalidAccessKeyId | Code::AccessDenied);
        if signer.as_ref().err().is_none_or(is_refusal) {
            let mut keys = self.0.keys.write();
            if keys.len() >= KEYS_MAX {
                // A flood of unknown ids must not push out the real keys.
                keys.retain(|_, cached| cached.signer.is_ok());
                if keys.len() > KEYS_MAX / 2 {
                    keys.clear();
                }
            }
            keys.insert(id.to_owned(), CachedKey { since, signer: signer.clone() });
        }
        signer
    }

    fn open(&self, key: AccessKey, valid_at: Monotonic) -> Result<Signer, Error> {
        let secret = self.ring().open_secret(&key);
        self.0.health.note_unsealing(secret.is_ok());
        let secret = secret.map_err(|error| {
            Error::new(
                Code::InternalError,
                format!("the secret of access key {} cannot be read: {error}", key.id),
            )
        })?;
        let has_tenant_keys = KeyId::of_sealed(&key.sealed_secret).is_some();
        let rate_limit = key.rate_limit.unwrap_or_default();
        let networks = key.networks.iter().map(|network| network.parse()).collect::<Result<_, _>>()?;
        let caller = Caller {
            networks,
            address: None,
            valid_at,
            tenant: key.tenant.parse()?,
            key: Some(key.id),
            grants: key.grants,
            rate_limit,
            has_tenant_keys,
            public: None,
        };
        Ok(Signer { caller, secret, expires_ms: key.expires_ms })
    }

    /// Operations on behalf of a client.
    pub fn context(&self, caller: Caller) -> RequestContext<E> {
        let cluster = self.cluster().serving(caller.party(), caller.key.as_deref());
        RequestContext { gateway: self.clone(), cluster, caller, requests_bypass: false }
    }
}

impl Caller {
    /// A reader without a signature. [`public`](crate::public) decides on each object and listing.
    pub(crate) fn anonymous(public: PublicBucket) -> Self {
        let rights = vec![Right::Read.into(), Right::List.into()];
        Self {
            tenant: public.tenant.clone(),
            key: None,
            grants: vec![Grant { bucket: public.settings.name.clone(), rights, ..Default::default() }],
            rate_limit: public.settings.rate_limit.unwrap_or_default(),
            has_tenant_keys: false,
            public: Some(Arc::new(public)),
            networks: Arc::default(),
            address: None,
            valid_at: Monotonic::default(),
        }
    }

    /// The gateway itself, or an operator, in the bucket of the records of reads.
    pub(crate) fn of_records(tenant: TenantName, bucket: &str) -> Self {
        let rights = vec![Right::Read.into(), Right::Write.into()];
        Self {
            tenant,
            key: None,
            grants: vec![Grant { bucket: bucket.to_owned(), rights, ..Default::default() }],
            rate_limit: RateLimit::default(),
            has_tenant_keys: false,
            public: None,
            networks: Arc::default(),
            address: None,
            valid_at: Monotonic::default(),
        }
    }

    pub(crate) fn party(&self) -> Party {
        if self.key.is_some() { Party::Tenant(proto::TenantTag::of(&self.tenant)) } else { Party::Anonymous }
    }

    pub(crate) fn rate_owner(&self) -> RateOwner {
        (self.tenant.clone(), self.party())
    }

    fn name(&self) -> String {
        self.key
            .as_ref()
            .map_or_else(|| "a request without a signature".to_owned(), |key| format!("access key {key}"))
    }

    /// Checks that the client has the right `right` for all keys of the bucket that begin with `prefix`, or for the bucket
    /// itself.
    ///
    /// # Errors
    ///
    /// `AccessDenied`, with the missing right.
    pub fn may(&self, right: Right, bucket: &BucketName, prefix: &[u8]) -> Result<(), Error> {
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
            Right::Configure => "create, delete or configure",
            Right::Lock => "lock objects in",
            Right::Bypass => "bypass locks in",
            Right::DeleteVersions => "delete versions from",
        };
        let scope = if prefix.is_empty() { String::new() } else { format!(" at {}", quoted(prefix)) };
        let text = format!(
            "{} may not {what} bucket {bucket}{scope}: ask an operator for an access key with this permission",
            self.name()
        );
        Err(Error::new(Code::AccessDenied, text))
    }

    /// Checks that one of the client's grants is for the bucket.
    ///
    /// # Errors
    ///
    /// `AccessDenied`.
    pub fn check_bucket(&self, bucket: &BucketName) -> Result<(), Error> {
        if self.grants.iter().any(|grant| is_of(grant, bucket)) {
            return Ok(());
        }
        Err(Error::new(
            Code::AccessDenied,
            format!(
                "{} has no permissions for bucket {bucket}: ask an operator for an access key that does",
                self.name()
            ),
        ))
    }
}

fn is_of(grant: &Grant, bucket: &BucketName) -> bool {
    grant.bucket.is_empty() || grant.bucket == bucket.as_str()
}

/// Operations on behalf of an authenticated client.
#[derive(Clone)]
pub struct RequestContext<E: Env> {
    gateway: Gateway<E>,
    /// Its calls name the client's access key.
    cluster: Cluster<E>,
    /// The client.
    pub caller: Caller,
    /// Whether the request asks to override retentions in GOVERNANCE mode.
    pub(crate) requests_bypass: bool,
}

impl<E: Env> RequestContext<E> {
    /// The host on which the gateway runs.
    pub fn env(&self) -> &E {
        self.gateway.env()
    }

    pub(crate) fn now(&self) -> proto::Timestamp {
        self.gateway.0.cluster.now()
    }

    pub(crate) fn limits(&self) -> &Limits {
        &self.gateway.0.settings.limits
    }

    /// Whether this gateway's setting `public` names the bucket.
    pub(crate) fn is_open_here(&self, bucket: &str) -> bool {
        let public = &self.gateway.0.settings.public;
        bucket.parse().is_ok_and(|name: BucketName| public.get(&name) == Some(&self.caller.tenant))
    }

    /// The same operations for a request that does or does not ask to override retentions in GOVERNANCE mode.
    #[must_use]
    pub fn with_bypass(&self, requests_bypass: bool) -> Self {
        Self { requests_bypass, ..self.clone() }
    }

    /// The gateway that serves the request.
    pub fn gateway(&self) -> &Gateway<E> {
        &self.gateway
    }

    pub(crate) fn resources(&self) -> &Resources {
        self.gateway.resources()
    }

    pub(crate) fn profile(&self) -> &ProfileName {
        &self.gateway.settings().profile
    }

    pub(crate) fn tenant(&self) -> Tenant<E> {
        self.cluster.tenant(self.caller.tenant.clone())
    }

    /// The bucket, if the client has this right on keys with the prefix `prefix`.
    pub(crate) fn bucket(&self, right: Right, name: &str, prefix: &[u8]) -> Result<Bucket<E>, Error> {
        let name = bucket_name(name)?;
        self.caller.may(right, &name, prefix)?;
        Ok(self.tenant().bucket(name))
    }
}

/// Parses a bucket's name from a request.
///
/// # Errors
///
/// `InvalidBucketName`.
pub fn bucket_name(text: &str) -> Result<BucketName, Error> {
    text.parse().map_err(|error: proto::InvalidInput| Error::new(Code::InvalidBucketName, error.to_string()))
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
        let (tenant, key) = ("dijon".parse().unwrap(), Some("AKIA".into()));
        let caller = Caller {
            tenant,
            key,
            grants,
            has_tenant_keys: true,
            ..Caller::of_records("other".parse().unwrap(), "")
        };
        let [backup, other] = ["backup", "other"].map(|name| name.parse().unwrap());
        for (right, bucket, key, is_allowed) in [
            (Right::Write, &backup, "2026/a", true),
            (Right::Write, &backup, "2025/a", false),
            (Right::Delete, &backup, "2026/a", false),
            (Right::Write, &other, "2026/a", false),
            (Right::List, &other, "", true),
            (Right::Configure, &other, "", false),
        ] {
            let found = caller.may(right, bucket, key.as_bytes()).map_err(|error| error.code);
            assert_eq!(found.is_ok(), is_allowed, "{right:?} {bucket} {key}");
            assert!(is_allowed || found == Err(Code::AccessDenied));
        }
        let narrow = Caller { grants: caller.grants[..1].to_vec(), ..caller };
        assert!(narrow.check_bucket(&backup).is_ok() && narrow.check_bucket(&other).is_err());
    }
}
