//! The sealed values of a cluster, compared with a sealing key file.

use anyhow::ensure;
use client::Cluster;
use os::Host;
use proto::keys::sealed_by;
use proto::limits::KEY_REPORT_LIFE_MS;
use proto::wire::{AccessKey, GatewayKeys, Sealing, TenantKey, TenantKeys};
use s3::ring::RingKey;
use s3::{KeyId, KeyRing, Keychain};

use super::file::KeyFile;

/// The leader's view of all keys.
pub(super) struct Sealed {
    pub(super) sealing: Sealing,
    pub(super) tenants: Vec<TenantKeys>,
    access_keys: Vec<AccessKey>,
    gateways: Vec<GatewayKeys>,
}

impl Sealed {
    pub(super) async fn read(cluster: &Cluster<Host>) -> anyhow::Result<Self> {
        let (listed, access_keys) =
            (cluster.admin().list_tenant_keys().await?, cluster.admin().sealed_access_keys().await?);
        Ok(Self {
            sealing: listed.sealing.unwrap_or_default(),
            tenants: listed.tenants,
            access_keys,
            gateways: listed.gateways,
        })
    }

    pub(super) fn running_gateways(&self) -> impl Iterator<Item = &GatewayKeys> {
        self.gateways.iter().filter(|gateway| gateway.heard_ms_ago <= KEY_REPORT_LIFE_MS)
    }

    /// Refuses a file that lacks the cluster's key.
    pub(super) fn check_is_known(&self, file: &KeyFile) -> anyhow::Result<()> {
        let current = self.sealing.current;
        ensure!(
            current == 0 || file.has(current),
            "{} lacks the cluster's sealing key {}: get the file of the latest rotation",
            file.path.display(),
            KeyId(current)
        );
        Ok(())
    }

    /// Whether the metadata is from before a rotation that the file has completed.
    pub(super) fn is_older_than(&self, file: &KeyFile) -> bool {
        self.unopened(&file.ring).len() > self.unopened(&file.ring.with_retired()).len()
            || file.has(self.sealing.current) && !file.has_active(self.sealing.current)
    }

    /// Whether a step of a rotation is left, in the file, in the cluster or on a gateway.
    pub(super) fn is_rotating(&self, file: &KeyFile) -> bool {
        let is_retired = |id: &u64| file.has(*id) && !file.has_active(*id);
        file.ring.is_rotating()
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
    pub(super) fn uses(&self, key: &RingKey) -> (u64, u64) {
        self.sealed_with(if key.is_legacy { 0 } else { key.id.0 })
    }

    /// The number of values that a key does not seal yet.
    pub(super) fn values_behind(&self, key: KeyId) -> u64 {
        let (wraps, secrets) = self.sealed_with(key.0);
        (self.tenant_keys().count() + self.access_keys.len()) as u64 - wraps - secrets
    }

    /// The tenants with an erased key that this sealing key opens in older backups.
    pub(super) fn erasures(&self, id: KeyId) -> Vec<&str> {
        let rows =
            self.tenants.iter().filter(|row| row.erased.iter().any(|key| key.wrapped_by.contains(&id.0)));
        rows.map(|row| row.tenant.as_str()).collect()
    }

    /// The values that the ring does not open, each with the reason.
    pub(super) fn unopened(&self, ring: &KeyRing) -> Vec<String> {
        backup::keys::open_all(&mut Keychain::new(ring.clone()), &self.tenants, &self.access_keys)
    }

    fn sealed_with(&self, id: u64) -> (u64, u64) {
        let secrets = self.access_keys.iter().filter(|key| sealed_by(&key.sealed_secret) == id);
        (self.tenant_keys().filter_map(|key| key.wrap_by(id)).count() as u64, secrets.count() as u64)
    }

    fn tenant_keys(&self) -> impl Iterator<Item = &TenantKey> {
        self.tenants.iter().flat_map(|row| &row.keys)
    }
}
