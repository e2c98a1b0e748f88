//! The faults of a run, and their limits.
//!
//! A *strike* is one fault of a [`FaultClass`]. The seed determines which classes are enabled, and the time of each
//! strike ([`storm`]). Strikes are numbered in the order of time. Each has its own random stream, so that skipping a
//! strike changes neither the time nor the random choices of the others. Faults with a duration are recorded as
//! [`ailments`] until they end, at the latest when [`calm`] ends all faults.
//!
//! Faults that destroy or damage durable data ask the [`atlas`] first. It allows only faults that the cluster promises to
//! tolerate, so unreadable data is always a bug. Crashes, pauses and partitions have no limit: they may stop the cluster, but must
//! never lose data.
//!
//! Operators act during the faults, too. They add, replace and restart machines ([`operators`], [`losses`], [`metas`]), and begin
//! tasks such as drains of working disks and nodes ([`admin`]). They complete these tasks after the last fault.

mod admin;
mod ailments;
mod atlas;
mod calm;
mod class;
mod clocks;
mod damage;
mod losses;
mod metas;
mod moves;
mod network;
mod operators;
mod power;
mod processes;
mod state;
mod storage;
mod stores;
mod storm;
mod strangers;
mod strike;
mod topology;
mod victims;
mod wrong_disk;

use std::collections::BTreeMap;

use crate::cluster::Cluster;

pub(crate) use admin::{ask, first_version};
pub(crate) use calm::end_faults;
pub use calm::{calm, leap};
pub use class::{FaultClass, UnknownClass};
pub(crate) use damage::rot;
pub(crate) use metas::voters;
pub(crate) use moves::{move_off, move_one};
pub use state::State;
pub use storm::storm;
pub(crate) use victims::{leader, nodes};

/// The number of strikes of each class, and of refusals by the atlas, by name.
pub fn counts(cluster: &Cluster) -> BTreeMap<String, u64> {
    cluster.nemesis.counts()
}
