//! The search for a linear order.
//!
//! An operation may come next if every operation that ended before its begin has been taken. The search keeps the set of taken
//! operations, and the state. These rules keep it small:
//!
//! **An operation that changes nothing is taken as soon as it is possible.** If it comes later in some valid order, it can be
//! moved here: it is possible, all operations that must precede it are taken, and it has no effect on other operations.
//!
//! **Named versions are taken in ascending order.** If a put with a higher version came first, the lower certain version could
//! never be put.
//!
//! **A state is kept as long as a remaining operation must read it**, since each value is put only once.
//!
//! **An operation with an unknown outcome is taken only if the next operation needs it.** Consider a valid order with as few of
//! these operations as possible, after the first rule was applied. Let `u` be such an operation, and `r` the next one. If `r`
//! were possible without `u`, and its effect did not depend on the earlier state, `u` could be removed: all later states would
//! be the same, and versions would only have more freedom. So `r` is possible after `u`, but not before it. `r` may follow at
//! once, because `u` has no end and therefore precedes no operation. If `r` changes the state, no operation may come between
//! them. So if no read needs the state of `u`, the search tries only operations with a condition, and deletes that found an
//! object.
//!
//! **Of equal operations, the oldest is taken.** After its begin, an operation with an unknown outcome is always possible. So two
//! operations with the same effect and condition can be exchanged wherever both are possible.
//!
//! A set is stored as a 128-bit sum of random words, one for each member (Zobrist 1970). Among a million sets, the probability of
//! two equal sums is 10^-26. The words are always the same, so the result is reproducible.

use std::collections::BTreeSet;

use super::Limits;
use super::problem::{Cond, Effect, Problem, State, Step};

/// The result of the search.
pub(super) enum Searched {
    Found { configurations: usize },
    Impossible,
    GaveUp { configurations: usize },
}

/// The state of the register, and other facts about the past that are not part of the set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Now {
    state: State,
    /// All names below this one have been put, or never will be.
    next_name: usize,
    /// An operation with an unknown outcome created this state, and no operation has needed it yet.
    is_unused: bool,
}

#[derive(Clone, Copy, Debug)]
enum Taken {
    Definite(usize),
    Class(usize),
}

#[derive(Clone, Copy, Debug)]
enum Move {
    Definite(usize),
    Class(usize, State),
}

/// A configuration on the current path: the data to return to the previous one, and the remaining moves.
struct Frame {
    before: Now,
    taken_before: usize,
    moves: Vec<Move>,
}

pub(super) struct Search<'a> {
    problem: &'a Problem,
    limits: Limits,
    /// For each name, the first certain name from it on.
    certain_from: Vec<usize>,
    now: Now,
    done: Vec<bool>,
    /// All operations below this index are done.
    low: usize,
    left: usize,
    /// For each class, the number of operations taken.
    used: Vec<usize>,
    /// For each name, the number of remaining operations that require it.
    needs: Vec<usize>,
    /// The operations taken, in order.
    taken: Vec<Taken>,
    sum: u128,
    seen: BTreeSet<u128>,
}

impl<'a> Search<'a> {
    pub(super) fn new(problem: &'a Problem, limits: Limits) -> Self {
        let mut needs = vec![0; problem.names.len()];
        for name in problem.definite.iter().filter_map(|definite| definite.step.needs()) {
            needs[name] += 1;
        }
        let mut certain_from = vec![problem.names.len(); problem.names.len() + 1];
        for (index, name) in problem.names.iter().enumerate().rev() {
            certain_from[index] = if name.is_certain { index } else { certain_from[index + 1] };
        }
        Self {
            problem,
            limits,
            certain_from,
            now: Now { state: State::Absent, next_name: 0, is_unused: false },
            done: vec![false; problem.definite.len()],
            low: 0,
            left: problem.definite.len(),
            used: vec![0; problem.classes.len()],
            needs,
            taken: Vec::new(),
            sum: 0,
            seen: BTreeSet::new(),
        }
    }

