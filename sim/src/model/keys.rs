//! The keys of tenants, their rotation and erasure, and required encryption.

use bytes::Bytes;
use proto::ErrorCode::*;
use proto::wire::change_request::Change;
use proto::wire::{self, KeyOrigin, TenantKey, TenantKeys};

use super::State;
use super::approvals::change_of;
use super::state::set;
use super::step::{Ruled, Step};

/// The id in a sealed value; 0 for the first format.
pub(super) fn sealer(value: &[u8]) -> u64 {
    let id = value.get(1..9).filter(|_| value[0] == 2).unwrap_or_default();
    id.iter().fold(0, |id, byte| id << 8 | u64::from(*byte))
}

/// The tenant key of an encrypted object, which is 0 for the first format.
pub(super) fn key_of(facts: &Option<wire::S3Facts>) -> Option<u64> {
    Some(sealer(&facts.as_ref()?.encryption.as_ref()?.sealed_key))
}

pub(super) fn former(row: &TenantKeys) -> Vec<u64> {
    row.keys.iter().filter(|key| key.is_former).map(|key| key.id).collect()
}

fn has_wrap(key: &TenantKey, sealing_key: u64) -> bool {
    key.wraps.iter().any(|wrap| sealer(wrap) == sealing_key)
}

/// No wrap is ever replaced.
fn wrap(key: &mut TenantKey, new: &Bytes) {
    let id = sealer(new);
    if !has_wrap(key, id) {
        key.wraps.push(new.clone());
        key.wrapped_by.extend((!key.wrapped_by.contains(&id)).then_some(id));
    }
}

impl State {
    pub(super) fn keys_of(&self, tenant: &str) -> TenantKeys {
        self.tenant_keys.get(tenant).cloned().unwrap_or_else(|| message!(TenantKeys { tenant }))
    }

    pub(super) fn store_keys(&mut self, row: TenantKeys) {
        let is_kept = row != message!(TenantKeys { tenant: &row.tenant });
        set(&mut self.tenant_keys, row.tenant.clone(), row, is_kept);
    }

    /// A new tenant gets neither the keys nor the waiting requests of a removed tenant of its name.
    pub(super) fn end_inheritance(&mut self, name: &str) {
        let mut row = self.keys_of(name);
        row.keys.iter_mut().chain(&mut row.erased).for_each(|key| key.is_former = true);
        self.store_keys(row);
        for request in self.requests.values_mut().filter(|request| request.done_index == 0) {
            request.is_rejected |= match change_of(request) {
                Some(
                    Change::DeleteTenant(wire::DeleteTenant { tenant, .. })
                    | Change::DeleteBucket(wire::DeleteBucket { tenant, .. })
                    | Change::SetBucketLock(wire::SetBucketLock { tenant, .. })
                    | Change::SetLock(wire::SetLock { tenant, .. })
                    | Change::AddAccessKey(wire::AccessKey { tenant, .. })
                    | Change::PurgeDeleted(wire::PurgeDeleted { tenant, .. })
                    | Change::Restore(wire::Restore { tenant, .. }),
                ) => tenant == name,
                _ => false,
            };
        }
    }

    /// No version in a bucket of a tenant has a former key.
    pub(super) fn adopt_former_keys(&mut self) {
        let has_former = |row: &&TenantKeys| row.keys.iter().chain(&row.erased).any(|key| key.is_former);
        let rows = Vec::from_iter(self.tenant_keys.values().filter(has_former).cloned());
        for mut row in rows {
            let versions = self.buckets_of(&row.tenant).flat_map(|bucket| self.versions_in(bucket.id));
            let used = Vec::from_iter(versions.filter_map(|(_, version)| version.tenant_key));
            row.keys
                .iter_mut()
                .chain(&mut row.erased)
                .for_each(|key| key.is_former &= !used.contains(&key.id));
            self.store_keys(row);
        }
    }

    pub(super) fn must_encrypt(&self, tenant: &str) -> bool {
        self.sealing.requires_encryption || self.keys_of(tenant).requires_encryption
    }

    pub(super) fn adopt(&mut self, sealed: &[u8]) {
        if self.level >= 3 && self.sealing.current == 0 {
            self.sealing.current = sealer(sealed);
        }
    }

