//! The commands and queries about the [keys of tenants](crate::tenants::keys).
//!
//! A server has no sealing key, so it cannot tell a wrap from garbage. Therefore plain commands only add keys and wraps. Only
//! signed changes remove them: the retirement of sealing keys, and the erasure of a tenant.
//!
//! | module | subject |
//! | --- | --- |
//! | `rotation` | the current sealing key, rewraps, and the retirement of earlier keys |
//! | `erasure` | the removal of a tenant's keys, and its undoing |
//! | [`queries`], [`census`] | the keys, and the objects that need them |

pub mod census;
mod erasure;
pub mod queries;
mod rotation;

use bytes::Bytes;
use proto::limits::TENANT_KEYS_MAX;
use proto::wire::outcome::Outcome;
use proto::wire::{self, KeyOrigin, TenantKey};

use crate::db::error::{Result, invalid};
use crate::db::tx::Tx;
use crate::guards::audit::Act;
use crate::sites::SiteLayer;
use crate::tenants::keys::{add_wrap, erased, is_wrap};

pub use erasure::check_key_change;
pub(crate) use erasure::{erase_tenant, undo_erasure};
pub(crate) use rotation::{retire_sealing_keys, retires_protected_wraps, rewrap, set_sealing_key};

pub(crate) fn add_tenant_key(
    state: &mut SiteLayer,
    tx: &mut Tx<'_>,
    add: wire::AddTenantKey,
) -> Result<Outcome> {
    state.tenant(&add.tenant)?;
    let origin = KeyOrigin::try_from(add.origin).map_err(|_| invalid("a key has no such origin"))?;
    let given = add.key.as_ref().ok_or_else(|| invalid("the request has no key"))?;
    let mut row = state.keys_of(&add.tenant);
    if row.is_erased || row.has_erased(given.id) {
        return Err(erased(&add.tenant));
    }
    if origin == KeyOrigin::FirstUse && !row.needs_key() {
        return Ok(Outcome::Done(true));
    }
    let wrap = checked_wrap(state, given)?;
    if row.key(given.id).is_none() {
        if row.keys.len() + row.erased.len() >= TENANT_KEYS_MAX {
            return Err(invalid(format!(
                "a tenant has at most {TENANT_KEYS_MAX} keys, including erased ones"
            )));
        }
        let place = if origin == KeyOrigin::Import { 0 } else { row.keys.len() };
        row.keys
            .insert(place, TenantKey { id: given.id, created_ms: tx.now.as_millis(), ..Default::default() });
    }
    row.keys.iter_mut().filter(|key| key.id == given.id).try_for_each(|key| add_wrap(key, wrap))?;
    if state.key_rows().tenants.get(&add.tenant) != Some(&row) {
        state.adopt_sealing_key(tx, wrap);
        state.put_keys(tx, row)?;
        state.record(tx, tx.caller.clone(), Act::new("add-tenant-key", add.to_string()))?;
    }
    Ok(Outcome::Done(true))
}

/// The one wrap of a key in a request.
pub(crate) fn checked_wrap<'a>(state: &SiteLayer, key: &'a TenantKey) -> Result<&'a Bytes> {
    match key.wraps.as_slice() {
        [wrap] if key.id != 0 && is_wrap(wrap) => state.check_sealed(wrap).map(|()| wrap),
        _ => Err(invalid("a tenant key needs an id, and one wrap that names its sealing key")),
    }
}
