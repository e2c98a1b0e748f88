//! A disk that stays far slower than its peers is named by `health`.
//!
//! The leader compares only disks that are busy, and wants to see the difference for 20 s. No fault of a storm lasts that long under
//! a steady load, so this promise needs a step of its own.

use std::time::Duration;

use bytes::Bytes;
use monitor::health::problems;
use proto::limits::INLINE_BYTES_MAX;
use proto::{DiskId, wire};

use super::outages::NAME;
use crate::faults::active;
use crate::model::Checked;
use crate::world::active_fault::{ActiveFault, DiskAt, FaultRates};
use crate::world::cluster::{Cluster, MISBEHAVING_BUCKET, TENANT};
use crate::world::oracle::Metadata;
use crate::world::verdict::Kind;

/// The most rounds of puts, and the puts of a round.
const ROUNDS: u32 = 60;
const PUTS: u32 = 3;
const PAUSE: Duration = Duration::from_millis(500);
const SLOW_US_MAX: u64 = 1_500_000;
/// The time for which the reports may show a slow disk that `health` does not name.
const LIMIT: Duration = Duration::from_secs(40);

/// Leaves the disk slow, so this is the last step of a run.
pub(super) async fn check(cluster: &Cluster, latest: &Metadata) {
    // The puts may fail in a cluster whose disks are full. Then no disk is busy, and nothing is due.
    if let Ok(Some(text)) = find_unnamed_disk(cluster, latest).await {
        cluster.findings.report(&cluster.world, Kind::Liveness, NAME, text);
    }
}

async fn find_unnamed_disk(cluster: &Cluster, latest: &Metadata) -> Checked<Option<String>> {
    let operator = cluster.operator().await?;
    let bucket = operator.tenant(TENANT.parse()?).bucket(MISBEHAVING_BUCKET.parse()?);
    let key = "slow".parse()?;
    let put = async || bucket.put(&key, Bytes::from(vec![7; INLINE_BYTES_MAX + 1]), Default::default()).await;

    // This disk has a slot for objects of this size.
    put().await?;
    let stat = bucket.stat(&key).await?;
    let Some(place) = stat.placements.first().and_then(|group| group.places.first()) else { return Ok(None) };
    let slow = place.disk;
    let Some(disk) = DiskAt::of(cluster, latest, DiskId(slow)) else { return Ok(None) };
    let rates = FaultRates { slow_ppm: 1_000_000, slow_us_max: SLOW_US_MAX, ..FaultRates::default() };
    active::begin(cluster, u64::MAX, vec![ActiveFault::Disk { disk, rates }]);

    let mut evident_since = None;
    for _ in 0..ROUNDS {
        futures_util::future::try_join_all((0..PUTS).map(|_| put())).await?;
        cluster.world.sleep(PAUSE).await;
        let status = operator.admin().status().await?;
        if problems(&status).iter().any(|problem| problem.code == "DISK_SLOW") {
            break;
        }
        let now = cluster.world.now();
        if !is_evidently_slow(&status, slow) {
            evident_since = None;
        } else if evident_since.is_none_or(|(term, _)| term != status.term) {
            evident_since = Some((status.term, now));
        } else if evident_since.is_some_and(|(_, since)| now - since > LIMIT) {
            return Ok(Some(format!(
                "disk {slow} has been far slower than its peers for {LIMIT:?}, and health does not say so"
            )));
        }
    }
    Ok(None)
}

/// Whether the disk takes a quarter of a second, and twenty times as long as each other busy disk, of which there are at least four.
fn is_evidently_slow(status: &wire::GetStatusReply, slow: u32) -> bool {
    let mut own_us = 0;
    let mut peers_us = Vec::new();
    for (disk, report) in status.disks.iter().filter_map(|it| it.disk.as_ref().zip(it.report.as_ref())) {
        if report.operations < 20 {
            continue;
        }
        if disk.id == slow {
            own_us = report.wait_us;
        } else {
            peers_us.push(report.wait_us);
        }
    }
    own_us > 250_000 && peers_us.len() >= 4 && peers_us.iter().all(|peer_us| own_us > 20 * peer_us)
}
