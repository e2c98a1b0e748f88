//! The rotation of the sealing key, while gateways serve. No object changes.
//!
//! 1. [`SealingKeyRing::add`] adds a key to the file, and operators copy the file to the gateways.
//! 2. [`reseal`] makes it the cluster's key, and seals all tenant keys and secrets with it.
//! 3. The change of [`retirement`] drops the older wraps from the metadata.
//! 4. [`SealingKeyRing::retire_others`] changes the file again, so that gateways refuse older values.
//!
//! The file and the cluster hold all progress. Each function may be cancelled at any time, and called again.
//! [`Rotation`] has the order of the steps, and their guards.

mod erasure;
mod removal;
mod sealed_values;
mod sequence;

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use client::Cluster;
use env::{Clock, Env};
use proto::limits::{KEY_REPORT_LIFE_MS, REWRAPS_MAX};
use proto::wire::{self, AccessKey, GatewayKeys, ListTenantKeysReply, RetireSealingKeys, TenantKey};

use crate::error::KeyError;
use crate::key_id::KeyId;
use crate::sealing_keys::{CurrentSealingKey, SealingKeyRing, from_level_3};
use crate::tenant_keys::ensure_tenant_key;

pub use erasure::{ErasureStage, wrapping_keys};
pub use removal::{KeyRemoval, RETIRED_KEPT_DAYS, RETIRED_KEPT_MS};
pub use sealed_values::SealedValues;
pub use sequence::{Operator, Progress, Rotation, RotationError, Start};

/// A gateway that reports no keys calls the leader only now and then. It counts as running for this time after a call.
const UNREPORTED_LIFE_MS: u64 = 60_000;
/// How often values are listed and sealed when other commands keep changing them.
const PASSES_MAX: usize = 5;

/// The progress of [`reseal`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Resealed {
    /// The tenant keys that this call has wrapped.
    pub tenant_keys: u64,
    /// The secrets that this call has sealed.
    pub access_keys: u64,
    /// The values that the new key does not open yet, each with the reason.
    pub unopened: Vec<String>,
}

/// The running gateways that lack the newest key of the ring, or still accept one of its retired keys.
///
/// # Errors
///
/// When the cluster is unresponsive, or below level 3.
pub async fn lagging<E: Env>(cluster: &Cluster<E>, ring: &SealingKeyRing) -> Result<Vec<String>, KeyError> {
    let lags = |ids: &[u64]| {
        ring.newest().is_some_and(|newest| !ids.contains(&newest.0))
            || ring.keys().iter().any(|key| key.is_retired && ids.contains(&key.id.0))
    };
    Ok(running(&with_all_reports(cluster).await?.gateways, lags))
}

/// Whether gateways report their keys, and none of them has a key of the ring. They could not open a value that it seals.
///
/// # Errors
///
/// When the cluster is unresponsive.
pub async fn is_foreign<E: Env>(cluster: &Cluster<E>, ring: &SealingKeyRing) -> Result<bool, KeyError> {
    let gateways = from_level_3(cluster.admin().list_tenant_keys().await)?.unwrap_or_default().gateways;
    let may_fit = |ids: &[u64]| ids.is_empty() || ring.active().any(|key| ids.contains(&key.id.0));
    Ok(!running(&gateways, |_| true).is_empty() && running(&gateways, may_fit).is_empty())
}

/// Makes the newest key of the ring the cluster's sealing key, and seals all values with it. Each tenant with an access key gets a
/// tenant key.
///
/// # Errors
///
/// `Lagging` while a running gateway lacks the key; `MissingSealingKey` if another file has begun a rotation; when the cluster is
/// unresponsive.
pub async fn reseal<E: Env>(
    cluster: &Cluster<E>,
    ring: &SealingKeyRing,
    mut progress: impl FnMut(&Resealed) + Send,
) -> Result<Resealed, KeyError> {
    let (current_key, admin) = (switch(cluster, ring).await?, cluster.admin());
    let (mut done, mut keyless) = (Resealed::default(), BTreeSet::new());
    for passes in 0..=PASSES_MAX {
        let (tenants, access_keys) =
            (admin.list_tenant_keys().await?.tenants, admin.sealed_access_keys().await?);
        keyless = access_keys.iter().map(|key| key.tenant.clone()).collect();
        let mut pass = Pass { env: cluster.env(), ring, current_key: &current_key, unopened: Vec::new() };
        let mut wraps = Vec::new();
        for row in tenants.iter().filter(|row| !row.keys.is_empty()) {
            keyless.remove(&row.tenant);
            wraps.extend(row.keys.iter().filter_map(|key| pass.tenant_key(&row.tenant, key)));
        }
        let secrets: Vec<_> = access_keys.into_iter().filter_map(|key| pass.secret(key)).collect();
        done.unopened = pass.unopened;
        if wraps.is_empty() && secrets.is_empty() || passes == PASSES_MAX {
            let left = wraps.iter().chain(&secrets);
            done.unopened
                .extend(left.map(|value| format!("{}: the cluster does not keep its new seal", value.owner)));
            break;
        }
        for batch in wraps.chunks(REWRAPS_MAX) {
            admin.rewrap(batch.to_vec(), Vec::new()).await?;
            done.tenant_keys += batch.len() as u64;
            progress(&done);
        }
        for batch in secrets.chunks(REWRAPS_MAX) {
            admin.rewrap(Vec::new(), batch.to_vec()).await?;
            done.access_keys += batch.len() as u64;
            progress(&done);
        }
    }
    for tenant in &keyless {
        ensure_tenant_key(cluster, ring, tenant).await?;
    }
    Ok(done)
}

