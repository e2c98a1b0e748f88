//! The row with the settings of protection. All layers read it, and the [guards](crate::guards) decide on its changes.

use proto::{ErrorCode, Failure, wire};

use crate::db::error::Result;
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::globals::GlobalLayer;

impl GlobalLayer {
    /// Whether protection has begun. The leader begins it as soon as the cluster has reached its level.
    pub fn is_protected(&self) -> bool {
        self.protection.safeguards.is_some()
    }

    /// The settings of protection. All are off or zero before it has begun.
    pub fn safeguards(&self) -> wire::Safeguards {
        self.protection.safeguards.unwrap_or_default()
    }

    /// The row of protection.
    pub fn protection(&self) -> &wire::ProtectionRow {
        &self.protection
    }

    /// The data with which nodes check grants.
    pub fn grant_rules(&self) -> Option<wire::GrantRules> {
        Some(wire::GrantRules {
            is_required: self.protection.safeguards?.needs_grants,
            key: self.protection.grant_key.clone(),
        })
    }

    /// Changes the row in memory and in its table. Returns the result of `change`.
    pub(crate) fn change_protection<T>(
        &mut self,
        tx: &mut Tx<'_>,
        change: impl FnOnce(&mut wire::ProtectionRow) -> T,
    ) -> T {
        let result = change(&mut self.protection);
        tx.put(t::PROTECTION, t::totals_key(), &*self.protection);
        result
    }

    pub(crate) fn protected(&self) -> Result<(), Failure> {
        let early =
            || Failure::new(ErrorCode::Unavailable, "the leader has not begun protection yet: try again");
        self.is_protected().then_some(()).ok_or_else(early)
    }
}
