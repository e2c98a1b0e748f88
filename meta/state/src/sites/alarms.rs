//! The vault's defences against its source: daily budgets against a flood, and alarms that stop the purge of old points.

use bytes::Bytes;
use proto::limits::{ALARM_BYTES_MIN, ALARM_PERCENT, ALARM_VERSIONS_MIN, DAY_MS, HOUR_MS};
use proto::text::quoted;
use proto::wire::{self, Collection, CopyHead, ObjectRow, Quantity, RowName, Spending, TenantCopy};
use proto::{ErrorCode, Timestamp};

use super::keys;
use super::open_point::compliance_ms;
use super::points::cut;
use super::rows::{has_same_content, is_open};
use crate::db::error::{Result, invalid, refuse};
use crate::db::tables as t;
use crate::db::tx::{Tx, decode};
use crate::guards::scratch::{self, Counting, YoungLoss};
use crate::sites::SiteLayer;
use crate::sites::tenant_keys::contradiction;

/// The days whose losses count towards the alarm.
const LOSS_DAYS: u64 = 7;
/// The days whose losses an open alarm keeps.
const EVIDENCE_DAYS: u64 = 31;
/// The clocks of the two sites may differ by this much, so a retention that ends sooner raises no conflict.
const CLOCKS_APART_MS: u64 = HOUR_MS;
/// The access keys and settings of a tenant may change by this much on a day on which a budget is used up.
const RECORD_BYTES_PER_DAY: u64 = 256 << 10;
/// The newest rows of a key among which the replaced version is looked for.
const TOP_ROWS_MAX: usize = 8;
/// The stored mark of a conflict about a lock. The conflict has no other field for its kind, so these words are a part of the format.
pub(crate) const LOST_LOCK: &str = "its retention in COMPLIANCE mode";

impl SiteLayer {
    fn today(&self) -> u64 {
        self.totals.cluster_time_ms / DAY_MS
    }

    /// The command that reaches a budget may exceed it, so that no version is too large for a budget.
    pub(super) fn check_budget(&self, tenant: &str) -> Result<()> {
        let follow = self.following()?;
        let of_tenant = self.sites.tenants.get(tenant).and_then(|tenant| tenant.spent);
        for (whose, spent, budget) in [
            ("its tenant", of_tenant, follow.tenant_budget),
            ("the vault", self.vault().spent, follow.budget),
        ] {
            let (spent, budget) = (spent_on(self.today(), spent), budget.unwrap_or_default());
            if (1..=spent.bytes).contains(&budget.bytes) || (1..=spent.versions).contains(&budget.versions) {
                let sentence = format!(
                    "the daily budget of {whose} is used up: wait until midnight UTC, or raise the budget"
                );
                return Err(refuse(ErrorCode::QuotaExceeded, sentence));
            }
        }
        Ok(())
    }

    pub(super) fn spend(&mut self, tx: &mut Tx<'_>, tenant: &str, cost: Quantity) {
        let day = self.today();

        self.change_vault(tx, |vault| add_spending(&mut vault.spent, day, cost));
        self.change_tenant_copy(tx, tenant, |tenant| add_spending(&mut tenant.spent, day, cost));
    }

    /// Whether these rows pass the budgets. So a flood of objects does not keep a stolen access key alive.
    pub(super) fn has_allowance(&self, of: &Collection) -> bool {
        let spent = spent_on(
            self.today(),
            self.sites.tenants.get(&of.tenant).and_then(|tenant| tenant.records_spent),
        );
        self.has_vault_guards() && !of.is_bucket() && !of.is_audit() && spent.bytes < RECORD_BYTES_PER_DAY
    }

    pub(super) fn spend_on_rows(&mut self, tx: &mut Tx<'_>, of: &Collection, cost: Quantity) {
        if self.check_budget(&of.tenant).is_err() && self.has_allowance(of) {
            let day = self.today();
            self.change_tenant_copy(tx, &of.tenant, |tenant| {
                add_spending(&mut tenant.records_spent, day, cost)
            });
        } else {
            self.spend(tx, &of.tenant, cost);
        }
    }

