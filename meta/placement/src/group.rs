//! Placement groups and their slots.

use proto::limits::SLOTS_MAX;
use proto::{DiskId, Epoch, GroupId, InvalidInput, ProfileId, SlotIndex, TaskId, wire};
use serde::Serialize;

/// Which shards the slot's disk has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum SlotState {
    /// The disk has every shard of the slot, except those recorded as missing.
    Whole,
    /// The disk has the shards that were written since it took the slot. Older shards may still be absent.
    Rebuilding {
        /// The disk that still has the older shards. With `None`, they are reconstructed from the other slots.
        source: Option<DiskId>,
    },
}

/// One slot of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Slot {
    /// The disk that receives new shards.
    pub disk: DiskId,
    /// Which shards the disk has.
    pub state: SlotState,
    /// The group's epoch at which this disk took the slot.
    pub since_epoch: Epoch,
    /// The task that moved the slot, if there is one. Only set while the slot is rebuilding.
    pub task: Option<TaskId>,
}

impl Slot {
    /// The disk that still has the older shards.
    pub fn source(&self) -> Option<DiskId> {
        match self.state {
            SlotState::Whole => None,
            SlotState::Rebuilding { source } => source,
        }
    }

    /// The slot's disk, and the disk that still has the older shards.
    pub fn disks(&self) -> impl Iterator<Item = DiskId> + use<> {
        std::iter::once(self.disk).chain(self.source())
    }
}

/// A placement group: `k + m` slots in the order of the code.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Group {
    /// The group's id.
    pub id: GroupId,
    /// The group's profile.
    pub profile: ProfileId,
    /// Rises whenever the disk of a slot changes; begins at 1.
    pub epoch: Epoch,
    /// The slots in the order of the code: `0..k` are data, the others are parity.
    pub slots: Vec<Slot>,
    /// Whether the group breaks the profile's failure domain. Its slots are to be moved to legal places.
    pub below_policy: bool,
}

impl Group {
    /// A new group in epoch 1 whose slots are whole on `disks`.
    pub(crate) fn new(id: GroupId, profile: ProfileId, disks: &[DiskId], below_policy: bool) -> Self {
        let epoch = Epoch(1);
        let slot =
            |disk: &DiskId| Slot { disk: *disk, state: SlotState::Whole, since_epoch: epoch, task: None };
        Self { id, profile, epoch, slots: disks.iter().map(slot).collect(), below_policy }
    }

    /// The slot at `index`.
    ///
    /// # Errors
    ///
    /// When the group has no such slot.
    pub fn slot(&self, index: SlotIndex) -> Result<&Slot, InvalidInput> {
        self.slots.get(usize::from(index.0)).ok_or_else(|| {
            InvalidInput::new(format!("group {} has no slot {index}: it has {}", self.id, self.slots.len()))
        })
    }

    /// The slots with their indices, in the order of the code.
    pub fn indexed_slots(&self) -> impl Iterator<Item = (SlotIndex, &Slot)> {
        slot_indices().zip(&self.slots)
    }

    /// The slot on a disk. A group has at most one slot on a disk.
    pub fn slot_on(&self, disk: DiskId) -> Option<(SlotIndex, &Slot)> {
        self.indexed_slots().find(|(_, slot)| slot.disk == disk)
    }

    /// Every disk that the group needs: the disks of its slots and their sources. A disk may appear more than once.
    pub fn disks(&self) -> impl Iterator<Item = DiskId> + '_ {
        self.slots.iter().flat_map(Slot::disks)
    }
}

/// The group after `slot` has received all its shards: the slot is whole, without a source and a task. The epoch does not change,
/// since writers use the same disk as before. A slot that was whole already does not change.
///
/// # Errors
///
/// When the group has no such slot.
pub fn slot_rebuilt(group: &Group, slot: SlotIndex) -> Result<Group, InvalidInput> {
    group.slot(slot)?;
    let mut after = group.clone();
    if let Some(rebuilt) = after.slots.get_mut(usize::from(slot.0)) {
        rebuilt.state = SlotState::Whole;
        rebuilt.task = None;
    }
    Ok(after)
}

