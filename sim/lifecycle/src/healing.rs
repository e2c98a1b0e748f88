//! The check that each state can reach full redundancy without leftovers.
//!
//! Stateright's `eventually` overlooks a path that joins a known state, and this model is full of joins and cycles. So healing is
//! an ordinary invariant here: from each state, a fixed strategy takes allowed steps, and must arrive at a healed state. The run is
//! a witness that healing is possible. It does not show that the product's scheduler chooses these steps.

use crate::ids::{Extent, Set};
use crate::metadata::{Row, Version};
use crate::state::{Job, State};
use crate::steps::{Audience, Command, Model, Step};

/// A run that takes more steps goes in circles.
const STEPS_MAX: usize = 100;

/// The strategy: it always takes the first useful step of its list.
pub struct Healer {
    model: Model,
    steps: Vec<Step>,
}

impl Healer {
    /// The strategy for this model.
    pub fn new(model: Model) -> Self {
        let mut steps = model.candidates();
        if !model.bounds.deletes {
            let given_up =
                Extent::PUTS.into_iter().flat_map(|extent| [Command::Delete(extent), Command::Purge(extent)]);
            steps.extend(given_up.map(|command| Step::Apply(command, Audience::Both)));
        }
        steps.retain(|step| rank(*step).is_some());
        steps.sort_by_key(|step| rank(*step));
        Self { model, steps }
    }

    /// Whether the strategy heals the state. `observe` gets each state of the run, with the step that has led to it.
    pub fn heals(&self, start: &State, mut observe: impl FnMut(Step, &State)) -> bool {
        let mut state = *start;
        for _ in 0..STEPS_MAX {
            if self.is_healed(&state) {
                return true;
            }
            let mut useful = self.steps.iter().filter(|step| self.is_useful(&state, **step));
            let taken = useful.find_map(|step| Some((*step, self.model.next(&state, *step).ok()?)));
            let Some((step, next)) = taken else { return false };
            state = next;
            observe(step, &state);
        }
        false
    }

    fn is_useful(&self, state: &State, step: Step) -> bool {
        match step {
            Step::Apply(Command::Move(group, slot, _), _) => self.model.is_lost(state, group, slot),
            Step::Apply(Command::Delete(named), _) => self.is_given_up(state, named),
            _ => true,
        }
    }

    /// Operators have to delete two kinds of versions: one that a restore has brought back after its purge, and one whose faults
    /// exceed its receipt.
    fn is_given_up(&self, state: &State, named: Extent) -> bool {
        let unexcused = self.model.all_slots() - state.ledger.excused[state.metadata().current(named)];
        !state.ledger.owed.contains(named) || !unexcused.is_readable()
    }

    /// Each version has all shards on the disks of its slots. There is no other shard, no other row, and no work.
    fn is_healed(&self, state: &State) -> bool {
        let metadata = state.metadata();
        let named = Extent::PUTS.into_iter().filter(|named| metadata.versions[*named] != Version::Absent);
        let needed: Set<Extent> = named.map(|named| metadata.current(named)).collect();
        let is_right = |extent: Extent| {
            if !needed.contains(extent) {
                return metadata.rows[extent] == Row::Absent && state.on_disks(extent).is_empty();
            }
            let is_in_place = self.model.disks().all(|disk| {
                let slot = self.model.slot_on(metadata, extent.group(), disk);
                state.shards[disk][extent] == Set::from_iter(slot)
            });
            metadata.is_stored(extent) && metadata.incomplete(extent).is_empty() && is_in_place
        };
        let is_at_rest = state.forked.is_none() && state.jobs.iter().all(|job| *job == Job::Idle);
        let has_versions = state.ledger.owed().all(|named| metadata.versions[named] != Version::Absent);
        is_at_rest && has_versions && Extent::ALL.into_iter().all(is_right)
    }
}

/// The position of a step in the strategy, or `None` for faults, lies and the work of clients.
fn rank(step: Step) -> Option<u8> {
    match step {
        Step::ReplaceLeader(_) | Step::Salvage => Some(0),
        // Nodes finish their jobs, and abandon only those that are stuck.
        Step::Drop(_) | Step::Repair(..) | Step::Report(_) | Step::List(..) | Step::FinishVacate(_) => {
            Some(1)
        }
        Step::Abandon(_) => Some(2),
        Step::EndSalvage | Step::RotateBackups => Some(3),
        Step::Apply(Command::Undelete(_) | Command::Swap(_) | Command::Forge(_), _) => None,
        Step::Apply(Command::Move(..), _) => Some(5),
        Step::Apply(_, Audience::Both) | Step::Confirm(..) => Some(4),
        Step::TakeRebuild(..) | Step::TakeFill(..) | Step::Scrub(..) => Some(6),
        // A disk that is left may have to keep its shards until the repairs are done.
        Step::BeginVacate(..) => Some(7),
        _ => None,
    }
}
