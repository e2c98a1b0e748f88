//! The changes that each actor has made to a tenant, summed by the hour. They tell operators who did what, and when.

use std::collections::BTreeMap;

use bytes::Bytes;
use env::{KeyRange, KvRead, Order, StorageError};
use proto::limits::{DAY_MS, HOUR_MS};
use proto::wire;

use crate::db::error::Result;
use crate::db::tables as t;
use crate::db::tx::{Tally, Tx, decode, for_each_row};
use crate::guards::GuardLayer;

/// Rows are kept this long, or for the grace period if that is longer.
const KEPT_MS: u64 = 31 * DAY_MS;
/// Old rows that each new one drops. They are more than one, so that old rows never pile up.
const DROPPED_PER_ROW: usize = 4;
/// A shorter pause does not end a run of changes.
const PAUSE_MS: u64 = 10 * 60_000;

/// Rows of activity on one page.
const ACTIVITY_PAGE: usize = 512;
/// Rows of buckets on one page. Each may have large settings.
const EVENTS_PAGE: usize = 64;

/// The rows of a tenant from this hour on.
pub(crate) fn rows_from(tenant: &str, hour: u64) -> KeyRange {
    KeyRange::prefix(&t::tenant_key(tenant, &[])).from(&t::tenant_key(tenant, &[&hour.to_be_bytes()]))
}

impl GuardLayer {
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
        row.acls += tally.acls;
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

/// The losses of one actor.
pub(super) struct Cause {
    pub(super) actor: wire::Actor,
    pub(super) lost: wire::Quantity,
    /// The time at which the actor's large losses began.
    pub(super) began_ms: u64,
}

/// The actors with losses from this hour on. The one with the largest share is the last.
pub(super) fn causes(tx: &Tx<'_>, tenant: &str, hour: u64) -> Result<Vec<Cause>, StorageError> {
    let (mut by_actor, mut all) = (BTreeMap::<String, Vec<wire::Activity>>::new(), wire::Quantity::default());
    for_each_row(&tx.view(), t::ACTIVITY, rows_from(tenant, hour), |_, value| {
        let row: wire::Activity = decode(t::ACTIVITY, value)?;
        if row.first_loss_ms != 0 {
            all.add(row.lost.unwrap_or_default());
            by_actor.entry(row.actor.clone().unwrap_or_default().to_string()).or_default().push(row);
        }
        Ok(())
    })?;
    let mut causes: Vec<_> = by_actor.values().filter_map(|rows| cause(rows, all)).collect();
    causes.sort_by_key(|cause| share(cause.lost, all));
    Ok(causes)
}

/// The ordinary work of a stolen key is left out: the attack begins with the first hour of large losses, or with the run of
/// changes that leads into that hour.
fn cause(rows: &[wire::Activity], all: wire::Quantity) -> Option<Cause> {
    let mut lost = wire::Quantity::default();
    rows.iter().for_each(|row| lost.add(row.lost.unwrap_or_default()));
    let large = share(lost, all).checked_div(2 * rows.len() as u128)?;
    let place = rows.iter().position(|row| share(row.lost.unwrap_or_default(), all) >= large);
    let mut earlier = rows.iter().take(place.unwrap_or_default() + 1).rev();
    let mut first = earlier.next()?;
    for row in earlier {
        if row.last_ms.saturating_add(PAUSE_MS) < first.first_loss_ms {
            break;
        }
        first = row;
    }
    Some(Cause { actor: first.actor.clone()?, lost, began_ms: first.first_loss_ms })
}

/// Versions and bytes have the same weight.
fn share(own: wire::Quantity, all: wire::Quantity) -> u128 {
    let part = |own: u64, all: u64| (u128::from(own) << 32) / u128::from(all.max(1));
    part(own.versions, all.versions) + part(own.bytes, all.bytes)
}

/// Marks the losses since this hour as examined, so that they are not the cause of a later alarm.
pub(super) fn dismiss_causes(tx: &mut Tx<'_>, tenant: &str, hour: u64) -> Result<(), StorageError> {
    for (key, value) in tx.scan(t::ACTIVITY, &rows_from(tenant, hour), usize::MAX)? {
        tx.put(t::ACTIVITY, key, &wire::Activity { first_loss_ms: 0, ..decode(t::ACTIVITY, value)? });
    }
    Ok(())
}

/// A page of a tenant's activity, or of its events. The first byte of the position tells the table.
///
/// # Errors
///
/// `NoSuchTenant`, `UpgradeNeeded`; those of the store.
pub fn list_history(
    state: &GuardLayer,
    kv: &dyn KvRead,
    list: &wire::ListHistory,
) -> Result<wire::ListHistoryReply> {
    state.check_known(&list.tenant)?;
    let mut reply =
        wire::ListHistoryReply { status: state.ledger_status(&list.tenant), ..Default::default() };
    let behind =
        |range: KeyRange, after: &[u8]| if range.contains(after) { range.after(after) } else { range };
    let position = |table: u8, key: &[u8]| Bytes::from([&[table], key].concat());
    if let Some(after) = list.after.strip_prefix(b"e") {
        let range = behind(KeyRange::prefix(&t::bucket_histories(&list.tenant)), after);
        for (key, value) in kv.scan(t::HISTORY, &range, Order::Ascending, EVENTS_PAGE)? {
            let row: wire::HistoryRow = decode(t::HISTORY, value)?;
            reply.events.extend(row.event.filter(|event| event.time_ms >= list.since_ms));
            reply.next = position(b'e', &key);
        }
        return Ok(reply);
    }
    let range = crate::guards::activity::rows_from(&list.tenant, list.since_ms / HOUR_MS);
    reply.next = position(b'e', &[]);
    for (key, value) in kv.scan(
        t::ACTIVITY,
        &behind(range, list.after.get(1..).unwrap_or_default()),
        Order::Ascending,
        ACTIVITY_PAGE,
    )? {
        let row: wire::Activity = decode(t::ACTIVITY, value)?;
        reply.activity.extend(Some(row).filter(|row| row.last_ms >= list.since_ms));
        reply.next = position(b'a', &key);
    }
    Ok(reply)
}
