//! The state that all calls of a service share.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use env::{Clock, Env, Lock, Monotonic};
use proto::{BucketName, ErrorCode, TenantName, wire};

use crate::error::{Error, passing};
use crate::memory::Memory;
use crate::tenant_keys::TenantKeys;

/// Short puts rely for this time on the answer whether their bucket encrypts. Asking each time would double their cost.
const SETTING_KEPT_FOR: Duration = Duration::from_secs(2);
/// The most buckets whose setting is kept.
const BUCKETS_MAX: usize = 1024;

/// The kind of certificate that a program has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holder {
    /// That of a tenant or a writer. Gateways give it the keys of its tenant.
    Service,
    /// That of an operator or another role, which gets no keys.
    Other,
}

/// A program's connection to a cluster. All clones share it.
#[derive(Clone)]
pub struct Service<E: Env>(pub(crate) Arc<Shared<E>>);

pub(crate) struct Shared<E: Env> {
    pub(crate) cluster: client::Cluster<E>,
    pub(crate) holder: Holder,
    pub(crate) keys: TenantKeys,
    pub(crate) memory: Option<Arc<Memory<E>>>,
    /// Whether each bucket encrypts, and the time of the question.
    encrypting: Lock<BTreeMap<(TenantName, BucketName), (bool, Monotonic)>>,
}

impl<E: Env> Service<E> {
    /// With `memory_bytes`, all transfers together keep at most that many bytes of stripes in memory.
    pub fn new(cluster: &client::Cluster<E>, holder: Holder, memory_bytes: Option<u64>) -> Self {
        let memory =
            memory_bytes.map(|bytes| Memory::new(cluster.env().clock().clone(), bytes, cluster.timeout()));
        let cluster = cluster.remembering_changes();
        Self(Arc::new(Shared {
            cluster,
            holder,
            keys: TenantKeys::default(),
            memory,
            encrypting: Lock::default(),
        }))
    }

    /// The client for the calls that need no keys. Its changes may be repeated.
    pub fn client(&self) -> &client::Cluster<E> {
        &self.0.cluster
    }

    /// The bytes that transfers have taken of the limit. 0 without a limit.
    pub fn memory_in_use(&self) -> u64 {
        self.0.memory.as_ref().map_or(0, |memory| memory.in_use())
    }

    /// A handle for one bucket. This method sends no request.
    pub fn bucket(&self, tenant: TenantName, name: BucketName) -> Bucket<E> {
        Bucket { client: self.0.cluster.tenant(tenant).bucket(name), shared: self.0.clone() }
    }
}

/// A bucket, whose objects are encrypted and decrypted as it asks.
#[derive(Clone)]
pub struct Bucket<E: Env> {
    pub(crate) client: client::Bucket<E>,
    pub(crate) shared: Arc<Shared<E>>,
}

impl<E: Env> fmt::Debug for Bucket<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.client.fmt(f)
    }
}

/// The cost of an outdated answer to the question whether a bucket encrypts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stakes {
    /// Few plain bytes would be written before the cluster refuses them.
    Low,
    High,
}

impl<E: Env> Bucket<E> {
    /// The client for the calls that need no keys. It shows stored bytes and sizes.
    pub fn client(&self) -> &client::Bucket<E> {
        &self.client
    }

    /// Forgets whether the bucket encrypts, after a change of that setting.
    pub fn forget_setting(&self) {
        self.shared.encrypting.lock().remove(&self.name());
    }

    fn name(&self) -> (TenantName, BucketName) {
        (self.client.tenant().clone(), self.client.name().clone())
    }

    /// Whether new objects have to be encrypted, by the bucket's setting or by the tenant's requirement.
    pub(crate) async fn encrypts(&self, stakes: Stakes, timeout: Duration) -> Result<bool, client::Error> {
        let name = self.name();
        let now = self.client.env().clock().now();
        let known = self.shared.encrypting.lock().get(&name).copied();
        if let Some((encrypts, since)) = known
            && now.since(since) < SETTING_KEPT_FOR
            && (encrypts || stakes == Stakes::Low)
        {
            return Ok(encrypts);
        }

        let list = wire::ListBuckets { tenant: name.0.to_string(), bucket: name.1.to_string() };
        let buckets = self.shared.cluster.ask_within(list, timeout).await?.buckets;
        // A server of the first release lists all buckets.
        let encrypts = buckets.iter().any(|bucket| bucket.name == name.1.as_str() && bucket.encrypts);
        let mut known = self.shared.encrypting.lock();
        if known.len() >= BUCKETS_MAX {
            known.pop_first();
        }
        known.insert(name, (encrypts, now));
        Ok(encrypts)
    }

    /// The error for a plain object that was refused. If the bucket has begun to encrypt meanwhile, a repeat will succeed.
    pub(crate) async fn explain_refusal(&self, error: Error) -> Error {
        if error.code() != Some(ErrorCode::WrongBucketState) {
            return error;
        }
        match self.encrypts(Stakes::High, self.shared.cluster.timeout()).await {
            Ok(false) => error,
            Ok(true) => {
                let text =
                    format!("bucket {} has begun to encrypt during this call: repeat it", self.client.name());
                Error::from(passing(text)).in_put()
            }
            Err(unanswered) => Error::from(unanswered).in_put(),
        }
    }
}
