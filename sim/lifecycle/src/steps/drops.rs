//! The two ways in which a node drops shards: a whole extent on the word of the voters, and a slot that has moved away.

use guards::{ExtentView, LeftShard, Votes};

use super::{Model, Refusal, Taken, possible};
use crate::ids::{Disk, Extent, Group, Set, Slot};
use crate::metadata::{Answer, Forwarding, Metadata, Voter};
use crate::state::{Job, Leader, State, Writer};

impl Model {
    /// The answer of an honest voter in this state. `None` means that the shards have to stay.
    pub(crate) fn answer(&self, metadata: &Metadata, extent: Extent) -> Option<Answer> {
        let released_for = match metadata.forwarding {
            Some(Forwarding { successor, is_released: true }) if extent == Extent::A => Some(successor),
            _ => None,
        };
        let answer = self.rules.answer(ExtentView {
            row: metadata.rows[extent].into(),
            is_successor: extent.group() == Group::New,
            is_lease_over: metadata.expired.contains(extent) && !metadata.spared.contains(extent),
            released_for,
        });
        answer.ok().map(Answer::from)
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
        let given = usize::from(leader) + usize::from(first) + usize::from(second);
        possible(given > 0)?;
        Ok(self.rules.confirm::<Extent>(&answer.into(), Votes { given, voters: 3 })?)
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
        self.rules.list(state.vacating(other, group).is_some())?;
        let mut staying = Set::EMPTY;
        for extent in held(state, disk, group, slot) {
            let shard = LeftShard {
                is_listed: state.has(other, extent, slot),
                is_confirmed: Answer::ALL.iter().any(|it| self.check_votes(state, extent, *it).is_ok()),
            };
            if self.rules.vacate(shard).is_err() {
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
