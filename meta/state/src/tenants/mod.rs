//! Who stores data: tenants and their buckets, with everything that memory holds about them.
//!
//! | module | subject |
//! | --- | --- |
//! | [`buckets`], [`rules`], [`public`] | buckets and their settings |
//! | [`quota`], [`bounds`], [`charges`] | the usage of each tenant, and its limits |
//! | [`access_keys`] | the credentials of S3 clients |
//! | [`authors`] | the keys, certificates and members that have changed a tenant |
//! | [`keys`] | the wrapped keys with which objects are encrypted |
//! | [`ledger`] | deleted bytes, the freeze and the alarm of each tenant, as the [guards](crate::guards) have set them |
//! | [`traffic`] | the bytes that each tenant and each of its credentials has read and written |
//! | [`list`] | listings for clients |

pub mod access_keys;
pub(crate) mod authors;
pub(crate) mod bounds;
pub mod buckets;
pub mod charges;
pub mod keys;
pub mod ledger;
pub mod list;
pub mod public;
pub mod quota;
pub(crate) mod rules;
#[cfg(test)]
mod testing;
pub mod traffic;

use std::collections::BTreeMap;

use env::{KvRead, StorageError};
use proto::{BucketId, BucketName, ErrorCode, Failure, TaskId, TenantId, TenantName, wire};
use wire::Versioning;
use wire::outcome::Outcome;

use crate::db::cow::{CopyOnWrite, SharedMap};
use crate::db::error::{Result, corrupt, invalid};
use crate::db::parse::next_id;
use crate::db::tables as t;
use crate::db::tx::{Tx, load_rows};
use crate::map::MapLayer;

/// The tenants with their buckets, keys and accounts, and the layers below.
#[derive(Clone, Debug, Default)]
pub struct TenantLayer {
    below: MapLayer,
    tenants: CopyOnWrite<BTreeMap<String, wire::TenantRow>>,
    buckets: SharedMap<BucketId, wire::BucketRow>,
    bucket_ids: CopyOnWrite<BTreeMap<(TenantId, String), BucketId>>,
    /// For each tenant, the sums over its buckets.
    usage: CopyOnWrite<BTreeMap<TenantId, quota::Usage>>,
    access_keys: CopyOnWrite<BTreeMap<String, wire::AccessKey>>,
    keys: CopyOnWrite<keys::Keys>,
    ledgers: CopyOnWrite<BTreeMap<String, CopyOnWrite<wire::Ledger>>>,
    accounts: CopyOnWrite<charges::Accounts>,
}

stands_on!(TenantLayer, MapLayer);

impl TenantLayer {
    /// Reads the memory of this layer, and of those below it.
    pub(crate) fn load(kv: &dyn KvRead) -> Result<Self, StorageError> {
        let mut layer = Self { below: MapLayer::load(kv)?, ..Self::default() };
        layer.load_names(kv)?;
        *layer.keys = keys::Keys::load(kv)?;
        *layer.accounts = charges::load(kv)?;
        Ok(layer)
    }

    /// All tenants, by name.
    pub fn tenant_rows(&self) -> &BTreeMap<String, wire::TenantRow> {
        &self.tenants
    }

    /// All buckets, also those that a task is deleting.
    pub(crate) fn bucket_rows(&self) -> &SharedMap<BucketId, wire::BucketRow> {
        &self.buckets
    }

    /// The same buckets, in the order of their ids.
    pub fn all_buckets(&self) -> impl Iterator<Item = &wire::BucketRow> {
        self.buckets.values()
    }

    /// The one of them with this id.
    pub fn bucket_with_id(&self, id: BucketId) -> Option<&wire::BucketRow> {
        self.buckets.get(&id)
    }

    /// The buckets that have a name, by tenant and name.
    pub(crate) fn bucket_ids(&self) -> &BTreeMap<(TenantId, String), BucketId> {
        &self.bucket_ids
    }