    /// The cluster knows only the latest date that any retention in a bucket has had.
    fn is_guarded(&self, tenant: &str) -> bool {
        self.is_stopped(tenant)
            || self.buckets_of(tenant).any(|row| {
                let was_locked = row.lock.is_some_and(|lock| lock.retained_until_ms > self.retention_ms());
                self.versions_in(row.id).any(|(_, version)| was_locked || self.is_locked(version, false))
            })
    }

    pub(super) fn retirement_meets_a_lock(&self) -> bool {
        let loses_wraps = |key: &TenantKey| key.wraps.len() > 1 && has_wrap(key, self.sealing.current);
        self.tenant_keys.values().any(|row| row.keys.iter().any(loses_wraps) && self.is_guarded(&row.tenant))
    }

    pub(super) fn retirement(&self) -> wire::RetireSealingKeys {
        wire::RetireSealingKeys::new(
            self.sealing.current,
            &Vec::from_iter(self.tenant_keys.values().cloned()),
        )
    }

    /// Carries out a signed change of keys.
    pub(super) fn change_keys(&mut self, change: Change) {
        match change {
            Change::EraseTenant(erase) => {
                let mut row = self.keys_of(&erase.tenant);
                if former(&row) != erase.keys {
                    row.is_erased = self.tenants.contains_key(&erase.tenant);
                }
                for key in row.keys.extract_if(.., |key| erase.keys.contains(&key.id)) {
                    row.erased.push(TenantKey { wraps: Vec::new(), erased_ms: self.now_ms, ..key });
                }
                self.store_keys(row);
            }
            Change::UndoErasure(undo) => {
                let mut row = self.keys_of(&undo.tenant);
                for (place, given) in undo.keys.iter().enumerate() {
                    for mut key in row.erased.extract_if(.., |key| key.id == given.id) {
                        wrap(&mut key, &given.wraps[0]);
                        // From level 4 on, a key does not overtake older ones.
                        let is_older = |it: &&TenantKey| self.level >= 4 && it.created_ms < key.created_ms;
                        let older = row.keys.iter().take_while(is_older).count();
                        row.keys.insert(place.max(older), TenantKey { erased_ms: 0, ..key });
                    }
                }
                self.store_keys(TenantKeys { is_erased: false, ..row });
            }
            Change::RetireSealingKeys(_) => {
                let wire::Sealing { current, previous, retired, .. } = &mut self.sealing;
                let mut keys = Vec::from_iter(self.tenant_keys.values_mut().flat_map(|row| &mut row.keys));
                for key in keys.iter_mut().filter(|key| has_wrap(key, *current)) {
                    key.wraps.retain(|wrap| sealer(wrap) == *current);
                }
                retired.extend(retired.is_empty().then_some(0));
                retired.extend(previous.extract_if(.., |id| !keys.iter().any(|key| has_wrap(key, *id))));
            }
            _ => {}
        }
    }
}

