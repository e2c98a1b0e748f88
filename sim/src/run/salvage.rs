//! An operator makes a backup during the storm. After the audit, the metadata is lost, and operators follow docs/operators/emergencies/restore-the-metadata.md.
//!
//! Slots have moved since the backup, and disks and servers were replaced. The disks have the versions that were alive at the
//! loss, so the salvage has to bring back each larger object, and the scrub has to complete each extent that can be decoded.
//! Only retired disks have other shards. The restored map may list these disks again, and a failed put may then come back, too.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use backup::salvage::{Event, Fate, MARK, Options, Salvage};
use bytes::Bytes;
use client::{Bucket, GetError, ObjectInfo};
use futures_util::future::OptionFuture;
use meta::state::db::tables;
use proto::limits::INLINE_BYTES_MAX;
use proto::{ExtentId, ObjectKey, StripeIndex, wire};
use simhost::SimEnv;

use super::attack::contents::rows;
use crate::faults::restores;
use crate::history::verify;
use crate::model::{Checked, ensure, message, same};
use crate::world::cluster::{BUCKET, Cluster, MISBEHAVING_BUCKET, MetaHost, TENANT};
use crate::world::excuse::Excuse;
use crate::world::fault_class::FaultClass;
use crate::world::oracle::{self, Committed, Metadata, metadata};
use crate::world::process::lock;
use crate::world::verdict::{Kind, RESTORED, Violation, millis, require};

/// Each step succeeds within this time.
const LIMIT: Duration = Duration::from_secs(240);
/// The pause between two attempts.
const PAUSE: Duration = Duration::from_secs(5);
/// A salvage orders a put by its lease, which may be this much older than the put.
const LEASE: Duration = Duration::from_secs(3);

/// A full backup.
pub(super) struct Backup {
    file: Bytes,
    /// The virtual time at which it was complete.
    ended: Duration,
}

/// Makes a backup at a random time of the storm.
pub(super) async fn back_up(cluster: &Cluster) -> Backup {
    let draws = cluster.world.stream("backup");
    cluster.world.sleep(Duration::from_millis(draws.below(millis(cluster.plan.storm)))).await;
    let file = if draws.chance(400_000) {
        restores::back_up_unkept(cluster, &draws).await
    } else {
        restores::back_up(cluster, &draws).await
    };
    cluster.faults.note_work(FaultClass::Salvage);
    Backup { file, ended: cluster.world.now() }
}

/// Loses the metadata, restores the backup, and salvages all tenants. Returns an operator's connection, unless a step has failed.
pub(super) async fn recover(cluster: &Arc<Cluster>, backup: Backup) -> Option<client::Cluster<SimEnv>> {
    cluster.world.event(None, "phase", &[7], || "the metadata is lost".to_owned());
    let recovered = steps(cluster, backup).await;
    recovered.map_err(|error| cluster.findings.report_error(&cluster.world, RESTORED, &*error)).ok()
}