    pub(crate) fn load_names(&mut self, kv: &dyn KvRead) -> Result<(), StorageError> {
        load_rows::<wire::TenantRow, _>(kv, t::TENANTS, |tenant| {
            tenant.name.parse::<TenantName>()?;
            self.tenants.insert(tenant.name.clone(), tenant);
            Ok(())
        })?;
        load_rows::<wire::AccessKey, _>(kv, t::ACCESS_KEYS, |key| {
            self.access_keys.insert(key.id.clone(), key);
            Ok(())
        })?;
        load_rows::<wire::Ledger, _>(kv, t::LEDGERS, |ledger| {
            self.ledgers.insert(ledger.tenant.clone(), ledger.into());
            Ok(())
        })?;
        load_rows::<wire::BucketRow, _>(kv, t::BUCKETS, |bucket| {
            bucket.name.parse::<BucketName>()?;
            self.remember_bucket(bucket);
            Ok(())
        })?;
        *self.usage = quota::sums(&self.buckets);
        Ok(())
    }

    /// The names of all tenants.
    pub fn tenant_names(&self) -> impl Iterator<Item = &str> {
        self.tenants.keys().map(String::as_str)
    }

    /// The tenant with this name.
    ///
    /// # Errors
    ///
    /// When the name is invalid, or there is no such tenant.
    pub fn tenant(&self, name: &str) -> Result<&wire::TenantRow, Failure> {
        self.require_bootstrapped()?;
        name.parse::<TenantName>()?;
        self.tenants.get(name).ok_or_else(|| {
            Failure::new(
                ErrorCode::NoSuchTenant,
                format!("there is no tenant {name}; an operator creates tenants"),
            )
        })
    }

    /// The bucket of this name.
    ///
    /// # Errors
    ///
    /// When the tenant or the bucket does not exist.
    pub fn bucket(&self, tenant: &str, name: &str) -> Result<&wire::BucketRow, Failure> {
        let id = TenantId(self.tenant(tenant)?.id);
        name.parse::<BucketName>()?;
        self.bucket_ids.get(&(id, name.to_owned())).and_then(|id| self.buckets.get(id)).ok_or_else(|| {
            let sentence = format!("tenant {tenant} has no bucket {name}; create it first");
            Failure::new(ErrorCode::NoSuchBucket, sentence)
        })
    }

    /// The buckets of a tenant, by name. Those that a task is deleting are left out.
    pub fn buckets_of(&self, tenant: TenantId) -> impl Iterator<Item = &wire::BucketRow> {
        let from = (tenant, String::new());
        let ids = self.bucket_ids.range(from..).take_while(move |((owner, _), _)| *owner == tenant);
        ids.filter_map(|(_, id)| self.buckets.get(id))
    }

    pub(crate) fn remember_bucket(&mut self, bucket: wire::BucketRow) {
        let id = BucketId(bucket.id);
        if bucket.clearing.is_none() {
            self.bucket_ids.insert((TenantId(bucket.tenant), bucket.name.clone()), id);
        }
        self.buckets.insert(id, bucket);
    }

    /// The names of a bucket's tenant and of the bucket.
    pub fn names_of(&self, bucket: BucketId) -> Option<(&str, &str)> {
        let row = self.buckets.get(&bucket)?;
        let tenant = match &row.clearing {
            Some(clearing) => self.tasks().get(TaskId(clearing.task))?.tenant()?,
            None => &self.tenants.values().find(|tenant| tenant.id == row.tenant)?.name,
        };
        Some((tenant, &row.name))
    }

    /// The versioning of a bucket.
    pub(crate) fn versioning(&self, bucket: BucketId) -> Versioning {
        self.buckets.get(&bucket).map_or(Versioning::Never, wire::BucketRow::versioning)
    }

    pub(crate) fn bucket_names(&self, tenant: &str) -> impl Iterator<Item = &str> {
        let id = self.tenants.get(tenant).map(|row| TenantId(row.id));
        id.into_iter().flat_map(|id| self.buckets_of(id)).map(|row| row.name.as_str())
    }

