//! Tells the tenants apart that have had the same name. This module does no I/O.
//!
//! A hint has the time at which its tenant was created. Its object belongs to the present tenant of that name if the times agree.
//! A tenant that was created after the backup is lost with the metadata, and operators create it again. It then stands for the
//! last tenant of its name that has written shards.

use std::collections::BTreeMap;

use proto::{ObjectHint, TenantName};

use super::Fate;

/// The latest creation time that hints give for each name.
#[derive(Debug, Default)]
pub(super) struct LastOwners(BTreeMap<TenantName, u64>);

impl LastOwners {
    pub(super) fn add(&mut self, hint: &ObjectHint) {
        if self.is_last(&hint.tenant, hint.tenant_created_ms) {
            let last_ms = self.0.entry(hint.tenant.clone()).or_default();
            *last_ms = hint.tenant_created_ms.max(*last_ms);
        }
    }

    /// Whether no hint names a later tenant of this name. An unknown time, 0, may be that of the last one.
    pub(super) fn is_last(&self, name: &TenantName, created_ms: u64) -> bool {
        created_ms == 0 || self.0.get(name).is_none_or(|last_ms| created_ms >= *last_ms)
    }
}

/// The tenants of a cluster whose metadata was restored.
#[derive(Debug)]
pub(super) struct PresentOwners {
    /// The creation times, by name.
    pub(super) created_ms: BTreeMap<String, u64>,
    /// The time of the restored state.
    pub(super) state_ms: u64,
}

impl PresentOwners {
    /// The reason why the present tenant does not get a version whose hint has the creation time `hinted_ms`.
    pub(super) fn refusal(&self, last: &LastOwners, name: &TenantName, hinted_ms: u64) -> Option<Fate> {
        match self.created_ms.get(name.as_str()) {
            _ if hinted_ms == 0 => None,
            Some(present_ms) if hinted_ms == *present_ms => None,
            Some(present_ms) if hinted_ms > *present_ms => Some(Fate::OfLaterTenant),
            _ if hinted_ms > self.state_ms && last.is_last(name, hinted_ms) => None,
            _ => Some(Fate::OfRemovedTenant),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::salvage::Fate::{OfLaterTenant, OfRemovedTenant};
    use crate::salvage::plan::tests::hint;

    /// One tenant is in the backup of the time 100, and two more have had its name before the metadata was lost.
    #[test]
    fn each_tenant_gets_only_its_own() {
        let hinted = [0, 50, 120, 110];
        let mut last = LastOwners::default();
        for tenant_created_ms in hinted {
            last.add(&ObjectHint { tenant_created_ms, ..hint("a", 1) });
        }
        let name = hint("a", 1).tenant;
        let refusals = |present_ms: Option<u64>| {
            let created_ms = present_ms.map(|it| (name.to_string(), it)).into_iter().collect();
            let present = PresentOwners { created_ms, state_ms: 100 };
            hinted.map(|hinted_ms| present.refusal(&last, &name, hinted_ms))
        };
        assert_eq!(refusals(Some(50)), [None, None, Some(OfLaterTenant), Some(OfLaterTenant)]);
        for present_ms in [None, Some(200)] {
            assert_eq!(refusals(present_ms), [None, Some(OfRemovedTenant), None, Some(OfRemovedTenant)]);
        }
    }
}