async fn steps(cluster: &Arc<Cluster>, backup: Backup) -> Checked<client::Cluster<SimEnv>> {
    let operator = cluster.operator().await?;
    let bucket = operator.tenant(TENANT.parse()?).bucket(BUCKET.parse()?);
    let alive = persist(cluster, async || list(&bucket).await).await?;
    if let Some(traffic) = cluster.traffic() {
        lock(&traffic.state).unchecked = cluster.world.hosts().iter().map(simhost::Host::id).collect();
    }
    let first = cluster.metas().into_iter().find(|meta| meta.process.is_wanted()).ok_or("no server runs")?;
    let before = metadata(cluster)?;
    let originals = versions(&before);
    restores::lose_and_restore(cluster, &first, Some(backup.file)).await;
    check_numbers(&before, &metadata(cluster)?)?;

    let env = cluster.world.add_host("rescuer", "operator/bob".parse()?).boot();
    let connect = async || {
        Ok(client::Cluster::connect(env.clone(), client::Options::new(cluster.meta_addresses())).await?)
    };
    let operator = persist(cluster, connect).await?;
    let bucket = operator.tenant(TENANT.parse()?).bucket(BUCKET.parse()?);
    let restored = persist(cluster, async || list(&bucket).await).await?;
    lose_again(cluster, &operator, &first).await?;
    persist(cluster, async || have_returned(cluster, &operator.admin().status().await?)).await?;
    persist(cluster, async || {
        for task in operator.admin().tasks().await?.tasks.into_iter().filter(wire::Task::is_active) {
            let state = match (task.kind(), task.state()) {
                // The restored state may have a scrub of a node that is gone, which would keep a new one from beginning.
                (wire::TaskKind::Scrub, _) => wire::TaskState::Cancelled,
                // A paused move gets none of the shards that its slot lacks.
                (_, wire::TaskState::Paused) => wire::TaskState::Running,
                _ => continue,
            };
            operator.admin().set_task(message!(SetTask { id: task.id, state })).await?;
        }
        Ok(())
    })
    .await?;
    persist(cluster, async || undo_drains(cluster, &operator).await).await?;

    let is_later = |info: &ObjectInfo| {
        let began = verify::value_of(info).and_then(|value| Some(lock(&cluster.ledger).put_of(value)?.began));
        began.is_some_and(|began| began > backup.ended + LEASE)
    };
    let lost =
        Vec::from_iter(alive.values().filter(|info| is_later(info) && info.size > INLINE_BYTES_MAX as u64));
    let rescuer = persist(cluster, async || restores::rescuer(cluster).await).await?;
    persist(cluster, async || salvage(cluster, &rescuer, &bucket, &lost, &before).await).await?;
    let scrub = || message!(BeginTask { kind: wire::TaskKind::Scrub });
    persist(cluster, async || Ok(operator.admin().begin_task(scrub()).await?)).await?;
    compare_salvaged(cluster, &originals)?;
    for info in
        alive.values().filter(|info| restored.get(&info.key).is_some_and(|it| it.version == info.version))
    {
        persist(cluster, async || read_old(cluster, &bucket, info).await).await?;
    }
    persist(cluster, async || are_complete(cluster)).await?;
    Ok(operator)
}

/// The restored state lacks the later return of drained disks. Operators repeat it if the salvage has no place to write otherwise.
async fn undo_drains(cluster: &Cluster, operator: &client::Cluster<SimEnv>) -> Checked {
    let latest = metadata(cluster)?;
    if !crate::faults::topology::has_places(cluster, &latest) {
        for node in crate::faults::nodes(cluster) {
            operator.admin().undrain_node(node.id).await?;
        }
    }
    Ok(())
}

/// Daemons and clients may remember the numbers of the lost state, so the restored state has to go on above them.
fn check_numbers(lost: &Metadata, restored: &Metadata) -> Checked {
    let numbers =
        |it: &Metadata| [("map version", it.machine.totals().map_version), ("version", it.last_version())];
    for ((name, was), (_, is)) in numbers(lost).into_iter().zip(numbers(restored)) {
        require!(is > was, "the {name} was {was} before the loss, and is {is} after the restore");
    }
    for (id, group) in restored.machine.map().groups() {
        let was = lost.machine.map().groups().get(id).map(|group| group.epoch);
        require!(
            Some(group.epoch) > was,
            "group {id} had the epoch {was:?}, and is restored with {}",
            group.epoch
        );
    }
    Ok(())
}

/// The versions of all tenants.
fn versions(metadata: &Metadata) -> Vec<wire::ObjectRow> {
    let table = |table| rows(&metadata.rows.kv, table, &tables::whole_table());
    [tables::OBJECTS, tables::VERSIONS].into_iter().flat_map(table).map(|(_, row)| row).collect()
}

