//! The wrapped keys and sealed secrets, for gateways and operators.

use std::ops::Bound::{Excluded, Unbounded};

use proto::prost::Message;
use proto::wire::command::Action;
use proto::{TenantName, wire};

use crate::db::error::Result;
use crate::db::pages::fill_page;
use crate::sites::SiteLayer;

/// Most erasures in the status.
const ERASURES_MAX: usize = 100;

fn check_level(state: &SiteLayer) -> Result<()> {
    Ok(state.allows(&Action::AddTenantKey(wire::AddTenantKey::default()))?)
}

/// The keys of one tenant.
///
/// # Errors
///
/// `UpgradeNeeded`, `InvalidRequest`.
pub fn get(state: &SiteLayer, get: &wire::GetTenantKeys) -> Result<wire::GetTenantKeysReply> {
    check_level(state)?;
    if !get.tenant.is_empty() {
        get.tenant.parse::<TenantName>()?;
    }
    Ok(wire::GetTenantKeysReply {
        keys: Some(state.keys_of(&get.tenant)),
        sealing: Some(state.sealing().clone()),
    })
}

/// The ids of the keys that the services of a tenant may have.
///
/// # Errors
///
/// `UpgradeNeeded`, `NoSuchTenant`.
pub fn ids_for_services(state: &SiteLayer, tenant: &str) -> Result<wire::FetchKeysReply> {
    check_level(state)?;
    state.tenant(tenant)?;
    let row = state.keys_of(tenant);
    let ids = |keys: &[wire::TenantKey]| keys.iter().filter(|key| !key.is_former).map(|key| key.id).collect();
    Ok(wire::FetchKeysReply { keys: ids(&row.keys), erased: ids(&row.erased), ..Default::default() })
}

/// A page of the keys of all tenants, without the reports of gateways.
///
/// # Errors
///
/// `UpgradeNeeded`.
pub fn list(state: &SiteLayer, after: &str, mut page_bytes: usize) -> Result<wire::ListTenantKeysReply> {
    check_level(state)?;
    let rows = state.key_rows().tenants.range::<str, _>((Excluded(after), Unbounded));
    let (tenants, more) = fill_page(rows.map(|(_, row)| row.clone()), &mut page_bytes);
    Ok(wire::ListTenantKeysReply {
        tenants,
        more,
        sealing: Some(state.sealing().clone()),
        ..Default::default()
    })
}

/// A page of the access keys, with their sealed secrets.
///
/// # Errors
///
/// `UpgradeNeeded`.
pub fn list_secrets(state: &SiteLayer, after: &str, mut page_bytes: usize) -> Result<wire::ListSecretsReply> {
    check_level(state)?;
    let rows = state.access_key_rows().range::<str, _>((Excluded(after), Unbounded));
    let (keys, more) = fill_page(rows.map(|(_, key)| key.clone()), &mut page_bytes);
    Ok(wire::ListSecretsReply { keys, more })
}

/// The reply to a gateway's report. The version is a checksum, since a counter would repeat itself after a restore.
///
/// # Errors
///
/// `UpgradeNeeded`.
pub fn news(state: &SiteLayer) -> Result<wire::ReportSealingKeysReply> {
    check_level(state)?;
    let crc = state.tenant_keys().fold(0, |crc, row| crc32c::crc32c_append(crc, &row.encode_to_vec()));
    Ok(wire::ReportSealingKeysReply {
        sealing: Some(state.sealing().clone()),
        keys_version: crc.into(),
        has_requests: false,
    })
}

/// The unfinished work of operators. `None` while the cluster has no current sealing key, or serves no tenants.
pub fn status(state: &SiteLayer) -> Option<wire::KeysStatus> {
    let sealing = Some(state.sealing()).filter(|it| it.current != 0 && state.check_serving().is_ok())?;
    let is_behind = |sealed: &bytes::Bytes| state.check_sealed(sealed).is_err();
    let keys = state.all_keys().filter(|(_, key)| key.wraps.iter().any(is_behind));
    let secrets = state.sealed_access_keys().filter(|key| is_behind(&key.sealed_secret));
    let is_in_use = |id: &u64| *id == sealing.current || sealing.previous.contains(id);
    let open =
        state.tenant_keys().filter(|row| row.erased.iter().flat_map(|key| &key.wrapped_by).any(is_in_use));
    Some(wire::KeysStatus {
        sealing: Some(sealing.clone()),
        values_behind: (keys.count() + secrets.count()) as u64,
        gateways_behind: Vec::new(),
        open_erasures: open.take(ERASURES_MAX).map(|row| row.tenant.clone()).collect(),
    })
}
