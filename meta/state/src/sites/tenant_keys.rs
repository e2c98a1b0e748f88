//! The keys of a tenant are a part of its record in a vault.
//!
//! The points of a tenant and of its buckets are of different times. So a take-over adds the keys of all other points to those of
//! the chosen one, unless they were erased by then.

use proto::keys::sealed_by;
use proto::limits::{RETIRED_KEYS_MAX, TENANT_KEYS_MAX, WRAPS_MAX};
use proto::prost::Message;
use proto::wire::{ObjectRow, Sealing, TenantKeys, TenantRecord};

use crate::db::error::Result;
use crate::db::tables as t;
use crate::db::tx::{Tx, decode};
use crate::sites::SiteLayer;
use crate::tenants::keys::{add_wrap, is_well_formed, without_keys};

impl SiteLayer {
    /// A tenant's record with only its keys.
    pub(crate) fn record_of_keys(&self, tenant: &str) -> TenantRecord {
        TenantRecord {
            keys: self.key_rows().tenants.get(tenant).cloned(),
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
            let own = self.keys_of(tenant);
            return self.put_keys(tx, united(copied, own));
        }
        let mut own = self.keys_of(tenant);
        if stay.arrived > point {
            copied.erased.clear();
        } else {
            self.add_drilled_wraps(&mut own, &copied)?;
        }
        self.put_keys(tx, united(own, copied))
    }

    /// A hostile source may have forged later wraps, or filled the list with them. So the earlier ones prevail.
    fn add_drilled_wraps(&self, row: &mut TenantKeys, earlier: &TenantKeys) -> Result<()> {
        for key in &mut row.keys {
            for wrap in earlier.key(key.id).iter().flat_map(|known| &known.wraps) {
                if !key.wraps.contains(wrap) && self.needs_drilled_wrap(&row.tenant, sealed_by(wrap)) {
                    key.wraps.retain(|later| sealed_by(later) != sealed_by(wrap));
                    key.wraps.drain(..key.wraps.len().saturating_sub(WRAPS_MAX - 1));
                    add_wrap(key, wrap)?;
                }
            }
        }
        Ok(())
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

/// Whether a record has the fields of level 4.
pub(crate) fn tells_of_removal(record: &TenantRecord) -> bool {
    let is_marked =
        |row: &TenantKeys| row.removed_ms != 0 || row.keys.iter().chain(&row.erased).any(|key| key.is_former);
    record.is_removed || record.keys.iter().any(is_marked)
}

fn keys_in(record: &ObjectRow) -> TenantKeys {
    TenantRecord::decode(record.inline.clone()).unwrap_or_default().keys.unwrap_or_default()
}

pub(crate) fn has_keys(record: &ObjectRow) -> bool {
    !keys_in(record).keys.is_empty()
}

/// Whether the new record of a tenant has dropped a wrap, or has added one by a sealing key that is not among the `drilled` ones.
pub(crate) fn needs_drill(drilled: &[u64], old: Option<&ObjectRow>, new: &ObjectRow) -> bool {
    let old = old.map(keys_in).unwrap_or_default();
    keys_in(new).keys.iter().any(|key| {
        let known = old.key(key.id).map_or(&[][..], |known| &known.wraps);
        known.iter().any(|wrap| !key.wraps.contains(wrap))
            || key.wraps.iter().any(|wrap| !known.contains(wrap) && !drilled.contains(&sealed_by(wrap)))
    })
}

/// Describes a tombstone or a key that the new record of a tenant has lost, or a wrap that it has changed. A vault cannot verify that
/// two operators have signed an erasure.
pub(crate) fn contradiction(old: &ObjectRow, new: &ObjectRow) -> Option<String> {
    let [old, new] = [old, new].map(keys_in);
    if new.removed_ms < old.removed_ms {
        let time = proto::Timestamp::from_millis(old.removed_ms);
        return Some(format!("the source has forgotten that this tenant was removed at {time}"));
    }
    old.keys.iter().find_map(|key| {
        let differs = |wrap: &bytes::Bytes| key.wrap_by(sealed_by(wrap)).is_some_and(|known| known != wrap);
        let fate = match new.key(key.id) {
            Some(found) => found.wraps.iter().any(differs).then_some("has another wrap than before")?,
            None if new.has_erased(key.id) => "was erased",
            None => "is gone",
        };
        Some(format!("the encryption key {:016x} of {} {fate}", key.id, old.tenant))
    })
}
