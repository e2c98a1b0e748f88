//! `clusterctl prove` names each extent that lacks a shard, and passes once the cluster has healed.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use env::FileName;
use futures_util::future::select;
use proof::{Options, Progress, Prover, Report};
use proto::{DiskId, ShardName, StripeIndex};
use simhost::{Death, Host};

use crate::model::Checked;
use crate::world::cluster::{Cluster, MISBEHAVING_BUCKET};
use crate::world::fault_class::FaultClass;
use crate::world::oracle;
use crate::world::verdict::{Kind, require};

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = "proofs";
const TIMEOUT: Duration = Duration::from_secs(5);

/// A shard, and the place of its record. If the place has changed, the shard was repaired and then damaged again.
type Shortfall = (DiskId, ShardName, Option<(FileName, u64)>);

/// An operator runs proofs until the faults end. They may fail, but a report must have each shortfall that has outlasted its proof.
pub(crate) async fn during_faults(cluster: &Cluster) {
    let draws = cluster.world.stream(NAME);
    while cluster.plan.has(FaultClass::Prove) && !cluster.faults.is_calm() {
        // A short storm would otherwise end before the first proof.
        let pause_ms_max =
            if cluster.faults.has_worked_during_faults(FaultClass::Prove) { 12_000 } else { 3_000 };
        cluster.world.sleep(Duration::from_millis(draws.between(1_000, pause_ms_max))).await;
        let before = shortfalls(cluster);
        let Ok(report) = prove(cluster).await else { continue };
        for (disk, shard, _) in before.intersection(&shortfalls(cluster)) {
            cluster.world.probe("a proof met a shortfall");
            if !report.findings.iter().any(|finding| finding.extent == shard.extent.to_string()) {
                let text =
                    format!("disk {disk} lacks {shard}, and a proof does not name it: {:?}", report.verdict);
                cluster.findings.report(&cluster.world, Kind::Correctness, NAME, text);
            }
        }
    }
}

/// The proof of a healed cluster has no finding, except in the bucket of clients that break the rules.
pub(crate) async fn after_healing(cluster: &Cluster) {
    let checked = async {
        let is_honest =
            |finding: &proof::Finding| finding.objects.iter().any(|it| it.bucket != MISBEHAVING_BUCKET);
        let finding = prove(cluster).await?.findings.into_iter().find(is_honest);
        require!(finding.is_none(), "a proof of the healed cluster has found {finding:?}");
        Checked::Ok(())
    };
    let is_healed = !cluster.plan.beyond && cluster.findings.is_empty();
    if is_healed
        && cluster.plan.has(FaultClass::Prove)
        && let Err(error) = checked.await
    {
        cluster.findings.report_error(&cluster.world, NAME, &*error);
    }
}

async fn prove(cluster: &Cluster) -> Checked<Report> {
    let host: Host = cluster.world.add_host("prover", "operator/prover".parse()?);
    let checkpoint = Cell::new(None);
    let save = |progress: Progress<'_>| {
        if let Progress::Passed(passed) = progress {
            checkpoint.set(Some(passed.clone()));
        }
    };
    let attempt = async || {
        let options = Options {
            page_extents: 3,
            timeout: TIMEOUT,
            checkpoint: checkpoint.take(),
            ..Options::default()
        };
        Prover::new(host.boot(), cluster.meta_addresses(), options).run(&save).await
    };
    // The first attempt is interrupted, and the second one continues from its checkpoint.
    let pause = cluster.world.sleep(Duration::from_millis(cluster.world.stream(NAME).skewed(1, 2_000)));
    drop(select(Box::pin(attempt()), Box::pin(pause)).await);
    host.kill(Death::Process);
    let signed = attempt().await;
    host.kill(Death::Process);
    let report = signed?.report;
    cluster.faults.note_work(FaultClass::Prove);
    Ok(report)
}

/// The shards of committed extents that are absent or damaged on a present disk, and on the source of their move.
fn shortfalls(cluster: &Cluster) -> BTreeSet<Shortfall> {
    let Some(latest) = oracle::latest(cluster) else { return BTreeSet::new() };
    let disks = oracle::disks(cluster);
    let present = |disk| disks.by_uuid.get(&latest.disk_uuid(disk)?);
    let mut shortfalls = BTreeSet::new();
    for extent in latest.committed() {
        for stripe in (0..latest.stripes(&extent)).map(StripeIndex) {
            let intact = disks.intact(&latest, &extent, stripe);
            for (slot, place) in extent.group.indexed_slots().filter(|(slot, _)| !intact.contains(slot)) {
                if let Some(disk) = present(place.disk)
                    && place.source().is_none_or(|source| present(source).is_some())
                {
                    let shard = oracle::shard_name(extent.group.id, extent.id, stripe, slot);
                    let record = disk.places.get(&shard).map(|record| (record.file.clone(), record.offset));
                    shortfalls.insert((place.disk, shard, record));
                }
            }
        }
    }
    shortfalls
}
