//! The requests of peers: [`service`] answers them, and [`budget`] bounds the memory that they take.

pub(crate) mod budget;
mod orphans;
pub(crate) mod service;

use crate::options::Options;
use crate::pace::Meter;
use budget::DiskBudget;

/// Largest number of requests that wait for memory.
const WAITERS_MAX: usize = 1024;

/// The memory for payloads, by purpose, and the waiting times of clients.
pub(crate) struct Traffic {
    pub(crate) writes: DiskBudget,
    /// For reads of clients.
    pub(crate) reads: DiskBudget,
    /// For reads of other nodes.
    pub(crate) peer_reads: DiskBudget,
    /// How long clients waited for each disk, in microseconds.
    pub(crate) waits: Meter,
}

impl Traffic {
    pub(crate) fn new(options: &Options) -> Self {
        let bytes = u32::try_from(options.payload_bytes_in_flight.0).unwrap_or(u32::MAX);
        let payloads = || DiskBudget::new(bytes, WAITERS_MAX, options.disks.len());
        Self { writes: payloads(), reads: payloads(), peer_reads: payloads(), waits: Meter::default() }
    }
}
