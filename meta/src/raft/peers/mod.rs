//! Data about other members that is not replicated. This server keeps it in memory only.

pub mod addresses;
pub mod clocks;
pub mod flush_times;
pub mod reports;
pub mod volumes;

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
}

impl Peers {
    /// Whether a member that catches up needs the entries up to `purged`, and the server `own` has the space to keep them.
    pub(super) fn keep_log(&self, own: u64, purged: u64, now: env::Monotonic) -> bool {
        self.catch_ups.need_log(purged, now) && !self.volumes.is_short(own)
    }
}