/// A salvaged version of any load has the bytes and the data key of the put that it names.
fn compare_salvaged(cluster: &Cluster, originals: &[wire::ObjectRow]) -> Checked {
    let facts = |row: &wire::ObjectRow| {
        let key = row.s3.as_ref().and_then(|facts| facts.encryption.as_ref()).map(|it| it.sealed_key.clone());
        (row.size, row.crc32c, key)
    };
    for row in versions(&metadata(cluster)?) {
        let Some(put) = row.user_metadata.get(MARK) else { continue };
        let is_original = |original: &&wire::ObjectRow| {
            let first = original.extents.first().and_then(|extent| ExtentId::from_wire(&extent.id).ok());
            // The shards of an upload do not say which of its parts the completion has named.
            first.is_some_and(|id| id.to_string() == *put) && original.s3.iter().all(|facts| facts.parts == 0)
        };
        if let Some(original) = originals.iter().find(is_original) {
            same(&format!("the salvaged put {put}"), facts(&row), facts(original))
                .map_err(|error| Violation(error.to_string()))?;
            cluster.world.probe("a salvaged version was compared with the lost one");
        }
    }
    Ok(())
}

/// In most runs, the metadata is lost once more, and returns from a new backup or from the last server. Then the nodes have time
/// to search for orphans, and must still keep the shards for the salvage.
async fn lose_again(
    cluster: &Arc<Cluster>,
    operator: &client::Cluster<SimEnv>,
    first: &Arc<MetaHost>,
) -> Checked {
    let draws = cluster.world.stream("second loss");
    persist(cluster, async || have_returned(cluster, &operator.admin().status().await?)).await?;
    if draws.chance(700_000) {
        let file =
            OptionFuture::from(draws.chance(500_000).then(|| restores::back_up(cluster, &draws))).await;
        persist(cluster, async || Ok(operator.admin().create_tenant(&"last".parse()?).await?)).await?;
        restores::lose_and_restore(cluster, first, file).await;
    }
    // Slow operators begin the salvage only after the leases of the last puts have ended.
    if draws.chance(400_000) {
        crate::faults::leap(cluster);
    }
    cluster.world.sleep(cluster.plan.tunables.orphan_period).await;
    Ok(())
}

/// Repeats a step until it succeeds, at most for [`LIMIT`].
async fn persist<T>(cluster: &Cluster, step: impl AsyncFn() -> Checked<T>) -> Checked<T> {
    cluster.persist(LIMIT, PAUSE, step).await
}

async fn list(bucket: &Bucket<SimEnv>) -> Checked<BTreeMap<ObjectKey, ObjectInfo>> {
    let mut listing = bucket.list(Default::default());
    let mut objects = BTreeMap::new();
    while let Some(page) = listing.next_page().await? {
        for info in page.objects {
            objects.insert(info.key.clone(), bucket.head(&info.key).await?);
        }
    }
    Ok(objects)
}

/// Each node that runs has registered, also one that was added after the backup.
fn have_returned(cluster: &Cluster, status: &wire::GetStatusReply) -> Checked {
    for node in cluster.nodes().iter().filter(|node| node.process.is_wanted()) {
        let is_heard =
            |it: &wire::NodeStatus| it.heard_ms_ago.is_some() && it.node.iter().any(|it| it.id == node.id.0);
        ensure!(status.nodes.iter().any(is_heard), "node {} has not returned", node.id);
    }
    Ok(())
}

async fn salvage(
    cluster: &Cluster,
    operator: &client::Cluster<SimEnv>,
    bucket: &Bucket<SimEnv>,
    lost: &[&ObjectInfo],
    before: &Metadata,
) -> Checked {
    let sealing = Some(lock(&cluster.sealing).clone());
    let options = Options { sealing, takes_open_ends: true, ..Options::default() };
    let mut fates = Vec::new();
    let note = |event| {
        if let Event::Version(found) = event {
            fates.push((found.name.key, found.fate));
        }
    };
    Salvage::new(operator.clone(), options).await?.run(note).await?;
    for info in lost {
        let fates = Vec::from_iter(fates.iter().filter(|(key, _)| *key == info.key));
        let is_back = has_content(cluster, bucket, info).await;
        require!(
            matches!(is_back, Ok(true)),
            "{} is not back: {is_back:?}; the salvage says {fates:?}",
            info.key
        );
        cluster.world.probe("a salvage took an object back");
    }
    fates.retain(|(_, fate)| matches!(fate, Fate::Rebuilt | Fate::Failed(_)));
    are_rebuilt(cluster, before)
        .map_err(|error| Violation(format!("{error}; the salvage says {fates:?}")).into())
}

