//! The space that the rows of each tenant take in the store.
//!
//! Most keys begin with their bucket or tenant, and the store knows the size of a range. The other rows are
//! [charged](crate::tenants::charges) to their tenant from level 5 on, and estimated if they are older. The sizes of ranges differ a little
//! between servers, so `apply` must not use the shares.

use std::collections::BTreeMap;

use env::{KeyRange, Kv, Order, StorageError, Table};
use proto::limits::INLINE_BYTES_MAX;
use proto::prost::Message;
use proto::{TenantId, wire};

use crate::db::tables as t;
use crate::features::portal;
use crate::tenants::TenantLayer;
use crate::tenants::quota::Usage;

const BY_BUCKET: [Table; 7] =
    [t::BUCKETS, t::BUCKET_SETTINGS, t::OBJECTS, t::VERSIONS, t::NULLS, t::OPEN_UPLOADS, t::LOSSES];
const BY_TENANT: [Table; 11] = [
    t::LEDGERS,
    t::DELETED,
    t::PURGES,
    t::HISTORY,
    t::ACTIVITY,
    t::AUTHORS,
    t::TRAFFIC,
    t::COPIES,
    t::POINTS,
    t::DEPARTURES,
    t::ARRIVALS,
];
/// This many open uploads of a bucket stand for all of them.
const UPLOADS_SAMPLED: usize = 32;

/// The bytes of rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Shares {
    /// Includes the rows of no tenant, such as the cluster map and the operators' records in the audit log.
    pub total: u64,
    /// Includes deleted tenants that still have a ledger.
    pub tenants: BTreeMap<String, Share>,
}

/// The rows of one tenant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Share {
    /// All their bytes.
    pub bytes: u64,
    /// The parts of `bytes` that are counted exactly.
    pub charges: wire::Charges,
}

/// The bytes of a tenant's rows without its charges.
#[derive(Default)]
struct Measured {
    keyed: u64,
    /// An estimate of the open uploads, which includes those from before level 5.
    uploads: u64,
}

impl Shares {
    /// The time grows with the number of buckets, not with that of objects.
    ///
    /// # Errors
    ///
    /// Those of the store.
    pub fn measure(state: &TenantLayer, kv: &impl Kv) -> Result<Self, StorageError> {
        let mut measured = of_buckets(state, kv)?;
        for key in state.access_key_rows().values() {
            if let Some(tenant) = state.tenant_rows().get(&key.tenant) {
                let bytes = t::access_key(&key.id).len() + key.encoded_len();
                measured.entry(tenant.id).or_default().keyed += bytes as u64;
            }
        }
        let mut tenants = BTreeMap::new();
        let deleted = state.ledger_rows().keys().filter(|name| !state.tenant_rows().contains_key(*name));
        for name in state.tenant_rows().keys().chain(deleted) {
            let mut share = Share::default();
            share.bytes += bytes_of(kv, &BY_TENANT, &KeyRange::prefix(&t::tenant_key(name, &[])))?;
            for range in portal::rows::of_tenant(name) {
                share.bytes += kv.bytes_of(t::PORTAL, &range)?;
            }
            if let Some(row) = state.tenant_rows().get(name) {
                let Measured { keyed, uploads } = measured.remove(&row.id).unwrap_or_default();
                share.charges = state.charges(TenantId(row.id));
                share.bytes +=
                    keyed + share.charges.bytes() + uploads.saturating_sub(share.charges.upload_bytes);
            }
            tenants.insert(name.clone(), share);
        }
        // The store compresses rows, and charges count them whole.
        let of_tenants = tenants.values().map(|share| share.bytes).sum();
        Ok(Self { total: bytes_of(kv, &t::ALL, &t::whole_table())?.max(of_tenants), tenants })
    }
}

/// The rows of all buckets, by the id of their tenant.
fn of_buckets(state: &TenantLayer, kv: &impl Kv) -> Result<BTreeMap<u32, Measured>, StorageError> {
    // The charged extents have their payers. The others are spread over the objects, since their keys name no owner.
    let charged: u64 = state.accounts().values().map(|charges| charges.extent_bytes).sum();
    let extent_bytes = bytes_of(kv, &[t::EXTENTS, t::CONTENTS], &t::whole_table())?.saturating_sub(charged);
    let bytes_per_extent = extent_bytes.checked_div(state.totals.extents).unwrap_or(0);
    let mut tenants: BTreeMap<u32, Measured> = BTreeMap::new();
    for bucket in state.bucket_rows().values() {
        let (measured, rows) = (tenants.entry(bucket.tenant).or_default(), t::rows_of(bucket.id));
        measured.keyed += bytes_of(kv, &BY_BUCKET, &rows)?;
        measured.uploads += upload_bytes(kv, &rows)?;
        // Most objects have one extent, unless they lie in their rows.
        let usage = Usage::of(bucket);
        let extents = usage.objects.min(usage.bytes / INLINE_BYTES_MAX as u64).min(state.totals.extents);
        measured.keyed += extents * bytes_per_extent;
    }
    Ok(tenants)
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
        return Ok(row_bytes);
    }
    Ok(row_bytes.saturating_mul(kv.bytes_of(t::OPEN_UPLOADS, bucket)?.max(key_bytes)) / key_bytes)
}
