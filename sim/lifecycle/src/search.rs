//! The search through all states, with Stateright.
//!
//! The search is breadth-first on one thread, so a counterexample is a shortest one. Stateright keeps a fingerprint of 64 bits for
//! each state, and would skip a state whose fingerprint it has seen for another one. Among `n` states, that happens with a
//! probability of about `n² / 2⁶⁵`.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use stateright::{Checker, HasDiscoveries, Model as _, Property};

use crate::healing::Healer;
use crate::ids::{Disk, K, Slot};
use crate::promises::Promise;
use crate::reach::{SITUATIONS, kinds_not_taken};
use crate::state::State;
use crate::steps::{Command, Model, Step};

/// The result of a search.
pub struct Outcome {
    /// The number of different states.
    pub states: usize,
    /// The most steps that are needed to reach a state.
    pub depth: usize,
    /// A broken promise, and the steps that lead to it. The search has then ended early.
    pub counterexample: Option<(Promise, Vec<Step>)>,
    /// The kinds of steps and the situations that the bounds allow, and the search has not met. A proof without them says little.
    pub unreached: Vec<String>,
}

/// Visits all states of the model, until one of them breaks one of these promises.
pub fn search(model: Model, promises: &[Promise]) -> Outcome {
    let steps = model.candidates();
    let search = Search {
        model,
        promises: promises.to_vec(),
        healer: Healer::new(model),
        taken: steps.iter().map(|_| AtomicBool::new(false)).collect(),
        steps,
        has_failed: AtomicBool::new(false),
        seen: Default::default(),
    };
    let checker = search.checker().threads(1).finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
    let search = checker.model();
    let counterexample = promises.iter().find_map(|promise| {
        let path = checker.discovery(property(*promise).name)?;
        Some((*promise, path.into_actions().into_iter().map(|index| search.steps[index]).collect()))
    });
    let taken = search.steps.iter().zip(&search.taken).filter(|(_, is_taken)| is_taken.load(Relaxed));
    let mut unreached = kinds_not_taken(&model, taken.map(|(step, _)| *step));
    for situation in SITUATIONS.iter().filter(|situation| (situation.is_expected)(&model.bounds)) {
        if checker.discovery(situation.name).is_none() {
            unreached.push(situation.name.to_owned());
        }
    }
    Outcome {
        states: checker.unique_state_count(),
        depth: checker.max_depth() - 1,
        counterexample,
        unreached,
    }
}

struct Search {
    model: Model,
    promises: Vec<Promise>,
    healer: Healer,
    steps: Vec<Step>,
    /// Whether each of the steps was taken. A property sees only states, and the last step in the state would multiply them.
    taken: Vec<AtomicBool>,
    /// Stateright replaces a discovery by each later one, which may be longer. So each property reports only its first.
    has_failed: AtomicBool,
    seen: [AtomicBool; SITUATIONS.len()],
}

impl Search {
    fn is_no_first_failure(&self, holds: bool) -> bool {
        holds || self.has_failed.swap(true, Relaxed)
    }

    /// All slots are alike until the first move or fault, so any run can be renumbered to strike slot 0 or its disk first.
    fn is_mirror_image(&self, state: &State, step: Step) -> bool {
        let bounds = &self.model.bounds;
        let number = match step {
            Step::Apply(Command::Move(_, Slot(slot), _), _) => slot,
            Step::LoseDisk(Disk(disk)) | Step::Damage(Disk(disk), _) => disk,
            _ => return false,
        };
        let is_first = state.moves_left == bounds.moves && state.faults_left == bounds.faults;
        is_first && (1..K + bounds.m).contains(&number)
    }
}

impl stateright::Model for Search {
    type State = State;
    /// An index into `steps`.
    type Action = usize;

    fn init_states(&self) -> Vec<State> {
        vec![self.model.start()]
    }

    fn actions(&self, _: &State, actions: &mut Vec<usize>) {
        actions.extend(0..self.steps.len());
    }

    fn next_state(&self, state: &State, index: usize) -> Option<State> {
        let step = self.steps[index];
        if self.is_mirror_image(state, step) {
            return None;
        }
        let next = self.model.next(state, step).ok()?;
        self.taken[index].store(true, Relaxed);
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let situations: [_; SITUATIONS.len()] = [
            seen::<0>(),
            seen::<1>(),
            seen::<2>(),
            seen::<3>(),
            seen::<4>(),
            seen::<5>(),
            seen::<6>(),
            seen::<7>(),
            seen::<8>(),
            seen::<9>(),
        ];
        self.promises.iter().map(|promise| property(*promise)).chain(situations).collect()
    }
}

fn property(promise: Promise) -> Property<Search> {
    match promise {
        Promise::Kept => Property::always("kept", |search: &Search, state| {
            search.is_no_first_failure(search.model.is_kept(state))
        }),
        Promise::Readable => Property::always("readable", |search: &Search, state| {
            search.is_no_first_failure(search.model.is_readable(state))
        }),
        Promise::Heals => Property::always("heals", |search: &Search, state| {
            search.is_no_first_failure(search.healer.heals(state, |_, _| {}))
        }),
    }
}

/// A condition of Stateright cannot capture a value, so the number of the situation is a parameter of the function.
fn seen<const N: usize>() -> Property<Search> {
    Property::sometimes(SITUATIONS[N].name, |search: &Search, state| {
        !search.seen[N].load(Relaxed) && (SITUATIONS[N].holds)(state) && !search.seen[N].swap(true, Relaxed)
    })
}
