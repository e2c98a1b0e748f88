//! The work that the leader does on its own, with one folder for each *job*.
//!
//! The state says what operators want, but it moves nothing by itself. The leader compares the cluster with that wish, and proposes
//! the commands that come next. It stores nothing of its own, so a new leader simply begins again.
//!
//! | job | purpose |
//! | --- | --- |
//! | [`repair`] | slots of lost disks get new ones |
//! | [`drain`] | all slots leave a disk or a node |
//! | [`rebalance`] | slots go from full disks to empty ones |
//! | [`scrub`] | disks are read and checked |
//! | [`recode`] | stored data gets another erasure code |
//! | [`deletion`] | buckets are emptied, and deleted versions are purged |
//! | [`restore`] | a tenant returns to an earlier time |
//!
//! Each job has up to four parts. Its *plan* tells an operator what it would do. Its *step* chooses the next commands. Its
//! *progress* is counted in the state. Its *obstacle* says why it stands still. The first page of each folder leads through them.
//!
//! | shared module | purpose |
//! | --- | --- |
//! | [`round`], [`stalls`] | below the jobs that move slots: their common view of the disks, and why a move stands still |
//! | [`healer`] | gives these jobs their turns, together with [`growth`] and [`maintenance`] |
//! | [`tasks`] | passes a question about any task to its job, and measures the pace |
//!
//! Everything here is a plain function or struct. The loops that wait and propose are in `server/jobs`.

pub mod deletion;
pub mod drain;
mod growth;
pub mod healer;
mod maintenance;
pub mod rebalance;
pub mod recode;
pub mod repair;
pub(crate) mod restore;
pub(crate) mod round;
pub mod scrub;
pub(crate) mod stalls;
pub mod tasks;