    /// Raises the alarms for a row that enters the open point. `old` is the earlier row of the same name.
    pub(super) fn watch_arrival(
        &mut self,
        tx: &mut Tx<'_>,
        head: &CopyHead,
        key: &Bytes,
        old: Option<&ObjectRow>,
        new: &ObjectRow,
    ) -> Result<()> {
        let of = head.collection();
        if !of.is_bucket() && key.is_empty() {
            self.watch_keys(tx, head, old, new);
        }
        if new.is_missing && old.is_none_or(|old| !old.is_missing) {
            let now_ms = tx.now.as_millis();
            self.change_tenant_copy(tx, &of.tenant, |tenant| {
                if tenant.gap_ms == 0 {
                    tenant.gap_ms = now_ms;
                    tenant.gap = cut(&format!("version {:016x} in {of} of {}", new.version, quoted(key)));
                }
            });
        }
        if old.is_none()
            && new.version != 0
            && let Some(replaced) = replaced_version(tx, head, key, new)?
        {
            self.watch_loss(tx, of, &replaced, new.is_marker);
        }
        if old.is_none() && new.version != 0 && !new.is_marker {
            self.watch_new_key(tx, of, key)?;
        }
        Ok(())
    }

    /// A key that no point has makes up for a lost scratch object.
    fn watch_new_key(&mut self, tx: &mut Tx<'_>, of: &Collection, key: &Bytes) -> Result<()> {
        if self.sites.tenants.get(&of.tenant).is_none_or(|tenant| tenant.scratch.is_none()) {
            return Ok(());
        }
        if tx.scan(t::COPIES, &rows_of_key(of, key), 1)?.is_empty() {
            self.change_tenant_copy(tx, &of.tenant, |tenant| scratch::add_keys(&mut tenant.scratch, 1));
        }
        Ok(())
    }

    /// Counts a lost version, unless it is routine or a scratch object. The vault does not learn who has deleted it, and believes only
    /// the routines that its own operators have accepted.
    fn watch_loss(&mut self, tx: &mut Tx<'_>, of: &Collection, row: &ObjectRow, may_be_pruned: bool) {
        let now_ms = tx.now.as_millis();
        let tenant = self.sites.tenants.get(&of.tenant);
        let pruned_after_ms = tenant.and_then(|tenant| tenant.pruned_after_ms.get(&of.bucket));
        if may_be_pruned && pruned_after_ms.is_some_and(|ms| now_ms.saturating_sub(row.modified_ms) >= *ms) {
            return;
        }
        if !self.has_authors() || !scratch::is_young(row.modified_ms, now_ms) {
            return self.count_loss(
                tx,
                &of.tenant,
                Counting { lost: Quantity::version(row.size), first_ms: now_ms },
            );
        }
        let highest_version = self.vault().highest_version;
        let loss = YoungLoss { version: row.version, bytes: row.size, now_ms, highest_version };
        let stored = self.newest_size(&of.tenant);
        let mut counting = None;
        self.change_tenant_copy(tx, &of.tenant, |tenant| {
            let percent = tenant.alarm_percent.unwrap_or(ALARM_PERCENT);
            // The bytes do not decide, since a scratch object may be huge.
            let are_many = |missing: Quantity| {
                missing.versions >= ALARM_VERSIONS_MIN
                    || is_mass_change(Quantity { bytes: 0, ..missing }, stored, percent)
            };
            counting = scratch::add_loss(&mut tenant.scratch, loss, are_many);
        });
        if let Some(counting) = counting {
            self.count_loss(tx, &of.tenant, counting);
        }
    }

    /// The size of a tenant's newest points.
    fn newest_size(&self, tenant: &str) -> Quantity {
        let mut stored = Quantity::default();
        for point in self.heads_of(tenant).flat_map(|head| &head.newest) {
            stored.add(point.summary().quantity());
        }
        stored
    }

    /// Raises the alarms for a version that the source has dropped, or has replaced by `new`.
    pub(super) fn watch_departure(
        &mut self,
        tx: &mut Tx<'_>,
        of: &Collection,
        key: &Bytes,
        old: &ObjectRow,
        new: Option<&ObjectRow>,
    ) {
        if !of.is_bucket() && key.is_empty() {
            match new.map(|new| contradiction(old, new)) {
                Some(Some(conflict)) => self.raise_conflict(tx, &of.tenant, &conflict),
                Some(None) => {}
                None => self.watch_lost_record(tx, &of.tenant, old),
            }
        }
        if old.version == 0 {
            return;
        }
        let (now_ms, until_ms) = (tx.now.as_millis(), compliance_ms(old));
        let is_locked = until_ms > now_ms.saturating_add(CLOCKS_APART_MS);
        let lock = || format!("{LOST_LOCK} until {}", Timestamp::from_millis(until_ms));
        let conflict = match new {
            Some(new) if !has_same_content(old, new) => Some("has other content than before".to_owned()),
            Some(new) => (is_locked && compliance_ms(new) < until_ms).then(|| format!("has lost {}", lock())),
            None => is_locked.then(|| format!("is gone despite {}", lock())),
        };
        if let Some(conflict) = conflict {
            let conflict = format!("a version in {of} {conflict}: {:016x} of {}", old.version, quoted(key));
            self.raise_conflict(tx, &of.tenant, &conflict);
        }
        if new.is_none() && !old.is_marker {
            self.watch_loss(tx, of, old, true);
        }
    }