    pub(super) fn run(mut self) -> Searched {
        let mut frames = Vec::new();
        let before = self.now;
        self.enter(before, 0, &mut frames);
        while self.left > 0 {
            if self.seen.len() > self.limits.configurations_max {
                return Searched::GaveUp { configurations: self.seen.len() };
            }
            let Some(frame) = frames.last_mut() else { return Searched::Impossible };
            if let Some(next) = frame.moves.pop() {
                let (before, taken_before) = (self.now, self.taken.len());
                self.make(next);
                self.enter(before, taken_before, &mut frames);
            } else {
                let (before, taken_before) = (frame.before, frame.taken_before);
                frames.pop();
                self.go_back(before, taken_before);
            }
        }
        Searched::Found { configurations: self.seen.len() }
    }

    /// Takes all possible operations without effect, then enters the configuration unless it was visited before.
    fn enter(&mut self, before: Now, taken_before: usize, frames: &mut Vec<Frame>) {
        self.observe();
        if self.left == 0 {
            return;
        }
        if self.seen.insert(self.sum ^ self.now.word()) {
            let moves = self.moves();
            frames.push(Frame { before, taken_before, moves });
        } else {
            self.go_back(before, taken_before);
        }
    }

    fn go_back(&mut self, before: Now, taken_before: usize) {
        while self.taken.len() > taken_before {
            let Some(taken) = self.taken.pop() else { break };
            match taken {
                Taken::Definite(index) => {
                    self.sum ^= word(index, usize::MAX);
                    self.done[index] = false;
                    self.low = self.low.min(index);
                    self.left += 1;
                    if let Some(name) = self.problem.definite[index].step.needs() {
                        self.needs[name] += 1;
                    }
                }
                Taken::Class(class) => {
                    self.used[class] -= 1;
                    self.sum ^= word(self.used[class], class);
                }
            }
        }
        self.now = before;
    }

    /// The operations with a known outcome that may come next, and the earliest of their ends. All later steps must
    /// begin before that end.
    fn open(&mut self) -> (Vec<usize>, u64) {
        while self.done.get(self.low) == Some(&true) {
            self.low += 1;
        }
        let mut open = Vec::new();
        let mut end = u64::MAX;
        for (index, definite) in self.problem.definite.iter().enumerate().skip(self.low) {
            if definite.call > end {
                break;
            }
            if !self.done[index] {
                open.push(index);
                end = end.min(definite.ret);
            }
        }
        // The operations are ordered by begin, so all of these begin before the earliest end.
        (open, end)
    }

    fn observe(&mut self) {
        loop {
            let taken_before = self.taken.len();
            for index in self.open().0 {
                let step = self.problem.definite[index].step;
                if matches!(step, Step::Observe(_)) && step.fits(self.now.state) {
                    self.take(index);
                    self.now.is_unused = false;
                }
            }
            if self.taken.len() == taken_before {
                return;
            }
        }
    }

    fn take(&mut self, index: usize) {
        self.sum ^= word(index, usize::MAX);
        self.done[index] = true;
        self.left -= 1;
        if let Some(name) = self.problem.definite[index].step.needs() {
            self.needs[name] -= 1;
        }
        self.taken.push(Taken::Definite(index));
    }

    fn make(&mut self, next: Move) {
        let state = match next {
            Move::Definite(index) => {
                self.take(index);
                match self.problem.definite[index].step {
                    Step::Put { name, .. } => State::Named(name),
                    Step::Delete { .. } => State::Absent,
                    Step::Observe(_) => self.now.state,
                }
            }
            Move::Class(class, state) => {
                self.sum ^= word(self.used[class], class);
                self.used[class] += 1;
                self.taken.push(Taken::Class(class));
                state
            }
        };
        self.now.state = state;
        self.now.is_unused = matches!(next, Move::Class(..));
        if let State::Named(name) = state {
            self.now.next_name = name + 1;
        }
    }

