//! Values of the whole cluster.

pub(crate) mod bounds;
mod level;
pub(crate) mod protection;
pub(crate) mod replies;
pub(crate) mod time;
pub(crate) mod upkeep;

use proto::{ErrorCode, Failure, Timestamp, wire};

use crate::MetaState;
use crate::db::error::Result;

impl MetaState {
    /// Counters, cluster time and the cluster id.
    pub fn totals(&self) -> &wire::Totals {
        &self.totals
    }

    /// Cluster time: the latest time that a leader has claimed, within the limit of [`guards::time`]. It falls only when
    /// wrong clocks are undone.
    pub fn cluster_time(&self) -> Timestamp {
        Timestamp::from_millis(self.totals.cluster_time_ms)
    }

    /// 16 bytes; empty before the cluster is bootstrapped.
    pub fn cluster_id(&self) -> &[u8] {
        &self.totals.cluster_id
    }

    /// Checks that the cluster is founded.
    ///
    /// # Errors
    ///
    /// `NotBootstrapped`.
    pub fn require_bootstrapped(&self) -> Result<(), Failure> {
        if self.totals.cluster_id.is_empty() {
            let sentence = "the cluster is not founded yet: run `clusterctl meta bootstrap` once";
            return Err(Failure::new(ErrorCode::NotBootstrapped, sentence));
        }
        Ok(())
    }
}
