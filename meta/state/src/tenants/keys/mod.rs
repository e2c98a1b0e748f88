//! The wrapped keys of tenants, from level 3 on. `docs/encryption.md` describes them for operators.
//!
//! A server has no sealing key, so it cannot tell a wrap from garbage. Therefore plain commands only add keys and wraps. Only
//! signed changes remove them: the retirement of sealing keys, and the erasure of a tenant.
//!
//! | module | subject |
//! | --- | --- |
//! | `rotation` | the current sealing key, rewraps, and the retirement of earlier keys |
//! | `erasure` | the removal of a tenant's keys, and its undoing |
//! | `former` | the keys of a removed tenant |
//! | `objects` | required encryption, and the keys that new objects name |
//! | `copies` | the keys in a vault, and after its take-over |
//! | `successor` | a snapshot loses no key without signatures |
//! | [`queries`], [`census`] | the keys, and the objects that need them |

mod former;
mod objects;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use env::{KeyRange, KvRead, StorageError};
use proto::ErrorCode;
use proto::keys::sealed_by;
use proto::limits::{RETIRED_KEYS_MAX, TENANT_KEYS_MAX, WRAPS_MAX};
use proto::wire::outcome::Outcome;
use proto::wire::{self, KeyOrigin, TenantKey, TenantKeys};

use crate::MetaState;
use crate::checks::Invariant;
use crate::db::error::{Error, Result, invalid, refuse};
use crate::db::tables as t;
use crate::db::tx::{Tx, decode, for_each_row, row};
use crate::guards::audit::Act;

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

impl MetaState {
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

    pub(crate) fn add_tenant_key(&mut self, tx: &mut Tx<'_>, add: wire::AddTenantKey) -> Result<Outcome> {
        self.tenant(&add.tenant)?;
        let origin = KeyOrigin::try_from(add.origin).map_err(|_| invalid("a key has no such origin"))?;
        let given = add.key.as_ref().ok_or_else(|| invalid("the request has no key"))?;
        let mut row = self.keys_of(&add.tenant);
        if row.is_erased || row.has_erased(given.id) {
            return Err(erased(&add.tenant));
        }
        if origin == KeyOrigin::FirstUse && !row.needs_key() {
            return Ok(Outcome::Done(true));
        }
        let wrap = self.checked_wrap(given)?;
        if row.key(given.id).is_none() {
            if row.keys.len() + row.erased.len() >= TENANT_KEYS_MAX {
                return Err(invalid(format!(
                    "a tenant has at most {TENANT_KEYS_MAX} keys, including erased ones"
                )));
            }
            let place = if origin == KeyOrigin::Import { 0 } else { row.keys.len() };
            row.keys.insert(
                place,
                TenantKey { id: given.id, created_ms: tx.now.as_millis(), ..Default::default() },
            );
        }
        row.keys.iter_mut().filter(|key| key.id == given.id).try_for_each(|key| add_wrap(key, wrap))?;
        if self.keys.tenants.get(&add.tenant) != Some(&row) {
            self.adopt_sealing_key(tx, wrap);
            self.put_keys(tx, row)?;
            self.record(tx, tx.caller.clone(), Act::new("add-tenant-key", add.to_string()))?;
        }
        Ok(Outcome::Done(true))
    }

    /// The one wrap of a key in a request.
    pub(crate) fn checked_wrap<'a>(&self, key: &'a TenantKey) -> Result<&'a Bytes> {
        match key.wraps.as_slice() {
            [wrap] if key.id != 0 && is_wrap(wrap) => self.check_sealed(wrap).map(|()| wrap),
            _ => Err(invalid("a tenant key needs an id, and one wrap that names its sealing key")),
        }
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

    /// A take-over orders the settings by their time, so the time rises with each change.
    pub(crate) fn change_sealing(&mut self, tx: &mut Tx<'_>, change: impl FnOnce(&mut wire::Sealing)) {
        let sealing = &mut self.keys.sealing;
        sealing.changed_ms = sealing.changed_ms.saturating_add(1).max(tx.now.as_millis());
        change(sealing);
        tx.put(t::KEYS, Kind::Sealing.key(""), sealing);
    }
}

pub(crate) fn without_keys(tenant: &str) -> TenantKeys {
    TenantKeys { tenant: tenant.to_owned(), ..Default::default() }
}

fn erased(tenant: &str) -> Error {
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
