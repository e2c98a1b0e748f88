//! The wrapped keys of tenants, from level 3 on. `docs/operators/protection/encryption.md` describes them for operators.
//!
//! This module keeps the keys, since each new version is checked against them. The commands that add, rotate and erase them are a
//! [feature](crate::features::keys).
//!
//! | module | subject |
//! | --- | --- |
//! | `objects` | required encryption, and the keys that new objects name |
//! | `former` | the keys of a removed tenant |

mod former;
mod objects;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use env::{KeyRange, KvRead, StorageError};
use proto::keys::sealed_by;
use proto::limits::{RETIRED_KEYS_MAX, TENANT_KEYS_MAX, WRAPS_MAX};
use proto::wire::{self, TenantKey, TenantKeys};
use proto::{ErrorCode, Level};

use crate::db::error::{Error, Result, invalid, refuse};
use crate::db::invariant::Invariant;
use crate::db::tables as t;
use crate::db::tx::{Tx, decode, for_each_row, row};
use crate::tenants::TenantLayer;

/// Longest wrap of a tenant key.
const WRAP_BYTES_MAX: usize = 128;

/// The kinds of rows in the table `keys`.
#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Sealing = 0,
    Tenant = 1,
    Retirement = 2,
}

impl Kind {
    pub(crate) fn key(self, name: impl AsRef<[u8]>) -> Bytes {
        t::key(&[&[self as u8], name.as_ref()])
    }
}

/// The table `keys` in memory.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Keys {
    sealing: wire::Sealing,
    pub(crate) tenants: BTreeMap<String, TenantKeys>,
    /// By the digest that operators have signed.
    pub(crate) retirements: BTreeMap<Bytes, wire::SurvivingWraps>,
}

impl Keys {
    pub(crate) fn load(kv: &dyn KvRead) -> Result<Self, StorageError> {
        let mut keys = Self {
            sealing: row(kv, t::KEYS, &Kind::Sealing.key(""))?.unwrap_or_default(),
            ..Self::default()
        };
        for_each_row(kv, t::KEYS, KeyRange::prefix(&Kind::Tenant.key("")), |key, value| {
            let row: TenantKeys = decode(t::KEYS, value)?;
            if key != Kind::Tenant.key(&row.tenant) || !is_well_formed(&row) {
                return Err(malformed(&row));
            }
            keys.tenants.insert(row.tenant.clone(), row);
            Ok(())
        })?;
        for_each_row(kv, t::KEYS, KeyRange::prefix(&Kind::Retirement.key("")), |_, value| {
            let wraps: wire::SurvivingWraps = decode(t::KEYS, value)?;
            keys.retirements.insert(wraps.digest(), wraps);
            Ok(())
        })?;
        Ok(keys)
    }
}

impl TenantLayer {
    /// The table `keys`.
    pub(crate) fn key_rows(&self) -> &Keys {
        &self.keys
    }

    /// The cluster's settings of encryption.
    pub fn sealing(&self) -> &wire::Sealing {
        &self.keys.sealing
    }

    /// The keys of all tenants, including deleted ones, by name.
    pub fn tenant_keys(&self) -> impl Iterator<Item = &TenantKeys> {
        self.keys.tenants.values()
    }

    /// All access keys with their sealed secrets, by id.
    pub fn sealed_access_keys(&self) -> impl Iterator<Item = &wire::AccessKey> {
        self.access_keys.values()
    }

    pub(crate) fn keys_of(&self, tenant: &str) -> TenantKeys {
        self.keys.tenants.get(tenant).cloned().unwrap_or_else(|| without_keys(tenant))
    }

    pub(crate) fn put_keys(&mut self, tx: &mut Tx<'_>, row: TenantKeys) -> Result<()> {
        if !is_well_formed(&row) {
            return Err(malformed(&row).into());
        }
        if row != without_keys(&row.tenant) {
            tx.put(t::KEYS, Kind::Tenant.key(&row.tenant), &row);
            self.keys.tenants.insert(row.tenant.clone(), row);
        } else if self.keys.tenants.remove(&row.tenant).is_some() {
            tx.delete(t::KEYS, Kind::Tenant.key(&row.tenant));
        }
        Ok(())
    }

    /// Stores the wraps that have survived a retirement, as proof for snapshots. An earlier proof goes when none of its wraps is among
    /// the `present` ones any more.
    pub(crate) fn remember_retirement(
        &mut self,
        tx: &mut Tx<'_>,
        digest: &Bytes,
        wraps: wire::SurvivingWraps,
        present: &BTreeSet<Bytes>,
    ) {
        tx.put(t::KEYS, Kind::Retirement.key(digest), &wraps);
        self.keys.retirements.insert(digest.clone(), wraps);
        let is_outdated =
            |wraps: &wire::SurvivingWraps| !wraps.hashes.iter().any(|hash| present.contains(hash));
        for (digest, _) in self.keys.retirements.extract_if(.., |_, wraps| is_outdated(wraps)) {
            tx.delete(t::KEYS, Kind::Retirement.key(digest));
        }
    }

