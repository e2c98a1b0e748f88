//! Data about other members that is not replicated. This server keeps it in memory only.

pub mod addresses;
pub mod clocks;
pub mod flush_times;
pub mod reports;
pub mod volumes;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::raft::peers::addresses::Addresses;
use crate::raft::peers::clocks::Clocks;
use crate::raft::peers::reports::Reports;
use crate::raft::peers::volumes::Volumes;
use crate::raft::snapshot::catch_up::CatchUps;

/// Data about other members. Clones share one set.
#[derive(Clone, Debug, Default)]
pub struct Peers {
    /// The members' wall clocks.
    pub clocks: Clocks,
    /// The members' certificates and flush times.
    pub reports: Reports,
    /// How full the file systems are that the members need, including those of this server.
    pub volumes: Volumes,
    /// The members' addresses.
    pub addresses: Addresses,
    /// The members that catch up from a snapshot.
    pub catch_ups: CatchUps,
    /// The last entry that was due to be purged, by the count of entries or of commands.
    pub(crate) purge_due: Arc<AtomicU64>,
}

impl Peers {
    /// Whether a member that catches up needs the entries up to `purged`, and the server `own` has the space to keep them.
    pub(super) fn keep_log(&self, own: u64, purged: u64, now: env::Monotonic) -> bool {
        // The more generous count must not release a member whose entries the other count purges next.
        let purged = self.purge_due.fetch_max(purged, Ordering::Relaxed).max(purged);
        self.catch_ups.need_log(purged, now) && !self.volumes.is_short(own)
    }
}
