//! The part of all commands and names that one run draws from.
//!
//! A long chain of commands about one version is very unlikely if each command may have any kind and any name. So each run leaves
//! out many of both (swarm testing).

use simhost::Stream;

use super::{BUCKETS, KEYS, KINDS};
use crate::model::{GUESTS, HOUR_MS};

/// A family of commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Subject {
    Objects,
    Uploads,
    Locks,
    Recovery,
    Limits,
    Approvals,
    Keys,
    Clocks,
    /// Tasks take short steps, with other commands between them.
    SlowTasks,
    /// Several authors change one file in turns, and a restore undoes the changes of some.
    Intrusions,
    // The model has no rules for the following subjects.
    Sites,
    Portal,
    Disks,
    /// Requests of the other subjects with an extreme, missing or repeated field.
    Distortions,
}

/// The percentage of the narrow runs that have each subject.
const SUBJECTS: [(Subject, u32); 14] = [
    (Subject::Objects, 100),
    (Subject::Uploads, 35),
    (Subject::Locks, 70),
    (Subject::Recovery, 75),
    (Subject::Limits, 25),
    (Subject::Approvals, 35),
    (Subject::Keys, 25),
    (Subject::Clocks, 30),
    (Subject::SlowTasks, 30),
    (Subject::Intrusions, 40),
    (Subject::Sites, 35),
    (Subject::Portal, 20),
    (Subject::Disks, 20),
    (Subject::Distortions, 30),
];

/// Each list has a value as often as its weight.
pub(crate) struct Focus {
    /// Places in [`KINDS`].
    pub(super) kinds: Vec<usize>,
    pub(super) tenants: &'static [&'static str],
    pub(super) buckets: &'static [&'static str],
    pub(super) keys: &'static [&'static str],
    /// The percentage of the buckets with the first name that are created with object lock.
    pub(super) locked_percent: u32,
    /// The percentage of the commands that are aimed at a version that exists.
    pub(super) aimed_percent: u32,
    pub(super) period_ms_max: u64,
    subjects: Vec<Subject>,
}

impl Focus {
    /// All names, and most of the commands that the model knows.
    pub(crate) fn wide(draws: &Stream) -> Self {
        Self {
            kinds: weighted(|kind| KINDS[kind].0 * [usize::from(kind == 0), 1, 1, 1, 1, 3][draws.index(6)]),
            tenants: &[GUESTS[0], GUESTS[0], GUESTS[0], GUESTS[1]],
            buckets: &[BUCKETS[0], BUCKETS[0], BUCKETS[0], BUCKETS[1], BUCKETS[1], BUCKETS[2]],
            keys: &KEYS,
            locked_percent: 85,
            aimed_percent: 0,
            period_ms_max: u64::MAX,
            subjects: Vec::new(),
        }
    }

    /// Some subjects, and often a single name of each kind. Deletions and restores are about as frequent as puts.
    pub(crate) fn narrow(draws: &Stream) -> Self {
        let chosen = SUBJECTS.into_iter().filter(|(_, percent)| draws.chance(percent * 10_000));
        let subjects = Vec::from_iter(chosen.map(|(subject, _)| subject));
        let few = |names: &'static [&'static str]| &names[..[1, 1, 2, names.len()][draws.index(4)]];
        let weight = |kind: usize| match KINDS[kind].1 {
            // Each of these kinds has several commands.
            Subject::Keys | Subject::Uploads => 12,
            _ => 4 * usize::from(kind == 0) + [0, 1, 2, 3, 4, 8][draws.index(6)],
        };
        Self {
            kinds: weighted(|kind| if subjects.contains(&KINDS[kind].1) { weight(kind) } else { 0 }),
            tenants: few(&GUESTS),
            buckets: few(&BUCKETS),
            keys: few(&KEYS),
            locked_percent: if subjects.contains(&Subject::Locks) { [0, 20, 60][draws.index(3)] } else { 0 },
            aimed_percent: [20, 50, 80][draws.index(3)],
            period_ms_max: [20, 1_000, HOUR_MS, u64::MAX][draws.index(4)],
            subjects,
        }
    }

    /// Whether a narrow run has this subject.
    pub(crate) fn has(&self, subject: Subject) -> bool {
        self.subjects.contains(&subject)
    }
}

fn weighted(weight: impl Fn(usize) -> usize) -> Vec<usize> {
    (0..KINDS.len()).flat_map(|kind| std::iter::repeat_n(kind, weight(kind))).collect()
}
