//! The simulated cluster and its state, on which the load, the faults and the checkers work.
//!
//! * [`plan`]: the parameters of a seed. [`fault_class`]: the features and the classes of faults that it may enable.
//!   [`limits`]: the pages and batches that it makes small.
//! * [`cluster`], [`process`], `versions`: machines and daemons.
//! * [`oracle`], `log_pages`: the actual state of metadata and disks.
//! * [`traffic`]: the records of the messages on the network. `traps`: the faults that wait for a single call.
//! * [`fault_state`], `active_fault`, `reach`, [`late_state`], [`unrepaired_damage`]: the effects of the faults so far.
//! * [`verdict`], `excuse`, [`probes`], [`logs`]: findings, gaps in the checks, rare situations and log messages.

pub(crate) mod active_fault;
pub mod cluster;
pub(crate) mod excuse;
pub mod fault_class;
pub mod fault_state;
pub mod focus;
pub mod late_state;
pub mod limits;
pub(crate) mod log_pages;
pub mod logs;
pub(crate) mod losses;
pub mod oracle;
pub mod plan;
pub mod probes;
pub mod process;
pub(crate) mod reach;
pub mod recipe;
pub mod sites;
#[cfg(test)]
pub(crate) mod testing;
pub mod traffic;
pub(crate) mod traps;
pub mod unrepaired_damage;
pub mod verdict;
pub(crate) mod versions;