    /// Adds the row of a tenant. Returns false if it exists already.
    pub(crate) fn add_tenant(&mut self, tx: &mut Tx<'_>, name: &str) -> Result<bool> {
        let name = name.parse::<TenantName>()?.to_string();
        if self.tenants.contains_key(&name) {
            return Ok(false);
        }
        let (id, next) = next_id(self.totals.next_tenant, "tenants")?;
        self.totals.next_tenant = next;
        let row = wire::TenantRow { id, name, created_ms: tx.now.as_millis(), ..Default::default() };
        self.put_tenant_row(tx, row);
        Ok(true)
    }

    pub(crate) fn put_tenant_row(&mut self, tx: &mut Tx<'_>, row: wire::TenantRow) {
        tx.put(t::TENANTS, t::number_key(row.id), &row);
        self.tenants.insert(row.name.clone(), row);
    }

    /// Removes only the row. [`GuardLayer::forget_tenant`](crate::guards::GuardLayer::forget_tenant) ends all that belongs to the tenant.
    pub(crate) fn remove_tenant_row(&mut self, tx: &mut Tx<'_>, name: &str) {
        if let Some(row) = self.tenants.remove(name) {
            tx.delete(t::TENANTS, t::number_key(row.id));
        }
    }

    pub(crate) fn set_tenant(&mut self, tx: &mut Tx<'_>, set: wire::SetTenant) -> Result<Outcome> {
        let mut row = self.tenant(&set.tenant)?.clone();
        if let Some(quota) = set.quota {
            quota::set(&mut row.quota, quota);
        }
        if let Some(changes) = set.rate_limit {
            row.rate_limit = changed_rate_limit(row.rate_limit.unwrap_or_default(), changes)?;
        }
        self.put_tenant_row(tx, row);
        Ok(Outcome::Done(true))
    }

    /// A tenant as clients see it, with the sums over its buckets.
    pub(crate) fn describe_tenant(&self, row: &wire::TenantRow) -> wire::Tenant {
        let mut tenant = wire::Tenant {
            id: row.id,
            name: row.name.clone(),
            created_ms: row.created_ms,
            quota: row.quota,
            rate_limit: row.rate_limit,
            requires_encryption: self.requires_encryption(&row.name),
            ..Default::default()
        };
        for bucket in self.buckets_of(TenantId(row.id)) {
            tenant.buckets = tenant.buckets.saturating_add(1);
            tenant.objects = tenant.objects.saturating_add(bucket.objects);
            tenant.bytes = tenant.bytes.saturating_add(bucket.bytes);
            tenant.older_versions = tenant.older_versions.saturating_add(bucket.older_versions);
            tenant.older_bytes = tenant.older_bytes.saturating_add(bucket.older_bytes);
            tenant.upload_bytes = tenant.upload_bytes.saturating_add(bucket.upload_bytes);
        }
        tenant
    }

    /// Stores the bytes that a tenant has added to the audit log today.
    pub(crate) fn put_audit_usage(&mut self, tx: &mut Tx<'_>, tenant: &str, usage: wire::AuditUsage) {
        if let Some(row) = self.tenants.get_mut(tenant) {
            row.audit_usage = Some(usage);
            tx.put(t::TENANTS, t::number_key(row.id), row);
        }
    }
}

/// The row of a bucket in memory.
pub(crate) fn row_of(
    buckets: &mut SharedMap<BucketId, wire::BucketRow>,
    bucket: BucketId,
) -> Result<&mut wire::BucketRow, StorageError> {
    buckets.get_mut(&bucket).ok_or_else(|| corrupt(format!("bucket {bucket} is not in memory")))
}

/// Applies the limits that a request changes.
pub(crate) fn changed_rate_limit(
    old: wire::RateLimit,
    changes: wire::RateLimit,
) -> Result<Option<wire::RateLimit>> {
    if [changes.requests_per_s, changes.bytes_per_s].contains(&Some(0)) {
        return Err(invalid(
            "a rate limit of 0 would refuse everything: to stop a tenant, remove its access keys",
        ));
    }
    let new = wire::RateLimit {
        requests_per_s: quota::changed(old.requests_per_s, changes.requests_per_s),
        bytes_per_s: quota::changed(old.bytes_per_s, changes.bytes_per_s),
    };
    Ok(Some(new).filter(|new| *new != wire::RateLimit::default()))
}
