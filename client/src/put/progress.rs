//! The record of which slots have which stripes of an extent. This module never waits.
//!
//! The commit must name every slot that misses a shard of the extent, or the cluster would never repair that shard.
//!
//! A slot that fails at stripe `s` misses `s`, and receives no later stripe. The slot has all stripes before
//! `s`, so it is not missing from an extent that ends before `s`.

use std::collections::VecDeque;
use std::time::Duration;

use codec::SlotMask;
use env::Monotonic;
use proto::limits::SLOTS_MAX;
use proto::{SlotIndex, StripeIndex};

/// The value of a slot in [`Progress::failed_at`] that has not failed.
const NEVER: u32 = u32::MAX;

/// The progress of the stripes of one extent.
#[derive(Debug)]
pub(super) struct Progress {
    slots: usize,
    /// Number of shards that suffice to reconstruct a stripe.
    needed: usize,
    /// The first stripe that each slot misses.
    failed_at: [u32; SLOTS_MAX],
    /// Stripes that have left memory. Every slot has them, except for the slots that are recorded as missing
    /// them.
    done: u32,
    /// The stripes from `done` on.
    window: VecDeque<Pending>,
}

/// A stripe that is on its way.
#[derive(Debug, Default)]
struct Pending {
    sent_at: Monotonic,
    acknowledged: SlotMask,
    /// The time at which enough slots had the stripe.
    enough_at: Option<Monotonic>,
}

/// The shards that keep the oldest stripe in memory.
#[derive(Clone, Copy, Debug)]
pub(super) struct Awaited {
    pub(super) slots: SlotMask,
    pub(super) sent_at: Monotonic,
    /// The time in which enough other slots have stored the stripe, if they have.
    pub(super) usual: Option<Duration>,
    /// The stripe is the first of its extent.
    pub(super) is_first_stripe: bool,
}

impl Progress {
    /// Creates a record without stripes. The slots in `missing` receive no shards.
    pub(super) fn new(needed: usize, slots: usize, missing: SlotMask) -> Self {
        let mut failed_at = [NEVER; SLOTS_MAX];
        for slot in missing.iter() {
            failed_at[usize::from(slot.0)] = 0;
        }
        Self { slots, needed, failed_at, done: 0, window: VecDeque::new() }
    }

    /// Adds a stripe. Returns its index, and the slots that receive its shards.
    pub(super) fn begin(&mut self, now: Monotonic) -> (StripeIndex, SlotMask) {
        let stripe = self.begun();
        self.window.push_back(Pending { sent_at: now, ..Pending::default() });
        (StripeIndex(stripe), self.complete(stripe + 1))
    }

    /// The slot has the stripe.
    pub(super) fn acknowledged(&mut self, stripe: StripeIndex, slot: SlotIndex, now: Monotonic) {
        let needed = self.needed;
        if let Some(pending) = self.pending(stripe) {
            pending.acknowledged.insert(slot);
            if pending.acknowledged.len() >= needed {
                pending.enough_at.get_or_insert(now);
            }
        }
    }

    /// The slot misses the stripe. Returns false when the slot was already known to miss this stripe or an
    /// earlier one.
    pub(super) fn failed(&mut self, stripe: StripeIndex, slot: SlotIndex) -> bool {
        let at = &mut self.failed_at[usize::from(slot.0)];
        let is_news = stripe.0 < *at;
        *at = stripe.0.min(*at);
        is_news
    }

    /// Returns true unless the slot has been given up at this stripe or an earlier one.
    pub(super) fn awaits(&self, stripe: StripeIndex, slot: SlotIndex) -> bool {
        stripe.0 < self.failed_at[usize::from(slot.0)]
    }

    /// Removes the front stripe when all slots that have not been given up have it. Returns whether it was removed.
    pub(super) fn pop(&mut self) -> bool {
        let Some(front) = self.window.front() else { return false };
        if !self.laggards_of(self.done, front).is_empty() {
            return false;
        }
        self.window.pop_front();
        self.done += 1;
        true
    }

    /// The shards that keep the oldest stripe in memory; `None` if no stripe is on its way.
    pub(super) fn awaited(&self) -> Option<Awaited> {
        self.window.front().map(|front| Awaited {
            slots: self.laggards_of(self.done, front),
            sent_at: front.sent_at,
            usual: front.enough_at.map(|at| at.since(front.sent_at)),
            is_first_stripe: self.done == 0,
        })
    }

    /// The time at which the next laggards are to be given up. Each slot has the time `timeout` after enough
    /// other slots have the stripe.
    pub(super) fn laggards_due(&self, timeout: Duration) -> Option<Monotonic> {
        let earliest = (self.done..)
            .zip(&self.window)
            .filter(|(stripe, pending)| !self.laggards_of(*stripe, pending).is_empty())
            .filter_map(|(_, pending)| pending.enough_at)
            .min()?;
        Some(earliest.after(timeout))
    }

    /// The slots to be given up at `now`, each with the first stripe that it misses.
    pub(super) fn laggards(&self, timeout: Duration, now: Monotonic) -> Vec<(StripeIndex, SlotIndex)> {
        let mut late = Vec::new();
        for (stripe, pending) in (self.done..).zip(&self.window) {
            if pending.enough_at.is_some_and(|at| at.after(timeout) <= now) {
                late.extend(self.laggards_of(stripe, pending).iter().map(|slot| (StripeIndex(stripe), slot)));
            }
        }
        late
    }

    /// Number of stripes that have left memory.
    pub(super) fn done(&self) -> u32 {
        self.done
    }

