//! The metadata service: Raft, the server, and the leader's decisions.
//!
//! A few metadata servers keep one replicated log. The crate [`state`] applies the log entry by entry, as a pure function of state
//! and entry. The state has tenants, buckets, objects, the cluster map and its placement groups.
//!
//! | module, from the top | holds |
//! | --- | --- |
//! | [`server`] | the service for clients and nodes, and the leader's loops |
//! | [`leader`] | the leader's jobs: repair, drain, rebalance, scrub, recoding, deletion, restore |
//! | [`planning`] | forecasts of space, and of the effect of failures |
//! | [`health`] | failure detection |
//! | [`raft`] | consensus among the servers |
//! | [`state`] | the data, and the commands that change it |
//!
//! Only [`raft`] and [`server`] wait or read a clock. The other modules are plain functions and structs.

pub mod health;
pub mod leader;
pub mod options;
pub mod planning;
pub mod raft;
pub mod server;

#[cfg(test)]
mod tests;

pub use options::{Detection, Fullness, Options, RaftTimings, Throttle};
pub use server::{Observer, Server, StartError, Stopped};
pub use state;
