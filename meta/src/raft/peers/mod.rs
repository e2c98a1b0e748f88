//! Data about other members that is not replicated. This server keeps it in memory only.

pub mod addresses;
pub mod clocks;
pub mod flush_times;
pub mod links;
pub mod reports;
pub mod volumes;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use crate::raft::peers::addresses::Addresses;
use crate::raft::peers::clocks::Clocks;
use crate::raft::peers::links::Links;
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
    /// The other followers that this server reaches.
    pub links: Links,
    /// How full the file systems are that the members need, including those of this server.
    pub volumes: Volumes,
    /// The configured rack of this server as RACK or SITE/RACK; empty if there is none.
    pub rack: String,
    /// The most bytes of a chunk of a snapshot; `None` for the usual size.
    pub chunk_bytes_max: Option<usize>,
    /// The members' addresses.
    pub addresses: Addresses,
    /// The members that catch up from a snapshot.
    pub catch_ups: CatchUps,
    /// Entries up to this index are no longer sent, because the log is too long. openraft purges no entry while it sends it, so a slow
    /// follower would keep the log for ever. That follower receives a snapshot instead. 0 for none.
    pub(crate) withheld_to: Arc<AtomicU64>,
}
