//! A history in a resolved form: the state that each operation needs, and the state that it produces.
//!
//! There are three kinds of states: no object; a put whose version occurs in the history (a *name*); and any other put
//! (*anonymous*). No operation reads an anonymous put, so all of them are equivalent.
//!
//! A name is a version that occurs in a receipt, a read or a condition. It is *attributed* if a receipt, or a read that got
//! bytes, shows which put has it. Otherwise it is an *orphan*: any put without a receipt and without a name may have it.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use super::super::content::ValueId;
use super::super::operation::{Condition, ObjectRead, Op, Operation, Outcome};

/// The state of the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum State {
    Absent,
    Anonymous,
    Named(usize),
}

/// A condition of a put or delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cond {
    Any,
    Absent,
    Named(usize),
    /// A version that no operation ever saw.
    Never,
}

/// The condition under which an operation without effect is possible.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Want {
    Is(State),
    /// The operation was refused, so this condition must not hold.
    Not(Cond),
    /// A delete found no object, and its condition held.
    AbsentAnd(Cond),
    /// The operation is impossible in any state.
    Never,
}

/// The step of an operation with a known outcome.
#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    Observe(Want),
    Put {
        name: usize,
        cond: Cond,
    },
    /// Deletes an existing object.
    Delete {
        cond: Cond,
    },
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Definite {
    pub(super) call: u64,
    pub(super) ret: u64,
    pub(super) step: Step,
}

/// The possible effect of an operation with an unknown outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Effect {
    /// A put with a known version.
    Named(usize),
    /// An anonymous put. It may have created an orphan of the same size.
    Loose {
        size: u64,
    },
    Delete,
}

/// Equivalent operations with an unknown outcome.
#[derive(Clone, Debug)]
pub(super) struct Class {
    pub(super) effect: Effect,
    pub(super) cond: Cond,
    /// The begins of the operations, in order.
    pub(super) calls: Vec<u64>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Name {
    version: u64,
    /// True if an operation certainly read or created this version. Otherwise it occurs only in conditions of operations with an
    /// unknown outcome.
    pub(super) is_certain: bool,
    /// The put that created this version, if known.
    maker: Option<ValueId>,
    /// The size of an orphan, if a read returned it.
    size: Option<u64>,
}

impl Name {
    /// Returns true if a put without a receipt, of `size` bytes, may have created this version.
    pub(super) fn may_be(&self, size: u64) -> bool {
        self.maker.is_none() && self.size.is_none_or(|of| of == size)
    }
}

pub(super) struct Problem {
    /// Operations with a known outcome, in the order of their begins.
    pub(super) definite: Vec<Definite>,
    pub(super) classes: Vec<Class>,
    /// The names, in ascending order of versions.
    pub(super) names: Vec<Name>,
}

impl State {
    pub(super) fn is_present(self) -> bool {
        self != Self::Absent
    }
}

impl Cond {
    pub(super) fn holds(self, state: State) -> bool {
        match self {
            Self::Any => true,
            Self::Absent => state == State::Absent,
            Self::Named(name) => state == State::Named(name),
            Self::Never => false,
        }
    }
}

impl Step {
    /// Returns true if the step is possible in this state.
    pub(super) fn fits(self, state: State) -> bool {
        match self {
            Self::Observe(Want::Is(wanted)) => state == wanted,
            Self::Observe(Want::Not(cond)) => !cond.holds(state),
            Self::Observe(Want::AbsentAnd(cond)) => state == State::Absent && cond.holds(state),
            Self::Observe(Want::Never) => false,
            Self::Put { cond, .. } => cond.holds(state),
            Self::Delete { cond } => state.is_present() && cond.holds(state),
        }
    }

