//! Ends each maintenance when its time is over.
//!
//! Cluster time may stand still or go back. So the leader also measures the remaining time on its own monotonic clock, from the
//! moment at which it first sees the maintenance.

use std::collections::BTreeMap;
use std::time::Duration;

use env::Monotonic;
use proto::{Timestamp, wire};
use state::MetaState;
use tracing::info;

/// The deadlines of the running maintenances, by their node and their announced end.
#[derive(Clone, Debug, Default)]
pub(super) struct Deadlines(BTreeMap<(u32, u64), Monotonic>);

impl Deadlines {
    /// The maintenances that are over. `wall` and `now` are the leader's two clocks.
    pub(super) fn passed(
        &mut self,
        state: &MetaState,
        wall: Timestamp,
        now: Monotonic,
    ) -> Vec<wire::ExpireMaintenance> {
        let known = std::mem::take(&mut self.0);
        let time_ms = state.cluster_time().as_millis();
        let mut passed = Vec::new();
        for &wire::Maintenance { node, since_ms, until_ms, .. } in &state.upkeep().maintenance {
            let left_ms = until_ms.saturating_sub(time_ms.max(wall.as_millis()).max(since_ms));
            let deadline = known.get(&(node, until_ms)).copied();
            let deadline = deadline.unwrap_or_else(|| now.after(Duration::from_millis(left_ms)));
            self.0.insert((node, until_ms), deadline);
            if deadline <= now || until_ms <= time_ms {
                info!(node, "the time of a maintenance is over");
                passed.push(wire::ExpireMaintenance { node, until_ms });
            }
        }
        passed
    }
}
