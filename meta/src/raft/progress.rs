//! Tells whether this server is *stalled*: alive, but waiting for a step of work that does not end.
//!
//! No task watches the steps, since a hung disk may block the thread of any task. Instead, the code that sends a heartbeat or asks
//! for a vote looks here first. So a stalled server sends neither, however many of its threads still run.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use env::{Lock, Monotonic};
use tracing::{error, info};

/// A step that takes this long is a stall. The election and the clients' search for the new leader fit into as much time again.
pub(crate) const STALL_AFTER: Duration = Duration::from_secs(5);
/// For this time after a long step on the state, such steps may take twice as long. Otherwise a command that is slow on every
/// server would depose one leader after another, and never be committed.
const TOLERANT_FOR: Duration = Duration::from_secs(60);

/// The steps of work that are under way. Clones share one set.
#[derive(Clone)]
pub(crate) struct Progress {
    now: Arc<dyn Fn() -> Monotonic + Send + Sync>,
    steps: Arc<Lock<Steps>>,
}

/// The store on which a step works.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Store {
    Log,
    State,
}

/// A step that is overdue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it has waited {} s for its {}", lasted.as_secs(), if *store == Store::Log { "log" } else { "state" })]
pub(crate) struct Stall {
    store: Store,
    pub(crate) lasted: Duration,
}

/// A step that is under way until this value is dropped.
#[must_use]
pub(crate) struct Busy {
    progress: Progress,
    number: u64,
}

impl Progress {
    /// Times steps by this clock.
    pub(crate) fn new(now: impl Fn() -> Monotonic + Send + Sync + 'static) -> Self {
        Self { now: Arc::new(now), steps: Arc::default() }
    }

    pub(crate) fn now(&self) -> Monotonic {
        (self.now)()
    }

    /// Begins a step on the state. A step is a bounded piece of work, and never waits for another server.
    pub(crate) fn begin(&self) -> Busy {
        self.begin_on(Store::State)
    }

    /// Begins a step on either store.
    pub(crate) fn begin_on(&self, store: Store) -> Busy {
        let now = self.now();
        Busy { progress: self.clone(), number: self.steps.lock().begin(store, now) }
    }

    /// The age of the oldest step on this store; zero when none runs.
    pub(crate) fn running_for(&self, store: Store) -> Duration {
        let now = self.now();
        let steps = self.steps.lock();
        steps
            .running
            .values()
            .find(|step| step.store == store)
            .map_or(Duration::ZERO, |step| now.since(step.began))
    }

    /// The oldest overdue step. The first caller that sees the begin or the end of a stall logs it.
    pub(crate) fn stall(&self) -> Option<Stall> {
        let now = self.now();
        let mut steps = self.steps.lock();
        let stall = steps.stall(now);
        let was_stalled = std::mem::replace(&mut steps.was_stalled, stall.is_some());
        drop(steps);
        match stall {
            Some(stall) if !was_stalled => {
                error!(%stall, "this metadata server is stalled: look at its disk")
            }
            None if was_stalled => info!("this metadata server is no longer stalled"),
            _ => {}
        }
        stall
    }
}

impl fmt::Debug for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Progress").finish_non_exhaustive()
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        let now = self.progress.now();
        self.progress.steps.lock().end(self.number, now);
    }
}

#[derive(Default)]
struct Steps {
    /// By number, and so the oldest first.
    running: BTreeMap<u64, Step>,
    begun: u64,
    /// The end and the duration of the last long step on the state.
    last_long: Option<(Monotonic, Duration)>,
    was_stalled: bool,
}

struct Step {
    store: Store,
    began: Monotonic,
    limit: Duration,
}

impl Steps {
    fn begin(&mut self, store: Store, now: Monotonic) -> u64 {
        let limit = match self.last_long {
            Some((ended, took)) if store == Store::State && now.since(ended) < TOLERANT_FOR => took * 2,
            _ => STALL_AFTER,
        };
        self.begun += 1;
        self.running.insert(self.begun, Step { store, began: now, limit });
        self.begun
    }

    fn end(&mut self, number: u64, now: Monotonic) {
        if let Some(Step { store: Store::State, began, .. }) = self.running.remove(&number)
            && now.since(began) >= STALL_AFTER
        {
            self.last_long = Some((now, now.since(began)));
        }
    }

    fn stall(&self, now: Monotonic) -> Option<Stall> {
        let step = self.running.values().find(|step| now.since(step.began) >= step.limit)?;
        Some(Stall { store: step.store, lasted: now.since(step.began) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Monotonic {
        Monotonic::new(Duration::from_secs(seconds))
    }

    #[test]
    fn quick_steps_neither_cause_nor_hide_a_stall() {
        let mut steps = Steps::default();
        let hung = steps.begin(Store::State, at(0));
        for second in 0..20 {
            let quick = steps.begin(Store::State, at(second));
            if second == 10 {
                steps.end(hung, at(second));
            }
            assert_eq!(steps.stall(at(second)).is_some(), (5..10).contains(&second), "at {second} s");
            steps.end(quick, at(second + 1));
        }
    }

    /// A slow command stalls a server once. The tolerance ends after a minute, and never covers the log.
    #[test]
    fn a_repeated_slow_step_is_no_stall() {
        let mut steps = Steps::default();
        for (store, began, ended, is_stall) in [
            (Store::State, 0, 8, true),
            (Store::State, 20, 30, false),
            (Store::Log, 30, 36, true),
            (Store::State, 80, 90, false),
            (Store::State, 90, 110, true),
            (Store::State, 170, 175, true),
        ] {
            let step = steps.begin(store, at(began));
            assert_eq!(steps.stall(at(ended)).is_some(), is_stall, "from {began} s");
            steps.end(step, at(ended));
        }
    }
}
