//! A rotation has three steps, and may stop after each: a new sealing key becomes current, all values are sealed with it, and the
//! earlier keys are retired.
//!
//! Only the last step removes wraps. Wrong wraps would destroy objects then, so it needs the same consent as their deletion. Since
//! no consent ends a lock, a tenant with locks always needs a second operator to open the new wraps.

use std::collections::{BTreeMap, BTreeSet};

use proto::keys::sealed_by;
use proto::limits::REWRAPS_MAX;
use proto::wire::outcome::Outcome;
use proto::{ErrorCode, wire};

use crate::MetaState;
use crate::db::error::{Result, invalid, refuse};
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::tenants::access_keys::SECRET_BYTES_MAX;
use crate::tenants::keys::{Kind, add_wrap, is_wrap, remember_id};

impl MetaState {
    pub(crate) fn set_sealing_key(&mut self, tx: &mut Tx<'_>, set: wire::SetSealingKey) -> Result<Outcome> {
        let wire::SetSealingKey { id, expected, .. } = set;
        if id == 0 {
            return Err(invalid("a new sealing key needs an id"));
        }
        if self.sealing().retired.contains(&id) {
            return Err(refuse(
                ErrorCode::StaleKey,
                format!("sealing key {id:016x} is retired: make a new one"),
            ));
        }
        if self.sealing().current != id {
            self.check_current(expected)?;
            self.change_sealing(tx, |sealing| {
                remember_id(&mut sealing.previous, expected);
                sealing.previous.retain(|other| ![0, id].contains(other));
                sealing.current = id;
            });
        }
        Ok(Outcome::Done(true))
    }

    fn check_current(&self, expected: u64) -> Result<()> {
        let current = self.sealing().current;
        if current == expected {
            return Ok(());
        }
        let sentence = format!(
            "the cluster's sealing key is {current:016x}, not {expected:016x}: get the key file of the latest rotation"
        );
        Err(refuse(ErrorCode::PreconditionFailed, sentence))
    }

    /// A wrong secret only disables its access key, which the sender could delete as well. So secrets are replaced at once.
    pub(crate) fn rewrap(&mut self, tx: &mut Tx<'_>, rewrap: wire::Rewrap) -> Result<Outcome> {
        let wire::Rewrap { tenant_keys, secrets, .. } = rewrap;
        let is_valid = tenant_keys.len() + secrets.len() <= REWRAPS_MAX
            && tenant_keys.iter().all(|it| is_wrap(&it.new))
            && secrets.iter().all(|it| sealed_by(&it.new) != 0 && it.new.len() <= SECRET_BYTES_MAX);
        if !is_valid || self.sealing().current == 0 {
            return Err(invalid(format!(
                "a rewrap has at most {REWRAPS_MAX} short values, which name the current sealing key"
            )));
        }
        tenant_keys.iter().chain(&secrets).try_for_each(|it| self.check_sealed(&it.new))?;
        let mut rows = BTreeMap::new();
        for wire::Resealed { owner, old, new } in &tenant_keys {
            let row = rows.entry(owner).or_insert_with(|| self.keys_of(owner));
            row.keys
                .iter_mut()
                .filter(|key| key.wraps.contains(old))
                .try_for_each(|key| add_wrap(key, new))?;
        }
        rows.into_values().try_for_each(|row| self.put_keys(tx, row))?;
        for wire::Resealed { owner, old, new } in secrets {
            if self.access_keys.get(&owner).is_some_and(|key| key.sealed_secret == old) {
                self.change_access_key(tx, &owner, |key| key.sealed_secret = new);
            }
        }
        Ok(Outcome::Done(true))
    }

    /// Whether a retirement would remove wraps of a tenant whose objects nobody may delete.
    pub(crate) fn retires_protected_wraps(&self) -> bool {
        self.rewrapped_tenants().any(|row| self.check_unprotected(&row.tenant).is_err())
    }

    fn rewrapped_tenants(&self) -> impl Iterator<Item = &wire::TenantKeys> {
        self.tenant_keys()
            .filter(|row| row.keys.iter().any(|key| key.surviving_wrap(self.sealing().current).is_some()))
    }

    pub(super) fn check_retirement(&self, retire: &wire::RetireSealingKeys) -> Result<wire::SurvivingWraps> {
        self.check_serving()?;
        if retire.current == 0 {
            return Err(invalid("the change names no sealing key that stays"));
        }
        self.check_current(retire.current)?;
        let wraps = wire::SurvivingWraps::new(retire.current, self.tenant_keys());
        if wraps.digest() != retire.digest {
            return Err(refuse(
                ErrorCode::PreconditionFailed,
                "tenant keys have changed since the request: make a new one",
            ));
        }
        Ok(wraps)
    }

    /// A sealing key is not retired while a tenant key depends on it.
    pub(crate) fn retire_sealing_keys(
        &mut self,
        tx: &mut Tx<'_>,
        retire: &wire::RetireSealingKeys,
    ) -> Result<()> {
        let wraps = self.check_retirement(retire)?;
        for mut row in self.rewrapped_tenants().cloned().collect::<Vec<_>>() {
            for key in &mut row.keys {
                if let Some(wrap) = key.wrap_by(retire.current) {
                    key.wraps = vec![wrap.clone()];
                }
            }
            self.put_keys(tx, row)?;
        }
        let (mut needed, mut hashes) = (BTreeSet::new(), BTreeSet::new());
        for (tenant, key) in self.all_keys() {
            needed.extend(key.wraps.iter().map(|wrap| sealed_by(wrap)));
            hashes.extend(key.wraps.iter().map(|wrap| key.wrap_hash(tenant, wrap)));
        }
        self.change_sealing(tx, |wire::Sealing { previous, retired, .. }| {
            for id in [0].into_iter().chain(previous.extract_if(.., |id| !needed.contains(id))) {
                remember_id(retired, id);
            }
        });
        tx.put(t::KEYS, Kind::Retirement.key(&retire.digest), &wraps);
        self.keys.retirements.insert(retire.digest.clone(), wraps);
        for (digest, _) in self
            .keys
            .retirements
            .extract_if(.., |_, wraps| !wraps.hashes.iter().any(|hash| hashes.contains(hash)))
        {
            tx.delete(t::KEYS, Kind::Retirement.key(digest));
        }
        Ok(())
    }
}
