//! The ledger of each tenant. It is stored under the tenant's name, so it outlives the tenant like its deleted versions.

use proto::limits::{DAY_MS, KEY_NOTICES_MAX};
use proto::{ErrorCode, Failure, wire};

use crate::MetaState;
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::guards::losses::sum;

/// Operators are told this long before an access key ends.
const KEY_NOTICE_MS: u64 = 30 * DAY_MS;

impl MetaState {
    /// The ledger of a tenant. A tenant that has never lost a version or changed a setting has none.
    pub fn ledger(&self, tenant: &str) -> Option<&wire::Ledger> {
        self.ledgers.get(tenant).map(|ledger| &**ledger)
    }

    /// All ledgers, by tenant.
    pub fn ledgers(&self) -> impl Iterator<Item = &wire::Ledger> {
        self.ledgers.values().map(|ledger| &**ledger)
    }

    /// The ledger as operators see it, without the limits that follow from the free space. `None` below level 3.
    pub fn ledger_status(&self, tenant: &str) -> Option<wire::LedgerStatus> {
        let mut ledger = self.ledger(tenant).cloned().unwrap_or_default();
        let lost = Some(sum(&std::mem::take(&mut ledger.losses), self.cluster_time()));
        let ledger = wire::Ledger {
            tenant: tenant.to_owned(),
            complete_from_ms: self.complete_from_ms(tenant),
            ..ledger
        };
        self.has_ledgers().then(|| wire::LedgerStatus { ledger: Some(ledger), lost, ..Default::default() })
    }

    /// A restore of the tenant to an earlier time may miss versions or settings.
    pub(crate) fn complete_from_ms(&self, tenant: &str) -> u64 {
        self.ledger(tenant).map_or(0, |ledger| ledger.complete_from_ms).max(self.totals.purged_to_ms)
    }

    /// Checks that the tenant exists, or has left a ledger.
    pub(crate) fn check_known(&self, tenant: &str) -> Result<(), Failure> {
        if !self.has_ledgers() {
            let sentence =
                "this needs level 3: upgrade every daemon, then type `clusterctl upgrade finalize`";
            return Err(Failure::new(ErrorCode::UpgradeNeeded, sentence));
        }
        if self.ledgers.contains_key(tenant) { Ok(()) } else { self.tenant(tenant).map(drop) }
    }

    pub(crate) fn change_ledger(
        &mut self,
        tx: &mut Tx<'_>,
        tenant: &str,
        change: impl FnOnce(&mut wire::Ledger),
    ) {
        if !self.ledgers.contains_key(tenant) {
            self.ledgers.insert(
                tenant.to_owned(),
                wire::Ledger { tenant: tenant.to_owned(), ..Default::default() }.into(),
            );
        }
        if let Some(ledger) = self.ledgers.get_mut(tenant) {
            change(ledger);
            tx.put(t::LEDGERS, t::tenant_key(tenant, &[]), &**ledger);
        }
    }

    /// The first access keys that are suspended or end soon, and the number of all such keys. A key that has ended is named
    /// for 30 days, if it was in use until then.
    pub(crate) fn key_notices(&self, now_ms: u64) -> (Vec<wire::KeyNotice>, u32) {
        let is_near = |time_ms: u64| time_ms != 0 && time_ms.abs_diff(now_ms) < KEY_NOTICE_MS;
        let matters = |key: &&wire::AccessKey| {
            let is_wanted =
                now_ms < key.expires_ms || key.last_use.as_ref().is_some_and(|last| is_near(last.time_ms));
            key.suspended_ms != 0 || is_near(key.expires_ms) && is_wanted
        };
        let mut keys: Vec<_> = self.access_keys.values().filter(matters).collect();
        keys.sort_by_key(|key| (key.suspended_ms == 0, key.expires_ms));
        let notice = |key: &&wire::AccessKey| wire::KeyNotice {
            id: key.id.clone(),
            tenant: key.tenant.clone(),
            description: key.description.clone(),
            expires_ms: key.expires_ms,
            suspended_ms: key.suspended_ms,
        };
        (
            keys.iter().take(KEY_NOTICES_MAX).map(notice).collect(),
            u32::try_from(keys.len()).unwrap_or(u32::MAX),
        )
    }
}
