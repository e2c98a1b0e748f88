//! The state of a cluster for operators.
//!
//! Everything here is a pure function of the leader's status. So `clusterctl`, the metrics, the alerts and the status page cannot
//! disagree, and the simulator checks the code that the daemons run.
//!
//! | module | answers |
//! | --- | --- |
//! | [`health`] | which problems there are, and what to type |
//! | [`summary`], [`space`], [`energy`] | how many disks are up, how long a repair takes, when the disks are full, what a terabyte draws |
//! | [`load`], [`metadata`] | which tenants are busy, and which rows fill a tenant's metadata |
//! | [`sites`] | how old the copy at a second site is |
//! | [`metrics`] | the same in OpenMetrics |
//! | [`alerts`], [`dashboards`] | the files for Prometheus and Grafana in `deploy/` |
//! | [`page`] | the same for readers without technical knowledge |

// Metrics and estimates need no more than the 53 bits of a float.
#![allow(clippy::cast_precision_loss)]

pub mod alerts;
pub mod dashboards;
pub mod energy;
pub mod health;
pub mod load;
mod maintenance;
pub mod metadata;
pub mod metrics;
pub mod page;
pub mod sites;
pub mod space;
pub mod summary;
#[cfg(test)]
mod tests;
pub mod text;
