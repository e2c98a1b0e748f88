//! The replicated state of the metadata service, and the part of a voter's past that nodes can still hear of.

use crate::ids::{Disk, EXTENTS, Extent, Group, Id, SLOTS_MAX, Set, Slot};

/// The state after one entry of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Metadata {
    pub(crate) groups: [Placement; 2],
    pub(crate) rows: [Row; EXTENTS],
    /// The versions that name `A` and `B`. A recoding does not change these names.
    pub(crate) versions: [Version; 2],
    /// The forwarding row of `A`.
    pub(crate) forwarding: Option<Forwarding>,
    /// The extents whose leases have ended. This is all that the model knows of cluster time.
    pub(crate) expired: Set<Extent>,
    /// In the 7 days after a restore: the extents whose leases had not ended in the restored state.
    pub(crate) spared: Set<Extent>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Placement {
    pub(crate) epoch: u8,
    pub(crate) disks: [Disk; SLOTS_MAX],
    /// The epoch in which each slot came to its disk.
    pub(crate) since: [u8; SLOTS_MAX],
    /// The slots whose disks have not yet reported that they have the older shards.
    pub(crate) rebuilding: Set<Slot>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Row {
    Absent,
    Stored { missing: Set<Slot> },
    Garbage,
}

impl From<Row> for guards::Row {
    fn from(row: Row) -> Self {
        match row {
            Row::Absent => Self::Absent,
            Row::Stored { .. } => Self::Stored,
            Row::Garbage => Self::Garbage,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Version {
    Absent,
    Live,
    /// The version is in its grace period.
    Deleted,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Forwarding {
    pub(crate) successor: Extent,
    pub(crate) is_released: bool,
}

impl Metadata {
    /// An empty cluster. Both groups begin on the first disks.
    pub(crate) const EMPTY: Self = Self {
        groups: [Placement {
            epoch: 0,
            disks: [Disk(0), Disk(1), Disk(2), Disk(3)],
            since: [0; SLOTS_MAX],
            rebuilding: Set::EMPTY,
        }; 2],
        rows: [Row::Absent; EXTENTS],
        versions: [Version::Absent; 2],
        forwarding: None,
        expired: Set::EMPTY,
        spared: Set::EMPTY,
    };

    pub(crate) fn is_stored(&self, extent: Extent) -> bool {
        matches!(self.rows[extent], Row::Stored { .. })
    }

    pub(crate) fn stored_in(&self, group: Group) -> impl Iterator<Item = Extent> {
        Extent::ALL.into_iter().filter(move |extent| extent.group() == group && self.is_stored(*extent))
    }

    pub(crate) fn missing(&self, extent: Extent) -> Set<Slot> {
        match self.rows[extent] {
            Row::Stored { missing } => missing,
            Row::Absent | Row::Garbage => Set::EMPTY,
        }
    }

    /// The slots on whose disks the metadata does not expect a shard of the extent.
    pub(crate) fn incomplete(&self, extent: Extent) -> Set<Slot> {
        self.missing(extent) | self.groups[extent.group()].rebuilding
    }

    pub(crate) fn change_mask(&mut self, extent: Extent, change: impl FnOnce(&mut Set<Slot>)) {
        if let Row::Stored { missing } = &mut self.rows[extent] {
            change(missing);
        }
    }

    pub(crate) fn retire(&mut self, extent: Extent) {
        if self.is_stored(extent) {
            self.rows[extent] = Row::Garbage;
        }
    }

    /// The extent that a get of this version reads.
    pub(crate) fn current(&self, named: Extent) -> Extent {
        match self.forwarding {
            Some(forwarding) if named == Extent::A => forwarding.successor,
            _ => named,
        }
    }
}

/// A [`guards::Answer`] in a form that fits into a [`Set`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Answer {
    /// No version needs the extent. A majority has to say so.
    Unneeded,
    /// The voter has no use for this new extent of a recoding. All voters have to say so.
    NoSwap,
    /// The extent is released, and `X` has its bytes. All voters have to say so.
    ReleasedForX,
    /// The same for `Y`.
    ReleasedForY,
}

impl Answer {
    pub(crate) const ALL: [Self; 4] = [Self::Unneeded, Self::NoSwap, Self::ReleasedForX, Self::ReleasedForY];
}

impl From<guards::Answer<Extent>> for Answer {
    fn from(answer: guards::Answer<Extent>) -> Self {
        match answer {
            guards::Answer::Unneeded => Self::Unneeded,
            guards::Answer::NoSwap => Self::NoSwap,
            guards::Answer::Released(Extent::X) => Self::ReleasedForX,
            guards::Answer::Released(_) => Self::ReleasedForY,
        }
    }
}

impl From<Answer> for guards::Answer<Extent> {
    fn from(answer: Answer) -> Self {
        match answer {
            Answer::Unneeded => Self::Unneeded,
            Answer::NoSwap => Self::NoSwap,
            Answer::ReleasedForX => Self::Released(Extent::X),
            Answer::ReleasedForY => Self::Released(Extent::Y),
        }
    }
}

impl Id for Answer {
    fn number(self) -> u8 {
        self as u8
    }
}

/// An honest voter.
///
/// A voter may lag, and its answer may be delayed. So a node can get any answer that an earlier entry of the log would have given.
/// Keeping these answers instead of the entries merges the many logs that lead to one state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Voter {
    pub(crate) metadata: Metadata,
    /// For each extent, the answers of the present state and of all earlier ones.
    pub(crate) answers: [Set<Answer>; EXTENTS],
}

impl Voter {
    pub(crate) const fn new(metadata: Metadata) -> Self {
        Self { metadata, answers: [Set::EMPTY; EXTENTS] }
    }
}
