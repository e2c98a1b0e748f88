//! The levels down to which disks give and up to which disks take.
//!
//! ```text
//!        ─┬─ slack above the mean      bytes above `give` leave the disk
//!  give ──┼───────────────
//!  mean ──┼───────────────             as many bytes are above `give` as are missing below `take`
//!  take ──┼───────────────
//!        ─┴─ slack below the mean      bytes that are missing below `take` arrive
//! ```
//!
//! To bring all disks within the slack, at least the larger of two amounts must move: the bytes above the slack, and the bytes
//! that are missing below it. Exactly this amount moves. The side with the smaller amount moves its level further toward the mean
//! until the amounts are equal, but never past the mean. A move that is under way changes neither level, so a new plan continues
//! the old one.

use crate::fill::Fill;

use super::disks::DiskTable;

/// The two levels and the mean; see the module.
#[derive(Clone, Copy, Debug)]
pub(super) struct Levels {
    pub(super) mean: Fill,
    pub(super) give: Fill,
    pub(super) take: Fill,
}

impl Levels {
    /// `None` when every disk that can give or take is within `slack` of the mean, or no disk can give or take.
    pub(super) fn find(disks: &DiskTable, slack: Fill) -> Option<Self> {
        let mean = disks.mean();
        // The bytes above a level, and the bytes that are missing below it on disks that take slots.
        let above = |level| disks.usable().map(|(_, loaded)| u128::from(loaded.above(level))).sum::<u128>();
        let targets = || disks.usable().filter(|(_, loaded)| loaded.disk.takes);
        let below = |level| targets().map(|(_, loaded)| u128::from(loaded.below(level))).sum::<u128>();

        let asked = above(mean.plus(slack)).max(below(mean.minus(slack)));
        let goes = asked.min(above(mean)).min(below(mean));
        if goes == 0 {
            return None;
        }
        let give = search(mean, Fill::MAX, |level| above(level) >= goes);
        let take = search(Fill::default(), mean, |level| below(level) < goes);
        Some(Self { mean, give, take })
    }
}

/// The highest level for which `holds` is true. `holds` must be true for `low`, and false above some level.
fn search(mut low: Fill, mut high: Fill, holds: impl Fn(Fill) -> bool) -> Fill {
    while let Some(middle) = Fill::between(low, high) {
        if holds(middle) {
            low = middle;
        } else {
            high = middle;
        }
    }
    low
}
