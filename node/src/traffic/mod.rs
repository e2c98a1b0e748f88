//! The requests of peers. [`service`] answers them. A [`passage`] shares the memory and the disks among clients, and [`budget`]
//! bounds the memory of the nodes' own work.

pub(crate) mod budget;
mod orphans;
pub(crate) mod passage;
pub(crate) mod service;

use env::Clock;

use crate::options::Options;
use crate::pace::Meter;
use budget::DiskBudget;
use passage::Passage;

/// Largest number of reads of other nodes that wait for memory.
const WAITERS_MAX: usize = 1024;
/// Other nodes read whole runs, which wait behind clients. So they get this multiple of the memory of clients.
const PEER_READS_TIMES: u64 = 3;

/// The memory for payloads, by purpose, and the waiting times of clients.
pub(crate) struct Traffic<C: Clock> {
    pub(crate) writes: Passage<C>,
    /// For reads of clients.
    pub(crate) reads: Passage<C>,
    /// For reads of other nodes.
    pub(crate) peer_reads: DiskBudget,
    /// How long clients waited for each disk, in microseconds.
    pub(crate) waits: Meter,
}

impl<C: Clock> Traffic<C> {
    pub(crate) fn new(clock: &C, options: &Options) -> Self {
        let disk_bytes = options.payload_bytes_in_flight.0 / options.disks.len().max(1) as u64;
        let [writes, reads] = Passage::pair(clock, disk_bytes);
        let peer_bytes = disk_bytes.saturating_mul(PEER_READS_TIMES);
        Self { writes, reads, peer_reads: DiskBudget::new(peer_bytes, WAITERS_MAX), waits: Meter::default() }
    }
}
