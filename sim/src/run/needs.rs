//! A seed that draws a feature also draws the things that the feature needs.
//!
//! The parts of a plan are drawn independently. So a recoding would often meet a level that does not know it, a single node, full
//! disks, or a storm that never lets a group become whole. Such a seed costs as much as any other, and tests nothing of the feature.
//! [`work`](super::work) tells whether the features have worked.

use std::time::Duration;

use proto::Level;
use simhost::Stream;

use crate::world::fault_class::FaultClass;
use crate::world::plan::Plan;
use crate::world::verdict::millis;

/// How often a run with maintenances gets a lull that is long enough for one, in a million.
const MAINTENANCE_LULL_PPM: u32 = 700_000;
/// With this many features and classes of faults, a cluster hardly ever works for some seconds in a row without a lull.
const CLASSES_OF_HEAVY_STORM: usize = 25;
/// How often a recoding has all the room of the disks from the beginning, in a million. Otherwise operators make room for it.
const ROOM_PPM: u32 = 600_000;
/// The length of a short lull, in milliseconds.
const LULL_MS: (u64, u64) = (4_000, 8_000);
/// A lull for a maintenance is this much longer than the cluster waits for a disk.
const MAINTENANCE_MARGIN: Duration = Duration::from_secs(5);
/// A rotation needs several steps in a row, and the reports of all gateways.
const ROTATION_LULL: Duration = Duration::from_secs(12);
/// The most operations of the clients beside a recoding, which writes each of their extents again.
const RECODING_OPERATIONS_MAX: u64 = 400;
/// The faults have at least this much time, on both sides of a lull together.
const FAULTS_MIN: Duration = Duration::from_secs(10);

/// Adapts the plan of an ordinary run to its features.
pub(super) fn provide(plan: &mut Plan) {
    let draws = Stream::new(plan.seed).fork("needs");
    plan.focus.awaits_features = true;
    // A cluster that begins with old versions counts no traffic.
    plan.focus.has_thief =
        (plan.has(FaultClass::Gateway) || plan.has(FaultClass::Ransomware)) && !plan.has(FaultClass::Upgrade);
    if plan.has(FaultClass::Recode) {
        provide_for_recoding(plan, &draws);
    }
    // A cluster that begins with old versions may not know maintenances.
    let may_be_old = plan.has(FaultClass::Upgrade) && plan.focus.first_level.is_none();
    if plan.has(FaultClass::Maintenance) && !may_be_old && draws.chance(MAINTENANCE_LULL_PPM) {
        let length = shorten_patience(plan) + MAINTENANCE_MARGIN;
        add_lull(plan, &draws, length);
    } else if plan.has(FaultClass::Rotation) {
        add_lull(plan, &draws, ROTATION_LULL);
    } else if plan.has(FaultClass::Recode) || plan.faults.len() >= CLASSES_OF_HEAVY_STORM {
        add_lull(plan, &draws, Duration::from_millis(draws.between(LULL_MS.0, LULL_MS.1)));
    }
}

fn provide_for_recoding(plan: &mut Plan, draws: &Stream) {
    if plan.has(FaultClass::Upgrade) {
        plan.focus.first_level = Some(Level::RECODING);
    }
    // A second node compares the new shards.
    if plan.nodes() == 1 {
        let node = plan.racks[0][0].clone();
        plan.racks[0].push(node);
    }
    if draws.chance(ROOM_PPM) {
        plan.room = None;
    }
    plan.load.operations_max = plan.load.operations_max.min(RECODING_OPERATIONS_MAX);
}

/// Makes the cluster give up on absent disks soon, since a long lull is slow to simulate. Returns the time after which it does so.
fn shorten_patience(plan: &mut Plan) -> Duration {
    let tunables = &mut plan.tunables;
    tunables.down_after = tunables.down_after.min(tunables.suspect_after + Duration::from_secs(1));
    tunables.out_after = tunables.out_after.min(tunables.down_after + Duration::from_secs(1));
    tunables.down_after + tunables.out_after
}

fn add_lull(plan: &mut Plan, draws: &Stream, length: Duration) {
    // More work succeeds in a lull, and takes longer to simulate. The storm is shorter in return.
    plan.storm = (plan.storm * 3 / 4).max(length + FAULTS_MIN);
    let faults_ms = millis(plan.storm - length);
    let start = Duration::from_millis(draws.between(faults_ms / 4, faults_ms * 2 / 3));
    plan.focus.lull = Some(start..start + length);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::{RunOptions, plan_of};

    /// Each recoding has its level, two nodes and a lull. Each lull lies within its storm, and other seeds keep their old levels.
    #[test]
    fn features_get_their_needs() {
        let mut old_clusters = 0;
        for seed in 0..4_000 {
            let plan = plan_of(&RunOptions { seed, ..RunOptions::default() });
            if let Some(lull) = &plan.focus.lull {
                assert!(!lull.start.is_zero() && lull.end < plan.storm, "seed {seed}: {lull:?}");
            }
            let may_be_old = plan.has(FaultClass::Upgrade) && plan.focus.first_level.is_none();
            old_clusters += u32::from(may_be_old);
            if plan.has(FaultClass::Recode) && !plan.has(FaultClass::LyingMeta) && !plan.focus.has_episodes {
                assert!(!may_be_old && plan.nodes() > 1 && plan.focus.lull.is_some(), "seed {seed}");
            }
        }
        assert!(old_clusters > 50, "{old_clusters}");
    }
}