    /// A take-over orders the settings by their time, so the time rises with each change.
    pub(crate) fn change_sealing(&mut self, tx: &mut Tx<'_>, change: impl FnOnce(&mut wire::Sealing)) {
        let sealing = &mut self.keys.sealing;
        sealing.changed_ms = sealing.changed_ms.saturating_add(1).max(tx.now.as_millis());
        change(sealing);
        tx.put(t::KEYS, Kind::Sealing.key(""), sealing);
    }

    /// Refuses a new value that a rotation would miss. The first format is accepted until the first retirement.
    pub(crate) fn check_sealed(&self, sealed: &[u8]) -> Result<()> {
        let wire::Sealing { current, retired, .. } = self.sealing();
        let used = match sealed_by(sealed) {
            id if id == *current || *current == 0 => return Ok(()),
            0 if retired.is_empty() => return Ok(()),
            0 => "a key without an id".to_owned(),
            id => format!("key {id:016x}"),
        };
        let sentence = format!(
            "the cluster's sealing key is {current:016x}, but the value is sealed with {used}: use the newest sealing key file"
        );
        Err(refuse(ErrorCode::StaleKey, sentence))
    }

    /// The first value that names a sealing key makes that key current.
    pub(crate) fn adopt_sealing_key(&mut self, tx: &mut Tx<'_>, sealed: &[u8]) {
        if self.sealing().current == 0 && sealed_by(sealed) != 0 && self.level() >= Level::TENANT_KEYS {
            self.change_sealing(tx, |sealing| sealing.current = sealed_by(sealed));
        }
    }

    /// All keys that are not erased, with their tenants.
    pub(crate) fn all_keys(&self) -> impl Iterator<Item = (&str, &wire::TenantKey)> {
        self.tenant_keys().flat_map(|row| row.keys.iter().map(|key| (row.tenant.as_str(), key)))
    }
}

pub(crate) fn without_keys(tenant: &str) -> TenantKeys {
    TenantKeys { tenant: tenant.to_owned(), ..Default::default() }
}

pub(crate) fn erased(tenant: &str) -> Error {
    refuse(
        ErrorCode::KeyErased,
        format!("operators have erased the encryption key of tenant {tenant}: ask them"),
    )
}

/// Adds a wrap, unless the key has one by the same sealing key.
pub(crate) fn add_wrap(key: &mut TenantKey, wrap: &Bytes) -> Result<()> {
    if key.wrap_by(sealed_by(wrap)).is_some() {
        return Ok(());
    }
    if key.wraps.len() >= WRAPS_MAX {
        return Err(invalid(format!(
            "{WRAPS_MAX} sealing keys wrap tenant key {:016x}: make one of them current, and retire the others",
            key.id
        )));
    }
    key.wraps.push(wrap.clone());
    remember_id(&mut key.wrapped_by, sealed_by(wrap));
    Ok(())
}

/// Appends the id of a sealing key to a list that keeps the latest ones.
pub(crate) fn remember_id(ids: &mut Vec<u64>, id: u64) {
    if !ids.contains(&id) {
        ids.push(id);
        ids.drain(..ids.len().saturating_sub(RETIRED_KEYS_MAX));
    }
}

pub(crate) fn is_wrap(wrap: &Bytes) -> bool {
    sealed_by(wrap) != 0 && wrap.len() <= WRAP_BYTES_MAX
}

/// See [`Invariant::TenantKeys`].
pub(crate) fn is_well_formed(row: &TenantKeys) -> bool {
    let mut ids = BTreeSet::from([0]);
    row.keys.len() + row.erased.len() <= TENANT_KEYS_MAX
        && row
            .keys
            .iter()
            .chain(&row.erased)
            .all(|key| ids.insert(key.id) && key.wrapped_by.len() <= RETIRED_KEYS_MAX)
        && row
            .keys
            .iter()
            .all(|key| (1..=WRAPS_MAX).contains(&key.wraps.len()) && key.wraps.iter().all(is_wrap))
        && row.erased.iter().all(|key| key.wraps.is_empty())
}

fn malformed(row: &TenantKeys) -> StorageError {
    let wraps = |keys: &[TenantKey]| keys.iter().map(|key| (key.id, key.wraps.len())).collect::<Vec<_>>();
    Invariant::TenantKeys.broken(format_args!(
        "tenant {} has the keys {:x?} and the erased keys {:x?}, each with its number of wraps",
        row.tenant,
        wraps(&row.keys),
        wraps(&row.erased)
    ))
}
