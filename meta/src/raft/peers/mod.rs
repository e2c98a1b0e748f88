//! Data about other members that is not replicated. This server keeps it in memory only.

use super::addresses::Addresses;
use super::catch_up::CatchUps;
use super::clocks::Clocks;
use super::reports::Reports;
use super::volumes::Volumes;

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