    /// The name that this step requires, if it requires one.
    pub(super) fn needs(self) -> Option<usize> {
        match self {
            Self::Observe(Want::Is(State::Named(name))) => Some(name),
            Self::Put { cond: Cond::Named(name), .. } | Self::Delete { cond: Cond::Named(name) } => {
                Some(name)
            }
            _ => None,
        }
    }
}

impl Class {
    /// Returns true if an operation of this class can take effect in this state. A delete has no effect without an
    /// object.
    pub(super) fn fits(&self, state: State) -> bool {
        self.cond.holds(state) && (self.effect != Effect::Delete || state.is_present())
    }
}

impl Problem {
    pub(super) fn of(history: &[Operation]) -> Self {
        let keys = history.windows(2).find(|pair| pair[0].key != pair[1].key);
        assert!(keys.is_none(), "a history of several keys: {keys:?}");
        let told = history.iter().find(|other| other.ret.is_none() && other.outcome != Outcome::Unknown);
        assert!(told.is_none(), "an outcome without an end: {told:?}");
        let names = Names::of(history);
        let mut definite = Vec::new();
        let mut classes: BTreeMap<(Effect, Cond), Vec<u64>> = BTreeMap::new();
        for operation in history {
            let call = operation.call;
            match (names.step(operation), operation.ret) {
                (Some(step), Some(ret)) => definite.push(Definite { call, ret, step }),
                _ => {
                    if let Some(class) = names.class(operation) {
                        classes.entry(class).or_default().push(call);
                    }
                }
            }
        }
        definite.sort_by_key(|definite: &Definite| definite.call);
        let class = |((effect, cond), mut calls): (_, Vec<u64>)| {
            calls.sort_unstable();
            Class { effect, cond, calls }
        };
        Self { definite, classes: classes.into_iter().map(class).collect(), names: names.names }
    }

    pub(super) fn unknown_len(&self) -> usize {
        self.classes.iter().map(|class| class.calls.len()).sum()
    }
}

/// The names of a history while it is resolved.
struct Names {
    names: Vec<Name>,
    by_version: BTreeMap<u64, usize>,
    puts: BTreeMap<ValueId, Put>,
}

struct Put {
    size: u64,
    /// The version from the receipt or, without a receipt, from the first read.
    version: Option<u64>,
}

impl Names {
    fn of(history: &[Operation]) -> Self {
        let mut puts = puts(history);
        let mut makers: BTreeMap<u64, ValueId> = BTreeMap::new();
        for (value, put) in &puts {
            if let Some(version) = put.version {
                makers.entry(version).or_insert(*value);
            }
        }
        for found in history.iter().filter_map(found_of) {
            let (Some(value), version) = (found.value, found.version.0) else { continue };
            let Some(put) = puts.get_mut(&value).filter(|put| put.version.is_none()) else { continue };
            if let Entry::Vacant(free) = makers.entry(version) {
                free.insert(value);
                put.version = Some(version);
            }
        }
        let mut found: BTreeMap<u64, Name> = BTreeMap::new();
        for (version, is_certain, size) in history.iter().flat_map(mentions) {
            let maker = makers.get(&version).copied();
            let name = found.entry(version).or_insert(Name { version, is_certain, maker, size });
            name.is_certain |= is_certain;
            name.size = name.size.or(size);
        }
        let names: Vec<Name> = found.into_values().collect();
        let by_version = names.iter().enumerate().map(|(index, name)| (name.version, index)).collect();
        Self { names, by_version, puts }
    }

    /// The step of an operation that ended. `None` if its outcome is unknown, or it had no effect.
    fn step(&self, operation: &Operation) -> Option<Step> {
        Some(match (&operation.op, &operation.outcome) {
            (Op::Put { condition, .. }, Outcome::Acknowledged(receipt)) => {
                let name = self.by_version.get(&receipt.version.0).copied()?;
                Step::Put { name, cond: self.cond(*condition) }
            }
            (Op::Put { condition, .. } | Op::Delete { condition }, Outcome::Refused) => {
                Step::Observe(Want::Not(self.cond(*condition)))
            }
            (Op::Delete { condition }, Outcome::Deleted { existed: true }) => {
                Step::Delete { cond: self.cond(*condition) }
            }
            (Op::Delete { condition }, Outcome::Deleted { existed: false }) => {
                Step::Observe(Want::AbsentAnd(self.cond(*condition)))
            }
            (_, Outcome::Read(None)) => Step::Observe(Want::Is(State::Absent)),
            (_, Outcome::Read(Some(found))) => Step::Observe(self.want(found)),
            _ => return None,
        })
    }