/// The change that drops all older wraps. This function first opens each wrap that replaces others, so each signer calls it.
///
/// # Errors
///
/// When the ring lacks the cluster's sealing key, a wrap by that key is not authentic, or the cluster is unresponsive.
pub async fn retirement<E: Env>(
    cluster: &Cluster<E>,
    ring: &SealingKeyRing,
) -> Result<RetireSealingKeys, KeyError> {
    let listed = cluster.admin().list_tenant_keys().await?;
    let current = listed.sealing.map_or(0, |sealing| sealing.current);
    ring.choose(Some(current))?;
    for row in &listed.tenants {
        for key in &row.keys {
            key.surviving_wrap(current).map(|wrap| ring.open_wrap(&row.tenant, key.id, wrap)).transpose()?;
        }
    }
    Ok(RetireSealingKeys::new(current, &listed.tenants))
}

/// Makes the newest key current, once all running gateways have it.
async fn switch<E: Env>(cluster: &Cluster<E>, ring: &SealingKeyRing) -> Result<CurrentSealingKey, KeyError> {
    let newest = ring.newest().ok_or(KeyError::NoTenantKeys)?.0;
    let listed = with_all_reports(cluster).await?;
    let current = listed.sealing.map_or(0, |sealing| sealing.current);
    // An outdated file must not turn the cluster back to its own newest key. But if gateways run, and none has the current key,
    // that key was set by mistake or by an attacker.
    let is_abandoned = !running(&listed.gateways, |_| true).is_empty()
        && running(&listed.gateways, |ids| ids.contains(&current)).is_empty();
    if current != 0 && !is_abandoned && !ring.has(current) {
        return Err(KeyError::MissingSealingKey(KeyId(current)));
    }
    let lacking = running(&listed.gateways, |ids| !ids.contains(&newest));
    if !lacking.is_empty() {
        return Err(KeyError::Lagging(lacking));
    }
    if current != newest {
        cluster.admin().set_sealing_key(newest, current).await?;
    }
    ring.choose(Some(newest))
}

/// Waits until the leader has led long enough to have a report of each running gateway.
async fn with_all_reports<E: Env>(cluster: &Cluster<E>) -> Result<ListTenantKeysReply, client::Error> {
    loop {
        let listed = cluster.admin().list_tenant_keys().await?;
        match KEY_REPORT_LIFE_MS.saturating_sub(listed.listened_ms) {
            0 => return Ok(listed),
            left_ms => cluster.env().clock().sleep(Duration::from_millis(left_ms)).await,
        }
    }
}

/// The names of the running gateways whose keys meet a condition.
fn running(gateways: &[GatewayKeys], condition: impl Fn(&[u64]) -> bool) -> Vec<String> {
    let life_ms =
        |gateway: &GatewayKeys| if gateway.keys.is_empty() { UNREPORTED_LIFE_MS } else { KEY_REPORT_LIFE_MS };
    let found = gateways
        .iter()
        .filter(|gateway| gateway.heard_ms_ago <= life_ms(gateway) && condition(&gateway.keys));
    found.map(|gateway| gateway.name.clone()).collect::<BTreeSet<_>>().into_iter().collect()
}

/// One pass over all sealed values. Its methods return `None` for a value that needs no new seal, or cannot get one.
struct Pass<'a, E> {
    env: &'a E,
    ring: &'a SealingKeyRing,
    current_key: &'a CurrentSealingKey,
    unopened: Vec<String>,
}

impl<E: Env> Pass<'_, E> {
    fn tenant_key(&mut self, tenant: &str, key: &TenantKey) -> Option<wire::Resealed> {
        match self.new_wrap(tenant, key) {
            Ok(Some(new)) => {
                let old = key.wraps.last()?.clone();
                Some(wire::Resealed { owner: tenant.to_owned(), old, new })
            }
            Ok(None) => None,
            Err(error) => {
                self.unopened.push(format!("key {} of tenant {tenant}: {error}", KeyId(key.id)));
                None
            }
        }
    }

    /// Returns `None` if the key has a wrap of the current sealing key already.
    fn new_wrap(&self, tenant: &str, key: &TenantKey) -> Result<Option<Bytes>, KeyError> {
        if let Some(wrap) = key.wrap_by(self.current_key.id().0) {
            // The retirement drops all other wraps, so this one has to open.
            self.ring.open_wrap(tenant, key.id, wrap)?;
            return Ok(None);
        }
        let mut resealed = self.current_key.reseal_tenant_key(self.env.rng(), self.ring, tenant, key)?;
        Ok(resealed.wraps.pop())
    }

    fn secret(&mut self, key: AccessKey) -> Option<wire::Resealed> {
        let secret = match self.ring.open_secret(&key) {
            Ok(secret) => secret,
            Err(error) => {
                self.unopened.push(format!("access key {}: {error}", key.id));
                return None;
            }
        };
        if KeyId::of_sealed(&key.sealed_secret) == Some(self.current_key.id()) {
            return None;
        }
        let old = key.sealed_secret.clone();
        let resealed = self.current_key.seal_secret(self.env.rng(), key, &secret);
        Some(wire::Resealed { owner: resealed.id, old, new: resealed.sealed_secret })
    }
}
