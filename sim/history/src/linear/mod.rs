//! Decides whether the history of one key is that of an atomic register.
//!
//! The register is empty at first. A put or delete takes effect at one instant between its begin and its end, and its
//! condition holds at this instant. For a refused operation, there is an instant between begin and end at which its condition
//! does not hold. A read returns the state at such an instant. An operation with an unknown outcome takes effect at one instant
//! after its begin, however late, or never. (The production code refuses commands that are too old, but the checker does not
//! rely on it.) Each value is put at most once.
//!
//! Versions are part of the model. The versions of successive puts grow, a put has the version of its receipt, and a read
//! returns the version of the put that it sees. For a put without a receipt, the version is known only from reads. The checker
//! does not test whether there are unused numbers between two versions.
//!
//! # Algorithm
//!
//! The algorithm is the search of Wing and Gong (1993) with Lowe's cache of configurations (2017). It tries each operation
//! that may come next, and never visits a configuration twice. A configuration consists of the operations that were taken, and
//! the state of the register. Four rules keep the search small; `search` has the proofs:
//!
//! - An operation that changes nothing is taken as soon as it is possible.
//! - Named versions are taken in ascending order.
//! - A state is kept as long as a remaining operation must read it.
//! - An operation with an unknown outcome is taken only if the next operation needs it. Of equal ones, the oldest is taken.
//!
//! The history is not cut at quiescent points, since the cache has the same effect: there are only a few configurations at such
//! a point, and each is visited once. This also works if operations with an unknown outcome are open.

mod explain;
mod problem;
mod search;
#[cfg(test)]
mod tests;

use std::fmt;

use super::operation::Operation;

pub use explain::Explanation;
use problem::Problem;
use search::{Search, Searched};

/// Limits of the search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The most configurations for one key. Each uses some tens of bytes until the key is decided.
    pub configurations_max: usize,
}

impl Default for Limits {
    /// At worst, some seconds and some tens of MiB.
    fn default() -> Self {
        Self { configurations_max: 500_000 }
    }
}

/// The result for a history.
#[derive(Clone, Debug)]
pub enum Verdict {
    /// The history is possible for an atomic register.
    Linearizable {
        /// Number of visited configurations.
        configurations: usize,
    },
    /// The history is impossible for an atomic register.
    Violation(Box<Explanation>),
    /// Not decided within the limits.
    TooHard {
        /// Number of operations with a known outcome.
        definite: usize,
        /// Number of relevant operations with an unknown outcome.
        unknown: usize,
        /// Number of visited configurations.
        configurations: usize,
    },
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Linearizable { configurations } => write!(f, "linearizable ({configurations} tried)"),
            Self::Violation(explanation) => write!(f, "not linearizable: {explanation}"),
            Self::TooHard { definite, unknown, configurations } => write!(
                f,
                "not decided: {definite} operations, {unknown} of unknown outcome, {configurations} configurations \
                 tried"
            ),
        }
    }
}

/// Checks the history of one key, in the order of the begins.
///
/// # Panics
///
/// When a value is put twice, operations have different keys, or an operation has an outcome but no end. A ledger never
/// produces such a history.
pub fn check(history: &[Operation], limits: Limits) -> Verdict {
    let problem = Problem::of(history);
    match Search::new(&problem, limits).run() {
        Searched::Found { configurations } => Verdict::Linearizable { configurations },
        Searched::Impossible => Verdict::Violation(Box::new(Explanation::of(history, limits))),
        Searched::GaveUp { configurations } => Verdict::TooHard {
            definite: problem.definite.len(),
            unknown: problem.unknown_len(),
            configurations,
        },
    }
}