    /// The effect and condition of an operation with an unknown outcome. `None` if it cannot influence the result.
    fn class(&self, operation: &Operation) -> Option<(Effect, Cond)> {
        if operation.outcome != Outcome::Unknown {
            return None;
        }
        let (effect, cond) = match &operation.op {
            Op::Put { value, size, condition } => {
                let version = self.puts.get(value).and_then(|put| put.version);
                let name = version.and_then(|version| self.by_version.get(&version));
                let effect = match name {
                    Some(name) => Effect::Named(*name),
                    None => Effect::Loose { size: self.size_that_matters(*size) },
                };
                (effect, self.cond(*condition))
            }
            // Such a delete has no effect.
            Op::Delete { condition: Condition::MustNotExist } => return None,
            Op::Delete { condition } => (Effect::Delete, self.cond(*condition)),
            Op::Get { .. } | Op::Head | Op::List => return None,
        };
        (cond != Cond::Never).then_some((effect, cond))
    }

    /// Sizes that no orphan has are equivalent.
    fn size_that_matters(&self, size: u64) -> u64 {
        let is_known = self.names.iter().any(|name| name.maker.is_none() && name.size == Some(size));
        if is_known { size } else { u64::MAX }
    }

    fn cond(&self, condition: Condition) -> Cond {
        match condition {
            Condition::Any => Cond::Any,
            Condition::MustNotExist => Cond::Absent,
            Condition::IfVersion(version) => {
                self.by_version.get(&version.0).map_or(Cond::Never, |name| Cond::Named(*name))
            }
        }
    }

    fn want(&self, found: &ObjectRead) -> Want {
        let Some(index) = self.by_version.get(&found.version.0).copied() else { return Want::Never };
        let Some(name) = self.names.get(index) else { return Want::Never };
        let size = match name.maker {
            Some(maker) => self.puts.get(&maker).map(|put| put.size),
            None => name.size,
        };
        let is_right = size == Some(found.size) && found.value.is_none_or(|value| Some(value) == name.maker);
        if is_right { Want::Is(State::Named(index)) } else { Want::Never }
    }
}

fn puts(history: &[Operation]) -> BTreeMap<ValueId, Put> {
    let mut puts = BTreeMap::new();
    for operation in history {
        let Op::Put { value, size, .. } = &operation.op else { continue };
        let version = match &operation.outcome {
            Outcome::Acknowledged(receipt) => Some(receipt.version.0),
            Outcome::Unknown => None,
            // The put had no effect.
            _ => continue,
        };
        let earlier = puts.insert(*value, Put { size: *size, version });
        assert!(earlier.is_none(), "{value} is put a second time: {operation}");
    }
    puts
}

fn found_of(operation: &Operation) -> Option<&ObjectRead> {
    match &operation.outcome {
        Outcome::Read(found) => found.as_ref(),
        _ => None,
    }
}

/// The versions that an operation proves to exist, each with a flag whether this is certain, and with the size if it is
/// known.
///
/// A refusal proves no version. Ignoring its version only makes the refusal easier to explain.
fn mentions(operation: &Operation) -> impl Iterator<Item = (u64, bool, Option<u64>)> {
    let made = match &operation.outcome {
        Outcome::Acknowledged(receipt) => Some((receipt.version.0, true, None)),
        Outcome::Read(Some(found)) => Some((found.version.0, true, Some(found.size))),
        _ => None,
    };
    let condition = match &operation.op {
        Op::Put { condition, .. } | Op::Delete { condition } => *condition,
        _ => Condition::Any,
    };
    let is_certain = matches!(operation.outcome, Outcome::Acknowledged(_) | Outcome::Deleted { .. });
    let needed = match condition {
        Condition::IfVersion(version) if is_certain || operation.outcome == Outcome::Unknown => {
            Some((version.0, is_certain, None))
        }
        _ => None,
    };
    made.into_iter().chain(needed)
}
