//! The requests that a daemon has answered, for its metrics.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::{Histogram, Lock};

/// Threads count in this many separate stripes, so that they do not wait for each other.
const STRIPES: usize = 32;

static THREADS: AtomicUsize = AtomicUsize::new(0);
thread_local! {
    static OWN_STRIPE: usize = THREADS.fetch_add(1, Ordering::Relaxed) % STRIPES;
}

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
    answered: [Stripe; STRIPES],
    limited: Lock<BTreeMap<&'static str, u64>>,
}

/// The counts of one thread, in cache lines of their own.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Stripe(Lock<BTreeMap<&'static str, Answered>>);

impl Requests {
    /// Counts a request, with the code of its failure if it has failed.
    pub fn record(&self, kind: &'static str, took: Duration, failure: Option<&'static str>) {
        let mut kinds = self.answered[OWN_STRIPE.with(|stripe| *stripe)].0.lock();
        let answered = kinds.entry(kind).or_default();
        answered.durations.record(took);
        if let Some(code) = failure {
            *answered.failures.entry(code).or_default() += 1;
        }
    }

    /// The counts since the start of the process.
    pub fn answered(&self) -> BTreeMap<&'static str, Answered> {
        let mut all = BTreeMap::<_, Answered>::new();
        for (kind, part) in self.answered.iter().flat_map(|stripe| stripe.0.lock().clone()) {
            let sum = all.entry(kind).or_default();
            sum.durations.merge(&part.durations);
            part.failures
                .into_iter()
                .for_each(|(code, count)| *sum.failures.entry(code).or_default() += count);
        }
        all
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

#[cfg(test)]
mod tests {
    use super::*;

    /// The counts of all threads are added, also when threads share stripes.
    #[test]
    fn threads_count_together() {
        let requests = Requests::default();
        std::thread::scope(|scope| {
            for _ in 0..40 {
                scope.spawn(|| {
                    [None, Some("late")]
                        .map(|failure| requests.record("get", Duration::from_secs(1), failure))
                });
            }
        });
        let Answered { durations, failures } = &requests.answered()["get"];
        assert_eq!((durations.count(), durations.sum().as_secs(), failures["late"]), (80, 80, 40));
    }
}
