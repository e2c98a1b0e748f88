//! The sealing keys and tenant keys in a gateway's memory, and its reports about them.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use env::{Clock, Env, Monotonic, Rng};
use keys::{KeyError, KeyId, SealingKeyRing, TenantKeychain};
use proto::TenantName;
use proto::limits::KEY_REPORT_MS;
use proto::wire::{RelayKeys, ReportSealingKeys};
use tracing::{debug, warn};

use crate::access::{Caller, Gateway};

/// A gateway uses a cached tenant key at most this long after it has asked for the key. This bounds the delay of an erasure.
pub const TENANT_KEY_TTL: Duration = Duration::from_secs(10);
/// The longest time between two reports in which a gateway answers services. The leader still counts the gateway as running then.
const DELIVERY_TIME_MAX: Duration = Duration::from_millis(KEY_REPORT_MS);
/// The most tenants in the cache.
const TENANTS_MAX: usize = 10_000;

pub(crate) struct KeyCache {
    ring: SealingKeyRing,
    tenants: BTreeMap<TenantName, (Monotonic, Arc<TenantKeychain>)>,
}

impl KeyCache {
    pub(crate) fn new(ring: SealingKeyRing) -> Self {
        Self { ring, tenants: BTreeMap::new() }
    }
}

impl<E: Env> Gateway<E> {
    /// The sealing keys.
    pub fn ring(&self) -> SealingKeyRing {
        self.key_cache().read().ring.clone()
    }

    /// Replaces the sealing keys while the gateway serves. If they differ, it forgets all that the old ones have opened.
    pub fn set_ring(&self, ring: SealingKeyRing) {
        if self.ring() != ring {
            *self.key_cache().write() = KeyCache::new(ring);
            self.forget_access_keys();
            self.health().forget_unsealing();
        }
    }

    /// The keys for a tenant's new values. The tenant gets its first key if it has none.
    pub(crate) async fn keys_for_writing(
        &self,
        tenant: &TenantName,
    ) -> Result<Arc<TenantKeychain>, KeyError> {
        if let Some(keys) = self.cached_keys(tenant).filter(|keys| keys.can_write(tenant.as_str())) {
            return Ok(keys);
        }
        self.cache_keys(
            tenant,
            Box::pin(TenantKeychain::for_writing(self.cluster(), self.ring(), tenant.as_str())),
        )
        .await
    }

    /// The keys for a client's new object. A server that pretends to be below level 3 cannot get format 1 from a client of format 2.
    pub(crate) async fn keys_for_object(&self, caller: &Caller) -> Result<Arc<TenantKeychain>, KeyError> {
        // The first answer may be a cached one from before the first rotation.
        for _ in 0..2 {
            let keys = self.keys_for_writing(&caller.tenant).await?;
            if !(keys.writes_legacy() && caller.has_tenant_keys) {
                return Ok(keys);
            }
            self.key_cache().write().tenants.remove(&caller.tenant);
        }
        Err(KeyError::NoTenantKeys)
    }

    /// The keys for a sealed value of a tenant.
    pub(crate) async fn keys_for_reading(
        &self,
        tenant: &TenantName,
        sealed: &[u8],
    ) -> Result<Arc<TenantKeychain>, KeyError> {
        let Some(id) = KeyId::of_sealed(sealed) else {
            return Ok(Arc::new(TenantKeychain::new(self.ring())));
        };
        if let Some(keys) = self.cached_keys(tenant).filter(|keys| keys.has_open_key(tenant.as_str(), id)) {
            return Ok(keys);
        }
        self.cache_keys(
            tenant,
            Box::pin(TenantKeychain::for_reading(self.cluster(), self.ring(), tenant.as_str())),
        )
        .await
    }

    /// Tells the leader which sealing keys are active here, and drops tenant keys that are old or may have changed.
    pub(crate) async fn report_sealing_keys(&self) -> Infallible {
        let (clock, instance, mut known) = (self.env().clock(), self.env().rng().u64(), None);
        loop {
            let ring = self.ring();
            let ids: Vec<u64> = ring.active().map(|key| key.id.0).collect();
            let retired_legacy_keys = ring
                .keys()
                .iter()
                .filter(|key| key.is_legacy && key.is_retired)
                .map(|key| key.id.0)
                .collect();
            let public_buckets =
                self.settings().public.iter().map(|(bucket, tenant)| format!("{tenant}/{bucket}")).collect();
            match self
                .cluster()
                .ask(ReportSealingKeys {
                    instance,
                    keys: ids.clone(),
                    retired_legacy_keys,
                    public_buckets,
                    delivers_keys: true,
                })
                .await
            {
                Ok(reply) => {
                    let current = reply.sealing.map_or(0, |sealing| sealing.current);
                    self.health().note_missing_key(if ids.contains(&current) { 0 } else { current });
                    if known.replace((current, reply.keys_version)) != known {
                        self.key_cache().write().tenants.clear();
                    }
                    if reply.has_requests {
                        // The reports must go on, however many services wait.
                        let delivery = clock.timeout(DELIVERY_TIME_MAX, Box::pin(self.deliver_keys())).await;
                        if let Ok(Err(error)) = delivery {
                            debug!(%error, "services have not got their keys");
                        }
                    }
                }
                Err(error) => debug!(%error, "the sealing keys were not reported"),
            }
            let now = clock.now();
            self.key_cache().write().tenants.retain(|_, (since, _)| now.since(*since) < TENANT_KEY_TTL);
            clock.sleep(Duration::from_millis(KEY_REPORT_MS)).await;
        }
    }

    /// Answers the requests of services for the keys of their tenants.
    async fn deliver_keys(&self) -> Result<(), client::Error> {
        let cluster = self.cluster();
        for request in cluster.ask(RelayKeys::default()).await?.requests {
            let answer = keys::delivery::answer(cluster, self.ring(), &request).await?;
            if !answer.failure.is_empty() {
                warn!(tenant = request.tenant, reason = answer.failure, "a service gets no keys");
            }
            cluster.ask(RelayKeys { answer: Some(answer) }).await?;
        }
        Ok(())
    }

    fn cached_keys(&self, tenant: &TenantName) -> Option<Arc<TenantKeychain>> {
        let (since, keys) = self.key_cache().read().tenants.get(tenant)?.clone();
        (self.env().clock().now().since(since) < TENANT_KEY_TTL).then_some(keys)
    }

    async fn cache_keys(
        &self,
        tenant: &TenantName,
        fetch: impl Future<Output = Result<TenantKeychain, KeyError>>,
    ) -> Result<Arc<TenantKeychain>, KeyError> {
        let since = self.env().clock().now();
        let keys = Arc::new(fetch.await?);
        let mut cache = self.key_cache().write();
        if cache.tenants.len() >= TENANTS_MAX {
            cache.tenants.pop_first();
        }
        // The ring may have been replaced during the call.
        if cache.ring == *keys.ring() {
            cache.tenants.insert(tenant.clone(), (since, keys.clone()));
        }
        Ok(keys)
    }
}
