//! Failure detection: the leader's view of nodes and disks, from their heartbeats.

pub(crate) mod busiest;
pub(crate) mod duplicate_disks;
pub mod duplicate_nodes;
pub(crate) mod flapping;
pub(crate) mod history;
pub(crate) mod key_reports;
pub(crate) mod key_requests;
pub mod liveness;
pub(crate) mod reachability;
pub(crate) mod site_cut;
pub(crate) mod slowness;
