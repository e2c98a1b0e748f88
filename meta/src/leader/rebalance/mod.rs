//! Rebalance: slots move until groups are well spread and disks are equally full. Without it, new disks would get only new data.
//!
//! The way from `clusterctl rebalance` to a moved slot:
//!
//! 1. `server/tasks.rs` receives the call, and asks [`plan`]. That lets `placement::layout` compute all moves on a copy of the
//!    layout. The operator sees the result, and confirms.
//! 2. The command `BeginTask` stores the task, but no move: see [`state::map::tasks::begin`].
//! 3. In each round, the [healer](super::healer) calls [`step`]. That takes the next moves from the leader's own plan, and proposes
//!    a `MoveSlot` for each.
//! 4. That command gives the slot its new disk, in `state::map::moves`. The slot is *rebuilding* from now on.
//! 5. The disk's node takes this [work](state::map::work), copies the shards, and reports. The slot is whole, and counts as progress.
//! 6. [`step`] ends the task when a new plan has no moves. Until then, [`obstacle`] says why it waits.

pub(crate) mod obstacle;
pub(crate) mod plan;
pub(crate) mod step;
