//! Limits on the buckets of a tenant, on their settings, and on its counted bytes. `docs/internals/bounds.md` has the reasons.

use proto::{ByteSize, ErrorCode, TenantId, wire};

use crate::db::error::{Result, invalid, refuse};
use crate::tenants::TenantLayer;

/// The settings of one bucket: tags, expiry rules, CORS rules and policy together.
pub(crate) const SETTINGS_BYTES_MAX: usize = 512 << 10;
/// The settings of all buckets of a tenant. The command that deletes the tenant copies them into its history.
pub(crate) const TENANT_SETTINGS_BYTES_MAX: u64 = 32 << 20;
/// The buckets of a tenant. One reply lists all of them.
pub(crate) const BUCKETS_MAX: usize = 10_000;
/// Copies take no space on disks, so only these limits keep the counters of a tenant and of the cluster from overflowing.
pub(crate) const TENANT_BYTES_MAX: u64 = 1 << 59;
const CLUSTER_BYTES_MAX: u64 = 1 << 62;

/// The reason for which a version shares the extents of another one. The value multiplies the limits on counted bytes.
#[derive(Clone, Copy)]
pub(crate) enum Sharing {
    Copy = 1,
    /// A tenant whose copies have reached the limit can still be restored.
    Restore = 2,
}

impl TenantLayer {
    pub(crate) fn check_room_for_bucket(&self, tenant: &wire::TenantRow) -> Result<()> {
        if self.has_bounds() && self.buckets_of(TenantId(tenant.id)).count() >= BUCKETS_MAX {
            let sentence = format!("tenant {} may have {BUCKETS_MAX} buckets: delete one first", tenant.name);
            return Err(refuse(ErrorCode::QuotaExceeded, sentence));
        }
        Ok(())
    }

    /// Checks settings that grow from `before` to `after` bytes. Larger settings of a lower level may stay, and may shrink.
    pub(crate) fn check_settings_bytes(
        &self,
        bucket: &wire::BucketRow,
        before: usize,
        after: usize,
    ) -> Result<()> {
        if !self.has_bounds() || after <= before {
            return Ok(());
        }
        if after > SETTINGS_BYTES_MAX {
            return Err(invalid(format!(
                "the tags, expiry rules, CORS rules and policy of bucket {} would have {after} bytes together; at most \
                 {SETTINGS_BYTES_MAX} are allowed: use fewer or shorter rules",
                bucket.name
            )));
        }
        let others = self.buckets_of(TenantId(bucket.tenant)).filter(|other| other.id != bucket.id);
        if others.map(|other| other.settings_bytes).sum::<u64>() + after as u64 > TENANT_SETTINGS_BYTES_MAX {
            let sentence = format!(
                "the settings of all buckets of a tenant may have {} together: remove rules of other buckets",
                ByteSize(TENANT_SETTINGS_BYTES_MAX)
            );
            return Err(refuse(ErrorCode::QuotaExceeded, sentence));
        }
        Ok(())
    }

    /// Refuses further versions that share extents, long before a counter of bytes could overflow.
    pub(crate) fn check_counted_bytes(&self, tenant: &str, sharing: Sharing) -> Result<()> {
        if !self.has_bounds() {
            return Ok(());
        }
        let stored = self.usage.get(&TenantId(self.tenant(tenant)?.id)).map_or(0, |usage| usage.bytes);
        let of_tenant = stored.saturating_add(self.ledger(tenant).map_or(0, |ledger| ledger.deleted_bytes));
        let of_all =
            self.usage.values().map(|usage| usage.bytes).fold(self.totals.deleted_bytes, u64::saturating_add);
        for (owner, bytes, limit) in
            [("tenant", of_tenant, TENANT_BYTES_MAX), ("cluster", of_all, CLUSTER_BYTES_MAX)]
        {
            if bytes >= limit * sharing as u64 {
                let sentence = format!(
                    "the versions of this {owner} add up to {}, and no further copy can be counted: delete copies, and have \
                     them purged",
                    ByteSize(bytes)
                );
                return Err(refuse(ErrorCode::QuotaExceeded, sentence));
            }
        }
        Ok(())
    }
}
