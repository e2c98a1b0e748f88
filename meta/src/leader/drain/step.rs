//! Moves slots from drained and failed disks to other disks.
//!
//! The state has these disks: they are the disks of running tasks. Failed disks come first. Of the slots that are checked, those
//! whose groups have the least tolerance come first. A slot is copied from its disk, which is read and written until the new slot
//! is whole. A slot that is still rebuilding on the disk is completed there first. Disks that are not up give no slots now: they
//! return, or they are out and the [repair](crate::leader::repair) moves their slots. Only a few slots leave one disk at a time, so that
//! it can still serve clients. All disks are emptied at the same time.
//!
//! Each slot goes to the disk that the plan of the drain has chosen. If that disk has no room by then, the slot goes elsewhere.

use std::collections::{BTreeMap, BTreeSet};

use env::StorageError;
use placement::{Cause, Group, Health, Slot, SlotState, tolerance};
use proto::{DiskId, GroupId, SlotIndex};
use state::MetaState;
use state::map::tasks::Task;

use crate::leader::round::{Round, leaving};

/// Slots that one round checks on all disks together, and the least slots that it checks on one disk.
const SLOTS_MAX: usize = 2048;
const SLOTS_PER_DISK_MIN: usize = 4;
/// Slots that leave one disk at a time.
const LEAVING_MAX: usize = 8;

/// Moves slots off these disks. It remembers where the last search ended.
#[derive(Clone, Debug, Default)]
pub(crate) struct Drainer {
    failed: Cursor,
    draining: Cursor,
    /// The disks for which `targets` were planned.
    planned: BTreeSet<DiskId>,
    targets: Targets,
}

/// The planned disk of each slot.
type Targets = BTreeMap<(GroupId, SlotIndex), DiskId>;

/// The place at which the search for a move continues.
#[derive(Clone, Debug, Default)]
struct Cursor {
    /// For each disk, the last group of the last search that found no possible move.
    after: BTreeMap<DiskId, GroupId>,
    /// The number of candidates that the last rounds have tried in vain. They must not keep the later ones from moving.
    tried: usize,
}

struct Candidate<'a> {
    disk: DiskId,
    group: &'a Group,
    slot: SlotIndex,
    tolerated: (u32, u32, u32),
}

impl Drainer {
    /// Plans moves from failed disks first, then from draining ones.
    pub(crate) fn next(&mut self, round: &mut Round<'_>) -> Result<(), StorageError> {
        let state = round.state;
        let disks = state.tasks().running().flat_map(Task::disks).copied();
        let map = state.map();
        let up = disks.filter(|disk| map.disk_health(*disk) == Health::Up);
        let (failed, draining): (BTreeSet<DiskId>, BTreeSet<DiskId>) =
            up.partition(|disk| map.disk_duty(*disk).is_given_up());
        let all = &failed | &draining;
        // A plan needs the space of all disks, and a new leader does not know it at once.
        if all != self.planned && round.conditions.unheard.is_empty() {
            let moves = round.layout().clone().drain(&all).moves;
            self.targets =
                moves.iter().map(|planned| ((planned.group, planned.step.slot), planned.step.to)).collect();
            self.planned = all;
        }
        self.failed.next(round, &failed, &self.targets)?;
        self.draining.next(round, &draining, &self.targets)
    }
}

impl Cursor {
    fn next(
        &mut self,
        round: &mut Round<'_>,
        disks: &BTreeSet<DiskId>,
        targets: &Targets,
    ) -> Result<(), StorageError> {
        let state = round.state;
        self.after.retain(|disk, _| disks.contains(disk));
        let mut candidates = Vec::new();
        // The number of slots that are leaving each disk.
        let mut leaves = BTreeMap::new();
        let quota =
            (SLOTS_MAX / disks.len().max(1)).max(SLOTS_PER_DISK_MIN).min(round.limits.drained_slots_max);
        for disk in disks {
            let under_way = leaving(state, *disk);
            if under_way < LEAVING_MAX {
                candidates.extend(self.to_check(state, *disk).take(quota));
                leaves.insert(*disk, under_way);
            }
        }
        let last: BTreeMap<DiskId, GroupId> =
            candidates.iter().map(|candidate| (candidate.disk, candidate.group.id)).collect();
        candidates.sort_by_key(|candidate| (candidate.tolerated, candidate.group.id, candidate.slot));

        let mut moved = BTreeSet::new();
        let mut tries = 0;
        let tried = std::mem::take(&mut self.tried);
        for (place, Candidate { disk, group, slot, .. }) in candidates.into_iter().enumerate().skip(tried) {
            if round.left() == 0 {
                return Ok(());
            }
            if tries >= round.limits.drain_tries_max {
                if moved.is_empty() {
                    // The next round sees the same candidates, and goes on behind these.
                    self.tried = place;
                    return Ok(());
                }
                break;
            }
            let leaves = leaves.entry(disk).or_default();
            if round.has_move(group.id) || *leaves >= LEAVING_MAX {
                continue;
            }
            tries += 1;
            let planned = targets.get(&(group.id, slot)).copied();
            if round.relocate(group, slot, Cause::Drain(planned))?.is_some() {
                moved.insert(disk);
                *leaves += 1;
            }
        }
        // The search goes on to other slots of a disk only when the present ones cannot move now.
        self.after.extend(last.into_iter().filter(|(disk, _)| !moved.contains(disk)));
        Ok(())
    }

    /// Slots on the disk: those behind the last checked ones, then those before them.
    fn to_check<'a>(&self, state: &'a MetaState, disk: DiskId) -> impl Iterator<Item = Candidate<'a>> {
        let after = self.after.get(&disk).copied();
        let groups = move || state.map().groups_on(disk);
        let behind = groups().filter(move |group| after.is_none_or(|after| group.id > after));
        let around = groups().filter(move |group| after.is_some_and(|after| group.id <= after));
        behind.chain(around).filter_map(move |group| candidate(state, disk, group))
    }
}

fn candidate<'a>(state: &'a MetaState, disk: DiskId, group: &'a Group) -> Option<Candidate<'a>> {
    let map = state.map();
    let profile = map.profiles().get(&group.profile)?;
    let may_go = |slot: &Slot| slot.disk == disk && slot.state == SlotState::Whole;
    let place = group.slots.iter().position(may_go)?;
    let slot = SlotIndex(u8::try_from(place).ok()?);
    let left = tolerance(map, profile, &group.slots, 0);
    Some(Candidate { disk, group, slot, tolerated: (left.disks, left.nodes, left.racks) })
}
