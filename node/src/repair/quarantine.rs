//! Shards that could not be repaired, with the number of consecutive failures and the last reason.
//!
//! A shard that fails does not stop other repairs. After [`FAILURES_MAX`] failures it is quarantined, and operators see it
//! in the log and in reports. Its repair is still tried again, with the back-off of the [`scheduler`](crate::repair::scheduler).

use std::collections::BTreeMap;

use env::{Lock, LockGuard};
use proto::{DiskId, ExtentId, Failure, GroupId, ShardName, SlotIndex, StripeIndex, wire};
use tracing::warn;

/// Consecutive failures after which a shard is quarantined.
pub(crate) const FAILURES_MAX: u32 = 3;
/// Largest number of failing shards that are remembered. Further ones are recorded when they fail again and there is room.
const FAILING_MAX: usize = 4096;
/// Largest number of quarantined shards of one disk that a report names.
const REPORTED_MAX: usize = 16;

/// The shards whose repair fails.
#[derive(Debug, Default)]
pub(crate) struct Quarantine(Lock<BTreeMap<(DiskId, ShardName), Failing>>);

#[derive(Debug)]
struct Failing {
    failures: u32,
    reason: String,
}

impl Quarantine {
    /// Records that the shard could not be repaired.
    pub(crate) fn failed(&self, disk: DiskId, shard: ShardName, failure: &Failure) {
        let mut all = self.all();
        if all.len() >= FAILING_MAX && !all.contains_key(&(disk, shard)) {
            return;
        }
        let failing = all.entry((disk, shard)).or_insert(Failing { failures: 0, reason: String::new() });
        failing.failures = failing.failures.saturating_add(1);
        failing.reason = failure.to_string();
        if failing.failures == FAILURES_MAX {
            warn!(%disk, %shard, error = failing.reason, "shard is quarantined: it cannot be reconstructed now");
        }
    }

    /// Is a shard of the extent quarantined?
    pub(crate) fn has(&self, disk: DiskId, group: GroupId, slot: SlotIndex, extent: ExtentId) -> bool {
        let first = ShardName { group, extent, stripe: StripeIndex(0), slot: SlotIndex(0) };
        let last = ShardName { stripe: StripeIndex(u32::MAX), slot: SlotIndex(u8::MAX), ..first };
        let all = self.all();
        let mut of_extent = all.range((disk, first)..=(disk, last));
        of_extent.any(|((_, shard), failing)| shard.slot == slot && failing.failures >= FAILURES_MAX)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.all().is_empty()
    }

    /// Whether the failures of further shards are not counted.
    pub(crate) fn is_full(&self) -> bool {
        self.all().len() >= FAILING_MAX
    }

    /// Forgets a shard that is whole.
    pub(crate) fn made(&self, disk: DiskId, shard: &ShardName) {
        self.all().remove(&(disk, *shard));
    }

    /// Forgets the shards of the extent, or of the whole slot: the disk needs no repair of them any more.
    pub(crate) fn forget(&self, disk: DiskId, group: GroupId, slot: SlotIndex, extent: Option<ExtentId>) {
        let is_other = |shard: &ShardName| {
            shard.group != group || shard.slot != slot || extent.is_some_and(|extent| shard.extent != extent)
        };
        self.all().retain(|(on, shard), _| *on != disk || is_other(shard));
    }

    /// Forgets the shards whose repair is not wanted any more.
    pub(crate) fn retain(&self, is_wanted: impl Fn(DiskId, &ShardName) -> bool) {
        self.all().retain(|(disk, shard), _| is_wanted(*disk, shard));
    }

    /// The quarantined shards of a disk: the first `REPORTED_MAX` of them, and the number of all.
    pub(crate) fn report(&self, disk: DiskId) -> (Vec<wire::SetAside>, u32) {
        let all = self.all();
        let aside = all.iter().filter(|((on, _), failing)| *on == disk && failing.failures >= FAILURES_MAX);
        let reported = aside.clone().take(REPORTED_MAX).map(|((_, shard), failing)| wire::SetAside {
            shard: Some((*shard).into()),
            failures: failing.failures,
            reason: failing.reason.clone(),
            object: String::new(),
        });
        (reported.collect(), u32::try_from(aside.count()).unwrap_or(u32::MAX))
    }

    fn all(&self) -> LockGuard<'_, BTreeMap<(DiskId, ShardName), Failing>> {
        self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use proto::ErrorCode;

    use super::*;

    fn shard(extent: u128, slot: u8) -> ShardName {
        let (stripe, slot) = (StripeIndex(0), SlotIndex(slot));
        ShardName { group: GroupId(1), extent: ExtentId(extent), stripe, slot }
    }

    /// A shard is reported from its third consecutive failure on, with the last reason. That ends when the shard is
    /// repaired or no longer needed.
    #[test]
    fn three_failures_set_aside() {
        let (aside, disk) = (Quarantine::default(), DiskId(1));
        let fail = |shard, text: &str| aside.failed(disk, shard, &Failure::new(ErrorCode::Unavailable, text));
        for text in ["a", "b"] {
            fail(shard(1, 0), text);
        }
        assert_eq!(aside.report(disk).1, 0);
        fail(shard(1, 0), "c");
        let (reported, total) = aside.report(disk);
        assert_eq!((reported[0].failures, reported[0].reason.as_str(), total), (3, "c (unavailable)", 1));
        let has = |extent, slot| aside.has(disk, GroupId(1), SlotIndex(slot), ExtentId(extent));
        assert!(has(1, 0) && !has(1, 1) && !has(2, 0));
        assert_eq!(aside.report(DiskId(2)).1, 0);
        aside.made(disk, &shard(1, 0));
        assert_eq!(aside.report(disk).1, 0);
        for _ in 0..3 {
            [shard(1, 0), shard(2, 0), shard(3, 1)].into_iter().for_each(|shard| fail(shard, "x"));
        }
        aside.forget(disk, GroupId(1), SlotIndex(0), Some(ExtentId(2)));
        assert_eq!(aside.report(disk).1, 2);
        aside.forget(disk, GroupId(1), SlotIndex(0), None);
        assert_eq!(aside.report(disk).1, 1);
    }

    /// Memory and reports are bounded, whatever the number of failing shards.
    #[test]
    fn is_bounded() {
        let (aside, disk) = (Quarantine::default(), DiskId(1));
        for extent in 0..5_000 {
            for _ in 0..3 {
                aside.failed(disk, shard(extent, 0), &Failure::new(ErrorCode::Unavailable, "x"));
            }
        }
        let (reported, total) = aside.report(disk);
        assert_eq!((reported.len(), total), (REPORTED_MAX, 4096));
    }
}
