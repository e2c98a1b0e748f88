//! The cluster map: choosing, moving and checking the places of slots, and computing the failures that data tolerates.
//!
//! Everything here is a pure function of the [`ClusterMap`]: no I/O, no clock, no randomness, no floats, and no panic, since the
//! metadata service calls it from `apply`. The metadata service, the rebalance planner, the simulator's invariants and the tools
//! for operators all use this code.
//!
//! | question | answer |
//! | --- | --- |
//! | does this group keep its policy? | [`check_group`], the only validator |
//! | which disks for new groups? | [`create_spread_groups`]; before level 4 [`create_groups`]; below policy [`create_substitutes`] |
//! | how many groups? | [`groups_wanted`] |
//! | which move brings a group back toward its policy? | [`legalize`] |
//! | does the policy allow another place for a slot? | [`relocate`] |
//! | where does a slot go from a disk that is drained or dead? | [`Layout::relocate`] |
//! | how much can still be written? | [`Layout::capacity`] |
//! | may these disks be emptied? | [`Layout::drain`] |
//! | which slots move, so that groups are well spread and disks equally full? | [`Layout::rebalance`], [`Schedule`] |
//! | how does a move change the group? | [`apply_move`], the only gate for moves, and [`slot_rebuilt`] |
//! | which failures are tolerated at once? | [`tolerance`], [`tolerance_of_written`] |
//! | where may a new extent go? | [`pick_for_write`] |
//! | may these disks stop for a while? | [`StopCheck`] |
//! | how is a group reached? | [`to_placement`] |
//! | why does a group have these places? | [`explain`] |
//!
//! `docs/internals/placement.md` specifies the choice of disks for new groups bit by bit, with test vectors.
//!
//! Left to others: deciding when a disk is down (the metadata service), and moving the data (the nodes).

mod check;
mod copies;
mod create;
mod domain;
mod explain;
mod fill;
mod group;
mod group_set;
mod grow;
mod hash;
pub mod labels;
mod layout;
mod map;
mod moves;
mod outage;
mod pool;
mod profile;
mod reach;
mod reject;
mod revisions;
mod shares;
mod standstill;
mod tolerance;
mod topology;
mod tree;
mod usage;
mod write;

pub use check::{Violation, check_group};
pub use copies::Copies;
pub use create::{
    SLOTS_PER_DISK, check_hardware, create_groups, create_spread_groups, create_substitutes, groups_wanted,
};
pub use domain::{Domain, FailureDomain};
pub use explain::{Explanation, SlotExplanation, explain};
pub use fill::{DiskFill, Imbalance};
pub use group::{Group, Slot, SlotState, slot_bit, slot_indices, slot_rebuilt};
pub use grow::Growth;
pub use layout::{
    CannotLeave, Capacity, Cause, DiskSpace, DrainPlan, Fills, Layout, MoveLimits, PerDisk, Plan,
    PlannedMove, Reserve, Schedule, Spread, Stuck, StuckBy,
};
pub use map::ClusterMap;
pub use moves::{Legalize, Move, RelocateError, apply_move, legalize, relocate};
pub use outage::{disks_in_dark_racks, disks_in_outage};
pub use profile::{Profile, ProfileSettings, SmallObjects};
pub use reach::to_placement;
pub use reject::{NoLegalPlace, REJECTIONS_MAX, Reason, Rejected, Rejection, Shortage};
pub use revisions::Difference;
pub use standstill::StopCheck;
pub use tolerance::{Tolerance, tolerance, tolerance_of_written};
pub use topology::{ADDRESS_BYTES_MAX, AdminState, Disk, Health, Node, REASON_BYTES_MAX};
pub use write::{Avoid, pick_for_write};
