//! Puts, the writes of recodings, and gets.

use guards::{Commit, Rule};

use super::{Model, Refusal, Taken, possible};
use crate::ids::{Extent, Group, K, Set, Slot};
use crate::metadata::{Row, Version};
use crate::state::{Get, Leader, State, Writer, Writes};

impl Model {
    pub(super) fn open(&self, state: &mut State, extent: Extent) -> Taken {
        possible(state.writers[extent] == Writer::NotBegun)?;
        // `B` and `Y` differ from `A` and `X` only in their names, so one order is enough.
        match extent {
            Extent::A | Extent::X => {}
            Extent::B => possible(state.writers[Extent::A] != Writer::NotBegun)?,
            Extent::Y => possible(state.writers[Extent::X] != Writer::NotBegun)?,
        }
        if extent.group() == Group::New {
            possible(state.metadata().is_stored(Extent::A) && self.in_reach(state, Extent::A).is_readable())?;
        }
        let group = state.metadata().groups[extent.group()];
        let writes = Writes { epoch: group.epoch, disks: group.disks, written: Set::EMPTY };
        state.writers[extent] = Writer::Writing(writes);
        Ok(())
    }

    /// A node refuses a stale epoch only if it has heard of the move. No node of the model has, so no proof rests on that refusal.
    pub(super) fn write(&self, state: &mut State, extent: Extent, slot: Slot) -> Taken {
        let (Writer::Writing(mut writes) | Writer::Late(mut writes)) = state.writers[extent] else {
            return Err(Refusal::Impossible);
        };
        let disk = writes.disks[slot];
        possible(!writes.written.contains(slot) && !state.lost_disks.contains(disk))?;
        self.rules.write(state.vacating(disk, extent.group()) == Some(slot))?;
        state.shards[disk][extent].insert(slot);
        writes.written.insert(slot);
        if let Writer::Writing(_) = state.writers[extent] {
            state.writers[extent] = Writer::Writing(writes);
            state.ledger.excused[extent].remove(slot);
        } else {
            state.writers[extent] = self.after_commit(writes);
        }
        Ok(())
    }

    fn after_commit(&self, writes: Writes) -> Writer {
        if writes.written == self.all_slots() { Writer::Done } else { Writer::Late(writes) }
    }

    pub(super) fn refresh(&self, state: &mut State, extent: Extent) -> Taken {
        let Writer::Writing(writes) = state.writers[extent] else { return Err(Refusal::Impossible) };
        let group = state.metadata().groups[Group::Old];
        possible(extent.group() == Group::Old && writes.epoch != group.epoch)?;
        let written = writes.written - self.moved_since(state, writes.epoch);
        state.writers[extent] = Writer::Writing(Writes { epoch: group.epoch, disks: group.disks, written });
        Ok(())
    }

    fn moved_since(&self, state: &State, epoch: u8) -> Set<Slot> {
        self.slots().filter(|slot| state.metadata().groups[Group::Old].since[*slot] > epoch).collect()
    }

    /// `min_durable` is `k`, the lowest value that a profile can have.
    pub(super) fn commit(&self, state: &mut State, extent: Extent) -> Taken {
        let Writer::Writing(writes) = state.writers[extent] else { return Err(Refusal::Impossible) };
        // A lying leader can acknowledge a put that it never stores, so nothing is promised for such puts.
        possible(extent.group() == Group::Old && state.leader != Leader::Lying)?;
        let missing =
            if self.has(Rule::CommitNamesMissing) { self.all_slots() - writes.written } else { Set::EMPTY };
        self.rules.commit(Commit {
            is_lease_over: state.metadata().expired.contains(extent),
            epoch: writes.epoch.into(),
            group_epoch: state.metadata().groups[Group::Old].epoch.into(),
            moved: self.moved_since(state, writes.epoch).into(),
            written: writes.written.into(),
            claimed: (self.all_slots() - missing).into(),
            min_durable: K.into(),
        })?;

        state.voter.metadata.rows[extent] = Row::Stored { missing };
        state.voter.metadata.versions[extent] = Version::Live;
        state.writers[extent] = self.after_commit(writes);
        state.ledger.acknowledge(extent, self.all_slots(), missing);
        Ok(())
    }

    pub(super) fn sign(&self, state: &mut State, extent: Extent) -> Taken {
        let Writer::Writing(writes) = state.writers[extent] else { return Err(Refusal::Impossible) };
        possible(extent.group() == Group::New)?;
        let written: Set<Slot> =
            self.slots().filter(|slot| state.has(writes.disks[*slot], extent, *slot)).collect();
        self.rules.sign(self.all_slots().into(), written.into())?;
        possible(self.in_reach(state, Extent::A).is_readable())?;
        let epochs = [state.metadata().groups[Group::Old].epoch, writes.epoch];
        state.writers[extent] = Writer::Signed { epochs };
        Ok(())
    }

    pub(super) fn sign_alone(&self, state: &mut State, extent: Extent) -> Taken {
        possible(extent.group() == Group::New && state.writers[extent] == Writer::NotBegun)?;
        self.rules.count_signers(1)?;
        state.writers[extent] = Writer::Signed { epochs: state.metadata().groups.map(|group| group.epoch) };
        Ok(())
    }

    pub(super) fn plan_get(&self, state: &mut State) -> Taken {
        possible(state.get == Get::Idle && state.metadata().versions[Extent::A] == Version::Live)?;
        state.get = Get::Planned(state.metadata().current(Extent::A));
        Ok(())
    }

    pub(super) fn read(&self, state: &mut State) -> Taken {
        let Get::Planned(mut extent) = state.get else { return Err(Refusal::Impossible) };
        if !self.in_reach(state, extent).is_readable() && self.has(Rule::GetPlansAgain) {
            extent = state.metadata().current(Extent::A);
        }
        state.get = if self.in_reach(state, extent).is_readable() { Get::Idle } else { Get::Failed };
        Ok(())
    }
}
