//! The commands and queries about the keys of tenants.

pub mod census;
mod erasure;
pub mod queries;
mod rotation;

use bytes::Bytes;
use env::KvRead;
use proto::limits::TENANT_KEYS_MAX;
use proto::wire::outcome::Outcome;
use proto::wire::{self, KeyOrigin, TenantKey};

use crate::MetaState;
use crate::db::error::{Result, invalid};
use crate::db::tx::Tx;
use crate::guards::audit::Act;
use crate::tenants::keys::{add_wrap, erased, is_wrap};

impl MetaState {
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
}
