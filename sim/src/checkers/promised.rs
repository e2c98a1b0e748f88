//! Every shard that the metadata do not mark as missing exists undamaged on the disk that they name.
//!
//! All redundancy depends on this. The checker finds a shard at once that was acknowledged before it was durable, written
//! under an outdated epoch, dropped too early, or reported as reconstructed without being so. It does not have to wait until
//! so many shards are missing that data is lost.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::{DiskId, DiskUuid, ShardName, SlotIndex, StripeIndex};

use crate::world::cluster::Cluster;
use crate::world::excuse::Excuse;
use crate::world::oracle::{self, Disks, Metadata, shard_name};
use crate::world::process::lock;
use crate::world::verdict::Kind;

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = "promised shards";

/// For this time after a metadata server lost power, all servers may have an older state than that server had reported. The
/// missing entries are then in a log.
const DOUBT: Duration = Duration::from_secs(15);
/// The most missing shards that a report names.
const NAMED: usize = 5;

/// Compares all extents with all disks.
pub(super) fn check(cluster: &Cluster, latest: &Metadata, disks: &Disks) {
    let may_be_behind = cluster.meta_lost_power_within(DOUBT) && oracle::has_more_in_logs(cluster, latest);
    if cluster.knew_more_than(latest.rows.applied) || may_be_behind {
        return cluster.findings.excuse(Excuse::LogsAhead);
    }
    let missing = missing(cluster, latest, disks);
    let named = missing.iter().take(NAMED).map(|((_, shard), disk)| format!("{shard} on disk {disk}"));
    let named: Vec<String> = named.collect();
    if !named.is_empty() {
        let text = format!(
            "promised by {} at entry {}, and not there whole: {}",
            latest.rows.meta.id,
            latest.rows.applied,
            named.join(", ")
        );
        cluster.findings.report(&cluster.world, Kind::Correctness, NAME, text);
    }
}

/// Shards that are missing on a disk that is present.
fn missing(cluster: &Cluster, latest: &Metadata, disks: &Disks) -> BTreeMap<(DiskUuid, ShardName), DiskId> {
    let mut missing = BTreeMap::new();
    let mut unrepaired = lock(&cluster.damage);
    disks.forget_repaired(&mut unrepaired);
    for extent in latest.committed() {
        let stripes = latest.stripes(&extent);
        for (number, slot) in (0_u8..).zip(&extent.group.slots) {
            let (index, Some(uuid)) = (SlotIndex(number), latest.disk_uuid(slot.disk)) else { continue };
            // The shards of a removed disk are missing with it. The checker of receipts covers this case.
            let Some(disk) = disks.by_uuid.get(&uuid) else { continue };
            if !extent.is_promised(index) {
                continue;
            }
            for stripe in 0..stripes {
                let shard = shard_name(extent.group.id, extent.id, StripeIndex(stripe), index);
                if disk.shards.get(&shard) != Some(&true) && !unrepaired.excuse(uuid, shard) {
                    missing.insert((uuid, shard), slot.disk);
                }
            }
        }
    }
    missing
}
