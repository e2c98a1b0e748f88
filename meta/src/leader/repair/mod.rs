//! Repair: a group that has lost a slot tolerates fewer failures, until that slot is whole on another disk.
//!
//! Most repairs need no decision. Nodes read from the tables which extents to fill and which slots to rebuild
//! ([`assign_work`](state::map::work::assign::assign_work)). The leader only decides when a slot needs another disk.
//!
//! | part | where |
//! | --- | --- |
//! | plan | none: a repair begins by itself. [`whatif`](crate::planning::whatif) forecasts one |
//! | step | [`step`] moves the slots of disks that are out. [`relieve`] moves a slot whose disk has no room for its repair. [`policy`] brings substitute groups back to legal places. [`failing`] gives up a disk that keeps damaging shards |
//! | progress | the state's index of work, which [`status`](state::features::status) sums up |
//! | obstacle | nodes report each stripe that they cannot reconstruct, and `clusterctl health` shows it |

pub(crate) mod failing;
pub(crate) mod policy;
pub(crate) mod relieve;
pub(crate) mod step;
