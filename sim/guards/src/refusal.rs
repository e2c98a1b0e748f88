//! The reasons for which a guard refuses a step.

use std::fmt;

use crate::Rule;

/// The decision of a guard.
pub type Verdict<T = ()> = Result<T, Refusal>;

/// Why a step may not happen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// This rule forbids the step.
    Rule(Rule),
    /// The model has no such step, whichever rules are left out.
    Premise(Premise),
}

/// A condition that is part of the meaning of a step. Unlike a [`Rule`], it cannot be left out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Premise {
    /// A commit names an epoch that its group has reached.
    EpochExists,
    /// A slot moves to a disk that is not lost, and has no slot of the group.
    TargetIsFree,
    /// A node reports a repair only when its disk has all the shards.
    RepairIsFinished,
    /// Nodes sign a swap only when each slot has the new shards.
    SuccessorIsWritten,
    /// The new extent of a swap has no row yet.
    SuccessorIsNew,
    /// No voter frees an extent that has a row among the stored ones.
    StoredExtentStays,
}

impl Premise {
    #[inline]
    pub(crate) fn require(self, holds: bool) -> Verdict {
        if holds { Ok(()) } else { Err(Refusal::Premise(self)) }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let premise = match self {
            Self::Rule(rule) => return write!(f, "the rule {} ({})", rule.name(), rule.statement()),
            Self::Premise(Premise::EpochExists) => "a commit names an epoch that its group has reached",
            Self::Premise(Premise::TargetIsFree) => "a slot moves to a working disk outside its group",
            Self::Premise(Premise::RepairIsFinished) => "a reported repair has left no shard out",
            Self::Premise(Premise::SuccessorIsWritten) => "each slot has the new shards of a swap",
            Self::Premise(Premise::SuccessorIsNew) => "the new extent of a swap has no row yet",
            Self::Premise(Premise::StoredExtentStays) => "the shards of a stored extent are needed",
        };
        write!(f, "the premise that {premise}")
    }
}
