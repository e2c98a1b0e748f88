//! The guards of the two ways in which a node drops shards: a whole extent on the word of the voters, and a slot that has moved away.
//! These are decisions 1, 16 and 41.

use crate::{Premise, Refusal, Rule, Rules, Verdict};

/// The table of the metadata that has an extent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Row {
    /// The extent was never committed, or is forgotten.
    Absent,
    /// A version or a forwarding row owns the extent.
    Stored,
    /// The extent has lost its owner.
    Garbage,
}

/// An extent in one state of the metadata. An `S` names the successors of an extent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExtentView<S> {
    /// Its row.
    pub row: Row,
    /// Whether a recoding has written it.
    pub is_successor: bool,
    /// Whether its lease has ended, and no restore spares it.
    pub is_lease_over: bool,
    /// Its successors, if it is released.
    pub released_for: Option<S>,
}

/// An answer of a voter that may lead to the drop of an extent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer<S> {
    /// No version needs the extent. A majority has to say so.
    Unneeded,
    /// The voter has no use for this new extent of a recoding. All voters have to say so.
    NoSwap,
    /// The extent is released, and these successors have its bytes. All voters have to say so.
    Released(S),
}

/// The support for one answer.
#[derive(Clone, Copy, Debug)]
pub struct Votes {
    /// The voters that have given the answer.
    pub given: usize,
    /// The number of all voters.
    pub voters: usize,
}

/// A shard on a disk that vacates its slot.
#[derive(Clone, Copy, Debug)]
pub struct LeftShard {
    /// Whether the disk that the leader names for the slot has listed the shard.
    pub is_listed: bool,
    /// Whether the voters have confirmed the drop of its extent.
    pub is_confirmed: bool,
}

impl<S> Answer<S> {
    /// The rule that says how many voters have to give this answer.
    pub fn quorum_rule(&self) -> Rule {
        match self {
            Self::Unneeded => Rule::DropNeedsMajority,
            Self::NoSwap => Rule::OrphanedSuccessorNeedsAllVoters,
            Self::Released(_) => Rule::ReleasedNeedsAllVoters,
        }
    }
}

impl Rules {
    /// The answer of an honest voter in this state.
    ///
    /// # Errors
    ///
    /// The reason why the shards have to stay.
    #[inline]
    pub fn answer<S>(self, extent: ExtentView<S>) -> Verdict<Answer<S>> {
        self.require(Rule::SuccessorStaysInLease, !extent.is_successor || extent.is_lease_over)?;
        if let Some(successors) = extent.released_for {
            let needs_all = self.has(Rule::ReleasedNeedsAllVoters);
            return Ok(if needs_all { Answer::Released(successors) } else { Answer::Unneeded });
        }
        let all_voters_by = match extent.row {
            Row::Stored => return Err(Refusal::Premise(Premise::StoredExtentStays)),
            Row::Absent => {
                self.require(Rule::OrphanWaitsForLease, extent.is_lease_over)?;
                Rule::OrphanedSuccessorNeedsAllVoters
            }
            Row::Garbage => Rule::GarbageSuccessorNeedsAllVoters,
        };
        Ok(if extent.is_successor && self.has(all_voters_by) { Answer::NoSwap } else { Answer::Unneeded })
    }

    /// May a node drop an extent on these votes?
    ///
    /// # Errors
    ///
    /// When too few voters have given the answer.
    #[inline]
    pub fn confirm<S>(self, answer: &Answer<S>, votes: Votes) -> Verdict {
        let is_enough = match answer {
            Answer::Unneeded => votes.given > votes.voters / 2,
            Answer::NoSwap | Answer::Released(_) => votes.given == votes.voters,
        };
        // A voter gives the other answers only under a rule that asks for all voters.
        let is_waived = matches!(answer, Answer::Unneeded) && !self.has(Rule::DropNeedsMajority);
        if is_enough || is_waived { Ok(()) } else { Err(Refusal::Rule(answer.quorum_rule())) }
    }

    /// May a disk list its shards of a group for another node?
    ///
    /// # Errors
    ///
    /// While the disk vacates a slot of that group.
    #[inline]
    pub fn list(self, is_vacating_group: bool) -> Verdict {
        self.require(Rule::VacatingListsNothing, !is_vacating_group)
    }

    /// May a disk that vacates a slot drop this shard?
    ///
    /// # Errors
    ///
    /// When it may be the last copy of a needed shard.
    #[inline]
    pub fn vacate(self, shard: LeftShard) -> Verdict {
        self.require(Rule::VacateNeedsListing, shard.is_listed || shard.is_confirmed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The model has three voters, and runs have from one to six.
    #[test]
    fn quorums_follow_the_number_of_voters() {
        let rules = Rules::of_product();
        let fewest = |answer: Answer<()>, voters| {
            (0..=voters).find(|given| rules.confirm(&answer, Votes { given: *given, voters }).is_ok())
        };
        for (voters, majority) in [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3), (6, 4)] {
            assert_eq!(fewest(Answer::Unneeded, voters), Some(majority), "{voters} voters");
            assert_eq!(fewest(Answer::NoSwap, voters), Some(voters), "{voters} voters");
            assert_eq!(fewest(Answer::Released(()), voters), Some(voters), "{voters} voters");
        }
    }
}
