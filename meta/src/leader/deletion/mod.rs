//! Deletion: a bucket is emptied, and deleted versions are purged after their grace.
//!
//! Both remove millions of rows, and all clients wait while a command is applied. So the work goes in bounded commands, at a
//! limited rate. The rules are in [`state::features::deletion`] and [`state::guards::purge`].
//!
//! | part | where |
//! | --- | --- |
//! | plan | [`plan`] |
//! | step | [`step`] sets the pace of the commands, and [`purge_turns`] chooses the tenants of each purge |
//! | progress | each command counts its versions in the task. The last one ends the task |
//! | obstacle | none is reported. A deletion waits while locks apply, or while the metadata volumes are short of space |

pub(crate) mod plan;
pub mod purge_turns;
pub(crate) mod step;
