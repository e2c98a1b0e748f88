//! After any damage to a disk, its node opens it and finds all undamaged shards, as long as it has a superblock.
//!
//! The checker damages a copy of a disk in ways that the storm does not: flipped bits, lost blocks, blocks of other places, fields
//! with a wrong value and a valid checksum, and changed rows of the index. Production code then opens the copy. It must end soon
//! and without a panic, and only shards in the damaged places may be lost.

mod served;

use std::collections::BTreeSet;
use std::time::Duration;

use env::{Batch, FileName, KeyRange, Kv, KvRead, Order};
use proto::ShardName;
use simhost::disk::{Damage, DiskDevice};
use simhost::kv::ScratchKv;
use simhost::{Host, Stream};
use store::offline::{Inventory, OfflineError, inventory, open_with};
use store::superblock;

use crate::world::cluster::{Cluster, index_of};
use crate::world::excuse::Excuse;
use crate::world::log_pages::{PAGE, confirmed_to, is_torn_end, log_damage, seal, sealed_page, sequence_at};
use crate::world::logs::quietly;
use crate::world::oracle::{self, Disks, Surveyed};
use crate::world::traffic::changed;
use crate::world::verdict::{Kind, WRECKS};

pub use served::serve_corrupt_disks;

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = WRECKS;

/// The time limit for the confirmation of an idle log.
const CONFIRMED_WITHIN_S: u32 = 60;
/// The bytes of a page that contain fields.
const FIELDS: usize = 256;
/// The tables of an index.
const TABLES: [&str; 3] = ["shards", "segments", "log"];
/// The most damaged places of a copy.
const BLOWS_MAX: u64 = 4;
/// The most shards that a report names.
const NAMED: usize = 3;

/// Damages a copy of the next disk, and opens it.
pub(super) fn check(cluster: &Cluster, disks: &Disks, turn: usize) {
    let draws = cluster.world.stream(NAME).fork(&turn.to_string());
    let all = Vec::from_iter(disks.by_uuid.values());
    let Some(disk) = draws.pick(&all) else { return };
    let Some((host, device)) = device(cluster, disk) else { return };
    let copy = device.copy();
    let judged = match draws.below(3) {
        0 => host.kvs().forensic(&index_of(&disk.path)).map_or(Ok(()), |index| {
            let index = index.scratch();
            garble(&index, &draws);
            strike(&copy, disk, &draws);
            survey_of(quietly(async { open_with(copy.forensic(), index).await?.inventory().await })).map(drop)
        }),
        1 => forge(&copy, disk, &draws).and_then(|()| {
            examine(&copy, host.kvs().durable(&index_of(&disk.path)).map(|index| index.scratch()))
        }),
        _ => lose(cluster, &copy, || strike(&copy, disk, &draws)).map(|has_cost| {
            if has_cost {
                cluster.world.probe("damage to the copy of a disk cost a shard");
            }
        }),
    };
    if let Err(text) = judged {
        let text = format!("node {} {}: {text}", disk.node, disk.path);
        cluster.findings.report(&cluster.world, Kind::Correctness, NAME, text);
    }
}

/// The machine of the disk, and the device.
fn device(cluster: &Cluster, disk: &Surveyed) -> Option<(Host, DiskDevice)> {
    let nodes = cluster.nodes();
    let host = nodes.iter().find(|node| node.id == disk.node)?.process.host().clone();
    let device = host.disk(&disk.path)?;
    Some((host, device))
}

/// The shards that were found, or `None` if the disk could not be opened. An error if opening took too long or gave no
/// reason for its failure.
fn survey_of(survey: Option<Result<Inventory, OfflineError>>) -> Result<Option<Inventory>, String> {
    match survey {
        None => Err("opening it does not end".to_owned()),
        Some(Err(error)) if error.to_string().is_empty() => {
            Err("nothing says why it cannot be opened".to_owned())
        }
        Some(survey) => Ok(survey.ok()),
    }
}

