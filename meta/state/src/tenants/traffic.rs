//! The traffic of each tenant and of each of its credentials, from level 5 on. The [guards](crate::guards) count and judge it.
//!
//! ```text
//! partition u16 | tenant name | 0 | 0                 TrafficAuthors
//! partition u16 | tenant name | 0 | 1 | author u64    AuthorTraffic
//! partition u16 | tenant name | 0 | 2 | day u64       TrafficPeriod
//! partition u16 | 0 | holder of a certificate         Reporter
//! ```
//!
//! The rows of authors are large, so the small first row decides which of them go.

use std::net::IpAddr;

use bytes::Bytes;
use env::{KeyRange, KvRead, Order, StorageError};
use proto::limits::{DAY_MS, HOUR_MS};
use proto::network::Network;
use proto::traffic::{AUTHOR_DAYS, AUTHOR_HOURS, AddressState, TENANT_DAYS};
use proto::wire::{self, AuthorTraffic, ClientAddress, Traffic, TrafficPeriod};
use proto::{ErrorCode, Level, Timestamp};

use crate::db::error::{Result, refuse};
use crate::db::tables as t;
use crate::db::tx::{Tx, decode};
use crate::tenants::TenantLayer;

/// The rows of a tenant's authors. Only access keys that exist can exceed this number.
pub(crate) const AUTHORS_MAX: usize = 256;
/// The addresses of one author.
pub(crate) const ADDRESSES_MAX: usize = 16;
/// The processes with one certificate whose last report is known.
const PROCESSES_MAX: usize = 64;
/// Old rows that each new one drops. They are more than one, so that old rows never pile up.
const DROPPED_PER_ROW: usize = 4;
/// The rows of authors on one page.
const PAGE: usize = 128;

fn index_key(tenant: &str) -> Bytes {
    t::tenant_key(tenant, &[&[0]])
}

fn author_key(tenant: &str, author: u64) -> Bytes {
    t::tenant_key(tenant, &[&[1], &author.to_be_bytes()])
}

fn day_key(tenant: &str, day: u64) -> Bytes {
    t::tenant_key(tenant, &[&[2], &day.to_be_bytes()])
}

fn reporter_key(holder: &str) -> Bytes {
    t::tenant_key("", &[holder.as_bytes()])
}

fn days_of(tenant: &str) -> KeyRange {
    KeyRange::prefix(&t::tenant_key(tenant, &[&[2]]))
}

/// Notes the number of a report. Returns false if the report was counted before.
pub(crate) fn is_new_report(tx: &mut Tx<'_>, note: &wire::NoteTraffic) -> Result<bool, StorageError> {
    let key = reporter_key(&note.reporter);
    let mut row: wire::Reporter = tx.row(t::TRAFFIC, &key)?.unwrap_or_default();
    if row.processes.iter().any(|last| last.instance == note.instance && last.sequence >= note.sequence) {
        return Ok(false);
    }
    row.processes.retain(|last| last.instance != note.instance);
    row.processes.push(wire::LastReport { instance: note.instance, sequence: note.sequence });
    row.processes.drain(..row.processes.len().saturating_sub(PROCESSES_MAX));
    tx.put(t::TRAFFIC, key, &row);
    Ok(true)
}

/// Adds to the tenant's row of today.
pub(crate) fn add_to_tenant(tx: &mut Tx<'_>, tenant: &str, traffic: Traffic) -> Result<(), StorageError> {
    let today = tx.now.as_millis() / DAY_MS;
    let key = day_key(tenant, today);
    let mut row = match tx.row(t::TRAFFIC, &key)? {
        Some(row) => row,
        None => {
            let oldest_kept = day_key(tenant, (today + 1).saturating_sub(TENANT_DAYS));
            for (old, _) in tx.view().scan(t::TRAFFIC, &days_of(tenant), Order::Ascending, DROPPED_PER_ROW)? {
                if old < oldest_kept {
                    tx.delete(t::TRAFFIC, old);
                }
            }
            TrafficPeriod { number: today, traffic: None }
        }
    };
    row.traffic.get_or_insert_default().add(traffic);
    tx.put(t::TRAFFIC, key, &row);
    Ok(())
}

/// The row of an author, if it has had traffic lately.
pub(crate) fn find(
    tx: &Tx<'_>,
    tenant: &str,
    actor: &wire::Actor,
) -> Result<Option<AuthorTraffic>, StorageError> {
    tx.row(t::TRAFFIC, &author_key(tenant, actor.author_id()))
}

