//! The requests of peers: [`service`] answers them, and [`budget`] bounds the memory that they take.

pub(crate) mod budget;
mod orphans;
pub(crate) mod service;

use crate::options::Options;
use crate::pace::Meter;
use budget::DiskBudget;

/// Largest number of requests that wait for memory.
const WAITERS_MAX: usize = 1024;
/// Other nodes read whole runs, which wait behind clients. So they get this multiple of the memory of clients.
const PEER_READS_TIMES: u32 = 4;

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
        let payloads = |bytes| DiskBudget::new(bytes, WAITERS_MAX, options.disks.len());
        let peer_reads = payloads(bytes.saturating_mul(PEER_READS_TIMES));
        Self { writes: payloads(bytes), reads: payloads(bytes), peer_reads, waits: Meter::default() }
    }
}
