//! Two operators remove the keys of a tenant. Each key leaves a record of the sealing keys that have wrapped it. As long as one of
//! them exists, two operators can bring the key back from a backup or a vault.

use proto::text::quoted;
use proto::wire::change_request::Change;
use proto::wire::{self, TenantKey, TenantKeys};
use proto::{ErrorCode, TenantId};

use crate::db::error::{Result, invalid, refuse};
use crate::db::tx::{Notice, Tx};
use crate::features::keys::checked_wrap;
use crate::features::keys::rotation::check_retirement;
use crate::sites::SiteLayer;
use crate::tenants::keys::add_wrap;

/// Refuses a change of keys that could not be carried out now, so that no operator is asked to approve it.
///
/// # Errors
///
/// The refusal that the change would meet.
pub fn check_key_change(state: &SiteLayer, change: &Change) -> Result<()> {
    match change {
        Change::EraseTenant(erase) => after_erasure(state, erase).map(drop),
        Change::UndoErasure(undo) => after_undoing(state, undo).map(drop),
        Change::RetireSealingKeys(retire) => check_retirement(state, retire).map(drop),
        _ => Ok(()),
    }
}

pub(crate) fn erase_tenant(state: &mut SiteLayer, tx: &mut Tx<'_>, erase: &wire::EraseTenant) -> Result<()> {
    let is_of_former = state.keys_of(&erase.tenant).former_ids() == erase.keys;
    let erased = after_erasure(state, erase)?;
    state.put_keys(tx, erased)?;
    if !is_of_former {
        tx.notices.push(Notice::MembersEnd { tenant: erase.tenant.clone() });
    }
    Ok(())
}

pub(crate) fn undo_erasure(state: &mut SiteLayer, tx: &mut Tx<'_>, undo: &wire::UndoErasure) -> Result<()> {
    let restored = after_undoing(state, undo)?;
    state.put_keys(tx, restored)
}

/// Refuses if the tenant has versions that nobody may delete now.
pub(super) fn check_unprotected(state: &SiteLayer, tenant: &str) -> Result<()> {
    check_no_recovery(state, tenant)?;
    let mut buckets =
        state.tenant_rows().get(tenant).into_iter().flat_map(|row| state.buckets_of(TenantId(row.id)));
    buckets.try_for_each(|bucket| state.check_unlocked(bucket))
}

/// Refuses while the deleted versions under this name may be needed.
fn check_no_recovery(state: &SiteLayer, tenant: &str) -> Result<()> {
    state.check_writable(tenant, false)?;
    if state.restore_of(tenant).is_some() {
        return Err(refuse(
            ErrorCode::Locked,
            format!("tenant {tenant} is being restored: wait for the end of the task"),
        ));
    }
    Ok(())
}

fn after_erasure(
    state: &SiteLayer,
    wire::EraseTenant { tenant, keys }: &wire::EraseTenant,
) -> Result<TenantKeys> {
    state.check_serving()?;
    let mut row = state.keys_of(tenant);
    if row.keys.is_empty() {
        return Err(invalid(format!("tenant {} has no key, so nothing can be erased", quoted(tenant))));
    }
    let is_of_former = !keys.is_empty() && row.former_ids() == *keys;
    if !is_of_former && !row.keys.iter().map(|key| &key.id).eq(keys) {
        let sentence = format!("tenant {tenant} has other keys than the request names: make a new request");
        return Err(refuse(ErrorCode::PreconditionFailed, sentence));
    }
    if is_of_former {
        check_no_recovery(state, tenant)?;
    } else {
        check_unprotected(state, tenant)?;
        row.is_erased = state.tenant_rows().contains_key(tenant);
    }
    let erased_ms = state.totals.cluster_time_ms;
    let named = row.keys.extract_if(.., |key| keys.contains(&key.id));
    row.erased.extend(named.map(|key| TenantKey { wraps: Vec::new(), erased_ms, ..key }));
    Ok(row)
}

fn after_undoing(
    state: &SiteLayer,
    wire::UndoErasure { tenant, keys }: &wire::UndoErasure,
) -> Result<TenantKeys> {
    state.check_serving()?;
    let mut row = state.keys_of(tenant);
    if keys.is_empty() && !row.is_erased {
        return Err(invalid(format!("tenant {} is not erased", quoted(tenant))));
    }
    for (place, given) in keys.iter().enumerate() {
        let key = row.erased.extract_if(.., |key| key.id == given.id).next();
        let mut key = key.ok_or_else(|| {
            invalid(format!("tenant {} has no erased key {:016x}", quoted(tenant), given.id))
        })?;
        add_wrap(&mut key, checked_wrap(state, given)?)?;
        // The last key encrypts new objects, so a key returns behind the older ones that an earlier request has brought back.
        let older = row.keys.iter().take_while(|other| other.created_ms < key.created_ms).count();
        let place = if state.level() >= proto::Level::IDENTITIES { place.max(older) } else { place };
        row.keys.insert(place, TenantKey { erased_ms: 0, ..key });
    }
    Ok(TenantKeys { is_erased: false, ..row })
}
