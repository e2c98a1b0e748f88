//! The storage node: keeps shards on its disks, serves them, and repairs lost ones.
//!
//! ```text
//!  peers ──► service ──► fence (view) ──► store ──► disk        one store a disk
//!                                          ▲
//!  metadata ◄── agent: register, heartbeat │ lost shards
//!  service  ◄── work: take, do, report ────┤
//!           │          └─ rebuild: copy or reconstruct from peers
//!           ◄── reconcile: compare ─────────┤
//!               scrub: read and verify ─────┘
//! ```
//!
//! The node promises:
//!
//! - A write is acknowledged once it is on stable storage, and only under the epoch that the metadata service has given
//!   to the group.
//! - Data that is read is verified.
//! - Damaged data is reported and repaired.
//! - One bad disk does not stop the others.
//!
//! The formats are in docs/internals/formats.md.
//!
//! Other crates do the rest. The metadata service decides which disk keeps which shard. The client encodes and hedges.
//! The seam, `env`, provides disks and the network.
//!
//! Decisions are plain functions with tests of their own: which writes to accept, which disks to ask for a shard, which
//! work to begin, and which shards reconciliation finds orphaned, superfluous or lost. The crate [`store`] has the superblock
//! of a disk and the records of its log.

mod coalesce;
mod devices;
mod disks;
mod failure;
mod hours;
mod limits;
mod membership;
mod node;
mod options;
mod pace;
mod recode;
mod repair;
mod retry;
mod run;
mod scrub;
mod server;
mod traffic;

pub use hours::Hours;
pub use limits::{Limits, PageLimits, RepairLimits, SchedulerLimits};
pub use options::{DiskOptions, Options, StartError};
pub use server::Server;
