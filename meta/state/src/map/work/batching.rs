//! Batches of drops during a bulk deletion.
//!
//! The extents of a bucket are spread over all groups. If each drop were offered at once, each would cost the leader a scan of its
//! group, across the tombstones of all earlier drops, and the node a flush. So each group has a window of time in which its
//! drops are offered, and they accumulate between its windows.

use std::time::Duration;

use proto::GroupId;

/// Each group has one window in this time.
const PERIOD_S: u64 = 60;
/// A window lasts for several heartbeats, which tell nodes of their work.
const WINDOW_S: u64 = 4;
/// A disk with this many drops in a group does not wait for the group's window.
const BATCH_DROPS: u64 = 32;

/// Which drops are offered to nodes.
#[derive(Clone, Copy, Debug)]
pub enum Batching {
    /// All drops.
    Off,
    /// Those that are due at this time of a monotonic clock.
    At(Duration),
}

impl Batching {
    /// Whether a disk with this number of drops in the group is offered them.
    pub(crate) fn is_due(self, group: GroupId, drops: u64) -> bool {
        let Self::At(now) = self else { return true };
        drops >= BATCH_DROPS || now.as_secs().wrapping_add(group.0.into()) % PERIOD_S < WINDOW_S
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A single drop is due for one window in each period, and a full batch is always due.
    #[test]
    fn each_group_has_its_window() {
        for group in [1, 59, 14_501, u32::MAX].map(GroupId) {
            let due_seconds = |drops| {
                let times = (1_000..1_000 + PERIOD_S).map(|now| Batching::At(Duration::from_secs(now)));
                times.filter(|time| time.is_due(group, drops)).count() as u64
            };
            assert_eq!([1, BATCH_DROPS - 1, BATCH_DROPS].map(due_seconds), [WINDOW_S, WINDOW_S, PERIOD_S]);
        }
    }
}
