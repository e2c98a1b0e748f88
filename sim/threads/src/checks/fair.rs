//! The promises of the queues in which tenants wait: no waiter is forgotten, the limit holds, and all that was taken comes back.

use std::rc::Rc;
use std::time::Duration;

use env::fair::{FairSemaphore, Gates, Party};
use env::{Clock, Lock, Monotonic, Timestamp};
use loom::thread;

use crate::explore::Schedules::{All, Bounded};
use crate::explore::{Check, reach};
use crate::task::{begin, block_on};

pub(crate) const ALL: &[Check] = &[
    Check { name: "semaphore-wake", schedules: All, scenario: semaphore_wake, outcomes: WAITS },
    Check { name: "semaphore-limit", schedules: Bounded, scenario: semaphore_limit, outcomes: &[] },
    Check { name: "semaphore-give-up", schedules: All, scenario: semaphore_give_up, outcomes: &[] },
    Check { name: "semaphore-overtake", schedules: All, scenario: semaphore_overtake, outcomes: WAITS },
    Check { name: "gate-limit", schedules: Bounded, scenario: gate_limit, outcomes: &[] },
    Check { name: "gate-give-up", schedules: All, scenario: gate_give_up, outcomes: WAITS },
];

const WAITS: &[&str] = &["waits", "passes"];

#[derive(Clone)]
struct StoppedClock;

impl Clock for StoppedClock {
    fn now(&self) -> Monotonic {
        Monotonic::default()
    }

    fn wall(&self) -> Timestamp {
        Timestamp
    }

    async fn sleep(&self, _: Duration) {
        std::future::pending().await
    }
}

/// Runs a future to its end, and notes whether it had to wait.
fn finish<T>(future: impl Future<Output = T>) -> T {
    let begun = begin(future);
    reach(if begun.is_waiting() { "waits" } else { "passes" });
    begun.finish()
}

/// Three threads use a resource for which `take` has room for one.
fn take_turns<P>(take: impl Fn(u8) -> P + 'static) {
    let is_used = Lock::new(false);
    let work = Rc::new(move |user| {
        let _permit = take(user);
        let was_used = std::mem::replace(&mut *is_used.lock(), true);
        assert!(!was_used, "two requests have room that only one can have");
        *is_used.lock() = false;
    });
    let others = [1, 2].map(|user| {
        let work = work.clone();
        thread::spawn(move || work(user))
    });
    work(0);
    for other in others {
        other.join().unwrap();
    }
}

fn assert_all_free(semaphore: &FairSemaphore) {
    let capacity = semaphore.capacity();
    assert!(semaphore.has_capacity(capacity), "a permit is lost");
    assert!(!semaphore.has_capacity(capacity + 1), "a permit is released twice");
    for party in 0..3 {
        assert_eq!(semaphore.taken_by(&Party(party)), 0, "party {party} still holds something");
    }
    assert!(semaphore.try_take(&Party(0), capacity).is_some(), "a request that has gone still waits");
}

/// A release is not missed by a request that is just beginning to wait.
fn semaphore_wake() {
    let semaphore = FairSemaphore::new(1);
    let held = semaphore.try_take(&Party(0), 1).unwrap();
    let holder = thread::spawn(move || drop(held));
    drop(finish(semaphore.take(&Party(1), 1)));
    holder.join().unwrap();
    assert_all_free(&semaphore);
}

/// Three parties get the one permit in turn.
fn semaphore_limit() {
    let semaphore = FairSemaphore::new(1);
    take_turns({
        let semaphore = semaphore.clone();
        move |party| block_on(semaphore.take(&Party(party), 1))
    });
    assert_all_free(&semaphore);
}

/// A request gives up just when it is granted. Its permit goes to the next one.
fn semaphore_give_up() {
    let semaphore = FairSemaphore::new(1);
    let held = semaphore.try_take(&Party(0), 1).unwrap();
    let leaving = begin(semaphore.take(&Party(1), 1));
    let staying = begin(semaphore.take(&Party(2), 1));
    let holder = thread::spawn(move || drop(held));
    drop(leaving);
    drop(staying.finish());
    holder.join().unwrap();
    assert_all_free(&semaphore);
}

/// A large request gives up just when a small one queues behind it. The small one passes, although nothing is released.
fn semaphore_overtake() {
    let semaphore = FairSemaphore::new(2);
    let held = semaphore.try_take(&Party(0), 1).unwrap();
    let large = begin(semaphore.take(&Party(1), 2));
    let small = thread::spawn({
        let semaphore = semaphore.clone();
        move || drop(finish(semaphore.take(&Party(2), 1)))
    });
    drop(large);
    small.join().unwrap();
    drop(held);
    assert_all_free(&semaphore);
}

/// Three requests pass a narrow gate in turn, although the gate is forgotten whenever it is empty.
fn gate_limit() {
    let gates = Gates::new(StoppedClock, 1_u64);
    take_turns(move |_| block_on(gates.enter((), 1)));
}

/// A request gives up just when it is let through. The next one passes, and the gate is forgotten in the end.
fn gate_give_up() {
    let gates = Gates::new(StoppedClock, 1_u64);
    let mut held = block_on(gates.enter((), 1));
    held.count_as_moved();
    let leaving = begin(gates.enter((), 1));
    let holder = thread::spawn(move || drop(held));
    drop(leaving);
    drop(finish(gates.enter((), 1)));
    holder.join().unwrap();
    assert_eq!(gates.moved_at(&()), None, "an empty gate is kept");
}
