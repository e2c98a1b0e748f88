//! Usage of tenants and buckets, and its limits.
//!
//! Objects, older versions, markers and parts of uploads all count. Bytes that several objects share count for each of them. A
//! commit that would take a tenant or bucket over its quota is refused. The request for a place to write to is refused, too,
//! before any byte is sent, as far as the size is known then.

use std::collections::BTreeMap;

use env::StorageError;
use proto::limits::NO_QUOTA;
use proto::{BucketId, ByteSize, ErrorCode, TenantId, wire};

use crate::db::cow::SharedMap;
use crate::db::error::{Error, Result, refuse};
use crate::db::invariant::Invariant;
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::tenants::{TenantLayer, row_of};

/// Open uploads may count as this many objects beyond a quota, so that a tenant at its quota can still replace large objects.
pub(crate) const UPLOAD_OBJECTS_SPARE: u64 = 1_000;

/// The number of objects with their older versions and markers, and all their bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    pub(crate) objects: u64,
    pub(crate) bytes: u64,
    /// Open uploads and their small parts.
    pub(crate) upload_objects: u64,
    /// The part of `bytes` that is in open uploads.
    pub(crate) upload_bytes: u64,
}

impl Usage {
    pub(crate) fn of(bucket: &wire::BucketRow) -> Self {
        let bytes = bucket.bytes.saturating_add(bucket.older_bytes).saturating_add(bucket.upload_bytes);
        Self {
            objects: bucket.objects.saturating_add(bucket.older_versions),
            bytes,
            upload_objects: bucket.upload_objects,
            upload_bytes: bucket.upload_bytes,
        }
    }

    pub(crate) fn object(bytes: u64) -> Self {
        Self { objects: 1, bytes, ..Self::default() }
    }

    /// A part of an upload is not an object yet.
    pub(crate) fn part(bytes: u64) -> Self {
        Self { objects: 0, bytes, ..Self::default() }
    }

    #[must_use]
    pub(crate) fn plus(self, other: Self) -> Self {
        Self {
            objects: self.objects.saturating_add(other.objects),
            bytes: self.bytes.saturating_add(other.bytes),
            upload_objects: self.upload_objects.saturating_add(other.upload_objects),
            upload_bytes: self.upload_bytes.saturating_add(other.upload_bytes),
        }
    }

    fn minus(self, other: Self) -> Self {
        Self {
            objects: self.objects.saturating_sub(other.objects),
            bytes: self.bytes.saturating_sub(other.bytes),
            upload_objects: self.upload_objects.saturating_sub(other.upload_objects),
            upload_bytes: self.upload_bytes.saturating_sub(other.upload_bytes),
        }
    }
}

/// Applies the limits that a request changes.
pub(crate) fn set(kept: &mut Option<wire::Quota>, changes: wire::Quota) {
    let old = kept.take().unwrap_or_default();
    let new = wire::Quota {
        bytes: changed(old.bytes, changes.bytes),
        objects: changed(old.objects, changes.objects),
    };
    *kept = (new != wire::Quota::default()).then_some(new);
}

/// A limit after a request: an absent value keeps it, and `NO_QUOTA` lifts it.
pub(crate) fn changed(old: Option<u64>, new: Option<u64>) -> Option<u64> {
    new.map_or(old, |new| Some(new).filter(|limit| *limit != NO_QUOTA))
}

/// The sums by tenant. A tenant without usage is left out.
pub(crate) fn sums(buckets: &SharedMap<BucketId, wire::BucketRow>) -> BTreeMap<TenantId, Usage> {
    let mut sums: BTreeMap<TenantId, Usage> = BTreeMap::new();
    for bucket in buckets.values() {
        let sum = sums.entry(TenantId(bucket.tenant)).or_default();
        *sum = sum.plus(Usage::of(bucket));
    }
    sums.retain(|_, usage| *usage != Usage::default());
    sums
}

impl TenantLayer {
    /// The sums over the buckets of each tenant that stores anything.
    pub(crate) fn usage_by_tenant(&self) -> &BTreeMap<TenantId, Usage> {
        &self.usage
    }

    /// Changes the row of a bucket. The sums of its tenant follow the change.
    pub(crate) fn change_bucket(
        &mut self,
        tx: &mut Tx<'_>,
        bucket: BucketId,
        change: impl FnOnce(&mut wire::BucketRow),
    ) -> Result<(), StorageError> {
        let row = row_of(&mut self.buckets, bucket)?;
        let before = Usage::of(row);
        change(row);
        tx.put(t::BUCKETS, t::number_key(bucket.0), row);
        let (tenant, after) = (TenantId(row.tenant), Usage::of(row));
        let sum = self.usage.get(&tenant).copied().unwrap_or_default().plus(after);
        if sum.objects < before.objects || sum.bytes < before.bytes {
            let values = format_args!("tenant {tenant} has {sum:?}, of which {before:?} would go");
            return Err(Invariant::Counters.broken(values));
        }
        let sum = sum.minus(before);
        if sum == Usage::default() {
            self.usage.remove(&tenant);
        } else {
            self.usage.insert(tenant, sum);
        }
        Ok(())
    }

