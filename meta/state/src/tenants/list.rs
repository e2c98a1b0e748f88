//! Listings of tenants and buckets, with their settings.

use env::KvRead;
use proto::{BucketId, TenantId, wire};

use crate::db::error::Result;
use crate::db::tables as t;
use crate::db::tx::row;
use crate::tenants::TenantLayer;

/// The buckets of a tenant, by name, or one bucket with all of its settings.
///
/// # Errors
///
/// `NoSuchTenant`, `NoSuchBucket`, `InvalidRequest`; those of the store.
pub fn list_buckets(
    state: &TenantLayer,
    kv: &dyn KvRead,
    list: &wire::ListBuckets,
) -> Result<wire::ListBucketsReply> {
    let tenant = state.tenant(&list.tenant)?;
    let (tenant, rate_limit) = (TenantId(tenant.id), tenant.rate_limit);
    if !list.bucket.is_empty() {
        let bucket = state.bucket(&list.tenant, &list.bucket)?;
        let settings = row(kv, t::BUCKET_SETTINGS, &t::number_key(bucket.id))?.unwrap_or_default();
        let mut bucket = wire::Bucket { rate_limit, ..state.describe_settings(bucket, settings) };
        bucket.encrypts |= state.requires_encryption(&list.tenant);
        bucket.room_bytes = state.room_bytes(BucketId(bucket.id));
        return Ok(wire::ListBucketsReply { buckets: vec![bucket] });
    }
    let describe = |row: &wire::BucketRow| {
        if row.allows_public { state.describe_publicity(kv, row) } else { Ok(state.describe_bucket(row)) }
    };
    let buckets = state.buckets_of(tenant).map(describe).collect::<Result<_>>()?;
    Ok(wire::ListBucketsReply { buckets })
}

/// The CORS rules of all buckets of this name, for every tenant.
///
/// # Errors
///
/// Those of the store.
pub fn get_cors_rules(
    state: &TenantLayer,
    kv: &dyn KvRead,
    get: &wire::GetCorsRules,
) -> Result<wire::GetCorsRulesReply> {
    let mut reply = wire::GetCorsRulesReply::default();
    for tenant in state.tenants.values() {
        if let Some(bucket) = state.bucket_ids.get(&(TenantId(tenant.id), get.bucket.clone())) {
            let settings = row(kv, t::BUCKET_SETTINGS, &t::number_key(bucket.0))?;
            reply
                .rules
                .extend(settings.map_or_else(Vec::new, |settings: wire::BucketSettings| settings.cors));
        }
    }
    // Empty rules allow nothing, and the limit on CORS rules does not count them.
    reply.rules.retain(|rule| *rule != wire::CorsRule::default());
    Ok(reply)
}

/// All tenants, by name.
///
/// # Errors
///
/// `NotBootstrapped`.
pub fn list_tenants(state: &TenantLayer) -> Result<wire::ListTenantsReply> {
    state.require_bootstrapped()?;
    let describe = |row: &wire::TenantRow| wire::Tenant {
        ledger: state.ledger_status(&row.name),
        ..state.describe_tenant(row)
    };
    let tenants = state.tenants.values().map(describe).collect();
    Ok(wire::ListTenantsReply { tenants })
}
