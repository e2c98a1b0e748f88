//! Checks that a snapshot has all wraps of a server's own state, unless operators have signed their removal.

use std::collections::{BTreeMap, BTreeSet};

use proto::wire::change_request::Change;

use crate::checks::snapshot::require;
use crate::db::error::Result;
use crate::sites::SiteLayer;

/// Returns the keys that no locked version may need, with their tenants: they were erased, became former keys, or lost wraps on
/// the word of one operator.
/// `signed` has the changes between the two states, each with the number of its signers.
pub(crate) fn compare<'a>(
    own: &'a SiteLayer,
    new: &SiteLayer,
    signed: &[(&Change, usize)],
) -> Result<BTreeSet<(&'a str, u64)>> {
    let (mut erased, mut signers_by_wrap) = (BTreeSet::new(), BTreeMap::new());
    for (change, signers) in signed {
        match change {
            Change::EraseTenant(erase) => {
                erased.extend(erase.keys.iter().map(|id| (erase.tenant.as_str(), *id)))
            }
            Change::RetireSealingKeys(retire) => {
                for hash in
                    new.key_rows().retirements.get(&retire.digest).into_iter().flat_map(|wraps| &wraps.hashes)
                {
                    let most = signers_by_wrap.entry(hash).or_insert(0);
                    *most = (*signers).max(*most);
                }
            }
            _ => {}
        }
    }
    let mut unsafe_keys = BTreeSet::new();
    for (tenant, key) in own.all_keys() {
        let kept = new.key_rows().tenants.get(tenant).and_then(|row| row.key(key.id));
        unsafe_keys.extend(kept.filter(|kept| kept.is_former).map(|_| (tenant, key.id)));
        let wraps = kept.map_or(&[][..], |key| &key.wraps);
        if wraps.starts_with(&key.wraps) {
            continue;
        }
        let signers = wraps.first().and_then(|wrap| signers_by_wrap.get(&key.wrap_hash(tenant, wrap)));
        require(
            signers.is_some() || erased.contains(&(tenant, key.id)),
            format!("it loses or changes key {:016x} of tenant {tenant}", key.id),
        )?;
        if signers.is_none_or(|signers| *signers < 2) {
            unsafe_keys.insert((tenant, key.id));
        }
    }
    Ok(unsafe_keys)
}
