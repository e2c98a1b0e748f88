//! The metadata service: Raft, the state machine, the healer.
//!
//! A few metadata servers keep one replicated log. [`state`] applies the log entry by entry, as a pure function of state and
//! entry. The state has tenants, buckets, objects, the cluster map and its placement groups.
//!
//! Reading order: [`state`] (the data), [`raft`] (how the servers agree on it), [`server`] (the service for clients and nodes),
//! [`liveness`], [`rivals`] and [`heal`] (the leader's own decisions), [`plan`], [`pace`] and [`scrub`] (plans and progress of
//! tasks), [`whatif`] (failures that have not happened).
//!
//! *Deciding* and *waiting* live apart: [`state`], [`liveness`], [`rivals`], [`heal`], [`plan`], [`pace`] and [`scrub`] neither
//! wait nor read a clock. [`raft`] and [`server`] make no decisions of their own.

mod flapping;
pub mod heal;
pub mod liveness;
pub mod options;
pub mod pace;
pub mod plan;
pub mod raft;
pub mod rivals;
pub mod scrub;
pub mod server;
mod slowness;
pub mod state;
pub mod whatif;

pub use options::{Detection, Fullness, Options, RaftTimings, Throttle};
pub use server::{Observer, Server, StartError, Stopped};
