//! The keys of a tenant in a vault. The points of a tenant and of its buckets are of different times, so readers use the keys of
//! all points.

use client::Cluster;
use env::Env;
use keys::{KeyError, SealingKeyRing, TenantKeychain};
use proto::wire::{Collection, KeyOrigin, ListPoints, TenantKey, TenantKeys};
use proto::{ErrorCode, TenantName};

use crate::Rows;

/// A hostile source may invent keys. Beyond these numbers, the later ones are left out.
pub(crate) const KEYS_MAX: usize = 1000;
const WRAPS_MAX: usize = 100;

/// The keys in all points of a tenant. A key that was erased between two points is in both lists.
///
/// # Errors
///
/// When the vault refuses, or does not answer.
pub async fn of_tenant<E: Env>(vault: &Cluster<E>, tenant: &str) -> Result<TenantKeys, client::Error> {
    let (of, mut numbers, mut from) = (Collection::new(tenant, ""), Vec::new(), u64::MAX);
    while from > 0 {
        let page = match vault.ask(ListPoints { collection: Some(of.clone()), from }).await {
            Err(error) if is_absent(&error) => break,
            page => page?.points,
        };
        numbers.extend(page.iter().map(|point| point.number));
        from = page.last().map_or(0, |point| point.number.min(from).saturating_sub(1));
    }
    let mut all = TenantKeys { tenant: tenant.to_owned(), ..Default::default() };
    for number in numbers.into_iter().rev() {
        match Rows::new(vault, &of, number, None).next().await {
            // The point has expired meanwhile.
            Err(error) if is_absent(&error) => {}
            row => unite(&mut all, row?.and_then(|row| row.tenant_record()?.keys).unwrap_or_default()),
        }
    }
    Ok(all)
}

/// Opens the copy of a key, also with a retired sealing key, and wraps it with the cluster's current one.
///
/// # Errors
///
/// When the ring opens no wrap, or lacks the cluster's key.
pub async fn rewrapped<E: Env>(
    cluster: &Cluster<E>,
    ring: &SealingKeyRing,
    tenant: &TenantName,
    key: &TenantKey,
) -> Result<TenantKey, KeyError> {
    let current_key = ring.current_key(cluster).await?;
    let (rng, ring) = (cluster.env().rng(), ring.with_retired());
    // A vault takes a second wrap by the same sealing key for a forgery, so a wrap that fits stays as it is.
    if let Some(wrap) = key.wrap_by(current_key.id().0) {
        let kept = TenantKey::new(key.id, wrap.clone());
        if current_key.reseal_tenant_key(rng, &ring, tenant.as_str(), &kept).is_ok() {
            return Ok(kept);
        }
    }
    current_key.reseal_tenant_key(rng, &ring, tenant.as_str(), key)
}

/// Adds a [rewrapped] key to the cluster.
///
/// # Errors
///
/// When the cluster refuses, or does not answer.
pub async fn import<E: Env>(
    cluster: &Cluster<E>,
    ring: &SealingKeyRing,
    tenant: &TenantName,
    key: TenantKey,
) -> Result<(), client::Error> {
    // An intruder may know the old key, so new objects get another one. A frozen tenant gets none, but its restore must go on.
    drop(TenantKeychain::for_writing(cluster, ring.clone(), tenant.as_str()).await);
    cluster.add_tenant_key(tenant, key, KeyOrigin::Import).await.map(drop)
}

fn is_absent(error: &client::Error) -> bool {
    matches!(error.code(), Some(ErrorCode::NoSuchBucket | ErrorCode::PreconditionFailed))
}

/// Adds the keys, the wraps, the erasures and the tombstone of another copy.
pub fn unite(all: &mut TenantKeys, more: TenantKeys) {
    all.removed_ms = all.removed_ms.max(more.removed_ms);
    more.keys.into_iter().for_each(|key| add(&mut all.keys, key));
    more.erased.into_iter().for_each(|key| add(&mut all.erased, key));
}

fn add(keys: &mut Vec<TenantKey>, mut key: TenantKey) {
    if let Some(known) = keys.iter_mut().find(|known| known.id == key.id) {
        key.wraps.retain(|wrap| !known.wraps.contains(wrap));
        known.wraps.extend(key.wraps);
        known.wraps.truncate(WRAPS_MAX);
    } else if keys.len() < KEYS_MAX {
        keys.push(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Later copies add wraps and keys, but no flood of them displaces an earlier one.
    #[test]
    fn earlier_wraps_stay() {
        let mut all = TenantKeys::default();
        for number in [1].into_iter().chain(1..2000_u64) {
            let keys = [1, number].map(|id| TenantKey::new(id, number.to_string().into())).into();
            unite(&mut all, TenantKeys { keys, ..Default::default() });
        }
        assert_eq!((all.keys.len(), all.keys[0].wraps.len()), (KEYS_MAX, WRAPS_MAX));
        assert_eq!(all.keys[0].wraps[..2], ["1", "2"]);
    }
}
