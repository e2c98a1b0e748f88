//! The keys of tenants, as several commands name them, bring them back and continue their erasure.

use anyhow::Context;
use client::Cluster;
use keys::{KeyId, SealingKeyRing};
use os::Host;
use proto::TenantName;
use proto::wire::{self, TenantKey, TenantKeys};

use super::session::Session;

/// The ids as operators type them.
pub(crate) fn names(ids: impl IntoIterator<Item = u64>) -> Vec<String> {
    ids.into_iter().map(|id| KeyId(id).to_string()).collect()
}

/// Opens the copy of a key, also with a retired sealing key, and wraps it with the cluster's current one.
pub(crate) async fn rewrapped(
    cluster: &Cluster<Host>,
    ring: &SealingKeyRing,
    tenant: &TenantName,
    key: &TenantKey,
) -> anyhow::Result<TenantKey> {
    ::vault::keys::rewrapped(cluster, ring, tenant, key).await.with_context(|| {
        format!("key {} of tenant {tenant} cannot be used (`clusterctl s3 sealing-key merge FILE` adds older sealing keys)", KeyId(key.id))
    })
}

/// Adds a [rewrapped] key to the cluster.
pub(crate) async fn import(
    cluster: &Cluster<Host>,
    ring: &SealingKeyRing,
    tenant: &TenantName,
    key: TenantKey,
) -> anyhow::Result<()> {
    let failed = format!("key {} of tenant {tenant} cannot be added", KeyId(key.id));
    ::vault::keys::import(cluster, ring, tenant, key).await.context(failed)
}

/// The command that continues an approved erasure.
pub(crate) async fn next_erase_command(
    session: &Session,
    erase: &wire::EraseTenant,
) -> anyhow::Result<String> {
    let mut row =
        session.connect().await?.tenant_keys(&erase.tenant.parse()?).await?.keys.unwrap_or_default();
    row.keys.clear();
    row.erased.retain(|key| erase.keys.contains(&key.id));
    Ok(erase_command(&row))
}

/// The command that erases the keys of this row.
pub(crate) fn erase_command(row: &TenantKeys) -> String {
    format!("clusterctl tenant erase {}{}", row.tenant, if is_of_former(row) { " --removed" } else { "" })
}

/// Whether all keys of the row belong to removed tenants whose name is in use again.
pub(crate) fn is_of_former(row: &TenantKeys) -> bool {
    row.keys.iter().chain(&row.erased).all(|key| key.is_former)
}
