//! The metadata service: Raft, the state machine, the healer.
//!
//! A few metadata servers keep one replicated log. [`state`] applies the log entry by entry, as a pure function of state and
//! entry. The state has tenants, buckets, objects, the cluster map and its placement groups.
//!
//! | module | holds |
//! | --- | --- |
//! | [`state`] | the data, and the commands that change it |
//! | [`raft`] | consensus among the servers |
//! | [`server`] | the service for clients and nodes, and the leader's loops |
//! | [`health`] | failure detection |
//! | [`heal`] | the leader's decisions about repairs and moves |
//! | [`planning`] | plans, progress and forecasts of tasks |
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
