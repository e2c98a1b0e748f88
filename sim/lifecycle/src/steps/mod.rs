//! The steps of the cluster. The conditions of those that honest daemons take are in [`guards`].
//!
//! A step is atomic. So each act that rests on an answer takes two steps, between which anything else can happen: a write and its
//! commit, a repair and its report, a confirmation and its drop.

mod candidates;
mod commands;
mod disasters;
mod drops;
mod repairs;
mod writes;

pub use commands::{Audience, Command, Forgery};

use guards::{Rule, Rules};

use crate::bounds::Bounds;
use crate::ids::{DISKS_MAX, Disk, EXTENTS, Extent, Group, K, Set, Slot};
use crate::metadata::{Metadata, Row, Version, Voter};
use crate::promises::Ledger;
use crate::state::{Get, Job, Leader, Recovery, State, Writer};

/// One thing that happens. A step that begins with a disk is taken by the node of that disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// A client or a recoding node gets a lease, and the places of its group.
    Open(Extent),
    /// A shard reaches the disk that its writer knows for the slot.
    Write(Extent, Slot),
    /// A client learns that slots have moved, and will write them again.
    Refresh(Extent),
    /// A client commits its put, and gets a receipt.
    Commit(Extent),
    /// A second node compares the new shards of a recoding with the old ones, and both nodes sign.
    Sign(Extent),
    /// A lying node signs a recoding that it has not written.
    SignAlone(Extent),
    /// A client looks up the version that names `A`.
    PlanGet,
    /// That client reads the shards.
    Read,

    /// The leader's command is applied.
    Apply(Command, Audience),

    /// A node finds that its slot lacks a shard, and reports that.
    Scrub(Disk, Extent),
    /// A node takes the work to reconstruct a missing shard.
    TakeFill(Disk, Extent),
    /// A node takes the work to rebuild its new slot, and lists the extents of the group.
    TakeRebuild(Disk, Group),
    /// A node copies or reconstructs one shard of its work.
    Repair(Disk, Extent),
    /// The report of a finished repair is applied.
    Report(Disk),

    /// A node asks the voters about an extent, and enough of them give this answer.
    Confirm(Disk, Extent, crate::metadata::Answer),
    /// A node drops the extent that was confirmed.
    Drop(Disk),
    /// A node begins to leave a slot.
    BeginVacate(Disk, Group, Slot),
    /// The first node asks the second one, which the leader names as the slot's new disk, for its shards.
    List(Disk, Disk),
    /// A node drops the shards of the slot that need not stay.
    FinishVacate(Disk),
    /// A node forgets its job, because it restarts or a call times out.
    Abandon(Disk),

    /// A disk is lost for good.
    LoseDisk(Disk),
    /// The shards of one extent on a disk are destroyed, and nobody notices yet.
    Damage(Disk, Extent),
    /// An intruder takes over the leader.
    Compromise,
    /// The same, while the second follower has not yet received any entry.
    CompromiseWhileLagging,
    /// Operators shut the lying leader out, and all voters get the state of this follower.
    ReplaceLeader(Audience),
    /// Operators back up the metadata.
    BackUp,
    /// Newer backups take the place of that one, of which operators keep a copy.
    RotateBackups,
    /// All voters are lost, and operators restore the backup.
    Restore,
    /// Operators restart the nodes, and salvage.
    Salvage,
    /// The 7 days after the restore end.
    EndSalvage,
}

/// Why a step cannot be taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The step has no meaning in this state, such as the drop of a node that has no confirmation.
    Impossible,
    /// This rule forbids the step.
    Rule(Rule),
}

impl From<guards::Refusal> for Refusal {
    fn from(refusal: guards::Refusal) -> Self {
        match refusal {
            guards::Refusal::Rule(rule) => Self::Rule(rule),
            guards::Refusal::Premise(_) => Self::Impossible,
        }
    }
}

type Taken = Result<(), Refusal>;

fn possible(condition: bool) -> Taken {
    if condition { Ok(()) } else { Err(Refusal::Impossible) }
}

/// The bounds of a cluster, and the rules that it keeps.
#[derive(Clone, Copy, Debug)]
pub struct Model {
    pub(crate) bounds: Bounds,
    rules: Rules,
}

impl Model {
    /// A cluster with all rules of the product, and all assumptions.
    pub fn new(bounds: Bounds) -> Self {
        Self { bounds, rules: Rules::of_product() }
    }

    /// The same cluster without one rule.
    #[must_use]
    pub fn without(self, rule: Rule) -> Self {
        Self { rules: self.rules.without(rule), ..self }
    }

