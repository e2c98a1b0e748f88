//! What is back after a disaster, and what is lost for good.

use std::collections::BTreeMap;

use client::read_back::{Outcome, Verdict};

/// Further findings of one kind are only counted.
const NAMED_MAX: usize = 20;

/// The result of a recovery.
#[derive(Clone, Debug, Default)]
pub struct Account {
    /// By the name of the tenant.
    pub tenants: BTreeMap<String, TenantAccount>,
    /// The findings that concern no single tenant.
    pub site: TenantAccount,
    /// The steps that are left for the operator. They bring no data back.
    pub advice: Vec<String>,
}

/// The result for one tenant.
#[derive(Clone, Debug, Default)]
pub struct TenantAccount {
    /// The versions that it has now, and those that it lacks.
    pub outcome: Outcome,
    /// The versions that have returned from the vault, with their ids.
    pub returned: u64,
    /// The versions whose shards were written again.
    pub repaired: u64,
    /// The puts that only the disks had. They have new ids, and lack their attributes.
    pub salvaged: u64,
    /// The objects that an intruder had replaced or deleted.
    pub undone: u64,
    /// Neither a backup nor the vault has its changes after this time. `None` if no change was lost.
    pub complete_until_ms: Option<u64>,
    /// The tenant cannot write until an operator thaws it.
    pub is_frozen: bool,
    /// The first of the missing versions, with the reasons.
    pub losses: Vec<String>,
    /// The first of the findings that somebody has to look at.
    pub doubts: Vec<String>,
}

impl Account {
    /// The worst verdict of all tenants.
    pub fn verdict(&self) -> Verdict {
        let accounts = self.tenants.values().chain([&self.site]);
        accounts.map(|account| account.outcome.verdict()).max().unwrap_or(Verdict::Back)
    }

    pub(crate) fn has_unreadable(&self) -> bool {
        self.tenants.values().any(|tenant| tenant.outcome.read.unreadable > 0)
    }

    pub(crate) fn of(&mut self, tenant: &str) -> &mut TenantAccount {
        self.tenants.entry(tenant.to_owned()).or_default()
    }

    pub(crate) fn advise(&mut self, text: impl Into<String>) {
        let text = text.into();
        if !self.advice.contains(&text) {
            self.advice.push(text);
        }
    }
}

impl TenantAccount {
    pub(crate) fn lose(&mut self, versions: u64, reasons: impl IntoIterator<Item = String>) {
        self.outcome.missing += versions;
        self.losses.extend(reasons);
        self.losses.truncate(NAMED_MAX);
    }

    pub(crate) fn doubt(&mut self, text: String) {
        if self.doubts.contains(&text) {
            return;
        }
        self.outcome.doubts += 1;
        if self.doubts.len() < NAMED_MAX {
            self.doubts.push(text);
        }
    }

    pub(crate) fn lacks_changes_after(&mut self, time_ms: u64) {
        self.complete_until_ms =
            Some(self.complete_until_ms.map_or(time_ms, |known_ms| known_ms.min(time_ms)));
    }
}
