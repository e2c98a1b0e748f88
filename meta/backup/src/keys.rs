//! Checks that a restored state has the key of each encrypted version, and that the sealing keys open them.

use std::collections::BTreeMap;

use env::KvRead;
use keys::{KeyError, KeyId, TenantKeychain};
use meta::state::MetaState;
use meta::state::features::keys::census::for_each_encrypted;
use proto::text::quoted;
use proto::wire::{Encryption, TenantKeys};

use crate::{Error, invalid};

/// Versions that fail for further reasons are not reported.
const REASONS_MAX: usize = 1000;

/// The keys of a state, and the versions that need them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyCounts {
    /// The tenant keys that are not erased.
    pub tenant_keys: u64,
    /// The access keys.
    pub access_keys: u64,
    /// The encrypted versions, including deleted ones.
    pub encrypted: u64,
    /// Those among them whose key operators have erased.
    pub erased: u64,
}

/// Without a keychain, this finds only the tenant keys that the state lacks. Versions that fail alike share one finding.
pub(crate) fn check(
    state: &MetaState,
    kv: &dyn KvRead,
    mut keychain: Option<&mut TenantKeychain>,
    findings: &mut Vec<String>,
) -> Result<KeyCounts, Error> {
    if let Some(keychain) = &mut keychain {
        findings.extend(keychain.open_all(state.tenant_keys(), state.sealed_access_keys()));
    }
    let rows: BTreeMap<_, _> = state.tenant_keys().map(|row| (row.tenant.as_str(), row)).collect();
    let mut counts = KeyCounts {
        tenant_keys: rows.values().map(|row| row.keys.len() as u64).sum(),
        access_keys: state.sealed_access_keys().count() as u64,
        ..KeyCounts::default()
    };
    let mut failed = BTreeMap::<String, (u64, String)>::new();
    let visit = |tenant: &str, bucket: &str, key: &[u8], encryption: &Encryption| {
        counts.encrypted += 1;
        let opened = present(tenant, rows.get(tenant).copied(), encryption).and_then(|()| match &keychain {
            Some(keychain) if !encryption.is_customers => keychain.open(tenant, encryption).map(drop),
            _ => Ok(()),
        });
        match opened {
            Err(KeyError::Erased(..)) => counts.erased += 1,
            Err(error) if failed.len() < REASONS_MAX => {
                failed
                    .entry(error.to_string())
                    .or_insert_with(|| (0, format!("{tenant}/{bucket}/{}", quoted(key))))
                    .0 += 1;
            }
            _ => {}
        }
    };
    for_each_encrypted(state, kv, visit).map_err(|error| invalid(error.to_string()))?;
    findings.extend(failed.into_iter().map(|(reason, (versions, first))| {
        format!("{first} cannot be decrypted ({versions} such versions): {reason}")
    }));
    Ok(counts)
}

/// Fails if the version names a tenant key that the tenant's row does not have.
pub(crate) fn present(
    tenant: &str,
    row: Option<&TenantKeys>,
    encryption: &Encryption,
) -> Result<(), KeyError> {
    match encryption.tenant_key() {
        Some(id) if row.is_some_and(|row| row.has_erased(id)) => {
            Err(KeyError::Erased(tenant.to_owned(), KeyId(id)))
        }
        Some(id) if row.is_none_or(|row| row.key(id).is_none()) => {
            Err(KeyError::MissingTenantKey(tenant.to_owned(), KeyId(id)))
        }
        _ => Ok(()),
    }
}
