//! The requests of peers. [`service`] answers them. A [`passage`] shares the memory and the disks among clients, and [`budget`]
//! bounds the memory of the nodes' own work.

pub(crate) mod budget;
mod orphans;
pub(crate) mod passage;
pub(crate) mod service;
mod unread;

use env::Clock;
use env::fair::Party;
use env::rpc::Origin;
use proto::{DiskId, Failure};

use crate::options::Options;
use crate::pace::Meter;
use budget::DiskBudget;
use passage::{Memory, Passage, WindowPass};
use unread::UnreadShards;

/// Largest number of reads of other nodes that wait for memory.
const WAITERS_MAX: usize = 1024;
/// Other nodes read whole runs, which wait behind clients. So they get this multiple of the memory of clients.
const PEER_READS_TIMES: u64 = 3;

/// The memory for payloads, by purpose, and the waiting times of clients.
pub(crate) struct Traffic<C: Clock> {
    pub(crate) writes: Passage<C>,
    /// The shards that wait for `writes`.
    unread: UnreadShards,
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
        let peer_reads = DiskBudget::new(peer_bytes, WAITERS_MAX);
        Self { writes, unread: UnreadShards::default(), reads, peer_reads, waits: Meter::default() }
    }

    /// Waits until a shard of `bytes` may be read from its connection into memory.
    ///
    /// # Errors
    ///
    /// Those of [`Passage::reserve`] and [`UnreadShards::wait`].
    async fn admit_shard(
        &self,
        party: &Party,
        origin: Origin,
        disk: DiskId,
        bytes: u64,
    ) -> Result<(WindowPass<C>, Memory), Failure> {
        self.unread.wait(origin.connection, bytes, self.writes.reserve(party, origin, disk, bytes)).await
    }
}