impl Step<'_> {
    pub(super) fn check_sealed(&mut self, value: &[u8]) {
        let (sealing, id) = (&self.state.sealing, sealer(value));
        let is_accepted = [0, id].contains(&sealing.current) || id == 0 && sealing.retired.is_empty();
        self.refuse_if(!is_accepted, StaleKey, "the sealing key is not current");
    }

    fn check_wrap(&mut self, value: &[u8]) {
        self.refuse_if(sealer(value) == 0, InvalidRequest, "the value names no sealing key");
        self.check_sealed(value);
    }

    pub(super) fn check_encryption(&mut self, bucket: u32, key: Option<u64>) {
        let row = self.state.keys_of(self.state.names(bucket).0);
        self.refuse_if(
            key.is_none() && self.state.must_encrypt(&row.tenant),
            WrongBucketState,
            "encryption is required",
        );
        if let Some(id @ 1..) = key {
            let code = if row.has_erased(id) { KeyErased } else { StaleKey };
            self.refuse_if(row.key(id).is_none(), code, "the tenant does not have the key");
        }
    }

    pub(super) fn add_tenant_key(&mut self, add: &wire::AddTenantKey) -> Ruled {
        self.tenant(&add.tenant)?;
        let (TenantKey { id, wraps, .. }, mut row) =
            (self.need(add.key.clone(), InvalidRequest)?, self.state.keys_of(&add.tenant));
        self.refuse_if(row.is_erased || row.has_erased(id), KeyErased, "the tenant or the key is erased");
        if add.origin() == KeyOrigin::FirstUse && row.keys.last().is_some_and(|key| !key.is_former) {
            return Ok(());
        }
        let new = self.need(wraps.first().filter(|_| wraps.len() == 1 && id != 0), InvalidRequest)?;
        self.check_wrap(new);
        self.decide()?;
        let key = message!(TenantKey { id, created_ms: self.state.now_ms });
        match row.key(id) {
            Some(known) if has_wrap(known, sealer(new)) => return Ok(()),
            Some(_) => {}
            None if add.origin() == KeyOrigin::Import => row.keys.insert(0, key),
            None => row.keys.push(key),
        }
        row.keys.iter_mut().filter(|key| key.id == id).for_each(|key| wrap(key, new));
        self.state.adopt(new);
        self.state.store_keys(row);
        self.notes.acts.push("add-tenant-key");
        Ok(())
    }

    pub(super) fn set_sealing_key(
        &mut self,
        &wire::SetSealingKey { id, expected, .. }: &wire::SetSealingKey,
    ) -> Ruled {
        self.refuse_if(id == 0, InvalidRequest, "the key has no id");
        self.refuse_if(self.state.sealing.retired.contains(&id), StaleKey, "the key is retired");
        self.refuse_if(
            ![id, expected].contains(&self.state.sealing.current),
            PreconditionFailed,
            "another key is current",
        );
        self.decide()?;
        let wire::Sealing { current, previous, .. } = &mut self.state.sealing;
        previous.push(std::mem::replace(current, id));
        previous.retain(|other| *other != 0 && *other != id);
        Ok(())
    }

    pub(super) fn rewrap(&mut self, rewrap: &wire::Rewrap) -> Ruled {
        self.refuse_if(self.state.sealing.current == 0, InvalidRequest, "no key is current");
        rewrap.tenant_keys.iter().chain(&rewrap.secrets).for_each(|it| self.check_wrap(&it.new));
        self.decide()?;
        for wire::Resealed { owner, old, new } in &rewrap.tenant_keys {
            let keys = self.state.tenant_keys.get_mut(owner).into_iter().flat_map(|row| &mut row.keys);
            keys.filter(|key| key.wraps.contains(old)).for_each(|key| wrap(key, new));
        }
        for wire::Resealed { owner, old, new } in &rewrap.secrets {
            if let Some(key) = self.state.keys.get_mut(owner).filter(|key| key.sealed_secret == old) {
                key.sealed_secret = new.clone();
            }
        }
        Ok(())
    }

    pub(super) fn require_encryption(&mut self, require: &wire::RequireEncryption) -> Ruled {
        if require.tenant.is_empty() {
            return self.decide().map(|()| self.state.sealing.requires_encryption = require.is_required);
        }
        self.tenant(&require.tenant)?;
        self.decide()?;
        let row = self.state.keys_of(&require.tenant);
        self.state.store_keys(TenantKeys { requires_encryption: require.is_required, ..row });
        Ok(())
    }

    /// These rules apply to each signature, and not only to the last one.
    pub(super) fn check_key_change(&mut self, change: &Change) {
        match change {
            Change::EraseTenant(erase) => {
                let row = self.state.keys_of(&erase.tenant);
                if !erase.keys.is_empty() && former(&row) == erase.keys {
                    return self.refuse_if(
                        self.state.is_stopped(&erase.tenant),
                        Locked,
                        "the tenant is frozen",
                    );
                }
                let ids = Vec::from_iter(row.keys.iter().map(|key| key.id));
                self.refuse_if(ids.is_empty(), InvalidRequest, "the tenant has no key");
                self.refuse_if(ids != erase.keys, PreconditionFailed, "the tenant has other keys");
                self.refuse_if(
                    self.state.is_guarded(&erase.tenant),
                    Locked,
                    "the tenant is locked or frozen",
                );
            }
            Change::UndoErasure(undo) => {
                let row = self.state.keys_of(&undo.tenant);
                self.refuse_if(
                    undo.keys.is_empty() && !row.is_erased,
                    InvalidRequest,
                    "the tenant is not erased",
                );
                for key in &undo.keys {
                    self.refuse_if(!row.has_erased(key.id), InvalidRequest, "the key is not erased");
                    self.check_wrap(key.wraps.first().map_or(&[][..], |wrap| wrap));
                }
            }
            Change::RetireSealingKeys(retire) => {
                self.refuse_if(retire.current == 0, InvalidRequest, "no key would stay");
                self.refuse_if(
                    *retire != self.state.retirement(),
                    PreconditionFailed,
                    "the signers have seen other wraps",
                );
            }
            _ => {}
        }
    }
}
