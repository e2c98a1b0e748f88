//! The two ways in which a node drops shards: a whole extent on the word of the voters, and a slot that has moved away.

use super::{Model, Refusal, Taken, possible};
use crate::ids::{Disk, Extent, Group, Set, Slot};
use crate::metadata::{Answer, Forwarding, Metadata, Row, Voter};
use crate::rules::Rule;
use crate::state::{Job, Leader, State, Writer};

impl Model {
    /// The answer of an honest voter in this state. `None` means that the shards have to stay.
    pub(crate) fn answer(&self, metadata: &Metadata, extent: Extent) -> Option<Answer> {
        let is_lease_over = metadata.expired.contains(extent) && !metadata.spared.contains(extent);
        let is_successor = extent.group() == Group::New;
        if is_successor && !is_lease_over && self.has(Rule::SuccessorStaysInLease) {
            return None;
        }
        if let Some(Forwarding { successor, is_released: true }) = metadata.forwarding
            && extent == Extent::A
        {
            let answer = if successor == Extent::X { Answer::ReleasedForX } else { Answer::ReleasedForY };
            return Some(if self.has(Rule::ReleasedNeedsAllVoters) { answer } else { Answer::Unneeded });
        }
        let all_voters_by = match metadata.rows[extent] {
            Row::Stored { .. } => return None,
            Row::Absent if !is_lease_over && self.has(Rule::OrphanWaitsForLease) => return None,
            Row::Absent => Rule::OrphanedSuccessorNeedsAllVoters,
            Row::Garbage => Rule::GarbageSuccessorNeedsAllVoters,
        };
        Some(if is_successor && self.has(all_voters_by) { Answer::NoSwap } else { Answer::Unneeded })
    }

    /// Adds the answers of the followers' present states to those of their past.
    pub(super) fn remember_answers(&self, state: &mut State) {
        let writers = &state.writers;
        let remember = |voter: &mut Voter| {
            for extent in Extent::ALL {
                if writers[extent] != Writer::NotBegun
                    && let Some(answer) = self.answer(&voter.metadata, extent)
                {
                    voter.answers[extent].insert(answer);
                }
            }
        };
        remember(&mut state.voter);
        if let Some(forked) = &mut state.forked {
            remember(forked);
            if *forked == state.voter {
                state.forked = None;
            }
        }
    }

    /// Whether a node can collect enough votes for this answer. A lying leader gives any answer, so a lying follower adds nothing.
    pub(crate) fn check_votes(&self, state: &State, extent: Extent, answer: Answer) -> Taken {
        let [first, second] = state.followers().map(|voter| voter.answers[extent].contains(answer));
        let leader = first || state.leader == Leader::Lying;
        let votes = u8::from(leader) + u8::from(first) + u8::from(second);
        possible(votes > 0)?;
        match answer {
            Answer::Unneeded => self.require(Rule::DropNeedsMajority, votes >= 2),
            _ if votes == 3 => Ok(()),
            Answer::NoSwap => Err(Refusal::Rule(Rule::OrphanedSuccessorNeedsAllVoters)),
            Answer::ReleasedForX | Answer::ReleasedForY => Err(Refusal::Rule(Rule::ReleasedNeedsAllVoters)),
        }
    }

    pub(super) fn confirm(&self, state: &mut State, disk: Disk, extent: Extent, answer: Answer) -> Taken {
        possible(!state.shards[disk][extent].is_empty() && state.is_idle(disk))?;
        self.check_votes(state, extent, answer)?;
        state.jobs[disk] = Job::Drop(extent);
        Ok(())
    }

    pub(super) fn drop_extent(&self, state: &mut State, disk: Disk) -> Taken {
        let Job::Drop(extent) = state.jobs[disk] else { return Err(Refusal::Impossible) };
        state.shards[disk][extent] = Set::EMPTY;
        state.jobs[disk] = Job::Idle;
        Ok(())
    }

    /// The order to leave a slot may be old or repeated. So the node may begin as soon as the slot is elsewhere, even before it is
    /// rebuilt there, and the slot may return meanwhile.
    pub(super) fn begin_vacate(&self, state: &mut State, disk: Disk, group: Group, slot: Slot) -> Taken {
        let has_moved = state.metadata().groups[group].disks[slot] != disk;
        possible((has_moved || self.lies_about_places(state)) && state.is_idle(disk))?;
        possible(held(state, disk, group, slot).next().is_some())?;
        state.jobs[disk] = Job::Vacate { group, slot, staying: None };
        Ok(())
    }

    fn lies_about_places(&self, state: &State) -> bool {
        self.bounds.false_places && state.leader == Leader::Lying
    }

    pub(super) fn list(&self, state: &mut State, disk: Disk, other: Disk) -> Taken {
        let Job::Vacate { group, slot, staying: None } = state.jobs[disk] else {
            return Err(Refusal::Impossible);
        };
        possible(state.metadata().groups[group].disks[slot] == other || self.lies_about_places(state))?;
        self.require(Rule::VacatingListsNothing, state.vacating(other, group).is_none())?;
        let mut staying = Set::EMPTY;
        for extent in held(state, disk, group, slot) {
            let is_unneeded = Answer::ALL.iter().any(|it| self.check_votes(state, extent, *it).is_ok());
            if !state.has(other, extent, slot) && !is_unneeded && self.has(Rule::VacateNeedsListing) {
                staying.insert(extent);
            }
        }
        state.jobs[disk] = Job::Vacate { group, slot, staying: Some(staying) };
        Ok(())
    }

    /// The node drops all other shards of the slot, also one that has arrived since the listing.
    pub(super) fn finish_vacate(&self, state: &mut State, disk: Disk) -> Taken {
        let Job::Vacate { group, slot, staying: Some(staying) } = state.jobs[disk] else {
            return Err(Refusal::Impossible);
        };
        for extent in Extent::ALL {
            if extent.group() == group && !staying.contains(extent) {
                state.shards[disk][extent].remove(slot);
            }
        }
        state.jobs[disk] = Job::Idle;
        Ok(())
    }
}

fn held(state: &State, disk: Disk, group: Group, slot: Slot) -> impl Iterator<Item = Extent> {
    Extent::ALL.into_iter().filter(move |extent| extent.group() == group && state.has(disk, *extent, slot))
}