    fn raise_conflict(&mut self, tx: &mut Tx<'_>, tenant: &str, conflict: &str) {
        let now_ms = tx.now.as_millis();
        let is_lost_lock = self.has_vault_guards() && conflict.contains(LOST_LOCK);
        self.change_tenant_copy(tx, tenant, |tenant| {
            if tenant.conflict_ms == 0 {
                (tenant.conflict, tenant.conflict_ms) = (cut(conflict), now_ms);
            } else if is_lost_lock && !tenant.conflict.contains(LOST_LOCK) {
                // Operators have to act on a lost lock before they accept, so no earlier conflict may hide it.
                tenant.conflict = cut(&format!("{conflict}; earlier: {}", tenant.conflict));
            }
        });
    }

    /// Compares the losses since each of the last days with the size on that day.
    fn count_loss(&mut self, tx: &mut Tx<'_>, name: &str, counting: Counting) {
        let (day, now_ms, has_authors) = (self.today(), tx.now.as_millis(), self.has_authors());
        let last = self.sites.tenants.get(name).and_then(|tenant| tenant.losses.last());
        let mut new_day = None;
        if last.is_none_or(|last| last.day != day) {
            let stored = self.newest_size(name);
            if stored.versions == 0 {
                return;
            }
            let first_ms = if has_authors { counting.first_ms } else { 0 };
            new_day = Some(wire::LossDay { day, lost: None, stored: Some(stored), first_ms });
        }
        self.change_tenant_copy(tx, name, |tenant| {
            // The days of an open alarm are its evidence.
            let days = if tenant.mass_change_began_ms == 0 { LOSS_DAYS } else { EVIDENCE_DAYS };
            tenant.losses.retain(|loss| loss.day.abs_diff(day) < days);
            tenant.losses.extend(new_day);
            let percent = tenant.alarm_percent.unwrap_or(ALARM_PERCENT);
            let mut is_large = false;
            for loss in &mut tenant.losses {
                let lost = loss.lost.get_or_insert_default();
                lost.add(counting.lost);
                is_large |= is_mass_change(*lost, loss.stored.unwrap_or_default(), percent);
            }
            if is_large && tenant.mass_change_ms == 0 {
                tenant.mass_change_ms = now_ms;
                if has_authors {
                    tenant.mass_change_began_ms = began_ms(&tenant.losses).min(counting.first_ms);
                }
            }
        });
    }

    pub(crate) fn accept_changes(&mut self, tx: &mut Tx<'_>, accept: &wire::AcceptChanges) -> Result<()> {
        if self.heads_of(&accept.tenant).next().is_none() {
            return Err(invalid(format!("the vault has no copy of tenant {}", quoted(&accept.tenant))));
        }
        if accept.drops_history && self.check_serving().is_err() {
            return Err(invalid(
                "the points of a tenant can be dropped only after a take-over: until then, shorten --keep",
            ));
        }
        for (bucket, age_ms) in &accept.pruned_after_ms {
            if *age_ms == 0 || self.heads_of(&accept.tenant).all(|head| head.collection().bucket != *bucket) {
                return Err(invalid(format!(
                    "the vault has no copy of bucket {}, or its routine has no age",
                    quoted(bucket)
                )));
            }
        }
        self.change_tenant_copy(tx, &accept.tenant, |tenant| {
            let ages = if accept.pruned_after_ms.is_empty() {
                &tenant.pruned_after_ms
            } else {
                &accept.pruned_after_ms
            };
            let pruned_after_ms = ages.clone();
            *tenant = TenantCopy {
                alarm_percent: accept.alarm_percent.or(tenant.alarm_percent),
                drops_history: accept.drops_history || tenant.drops_history,
                losses: Vec::new(),
                mass_change_ms: 0,
                mass_change_began_ms: 0,
                pruned_after_ms,
                scratch: None,
                conflict_ms: 0,
                conflict: String::new(),
                gap_ms: 0,
                gap: String::new(),
                ..std::mem::take(tenant)
            };
        });
        Ok(())
    }

