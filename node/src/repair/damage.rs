//! Shards that were found lost, kept until the metadata service knows of them.

use std::collections::BTreeMap;

use env::{Lock, LockGuard};
use proto::{DiskId, ExtentId, GroupId, ShardName, SlotIndex};

/// An extent that misses a shard in a slot of a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Lost {
    pub(crate) disk: DiskId,
    pub(crate) group: GroupId,
    pub(crate) extent: ExtentId,
    pub(crate) slot: SlotIndex,
}

/// How a shard is lost. A later variant outweighs an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Loss {
    /// The shard is not on the disk.
    Absent,
    /// The shard has a valid checksum and wrong content. That is no fault of the disk.
    Misfit,
    /// The shard is on the disk, but not as it was written. That is counted against the disk.
    Damaged,
}

/// A bounded set of lost shards.
#[derive(Debug)]
pub(crate) struct LostQueue(Lock<Queue>);

#[derive(Debug, Default)]
struct Queue {
    waiting_max: usize,
    waiting: BTreeMap<Lost, Loss>,
    /// The shards of the report that is under way.
    in_report: Vec<(Lost, Loss)>,
}

impl LostQueue {
    pub(crate) fn new(waiting_max: usize) -> Self {
        Self(Lock::new(Queue { waiting_max, ..Queue::default() }))
    }

    /// Records a lost shard. Returns whether there was room for it.
    ///
    /// A misfit always has room: it has been deleted, so the scrub would not find it again. Misfits cannot pile up, because
    /// scrubs make no progress without the metadata service.
    pub(crate) fn push(&self, disk: DiskId, shard: &ShardName, loss: Loss) -> bool {
        let ShardName { group, extent, slot, .. } = *shard;
        let (lost, mut queue) = (Lost { disk, group, extent, slot }, self.queue());
        let has_room = queue.waiting.len() < queue.waiting_max
            || queue.waiting.contains_key(&lost)
            || loss == Loss::Misfit;
        if has_room {
            queue.add(lost, loss);
        }
        has_room
    }

    /// Returns the next shards to report, at most `limit`. The shards of the report before are repeated, unless
    /// [`confirm`](Self::confirm) confirmed that it arrived.
    pub(crate) fn report(&self, limit: usize) -> Vec<(Lost, Loss)> {
        let mut queue = self.queue();
        for (lost, loss) in std::mem::take(&mut queue.in_report) {
            queue.add(lost, loss);
        }
        queue.in_report = std::iter::from_fn(|| queue.waiting.pop_first()).take(limit).collect();
        queue.in_report.clone()
    }

    /// Confirms that the report has arrived.
    pub(crate) fn confirm(&self) {
        self.queue().in_report.clear();
    }

    /// Does the disk miss shards of which the metadata service does not know yet?
    pub(crate) fn has(&self, disk: DiskId) -> bool {
        let queue = self.queue();
        queue.waiting.keys().chain(queue.in_report.iter().map(|(lost, _)| lost)).any(|lost| lost.disk == disk)
    }

    fn queue(&self) -> LockGuard<'_, Queue> {
        self.0.lock()
    }
}

impl Queue {
    fn add(&mut self, lost: Lost, loss: Loss) {
        let known = self.waiting.entry(lost).or_insert(loss);
        *known = loss.max(*known);
    }
}

#[cfg(test)]
mod tests {
    use proto::StripeIndex;

    use super::*;

    const LOST_MAX: usize = 100;

    fn shard(extent: u128, stripe: u32) -> ShardName {
        ShardName {
            group: GroupId(1),
            extent: ExtentId(extent),
            stripe: StripeIndex(stripe),
            slot: SlotIndex(0),
        }
    }

    /// An extent is kept once, whatever the number of its lost shards, and the queue is bounded.
    #[test]
    fn is_bounded() {
        let queue = LostQueue::new(LOST_MAX);
        let push = |extent, stripe| queue.push(DiskId(1), &shard(extent, stripe), Loss::Absent);
        for extent in 0..LOST_MAX as u128 {
            assert!(push(extent, 0) && push(extent, 1));
        }
        assert!(!push(u128::MAX, 0));
        assert_eq!(queue.report(10).len(), 10);
        queue.confirm();
        assert_eq!(queue.report(usize::MAX).len(), LOST_MAX - 10);
    }

    /// A full queue forgets neither the shards of a failed report nor a misfit.
    #[test]
    fn a_full_queue_forgets_nothing() {
        let queue = LostQueue::new(1);
        assert!(queue.push(DiskId(1), &shard(1, 0), Loss::Damaged));
        assert_eq!(queue.report(9).len(), 1);
        assert!(queue.push(DiskId(1), &shard(2, 0), Loss::Absent));
        assert!(queue.push(DiskId(1), &shard(3, 0), Loss::Misfit));
        assert_eq!(queue.report(9).len(), 3);
    }

    /// A loss counts as unreported until a report of it has arrived. A report that has not arrived is repeated.
    #[test]
    fn is_kept_until_it_is_reported() {
        let queue = LostQueue::new(LOST_MAX);
        queue.push(DiskId(1), &shard(1, 0), Loss::Damaged);
        let found = |queue: &LostQueue| [1, 2].map(|disk| queue.has(DiskId(disk)));
        assert_eq!(found(&queue), [true, false]);
        let report = queue.report(9);
        assert_eq!((report.len(), found(&queue)), (1, [true, false]));
        assert_eq!(queue.report(9), report);
        queue.push(DiskId(2), &shard(1, 0), Loss::Absent);
        queue.confirm();
        assert_eq!(found(&queue), [false, true]);
    }

    /// An extent with a damaged shard counts as damaged, whatever its other losses are, and in whatever order they are found.
    #[test]
    fn damage_weighs_more() {
        use Loss::{Absent, Damaged, Misfit};
        for (losses, expected) in [
            ([Absent, Damaged], Damaged),
            ([Damaged, Absent], Damaged),
            ([Absent, Misfit], Misfit),
            ([Absent, Absent], Absent),
        ] {
            let queue = LostQueue::new(LOST_MAX);
            assert!(losses.into_iter().all(|loss| queue.push(DiskId(1), &shard(1, 0), loss)));
            assert_eq!(queue.report(2).into_iter().map(|(_, loss)| loss).collect::<Vec<_>>(), [expected]);
        }
    }
}