pub(crate) fn store(tx: &mut Tx<'_>, tenant: &str, row: &AuthorTraffic) {
    tx.put(t::TRAFFIC, author_key(tenant, row.actor().author_id()), row);
}

/// Adds to the author's present hour and day.
pub(crate) fn add_to_author(row: &mut AuthorTraffic, now: Timestamp, traffic: Traffic) {
    for (periods, length_ms, kept) in
        [(&mut row.hours, HOUR_MS, AUTHOR_HOURS), (&mut row.days, DAY_MS, AUTHOR_DAYS)]
    {
        let number = now.as_millis() / length_ms;
        keep_last(periods, number, kept);
        if periods.last().is_none_or(|last| last.number != number) {
            periods.push(TrafficPeriod { number, traffic: None });
        }
        if let Some(last) = periods.last_mut() {
            last.traffic.get_or_insert_default().add(traffic);
        }
    }
}

/// After cluster time was set back, some periods lie in the future. They go, too.
fn keep_last(periods: &mut Vec<TrafficPeriod>, present: u64, count: u64) {
    periods.retain(|period| present.checked_sub(period.number).is_some_and(|age| age < count));
}

/// Notes the use of an address, which may be empty. Returns whether it is [new](ClientAddress::is_new).
pub(crate) fn note_address(row: &mut AuthorTraffic, now_ms: u64, address: &str, traffic: Traffic) -> bool {
    let network = address.parse::<IpAddr>().ok().map(Network::around);
    let is_refused = traffic.refusals > 0;
    let mut entry = match row.addresses.iter().position(|known| known.network() == network) {
        Some(index) => row.addresses.remove(index),
        None => {
            let first_ms = row.author.as_ref().map_or(now_ms, |author| author.first_ms);
            let is_accepted = !is_refused && now_ms.saturating_sub(first_ms) < DAY_MS;
            ClientAddress { first_ms: now_ms, is_refused, is_accepted, ..Default::default() }
        }
    };
    address.clone_into(&mut entry.address);
    entry.last_ms = now_ms;
    entry.is_refused &= is_refused;
    if traffic.reads > 0 || traffic.read_bytes > 0 {
        entry.read_ms = now_ms;
    }
    let is_new = entry.is_new(now_ms);

    row.addresses.retain(|known| now_ms.saturating_sub(known.last_ms) < AUTHOR_DAYS * DAY_MS);
    if row.addresses.len() >= ADDRESSES_MAX {
        // A thief with many addresses must not push out those of the key's programs.
        let oldest_new = row.addresses.iter().position(|known| known.state(now_ms) != AddressState::Usual);
        row.addresses.remove(oldest_new.unwrap_or(0));
    }
    row.addresses.push(entry);
    is_new
}

impl TenantLayer {
    /// The row of an author that has traffic now. The caller stores it.
    pub(crate) fn traffic_row(
        &self,
        tx: &mut Tx<'_>,
        tenant: &str,
        actor: &wire::Actor,
    ) -> Result<AuthorTraffic, StorageError> {
        let now_ms = tx.now.as_millis();
        let found = find(tx, tenant, actor)?;
        if found.as_ref().and_then(|row| row.days.last()).is_none_or(|last| last.number != now_ms / DAY_MS) {
            self.list_author(tx, tenant, actor.author_id())?;
        }
        Ok(found.unwrap_or_else(|| {
            let key = self.access_key_rows().get(&actor.access_key);
            let description = key.map(|key| key.description.clone()).unwrap_or_default();
            let author = wire::Author { actor: Some(actor.clone()), description, first_ms: now_ms };
            AuthorTraffic { author: Some(author), ..Default::default() }
        }))
    }

    /// Notes that an author has traffic today, and drops the rows that are too old or too many.
    fn list_author(&self, tx: &mut Tx<'_>, tenant: &str, author: u64) -> Result<(), StorageError> {
        let today = tx.now.as_millis() / DAY_MS;
        let mut index: wire::TrafficAuthors = tx.row(t::TRAFFIC, &index_key(tenant))?.unwrap_or_default();
        index.last_days.remove(&author);
        let mut oldest_first = Vec::from_iter(index.last_days.iter().map(|(id, day)| (*day, *id)));
        oldest_first.sort_unstable();

        let expired = oldest_first.iter().take_while(|(day, _)| day.saturating_add(AUTHOR_DAYS) <= today);
        let mut dropped = Vec::from_iter(expired.take(DROPPED_PER_ROW).map(|(_, id)| *id));
        if dropped.is_empty() && oldest_first.len() >= AUTHORS_MAX {
            // Otherwise a thief could erase the counts of his key by using many others.
            let keys = self.access_key_rows().values().filter(|key| key.tenant == tenant);
            let of_keys = Vec::from_iter(keys.map(|key| wire::Actor::of_key(&key.id).author_id()));
            dropped.extend(oldest_first.iter().map(|(_, id)| *id).find(|id| !of_keys.contains(id)));
        }
        for id in dropped {
            index.last_days.remove(&id);
            tx.delete(t::TRAFFIC, author_key(tenant, id));
        }
        index.last_days.insert(author, today);
        tx.put(t::TRAFFIC, index_key(tenant), &index);
        Ok(())
    }

