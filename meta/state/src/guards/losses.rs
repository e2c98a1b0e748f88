//! The versions that a tenant has lost in the present hour and the 23 before, and the alarm and the limits on them.
//!
//! A version is lost when it is deleted, and when a newer version or a marker takes its place. A vault counts the same events. The
//! recoveries of operators lose nothing, and neither does an import that replaces the versions of an import.

use proto::limits::{ALARM_BYTES_MIN, ALARM_PERCENT, ALARM_VERSIONS_MIN, HOUR_MS};
use proto::text::quoted;
use proto::{TenantId, Timestamp, wire};
use wire::outcome::Outcome;

use super::activity;
use crate::db::error::{Result, invalid};
use crate::db::tx::Tx;
use crate::guards::GuardLayer;
use crate::guards::audit::Act;
use crate::tenants::ledger::{counts, first_hour, sum};

fn add(hours: &mut Vec<wire::LossHour>, now: Timestamp, lost: wire::Quantity, stored: wire::Quantity) {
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

/// Whether the losses are a large share of the tenant's largest usage in these hours.
fn is_mass_deletion(ledger: &wire::Ledger, lost: wire::Quantity) -> bool {
    let percent = u128::from(ledger.alarm_percent.unwrap_or(ALARM_PERCENT));
    let is_large = |lost: u64, min: u64, stored: fn(&wire::LossHour) -> u64| {
        let stored = ledger.losses.iter().map(stored).max().unwrap_or_default();
        percent > 0 && lost >= min && u128::from(lost) * 100 >= u128::from(stored) * percent
    };
    is_large(lost.versions, ALARM_VERSIONS_MIN, |hour| hour.stored_versions)
        || is_large(lost.bytes, ALARM_BYTES_MIN, |hour| hour.stored_bytes)
}

/// Adds to a count. Returns true whenever the count has grown by about a tenth: one of its four highest bits has changed.
fn grow(count: &mut u64, by: u64) -> bool {
    let before = std::mem::replace(count, count.saturating_add(by));
    (before ^ *count).leading_zeros() < count.leading_zeros() + 4 && by > 0
}

/// A limit without values is no limit.
fn limit_of(limit: wire::LossLimit) -> Option<wire::LossLimit> {
    limit.versions.or(limit.bytes).map(|_| limit)
}

impl GuardLayer {
    /// Counts the losses of a command that was carried out. They may raise the alarm, freeze the tenant, or suspend a key.
    pub(super) fn count_losses(
        &mut self,
        tx: &mut Tx<'_>,
        tenant: &str,
        actor: &wire::Actor,
        lost: wire::Quantity,
    ) -> Result<()> {
        let usage =
            self.tenant_rows().get(tenant).and_then(|row| self.usage_by_tenant().get(&TenantId(row.id)));
        let mut stored = lost;
        stored.add(usage.map_or_else(Default::default, |usage| wire::Quantity {
            versions: usage.objects,
            bytes: usage.bytes,
        }));
        let now = tx.now;
        let (mut is_massive, mut has_grown, mut of_tenant) = (false, None, None);
        self.change_ledger(tx, tenant, |ledger| {
            add(&mut ledger.losses, now, lost, stored);
            let total = sum(&ledger.losses, now);
            is_massive = is_mass_deletion(ledger, total);
            of_tenant = ledger.limit.filter(|limit| limit.is_exceeded_by(total));
            let alarm = ledger.alarm.as_mut();
            has_grown =
                alarm.map(|it| grow(&mut it.versions, lost.versions) | grow(&mut it.bytes, lost.bytes));
        });
        let of_key = self.count_losses_of_key(tx, &actor.access_key, lost);
        // The search for the cause reads many rows, so an open alarm does not repeat it for each loss.
        if has_grown.unwrap_or(is_massive) || of_tenant.or(of_key).is_some() {
            self.raise_alarm(tx, tenant)?;
        }
        if let Some(limit) = of_key.filter(|limit| limit.suspends) {
            self.change_access_key(tx, &actor.access_key, |key| key.suspended_ms = now.as_millis());
            let detail = format!("{}, at its limit of {limit}", quoted(&actor.access_key));
            self.record(tx, None, Act::new("suspend-access-key", detail))?;
        }
        let of_key =
            of_key.filter(|limit| !limit.suspends).map(|_| format!("the limit on the deletions of {actor}"));
        let reason = of_tenant.map(|_| "its limit on deletions".to_owned()).or(of_key);
        if let Some(reason) = reason.filter(|_| !self.is_frozen(tenant)) {
            self.record(tx, None, Act::new("freeze", format!("{}, by {reason}", quoted(tenant))))?;
            self.freeze_tenant(tx, tenant, actor.clone(), reason)?;
        }
        Ok(())
    }

    /// Counts a step of a restore that a member of the portal has begun, since the member's account may be stolen.
    pub(crate) fn count_own_restore(
        &mut self,
        tx: &mut Tx<'_>,
        tenant: &str,
        member: &wire::Actor,
    ) -> Result<()> {
        let tally = std::mem::take(&mut tx.tally);
        if tally.lost.versions == 0 {
            return Ok(());
        }
        self.record_activity(tx, tenant, member, tally)?;
        // The repair of an attack must not take the intruder's place in the alarm.
        let alarm = self.ledger(tenant).and_then(|ledger| ledger.alarm.as_ref());
        if alarm.is_some_and(|alarm| alarm.actor.as_ref() != Some(member)) {
            return Ok(());
        }
        self.count_losses(tx, tenant, member, tally.lost)
    }

    /// Returns the key's limit if the losses exceed it.
    fn count_losses_of_key(
        &mut self,
        tx: &mut Tx<'_>,
        id: &str,
        lost: wire::Quantity,
    ) -> Option<wire::LossLimit> {
        let (limit, now) = (self.access_key_rows().get(id)?.limit?, tx.now);
        self.change_access_key(tx, id, |key| add(&mut key.losses, now, lost, wire::Quantity::default()));
        limit.is_exceeded_by(sum(&self.access_key_rows().get(id)?.losses, now)).then_some(limit)
    }

    /// Raises the alarm, or corrects an open one that names another actor. An intruder's first losses may only have added the
    /// last percent to those of a backup program.
    fn raise_alarm(&mut self, tx: &mut Tx<'_>, tenant: &str) -> Result<()> {
        let Some(ledger) = self.ledger(tenant) else { return Ok(()) };
        let wire::Quantity { versions, bytes } = sum(&ledger.losses, tx.now);
        let new = wire::MassDeletion { began_ms: tx.now.as_millis(), actor: None, versions, bytes };
        let mut alarm = ledger.alarm.clone().unwrap_or(new);
        let mut causes = activity::causes(tx, tenant, self.first_hour_of_alarm(tx, tenant))?;
        let Some(main) = causes.pop().filter(|main| alarm.actor.as_ref() != Some(&main.actor)) else {
            return Ok(());
        };
        // An intruder may have several keys.
        causes.retain(|other| is_mass_deletion(ledger, other.lost));
        alarm.began_ms = causes.iter().map(|other| other.began_ms).fold(main.began_ms, u64::min);
        let detail = format!(
            "{}, {} versions, {} bytes, by {} since {}",
            quoted(tenant),
            alarm.versions,
            alarm.bytes,
            main.actor,
            Timestamp::from_millis(alarm.began_ms)
        );
        alarm.actor = Some(main.actor);
        self.change_ledger(tx, tenant, |ledger| ledger.alarm = Some(alarm));
        Ok(self.record(tx, None, Act::new("mass-deletion", detail))?)
    }

    /// Ends the alarm, and counts the tenant's losses from zero.
    pub(super) fn close_alarm(&mut self, tx: &mut Tx<'_>, tenant: &str) -> Result<()> {
        let hour = self.first_hour_of_alarm(tx, tenant);
        self.change_ledger(tx, tenant, |ledger| (ledger.alarm, ledger.losses) = (None, Vec::new()));
        Ok(activity::dismiss_causes(tx, tenant, hour)?)
    }

    /// An open alarm may be older than the hours that count.
    fn first_hour_of_alarm(&self, tx: &Tx<'_>, tenant: &str) -> u64 {
        let alarm = self.ledger(tenant).and_then(|ledger| ledger.alarm.as_ref());
        first_hour(tx.now).min(alarm.map_or(u64::MAX, |alarm| alarm.began_ms / HOUR_MS))
    }

    pub(crate) fn set_loss_rules(&mut self, tx: &mut Tx<'_>, set: wire::SetLossRules) -> Result<Outcome> {
        self.check_known(&set.tenant)?;
        if set.limit.is_some_and(|limit| limit.suspends) {
            return Err(invalid(
                "the limit of a tenant freezes it; only the limit of an access key can suspend",
            ));
        }
        self.change_ledger(tx, &set.tenant, |ledger| {
            ledger.limit = set.limit.map_or(ledger.limit, limit_of);
            ledger.alarm_percent = set.alarm_percent.or(ledger.alarm_percent);
        });
        if set.closes_alarm {
            self.close_alarm(tx, &set.tenant)?;
        }
        Ok(Outcome::Done(true))
    }

    pub(crate) fn set_access_key(&mut self, tx: &mut Tx<'_>, set: wire::SetAccessKey) -> Result<Outcome> {
        self.access_key(&set.id)?;
        let now_ms = tx.now.as_millis();
        self.change_access_key(tx, &set.id, |key| {
            key.limit = set.limit.map_or(key.limit, limit_of);
            match (set.is_suspended, key.suspended_ms) {
                (Some(true), 0) => key.suspended_ms = now_ms,
                (Some(false), 1..) => (key.suspended_ms, key.losses) = (0, Vec::new()),
                _ => {}
            }
        });
        Ok(Outcome::Done(true))
    }

    /// Without this, a key whose limit has frozen the tenant would freeze it again with its next deletion.
    pub(super) fn forget_losses_of_keys(&mut self, tx: &mut Tx<'_>, tenant: &str) {
        let keys =
            self.access_key_rows().values().filter(|key| key.tenant == tenant && !key.losses.is_empty());
        for id in keys.map(|key| key.id.clone()).collect::<Vec<_>>() {
            self.change_access_key(tx, &id, |key| key.losses.clear());
        }
    }
}
