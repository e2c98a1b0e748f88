//! Runs that spend their time on the life of shards.
//!
//! A mistake in a move, a repair, a recoding or a drop mostly needs two or three things at once: a long extent, a failed call, and a
//! move at that moment. An ordinary seed draws each of them independently, and spends most of its time on tenants. So some seeds leave
//! those features out, and have all of these things.

use std::time::Duration;

use simhost::Stream;

use crate::world::fault_class::FaultClass;
use crate::world::plan::Plan;

/// How often a seed that could be such a run is one, in a million.
const SHARE_PPM: u32 = 450_000;

/// How often such a run keeps a gateway that it has drawn, in a million. Its copies, versions and uploads give a recoding more to find.
const GATEWAY_PPM: u32 = 600_000;
/// The faults come so close together that a longer storm would add little.
const STORM_MAX: Duration = Duration::from_secs(25);

/// The features and classes that take much time, and decide nothing about shards.
const LEFT_OUT: [FaultClass; 7] = [
    FaultClass::Guests,
    FaultClass::Portal,
    FaultClass::Import,
    FaultClass::Greedy,
    FaultClass::Ransomware,
    FaultClass::Rotation,
    FaultClass::Upgrade,
];

/// The features and classes that are added, each with its share of the runs in a million, and its mean interval in milliseconds.
const ADDED: [(FaultClass, u32, u64); 13] = [
    (FaultClass::Recode, 850_000, 4_000),
    (FaultClass::RudeClient, 800_000, 5_000),
    (FaultClass::MoveSlots, 1_000_000, 3_000),
    (FaultClass::Damage, 700_000, 3_000),
    (FaultClass::StrikeMove, 300_000, 8_000),
    (FaultClass::DiskFull, 300_000, 8_000),
    (FaultClass::DiskLost, 300_000, 12_000),
    (FaultClass::TransferLeader, 300_000, 8_000),
    (FaultClass::SetTask, 300_000, 5_000),
    (FaultClass::CallFails, 1_000_000, 300),
    (FaultClass::CallDelayed, 1_000_000, 300),
    (FaultClass::DiskCall, 600_000, 800),
    (FaultClass::DeathAtCall, 400_000, 2_000),
];

/// Turns some plans into such runs. Those with a second site, or with phases of their own, stay as they are.
pub(super) fn draw(plan: &mut Plan) {
    use FaultClass::{LyingMeta, UndoDrill, Vault};
    let draws = Stream::new(plan.seed).fork("about shards");
    let is_special = |class: &FaultClass| [LyingMeta, UndoDrill, Vault].contains(class) || class.rewinds();
    if plan.faults.keys().any(is_special) || !draws.chance(SHARE_PPM) {
        return;
    }
    plan.focus.is_about_shards = true;
    plan.faults.retain(|class, _| !LEFT_OUT.contains(class));
    for (class, share, pace_ms) in ADDED {
        if draws.chance(share) {
            let pace = Duration::from_millis(pace_ms);
            plan.faults.entry(class).and_modify(|drawn| *drawn = pace.min(*drawn)).or_insert(pace);
        }
    }
    if !draws.chance(GATEWAY_PPM) {
        plan.faults.remove(&FaultClass::Gateway);
    }
    // With one voter, a majority is the same as all voters. The heartbeats of five would take much of the time.
    plan.metas = 3;
    plan.storm = plan.storm.min(STORM_MAX);
    // In a few groups, each slot has many extents.
    plan.profile.slots_per_disk = plan.profile.slots_per_disk.min(2);
}
