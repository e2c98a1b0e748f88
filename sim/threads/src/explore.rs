//! Runs a scenario under its schedules.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

std::thread_local! {
    static NAME: Cell<&'static str> = const { Cell::new("") };
    static SCHEDULES: Cell<u64> = const { Cell::new(0) };
    static REACHED: RefCell<BTreeSet<&'static str>> = const { RefCell::new(BTreeSet::new()) };
}

/// The schedules that a check tries.
#[derive(Clone, Copy)]
pub(crate) enum Schedules {
    All,
    /// All schedules with few preemptions, for a scenario that has too many others. A preemption is a switch away from a thread
    /// that could go on.
    Bounded,
}

/// A scenario with assertions.
pub(crate) struct Check {
    pub(crate) name: &'static str,
    pub(crate) schedules: Schedules,
    pub(crate) scenario: fn(),
    /// Some schedule has to [reach] each of these. Otherwise the scenario has lost the race that it is there for.
    pub(crate) outcomes: &'static [&'static str],
}

/// Notes that the current schedule has this outcome.
pub(crate) fn reach(outcome: &'static str) {
    REACHED.with_borrow_mut(|reached| reached.insert(outcome));
}

/// Makes the first panic end the process. Unwinding would run destructors that take locks in a schedule that has ended, and their
/// panics would hide the first one.
///
/// This has to come before the first check. Loom's threads end by a panic, which they hide from the hook that they find at their start.
pub(crate) fn exit_on_failure() {
    std::panic::set_hook(Box::new(|panic| {
        eprintln!("{} fails in schedule {}: {panic}", NAME.get(), SCHEDULES.get());
        std::process::exit(1);
    }));
}

impl Check {
    /// Tries the schedules, and prints their number. A failure is a panic.
    pub(crate) fn explore(&self, preemptions_max: u8) {
        let Self { name, schedules, scenario, outcomes } = *self;
        let mut loom = loom::model::Builder::new();
        // Loom takes these limits from the environment, and would stop at them without a word.
        loom.max_duration = None;
        loom.max_permutations = None;
        loom.preemption_bound = match schedules {
            Schedules::All => None,
            Schedules::Bounded => Some(preemptions_max.into()),
        };
        NAME.set(name);
        SCHEDULES.set(0);
        loom.check(move || {
            SCHEDULES.set(SCHEDULES.get() + 1);
            scenario();
            std::thread::join_detached();
        });
        let reached = REACHED.take();
        for outcome in outcomes {
            assert!(reached.contains(outcome), "no schedule has the outcome `{outcome}`");
        }
        let count = SCHEDULES.get();
        match schedules {
            Schedules::All => println!("{name:24} holds in all {count:8} schedules"),
            Schedules::Bounded => {
                println!(
                    "{name:24} holds in all {count:8} schedules with up to {preemptions_max} preemptions"
                );
            }
        }
    }
}
