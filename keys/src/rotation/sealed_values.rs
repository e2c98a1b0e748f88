//! The sealed values of a cluster, compared with a sealing key file.

use client::Cluster;
use env::Env;
use proto::keys::sealed_by;
use proto::limits::KEY_REPORT_LIFE_MS;
use proto::wire::{AccessKey, GatewayKeys, Sealing, TenantKey, TenantKeys};

use super::RotationError;
use crate::sealing_keys::SealingKey;
use crate::{KeyId, SealingKeyRing, TenantKeychain};

/// The leader's view of all keys.
#[derive(Debug)]
pub struct SealedValues {
    /// The sealing keys of the cluster.
    pub sealing: Sealing,
    /// The keys of all tenants.
    pub tenants: Vec<TenantKeys>,
    access_keys: Vec<AccessKey>,
    gateways: Vec<GatewayKeys>,
}

impl SealedValues {
    /// Asks the leader.
    ///
    /// # Errors
    ///
    /// When the cluster is unresponsive, or below level 3.
    pub async fn read<E: Env>(cluster: &Cluster<E>) -> Result<Self, client::Error> {
        let listed = cluster.admin().list_tenant_keys().await?;
        let access_keys = cluster.admin().sealed_access_keys().await?;
        Ok(Self {
            sealing: listed.sealing.unwrap_or_default(),
            tenants: listed.tenants,
            access_keys,
            gateways: listed.gateways,
        })
    }

    /// Whether the cluster shows no sign of a sealing key.
    pub fn is_empty(&self) -> bool {
        self.sealing.current == 0
            && self.tenants.is_empty()
            && self.access_keys.is_empty()
            && self.gateways.is_empty()
    }

    /// The gateways that have reported lately.
    pub fn running_gateways(&self) -> impl Iterator<Item = &GatewayKeys> {
        self.gateways.iter().filter(|gateway| gateway.heard_ms_ago <= KEY_REPORT_LIFE_MS)
    }

    /// Refuses a file that lacks the cluster's key.
    ///
    /// # Errors
    ///
    /// `Refused`.
    pub fn check_is_known(&self, ring: &SealingKeyRing, file_name: &str) -> Result<(), RotationError> {
        match self.sealing.current {
            current if current == 0 || ring.has(current) => Ok(()),
            current => Err(RotationError::Refused(format!(
                "{file_name} lacks the cluster's sealing key {}: get the file of the latest rotation",
                KeyId(current)
            ))),
        }
    }

    /// Whether the metadata is from before a rotation that the file has completed.
    pub fn is_older_than(&self, ring: &SealingKeyRing) -> bool {
        self.unopened(ring).len() > self.unopened(&ring.with_retired()).len()
            || ring.has(self.sealing.current) && !ring.has_active(self.sealing.current)
    }

    /// Whether a step of a rotation is left, in the file, in the cluster or on a gateway.
    pub fn is_rotating(&self, ring: &SealingKeyRing) -> bool {
        let is_retired = |id: &u64| ring.has(*id) && !ring.has_active(*id);
        ring.is_rotating()
            || self.has_older_wraps()
            || self.running_gateways().any(|gateway| gateway.keys.iter().any(is_retired))
    }

    /// Whether a retirement would change the metadata. The first one ends the secrets of the first format.
    pub(super) fn needs_retirement(&self) -> bool {
        self.sealing.retired.is_empty() || self.has_older_wraps()
    }

    fn has_older_wraps(&self) -> bool {
        self.tenant_keys().any(|key| key.surviving_wrap(self.sealing.current).is_some())
            || self.sealing.previous.iter().any(|id| self.tenant_keys().all(|key| key.wrap_by(*id).is_none()))
    }

    /// The numbers of tenant keys and of access keys that a key seals.
    pub fn uses(&self, key: &SealingKey) -> (u64, u64) {
        self.sealed_with(if key.is_legacy { 0 } else { key.id.0 })
    }

    /// The number of values that a key does not seal yet.
    pub(super) fn values_behind(&self, key: KeyId) -> u64 {
        let (wraps, secrets) = self.sealed_with(key.0);
        (self.tenant_keys().count() + self.access_keys.len()) as u64 - wraps - secrets
    }

    /// The tenants with an erased key that this sealing key opens in older backups.
    pub fn erasures(&self, id: KeyId) -> Vec<&str> {
        let rows =
            self.tenants.iter().filter(|row| row.erased.iter().any(|key| key.wrapped_by.contains(&id.0)));
        rows.map(|row| row.tenant.as_str()).collect()
    }

    /// The values that the ring does not open, each with the reason.
    pub fn unopened(&self, ring: &SealingKeyRing) -> Vec<String> {
        TenantKeychain::new(ring.clone()).open_all(&self.tenants, &self.access_keys)
    }

    fn sealed_with(&self, id: u64) -> (u64, u64) {
        let secrets = self.access_keys.iter().filter(|key| sealed_by(&key.sealed_secret) == id);
        (self.tenant_keys().filter_map(|key| key.wrap_by(id)).count() as u64, secrets.count() as u64)
    }

    fn tenant_keys(&self) -> impl Iterator<Item = &TenantKey> {
        self.tenants.iter().flat_map(|row| &row.keys)
    }
}
