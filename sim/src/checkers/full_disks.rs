//! A disk that has no room for a move or a repair gives a slot away.
//!
//! The leader does so only after several failed attempts. A full disk of the storm has room again before that, so this promise
//! needs a disk that stays full in a healthy cluster.

use std::time::Duration;

use placement::{Group, relocate};
use proto::{DiskId, SlotIndex, StripeIndex};

use super::outages::NAME;
use crate::faults::{self, active, late};
use crate::model::{Checked, ensure};
use crate::world::active_fault::{ActiveFault, DiskAt};
use crate::world::cluster::Cluster;
use crate::world::oracle::{self, Committed, Metadata, shard_name};
use crate::world::verdict::Kind;

/// A node reports the lack of room after five attempts with a growing back-off.
const LIMIT: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_secs(1);
/// The node has restarted with its lower capacity after this time.
const RESTART: Duration = Duration::from_secs(6);

/// Leaves the disk full, so this is the last step of a run.
pub(super) async fn check(cluster: &Cluster, latest: &Metadata) {
    let draws = cluster.world.stream("full disks");
    let mut extents = latest.committed();
    draws.shuffle(&mut extents);
    let Some(extent) = extents.iter().max_by_key(|extent| extent.row.length) else { return };
    let slot = SlotIndex(u8::try_from(draws.index(extent.group.slots.len())).unwrap_or(0));
    if !has_room_everywhere(cluster) {
        return;
    }
    let full = if draws.chance(600_000) {
        move_to_full_disk(cluster, latest, extent, slot).await
    } else {
        damage_on_full_disk(cluster, latest, extent, slot).await
    };
    let Some(disk) = full else { return };
    let is_relieved = async || is_relieved(cluster, latest, disk);
    if let Err(error) = cluster.persist(LIMIT, PAUSE, is_relieved).await {
        cluster.findings.report(&cluster.world, Kind::Liveness, NAME, format!("after {LIMIT:?}: {error}"));
    }
}

/// Whether each disk could take a slot.
fn has_room_everywhere(cluster: &Cluster) -> bool {
    oracle::disks(cluster).by_uuid.values().all(|disk| {
        disk.survey.shards.iter().map(|shard| shard.place.bytes).sum::<u64>()
            < cluster.plan.disk_bytes_min / 4
    })
}

/// Returns the full disk, unless it has no slot that could make room.
async fn move_to_full_disk(
    cluster: &Cluster,
    latest: &Metadata,
    extent: &Committed,
    slot: SlotIndex,
) -> Option<DiskId> {
    let map = latest.machine.map();
    let disk = relocate(map, &extent.group, slot).ok()?.to;
    map.groups_on(disk).find(|group| can_leave(latest, group, disk))?;
    let at = DiskAt::of(cluster, latest, disk)?;
    active::begin(cluster, u64::MAX, vec![ActiveFault::DiskLimited(at)]);
    faults::move_off(cluster, extent.group.id, slot).await;
    Some(disk)
}

/// Returns the full disk, unless the damaged slot has no other place.
async fn damage_on_full_disk(
    cluster: &Cluster,
    latest: &Metadata,
    extent: &Committed,
    slot: SlotIndex,
) -> Option<DiskId> {
    let disk = extent.group.slot(slot).ok()?.disk;
    let shard = shard_name(extent.group.id, extent.id, StripeIndex(0), slot);
    if !can_leave(latest, &extent.group, disk) {
        return None;
    }
    active::begin(cluster, u64::MAX, vec![ActiveFault::DiskLimited(DiskAt::of(cluster, latest, disk)?)]);
    cluster.world.sleep(RESTART).await;
    if !faults::rot(cluster, latest.disk_uuid(disk)?, &shard) {
        return None;
    }
    // The read makes the node notice the damage.
    late::digest_of(cluster, disk, &shard).await;
    Some(disk)
}

fn can_leave(latest: &Metadata, group: &Group, disk: DiskId) -> bool {
    let has_place = |(slot, _)| relocate(latest.machine.map(), group, slot).is_ok();
    latest.machine.slot_bytes(group.id) > 0 && group.slot_on(disk).is_some_and(has_place)
}

/// The disk has given up a slot that it had `before`, or has no work left.
fn is_relieved(cluster: &Cluster, before: &Metadata, disk: DiskId) -> Checked {
    let now = oracle::metadata(cluster)?;
    let groups = now.machine.map().groups();
    if before
        .machine
        .map()
        .groups_on(disk)
        .any(|group| groups.get(&group.id).is_some_and(|it| it.slot_on(disk).is_none()))
    {
        cluster.world.probe("a full disk gave a slot away");
        return Ok(());
    }
    // The report of the damage may still be under way.
    let disks = oracle::disks(cluster);
    for extent in now.committed() {
        if let Some((slot, _)) = extent.group.slot_on(disk) {
            let shard = shard_name(extent.group.id, extent.id, StripeIndex(0), slot);
            ensure!(
                disks.has(&now, disk, &shard),
                "the full disk {disk} lacks {shard}, and keeps all its slots"
            );
        }
    }
    Ok(())
}
