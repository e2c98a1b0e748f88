//! The recovery points in the status of a vault, or of its source.

use proto::limits::VAULT_BEHIND_MS;
use proto::wire::{self, BucketPoint, CopyStatus, SitePhase, VaultRow};

/// The copy in this cluster, or the copies in the vaults that follow it.
pub fn copies(status: &wire::GetStatusReply) -> impl Iterator<Item = &CopyStatus> {
    status.sites.iter().flat_map(|sites| &sites.copies)
}

/// The state of this cluster as a vault, while it follows a source.
pub fn following(status: &wire::GetStatusReply) -> Option<&VaultRow> {
    status.sites.as_ref()?.vault.as_ref().filter(|row| row.phase() == SitePhase::Following)
}

/// The vault has all changes before this time. `None` if a bucket has no point or no room, or the copy lists nothing.
pub fn common_point_ms(status: &wire::GetStatusReply, copy: &CopyStatus) -> Option<u64> {
    let pull = following(status).and_then(|row| row.pull.as_ref());
    let has_all = pull.is_none_or(|pull| pull.overflowing.is_empty());
    copy.points.iter().map(|point| point.point_ms).min().filter(|point_ms| has_all && *point_ms > 0)
}

/// The age of a recovery point, or the time for which the bucket has waited for its first one.
pub fn lag_ms(point: &BucketPoint, now_ms: u64) -> u64 {
    now_ms.saturating_sub(if point.point_ms == 0 { point.since_ms } else { point.point_ms })
}

/// Whether the bucket raises `VAULT_BEHIND`.
pub fn is_behind(point: &BucketPoint, now_ms: u64) -> bool {
    lag_ms(point, now_ms) > VAULT_BEHIND_MS
}

/// The number of buckets that the status leaves out. Their points are not older than the listed ones.
pub fn unlisted_buckets(copy: &CopyStatus) -> u64 {
    copy.buckets.saturating_sub(copy.points.iter().filter(|point| !point.bucket.is_empty()).count() as u64)
}

/// `vault vault-1`, or `this vault` for the empty name.
pub fn vault_name(name: &str) -> String {
    if name.is_empty() { "this vault".to_owned() } else { format!("vault {name}") }
}
