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
//! The garbage table has the shards that an abandoned disk keeps. The disk drops them once it is back and the slot is whole
//! elsewhere. The row of a disk that never returns stays. It does no harm: only that disk gets no slot of the group meanwhile.

use std::collections::BTreeSet;

use env::StorageError;
use placement::{Cause, Group, Health, Slot, tolerance};
use proto::{DiskId, GroupId, SlotIndex, Timestamp};

use super::Round;
use crate::state::MetaState;
use crate::state::work::assign::{can_be_made, spare};

/// Slots that one round checks. Half of them are the most urgent ones, and half are the other slots in turn.
const SLOTS_MAX: usize = 1024;

/// A slot on a disk that is out. The first number is how many further slots its group may lose.
type Ranked = (usize, DiskId, GroupId);

/// Moves slots off these disks. It remembers where the last search ended.
#[derive(Clone, Debug, Default)]
pub(super) struct Replacer {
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
    pub(super) fn next(&mut self, round: &mut Round<'_>) -> Result<(), StorageError> {
        let (state, out) = (round.state, &round.conditions.out);
        if round.left() == 0 || out.is_empty() {
            return Ok(());
        }
        let slots = self.to_check(state, out);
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

    /// Slots on disks that are out: the most urgent ones, then the others, beginning behind the last checked one.
    fn to_check(&self, state: &MetaState, out: &BTreeSet<DiskId>) -> Vec<Ranked> {
        let of_disk = |disk: &DiskId| {
            let disk = *disk;
            // Slots that cannot be reconstructed come last.
            let rank = |group: &Group| spare(state, group).unwrap_or(usize::MAX);
            state.map().groups_on(disk).map(move |group| (rank(group), disk, group.id))
        };
        let mut slots: Vec<Ranked> = out.iter().flat_map(of_disk).collect();
        slots.sort_unstable();
        let urgent = slots.len().min(SLOTS_MAX / 2);
        let (_, others) = slots.split_at_mut(urgent);
        let before = others.partition_point(|slot| self.after.is_some_and(|after| *slot <= after));
        others.rotate_left(before);
        slots.truncate(SLOTS_MAX);
        slots
    }
}

fn candidate<'a>(
    round: &Round<'a>,
    disk: DiskId,
    group: GroupId,
) -> Result<Option<Candidate<'a>>, StorageError> {
    let (state, map, out) = (round.state, round.state.map(), &round.conditions.out);
    let Some(group) = map.groups().get(&group) else { return Ok(None) };
    let Some(profile) = map.profiles().get(&group.profile) else { return Ok(None) };
    let place = group.slots.iter().position(|slot| slot.disk == disk);
    let Some(slot) = place.and_then(|place| u8::try_from(place).ok()).map(SlotIndex) else { return Ok(None) };
    let may_go = match group.slot(slot).ok().and_then(Slot::source) {
        // The slot returns to the disk that has the older shards.
        Some(source) if map.disk_health(source) != Health::Down => true,
        // The source has the older shards, too, and may return soon.
        Some(source) if !out.contains(&source) => false,
        _ => can_be_made(state, round.kv, group)?,
    };
    let left = tolerance(map, profile, &group.slots, 0);
    let since = map.disks().get(&disk).map_or(Timestamp::ZERO, |disk| disk.down_since);
    Ok(may_go.then_some(Candidate { group, slot, tolerated: (left.disks, left.nodes, left.racks), since }))
}
