//! A recoding keeps the old extents that backups need, and an offline salvage returns the right bytes at each of its steps.
//!
//! Other checkers cover the rest: the model sees any change of a version, and new extents are read and counted like all others.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use backup::salvage::inventory::{FoundShard, Inventory};
use backup::salvage::plan::{End, Filter, plan};
use backup::salvage::read;
use bytes::Bytes;
use env::{KvRead, Order, Priority};
use meta::state::db::tables;
use meta::state::map::swaps::all_releases;
use proto::prost::Message;
use proto::{ExtentId, ShardName, wire};

use crate::model::{Checked, ensure};
use crate::world::cluster::Cluster;
use crate::world::fault_class::FaultClass;
use crate::world::logs::quietly;
use crate::world::oracle::{self, Disks, Metadata, Surveyed};
use crate::world::verdict::Kind;

/// The name of this checker in [`super::TABLE`].
pub(crate) const NAME: &str = "recoding";
/// One of this many samples salvages the disks.
const SALVAGES: usize = 6;

pub(super) fn check(cluster: &Cluster, latest: &Metadata, disks: &Disks, sample: usize) {
    let checked = || {
        check_rows(cluster, latest)?;
        if !sample.is_multiple_of(SALVAGES) || cluster.faults.is_calm() {
            return Checked::Ok(());
        }
        match salvage(latest, disks) {
            Ok(0) => {}
            Ok(_) => cluster.world.probe("a recoded object was saved from bare disks"),
            // A salvage may refuse an object whose newest stripe has a wrong shard, and no spare one. It must never return wrong bytes.
            Err(error) if cluster.traps.has_corrupted_any() && error.to_string().contains("its digest") => {}
            Err(error) => return Err(error),
        }
        Ok(())
    };
    if let Some(Err(error)) = latest.machine.totals().has_recoded.then(checked) {
        cluster.findings.report(&cluster.world, Kind::Correctness, NAME, error.to_string());
    }
}

fn check_rows(cluster: &Cluster, latest: &Metadata) -> Checked {
    cluster.faults.note_work(FaultClass::Recode);
    let oldest = cluster.faults.oldest_backup.load(Ordering::Relaxed);
    for (key, value) in
        latest.rows.kv.scan(tables::RECODED, &tables::whole_table(), Order::Ascending, usize::MAX)?
    {
        let (_, old) = tables::extent_of(&key)?;
        let row = wire::ForwardingRow::decode(value)?;
        ensure!(
            row.batch <= oldest || latest.rows.kv.get(tables::EXTENTS, &key)?.is_some(),
            "extent {old} was swapped in entry {}, and is released while a backup of entry {oldest} is kept",
            row.batch
        );
        let probes = [
            (old.is_of_recoding(), "an extent was recoded twice"),
            (row.new.len() > 1, "a recoding split an extent"),
            (!row.keeps_old && !cluster.faults.is_calm(), "an old extent was released"),
        ];
        probes.iter().filter(|(holds, _)| *holds).for_each(|(_, probe)| cluster.world.probe(probe));
    }
    Ok(())
}

/// In a whole cluster, an old extent stays only for its time, or for a backup. That also holds after its task was cancelled.
pub(super) fn release_amiss(latest: &Metadata) -> Checked {
    let (kv, upkeep) = (&latest.rows.kv, latest.machine.upkeep());
    let now_ms = latest.machine.retention_time().as_millis();
    let Some(oldest_backup) = upkeep.backup_places.iter().map(|place| place.oldest_index).min() else {
        return Ok(());
    };
    let mut queue = BTreeMap::new();
    for (_, value) in kv.scan(tables::SWAPS, &all_releases(), Order::Ascending, usize::MAX)? {
        let release = wire::ReleaseExtents::decode(value)?;
        let correction =
            upkeep.keep_old.iter().find(|row| row.task == release.task && release.batch < row.before_batch);
        queue.insert(release.batch, correction.map_or(release.due_ms, |row| row.due_ms));
    }
    for (key, value) in kv.scan(tables::RECODED, &tables::whole_table(), Order::Ascending, usize::MAX)? {
        let row = wire::ForwardingRow::decode(value)?;
        let may_stay =
            queue.get(&row.batch).is_some_and(|due_ms| now_ms < *due_ms || oldest_backup < row.batch);
        ensure!(!row.keeps_old || may_stay, "the old extent {:?} is not released", tables::extent_of(&key)?);
    }
    Ok(())
}

struct BareDisks<'a>(Vec<&'a Surveyed>);

impl read::Disks for BareDisks<'_> {
    async fn read(&self, disk: usize, shard: ShardName) -> Result<Bytes, String> {
        let Surveyed { device, places, .. } = self.0[disk];
        let bytes = places
            .get(&shard)
            .and_then(|place| oracle::read(&device.forensic(), &place.file, place.shard.clone()));
        bytes.ok_or_else(|| format!("{shard} cannot be read"))
    }
}

impl BareDisks<'_> {
    /// The intact shards with their hints.
    async fn inventory(&self) -> Inventory {
        let mut inventory = Inventory::default();
        for (number, disk) in self.0.iter().enumerate() {
            let Ok(store) = store::offline::open(disk.device.forensic()).await else { continue };
            for shard in disk.survey.shards.iter().filter(|shard| shard.whole) {
                if let Ok(Some(store::ShardHeader { tenant_tag, hint, .. })) =
                    store.header(shard.name, Priority::Scrub).await
                {
                    inventory.add(
                        number,
                        &FoundShard { name: shard.name, shard_bytes: shard.shard_bytes, tenant_tag, hint },
                    );
                }
            }
        }
        inventory
    }
}

/// Assembles the recoded objects that were put in one piece from the disks alone. Returns the number of those that are complete.
///
/// # Errors
///
/// When an object that seems complete has other bytes than its version.
pub fn salvage(latest: &Metadata, disks: &Disks) -> Checked<usize> {
    let kv = &latest.rows.kv;
    let disks = BareDisks(disks.by_uuid.values().map(|disk| &**disk).collect());
    let plan = plan(&quietly(disks.inventory()).ok_or("the disks cannot be listed")?, &Filter::default());
    let codecs = read::Codecs::default();
    let mut saved = 0;
    for (_, value) in kv.scan(tables::OBJECTS, &tables::whole_table(), Order::Ascending, usize::MAX)? {
        let row = wire::ObjectRow::decode(value)?;
        if row.s3.iter().any(|facts| facts.parts > 0)
            || latest.machine.current_extents(kv, row.extents.clone())? == row.extents
        {
            continue;
        }
        let put = ExtentId::from_wire(&row.extents[0].id)?;
        let mut versions = plan.objects.iter().flat_map(|object| &object.versions);
        let Some(version) =
            versions.find(|it| it.put == put && (it.end == End::Certain || it.bytes == row.size))
        else {
            continue;
        };
        let mut crc = codec::Crc32c::new();
        for part in &version.parts {
            quietly(read::part(&disks, &codecs, part))
                .ok_or("a read does not end")??
                .iter()
                .for_each(|piece| crc.update(piece));
        }
        ensure!(
            (version.bytes, crc.finish()) == (row.size, row.crc32c),
            "a salvage returns {} wrong bytes for the put {put} of {} bytes",
            version.bytes,
            row.size
        );
        saved += 1;
    }
    Ok(saved)
}
