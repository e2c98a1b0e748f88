//! Two operators remove the keys of a tenant. Each key leaves a record of the sealing keys that have wrapped it. As long as one of
//! them exists, two operators can bring the key back from a backup or a vault.

use proto::text::quoted;
use proto::wire::change_request::Change;
use proto::wire::{self, TenantKey, TenantKeys};
use proto::{ErrorCode, TenantId};

use crate::MetaState;
use crate::db::error::{Result, invalid, refuse};
use crate::db::tx::Tx;
use crate::tenants::keys::add_wrap;

impl MetaState {
    /// Refuses a change of keys that could not be carried out now, so that no operator is asked to approve it.
    ///
    /// # Errors
    ///
    /// The refusal that the change would meet.
    pub fn check_key_change(&self, change: &Change) -> Result<()> {
        match change {
            Change::EraseTenant(erase) => self.after_erasure(erase).map(drop),
            Change::UndoErasure(undo) => self.after_undoing(undo).map(drop),
            Change::RetireSealingKeys(retire) => self.check_retirement(retire).map(drop),
            _ => Ok(()),
        }
    }

    pub(crate) fn erase_tenant(&mut self, tx: &mut Tx<'_>, erase: &wire::EraseTenant) -> Result<()> {
        let is_of_former = self.keys_of(&erase.tenant).former_ids() == erase.keys;
        self.put_keys(tx, self.after_erasure(erase)?)?;
        if !is_of_former {
            self.forget_roster(tx, &erase.tenant)?;
        }
        Ok(())
    }

    pub(crate) fn undo_erasure(&mut self, tx: &mut Tx<'_>, undo: &wire::UndoErasure) -> Result<()> {
        self.put_keys(tx, self.after_undoing(undo)?)
    }

    /// Refuses if the tenant has versions that nobody may delete now.
    pub(super) fn check_unprotected(&self, tenant: &str) -> Result<()> {
        self.check_no_recovery(tenant)?;
        let mut buckets =
            self.tenants.get(tenant).into_iter().flat_map(|row| self.buckets_of(TenantId(row.id)));
        buckets.try_for_each(|bucket| self.check_unlocked(bucket))
    }

    /// Refuses while the deleted versions under this name may be needed.
    fn check_no_recovery(&self, tenant: &str) -> Result<()> {
        self.check_writable(tenant, false)?;
        if self.restore_of(tenant).is_some() {
            return Err(refuse(
                ErrorCode::Locked,
                format!("tenant {tenant} is being restored: wait for the end of the task"),
            ));
        }
        Ok(())
    }

    fn after_erasure(&self, wire::EraseTenant { tenant, keys }: &wire::EraseTenant) -> Result<TenantKeys> {
        self.check_serving()?;
        let mut row = self.keys_of(tenant);
        if row.keys.is_empty() {
            return Err(invalid(format!("tenant {} has no key, so nothing can be erased", quoted(tenant))));
        }
        let is_of_former = !keys.is_empty() && row.former_ids() == *keys;
        if !is_of_former && !row.keys.iter().map(|key| &key.id).eq(keys) {
            let sentence =
                format!("tenant {tenant} has other keys than the request names: make a new request");
            return Err(refuse(ErrorCode::PreconditionFailed, sentence));
        }
        if is_of_former {
            self.check_no_recovery(tenant)?;
        } else {
            self.check_unprotected(tenant)?;
            row.is_erased = self.tenants.contains_key(tenant);
        }
        let erased_ms = self.totals.cluster_time_ms;
        let named = row.keys.extract_if(.., |key| keys.contains(&key.id));
        row.erased.extend(named.map(|key| TenantKey { wraps: Vec::new(), erased_ms, ..key }));
        Ok(row)
    }

    fn after_undoing(&self, wire::UndoErasure { tenant, keys }: &wire::UndoErasure) -> Result<TenantKeys> {
        self.check_serving()?;
        let mut row = self.keys_of(tenant);
        if keys.is_empty() && !row.is_erased {
            return Err(invalid(format!("tenant {} is not erased", quoted(tenant))));
        }
        for (place, given) in keys.iter().enumerate() {
            let key = row.erased.extract_if(.., |key| key.id == given.id).next();
            let mut key = key.ok_or_else(|| {
                invalid(format!("tenant {} has no erased key {:016x}", quoted(tenant), given.id))
            })?;
            add_wrap(&mut key, self.checked_wrap(given)?)?;
            // The last key encrypts new objects, so a key returns behind the older ones that an earlier request has brought back.
            let older = row.keys.iter().take_while(|other| other.created_ms < key.created_ms).count();
            let place = if self.level() >= proto::Level::IDENTITIES { place.max(older) } else { place };
            row.keys.insert(place, TenantKey { erased_ms: 0, ..key });
        }
        Ok(TenantKeys { is_erased: false, ..row })
    }
}
