//! The requests that a daemon has answered, for its metrics.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::{Histogram, Lock};

/// The answered requests of one kind.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answered {
    /// The times from the request to its answer, failures included.
    pub durations: Histogram,
    /// The number of failures, by their code.
    pub failures: BTreeMap<&'static str, u64>,
}

/// Counts requests by their kind. Kinds and codes are constants of the program, so the memory is bounded.
#[derive(Debug, Default)]
pub struct Requests {
    answered: Lock<BTreeMap<&'static str, Answered>>,
    limited: Lock<BTreeMap<&'static str, u64>>,
}

impl Requests {
    /// Counts a request, with the code of its failure if it has failed.
    pub fn record(&self, kind: &'static str, took: Duration, failure: Option<&'static str>) {
        let mut kinds = self.answered.lock();
        let answered = kinds.entry(kind).or_default();
        answered.durations.record(took);
        if let Some(code) = failure {
            *answered.failures.entry(code).or_default() += 1;
        }
    }

    /// The counts since the start of the process.
    pub fn answered(&self) -> BTreeMap<&'static str, Answered> {
        self.answered.lock().clone()
    }

    /// Counts a request or a connection that was refused or ended because of this limit.
    pub fn record_limit(&self, limit: &'static str) {
        *self.limited.lock().entry(limit).or_default() += 1;
    }

    /// How often each limit was enforced since the start of the process.
    pub fn limited(&self) -> BTreeMap<&'static str, u64> {
        self.limited.lock().clone()
    }
}
