//! Scrubs, the repair of missing shards, and the rebuild of slots that have moved.

use guards::{Report, Rule};

use super::{Model, Refusal, Taken, possible};
use crate::ids::{Disk, Extent, Group, Set, Slot};
use crate::state::{Job, Leader, Repair, State};

impl Model {
    /// The slot of the group that the metadata has on this disk, if the node is free to work on it.
    fn own_slot(&self, state: &State, disk: Disk, group: Group) -> Result<Slot, Refusal> {
        possible(state.is_idle(disk))?;
        self.slot_on(state.metadata(), group, disk).ok_or(Refusal::Impossible)
    }

    /// Whether a former disk has the shard, or the other slots have enough shards to reconstruct it.
    pub(crate) fn can_repair(&self, state: &State, extent: Extent, slot: Slot) -> bool {
        let in_reach = self.in_reach(state, extent);
        in_reach.contains(slot) || in_reach.is_readable()
    }

    pub(super) fn scrub(&self, state: &mut State, disk: Disk, extent: Extent) -> Taken {
        possible(state.metadata().is_stored(extent) && self.has(Rule::MaskRecordsDamage))?;
        let slot = self.own_slot(state, disk, extent.group())?;
        possible(!state.has(disk, extent, slot) && !state.metadata().incomplete(extent).contains(slot))?;
        state.voter.metadata.change_mask(extent, |missing| missing.insert(slot));
        Ok(())
    }

    pub(super) fn take_fill(&self, state: &mut State, disk: Disk, extent: Extent) -> Taken {
        let group = extent.group();
        let slot = self.own_slot(state, disk, group)?;
        possible(state.metadata().missing(extent).contains(slot) && self.can_repair(state, extent, slot))?;
        let epoch = state.metadata().groups[group].epoch;
        let left = Set::from_iter([extent]);
        state.jobs[disk] = Job::Repair(Repair { group, slot, epoch, fills: Some(extent), left });
        Ok(())
    }

    /// The rebuild covers neither the extents that are committed later, nor those that already miss the slot.
    pub(super) fn take_rebuild(&self, state: &mut State, disk: Disk, group: Group) -> Taken {
        let slot = self.own_slot(state, disk, group)?;
        let metadata = state.metadata();
        possible(metadata.groups[group].rebuilding.contains(slot))?;
        let epoch = metadata.groups[group].epoch;
        let left = metadata.stored_in(group).filter(|it| !metadata.missing(*it).contains(slot)).collect();
        state.jobs[disk] = Job::Repair(Repair { group, slot, epoch, fills: None, left });
        Ok(())
    }

    pub(super) fn repair(&self, state: &mut State, disk: Disk, extent: Extent) -> Taken {
        let Job::Repair(mut repair) = state.jobs[disk] else { return Err(Refusal::Impossible) };
        possible(repair.left.contains(extent))?;
        if self.can_repair(state, extent, repair.slot) {
            state.shards[disk][extent].insert(repair.slot);
        } else {
            // One extent that cannot be repaired must not keep the slot from being whole.
            possible(repair.fills.is_none())?;
            state.voter.metadata.change_mask(extent, |missing| missing.insert(repair.slot));
        }
        repair.left.remove(extent);
        state.jobs[disk] = Job::Repair(repair);
        Ok(())
    }

    pub(super) fn report(&self, state: &mut State, disk: Disk) -> Taken {
        let Job::Repair(Repair { group, slot, epoch, fills, left }) = state.jobs[disk] else {
            return Err(Refusal::Impossible);
        };
        self.rules.finish_repair(!left.is_empty())?;
        let placement = state.metadata().groups[group];
        self.rules.report(Report {
            is_on_disk: placement.disks[slot] == disk,
            epoch: epoch.into(),
            since_epoch: placement.since[slot].into(),
            group_epoch: placement.epoch.into(),
        })?;
        match fills {
            Some(extent) => state.voter.metadata.change_mask(extent, |missing| missing.remove(slot)),
            None => state.voter.metadata.groups[group].rebuilding.remove(slot),
        }
        state.jobs[disk] = Job::Idle;

        // The cluster now counts the shards as repaired, so it has to keep them. A shard that a new fault has destroyed stays excused.
        for extent in Extent::ALL {
            let is_reported = fills.map_or(extent.group() == group, |filled| filled == extent);
            if is_reported && state.has(disk, extent, slot) && state.leader != Leader::Lying {
                state.ledger.repaired(extent, slot);
            }
        }
        Ok(())
    }

    pub(super) fn abandon(&self, state: &mut State, disk: Disk) -> Taken {
        possible(state.jobs[disk] != Job::Idle)?;
        state.jobs[disk] = Job::Idle;
        Ok(())
    }
}