    /// Removes the traffic of a tenant that ends, and its alarms. A later tenant of its name must not see its addresses.
    pub(crate) fn forget_traffic(&mut self, tx: &mut Tx<'_>, tenant: &str) -> Result<(), StorageError> {
        if self.level() < Level::TRAFFIC {
            return Ok(());
        }
        for (key, _) in tx.scan(t::TRAFFIC, &KeyRange::prefix(&t::tenant_key(tenant, &[])), usize::MAX)? {
            tx.delete(t::TRAFFIC, key);
        }
        if self.ledger(tenant).is_some_and(|ledger| !ledger.thefts.is_empty()) {
            self.change_ledger(tx, tenant, |ledger| ledger.thefts.clear());
        }
        Ok(())
    }
}

/// The times whose counts are gone. Before its creation, the tenant's name may have been that of a removed tenant, or of one in a lost
/// cluster.
fn uncounted(state: &TenantLayer, tenant: &wire::TenantRow, now_ms: u64) -> Vec<wire::UncountedTime> {
    let oldest_kept_ms = (now_ms / DAY_MS + 1).saturating_sub(TENANT_DAYS) * DAY_MS;
    let mut times = state.upkeep().uncounted.clone();
    times.push(wire::UncountedTime { from_ms: 0, until_ms: tenant.created_ms.max(oldest_kept_ms) });
    wire::UncountedTime::join(&mut times);
    times
}

/// A page of a tenant's traffic at the leader's time `now`.
///
/// # Errors
///
/// `NoSuchTenant`, `UpgradeNeeded`; those of the store.
pub fn get(
    state: &TenantLayer,
    kv: &dyn KvRead,
    get: &wire::GetTraffic,
    now: Timestamp,
) -> Result<wire::GetTrafficReply> {
    if state.level() < Level::TRAFFIC {
        let sentence = "traffic is counted from level 5 on: see `clusterctl upgrade status`";
        return Err(refuse(ErrorCode::UpgradeNeeded, sentence));
    }
    let tenant = state.tenant(&get.tenant)?;
    let now_ms = now.max(state.cluster_time()).as_millis();
    let mut reply = wire::GetTrafficReply { now_ms, ..Default::default() };
    if get.after == 0 {
        for (_, value) in kv.scan(t::TRAFFIC, &days_of(&get.tenant), Order::Ascending, usize::MAX)? {
            reply.days.push(decode(t::TRAFFIC, value)?);
        }
        keep_last(&mut reply.days, now_ms / DAY_MS, TENANT_DAYS);
        reply.uncounted = uncounted(state, tenant, now_ms);
    }
    if get.only_days {
        return Ok(reply);
    }
    let authors =
        KeyRange::prefix(&t::tenant_key(&get.tenant, &[&[1]])).after(&author_key(&get.tenant, get.after));
    let rows = kv.scan(t::TRAFFIC, &authors, Order::Ascending, PAGE)?;
    let has_more = rows.len() == PAGE;
    for (_, value) in rows {
        let mut row = AuthorTraffic { watched: Vec::new(), ..decode(t::TRAFFIC, value)? };
        if has_more {
            reply.next = row.actor().author_id();
        }
        keep_last(&mut row.hours, now_ms / HOUR_MS, AUTHOR_HOURS);
        keep_last(&mut row.days, now_ms / DAY_MS, AUTHOR_DAYS);
        if !row.days.is_empty() {
            reply.authors.push(row);
        }
    }
    Ok(reply)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// These bytes are the format.
    #[test]
    fn golden_keys() {
        assert_eq!(&index_key("t")[..], b"\0\0t\0\0");
        assert_eq!(&author_key("t", 258)[..], b"\0\0t\0\x01\0\0\0\0\0\0\x01\x02");
        assert_eq!(&day_key("t", 258)[..], b"\0\0t\0\x02\0\0\0\0\0\0\x01\x02");
        assert_eq!(&reporter_key("gateway/a")[..], b"\0\0\0gateway/a");
    }
}
