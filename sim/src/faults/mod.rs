//! The faults of a run, and their limits.
//!
//! Each fault has a [`FaultClass`](crate::world::fault_class::FaultClass). The seed determines which classes are enabled, and the
//! time of each fault ([`storm`]). Faults are numbered in the order of time. Each has its own random stream, so that skipping a
//! fault changes neither the time nor the random choices of the others. Faults with a duration are recorded as
//! [`active`] until they end, at the latest when [`calm`] ends all faults.
//!
//! Faults that destroy or damage durable data ask the fault [`budget`] first. It allows only faults that the cluster promises to
//! tolerate, so unreadable data is always a bug. Crashes, pauses and partitions have no limit: they may stop the cluster, but must
//! never lose data.
//!
//! Operators act during the faults, too. They add, replace and restart machines ([`operators`], [`losses`], [`metas`]), and begin
//! tasks such as drains of working disks and nodes ([`admin`]). They complete these tasks after the last fault.
//!
//! The steps of an [`episode`] aim at one group, and last.
//! The faults in [`calls`] wait for a single call of background work. [`late`] has the clients and processes that send late or invalid requests.

pub(crate) mod active;
mod admin;
mod budget;
mod calls;
mod calm;
mod clocks;
mod damage;
mod dispatch;
pub(crate) mod episode;
mod fault;
pub mod late;
mod losses;
mod metas;
mod moves;
mod network;
mod operators;
mod power;
mod processes;
mod requests;
pub(crate) mod restores;
mod storage;
mod stores;
mod storm;
pub(crate) mod topology;
mod victims;
mod wrong_disk;

pub(crate) use admin::ask;
pub(crate) use calls::interrupt_next_job;
pub(crate) use calm::end_faults;
pub use calm::{calm, leap};
pub(crate) use damage::rot;
pub(crate) use metas::voters;
pub(crate) use moves::move_off;
pub use restores::rescuer;
pub use storm::storm;
pub(crate) use victims::nodes;
