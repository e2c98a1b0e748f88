//! The guards of swaps and releases: decision 41.

use crate::{Premise, Row, Rule, Rules, Slots, Verdict};

/// An old extent and one of its new extents, when their signed swap is applied.
#[derive(Clone, Copy, Debug)]
pub struct Swap {
    /// The row of the old extent.
    pub old_row: Row,
    /// Whether another swap has forwarded the old extent.
    pub is_old_forwarded: bool,
    /// Whether the old group is in another epoch than the signed one.
    pub has_old_group_moved: bool,
    /// The row of the new extent.
    pub new_row: Row,
    /// Whether the new group is in another epoch than the signed one.
    pub has_new_group_moved: bool,
    /// Whether cluster time has passed the end of the new extent's lease.
    pub is_lease_over: bool,
}

/// An old extent at its release, with one of the extents that have its bytes now.
#[derive(Clone, Copy, Debug)]
pub struct Release {
    /// Whether a kept backup is older than the swap.
    pub is_needed_by_backup: bool,
    /// The slots that the successor misses, or that are rebuilding.
    pub incomplete: Slots,
    /// The slots of the successor whose disks do not serve.
    pub unavailable: Slots,
}

impl Rules {
    /// May honest nodes sign a new extent, of which only the slots `written` have all shards?
    ///
    /// # Errors
    ///
    /// When a slot lacks a shard.
    #[inline]
    pub fn sign(self, all: Slots, written: Slots) -> Verdict {
        Premise::SuccessorIsWritten.require((all - written).is_empty())
    }

    /// Is a statement valid that this many different nodes have signed?
    ///
    /// # Errors
    ///
    /// When one lying node could have made it.
    #[inline]
    pub fn count_signers(self, nodes: usize) -> Verdict {
        self.require(Rule::SwapNeedsTwoNodes, nodes >= 2)
    }

    /// May this swap take effect?
    ///
    /// # Errors
    ///
    /// When anything that the nodes have relied on has changed.
    #[inline]
    pub fn swap(self, swap: Swap) -> Verdict {
        Premise::SuccessorIsNew.require(swap.new_row == Row::Absent)?;
        self.require(Rule::SwapNeedsOldExtent, swap.old_row == Row::Stored && !swap.is_old_forwarded)?;
        self.require(Rule::SwapNeedsLease, !swap.is_lease_over)?;
        self.require(Rule::SwapChecksOldEpoch, !swap.has_old_group_moved)?;
        self.require(Rule::SwapChecksNewEpoch, !swap.has_new_group_moved)
    }

    /// May the old extent become garbage?
    ///
    /// # Errors
    ///
    /// While a backup names it, or its successor lacks redundancy.
    #[inline]
    pub fn release(self, release: Release) -> Verdict {
        self.require(Rule::ReleaseWaitsForBackup, !release.is_needed_by_backup)?;
        let is_whole = release.incomplete.is_empty() && release.unavailable.is_empty();
        self.require(Rule::ReleaseWaitsForRepair, is_whole)
    }
}
