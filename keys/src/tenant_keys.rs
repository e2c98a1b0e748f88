//! The keys of tenants. A sealing key wraps them, and they wrap the keys of objects.

use std::collections::BTreeMap;

use bytes::Bytes;
use client::Cluster;
use env::{Env, Rng};
use proto::wire::{AccessKey, Encryption, GetTenantKeysReply, KeyOrigin, S3Facts, TenantKey, TenantKeys};
use proto::{ErrorCode, TenantName};

use crate::cipher::{Cipher, CustomerKey, PartsKey};
use crate::error::KeyError;
use crate::key_id::KeyId;
use crate::sealing_keys::{CurrentSealingKey, SealingKeyRing, from_level_3};
use crate::secret_key::SecretKey;

/// The purpose of an object's sealed key.
const OBJECT: &[u8] = b"object";

/// A ring, and the tenant keys that it has opened.
#[derive(Clone, Debug)]
pub struct TenantKeychain {
    ring: SealingKeyRing,
    tenants: BTreeMap<String, Vec<OpenedKey>>,
    /// Present while the cluster writes format 1.
    legacy: Option<CurrentSealingKey>,
}

#[derive(Clone, Debug)]
struct OpenedKey {
    id: KeyId,
    key: Result<SecretKey, KeyError>,
    /// The key belongs to a removed tenant of the same name.
    is_former: bool,
}

impl TenantKeychain {
    /// A keychain without tenant keys.
    pub fn new(ring: SealingKeyRing) -> Self {
        Self { ring, tenants: BTreeMap::new(), legacy: None }
    }

    /// The keys that the cluster has for a tenant.
    ///
    /// # Errors
    ///
    /// When the cluster is unresponsive. A key that cannot be opened is an error only when it is needed.
    pub async fn for_reading<E: Env>(
        cluster: &Cluster<E>,
        ring: SealingKeyRing,
        tenant: &str,
    ) -> Result<Self, KeyError> {
        Ok(Self::of_reply(ring, from_level_3(cluster.tenant_keys(&name(tenant)?).await)?.as_ref()))
    }

    /// The keys of a tenant, which gets its first key if it has none.
    ///
    /// # Errors
    ///
    /// When the cluster is unresponsive or refuses a new key, or the ring lacks the cluster's sealing key.
    pub async fn for_writing<E: Env>(
        cluster: &Cluster<E>,
        ring: SealingKeyRing,
        tenant: &str,
    ) -> Result<Self, KeyError> {
        if ring.is_legacy() {
            return Ok(Self::of_reply(ring, None));
        }
        let (name, rng) = (name(tenant)?, cluster.env().rng());
        let attempt = || async {
            let reply = from_level_3(cluster.tenant_keys(&name).await)?;
            let has_key = reply.iter().flat_map(|reply| &reply.keys).any(|row| !row.needs_key());
            let current_key = ring.choose(reply.as_ref().map(current_of));
            if has_key || current_key.as_ref().is_ok_and(CurrentSealingKey::is_legacy) {
                return Ok(reply);
            }
            let key = current_key?.new_tenant_key(rng, tenant)?;
            Ok(Some(cluster.add_tenant_key(&name, key, KeyOrigin::FirstUse).await?))
        };
        let reply = match attempt().await {
            // A rotation has begun between the two calls.
            Err(KeyError::Cluster(error)) if error.code() == Some(ErrorCode::StaleKey) => attempt().await,
            reply => reply,
        };
        Ok(Self::of_reply(ring, reply?.as_ref()))
    }

    /// The sealing keys.
    pub fn ring(&self) -> &SealingKeyRing {
        &self.ring
    }

    /// Opens a key of a tenant. The last new key encrypts new objects.
    ///
    /// # Errors
    ///
    /// When the ring opens none of its wraps. Objects that need the key get the same error, unless another call opens the key.
    pub fn add(&mut self, tenant: &str, key: &TenantKey) -> Result<(), KeyError> {
        let (id, opened) = (KeyId(key.id), self.ring.open_tenant_key(tenant, key));
        let keys = self.tenants.entry(tenant.to_owned()).or_default();
        match keys.iter_mut().find(|known| known.id == id) {
            Some(known) => known.key = known.key.clone().or(opened.clone()),
            None => keys.push(OpenedKey { id, key: opened.clone(), is_former: key.is_former }),
        }
        opened.map(drop)
    }

    /// Adds all keys of a tenant, and notes the erased ones.
    pub fn add_all(&mut self, row: &TenantKeys) {
        row.erased.iter().chain(&row.keys).for_each(|key| drop(self.add(&row.tenant, key)));
    }

