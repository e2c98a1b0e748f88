//! Disks that the cluster gives up: it marks an unreliable one as failed, and stops waiting for one that will never return.

use placement::{AdminState, ClusterMap, Disk, Health};
use proto::limits::DAMAGED_EXTENTS_MAX;
use proto::{Timestamp, wire};
use state::{MetaState, damage_is_old};
use tracing::warn;
use wire::command::Action;

use crate::leader::round::DiskConditions;

/// A disk that damages its shards again and again. Only one disk is marked as failed at a time, and none while so many disks are
/// down or failed that the cluster may still need this one.
pub(crate) fn failing(
    state: &MetaState,
    now: Timestamp,
    conditions: &DiskConditions,
) -> Option<wire::FailDisk> {
    let map = state.map();
    let now = now.max(state.cluster_time());
    let disk = map.disks().values().find(|disk| {
        disk.duty == AdminState::InService
            && disk.damaged_shards > DAMAGED_EXTENTS_MAX
            && !damage_is_old(disk, now)
    })?;
    let unavailable = map.disks().values().filter(|disk| map.is_unavailable(disk.id) && has_slots(map, disk));
    let gone = unavailable.count().saturating_add(1);
    let disks = map.disks().values().filter(|disk| disk.duty != AdminState::Retired).count();
    if gone.saturating_mul(100) > disks.saturating_mul(usize::from(conditions.share_max_percent)) {
        return None;
    }
    let damaged = disk.damaged_shards;
    warn!(disk = %disk.id, damaged, "disk keeps damaging shards: it is marked as failed");
    let reason = format!("{damaged} extents were found damaged on it within a day");
    Some(wire::FailDisk { disk: disk.id.0, reason })
}

/// Disks that are marked as failed are out as soon as they are down, since the cluster does not wait for their return. Pausing their task
/// only affects disks that are up: lost slots are reconstructed nevertheless.
pub(crate) fn with_given_up(state: &MetaState, conditions: &DiskConditions) -> DiskConditions {
    let map = state.map();
    let mut conditions = conditions.clone();
    for disk in map.disks().values() {
        if disk.duty.is_given_up() && map.disk_health(disk.id) == Health::Down && has_slots(map, disk) {
            conditions.out.insert(disk.id);
        }
    }
    conditions
}

/// A retired disk will never drop its shards. These commands take it out of the garbage rows, which would otherwise stay for ever.
pub(crate) fn leftovers_of_retired_disks(state: &MetaState) -> Vec<Action> {
    let mut commands = Vec::new();
    for disk in state.map().disks().values() {
        if disk.duty == AdminState::Retired && state.work().drops(disk.id).next().is_some() {
            commands.push(Action::ForgetLeftovers(wire::ForgetLeftovers { disk: disk.id.0 }));
        }
    }
    commands
}

fn has_slots(map: &ClusterMap, disk: &Disk) -> bool {
    map.groups_on(disk.id).next().is_some()
}