/// The indices of slots in the order of the code, for use with `zip` on a list of slots or disks.
pub fn slot_indices() -> impl Iterator<Item = SlotIndex> {
    (0..=u8::MAX).map(SlotIndex)
}

/// The bit of a slot in a mask of slots. A slot that no group can have is in no mask.
pub fn slot_bit(slot: SlotIndex) -> u32 {
    1u32.checked_shl(slot.0.into()).unwrap_or(0)
}

impl TryFrom<wire::Slot> for Slot {
    type Error = InvalidInput;

    fn try_from(wire: wire::Slot) -> Result<Self, InvalidInput> {
        let source = Some(DiskId(wire.source_disk)).filter(|disk| disk.0 != 0);
        let state = match (wire::SlotState::try_from(wire.state), source) {
            (Ok(wire::SlotState::Whole), None) => SlotState::Whole,
            (Ok(wire::SlotState::Whole), Some(source)) => {
                return Err(InvalidInput::new(format!("a whole slot has the source {source}")));
            }
            (Ok(wire::SlotState::Rebuilding), source) => SlotState::Rebuilding { source },
            (Ok(wire::SlotState::Unspecified) | Err(_), _) => {
                return Err(InvalidInput::new(format!("slot state {} is unknown", wire.state)));
            }
        };
        if wire.disk == 0 {
            return Err(InvalidInput::new("a slot has no disk"));
        }
        let task = Some(TaskId(wire.task)).filter(|task| task.0 != 0);
        if task.is_some() && state == SlotState::Whole {
            return Err(InvalidInput::new(format!("a whole slot belongs to task {}", wire.task)));
        }
        Ok(Self { disk: DiskId(wire.disk), state, since_epoch: Epoch(wire.since_epoch), task })
    }
}

impl From<&Slot> for wire::Slot {
    fn from(slot: &Slot) -> Self {
        Self {
            disk: slot.disk.0,
            state: slot.state.to_wire(),
            since_epoch: slot.since_epoch.0,
            source_disk: slot.source().map_or(0, |disk| disk.0),
            task: slot.task.map_or(0, |task| task.0),
        }
    }
}

impl SlotState {
    /// The number in a message.
    pub fn to_wire(self) -> i32 {
        i32::from(match self {
            Self::Whole => wire::SlotState::Whole,
            Self::Rebuilding { .. } => wire::SlotState::Rebuilding,
        })
    }
}

impl TryFrom<wire::Group> for Group {
    type Error = InvalidInput;

    fn try_from(wire: wire::Group) -> Result<Self, InvalidInput> {
        let id = GroupId(wire.id);
        let bad = |rule: String| InvalidInput::new(format!("group {id}: {rule}"));
        if wire.slots.len() > SLOTS_MAX {
            return Err(bad(format!("has {} slots; at most {SLOTS_MAX} are allowed", wire.slots.len())));
        }
        if wire.epoch == 0 {
            return Err(bad("has epoch 0; epochs begin at 1".into()));
        }
        let slots: Result<Vec<Slot>, _> = wire.slots.into_iter().map(Slot::try_from).collect();
        let slots = slots.map_err(|e| bad(e.to_string()))?;
        let epoch = Epoch(wire.epoch);
        if let Some(slot) = slots.iter().find(|slot| slot.since_epoch > epoch) {
            return Err(bad(format!("has epoch {epoch}, but a slot since {}", slot.since_epoch)));
        }
        Ok(Self { id, profile: ProfileId(wire.profile), epoch, slots, below_policy: wire.below_policy })
    }
}

impl From<&Group> for wire::Group {
    fn from(group: &Group) -> Self {
        Self {
            id: group.id.0,
            profile: group.profile.0,
            epoch: group.epoch.0,
            slots: group.slots.iter().map(wire::Slot::from).collect(),
            below_policy: group.below_policy,
        }
    }
}