    /// Adds the tenant keys, and opens the secrets of the access keys. Returns a sentence for each key that stays closed.
    pub fn open_all<'a>(
        &mut self,
        tenants: impl IntoIterator<Item = &'a TenantKeys>,
        access_keys: impl IntoIterator<Item = &'a AccessKey>,
    ) -> Vec<String> {
        let mut unopened = Vec::new();
        for TenantKeys { tenant, keys, .. } in tenants {
            for key in keys {
                let error = self.add(tenant, key).err();
                unopened
                    .extend(error.map(|error| format!("key {} of tenant {tenant}: {error}", KeyId(key.id))));
            }
        }
        for key in access_keys {
            unopened.extend(
                self.ring.open_secret(key).err().map(|error| format!("access key {}: {error}", key.id)),
            );
        }
        unopened
    }

    /// Makes and seals a random key for a new object. With `customer_key`, the object opens only with that key as well.
    ///
    /// # Errors
    ///
    /// When the tenant has no key that the ring opens.
    pub fn new_object_key(
        &self,
        rng: &impl Rng,
        tenant: &str,
        customer_key: Option<&CustomerKey>,
    ) -> Result<Encryption, KeyError> {
        let key = SecretKey::random(rng);
        let sealed_key = match (&self.legacy, customer_key) {
            (Some(_), Some(own)) => own.0.seal_legacy(rng, OBJECT, &key.0),
            (Some(legacy), None) => legacy.0.secret.seal_legacy(rng, OBJECT, &key.0),
            (None, own) => self.seal_value(rng, tenant, &object_context(own), &key.0)?,
        };
        Ok(Encryption { sealed_key, is_customers: customer_key.is_some(), ..Default::default() })
    }

    /// Opens the key of an object that needs no customer's key.
    ///
    /// # Errors
    ///
    /// When a key is missing or erased, or the object belongs to another tenant.
    pub fn open(&self, tenant: &str, encryption: &Encryption) -> Result<Cipher, KeyError> {
        self.open_with(tenant, encryption, None)
    }

    /// Sets the MAC and the plain size of a multipart object of format 2, from its salts and the stored sizes of its parts.
    ///
    /// # Errors
    ///
    /// When the object's tenant key is not available.
    pub fn authenticate_parts(&self, tenant: &str, facts: &mut S3Facts) -> Result<(), KeyError> {
        if let Some(encryption) = facts.encryption.as_ref().filter(|encryption| !encryption.salts.is_empty())
            && let Some(key) = self.parts_key(tenant, encryption)?
        {
            key.sign_list(facts);
        }
        Ok(())
    }

    /// Seals a short value with the tenant's key, so it survives rotations. The first field of `context` names its purpose.
    ///
    /// # Errors
    ///
    /// When the tenant has no key that the ring opens.
    pub fn seal_value(
        &self,
        rng: &impl Rng,
        tenant: &str,
        context: &[&[u8]],
        plain: &[u8],
    ) -> Result<Bytes, KeyError> {
        Ok(self.newest(tenant)?.seal(rng, &[context, &[tenant.as_bytes()]].concat(), plain))
    }

    /// Opens a value of [`seal_value`](Self::seal_value).
    ///
    /// # Errors
    ///
    /// When its key is not available, or the value, its tenant or its context differs.
    pub fn open_value(&self, tenant: &str, context: &[&[u8]], sealed: &[u8]) -> Result<Vec<u8>, KeyError> {
        let id = KeyId::of_sealed(sealed).ok_or(KeyError::NotAuthentic(KeyId(0)))?;
        let opened = self.key(tenant, id)?.open(&[context, &[tenant.as_bytes()]].concat(), sealed);
        opened.ok_or(KeyError::NotAuthentic(id))
    }

    /// Opens the key of an object. An object with SSE-C needs `customer_key`.
    ///
    /// # Errors
    ///
    /// Those of [`open`](Self::open), and `NotAuthentic` for a wrong customer's key.
    pub fn open_with(
        &self,
        tenant: &str,
        encryption: &Encryption,
        customer_key: Option<&CustomerKey>,
    ) -> Result<Cipher, KeyError> {
        let sealed = &encryption.sealed_key;
        let wrong = || KeyError::NotAuthentic(KeyId(proto::keys::sealed_by(sealed)));
        let parts_key = self.parts_key(tenant, encryption)?;
        let key = match (&parts_key, customer_key) {
            (None, _) if cfg!(not(feature = "aws-lc")) => return Err(KeyError::MissingLegacyKey),
            (Some(_), own) => self.open_value(tenant, &object_context(own), sealed)?,
            (None, Some(own)) => own.0.open_legacy(OBJECT, sealed).ok_or_else(wrong)?,
            (None, None) => self.ring.open_legacy(OBJECT, sealed)?.1,
        };
        Ok(Cipher::new(SecretKey::parse(&key).ok_or_else(wrong)?, parts_key))
    }

    /// The key for the MACs of an upload, which needs no customer's key. Returns `None` for format 1.
    ///
    /// # Errors
    ///
    /// When the upload's tenant key is not available.
    pub fn parts_key(&self, tenant: &str, encryption: &Encryption) -> Result<Option<PartsKey>, KeyError> {
        let derive = |id| Ok(PartsKey::new(self.key(tenant, id)?, encryption));
        KeyId::of_sealed(&encryption.sealed_key).map(derive).transpose()
    }

    /// Whether new objects get format 1.
    pub fn writes_legacy(&self) -> bool {
        self.legacy.is_some()
    }

    /// Whether a key for new objects of the tenant is open.
    pub fn can_write(&self, tenant: &str) -> bool {
        self.writes_legacy() || self.newest(tenant).is_ok()
    }

    /// Whether this key of the tenant is open.
    pub fn has_open_key(&self, tenant: &str, id: KeyId) -> bool {
        self.key(tenant, id).is_ok()
    }

    /// The same keychain with only these keys of the tenant, if it has them. The last one encrypts new objects.
    #[must_use]
    pub fn with_only(&self, tenant: &str, ids: &[u64]) -> Self {
        Self::of_service(tenant, ids.iter().filter_map(|id| self.key(tenant, KeyId(*id)).ok().cloned()))
    }

    /// The keychain of a service.
    pub(crate) fn of_service(tenant: &str, keys: impl Iterator<Item = SecretKey>) -> Self {
        let opened = keys.map(|key| OpenedKey { id: key.id(), key: Ok(key), is_former: false }).collect();
        Self { tenants: [(tenant.to_owned(), opened)].into(), ..Self::new(SealingKeyRing::empty()) }
    }

    /// The keys that the services of a tenant may have. The error is that of a key that the ring does not open.
    pub(crate) fn for_services(&self, tenant: &str) -> Result<Vec<&SecretKey>, KeyError> {
        let mut keys = Vec::new();
        let mut unopened = None;
        for opened in self.tenants.get(tenant).into_iter().flatten().filter(|opened| !opened.is_former) {
            match &opened.key {
                Ok(key) => keys.push(key),
                Err(KeyError::Erased(..)) => {}
                Err(error) => unopened = Some(error.clone()),
            }
        }
        // One key that no gateway opens must not keep the services from the objects of the others.
        match unopened {
            Some(error) if self.newest(tenant).is_err() => Err(error),
            _ => Ok(keys),
        }
    }

    fn key(&self, tenant: &str, id: KeyId) -> Result<&SecretKey, KeyError> {
        let found = self.tenants.get(tenant).and_then(|keys| keys.iter().find(|key| key.id == id));
        found
            .ok_or_else(|| KeyError::MissingTenantKey(tenant.to_owned(), id))?
            .key
            .as_ref()
            .map_err(Clone::clone)
    }

    fn newest(&self, tenant: &str) -> Result<&SecretKey, KeyError> {
        let found = self.tenants.get(tenant).and_then(|keys| keys.last());
        found.ok_or(KeyError::NoTenantKeys)?.key.as_ref().map_err(Clone::clone)
    }

    /// `reply` is `None` below level 3.
    pub(crate) fn of_reply(ring: SealingKeyRing, reply: Option<&GetTenantKeysReply>) -> Self {
        let legacy = ring.choose(reply.map(current_of)).ok().filter(CurrentSealingKey::is_legacy);
        let mut keychain = Self { legacy, ..Self::new(ring) };
        reply.iter().flat_map(|reply| &reply.keys).for_each(|row| keychain.add_all(row));
        keychain
    }
}

/// Gives a tenant its key before its first object, so that backups have the key in time. A refusal, as for a frozen or an erased
/// tenant, is no error: the first encrypted put asks again.
///
/// # Errors
///
/// When the cluster is unresponsive, or the ring lacks the cluster's sealing key.
pub async fn ensure_tenant_key<E: Env>(
    cluster: &Cluster<E>,
    ring: &SealingKeyRing,
    tenant: &str,
) -> Result<(), KeyError> {
    match TenantKeychain::for_writing(cluster, ring.clone(), tenant).await {
        Err(KeyError::Cluster(error)) if error.code().is_some() => Ok(()),
        made => made.map(drop),
    }
}

fn name(tenant: &str) -> Result<TenantName, client::Error> {
    Ok(tenant.parse::<TenantName>()?)
}

fn current_of(reply: &GetTenantKeysReply) -> u64 {
    reply.sealing.as_ref().map_or(0, |sealing| sealing.current)
}

fn object_context(customer_key: Option<&CustomerKey>) -> [&[u8]; 2] {
    [OBJECT, customer_key.map_or(&[], |own| &own.0.0)]
}
