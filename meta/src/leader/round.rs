//! One round of decisions about moves. All jobs that move slots share it.
//!
//! The jobs compete for the same disks and groups. So they plan on one [`Layout`], which counts the moves of the earlier jobs, and
//! a group moves at most once in a round: its first move raises the epoch, and a second one would name the old epoch.

use std::collections::BTreeSet;
use std::time::Duration;

use env::{KvRead, Monotonic, StorageError};
use placement::{Cause, Fills, Group, Layout, Move};
use proto::{DiskId, GroupId, SlotIndex, wire};
use state::{MetaState, leftover_disks};

use crate::options::RoundLimits;
use crate::planning::capacity::layout;

/// The leader's knowledge of disks that is not in the state. It comes from reports and from the leader's own clock.
#[derive(Clone, Debug, Default)]
pub struct DiskConditions {
    /// The time of this knowledge.
    pub at: Monotonic,
    /// Disks that have been down for long. Their slots move to other disks.
    pub out: BTreeSet<DiskId>,
    /// Disks that have been down for long, and are expected back. Their slots move only if a further failure endangers the group.
    pub expected: BTreeSet<DiskId>,
    /// The space of the disks.
    pub fills: Fills,
    /// Disks that have not reported to this leader yet. They may be full, so they get no slots.
    pub unheard: BTreeSet<DiskId>,
    /// Disks without room for shards that they should reconstruct, with the groups of these shards.
    pub without_room: BTreeSet<(DiskId, GroupId)>,
    /// The cluster does not mark a disk as failed by itself while more than this percentage of the disks is down or failed.
    pub share_max_percent: u8,
    /// Profiles grow when the number of usable disks has not changed for this long; `None` for never.
    pub settled_after: Option<Duration>,
}

/// The inputs of one round of planning, and the moves that it has planned so far: at most one for each group.
pub(crate) struct Round<'a> {
    pub(super) state: &'a MetaState,
    pub(super) kv: &'a dyn KvRead,
    pub(super) conditions: &'a DiskConditions,
    pub(super) limits: RoundLimits,
    pub(super) layout: Option<Layout<'a>>,
    pub(super) moves: Vec<wire::MoveSlot>,
    /// The largest number of moves, for the job whose turn it is.
    pub(super) limit: usize,
}

impl<'a> Round<'a> {
    pub(super) fn left(&self) -> usize {
        self.limit.saturating_sub(self.moves.len())
    }

    pub(super) fn has_move(&self, group: GroupId) -> bool {
        self.moves.iter().any(|to| to.group == group.0)
    }

    /// The layout with the moves of this round. Most rounds have nothing to move, and need none.
    pub(super) fn layout(&mut self) -> &mut Layout<'a> {
        self.layout.get_or_insert_with(|| layout(self.state, &self.conditions.fills))
    }

    /// Plans the move of a slot to another disk, if a legal one has room. Returns that disk.
    pub(super) fn relocate(
        &mut self,
        group: &Group,
        slot: SlotIndex,
        cause: Cause,
    ) -> Result<Option<DiskId>, StorageError> {
        // These disks drop their shards of the group only once the slot is whole, and the slot would wait for that.
        let barred = Vec::from_iter(leftover_disks(self.kv, group.id)?);
        let found = self.layout().relocate(group.id, slot, &barred, cause);
        self.moves.extend(found.map(|to| move_slot(group, to)));
        Ok(found.map(|to| to.to))
    }
}

pub(crate) fn move_slot(group: &Group, to: Move) -> wire::MoveSlot {
    wire::MoveSlot {
        group: group.id.0,
        slot: u32::from(to.slot.0),
        epoch: group.epoch.0,
        to_disk: to.to.0,
        task: 0,
    }
}

/// The number of slots that are moving from the disk to other disks.
pub(crate) fn leaving(state: &MetaState, disk: DiskId) -> usize {
    let groups = state.map().groups_on(disk);
    groups.filter(|group| group.slots.iter().any(|slot| slot.source() == Some(disk))).count()
}
