//! One state of the whole cluster.

use crate::ids::{DISKS_MAX, Disk, EXTENTS, Extent, Group, SLOTS_MAX, Set, Slot};
use crate::metadata::{Metadata, Voter};
use crate::promises::Ledger;

/// The cluster between two steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct State {
    /// The first follower. An honest leader has the same log.
    pub(crate) voter: Voter,
    /// The second follower, while a lying leader has given it another log than the first one.
    pub(crate) forked: Option<Voter>,
    pub(crate) leader: Leader,
    /// For each disk and extent, the slots whose shards are on that disk.
    pub(crate) shards: [[Set<Slot>; EXTENTS]; DISKS_MAX],
    /// A node works on one job at a time, as under the lock of a group.
    pub(crate) jobs: [Job; DISKS_MAX],
    pub(crate) lost_disks: Set<Disk>,
    pub(crate) writers: [Writer; EXTENTS],
    pub(crate) get: Get,
    pub(crate) recovery: Recovery,
    /// No step reads the ledger. It only records what was promised.
    pub(crate) ledger: Ledger,
    pub(crate) moves_left: u8,
    pub(crate) faults_left: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Leader {
    Honest,
    Lying,
    /// Operators have shut the lying server out, and an honest one leads.
    Replaced,
}

/// The knowledge on which a node is about to act. It may be stale by then.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Job {
    Idle,
    Repair(Repair),
    /// The voters have confirmed the drop of this extent.
    Drop(Extent),
    /// The node leaves a slot. After it has asked the new disk and the voters, it knows which extents have to stay.
    Vacate {
        group: Group,
        slot: Slot,
        staying: Option<Set<Extent>>,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Repair {
    pub(crate) group: Group,
    pub(crate) slot: Slot,
    /// The group's epoch when the work was taken.
    pub(crate) epoch: u8,
    /// The extent that misses the slot, or `None` for the rebuild of a slot that has moved.
    pub(crate) fills: Option<Extent>,
    pub(crate) left: Set<Extent>,
}

/// The client or the node that writes an extent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Writer {
    NotBegun,
    Writing(Writes),
    /// The put is committed, and the shards that it did not wait for may still arrive.
    Late(Writes),
    /// Two nodes have signed the swap, with the epochs of both groups. The statement can be proposed at any later time.
    Signed {
        epochs: [u8; 2],
    },
    Done,
}

/// A writer's view of its group, and the slots whose nodes have acknowledged their shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Writes {
    pub(crate) epoch: u8,
    pub(crate) disks: [Disk; SLOTS_MAX],
    pub(crate) written: Set<Slot>,
}

/// A get of the version that names `A`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Get {
    Idle,
    Planned(Extent),
    Failed,
}

/// The way from a backup through its restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Recovery {
    NotBegun,
    /// The oldest backup that the cluster keeps.
    Kept(Metadata),
    /// The cluster keeps only newer backups, but operators have a copy of this one.
    OlderCopy(Metadata),
    Restored,
    Salvaged,
    /// The 7 days after the restore have passed.
    Over,
}

impl State {
    /// The metadata that clients and nodes see.
    pub(crate) fn metadata(&self) -> &Metadata {
        &self.voter.metadata
    }

    pub(crate) fn followers(&self) -> [&Voter; 2] {
        [&self.voter, self.forked.as_ref().unwrap_or(&self.voter)]
    }

    pub(crate) fn has(&self, disk: Disk, extent: Extent, slot: Slot) -> bool {
        self.shards[disk][extent].contains(slot)
    }

    /// The slots of which any disk has the extent's shard.
    pub(crate) fn on_disks(&self, extent: Extent) -> Set<Slot> {
        self.shards.iter().fold(Set::EMPTY, |slots, disk| slots | disk[extent])
    }

    pub(crate) fn is_idle(&self, disk: Disk) -> bool {
        self.jobs[disk] == Job::Idle && !self.lost_disks.contains(disk)
    }

    /// The slot of the group that the disk is leaving.
    pub(crate) fn vacating(&self, disk: Disk, of: Group) -> Option<Slot> {
        match self.jobs[disk] {
            Job::Vacate { group, slot, .. } if group == of => Some(slot),
            _ => None,
        }
    }
}
