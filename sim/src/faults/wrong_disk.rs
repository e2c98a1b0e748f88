//! An operator puts a wrong disk into a node: a disk with other files, a disk of another cluster, or a disk without readable
//! identity. The node must not change it.

use std::sync::Arc;
use std::time::Duration;

use env::{DaemonEnv, Disk, DiskFile, Disks, StorageError};
use proto::{ClusterId, DiskUuid, NodeId, Timestamp};
use simhost::disk::Damage;
use simhost::{DiskDevice, Stream};
use store::superblock::{Superblock, format};

use super::losses::replace_disk;
use crate::world::cluster::Cluster;
use crate::world::process::lock;
use crate::world::verdict::{Kind, REFUSALS};

/// The capacity of the disk.
const BYTES: u64 = 1 << 20;
/// The time until an operator notices the mistake, in milliseconds.
const NOTICED_MS: (u64, u64) = (1_000, 10_000);

/// Replaces a lost disk by a wrong one, and some time later by a new empty one.
pub(super) fn insert(cluster: &Arc<Cluster>, node: NodeId, path: String, draws: Stream) {
    let cluster = cluster.clone();
    cluster.world.clone().spawn("wrong disk", async move {
        let Ok(made) = make(&cluster, &draws).await else { return };
        let Some(host) = cluster.nodes().into_iter().find(|other| other.id == node) else { return };
        let is_lost = || lock(&cluster.faults.lost).disks.contains_key(&(node, path.clone()));
        if cluster.faults.is_calm() || !is_lost() {
            return;
        }
        let device = host.process.host().insert_copy(&path, &made);
        cluster.world.probe("a disk was put in that belongs elsewhere");
        cluster.world.sleep(Duration::from_millis(draws.between(NOTICED_MS.0, NOTICED_MS.1))).await;
        let is_changed = device.counters().writes > 0 || device.files() != made.files();
        if is_changed && !device.is_removed() {
            let text = format!(
                "node {node} changed a disk at {path} that is not the cluster's: {:?}",
                device.files()
            );
            cluster.findings.report(&cluster.world, Kind::Correctness, REFUSALS, text);
        }
        if cluster.faults.is_calm() {
            // Operators have already chosen the disks to replace, so the wrong disk is only removed.
            device.set_gone(true);
        } else {
            replace_disk(&cluster, node, &path);
        }
    });
}

/// Creates a wrong disk on another machine.
async fn make(cluster: &Cluster, draws: &Stream) -> Result<DiskDevice, StorageError> {
    // This name is valid.
    let identity = "operator/dave".parse().unwrap_or_else(|error| unreachable!("{error}"));
    let host = cluster.world.add_host("elsewhere", identity);
    let device = host.insert_disk("/disk", BYTES);
    let disk = host.boot().disks().open("/disk").await?;
    let kind = draws.below(3);
    if kind == 0 {
        // This name is valid.
        let name = "photos".parse().unwrap_or_else(|error| unreachable!("{error}"));
        disk.create(&name, 4096).await?.flush().await?;
        disk.flush_names().await?;
        return Ok(device);
    }
    let (uuid, created) = (DiskUuid(draws.u128()), Timestamp::from_millis(1));
    let foreign =
        Superblock { cluster: ClusterId(7), uuid, created, salt: draws.u64(), segment_bytes: 1 << 16 };
    if format(&disk, &foreign).await.is_ok() && kind == 1 {
        for (name, _) in device.files() {
            device.damage(&name, Damage::Flip { offset: 40, mask: 1 });
        }
    }
    Ok(device)
}
