//! Random histories that can shrink: the operations on a store, the deaths of its host, and the state of the index
//! afterwards.

use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use simhost::Death;

use super::universe::{KINDS, NAMES, Shard};

/// An operation on a store.
#[derive(Clone, Debug)]
pub(super) enum Operation {
    Put(Shard),
    Delete {
        name: u8,
    },
    /// All shards of the extent and slot of this name.
    DeleteExtent {
        name: u8,
    },
    /// All shards of the group and slot of this name.
    DeleteSlot {
        name: u8,
    },
    Read {
        name: u8,
        first: u32,
        blocks: u32,
    },
    Check {
        name: u8,
    },
    List {
        group: u8,
        after: Option<u8>,
        limit: usize,
    },
    Compact,
}

impl Operation {
    /// The same operation on another name.
    fn upon(self, name: u8) -> Self {
        match self {
            Self::Put(shard) => Self::Put(Shard { name, ..shard }),
            Self::Delete { .. } => Self::Delete { name },
            Self::DeleteExtent { .. } => Self::DeleteExtent { name },
            Self::DeleteSlot { .. } => Self::DeleteSlot { name },
            Self::Read { first, blocks, .. } => Self::Read { name, first, blocks },
            Self::Check { .. } => Self::Check { name },
            other @ (Self::List { .. } | Self::Compact) => other,
        }
    }
}

/// When a host dies.
#[derive(Clone, Copy, Debug)]
pub(super) enum When {
    /// At the I/O that follows `count` others, before or after its effect.
    Operations { count: u64, after: bool },
    /// After this many microseconds, in the middle of any operation.
    Micros(u64),
}

/// The index that the next process finds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// The index that the death left.
    Kept,
    /// No index.
    Missing,
    /// The index of this many steps ago.
    Older(usize),
}

/// A death that is to come, and the index afterwards.
#[derive(Clone, Copy, Debug)]
pub(super) struct Doom {
    pub(super) when: When,
    pub(super) death: Death,
    pub(super) index: Fate,
}

/// One step of a history.
#[derive(Clone, Debug)]
pub(super) enum Step {
    /// Operations at the same time, until all are answered.
    AtOnce(Vec<Operation>),
    /// The caller of a change gives up after `micros` microseconds. Then another change of the same name follows.
    GivenUp { change: Operation, micros: u64, then: Operation },
    /// A shard is put and deleted `times` times.
    Churn { shard: Shard, times: u8 },
    /// The disk is filled with other shards. One in `passing` is deleted at once, and the rest afterwards.
    Crowd { passing: u32 },
    /// The host will die as the first entry says. Each further death comes during or after the recovery from the one
    /// before.
    Dies(Vec<Doom>),
    /// The store is closed in order, and opened again.
    Close(Fate),
    /// Time passes, in milliseconds.
    Wait(u64),
}

/// A history. Everything random in it comes from the seed.
#[derive(Clone)]
pub(super) struct History {
    pub(super) seed: u64,
    pub(super) steps: Vec<Step>,
}

impl std::fmt::Debug for History {
    /// One line for each step.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        writeln!(f, "seed {}", self.seed)?;
        self.steps.iter().enumerate().try_for_each(|(at, step)| writeln!(f, "{at:3}: {step:?}"))
    }
}

/// Histories of up to `parts_max` parts. Each part is one step, or a few steps that belong together.
pub(super) fn histories(parts_max: usize) -> impl Strategy<Value = History> {
    let part = prop_oneof![
        30 => step().prop_map(|step| vec![step]),
        2 => torn_batch(),
        2 => torn_compaction(),
        1 => crowd(),
    ];
    (any::<u64>().no_shrink(), vec(part, 1..=parts_max))
        .prop_map(|(seed, parts)| History { seed, steps: parts.concat() })
}

/// The power fails during a batch of shards of one length. Then other shards of this length are written.
fn torn_batch() -> impl Strategy<Value = Vec<Step>> {
    // The record of each takes two pages.
    let small = || (0..NAMES, 0..3_u8).prop_map(|(name, kind)| Operation::Put(Shard { name, kind }));
    let soon = (0..5_u64, any::<bool>()).prop_map(|(count, after)| When::Operations { count, after });
    (soon, fate(), vec(small(), 2..6), small(), fate()).prop_map(|(when, index, many, one, closed)| {
        let doom = Doom { when, death: Death::Power, index };
        vec![Step::Dies(vec![doom]), Step::AtOnce(many), Step::AtOnce(vec![one]), Step::Close(closed)]
    })
}

