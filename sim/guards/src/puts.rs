//! The guards of writes and commits: decisions 1, 4 and 16.

use crate::{Premise, Rule, Rules, Slots, Verdict};

/// An extent of a put at its commit.
#[derive(Clone, Copy, Debug)]
pub struct Commit {
    /// Whether cluster time has passed the end of the extent's lease.
    pub is_lease_over: bool,
    /// The epoch under which the client has written.
    pub epoch: u64,
    /// The present epoch of the group.
    pub group_epoch: u64,
    /// The slots that have moved since `epoch`.
    pub moved: Slots,
    /// The slots of which nodes have acknowledged all shards.
    pub written: Slots,
    /// The slots that the commit does not name as missing.
    pub claimed: Slots,
    /// The slots that the profile needs for a commit.
    pub min_durable: usize,
}

impl Rules {
    /// May a disk store a shard?
    ///
    /// # Errors
    ///
    /// While the disk vacates the shard's slot.
    #[inline]
    pub fn write(self, is_vacating_slot: bool) -> Verdict {
        self.require(Rule::VacatingRefusesWrites, !is_vacating_slot)
    }

    /// May this commit be applied?
    ///
    /// # Errors
    ///
    /// When it is too late, or counts shards that no reader would find.
    #[inline]
    pub fn commit(self, commit: Commit) -> Verdict {
        let durable = commit.claimed & commit.written;
        Premise::EpochExists.require(commit.epoch <= commit.group_epoch)?;
        self.require(Rule::CommitNeedsLease, !commit.is_lease_over)?;
        self.require(Rule::CommitNamesMissing, durable == commit.claimed)?;
        self.require(Rule::CommitNeedsMinDurable, durable.count() >= commit.min_durable)?;
        self.require(Rule::CommitChecksEpoch, (durable & commit.moved).is_empty())
    }
}
