//! The changes that each actor has made to a tenant, summed by the hour. They tell operators who did what, and when.

use std::collections::BTreeMap;

use env::{KeyRange, KvRead, Order, StorageError};
use proto::limits::{DAY_MS, HOUR_MS};
use proto::wire;

use super::Tally;
use super::losses::first_hour;
use crate::state::db::tables as t;
use crate::state::db::tx::{decode, for_each_row};
use crate::state::{MetaState, Tx};

/// Rows are kept this long, or for the grace period if that is longer.
const KEPT_MS: u64 = 31 * DAY_MS;
/// Old rows that each new one drops. They are more than one, so that old rows never pile up.
const DROPPED_PER_ROW: usize = 4;
/// A shorter pause does not end a run of changes.
const PAUSE_MS: u64 = 10 * 60_000;

/// The rows of a tenant from this hour on.
pub(super) fn rows_from(tenant: &str, hour: u64) -> KeyRange {
    KeyRange::prefix(&t::tenant_key(tenant, &[])).from(&t::tenant_key(tenant, &[&hour.to_be_bytes()]))
}

impl MetaState {
    pub(super) fn record_activity(
        &mut self,
        tx: &mut Tx<'_>,
        tenant: &str,
        actor: &wire::Actor,
        tally: Tally,
    ) -> Result<(), StorageError> {
        let now_ms = tx.now.as_millis();
        let key = t::activity_key(tenant, now_ms / HOUR_MS, actor);
        let mut row = if let Some(row) = tx.row(t::ACTIVITY, &key)? {
            row
        } else {
            self.drop_old_activity(tx, tenant)?;
            wire::Activity { actor: Some(actor.clone()), first_ms: now_ms, ..Default::default() }
        };
        row.last_ms = now_ms;
        if row.first_loss_ms == 0 && tally.lost.versions > 0 {
            row.first_loss_ms = now_ms;
        }
        row.put.get_or_insert_default().add(tally.put);
        row.lost.get_or_insert_default().add(tally.lost);
        row.settings += tally.settings;
        row.tags += tally.tags;
        row.locks += tally.locks;
        tx.put(t::ACTIVITY, key, &row);
        Ok(())
    }

    fn drop_old_activity(&self, tx: &mut Tx<'_>, tenant: &str) -> Result<(), StorageError> {
        let kept_ms = KEPT_MS.max(self.safeguards().grace_ms);
        let kept = rows_from(tenant, self.retention_time().as_millis().saturating_sub(kept_ms) / HOUR_MS);
        for (key, _) in
            tx.view().scan(t::ACTIVITY, &rows_from(tenant, 0), Order::Ascending, DROPPED_PER_ROW)?
        {
            if !kept.contains(&key) {
                tx.delete(t::ACTIVITY, key);
            }
        }
        Ok(())
    }
}

/// The actor with the largest share of the losses of the last 24 hours, and the time at which its losses began.
pub(super) fn main_cause(tx: &Tx<'_>, tenant: &str) -> Result<(wire::Actor, u64), StorageError> {
    let (mut by_actor, mut all) = (BTreeMap::<String, Vec<wire::Activity>>::new(), wire::Quantity::default());
    for_each_row(&tx.view(), t::ACTIVITY, rows_from(tenant, first_hour(tx.now)), |_, value| {
        let row: wire::Activity = decode(t::ACTIVITY, value)?;
        if row.first_loss_ms != 0 {
            all.add(row.lost.unwrap_or_default());
            by_actor.entry(row.actor.clone().unwrap_or_default().to_string()).or_default().push(row);
        }
        Ok(())
    })?;
    // Versions and bytes have the same weight.
    let share = |row: &wire::Activity| {
        let part = |own: u64, all: u64| (u128::from(own) << 32) / u128::from(all.max(1));
        let lost = row.lost.unwrap_or_default();
        part(lost.versions, all.versions) + part(lost.bytes, all.bytes)
    };
    let total = |rows: &Vec<wire::Activity>| rows.iter().map(share).sum::<u128>();
    let rows = by_actor.into_values().max_by_key(total).unwrap_or_default();
    // The ordinary work of a stolen key is left out: the attack begins with the first hour of large losses, or with the run of
    // changes that leads into that hour.
    let large = total(&rows) / (2 * rows.len().max(1) as u128);
    let mut earlier =
        rows.iter().take(rows.iter().position(|row| share(row) >= large).unwrap_or_default() + 1).rev();
    let Some(mut first) = earlier.next() else { return Ok((wire::Actor::default(), tx.now.as_millis())) };
    for row in earlier {
        if row.last_ms.saturating_add(PAUSE_MS) < first.first_loss_ms {
            break;
        }
        first = row;
    }
    Ok((first.actor.clone().unwrap_or_default(), first.first_loss_ms))
}
