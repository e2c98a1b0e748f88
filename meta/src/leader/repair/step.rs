//! Disks that stay away: their slots go to other disks.
//!
//! A slot whose disk is gone is reconstructed from the other slots. So it moves only while every extent of the group, if there is
//! any, has `k` shards in reach. Otherwise the absent disks may have the last shards. The slot then waits for them and does not
//! change.
//!
//! Slots whose groups tolerate the fewest further failures go first. Each round ranks all slots roughly, and computes the exact
//! tolerance of the first ones. Some of these may be unable to move for long, so a part of each round checks the other slots in
//! turn.
//!
//! A disk that is expected back keeps its slots, except those of groups that a further failure has left without any tolerance.
//!
//! The garbage table has the shards that an abandoned disk keeps. The disk drops them once it is back and the slot is whole
//! elsewhere. The row of a disk that never returns stays. It does no harm: only that disk gets no slot of the group meanwhile.

use env::StorageError;
use placement::{AdminState, Cause, Group, Health, Slot, SlotState, tolerance};
use proto::{DiskId, GroupId, SlotIndex, Timestamp};
use state::MetaState;
use state::map::work::assign::{can_be_made, spare};

use crate::leader::round::{DiskConditions, Round};

/// A slot that has to leave its disk. The first number is how many further slots its group may lose.
type Ranked = (usize, DiskId, GroupId);

/// Moves slots off these disks. It remembers where the last search ended.
#[derive(Clone, Debug, Default)]
pub(crate) struct Replacer {
    after: Option<Ranked>,
}

/// A slot that may move, and the number of domains of each kind that its group can still lose.
struct Candidate<'a> {
    group: &'a Group,
    slot: SlotIndex,
    tolerated: (u32, u32, u32),
    /// When the slot's disk went down.
    since: Timestamp,
}

impl Replacer {
    /// Plans moves off the disks that are out. Slots whose groups have the least tolerance come first, then those that were lost
    /// first. The next search continues after these slots once none of them can move any more.
    pub(crate) fn next(&mut self, round: &mut Round<'_>) -> Result<(), StorageError> {
        if round.left() == 0 {
            return Ok(());
        }
        let slots = self.to_check(round.state, round.conditions, round.limits.lost_slots_max);
        let mut candidates: Vec<Candidate<'_>> = Vec::new();
        for (_, disk, group) in &slots {
            candidates.extend(candidate(round, *disk, *group)?);
        }
        candidates
            .sort_by_key(|Candidate { group, slot, tolerated, since }| (*tolerated, *since, group.id, *slot));
        for Candidate { group, slot, .. } in candidates {
            if round.left() == 0 {
                return Ok(());
            }
            // A group moves only once in a round: the first move raises the epoch, and a second one would name the old epoch.
            if !round.has_move(group.id) {
                round.relocate(group, slot, Cause::Repair)?;
            }
        }
        self.after = slots.last().copied();
        Ok(())
    }

    /// Slots that have to leave their disks: the most urgent ones, then the others, beginning behind the last checked one.
    fn to_check(&self, state: &MetaState, conditions: &DiskConditions, slots_max: usize) -> Vec<Ranked> {
        let mut slots: Vec<Ranked> = Vec::new();
        for &disk in conditions.out.union(&conditions.expected) {
            for group in state.map().groups_on(disk) {
                if must_leave(state, conditions, disk, group) {
                    // Slots that cannot be reconstructed come last.
                    slots.push((spare(state, group).unwrap_or(usize::MAX), disk, group.id));
                }
            }
        }
        slots.sort_unstable();
        // The first half keeps its rank. The others take turns, in case the urgent ones cannot move.
        let urgent = slots.len().min(slots_max / 2);
        let (_, others) = slots.split_at_mut(urgent);
        let before = others.partition_point(|slot| self.after.is_some_and(|after| *slot <= after));
        others.rotate_left(before);
        slots.truncate(slots_max);
        slots
    }
}

/// Whether the cluster no longer waits for this disk's slot of the group.
fn must_leave(state: &MetaState, conditions: &DiskConditions, disk: DiskId, group: &Group) -> bool {
    conditions.out.contains(&disk)
        || (conditions.expected.contains(&disk) && is_endangered(state, conditions, group))
}

/// Whether the group has lost a slot for good, and tolerates no further failure.
fn is_endangered(state: &MetaState, conditions: &DiskConditions, group: &Group) -> bool {
    let is_lost = |slot: &Slot| {
        slot.state == SlotState::Rebuilding { source: None }
            || slot.disks().any(|disk| conditions.out.contains(&disk))
    };
    group.slots.iter().any(is_lost) && spare(state, group) == Some(0)
}

/// Whether an operator has said that the disk will not return.
fn is_given_up(state: &MetaState, disk: DiskId) -> bool {
    let is_failed = state.map().disks().get(&disk).is_some_and(|disk| disk.duty == AdminState::Failed);
    is_failed && state.map().disk_health(disk) == Health::Down
}

/// Whether the group stays unreadable even if all disks return that were not given up. Only a vault can then give its shards back,
/// and they need new places for that.
fn is_beyond_repair(state: &MetaState, group: &Group) -> bool {
    let may_return = |slot: &Slot| match slot.state {
        SlotState::Whole => !is_given_up(state, slot.disk),
        SlotState::Rebuilding { source } => source.is_some_and(|source| !is_given_up(state, source)),
    };
    let slots =
        group.indexed_slots().filter(|(_, slot)| may_return(slot)).map(|(index, _)| 1_u32 << index.0).sum();
    state.map().profiles().get(&group.profile).is_some_and(|profile| !profile.can_read(slots))
}

fn candidate<'a>(
    round: &Round<'a>,
    disk: DiskId,
    group: GroupId,
) -> Result<Option<Candidate<'a>>, StorageError> {
    let Round { state, conditions, .. } = *round;
    let map = state.map();
    let Some(group) = map.groups().get(&group) else { return Ok(None) };
    let Some(profile) = map.profiles().get(&group.profile) else { return Ok(None) };
    let place = group.slots.iter().position(|slot| slot.disk == disk);
    let Some(slot) = place.and_then(|place| u8::try_from(place).ok()).map(SlotIndex) else { return Ok(None) };
    let may_go = match group.slot(slot).ok().and_then(Slot::source) {
        // The slot returns to the disk that has the older shards.
        Some(source) if map.disk_health(source) != Health::Down => true,
        // The source has the older shards, too, and may return soon.
        Some(source) if !must_leave(state, conditions, source, group) => false,
        _ => {
            can_be_made(state, round.kv, group)?
                || (is_given_up(state, disk) && is_beyond_repair(state, group))
        }
    };
    if !may_go {
        return Ok(None);
    }
    let left = tolerance(map, profile, &group.slots, 0);
    let since = map.disks().get(&disk).map_or(Timestamp::ZERO, |disk| disk.down_since);
    Ok(Some(Candidate { group, slot, tolerated: (left.disks, left.nodes, left.racks), since }))
}
