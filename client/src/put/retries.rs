//! Decides how a put continues after an extent has failed. This module never waits.
//!
//! Most failures concern one disk or node, and another group works at once. So the first retries have no pause. If they all fail,
//! the cause is probably common to all groups, such as nodes that restart. The put then pauses between its attempts, accepts a
//! group with bad places, and finally gives up.

use std::time::Duration;

use env::{BackOff, Monotonic};

/// Number of consecutive extents without any written stripe, before the put fails.
const EMPTY_EXTENTS_MAX: u32 = 6;
/// After this many consecutive extents without any written stripe, a put stops looking for a better group.
const RESTARTS_MAX: u32 = 3;
/// A put that cannot reach a node tries more extents for this time, within its timeout. The machine of a node that restarts
/// refuses each attempt at once, so the attempts alone would be used up before the node is back.
const NODE_RESTART: Duration = Duration::from_secs(18);
/// The pause between later attempts. A node that has just started opens its disks during this time.
const BACK_OFF: BackOff = BackOff::new(Duration::from_millis(500), Duration::from_secs(2));

/// How an extent treats places that fail or are late.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Strategy {
    /// The extent leaves out the places that are known to be bad. It looks for a better group when shards are overdue, or when a
    /// place fails while all its stripes are still in memory.
    SeekBetterGroup,
    /// The extent tries all places, and stays in its group as long as enough of them work.
    StayInGroup,
}

/// What a put does after a broken extent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Retry {
    AtOnce,
    After(Duration),
    GiveUp,
}

/// The failures of a put since the last extent that has stored a stripe.
#[derive(Debug, Default)]
pub(super) struct Retries {
    /// Number of consecutive extents without any written stripe.
    empty_extents: u32,
    /// The put does not give up before this time, because a node may be restarting.
    node_awaited_until: Option<Monotonic>,
}

impl Retries {
    /// Notes an extent with at least one written stripe. The earlier failures no longer count.
    pub(super) fn note_progress(&mut self) {
        *self = Self::default();
    }

    /// Notes an extent that has ended without any written stripe.
    pub(super) fn note_empty_extent(&mut self) {
        self.empty_extents += 1;
    }

    /// Notes that a node could not be reached. Only the first such failure begins the wait for its restart.
    pub(super) fn note_unreachable_node(&mut self, now: Monotonic, timeout: Duration) {
        if self.node_awaited_until.is_none() {
            self.node_awaited_until = Some(now.after(NODE_RESTART.min(timeout)));
        }
    }

    /// The strategy of the next extent.
    pub(super) fn strategy(&self) -> Strategy {
        if self.empty_extents < RESTARTS_MAX { Strategy::SeekBetterGroup } else { Strategy::StayInGroup }
    }

    /// Decides what follows a broken extent, which must have been noted.
    pub(super) fn after_broken_extent(&self, now: Monotonic) -> Retry {
        let awaits_node = self.node_awaited_until.is_some_and(|until| now < until);
        if self.empty_extents >= EMPTY_EXTENTS_MAX && !awaits_node {
            Retry::GiveUp
        } else if self.empty_extents >= RESTARTS_MAX {
            Retry::After(BACK_OFF.pause(self.empty_extents - RESTARTS_MAX))
        } else {
            Retry::AtOnce
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Monotonic = Monotonic::new(Duration::from_secs(1));

    fn after_empty_extents(count: u32) -> Retries {
        let mut retries = Retries::default();
        for _ in 0..count {
            retries.note_empty_extent();
        }
        retries
    }

    /// A put first tries other groups at once, then pauses and stays in its group, and then gives up. A written stripe resets that.
    #[test]
    fn retries_slow_down_and_end() {
        let early = after_empty_extents(2);
        assert_eq!(early.strategy(), Strategy::SeekBetterGroup);
        assert_eq!(early.after_broken_extent(NOW), Retry::AtOnce);

        let later = after_empty_extents(3);
        assert_eq!(later.strategy(), Strategy::StayInGroup);
        assert_eq!(later.after_broken_extent(NOW), Retry::After(Duration::from_millis(500)));

        let mut last = after_empty_extents(6);
        assert_eq!(last.after_broken_extent(NOW), Retry::GiveUp);
        last.note_progress();
        assert_eq!(last.after_broken_extent(NOW), Retry::AtOnce);
    }

    /// An unreachable node delays the end, but further refusals do not prolong the wait.
    #[test]
    fn a_restarting_node_is_awaited_once() {
        let timeout = Duration::from_secs(30);
        let mut retries = after_empty_extents(6);
        retries.note_unreachable_node(NOW, timeout);
        assert_eq!(retries.after_broken_extent(NOW), Retry::After(Duration::from_secs(2)));

        let end = NOW.after(NODE_RESTART);
        retries.note_unreachable_node(end, timeout);
        assert_eq!(retries.after_broken_extent(end), Retry::GiveUp);
    }
}