/// Damages the log, and opens the disk without an index. At most the shards in the damaged places are lost.
fn lose(
    cluster: &Cluster,
    copy: &DiskDevice,
    strike: impl FnOnce() -> Vec<(FileName, u64)>,
) -> Result<bool, String> {
    let before = survey_of(quietly(inventory(copy.forensic())))?;
    let struck = strike();
    let after = survey_of(quietly(inventory(copy.forensic())))?;
    let before = before.ok_or("it does not open without its index")?;
    let Some(after) = after else { return refused_to_open(cluster, copy).map(|()| false) };
    let whole = |survey: &Inventory| -> BTreeSet<ShardName> {
        survey.shards.iter().filter(|shard| shard.whole).map(|shard| shard.name).collect()
    };
    let is_hit = |name: &ShardName| {
        let place = before.shards.iter().find(|shard| shard.name == *name).map(|shard| &shard.place);
        place.is_some_and(|place| {
            struck.iter().any(|(file, page)| {
                *file == place.file
                    && (*page == 0 || (place.offset..place.offset + place.bytes).contains(page))
            })
        })
    };
    let (before_whole, after_whole) = (whole(&before), whole(&after));
    let lost: Vec<&ShardName> = before_whole.difference(&after_whole).filter(|name| !is_hit(name)).collect();
    if lost.is_empty() {
        return Ok(before_whole.len() > after_whole.len());
    }
    let places = before.shards.iter().filter(|shard| lost.contains(&&shard.name)).map(|shard| &shard.place);
    if is_torn_end(copy, &struck, places)? {
        cluster.findings.excuse(Excuse::TornEnd);
        return Ok(true);
    }
    let named: Vec<String> = lost.iter().take(NAMED).map(ToString::to_string).collect();
    Err(format!(
        "damage at {struck:?} also costs {} shards elsewhere, such as {}",
        lost.len(),
        named.join(", ")
    ))
}

/// A damaged disk has to open as long as one of its superblocks is intact.
fn refused_to_open(cluster: &Cluster, copy: &DiskDevice) -> Result<(), String> {
    let is_intact = |(file, _): &(FileName, u64)| {
        file.as_str().starts_with("super") && sealed_page(copy, file, 0).is_some()
    };
    if copy.files().iter().any(is_intact) {
        return Err("it has a superblock, and no longer opens".to_owned());
    }
    cluster.findings.excuse(Excuse::NoSuperblock);
    Ok(())
}

/// The node of an idle disk confirms the end of its log. From then on, damage there costs no other shard.
async fn check_idle_end(cluster: &Cluster, draws: &Stream) -> Result<(), String> {
    let Some(latest) = oracle::latest(cluster).filter(|_| !cluster.plan.beyond) else { return Ok(()) };
    let used = Vec::from_iter(latest.committed().iter().flat_map(|extent| extent.group.disks()));
    let Some(uuid) = draws.pick(&used).and_then(|disk| latest.disk_uuid(*disk)) else { return Ok(()) };
    for _ in 0..CONFIRMED_WITHIN_S {
        let Some(disk) = oracle::disks(cluster).by_uuid.remove(&uuid) else { return Ok(()) };
        let Some((_, device)) = device(cluster, &disk).filter(|(_, it)| !it.was_damaged()) else {
            return Ok(());
        };
        let mut records =
            Vec::from_iter(disk.places.values().map(|it| (sequence_at(&device, &it.file, it.offset), it)));
        records.sort_by_key(|(sequence, _)| std::cmp::Reverse(*sequence));
        let Some((_, place)) = draws.pick(&records[..records.len().min(3)]) else { return Ok(()) };
        if records[0].0 <= confirmed_to(&device, &[]) {
            cluster.world.probe("the end of an idle log was damaged");
            let (copy, offset) = (device.copy(), draws.between(place.offset, place.shard.end - 1));
            let flip = || {
                Vec::from_iter(
                    copy.damage(&place.file, Damage::Flip { offset, mask: 1 })
                        .then(|| (place.file.clone(), offset)),
                )
            };
            return lose(cluster, &copy, flip).map(drop);
        }
        cluster.world.sleep(Duration::from_secs(1)).await;
    }
    Err(format!("no header confirms the end of the idle log of disk {uuid}"))
}

