//! The software versions of daemons. An older version is this software with fewer levels.

use proto::{Identity, Level, MetaId};
use simhost::{Stream, World};

use crate::world::fault_class::FaultClass;
use crate::world::plan::Plan;

/// The level at which the cluster begins.
pub(crate) fn first_level(world: &World, plan: &Plan) -> Level {
    let has_old_versions =
        plan.has(FaultClass::Upgrade) || plan.has(FaultClass::LyingMeta) || plan.focus.first_level.is_some();
    if !has_old_versions {
        return Level::NEWEST;
    }
    let needs_recovery = [
        FaultClass::Ransomware,
        FaultClass::Vault,
        FaultClass::Rotation,
        FaultClass::Import,
        FaultClass::Portal,
    ]
    .iter()
    .any(|it| plan.has(*it));
    let least = if needs_recovery { Level::RECOVERY } else { Level::FIRST };
    let drawn = old_version(&Stream::new(world.seed()).fork("oldest version"), least);
    plan.focus.first_level.unwrap_or(drawn)
}

/// The version of a daemon on a new machine. Only machines from the beginning of the run may have an old version.
pub(crate) fn first_version(world: &World, plan: &Plan, daemon: &Identity) -> Level {
    let oldest = first_level(world, plan);
    if oldest == Level::NEWEST || !world.now().is_zero() {
        return Level::NEWEST;
    }
    // The first metadata server has the oldest version, so that the cluster begins at a level that all daemons know.
    if *daemon == Identity::Meta(MetaId(1)) {
        return oldest;
    }
    let draws = world.stream(&format!("version of {daemon}"));
    if draws.chance(500_000) { old_version(&draws, oldest) } else { Level::NEWEST }
}

/// Draws a version that is older than the newest one and knows `least`, which has to be below the newest level.
pub(crate) fn old_version(draws: &Stream, least: Level) -> Level {
    let versions: Vec<Level> = (least.number()..Level::NEWEST.number()).map(Level::from_wire).collect();
    draws.pick(&versions).copied().unwrap_or(least)
}
