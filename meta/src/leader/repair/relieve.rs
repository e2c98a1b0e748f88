//! Disks without room for shards that they should reconstruct: some of their slots go to other disks.
//!
//! Without a move, a slot would miss these shards for ever. So the slot moves to a disk with room. The new disk copies the
//! existing shards and reconstructs the missing ones. Then the full disk drops its shards, which makes room for other slots. So
//! only a few slots leave a disk at a time. If no other disk may take the slot, it stays, and its node keeps trying.
//!
//! A slot that is still rebuilding on the disk stays, too: its sources are on other disks, and only this disk has the shards
//! written since the move began. If the disk has no room for the rest of a slot without a source, its node reports the missing
//! extents. The slot then counts as rebuilt, and may move.

use std::cmp::Reverse;

use env::StorageError;
use placement::{Cause, Health};
use proto::{DiskId, GroupId};
use tracing::info;

use crate::leader::round::{DiskConditions, Round, leaving};

/// Slots that leave one disk at a time.
const LEAVING_MAX: usize = 4;

/// Moves slots off these disks. It remembers where the last search ended.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reliever {
    after: Option<(DiskId, GroupId)>,
}

impl Reliever {
    /// Plans moves of slots whose repair does not fit on their disk.
    pub(crate) fn next(&mut self, round: &mut Round<'_>) -> Result<(), StorageError> {
        let mut relieved = Vec::new();
        for pair @ (disk, group) in self.to_check(round.conditions, round.limits.crowded_slots_max) {
            if round.left() == 0 {
                break;
            }
            self.after = Some(pair);
            let leaves = relieved.iter().filter(|from| **from == disk).count() + leaving(round.state, disk);
            if !round.has_move(group) && leaves < LEAVING_MAX && relieve(round, disk, group)? {
                relieved.push(disk);
            }
        }
        Ok(())
    }

    /// Slots without room: those behind the last checked one, then those before it.
    fn to_check(&self, conditions: &DiskConditions, slots_max: usize) -> Vec<(DiskId, GroupId)> {
        let pairs = || conditions.without_room.iter().copied();
        let behind = pairs().filter(|pair| self.after.is_none_or(|after| *pair > after));
        let around = pairs().filter(|pair| self.after.is_some_and(|after| *pair <= after));
        behind.chain(around).take(slots_max).collect()
    }
}

/// Plans the move of the disk's slot in the group, if that slot still lacks shards. A slot that is being copied to the disk cannot
/// move, so the largest other slot makes room for it. Returns whether a move was planned.
fn relieve(round: &mut Round<'_>, disk: DiskId, group: GroupId) -> Result<bool, StorageError> {
    let state = round.state;
    let map = state.map();
    // The report may be older than the map. And nothing can be copied from a disk that is down.
    let Some(group) = map.groups().get(&group) else { return Ok(false) };
    if map.disk_health(disk) != Health::Up {
        return Ok(false);
    }
    let mut groups = Vec::new();
    if state.work().misses(disk, group.id) {
        groups.push(group);
    }
    let is_arriving = group.slot_on(disk).is_some_and(|(_, slot)| slot.source().is_some());
    if is_arriving && leaving(state, disk) == 0 {
        let others =
            map.groups_on(disk).filter(|other| state.slot_bytes(other.id) > 0 && !round.has_move(other.id));
        groups.extend(others);
        groups.sort_by_cached_key(|other| Reverse(state.slot_bytes(other.id)));
    }
    for group in groups {
        let Some((slot, _)) = group.slot_on(disk) else { continue };
        if let Some(to) = round.relocate(group, slot, Cause::Drain(None))? {
            info!(group = %group.id, %slot, %disk, %to, "slot leaves a disk without room for its repair");
            return Ok(true);
        }
    }
    Ok(false)
}
