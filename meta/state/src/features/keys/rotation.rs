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

use crate::db::error::{Result, invalid, refuse};
use crate::db::tx::Tx;
use crate::features::keys::erasure::check_unprotected;
use crate::sites::SiteLayer;
use crate::tenants::access_keys::SECRET_BYTES_MAX;
use crate::tenants::keys::{add_wrap, is_wrap, remember_id};

pub(crate) fn set_sealing_key(
    state: &mut SiteLayer,
    tx: &mut Tx<'_>,
    set: wire::SetSealingKey,
) -> Result<Outcome> {
    let wire::SetSealingKey { id, expected, .. } = set;
    if id == 0 {
        return Err(invalid("a new sealing key needs an id"));
    }
    if state.sealing().retired.contains(&id) {
        return Err(refuse(ErrorCode::StaleKey, format!("sealing key {id:016x} is retired: make a new one")));
    }
    if state.sealing().current != id {
        check_current(state, expected)?;
        state.change_sealing(tx, |sealing| {
            remember_id(&mut sealing.previous, expected);
            sealing.previous.retain(|other| ![0, id].contains(other));
            sealing.current = id;
        });
    }
    Ok(Outcome::Done(true))
}

fn check_current(state: &SiteLayer, expected: u64) -> Result<()> {
    let current = state.sealing().current;
    if current == expected {
        return Ok(());
    }
    let sentence = format!(
        "the cluster's sealing key is {current:016x}, not {expected:016x}: get the key file of the latest rotation"
    );
    Err(refuse(ErrorCode::PreconditionFailed, sentence))
}

/// A wrong secret only disables its access key, which the sender could delete as well. So secrets are replaced at once.
pub(crate) fn rewrap(state: &mut SiteLayer, tx: &mut Tx<'_>, rewrap: wire::Rewrap) -> Result<Outcome> {
    let wire::Rewrap { tenant_keys, secrets, .. } = rewrap;
    let is_valid = tenant_keys.len() + secrets.len() <= REWRAPS_MAX
        && tenant_keys.iter().all(|it| is_wrap(&it.new))
        && secrets.iter().all(|it| sealed_by(&it.new) != 0 && it.new.len() <= SECRET_BYTES_MAX);
    if !is_valid || state.sealing().current == 0 {
        return Err(invalid(format!(
            "a rewrap has at most {REWRAPS_MAX} short values, which name the current sealing key"
        )));
    }
    tenant_keys.iter().chain(&secrets).try_for_each(|it| state.check_sealed(&it.new))?;
    let mut rows = BTreeMap::new();
    for wire::Resealed { owner, old, new } in &tenant_keys {
        let row = rows.entry(owner).or_insert_with(|| state.keys_of(owner));
        row.keys.iter_mut().filter(|key| key.wraps.contains(old)).try_for_each(|key| add_wrap(key, new))?;
    }
    rows.into_values().try_for_each(|row| state.put_keys(tx, row))?;
    for wire::Resealed { owner, old, new } in secrets {
        if state.access_key_rows().get(&owner).is_some_and(|key| key.sealed_secret == old) {
            state.change_access_key(tx, &owner, |key| key.sealed_secret = new);
        }
    }
    Ok(Outcome::Done(true))
}

/// Whether a retirement would remove wraps of a tenant whose objects nobody may delete.
pub(crate) fn retires_protected_wraps(state: &SiteLayer) -> bool {
    rewrapped_tenants(state).any(|row| check_unprotected(state, &row.tenant).is_err())
}

fn rewrapped_tenants(state: &SiteLayer) -> impl Iterator<Item = &wire::TenantKeys> {
    state
        .tenant_keys()
        .filter(|row| row.keys.iter().any(|key| key.surviving_wrap(state.sealing().current).is_some()))
}

pub(super) fn check_retirement(
    state: &SiteLayer,
    retire: &wire::RetireSealingKeys,
) -> Result<wire::SurvivingWraps> {
    state.check_serving()?;
    if retire.current == 0 {
        return Err(invalid("the change names no sealing key that stays"));
    }
    check_current(state, retire.current)?;
    let wraps = wire::SurvivingWraps::new(retire.current, state.tenant_keys());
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
    state: &mut SiteLayer,
    tx: &mut Tx<'_>,
    retire: &wire::RetireSealingKeys,
) -> Result<()> {
    let wraps = check_retirement(state, retire)?;
    for mut row in rewrapped_tenants(state).cloned().collect::<Vec<_>>() {
        for key in &mut row.keys {
            if let Some(wrap) = key.wrap_by(retire.current) {
                key.wraps = vec![wrap.clone()];
            }
        }
        state.put_keys(tx, row)?;
    }
    let (mut needed, mut hashes) = (BTreeSet::new(), BTreeSet::new());
    for (tenant, key) in state.all_keys() {
        needed.extend(key.wraps.iter().map(|wrap| sealed_by(wrap)));
        hashes.extend(key.wraps.iter().map(|wrap| key.wrap_hash(tenant, wrap)));
    }
    state.change_sealing(tx, |wire::Sealing { previous, retired, .. }| {
        for id in [0].into_iter().chain(previous.extract_if(.., |id| !needed.contains(id))) {
            remember_id(retired, id);
        }
    });
    state.remember_retirement(tx, &retire.digest, wraps, &hashes);
    Ok(())
}
