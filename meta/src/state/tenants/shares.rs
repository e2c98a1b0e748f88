//! Estimates the space that the rows of each tenant take in the store.
//!
//! Most keys begin with their bucket or tenant, and the store knows the size of a range. So no command counts anything, and the
//! estimate covers the data of every level. It differs a little between servers, so `apply` must not use it.

use std::collections::BTreeMap;

use env::{KeyRange, Kv, Order, StorageError, Table};
use proto::limits::INLINE_BYTES_MAX;

use super::quota::Usage;
use crate::state::MetaState;
use crate::state::db::tables as t;

const BY_BUCKET: [Table; 5] = [t::BUCKETS, t::BUCKET_SETTINGS, t::OBJECTS, t::VERSIONS, t::NULLS];
const BY_TENANT: [Table; 8] =
    [t::DELETED, t::PURGES, t::HISTORY, t::ACTIVITY, t::COPIES, t::POINTS, t::DEPARTURES, t::ARRIVALS];
/// This many open uploads of a bucket stand for all of them.
const UPLOADS_SAMPLED: usize = 32;

/// The bytes of rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Shares {
    /// Includes the rows of no tenant, such as the audit log and the outcomes of commands.
    pub total: u64,
    /// Includes deleted tenants that still have a ledger.
    pub tenants: BTreeMap<String, u64>,
}

impl Shares {
    /// The time grows with the number of buckets, not with that of objects.
    ///
    /// # Errors
    ///
    /// Those of the store.
    pub fn measure(state: &MetaState, kv: &impl Kv) -> Result<Self, StorageError> {
        let mut tenants = BTreeMap::new();
        let deleted = state.ledgers.keys().filter(|name| !state.tenants.contains_key(*name));
        for name in state.tenants.keys().chain(deleted) {
            tenants.insert(
                name.clone(),
                bytes_of(kv, &BY_TENANT, &KeyRange::prefix(&t::tenant_key(name, &[])))?,
            );
        }
        let names: BTreeMap<u32, &String> = state.tenants.values().map(|row| (row.id, &row.name)).collect();
        let extent_bytes = bytes_of(kv, &[t::EXTENTS, t::CONTENTS], &t::whole_table())?;
        let bytes_per_extent = extent_bytes.checked_div(state.totals.extents).unwrap_or(0);
        for bucket in state.buckets.values() {
            let Some(share) = names.get(&bucket.tenant).and_then(|name| tenants.get_mut(*name)) else {
                continue;
            };
            // The key of an extent names no owner. Most objects have one extent, unless they lie in their rows.
            let usage = Usage::of(bucket);
            let extents = usage.objects.min(usage.bytes / INLINE_BYTES_MAX as u64).min(state.totals.extents);
            let rows = t::rows_of(bucket.id);
            *share +=
                bytes_of(kv, &BY_BUCKET, &rows)? + upload_bytes(kv, &rows)? + extents * bytes_per_extent;
        }
        Ok(Self { total: bytes_of(kv, &t::ALL, &t::whole_table())?, tenants })
    }
}

fn bytes_of(kv: &impl Kv, tables: &[Table], range: &KeyRange) -> Result<u64, StorageError> {
    tables.iter().map(|table| kv.bytes_of(table, range)).sum()
}

/// The bytes of a bucket's open uploads, with their parts.
fn upload_bytes(kv: &impl Kv, bucket: &KeyRange) -> Result<u64, StorageError> {
    let sample = kv.scan(t::OPEN_UPLOADS, bucket, Order::Ascending, UPLOADS_SAMPLED)?;
    let mut key_bytes = 0;
    let mut row_bytes = 0;
    for (key, _) in &sample {
        let (_, upload) = t::open_upload_of(key)?;
        key_bytes += key.len() as u64;
        // An estimate would miss a single row.
        row_bytes += kv.get(t::UPLOADS, &t::command_key(upload))?.map_or(0, |row| row.len() as u64);
        row_bytes += kv.bytes_of(t::PARTS, &t::rows_of_id(&upload.to_bytes()))?;
    }
    if sample.len() < UPLOADS_SAMPLED {
        return Ok(key_bytes + row_bytes);
    }
    Ok((key_bytes + row_bytes).saturating_mul(kv.bytes_of(t::OPEN_UPLOADS, bucket)?.max(key_bytes))
        / key_bytes)
}
