//! The guards of moves, repairs and their reports: decision 4.

use crate::{Premise, Rule, Rules, Verdict};

/// The disk to which a slot is about to move.
#[derive(Clone, Copy, Debug)]
pub struct Move {
    /// Whether the disk is known to be lost.
    pub is_target_lost: bool,
    /// Whether the disk has a slot of the group already.
    pub is_target_in_group: bool,
}

/// The report that a slot has the shards of one extent, or of all extents.
#[derive(Clone, Copy, Debug)]
pub struct Report {
    /// Whether the slot is now on the disk that has done the work.
    pub is_on_disk: bool,
    /// The epoch in which the work was taken.
    pub epoch: u64,
    /// The epoch in which the slot came to its present disk.
    pub since_epoch: u64,
    /// The present epoch of the group.
    pub group_epoch: u64,
}

impl Rules {
    /// May a slot move to this disk?
    ///
    /// # Errors
    ///
    /// When the disk cannot take it.
    #[inline]
    pub fn move_slot(self, to: Move) -> Verdict {
        Premise::TargetIsFree.require(!to.is_target_lost && !to.is_target_in_group)
    }

    /// May a node report its repair?
    ///
    /// # Errors
    ///
    /// While its disk lacks a shard of the work that is not recorded as missing.
    #[inline]
    pub fn finish_repair(self, lacks_shards: bool) -> Verdict {
        Premise::RepairIsFinished.require(!lacks_shards)
    }

    /// May this report take effect?
    ///
    /// # Errors
    ///
    /// When the slot has moved since the work was taken, even if it has returned.
    #[inline]
    pub fn report(self, report: Report) -> Verdict {
        let is_unmoved = (report.since_epoch..=report.group_epoch).contains(&report.epoch);
        self.require(Rule::ReportChecksEpoch, report.is_on_disk && is_unmoved)
    }
}