    /// The first state.
    pub fn start(&self) -> State {
        let mut state = State {
            voter: Voter::new(Metadata::EMPTY),
            forked: None,
            leader: Leader::Honest,
            shards: [[Set::EMPTY; EXTENTS]; DISKS_MAX],
            jobs: [Job::Idle; DISKS_MAX],
            lost_disks: Set::EMPTY,
            writers: [Writer::NotBegun; EXTENTS],
            get: Get::Idle,
            recovery: Recovery::NotBegun,
            ledger: Ledger::EMPTY,
            moves_left: self.bounds.moves,
            faults_left: self.bounds.faults,
        };
        if self.bounds.begins_with_a {
            let metadata = &mut state.voter.metadata;
            metadata.versions[Extent::A] = Version::Live;
            metadata.rows[Extent::A] = Row::Stored { missing: Set::EMPTY };
            metadata.expired.insert(Extent::A);
            for slot in self.slots() {
                state.shards[metadata.groups[Group::Old].disks[slot]][Extent::A].insert(slot);
            }
            state.writers[Extent::A] = Writer::Done;
            state.ledger.owed.insert(Extent::A);
        }
        state
    }

    /// The state after a step. The bounds on moves and faults apply, and the other features limit only [`Self::candidates`].
    ///
    /// # Errors
    ///
    /// When the step is not allowed in this state.
    #[inline]
    pub fn next(&self, state: &State, step: Step) -> Result<State, Refusal> {
        let mut next = *state;
        self.take(&mut next, step)?;
        self.remember_answers(&mut next);
        Ok(next)
    }

    fn take(&self, state: &mut State, step: Step) -> Taken {
        match step {
            Step::Open(extent) => self.open(state, extent),
            Step::Write(extent, slot) => self.write(state, extent, slot),
            Step::Refresh(extent) => self.refresh(state, extent),
            Step::Commit(extent) => self.commit(state, extent),
            Step::Sign(extent) => self.sign(state, extent),
            Step::SignAlone(extent) => self.sign_alone(state, extent),
            Step::PlanGet => self.plan_get(state),
            Step::Read => self.read(state),
            Step::Apply(command, audience) => self.propose(state, command, audience),
            Step::Scrub(disk, extent) => self.scrub(state, disk, extent),
            Step::TakeFill(disk, extent) => self.take_fill(state, disk, extent),
            Step::TakeRebuild(disk, group) => self.take_rebuild(state, disk, group),
            Step::Repair(disk, extent) => self.repair(state, disk, extent),
            Step::Report(disk) => self.report(state, disk),
            Step::Confirm(disk, extent, answer) => self.confirm(state, disk, extent, answer),
            Step::Drop(disk) => self.drop_extent(state, disk),
            Step::BeginVacate(disk, group, slot) => self.begin_vacate(state, disk, group, slot),
            Step::List(disk, other) => self.list(state, disk, other),
            Step::FinishVacate(disk) => self.finish_vacate(state, disk),
            Step::Abandon(disk) => self.abandon(state, disk),
            Step::LoseDisk(disk) => self.lose_disk(state, disk),
            Step::Damage(disk, extent) => self.damage(state, disk, extent),
            Step::Compromise => self.compromise(state),
            Step::CompromiseWhileLagging => self.compromise_while_lagging(state),
            Step::ReplaceLeader(survivor) => self.replace_leader(state, survivor),
            Step::BackUp => self.back_up(state),
            Step::RotateBackups => self.rotate_backups(state),
            Step::Restore => self.restore(state),
            Step::Salvage => self.salvage(state),
            Step::EndSalvage => self.end_salvage(state),
        }
    }

    pub(crate) fn has(&self, rule: Rule) -> bool {
        self.rules.has(rule)
    }

    /// Refuses a step that breaks a rule, unless the rule is left out.
    fn require(&self, rule: Rule, is_kept: bool) -> Taken {
        Ok(self.rules.require(rule, is_kept)?)
    }

    pub(crate) fn disks(&self) -> impl Iterator<Item = Disk> + use<> {
        (0..self.bounds.disks).map(Disk)
    }

    pub(crate) fn slots(&self) -> impl Iterator<Item = Slot> + use<> {
        (0..K + self.bounds.m).map(Slot)
    }

    pub(crate) fn all_slots(&self) -> Set<Slot> {
        self.slots().collect()
    }

    /// The slot of the group that the metadata has on this disk.
    pub(crate) fn slot_on(&self, metadata: &Metadata, group: Group, disk: Disk) -> Option<Slot> {
        self.slots().find(|slot| metadata.groups[group].disks[*slot] == disk)
    }

    /// The slots whose shards a reader finds. It asks the disk of each slot. Only for a slot that is rebuilding, or that the extent
    /// misses, it also asks the former disks.
    pub(crate) fn in_reach(&self, state: &State, extent: Extent) -> Set<Slot> {
        let metadata = state.metadata();
        let disks = metadata.groups[extent.group()].disks;
        let in_place: Set<Slot> =
            self.slots().filter(|slot| state.has(disks[*slot], extent, *slot)).collect();
        let complete = self.all_slots() - metadata.incomplete(extent);
        in_place | (state.on_disks(extent) - complete)
    }
}
