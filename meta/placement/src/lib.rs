//! The cluster map: choosing, moving and checking the places of slots, and computing the failures that data tolerates.
//!
//! Everything here is a pure function of the [`ClusterMap`]: no I/O, no clock, no randomness, no floats, and no panic, since the
//! metadata service calls it from `apply`. The metadata service, the rebalance planner, the simulator's invariants and the tools
//! for operators all use this code.
//!
//! | question | answer |
//! | --- | --- |
//! | does this group keep its policy? | [`check_group`], the only validator |
//! | which disks for new groups? | [`create_groups`], or below policy [`create_substitutes`] |
//! | how many groups? | [`groups_wanted`] |
//! | which move brings a group back toward its policy? | [`legalize`] |
//! | where does a slot go from a disk that is drained or dead? | [`relocate`], [`relocate_except`] |
//! | may these disks be emptied? | [`can_leave`] |
//! | which slots move, so that all disks are equally full? | [`Rebalance`] |
//! | how does a move change the group? | [`apply_move`], the only gate for moves, and [`slot_rebuilt`] |
//! | which failures are tolerated at once? | [`tolerance`], [`tolerance_of_written`] |
//! | where may a new extent go? | [`pick_for_write`] |
//! | may these disks stop for a while? | [`StopCheck`] |
//! | how is a group reached? | [`to_placement`] |
//! | why does a group have these places? | [`explain`] |
//!
//! # How a disk is chosen
//!
//! Slots are chosen one after another. For each slot:
//!
//! 1. Only disks that are up, in service, have a capacity and are not in the group count. Their failure domain (of the profile's
//!    kind) must have fewer than `m` slots of the group.
//! 2. Of the nodes with such disks, keep those with the fewest slots of the group. For substitutes, then keep those in racks with
//!    the fewest.
//! 3. The load of a node is the number of slots of the profile on its usable disks, divided by the capacity of these disks. Keep
//!    the nodes whose load is at most the load that the lowest node would have with one more slot. Loads are compared as
//!    fractions, by cross-multiplying.
//! 4. Take the node with the lowest hash of (group, node).
//! 5. On that node, choose the disk by the rules 3 and 4, applied to its disks.
//!
//! Rule 3 keeps slots in proportion to capacity: no disk is ahead of the emptiest one by more than one slot. Within that slot the
//! hash decides, so that sets of disks do not repeat, even when no two disks have the same size. Choosing one disk after another
//! never ends in a dead end. A domain has room for `min(m, disks)` slots, and each chosen slot uses exactly one of them. So
//! groups exist if and only if the sum of that room reaches `k + m`.
//!
//! Finally, a third hash sorts the chosen disks, since data slots are read more than parity slots.
//!
//! `docs/internals/placement.md` specifies all of this bit by bit, including the hash, with test vectors.
//!
//! Left to others: deciding when a disk is down (the metadata service), avoiding full disks (the caller), and moving the data
//! (the nodes).

mod check;
mod create;
mod domain;
mod explain;
mod fill;
mod group;
mod group_set;
mod grow;
mod hash;
mod leave;
mod map;
mod moves;
mod outage;
mod pool;
mod profile;
mod reach;
mod rebalance;
mod reject;
mod revisions;
mod standstill;
mod tolerance;
mod topology;
mod usage;
mod write;

pub use check::{Violation, check_group};
pub use create::{SLOTS_PER_DISK, create_groups, create_substitutes, groups_wanted};
pub use domain::{Domain, FailureDomain};
pub use explain::{Explanation, SlotExplanation, explain};
pub use fill::{DiskFill, Imbalance};
pub use group::{Group, Slot, SlotState, slot_bit, slot_indices, slot_rebuilt};
pub use grow::Growth;
pub use leave::{CannotLeave, DrainPlan, can_leave};
pub use map::ClusterMap;
pub use moves::{
    Legalize, Move, RelocateError, apply_move, legalize, legalize_except, relocate, relocate_except,
};
pub use outage::{disks_in_dark_racks, disks_in_outage};
pub use profile::{Profile, ProfileSettings, SmallObjects};
pub use reach::to_placement;
pub use rebalance::{Goal, MoveLimits, PerDisk, Plan, PlannedMove, Rebalance, Stuck, StuckBy};
pub use reject::{NoLegalPlace, REJECTIONS_MAX, Reason, Rejected, Rejection, Shortage};
pub use revisions::Difference;
pub use standstill::StopCheck;
pub use tolerance::{Tolerance, tolerance, tolerance_of_written};
pub use topology::{ADDRESS_BYTES_MAX, AdminState, Disk, Health, Node, REASON_BYTES_MAX};
pub use write::{Avoid, pick_for_write};
