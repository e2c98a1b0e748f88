//! The keys of a tenant are a part of its record in a vault.
//!
//! The points of a tenant and of its buckets are of different times. So a take-over adds the keys of all other points to those of
//! the chosen one, unless they were erased by then.

use proto::limits::{RETIRED_KEYS_MAX, TENANT_KEYS_MAX};
use proto::prost::Message;
use proto::wire::{ObjectRow, Sealing, TenantKeys, TenantRecord};

use super::{is_well_formed, without_keys};
use crate::state::db::tables as t;
use crate::state::db::tx::decode;
use crate::state::{MetaState, Result, Tx};

impl MetaState {
    /// A tenant's record with only its keys.
    pub(crate) fn record_of_keys(&self, tenant: &str) -> TenantRecord {
        TenantRecord {
            keys: self.keys.tenants.get(tenant).cloned(),
            sealing: Some(self.sealing().clone()).filter(|sealing| *sealing != Sealing::default()),
            ..Default::default()
        }
    }

    /// The settings of the source take the place of those from the time when this cluster last served.
    pub(crate) fn begin_taking_keys(&mut self, tx: &mut Tx<'_>) {
        if *self.sealing() != Sealing::default() {
            self.change_sealing(tx, |sealing| sealing.changed_ms = 0);
        }
    }

    /// Takes over the keys in one of a tenant's records, which come from the newest to the oldest. `point` is the chosen one.
    pub(crate) fn install_keys(
        &mut self,
        tx: &mut Tx<'_>,
        tenant: &str,
        row: &ObjectRow,
        point: u64,
    ) -> Result<()> {
        let TenantRecord { keys, sealing, .. } = decode(t::COPIES, row.inline.clone())?;
        let (mut copied, stay) = (keys.unwrap_or_else(|| without_keys(tenant)), row.stay.unwrap_or_default());
        if stay.includes(point) {
            if let Some(copied) = sealing.filter(|it| it.changed_ms > self.sealing().changed_ms) {
                self.change_sealing(tx, |sealing| *sealing = copied);
            }
            return self.put_keys(tx, united(copied, self.keys_of(tenant)));
        }
        if stay.arrived > point {
            copied.erased.clear();
        }
        self.put_keys(tx, united(self.keys_of(tenant), copied))
    }
}

/// Adds the keys of `other` that `row` does not know, as far as there is room.
fn united(mut row: TenantKeys, other: TenantKeys) -> TenantKeys {
    for key in other.keys.into_iter().rev().chain(other.erased) {
        let is_new = row.key(key.id).is_none() && !row.has_erased(key.id);
        if is_new && row.keys.len() + row.erased.len() < TENANT_KEYS_MAX {
            let list = if key.wraps.is_empty() { &mut row.erased } else { &mut row.keys };
            list.insert(0, key);
        }
    }
    row
}

/// Whether a take-over can rely on the keys in a record of a source that may be hostile.
pub(crate) fn has_valid_keys(tenant: &str, record: &TenantRecord) -> bool {
    record.keys.iter().all(|row| row.tenant == tenant && is_well_formed(row))
        && record.sealing.iter().all(|it| it.previous.len().max(it.retired.len()) <= RETIRED_KEYS_MAX)
}

/// Describes a key that the new record of a tenant has lost, or whose wrap it has changed. A vault cannot verify that two operators
/// have signed an erasure.
pub(crate) fn lost_key(old: &ObjectRow, new: &ObjectRow) -> Option<String> {
    let keys = |row: &ObjectRow| {
        TenantRecord::decode(row.inline.clone()).unwrap_or_default().keys.unwrap_or_default()
    };
    let (old, new) = (keys(old), keys(new));
    old.keys.iter().find_map(|key| {
        let differs = |wrap: &bytes::Bytes| {
            key.wrap_by(proto::keys::sealed_by(wrap)).is_some_and(|known| known != wrap)
        };
        let fate = match new.key(key.id) {
            Some(found) => found.wraps.iter().any(differs).then_some("has another wrap than before")?,
            None if new.has_erased(key.id) => "was erased",
            None => "is gone",
        };
        Some(format!("the encryption key {:016x} of {} {fate}", key.id, old.tenant))
    })
}
