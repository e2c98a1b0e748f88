//! Consensus of the metadata servers: openraft, and the parts that it needs from this crate.
//!
//! All of openraft stays in this module. The rest of the crate sees a [`RaftNode`]. This crate provides the tasks and the clock that
//! openraft runs on ([`runtime`], [`core`]), the log ([`log`]), the copy of the state and its snapshots ([`replica`],
//! [`machine`], [`snapshot`]), the messages ([`network`]), and every byte on disk or on the wire ([`encoding`]).
//!
//! There are two stores: `raft` for the log, the vote and the identity of this server ([`root`]), and `state-<n>` for the state.
//! A snapshot is a checkpoint of the state store. A snapshot from a leader goes into a fresh `state-<n+1>`, which replaces the
//! state store when it is complete, checked and durable. [`peers`] has the data about other members that is not replicated.
//!
//! [`backup`] serves copies of the state and the log, and [`restore`] makes a server from them.

mod backup;
mod core;
mod discarded;
pub mod encoding;
mod flusher;
pub(crate) mod guard;
pub(crate) mod handle;
pub mod inspect;
pub mod level;
mod log;
pub mod machine;
pub mod network;
pub(crate) mod node;
mod outline;
pub mod peers;
mod progress;
mod recent;
pub mod replica;
mod restore;
pub(crate) mod root;
pub mod runtime;
pub mod snapshot;
mod standalone;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
pub(crate) mod trial;
pub mod types;

pub use discarded::Discarded;
pub use node::breaches::BREACH_LOGGED;
pub use node::{Leadership, RaftNode};
pub use replica::Replica;
pub use restore::Restore;
