//! The keys of the table `portal`.
//!
//! ```text
//! partition u16 | "roster"  | 0 | tenant name                             PortalRoster
//! partition u16 | "event"   | 0 | tenant name | 0 | not(number) u64       PortalEvent, the newest first
//! partition u16 | "usage"   | 0 | tenant name | 0 | day u64               PortalUsageDay
//! partition u16 | "session" | 0 | time of issue u64 | token hash 32 B     PortalSessionRow, the oldest first
//! ```

use bytes::Bytes;
use env::{KeyRange, KvRead, Order, StorageError};
use proto::prost::Message;
use proto::wire;

use crate::db::tables as t;
use crate::db::tx::{Tx, decode};

pub(super) fn roster(tenant: &str) -> Bytes {
    t::tenant_key("roster", &[tenant.as_bytes()])
}

pub(super) fn rosters() -> KeyRange {
    KeyRange::prefix(&roster(""))
}

pub(super) fn event(tenant: &str, number: u64) -> Bytes {
    t::tenant_key("event", &[tenant.as_bytes(), &[0], &(!number).to_be_bytes()])
}

pub(super) fn events(tenant: &str) -> KeyRange {
    KeyRange::prefix(&t::tenant_key("event", &[tenant.as_bytes(), &[0]]))
}

pub(super) fn sample(tenant: &str, day: u64) -> Bytes {
    t::tenant_key("usage", &[tenant.as_bytes(), &[0], &day.to_be_bytes()])
}

pub(super) fn samples(tenant: &str) -> KeyRange {
    KeyRange::prefix(&t::tenant_key("usage", &[tenant.as_bytes(), &[0]]))
}

/// The rows whose keys name the tenant.
pub(crate) fn of_tenant(tenant: &str) -> [KeyRange; 3] {
    let roster = roster(tenant);
    [
        KeyRange { start: roster.to_vec(), end: Some([&roster[..], &[0]].concat()) },
        events(tenant),
        samples(tenant),
    ]
}

pub(super) fn session(session: &wire::PortalSession) -> Bytes {
    t::tenant_key("session", &[&session.issued_ms.to_be_bytes(), &session.token_hash])
}

pub(super) fn sessions() -> KeyRange {
    KeyRange::prefix(&t::tenant_key("session", &[]))
}

/// The first rows of a range.
pub(super) fn first<M: Message + Default>(
    kv: &dyn KvRead,
    range: &KeyRange,
    limit: usize,
) -> Result<Vec<M>, StorageError> {
    let rows = kv.scan(t::PORTAL, range, Order::Ascending, limit)?;
    rows.into_iter().map(|(_, value)| decode(t::PORTAL, value)).collect()
}

/// Drops old rows from one end of a range. It drops more rows than the one that its caller adds, so that they never pile up.
pub(super) fn drop_old<M: Message + Default>(
    tx: &mut Tx<'_>,
    range: &KeyRange,
    order: Order,
    is_old: impl Fn(M) -> bool,
) -> Result<(), StorageError> {
    for (key, value) in tx.view().scan(t::PORTAL, range, order, 4)? {
        if is_old(decode(t::PORTAL, value)?) {
            tx.delete(t::PORTAL, key);
        }
    }
    Ok(())
}