/// The host dies while a segment is compacted, between the copies of two shards, and the index may be lost. Then the
/// first shard is deleted, and the segment of its copy is compacted before the other one.
fn torn_compaction() -> impl Strategy<Value = Vec<Step>> {
    let when = (0..12_u64, any::<bool>()).prop_map(|(count, after)| When::Operations { count, after });
    let death = prop_oneof![Just(Death::Process), Just(Death::Power)];
    let index = prop_oneof![Just(Fate::Kept), Just(Fate::Missing)];
    let doom = (when, death, index).prop_map(|(when, death, index)| Doom { when, death, index });
    (doom, 0..NAMES, 1..3_u8, 1..5_usize).prop_map(|(doom, name, times, compactions)| {
        let put = |name, kind| Step::AtOnce(vec![Operation::Put(Shard { name, kind })]);
        let delete = |name| Step::AtOnce(vec![Operation::Delete { name }]);
        let compact = || Step::AtOnce(vec![Operation::Compact]);
        // The large shards fill a segment each. Three others fill one together. Beside the last one there is room for
        // one copy.
        let names = [0, 1, 2, 3, 4, 5].map(|number| (name + number) % NAMES);
        let [copied, left, dead, before, behind, beside] = names;
        let mut steps: Vec<Step> = names.map(delete).into();
        steps.extend([put(before, 9), put(copied, 5), put(left, 8), put(dead, 4), put(behind, 9)]);
        steps.extend([delete(dead), put(beside, 7), Step::Dies(vec![doom]), compact()]);
        steps.extend([copied, beside, behind].map(delete));
        steps.push(Step::Churn { shard: Shard { name: dead, kind: 9 }, times });
        steps.extend((0..compactions).map(|_| compact()));
        steps.push(Step::Close(Fate::Missing));
        steps
    })
}

/// The disk is filled with small shards. It is mostly empty before, so that the number of shards that must fit is
/// known.
fn crowd() -> impl Strategy<Value = Vec<Step>> {
    (any::<bool>(), 2..9_u32, option::weighted(0.3, doom())).prop_map(|(is_alone, passing, doom)| {
        let slots = [0, 1, 8, 9].into_iter().filter(|_| is_alone);
        let mut steps: Vec<Step> =
            slots.map(|name| Step::AtOnce(vec![Operation::DeleteSlot { name }])).collect();
        steps.extend(doom.map(|doom| Step::Dies(vec![doom])));
        steps.push(Step::Crowd { passing });
        steps
    })
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        10 => vec(operation(), 1).prop_map(Step::AtOnce),
        4 => vec(operation(), 2..6).prop_map(Step::AtOnce),
        4 => (vec(operation(), 2..6), 0..NAMES)
            .prop_map(|(all, name)| Step::AtOnce(all.into_iter().map(|one| one.upon(name)).collect())),
        2 => (shard(), 1..16_u8).prop_map(|(shard, times)| Step::Churn { shard, times }),
        3 => (change(), 0..4_000_u64, change()).prop_map(|(change, micros, then)| {
            let name = change.names().first().copied().unwrap_or_default();
            Step::GivenUp { change, micros, then: then.upon(name) }
        }),
        5 => vec(doom(), 1..4).prop_map(Step::Dies),
        1 => fate().prop_map(Step::Close),
        1 => (0..50_u64).prop_map(Step::Wait),
    ]
}

fn shard() -> impl Strategy<Value = Shard> {
    (0..NAMES, 0..KINDS).prop_map(|(name, kind)| Shard { name, kind })
}

/// Most names mostly get the same content, so that puts and reads often meet the content that they expect.
fn usual_shard() -> impl Strategy<Value = Shard> {
    (0..NAMES).prop_map(|name| Shard { name, kind: name % KINDS })
}

fn change() -> impl Strategy<Value = Operation> {
    prop_oneof![
        3 => shard().prop_map(Operation::Put),
        2 => (0..NAMES).prop_map(|name| Operation::Delete { name }),
    ]
}

fn operation() -> impl Strategy<Value = Operation> {
    let name = || 0..NAMES;
    prop_oneof![
        6 => shard().prop_map(Operation::Put),
        6 => usual_shard().prop_map(Operation::Put),
        5 => name().prop_map(|name| Operation::Delete { name }),
        1 => name().prop_map(|name| Operation::DeleteExtent { name }),
        1 => name().prop_map(|name| Operation::DeleteSlot { name }),
        2 => (name(), 0..4_u32, 0..4_u32)
            .prop_map(|(name, first, blocks)| Operation::Read { name, first, blocks }),
        1 => name().prop_map(|name| Operation::Check { name }),
        1 => (0..2_u8, option::of(name()), 0..6_usize)
            .prop_map(|(group, after, limit)| Operation::List { group, after, limit }),
        3 => Just(Operation::Compact),
    ]
}

fn doom() -> impl Strategy<Value = Doom> {
    let when = prop_oneof![
        // The host often dies soon, so that it dies during the recovery.
        3 => (0..12_u64, any::<bool>()).prop_map(|(count, after)| When::Operations { count, after }),
        2 => (0..150_u64, any::<bool>()).prop_map(|(count, after)| When::Operations { count, after }),
        3 => (0..4_000_u64).prop_map(When::Micros),
    ];
    let death = prop_oneof![1 => Just(Death::Process), 2 => Just(Death::Power)];
    (when, death, fate()).prop_map(|(when, death, index)| Doom { when, death, index })
}

fn fate() -> impl Strategy<Value = Fate> {
    prop_oneof![3 => Just(Fate::Kept), 1 => Just(Fate::Missing), 1 => (0..12_usize).prop_map(Fate::Older)]
}
