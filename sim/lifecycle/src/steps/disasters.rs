//! Faults of disks, a compromised leader, and the restore of a backup.

use guards::Rule;

use super::{Audience, Model, Refusal, Taken, possible};
use crate::ids::{DISKS_MAX, Disk, Extent, Group, SLOTS_MAX, Set, Slot};
use crate::metadata::{Metadata, Version, Voter};
use crate::state::{Job, Leader, Recovery, State};

/// The epoch after a restore. No configuration has enough moves to reach it.
const EPOCH_OF_RESTORE: u8 = 100;

impl Model {
    pub(super) fn lose_disk(&self, state: &mut State, disk: Disk) -> Taken {
        possible(state.faults_left > 0 && !state.lost_disks.contains(disk))?;
        state.faults_left -= 1;
        state.lost_disks.insert(disk);
        state.jobs[disk] = Job::Idle;
        for extent in Extent::ALL {
            destroy(state, disk, extent);
        }
        Ok(())
    }

    pub(super) fn damage(&self, state: &mut State, disk: Disk, extent: Extent) -> Taken {
        possible(state.faults_left > 0 && !state.shards[disk][extent].is_empty())?;
        state.faults_left -= 1;
        destroy(state, disk, extent);
        Ok(())
    }

    pub(super) fn compromise(&self, state: &mut State) -> Taken {
        possible(state.leader == Leader::Honest)?;
        state.leader = Leader::Lying;
        Ok(())
    }

    /// Raft acknowledges a commit that only the leader and one follower have.
    pub(super) fn compromise_while_lagging(&self, state: &mut State) -> Taken {
        self.require(Rule::FollowersAreCurrent, false)?;
        state.forked = Some(Voter::new(Metadata::EMPTY));
        self.compromise(state)
    }

    /// Operators cannot tell which follower has the better log, so either may survive.
    pub(super) fn replace_leader(&self, state: &mut State, survivor: Audience) -> Taken {
        possible(state.leader == Leader::Lying)?;
        let [first, second] = state.followers().map(|voter| voter.metadata.expired);
        match (survivor, state.forked.take()) {
            (Audience::Both, None) | (Audience::First, Some(_)) => {}
            (Audience::Second, Some(second)) => state.voter = second,
            _ => return Err(Refusal::Impossible),
        }
        // A time that a majority has signed has really passed, so the new leader's clock is beyond it.
        if self.has(Rule::TimeNeedsSignatures) {
            state.voter.metadata.expired = first | second;
        }
        state.leader = Leader::Replaced;
        Ok(())
    }

    pub(super) fn back_up(&self, state: &mut State) -> Taken {
        possible(state.recovery == Recovery::NotBegun)?;
        self.require(Rule::BackupIsHonest, state.leader != Leader::Lying)?;
        state.recovery = Recovery::Kept(*state.metadata());
        Ok(())
    }

    /// The age of a backup matters only if it lacks a swap.
    pub(super) fn rotate_backups(&self, state: &mut State) -> Taken {
        let Recovery::Kept(backup) = state.recovery else { return Err(Refusal::Impossible) };
        possible(backup.forwarding.is_none() && state.metadata().forwarding.is_some())?;
        state.recovery = Recovery::OlderCopy(backup);
        Ok(())
    }

    /// The voters forget their past. Clients and nodes go on with what they know.
    pub(super) fn restore(&self, state: &mut State) -> Taken {
        let (Recovery::Kept(mut restored) | Recovery::OlderCopy(mut restored)) = state.recovery else {
            return Err(Refusal::Impossible);
        };
        possible(state.leader != Leader::Lying)?;
        let lost = *state.metadata();
        for extent in Extent::ALL {
            let [then, now] = [restored, lost].map(|metadata| metadata.groups[extent.group()]);
            if restored.is_stored(extent) {
                let moved = self.slots().filter(|slot| then.since[*slot] != now.since[*slot]);
                state.ledger.displaced[extent] = moved.collect();
            }
        }
        if let Recovery::OlderCopy(_) = state.recovery {
            state.ledger.displaced[Extent::A] = self.all_slots();
        }

        if self.has(Rule::RestoreSparesOrphans) {
            restored.spared = Set::from_iter(Extent::ALL) - restored.expired;
        }
        // Cluster time follows the clocks, which the restore does not set back.
        restored.expired = lost.expired;
        if self.has(Rule::RestoreRaisesEpochs) {
            for group in &mut restored.groups {
                group.epoch = EPOCH_OF_RESTORE;
                group.since = [EPOCH_OF_RESTORE; SLOTS_MAX];
            }
        }
        state.voter = Voter::new(restored);
        state.recovery = Recovery::Restored;
        Ok(())
    }

    pub(super) fn salvage(&self, state: &mut State) -> Taken {
        possible(state.recovery == Recovery::Restored)?;
        if self.has(Rule::NodesRestartAfterRestore) {
            state.jobs = [Job::Idle; DISKS_MAX];
        }
        // An object that the metadata lacks is put again. That is a put like any other, which the model does not follow.
        for extent in Extent::PUTS {
            if state.metadata().versions[extent] == Version::Absent {
                state.ledger.owed.remove(extent);
            }
        }
        let is_named = state.metadata().is_stored(Extent::A) && state.metadata().forwarding.is_none();
        let has_source = Extent::SUCCESSORS.iter().any(|it| state.on_disks(*it).is_readable());
        if is_named && has_source && self.has(Rule::SalvageRewritesOld) {
            for slot in self.slots() {
                rewrite_old(state, slot);
            }
        }
        state.recovery = Recovery::Salvaged;
        Ok(())
    }

    /// The model assumes that operators salvage in time.
    pub(super) fn end_salvage(&self, state: &mut State) -> Taken {
        possible(state.recovery == Recovery::Salvaged)?;
        state.voter.metadata.spared = Set::EMPTY;
        if let Some(second) = &mut state.forked {
            second.metadata.spared = Set::EMPTY;
        }
        state.recovery = Recovery::Over;
        Ok(())
    }
}

fn destroy(state: &mut State, disk: Disk, extent: Extent) {
    state.ledger.excused[extent] = state.ledger.excused[extent] | state.shards[disk][extent];
    state.shards[disk][extent] = Set::EMPTY;
}

fn rewrite_old(state: &mut State, slot: Slot) {
    let disk = state.metadata().groups[Group::Old].disks[slot];
    if state.lost_disks.contains(disk) {
        state.ledger.excused[Extent::A].insert(slot);
    } else {
        state.shards[disk][Extent::A].insert(slot);
        state.ledger.repaired(Extent::A, slot);
    }
}