/// Changes fields, and gives the page a valid checksum, as software with a bug does.
fn forge(copy: &DiskDevice, disk: &Surveyed, draws: &Stream) -> Result<(), String> {
    for _ in 0..draws.between(1, BLOWS_MAX) {
        let Some((file, page)) = target(copy, disk, draws) else { continue };
        let Some(before) = oracle::read(&copy.forensic(), &file, page..page + PAGE as u64) else { continue };
        let mut after = before.to_vec();
        let at = if draws.chance(200_000) { 8 } else { draws.index(FIELDS) };
        let value = draws.pick(&[0, 1, 2, 0x7f, 0xff]).copied().unwrap_or_default();
        after.iter_mut().skip(at).take(draws.index(8) + 1).for_each(|byte| *byte = value);
        seal(&mut after);
        for ((offset, old), new) in (page..).zip(&before[..]).zip(&after) {
            copy.damage(&file, Damage::Flip { offset, mask: old ^ new });
        }
    }
    let cluster = disk.survey.superblock.cluster;
    // Before it serves the disk, the store checks the superblocks.
    if let Some(Err(error)) = quietly(superblock::inspect(&copy.forensic(), cluster))
        && error.to_string().is_empty()
    {
        return Err("nothing says why it is no disk of this cluster".to_owned());
    }
    survey_of(quietly(inventory(copy.forensic())))?;
    log_damage(copy).map(drop)
}

/// Opens the disk with an index, and checks its log as the tools of operators do.
fn examine(copy: &DiskDevice, index: Option<ScratchKv>) -> Result<(), String> {
    let examined =
        quietly(async { open_with(copy.forensic(), index?).await.ok()?.log_damage(|| {}).await.ok() });
    examined.map(drop).ok_or_else(|| "opening it with its index does not end".to_owned())
}

/// Damages the disk as hardware does, and returns the damaged places.
fn strike(copy: &DiskDevice, disk: &Surveyed, draws: &Stream) -> Vec<(FileName, u64)> {
    let mut struck = Vec::new();
    for _ in 0..draws.between(1, BLOWS_MAX) {
        let Some((file, page)) = target(copy, disk, draws) else { continue };
        let (offset, bytes) = (page, PAGE as u64);
        let damage = match draws.below(4) {
            0 => Damage::Zero { offset, bytes },
            1 => Damage::Unreadable { offset, bytes },
            2 => Damage::Misdirected {
                offset,
                bytes,
                from: file.clone(),
                from_offset: draws.below(64) * bytes,
            },
            _ => Damage::Flip { offset: offset + draws.below(bytes), mask: 1 << draws.below(8) },
        };
        if copy.damage(&file, damage) {
            struck.push((file, page));
        }
    }
    struck
}

/// Selects a page to damage: the first page of a file, the page of a record, or any page.
fn target(copy: &DiskDevice, disk: &Surveyed, draws: &Stream) -> Option<(FileName, u64)> {
    let (file, bytes) = draws.pick(&copy.files())?.clone();
    let records: Vec<u64> =
        disk.places.values().filter(|place| place.file == file).map(|place| place.offset).collect();
    let page = match draws.below(4) {
        0 => 0,
        1 => draws.below(bytes / PAGE as u64) * PAGE as u64,
        _ => draws.pick(&records).copied().unwrap_or_default(),
    };
    Some((file, page))
}

/// Removes, truncates, extends or changes rows.
fn garble(index: &ScratchKv, draws: &Stream) {
    for _ in 0..draws.between(1, BLOWS_MAX) {
        let Some(table) = draws.pick(&TABLES).copied() else { continue };
        let rows = index.scan(table, &KeyRange::all(), Order::Ascending, 1_000).unwrap_or_default();
        let Some((key, value)) = draws.pick(&rows).cloned() else { continue };
        let mut batch = Batch::new();
        match draws.below(6) {
            0 => batch.delete(table, key),
            1 => batch.put(table, key, vec![0; value.len()]),
            _ => batch.put(table, key, changed(&value, draws)),
        }
        // Writes to a scratch store always succeed.
        drop(index.write(batch));
    }
}
