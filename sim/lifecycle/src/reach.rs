//! The steps and situations that a search has to meet. A model in which nothing happens would keep every promise.

use std::mem::{Discriminant, discriminant};

use crate::bounds::Bounds;
use crate::ids::{Extent, Group};
use crate::metadata::Version;
use crate::state::{Job, Recovery, State, Writer};
use crate::steps::{Command, Forgery, Model, Step};

/// One example of each kind of step that is expected, and is not among the `taken` ones.
pub(crate) fn kinds_not_taken(model: &Model, taken: impl Iterator<Item = Step>) -> Vec<String> {
    let mut known = Vec::from_iter(taken.map(kind));
    let mut not_taken = Vec::new();
    for step in model.candidates() {
        if is_expected(&model.bounds, step) && !known.contains(&kind(step)) {
            known.push(kind(step));
            not_taken.push(format!("a step like {step:?}"));
        }
    }
    not_taken
}

fn kind(step: Step) -> (Discriminant<Step>, Option<Discriminant<Command>>, Option<Discriminant<Forgery>>) {
    match step {
        Step::Apply(Command::Forge(forgery), _) => (discriminant(&step), None, Some(discriminant(&forgery))),
        Step::Apply(command, _) => (discriminant(&step), Some(discriminant(&command)), None),
        _ => (discriminant(&step), None, None),
    }
}

/// Each candidate is expected, unless it needs a feature that the bounds lack.
fn is_expected(bounds: &Bounds, step: Step) -> bool {
    let has_garbage = bounds.deletes || bounds.recodings > 0;
    let changes_epoch = bounds.moves > 0 || bounds.faults > 0;
    match step {
        // A rule refuses these steps in every state.
        Step::SignAlone(_) | Step::CompromiseWhileLagging => false,
        Step::Apply(Command::Forge(forgery), _) => !matches!(
            forgery,
            Forgery::EarlyPurge
                | Forgery::SnapshotWithoutVersion
                | Forgery::SnapshotWithSwap(_)
                | Forgery::SnapshotWithoutSwap
        ),
        Step::Refresh(_) => changes_epoch || bounds.restores,
        Step::Apply(Command::Forget(_), _) => has_garbage,
        Step::Confirm(..) | Step::Drop(_) => has_garbage || bounds.puts > 0,
        Step::Scrub(..) => bounds.faults > 0 || bounds.restores && (has_garbage || changes_epoch),
        Step::TakeFill(..) => bounds.faults > 0 || bounds.puts > 0,
        Step::Repair(..) | Step::Report(_) => changes_epoch || bounds.puts > 0,
        Step::BeginVacate(..) | Step::List(..) | Step::FinishVacate(_) => {
            bounds.moves > 0 || bounds.false_places
        }
        Step::TakeRebuild(..) => changes_epoch,
        Step::RotateBackups => bounds.recodings > 0,
        _ => true,
    }
}

/// A race that a configuration has to reach if it has the features for it.
pub(crate) struct Situation {
    pub(crate) name: &'static str,
    pub(crate) is_expected: fn(&Bounds) -> bool,
    pub(crate) holds: fn(&State) -> bool,
}

pub(crate) const SITUATIONS: [Situation; 10] = [
    Situation {
        name: "a put is committed after one of its slots has moved",
        is_expected: |bounds| bounds.puts > 0 && bounds.moves > 0,
        holds: |state| {
            let epoch = state.metadata().groups[Group::Old].epoch;
            state.writers.iter().any(|writer| matches!(writer, Writer::Late(writes) if writes.epoch < epoch))
        },
    },
    Situation {
        name: "a node is about to drop an extent whose writer is still at work",
        is_expected: |bounds| bounds.puts > 0 || bounds.recodings > 0,
        holds: |state| {
            let is_written = |extent| matches!(state.writers[extent], Writer::Writing(_));
            state.jobs.iter().any(|job| matches!(job, Job::Drop(extent) if is_written(*extent)))
        },
    },
    Situation {
        name: "a slot is on a disk that is about to drop it",
        is_expected: |bounds| bounds.moves > 1 || bounds.false_places,
        holds: |state| {
            (0..).zip(state.jobs).any(|(disk, job)| match job {
                Job::Vacate { group, slot, staying: Some(_) } => {
                    state.metadata().groups[group].disks[slot].0 == disk
                }
                _ => false,
            })
        },
    },
    Situation {
        name: "two disks vacate the same slot",
        is_expected: |bounds| bounds.moves > 1 || bounds.moves > 0 && bounds.false_places,
        holds: |state| {
            let is_shared = |job: &Job| state.jobs.iter().filter(|other| *other == job).count() > 1;
            state.jobs.iter().any(|job| matches!(job, Job::Vacate { .. }) && is_shared(job))
        },
    },
    Situation {
        name: "a version has lost a shard that its receipt counts",
        is_expected: |bounds| bounds.faults > 0,
        holds: |state| {
            let is_struck =
                |named| !(state.ledger.excused[named] - state.metadata().missing(named)).is_empty();
            state.ledger.owed().any(is_struck)
        },
    },
    Situation {
        name: "only the new shards of a recoded version are left",
        is_expected: |bounds| bounds.recodings > 0,
        holds: |state| state.ledger.owed.contains(Extent::A) && state.on_disks(Extent::A).is_empty(),
    },
    Situation {
        name: "the followers forward an extent differently",
        is_expected: |bounds| bounds.recodings > 0 && bounds.forks,
        holds: |state| state.forked.is_some_and(|it| it.metadata.forwarding != state.metadata().forwarding),
    },
    Situation {
        name: "a restored state lacks an acknowledged version",
        is_expected: |bounds| bounds.restores && bounds.puts > 0,
        holds: |state| state.ledger.owed().any(|named| state.metadata().versions[named] == Version::Absent),
    },
    Situation {
        name: "a restored state names old shards that are gone",
        is_expected: |bounds| bounds.restores && bounds.recodings > 0,
        holds: |state| {
            let is_named = state.ledger.owed.contains(Extent::A) && state.metadata().is_stored(Extent::A);
            state.recovery == Recovery::Restored && is_named && state.on_disks(Extent::A).is_empty()
        },
    },
    Situation {
        name: "a node holds a confirmation from before a restore",
        is_expected: |bounds| bounds.restores && (bounds.deletes || bounds.recodings > 0),
        holds: |state| {
            state
                .jobs
                .iter()
                .any(|job| matches!(job, Job::Drop(extent) if state.metadata().is_stored(*extent)))
        },
    },
];
