//! Decisions that follow from the state without a move: the end of tasks, disks that are marked as failed, and shards that no disk will
//! ever drop.

use placement::{AdminState, Disk, Health};
use proto::limits::DAMAGED_EXTENTS_MAX;
use proto::{Timestamp, wire};
use state::{MetaState, damage_is_old};
use tracing::warn;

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
    let harms = |disk: &&Disk| {
        disk.duty == AdminState::InService
            && disk.damaged_shards > DAMAGED_EXTENTS_MAX
            && !damage_is_old(disk, now)
    };
    let disk = map.disks().values().find(harms)?;
    let in_use = |disk: &&Disk| map.groups_on(disk.id).next().is_some();
    let gone = |disk: &&Disk| map.is_unavailable(disk.id);
    let gone = map.disks().values().filter(gone).filter(in_use).count().saturating_add(1);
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
    let in_use = |disk: &&Disk| map.groups_on(disk.id).next().is_some();
    let lost =
        |disk: &&Disk| disk.duty.is_given_up() && map.disk_health(disk.id) == Health::Down && in_use(disk);
    let mut conditions = conditions.clone();
    conditions.out.extend(map.disks().values().filter(lost).map(|disk| disk.id));
    conditions
}