    /// The possible changes of the state. The last one is tried first.
    fn moves(&mut self) -> Vec<Move> {
        let (open, end) = self.open();
        let mut moves = Vec::new();
        for (class, of) in self.problem.classes.iter().enumerate() {
            let is_open = of.calls.get(self.used[class]).is_some_and(|call| *call < end);
            let is_used = !self.now.is_unused || of.cond != Cond::Any;
            if is_open && is_used && of.fits(self.now.state) && self.may_leave(None) {
                let states = self.results(of.effect).into_iter();
                let needed = states.filter(|state| self.is_needed(*state, &open, end));
                moves.extend(needed.map(|state| Move::Class(class, state)));
            }
        }
        for index in open {
            let step = self.problem.definite[index].step;
            let is_possible = match step {
                Step::Observe(_) => false,
                Step::Put { name, cond } => {
                    (!self.now.is_unused || cond != Cond::Any) && self.may_be_next(name)
                }
                Step::Delete { .. } => true,
            };
            if is_possible && step.fits(self.now.state) && self.may_leave(step.needs()) {
                moves.push(Move::Definite(index));
            }
        }
        moves
    }

    /// Returns true if all operations that must read the state have been taken, except the operation that changes it.
    fn may_leave(&self, needed: Option<usize>) -> bool {
        match self.now.state {
            State::Named(name) => self.needs[name] == usize::from(needed == Some(name)),
            State::Absent | State::Anonymous => true,
        }
    }

    /// Returns true if no certain name would be skipped.
    fn may_be_next(&self, name: usize) -> bool {
        name >= self.now.next_name && self.certain_from[self.now.next_name] >= name
    }

    /// The states that an operation with an unknown outcome may create.
    fn results(&self, effect: Effect) -> Vec<State> {
        match effect {
            Effect::Delete => vec![State::Absent],
            Effect::Named(name) if self.may_be_next(name) => vec![State::Named(name)],
            Effect::Named(_) => Vec::new(),
            Effect::Loose { size } => {
                let last = self.certain_from[self.now.next_name];
                let names = self.problem.names.iter().enumerate().skip(self.now.next_name);
                let within = names.take_while(|(index, _)| *index <= last);
                let may_be = within.filter(|(_, name)| name.may_be(size));
                let mut states: Vec<State> = may_be.map(|(index, _)| State::Named(index)).collect();
                states.push(State::Anonymous);
                states
            }
        }
    }

    /// Returns true if a possible next operation needs this state, and is impossible in the current one.
    fn is_needed(&self, state: State, open: &[usize], end: u64) -> bool {
        let definite = open.iter().map(|index| self.problem.definite[*index].step);
        let mut classes = self.problem.classes.iter().zip(&self.used);
        definite.into_iter().any(|step| step.fits(state) && !step.fits(self.now.state))
            || classes.any(|(class, used)| {
                class.cond != Cond::Any
                    && class.calls.get(*used).is_some_and(|call| *call < end)
                    && class.fits(state)
                    && !class.fits(self.now.state)
            })
    }
}

impl Now {
    fn word(self) -> u128 {
        let state = match self.state {
            State::Absent => 0,
            State::Anonymous => 1,
            State::Named(name) => name + 2,
        };
        word(state * 2 + usize::from(self.is_unused), usize::MAX - 1) ^ word(self.next_name, usize::MAX - 2)
    }
}

/// The random word for a member of a set.
fn word(member: usize, kind: usize) -> u128 {
    let seed = wide(member).wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ mix(wide(kind));
    u128::from(mix(seed)) << 64 | u128::from(mix(seed ^ 0x5851_f42d_4c95_7f2d))
}

fn wide(number: usize) -> u64 {
    u64::try_from(number).unwrap_or(u64::MAX)
}

/// The output function of SplitMix64.
fn mix(word: u64) -> u64 {
    let word = word.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    word ^ (word >> 31)
}