/// The extents that were released after the backup have shards again, if the restored map has a disk for each of their slots.
fn are_rebuilt(cluster: &Cluster, before: &Metadata) -> Checked {
    let latest = metadata(cluster)?;
    let disks = oracle::disks(cluster);
    let exists = |disk| latest.disk_uuid(disk).is_some_and(|uuid| disks.by_uuid.contains_key(&uuid));
    // The shards of misbehaving clients have no hints.
    let buckets = rows::<wire::BucketRow>(&latest.rows.kv, tables::BUCKETS, &tables::whole_table());
    let has_hints = |id| !buckets.iter().any(|(_, row)| row.id == id && row.name == MISBEHAVING_BUCKET);
    for extent in
        latest.committed().iter().filter(|it| it.group.disks().all(exists) && has_hints(it.row.bucket))
    {
        if before.is_released(extent.group.id, extent.id) && !latest.is_recoded(extent.group.id, extent.id) {
            require!(
                latest.is_decodable(&disks, extent),
                "extent {} of {:?} is not rebuilt",
                extent.id,
                extent.row.key
            );
            cluster.world.probe("a salvage rebuilt a recoded extent");
        }
    }
    Ok(())
}

/// Reads an object from before the backup. It is out of reach while too many of its slots are not where the restored map has them.
async fn read_old(cluster: &Cluster, bucket: &Bucket<SimEnv>, info: &ObjectInfo) -> Checked {
    let read = has_content(cluster, bucket, info).await;
    if matches!(read, Ok(false)) {
        cluster.findings.report(
            &cluster.world,
            Kind::Correctness,
            RESTORED,
            format!("{} has the bytes of another version", info.key),
        );
    }
    let latest = metadata(cluster)?;
    let disks = oracle::disks(cluster);
    let has_moved =
        |extent: &Committed| extent.row.key == info.key.as_bytes() && !latest.is_decodable(&disks, extent);
    match read {
        Err(_) if latest.committed().iter().any(has_moved) => cluster.findings.excuse(Excuse::MovedSlots),
        read => drop(read?),
    }
    Ok(())
}

/// Whether the key has the bytes of this version, or of a later put that has failed and was salvaged.
/// Bytes that do not belong to the returned version are a finding at once.
async fn has_content(
    cluster: &Cluster,
    bucket: &Bucket<SimEnv>,
    info: &ObjectInfo,
) -> Result<bool, GetError> {
    let mut stream = bucket.get(&info.key, Default::default()).await?;
    let mut bytes = Vec::new();
    while let Some(piece) = stream.next().await? {
        bytes.extend_from_slice(&piece);
    }
    let mut crc = codec::Crc32c::new();
    crc.update(&bytes);
    if crc.finish() != stream.info().crc32c {
        cluster.findings.report(
            &cluster.world,
            Kind::Correctness,
            RESTORED,
            format!("{} has wrong bytes", info.key),
        );
    }
    let is_salvaged = stream.info().user_metadata.contains_key(MARK);
    if is_salvaged && verify::is_later_failed_put(&lock(&cluster.ledger), info, &bytes) {
        cluster.findings.excuse(Excuse::FailedPutSalvaged);
        return Ok(true);
    }
    Ok(verify::is_content_of(info, &bytes))
}

/// Each extent that can be decoded has its shards again, on all disks of its group that still exist.
fn are_complete(cluster: &Cluster) -> Checked {
    let latest = metadata(cluster)?;
    let disks = oracle::disks(cluster);
    let exists = |disk| latest.disk_uuid(disk).is_some_and(|uuid| disks.by_uuid.contains_key(&uuid));
    for extent in latest.committed().iter().filter(|extent| latest.is_decodable(&disks, extent)) {
        for stripe in (0..latest.stripes(extent)).map(StripeIndex) {
            let intact = disks.intact(&latest, extent, stripe);
            let absent = extent
                .group
                .indexed_slots()
                .find(|(slot, place)| exists(place.disk) && !intact.contains(slot));
            ensure!(
                absent.is_none(),
                "stripe {stripe} of extent {} in group {} lacks {absent:?}",
                extent.id,
                extent.group.id
            );
        }
    }
    Ok(())
}
