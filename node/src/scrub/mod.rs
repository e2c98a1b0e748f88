//! The scrub: reads every shard again and again, for as long as the disk has it.
//!
//! The scrub has two levels, each with its own period:
//!
//! - *Shards*: each shard of a disk is verified against its checksums, and the disk is compared with the committed
//!   extents ([`reconcile`](crate::repair::audit)), within [`scrub_period`](crate::Options::audit_period).
//! - *Parity*: the shards of each stripe are compared with one another ([`parity`]), within
//!   [`parity_period`](crate::Options::parity_period). This finds shards with a valid checksum and wrong content. One
//!   disk compares each group: the disk of the lowest slot that is whole and up. Every shard of a stripe is read once
//!   more for this, on its own disk, and a few bytes of each go over the network. A shard that a repair finds wrong is
//!   compared at once ([`suspects`]).
//!
//! The [`schedule`] decides which group is read next, and how fast, unless an operator wants a disk to be read now
//! ([`orders`]). The progress of each reading survives a restart ([`memory`]). Damage is reported to the metadata
//! service, which has it repaired.
//!
//! A group that cannot be read completely is tried again after a while. Until then, its last complete reading counts.

pub(crate) mod memory;
pub(crate) mod orders;
pub(crate) mod parity;
mod reader;
pub(crate) mod report;
pub(crate) mod run;
mod schedule;
pub(crate) mod suspects;

use std::time::Duration;

use env::Kv;

use crate::options::Options;
use crate::pace::Meter;
use memory::{Level, ScrubMemory};
use orders::Orders;
use suspects::SuspectShards;

/// The state of a node's scrub.
pub(crate) struct Scrub<K: Kv> {
    /// The progress of the readings.
    pub(crate) memory: ScrubMemory<K>,
    /// The disks that operators want to be read now.
    pub(crate) orders: Orders,
    pub(crate) suspects: SuspectShards,
    /// Measures the rate of the readings.
    pub(crate) read_again: Meter,
}

impl<K: Kv> Default for Scrub<K> {
    fn default() -> Self {
        Self {
            memory: ScrubMemory::default(),
            orders: Orders::default(),
            suspects: SuspectShards::default(),
            read_again: Meter::default(),
        }
    }
}

/// The time within which everything is read once on this level.
pub(crate) fn period_of(options: &Options, level: Level) -> Duration {
    match level {
        Level::Shards => options.scrub_period,
        Level::Parity => options.parity_period,
    }
}