    /// Number of stripes that have been added.
    pub(super) fn begun(&self) -> u32 {
        // The window is short.
        self.done + u32::try_from(self.window.len()).unwrap_or(u32::MAX)
    }

    /// Slots that miss any of the first `stripes` stripes.
    pub(super) fn missing(&self, stripes: u32) -> SlotMask {
        SlotMask::first(self.slots).difference(self.complete(stripes))
    }

    /// Number of slots that have missed no stripe until now.
    pub(super) fn durable(&self) -> usize {
        self.complete(NEVER).len()
    }

    /// Slots that miss none of the first `stripes` stripes, as far as is known.
    fn complete(&self, stripes: u32) -> SlotMask {
        let slots = SlotMask::first(self.slots).iter();
        slots.filter(|slot| self.failed_at[usize::from(slot.0)] >= stripes).collect()
    }

    /// Slots that have neither stored the stripe nor been given up.
    fn laggards_of(&self, stripe: u32, pending: &Pending) -> SlotMask {
        self.complete(stripe + 1).difference(pending.acknowledged)
    }

    /// The stripe, if it is in the window.
    fn pending(&mut self, stripe: StripeIndex) -> Option<&mut Pending> {
        let at = stripe.0.checked_sub(self.done)?;
        self.window.get_mut(usize::try_from(at).ok()?)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const NOW: Monotonic = Monotonic::new(Duration::from_secs(1));

    fn mask(slots: &[u8]) -> SlotMask {
        slots.iter().map(|slot| SlotIndex(*slot)).collect()
    }

    /// A slot that fails late is missing from the whole extent, but not from an extent that ends before the
    /// failure.
    #[test]
    fn a_cut_before_the_failure_misses_nothing() {
        let mut progress = Progress::new(4, 6, SlotMask::EMPTY);
        for stripe in 0..2 {
            assert_eq!(progress.begin(NOW), (StripeIndex(stripe), SlotMask::first(6)));
        }
        for slot in 0..6 {
            progress.acknowledged(StripeIndex(0), SlotIndex(slot), NOW);
        }
        assert!(progress.failed(StripeIndex(1), SlotIndex(2)));
        assert!(!progress.failed(StripeIndex(1), SlotIndex(2)));
        assert!(progress.pop() && !progress.pop());
        assert_eq!((progress.missing(1), progress.missing(2)), (SlotMask::EMPTY, mask(&[2])));
        assert_eq!(progress.durable(), 5);
        assert_eq!(progress.begin(NOW), (StripeIndex(2), mask(&[0, 1, 3, 4, 5])));
    }

    /// A slot that moved also misses the stripes that it had stored before.
    #[test]
    fn a_moved_slot_misses_all() {
        let mut progress = Progress::new(1, 3, mask(&[1]));
        assert_eq!(progress.begin(NOW).1, mask(&[0, 2]));
        progress.acknowledged(StripeIndex(0), SlotIndex(0), NOW);
        progress.acknowledged(StripeIndex(0), SlotIndex(2), NOW);
        assert!(progress.pop());
        progress.failed(StripeIndex(0), SlotIndex(2));
        assert_eq!(progress.missing(1), mask(&[1, 2]));
    }

    /// A laggard is given up when its time is over, and not before. This time begins when `k` other slots have
    /// the stripe.
    #[test]
    fn laggards_have_their_time() {
        let mut progress = Progress::new(2, 4, SlotMask::EMPTY);
        let timeout = Duration::from_secs(4);
        progress.begin(NOW);
        progress.acknowledged(StripeIndex(0), SlotIndex(0), NOW);
        assert_eq!(progress.laggards_due(timeout), None);
        progress.acknowledged(StripeIndex(0), SlotIndex(3), NOW);
        progress.acknowledged(StripeIndex(0), SlotIndex(2), NOW.after(timeout));
        let due = progress.laggards_due(timeout).expect("two of four are done");
        assert_eq!(due, NOW.after(timeout));
        assert!(progress.laggards(timeout, NOW).is_empty());
        assert_eq!(progress.laggards(timeout, due), [(StripeIndex(0), SlotIndex(1))]);
        progress.failed(StripeIndex(0), SlotIndex(1));
        assert_eq!(progress.laggards_due(timeout), None, "nobody is waited for any more");
    }

    proptest! {
        /// A stripe leaves memory only when every slot has it, except for the slots that count as missing it.
        /// The test compares the record with a table of the shards of each slot.
        #[test]
        fn nothing_is_forgotten(
            events in prop::collection::vec((0..4_u8, 0..8_u32, 0..5_u8), 0..120),
        ) {
            let mut progress = Progress::new(3, 5, SlotMask::EMPTY);
            let mut has = std::collections::BTreeSet::new();
            for (event, stripe, slot) in events {
                let begun = progress.begun();
                match event {
                    0 if begun < 8 => drop(progress.begin(NOW)),
                    1 if stripe < begun && progress.awaits(StripeIndex(stripe), SlotIndex(slot)) => {
                        progress.acknowledged(StripeIndex(stripe), SlotIndex(slot), NOW);
                        has.insert((stripe, slot));
                    }
                    2 if stripe < begun && !has.contains(&(stripe, slot)) => {
                        progress.failed(StripeIndex(stripe), SlotIndex(slot));
                    }
                    _ => drop(progress.pop()),
                }
                let done = progress.done();
                let missing = progress.missing(done);
                for stripe in 0..done {
                    for slot in (0..5).filter(|slot| !missing.contains(SlotIndex(*slot))) {
                        prop_assert!(has.contains(&(stripe, slot)), "stripe {} slot {}", stripe, slot);
                    }
                }
            }
        }
    }
}