    pub(super) fn change_tenant_copy(
        &mut self,
        tx: &mut Tx<'_>,
        name: &str,
        change: impl FnOnce(&mut TenantCopy),
    ) {
        let mut row = self.sites.tenants.get(name).cloned().unwrap_or_default();
        name.clone_into(&mut row.tenant);
        change(&mut row);
        tx.put(t::SITES, keys::tenant(name), &row);
        self.sites.tenants.insert(name.to_owned(), row);
    }
}

/// The time of the first loss on the first day that has a tenth of all losses. The threshold is passed in the middle of an attack, so
/// that moment would be too late.
fn began_ms(days: &[wire::LossDay]) -> u64 {
    let since = |place: usize| days.get(place).and_then(|day| day.lost).unwrap_or_default();
    let all = since(0);
    for (place, day) in days.iter().enumerate() {
        let own = since(place).less(since(place + 1));
        if own.versions >= all.versions / 10 || own.bytes > all.bytes / 10 {
            // A day from before level 5 has no such time.
            return if day.first_ms == 0 { day.day * DAY_MS } else { day.first_ms };
        }
    }
    u64::MAX
}

/// The rows of all versions of a key, in all points.
fn rows_of_key(of: &Collection, key: &Bytes) -> env::KeyRange {
    let name = |version| keys::copy(of, &RowName { key: key.clone(), version, point: 0 });
    keys::between(&name(u64::MAX), &name(0))
}

/// The version of a recovery point that `new` turns into an older version. A replaced `null` version counts when it leaves.
fn replaced_version(tx: &Tx<'_>, head: &CopyHead, key: &Bytes, new: &ObjectRow) -> Result<Option<ObjectRow>> {
    // Only an import dates a version before a point that lacks it. A source that forges this date has destroyed nothing yet.
    if head
        .recovery_point()
        .is_none_or(|point| new.modified_ms.saturating_add(CLOCKS_APART_MS) < point.time_ms)
    {
        return Ok(None);
    }
    let mut highest_arrival = 0;
    for (_, value) in tx.scan(t::COPIES, &rows_of_key(head.collection(), key), TOP_ROWS_MAX)? {
        let row: ObjectRow = decode(t::COPIES, value)?;
        if row.stay.is_some_and(|stay| stay.includes(head.open_point() - 1)) {
            // Only the first of several new versions replaces the top of the point.
            let is_replaced = (highest_arrival..new.version).contains(&row.version);
            return Ok(Some(row).filter(|row| is_replaced && !row.is_marker && (row.named || new.named)));
        } else if is_open(&row) {
            highest_arrival = highest_arrival.max(row.version);
        }
    }
    Ok(None)
}

fn add_spending(spent: &mut Option<Spending>, day: u64, cost: Quantity) {
    let mut quantity = spent_on(day, *spent);
    quantity.add(cost);
    *spent = Some(Spending { day, quantity: Some(quantity) });
}

fn spent_on(day: u64, spent: Option<Spending>) -> Quantity {
    spent.filter(|spent| spent.day == day).and_then(|spent| spent.quantity).unwrap_or_default()
}

/// A few small files are a large share of a small tenant, so they have to be at least half of it.
fn is_mass_change(lost: Quantity, stored: Quantity, percent: u32) -> bool {
    let is_few = lost.versions < ALARM_VERSIONS_MIN && lost.bytes < ALARM_BYTES_MIN;
    let needed = u128::from(if is_few { percent.max(50) } else { percent });
    let reaches = |lost: u64, stored: u64| lost > 0 && u128::from(lost) * 100 >= u128::from(stored) * needed;
    percent > 0 && (reaches(lost.versions, stored.versions) || reaches(lost.bytes, stored.bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_loss_needs_a_larger_share() {
        let of = |versions| Quantity { versions, bytes: versions };
        let cases = [(2, 12, 10), (6, 12, 10), (100, 1001, 10), (100, 1000, 10), (1000, 1000, 0)];
        assert_eq!(
            cases.map(|(lost, stored, percent)| is_mass_change(of(lost), of(stored), percent)),
            [false, true, false, true, false]
        );
    }
}
