//! Rebalancing: which slots should move, so that all disks are equally full.
//!
//! Promises: every move passes [`apply_move`](crate::apply_move) on the map as it is then, and the moves end even if the map
//! changes meanwhile. Bytes move from disks above the mean to disks below it, and only as many as it takes to bring every disk
//! near the mean. Some disks cannot come near the mean in this way, because of failure domains or large slots. Such a disk may
//! also give slots to any emptier disk, or take slots from any fuller one. Slots without data are used to even the number of
//! slots, at no cost, so that later writes spread.
//!
//! The caller provides the size of each slot. Disks that are not usable (not up, or being emptied) neither give nor take. Groups
//! below their policy are brought back to it by [`legalize`](crate::legalize). Here they only get no worse.
//!
//! There are no floats and no randomness except hashes of ids, so the same map gives the same moves. The planner reads each slot
//! once, and the slots of disks that give once more. It keeps a few numbers for each disk and for each group that moves.

mod disks;
mod levels;
mod mover;
mod offer;
mod rule;
mod targets;

use std::collections::BTreeSet;
use std::fmt;

use proto::{DiskId, GroupId};
use serde::Serialize;

use crate::fill::{Fill, Imbalance};
use crate::group::Group;
use crate::map::ClusterMap;
use crate::moves::Move;

use mover::Mover;

/// The distance from the mean that is good enough.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Goal {
    /// Percent of the capacity, above or below.
    pub points: u32,
}

impl Default for Goal {
    fn default() -> Self {
        Self { points: 3 }
    }
}

impl Goal {
    fn fill(self) -> Fill {
        Fill::from_permille(self.points.saturating_mul(10))
    }

    /// The distance that the planner aims at. It is half of the goal, since data changes while slots move. Where little data is
    /// stored, it is a part of the mean, so that later writes spread, too.
    fn slack(self, mean: Fill) -> Fill {
        self.fill().divided(2).min(mean.divided(16))
    }
}

/// A question to the planner.
#[derive(Clone, Copy)]
pub struct Rebalance<'a> {
    /// The present map.
    pub map: &'a ClusterMap,
    /// The bytes that one slot of a group has on its disk.
    pub bytes: &'a dyn Fn(GroupId) -> u64,
    /// Disks that take no slots, for example full ones. They may give slots.
    pub barred: &'a BTreeSet<DiskId>,
    /// The distance from the mean at which the rebalance ends.
    pub goal: Goal,
}

/// Limits for the moves that may begin now.
#[derive(Clone, Copy)]
pub struct MoveLimits<'a> {
    /// Most moves in all.
    pub moves: usize,
    /// Limits for the slots that leave one disk, and for the slots that arrive at one disk. Slots that are under way count.
    pub per_disk: PerDisk,
    /// Returns false for groups that other tasks move, or of which a disk still has to drop shards. The planner asks this about
    /// each group that would move, even if the group stays because one of its disks is not up.
    pub is_free: &'a dyn Fn(&Group) -> bool,
}

/// Number of slots that may leave one disk, or arrive at one disk, at a time, so that the disk can still serve clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PerDisk {
    /// Limit for slots of any size.
    pub slots: usize,
    /// Limit for small slots, …
    pub small_slots: usize,
    /// … which must have fewer bytes than this together.
    pub small_bytes: u64,
}

impl PerDisk {
    /// Whether another slot may begin to move beside `slots` slots with `bytes` bytes.
    pub const fn has_room(self, slots: usize, bytes: u64) -> bool {
        slots < self.slots || (slots < self.small_slots && bytes < self.small_bytes)
    }
}

/// One move of a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct PlannedMove {
    /// The group.
    pub group: GroupId,
    /// The slot, its disk and its new disk.
    pub step: Move,
    /// Bytes that are copied.
    pub bytes: u64,
}

/// All moves that are needed from the present map, each as if the earlier ones were done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Plan {
    /// The moves in order. No slot moves twice.
    pub moves: Vec<PlannedMove>,
    /// Bytes that are copied in all.
    pub bytes: u64,
    /// The imbalance before the moves.
    pub before: Imbalance,
    /// The imbalance after the moves.
    pub after: Imbalance,
    /// Set when disks stay outside the goal.
    pub stuck: Option<Stuck>,
}

/// Why a plan ends outside its goal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Stuck {
    /// The disk that is then farthest from the mean.
    pub disk: DiskId,
    /// The reason why the disk stays there.
    pub why: StuckBy,
}

/// The reasons why a disk stays away from the mean.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum StuckBy {
    /// The failure domains with space already have enough slots of most groups.
    FailureDomains,
    /// Most slots are so large that moving one would not help.
    SlotSize,
    /// The disk is barred from taking slots.
    Barred,
    /// The slots that could move are being rebuilt, or are moving already.
    Busy,
}

impl fmt::Display for Stuck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "disk {} stays outside the goal: ", self.disk)?;
        f.write_str(match self.why {
            StuckBy::FailureDomains => {
                "groups may not have more slots in the failure domains that have space; add disks to the others"
            }
            StuckBy::SlotSize => "its slots are too large for the difference that is left; more groups would help",
            StuckBy::Barred => "it takes no slots now",
            StuckBy::Busy => "slots are being rebuilt or moved; plan again when they are whole",
        })
    }
}

impl Rebalance<'_> {
    /// The present imbalance. This reads each slot once.
    pub fn imbalance(&self) -> Imbalance {
        Mover::new(self, None).imbalance()
    }

    /// All moves from the present map to the goal.
    pub fn plan(&self) -> Plan {
        let mut mover = Mover::new(self, None);
        let before = mover.imbalance();
        mover.balance_bytes();
        let after = mover.imbalance();
        let stuck = mover.worst().map(|disk| Stuck { disk, why: why(&mover, disk) });
        mover.balance_slots();
        let bytes = mover.moves.iter().fold(0u64, |sum, step| sum.saturating_add(step.bytes));
        Plan { moves: mover.moves, bytes, before, after, stuck }
    }

    /// The moves that can begin now. Call this again and again with the present map. The rebalance is done when the result is
    /// empty, no copy is under way and every group is free.
    ///
    /// A group has only one slot under way at a time. Two kinds of moves wait until no copy is under way, including copies by
    /// other tasks: moves for disks that are beyond the goal because of failure domains or large slots, and moves of slots
    /// without data.
    pub fn next_moves(&self, room: MoveLimits<'_>) -> Vec<PlannedMove> {
        if room.moves == 0 {
            return Vec::new();
        }
        let asked = *self;
        let mut mover = Mover::new(&asked, Some(room));
        mover.balance_bytes();
        // The right number of slots on each disk is known only when the bytes have settled.
        if mover.moves.is_empty() && mover.moving == 0 {
            mover.balance_slots();
        }
        mover.moves
    }
}

fn why(mover: &Mover<'_>, disk: DiskId) -> StuckBy {
    let unmoved = mover.unmoved;
    if mover.is_barred(disk) {
        StuckBy::Barred
    } else if unmoved.by_policy == 0 && unmoved.by_size == 0 {
        StuckBy::Busy
    } else if unmoved.by_policy >= unmoved.by_size {
        StuckBy::FailureDomains
    } else {
        StuckBy::SlotSize
    }
}