    /// The quotas that apply to a bucket, with the usage of each.
    fn quotas(&self, bucket: BucketId) -> impl Iterator<Item = (String, Usage, wire::Quota)> {
        let row = self.buckets.get(&bucket);
        let of_bucket = row.and_then(|row| {
            let quota = row.quota?;
            Some((format!("bucket {}", row.name), Usage::of(row), quota))
        });
        let tenant = row.and_then(|row| self.tenants.values().find(|tenant| tenant.id == row.tenant));
        let of_tenant = tenant.and_then(|tenant| {
            let quota = tenant.quota?;
            let usage = self.usage.get(&TenantId(tenant.id)).copied().unwrap_or_default();
            Some((format!("tenant {}", tenant.name), usage, quota))
        });
        of_bucket.into_iter().chain(of_tenant)
    }

    /// The further bytes that the quotas allow in a bucket. `None` without a quota on bytes.
    pub(crate) fn room_bytes(&self, bucket: BucketId) -> Option<u64> {
        self.quotas(bucket).filter_map(|(_, used, quota)| Some(quota.bytes?.saturating_sub(used.bytes))).min()
    }

    /// Refuses a commit that takes the bucket or its tenant over a quota. The commit adds `comes` and frees `goes`. A commit that
    /// adds no more than it frees is never refused.
    pub(crate) fn check_quota(
        &self,
        bucket: BucketId,
        comes: Usage,
        goes: impl FnOnce() -> Result<Usage, StorageError>,
    ) -> Result<()> {
        self.check_quota_on_credit(bucket, comes, || Ok((goes()?, 0)))
    }

    /// Like [`check_quota`](Self::check_quota), but `goes` also returns the bytes by which the usage may exceed the quota for now.
    pub(crate) fn check_quota_on_credit(
        &self,
        bucket: BucketId,
        comes: Usage,
        goes: impl FnOnce() -> Result<(Usage, u64), StorageError>,
    ) -> Result<()> {
        let mut quotas = self.quotas(bucket).peekable();
        if quotas.peek().is_none() {
            return Ok(());
        }
        let (goes, credit_bytes) = goes()?;
        for (name, used, quota) in quotas {
            let after = used.plus(comes).minus(goes).minus(Usage::part(credit_bytes));
            if comes.bytes > goes.bytes
                && let Some(limit) = quota.bytes.filter(|limit| after.bytes > *limit)
            {
                return Err(exceeded(&name, &ByteSize(used.bytes), &ByteSize(limit), used.upload_bytes));
            }
            if comes.objects > goes.objects
                && let Some(limit) = quota.objects.filter(|limit| after.objects > *limit)
            {
                return Err(exceeded(&name, &format!("{} objects", used.objects), &limit, 0));
            }
        }
        Ok(())
    }

    /// Refuses a further upload or small part, if open uploads have taken all room that a quota on objects leaves to them.
    pub(crate) fn check_upload_quota(&self, bucket: BucketId) -> Result<()> {
        for (name, used, quota) in self.quotas(bucket) {
            let room = quota.objects.unwrap_or(NO_QUOTA).saturating_sub(used.objects);
            if used.upload_objects >= room.saturating_add(UPLOAD_OBJECTS_SPARE) {
                let sentence = format!(
                    "the quota of {name} has no room for it: open uploads and their small parts count as {} objects; complete or \
                     abort uploads, or ask an operator for a larger quota",
                    used.upload_objects
                );
                return Err(refuse(ErrorCode::QuotaExceeded, sentence));
            }
        }
        Ok(())
    }

    /// Whether a quota applies to the bucket that a put wants to write to.
    pub fn is_limited(&self, open: &wire::OpenPut) -> bool {
        let bucket = self.bucket(&open.tenant, &open.bucket).map(|bucket| BucketId(bucket.id));
        bucket.is_ok_and(|bucket| self.quotas(bucket).next().is_some())
    }
}

fn exceeded(
    name: &str,
    used: &dyn std::fmt::Display,
    limit: &dyn std::fmt::Display,
    upload_bytes: u64,
) -> Error {
    let mut sentence = format!("the quota of {name} has no room for it: {used} of {limit} are in use");
    // A listing of the objects does not show these bytes, and a listing of S3's uploads may not show them either.
    if upload_bytes > 0 {
        sentence += &format!(
            ", {} of them by unfinished uploads, which `clusterctl upload ls` shows and `clusterctl upload abort` removes",
            ByteSize(upload_bytes)
        );
    }
    sentence += "; delete objects and their older versions, or ask an operator for a larger quota";
    refuse(ErrorCode::QuotaExceeded, sentence)
}
