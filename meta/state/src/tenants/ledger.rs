//! The ledger of each tenant. It is stored under the tenant's name, so it outlives the tenant like its deleted versions.

use std::collections::BTreeMap;

use proto::limits::{DAY_MS, HOUR_MS, KEY_NOTICES_MAX};
use proto::marks::{FROZEN, GRACE_FULL};
use proto::{ByteSize, ErrorCode, Failure, Timestamp, wire};

use crate::db::cow::CopyOnWrite;
use crate::db::error::Result;
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::tenants::TenantLayer;

/// Operators are told this long before an access key ends.
const KEY_NOTICE_MS: u64 = 30 * DAY_MS;

/// The hours whose losses count.
const HOURS: u64 = 24;

impl TenantLayer {
    /// All ledgers, by the name of their tenant.
    pub(crate) fn ledger_rows(&self) -> &BTreeMap<String, CopyOnWrite<wire::Ledger>> {
        &self.ledgers
    }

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
            counted: Vec::new(),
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

    pub(crate) fn remove_ledger(&mut self, tx: &mut Tx<'_>, tenant: &str) {
        tx.delete(t::LEDGERS, t::tenant_key(tenant, &[]));
        self.ledgers.remove(tenant);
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

    /// Refuses a write of a tenant that is frozen, or that lacks room for its deleted versions.
    ///
    /// # Errors
    ///
    /// `Locked`, `QuotaExceeded`.
    pub fn check_writable(&self, tenant: &str, lacks_room: bool) -> Result<(), Failure> {
        let Some(ledger) = self.ledger(tenant) else { return Ok(()) };
        if let Some(wire::Frozen { since_ms, reason }) = &ledger.frozen {
            let sentence = format!(
                "tenant {tenant} {FROZEN} {}, by {reason}: it can be read, but not changed, until an operator thaws it",
                Timestamp::from_millis(*since_ms)
            );
            return Err(Failure::new(ErrorCode::Locked, sentence));
        }
        if lacks_room {
            let sentence = format!(
                "the cluster has {GRACE_FULL} of tenant {tenant}: {} in {} deleted or replaced versions are \
                 in their grace period; wait until the oldest are purged, or ask an operator to purge them",
                ByteSize(ledger.deleted_bytes),
                ledger.deleted_versions
            );
            return Err(Failure::new(ErrorCode::QuotaExceeded, sentence));
        }
        Ok(())
    }

    /// Whether nothing of the tenant may expire or be purged: it is frozen or being restored, or the metadata was restored.
    pub fn is_held(&self, tenant: &str) -> bool {
        self.is_frozen(tenant) || self.is_salvaging() || self.restore_of(tenant).is_some()
    }

    /// Whether the tenant can be read, but not changed.
    pub fn is_frozen(&self, tenant: &str) -> bool {
        self.ledger(tenant).is_some_and(|ledger| ledger.frozen.is_some())
    }
}

/// The first hour that counts at `now`.
pub(crate) fn first_hour(now: Timestamp) -> u64 {
    (now.as_millis() / HOUR_MS + 1).saturating_sub(HOURS)
}

pub(crate) fn counts(hour: &wire::LossHour, now: Timestamp) -> bool {
    (first_hour(now)..first_hour(now) + HOURS).contains(&hour.hour)
}

/// The losses that count at `now`.
pub(crate) fn sum(hours: &[wire::LossHour], now: Timestamp) -> wire::Quantity {
    let mut sum = wire::Quantity::default();
    for hour in hours.iter().filter(|hour| counts(hour, now)) {
        sum.add(wire::Quantity { versions: hour.versions, bytes: hour.bytes });
    }
    sum
}

/// Adds losses to the present hour. `stored` is the size of the whole before these losses.
pub(crate) fn add(
    hours: &mut Vec<wire::LossHour>,
    now: Timestamp,
    lost: wire::Quantity,
    stored: wire::Quantity,
) {
    let hour = now.as_millis() / HOUR_MS;
    hours.retain(|hour| counts(hour, now));
    if hours.last().is_none_or(|last| last.hour != hour) {
        hours.push(wire::LossHour { hour, ..Default::default() });
    }
    if let Some(last) = hours.last_mut() {
        last.versions = last.versions.saturating_add(lost.versions);
        last.bytes = last.bytes.saturating_add(lost.bytes);
        last.stored_versions = last.stored_versions.max(stored.versions);
        last.stored_bytes = last.stored_bytes.max(stored.bytes);
    }
}

/// The largest size that the whole had in these hours.
pub(crate) fn largest(hours: &[wire::LossHour]) -> wire::Quantity {
    wire::Quantity {
        versions: hours.iter().map(|hour| hour.stored_versions).max().unwrap_or_default(),
        bytes: hours.iter().map(|hour| hour.stored_bytes).max().unwrap_or_default(),
    }
}
