//! The sealing of new values, and the contexts that bind them to their owners.

use bytes::Bytes;
use env::Rng;
use proto::wire::{AccessKey, Grant, TenantKey};

use super::{SealingKey, SealingKeyRing};
use crate::error::KeyError;
use crate::key_id::KeyId;
use crate::secret_key::SecretKey;

/// The sealing key that a cluster expects of new values. [`SealingKeyRing::current_key`] returns it.
#[derive(Clone, Debug)]
pub struct CurrentSealingKey(pub(crate) SealingKey);

impl CurrentSealingKey {
    /// The name of the key.
    pub fn id(&self) -> KeyId {
        self.0.id
    }

    /// Whether secrets and objects get format 1.
    pub fn is_legacy(&self) -> bool {
        self.0.is_legacy
    }

    /// Puts the sealed secret into an access key. A later change of its id, tenant, grants, networks or expiry needs a new seal.
    pub fn seal_secret(&self, rng: &impl Rng, key: AccessKey, secret: &str) -> AccessKey {
        let sealed_secret = if self.is_legacy() {
            self.0.secret.seal_legacy(rng, key.id.as_bytes(), secret.as_bytes())
        } else {
            with_secret_context(&key, |context| self.seal(rng, context, secret.as_bytes()))
        };
        AccessKey { sealed_secret, ..key }
    }

    /// Seals a short value in format 2. The first field of `context` names its purpose. A rotation makes the value invalid.
    pub fn seal(&self, rng: &impl Rng, context: &[&[u8]], plain: &[u8]) -> Bytes {
        self.0.secret.seal(rng, context, plain)
    }

    /// A random key for a tenant, with one wrap.
    ///
    /// # Errors
    ///
    /// When this is a legacy key.
    pub fn new_tenant_key(&self, rng: &impl Rng, tenant: &str) -> Result<TenantKey, KeyError> {
        self.wrap(rng, tenant, &SecretKey::random(rng))
    }

    /// The same tenant key with one wrap, by this sealing key.
    ///
    /// # Errors
    ///
    /// When `from` opens none of its wraps, or this is a legacy key.
    pub fn reseal_tenant_key(
        &self,
        rng: &impl Rng,
        from: &SealingKeyRing,
        tenant: &str,
        key: &TenantKey,
    ) -> Result<TenantKey, KeyError> {
        self.wrap(rng, tenant, &from.open_tenant_key(tenant, key)?)
    }

    pub(crate) fn wrap(&self, rng: &impl Rng, tenant: &str, key: &SecretKey) -> Result<TenantKey, KeyError> {
        if self.is_legacy() {
            return Err(KeyError::NoTenantKeys);
        }
        Ok(TenantKey::new(key.id().0, self.seal(rng, &tenant_key_context(tenant), &key.0)))
    }
}

pub(crate) fn tenant_key_context(tenant: &str) -> [&[u8]; 2] {
    [b"tenant key", tenant.as_bytes()]
}

/// Calls `work` with all fields of an access key that decide what its holder may do.
pub(crate) fn with_secret_context<T>(key: &AccessKey, work: impl FnOnce(&[&[u8]]) -> T) -> T {
    let encode = |grant: &Grant| grant.rights.iter().flat_map(|right| right.to_be_bytes()).collect();
    let (rights, expiry): (Vec<Vec<u8>>, _) =
        (key.grants.iter().map(encode).collect(), key.expires_ms.to_be_bytes());
    // A bound key has a purpose of its own. So it opens neither without its networks, nor with networks that pose as a grant.
    let network_count = (key.networks.len() as u64).to_be_bytes();
    let mut context: Vec<&[u8]> = Vec::new();
    if key.networks.is_empty() {
        context.push(b"access key");
    } else {
        context.extend([&b"bound access key"[..], &network_count]);
        context.extend(key.networks.iter().map(String::as_bytes));
    }
    context.extend([key.id.as_bytes(), key.tenant.as_bytes(), &expiry]);
    // The pattern names each field, so a new field of grants cannot be forgotten here.
    for (Grant { bucket, prefix, rights: _ }, rights) in key.grants.iter().zip(&rights) {
        context.extend([bucket.as_bytes(), prefix, rights]);
    }
    work(&context)
}
