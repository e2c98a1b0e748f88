//! Tasks that wait for events of the network, with one timer each.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Waker};
use std::time::Duration;

use crate::world::{Sleep, World};

/// The arrival time of data that a cut link holds up.
pub(super) const STALLED: Duration = Duration::MAX;

/// Wakers to call after all locks are released.
#[derive(Default)]
#[must_use]
pub(super) struct Wakes {
    due: Vec<Waker>,
    spare: Option<Waiter>,
}

impl Wakes {
    pub(super) fn new() -> Self {
        Self::default()
    }

    pub(super) fn add(&mut self, waiter: Option<Waiter>) {
        self.due.extend(waiter.map(|waiter| waiter.waker));
    }

    pub(super) fn add_all(&mut self, waiters: &mut Vec<Waiter>) {
        self.due.extend(waiters.drain(..).map(|waiter| waiter.waker));
    }

    /// Drops a waiter that need not be woken, after all locks are released.
    pub(super) fn spare(&mut self, waiter: Option<Waiter>) {
        if waiter.is_some() {
            self.spare = waiter;
        }
    }

    /// Calls all wakers. The caller must not hold any lock.
    pub(super) fn wake(self) {
        self.due.into_iter().for_each(Waker::wake);
    }
}

/// A waiting future, with a timer for the next arrival.
pub(super) struct Waiter {
    waker: Waker,
    timer: Option<(Duration, Sleep)>,
}

impl Waiter {
    fn new(waker: &Waker) -> Self {
        Self { waker: waker.clone(), timer: None }
    }

    /// Waits after a poll, and is woken at `at`, not earlier.
    fn wait(&mut self, world: &World, at: Duration) {
        if self.timer.as_ref().is_none_or(|(armed, _)| *armed != at) {
            self.timer = None;
            self.arm(world, at);
        }
    }

    /// Something arrives at `at`, so the future is woken then at the latest.
    fn arm(&mut self, world: &World, at: Duration) {
        if at == STALLED || self.timer.as_ref().is_some_and(|(armed, _)| *armed <= at) {
            return;
        }
        let mut sleep = world.sleep_until(at);
        // This only registers the waker. The arrival time is always in the future.
        let _ = Pin::new(&mut sleep).poll(&mut Context::from_waker(&self.waker));
        self.timer = Some((at, sleep));
    }
}

/// The future that waits for an event, if there is one. At most one can wait.
#[derive(Default)]
pub(super) struct Slot(Option<Waiter>);

impl Slot {
    /// Lets the future of `context` wait, until `at` at the latest.
    pub(super) fn wait(&mut self, context: &Context<'_>, world: &World, at: Duration) {
        let waiter = match &mut self.0 {
            Some(waiter) if waiter.waker.will_wake(context.waker()) => waiter,
            slot => slot.insert(Waiter::new(context.waker())),
        };
        waiter.wait(world, at);
    }

    /// Wakes the waiting tasks at `at`, when something arrives.
    pub(super) fn arm(&mut self, world: &World, at: Duration) {
        if let Some(waiter) = &mut self.0 {
            waiter.arm(world, at);
        }
    }

    /// Removes all waiting tasks.
    pub(super) fn take(&mut self) -> Option<Waiter> {
        self.0.take()
    }
}

/// The futures that wait for an event. Several tasks can accept or open streams at the same time.
#[derive(Default)]
pub(super) struct Waiters(pub(super) Vec<Waiter>);

impl Waiters {
    /// Lets the future of `context` wait as well, until `at` at the latest.
    pub(super) fn wait(&mut self, context: &Context<'_>, world: &World, at: Duration) {
        let known = self.0.iter().position(|waiter| waiter.waker.will_wake(context.waker()));
        let index = known.unwrap_or_else(|| {
            self.0.push(Waiter::new(context.waker()));
            self.0.len() - 1
        });
        self.0[index].wait(world, at);
    }

    /// Wakes all of them at `at`, when something arrives.
    pub(super) fn arm(&mut self, world: &World, at: Duration) {
        self.0.iter_mut().for_each(|waiter| waiter.arm(world, at));
    }
}
