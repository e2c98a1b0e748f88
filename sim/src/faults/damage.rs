//! Damage at rest: data on a disk is changed or lost after it was written.

use std::collections::BTreeSet;

use env::{AlignedBuf, Disk, DiskFile, FileName, Priority, Read};
use proto::{DiskUuid, ShardName};
use simhost::DiskDevice;
use simhost::disk::Damage;
use store::HEADER_BYTES;
use store::offline::RecordPlace;
use store::superblock::Superblock;

use crate::faults::budget::View;
use crate::faults::fault::{Fault, Outcome};
use crate::world::cluster::Cluster;
use crate::world::logs::quietly;

/// The most shards that a fault damages.
const SHARDS_MAX: u64 = 6;
/// The most attempts to find a shard that may be damaged.
const ATTEMPTS: usize = 20;

/// The magic numbers at which pages of a log begin: segment headers and records.
const PAGES: [&[u8]; 2] = [b"CADOLEsg", b"CADOLErc"];
const SUPERBLOCKS: [&str; 2] = ["superblock", "superblock.copy"];

/// Damages committed shards, on one disk or on several.
pub(super) fn damage(fault: &Fault<'_>) -> Outcome {
    let Some(mut view) = View::now(fault.cluster) else { return Outcome::Nobody };
    let mut shards = view.promised();
    if shards.is_empty() {
        return Outcome::Nobody;
    }
    if fault.draws.chance(300_000) {
        // In this case, all damage is on one disk.
        let disks: BTreeSet<DiskUuid> = shards.iter().map(|(disk, _)| *disk).collect();
        let one = fault.pick(&disks.into_iter().collect::<Vec<_>>());
        shards.retain(|(disk, _)| Some(*disk) == one);
    }
    let wanted = fault.draws.skewed(1, SHARDS_MAX);
    let (mut done, mut refusal) = (0, None);
    for _ in 0..ATTEMPTS {
        let Some((disk, shard)) = fault.pick(&shards) else { break };
        match damage_shard(fault, &mut view, &shards, disk, shard, done == 0) {
            Ok(harmed) => done += u64::from(harmed),
            Err(reason) => refusal = Some(reason),
        }
        if done >= wanted {
            break;
        }
    }
    match (done, refusal) {
        (0, Some(reason)) => Outcome::Refused(reason),
        (0, None) => Outcome::Nobody,
        _ => Outcome::Injected,
    }
}

/// Damages a shard if the fault budget allows it. Returns false if there was nothing to damage.
fn damage_shard(
    fault: &Fault<'_>,
    view: &mut View,
    shards: &[(DiskUuid, ShardName)],
    disk: DiskUuid,
    shard: ShardName,
    first: bool,
) -> Result<bool, String> {
    let Some(place) = view.place(disk, &shard) else { return Ok(false) };
    let others = shards.iter().filter(|(at, other)| *at == disk && *other != shard);
    let others: Vec<RecordPlace> = others.filter_map(|(_, other)| view.place(disk, other)).collect();
    let damage = draw(fault, &place, &others);
    let told = || format!("at rest: {shard} on disk {disk}: {damage:?}");
    let tell = || {
        if first {
            fault.hits(None, told);
        }
    };
    view.harm(fault.cluster, disk, (&place.file, &damage), tell)
}

/// Flips a bit of a shard at rest. Returns false if that was impossible.
pub(crate) fn rot(cluster: &Cluster, disk: DiskUuid, shard: &ShardName) -> bool {
    let Some(mut view) = View::now(cluster) else { return false };
    let Some(place) = view.place(disk, shard) else { return false };
    // Damage in the page of a pack would cost its other shards, too.
    if place.shard.end <= place.offset + HEADER_BYTES as u64 {
        return false;
    }
    let damage = Damage::Flip { offset: place.shard.end - 1, mask: 1 };
    let tell = || cluster.world.tell(None, || format!("at rest: {shard} on disk {disk}: {damage:?}"));
    view.harm(cluster, disk, (&place.file, &damage), tell) == Ok(true)
}

/// Damages the log of a disk outside of live shards.
pub(super) fn log(fault: &Fault<'_>) -> Outcome {
    let Some(mut view) = View::now(fault.cluster) else { return Outcome::Nobody };
    let mut refusal = None;
    for _ in 0..ATTEMPTS {
        let Some(disk) = fault.pick(&view.all_disks()) else { break };
        let Some((file, page)) = page_of_log(fault, &view, disk) else { continue };
        let damage = draw_in_page(fault, page, page_of_log(fault, &view, disk));
        let tell = || {
            fault.hits(None, || format!("at rest: {file} on disk {disk}: {damage:?}"));
        };
        match view.harm(fault.cluster, disk, (&file, &damage), tell) {
            Ok(true) => return Outcome::Injected,
            Ok(false) => {}
            Err(reason) => refusal = Some(reason),
        }
    }
    refusal.map_or(Outcome::Nobody, Outcome::Refused)
}

/// A random page that does not belong to a live shard.
fn page_of_log(fault: &Fault<'_>, view: &View, disk: DiskUuid) -> Option<(FileName, u64)> {
    let device = &view.machine(disk)?.device;
    let draws = &fault.draws;
    if draws.chance(150_000) {
        // One intact superblock must remain. Otherwise an operator would have to repair the disk.
        let whole = SUPERBLOCKS.iter().all(|name| {
            let page = name.parse().ok().and_then(|file| read_page(device, &file, 0));
            page.is_some_and(|page| Superblock::decode(page.as_slice()).is_ok())
        });
        let file = draws.pick(&SUPERBLOCKS)?.parse().ok()?;
        return whole.then_some((file, 0));
    }
    let segments: Vec<(FileName, u64)> =
        device.files().into_iter().filter(|(file, _)| file.as_str().starts_with("seg-")).collect();
    let (file, bytes) = fault.pick(&segments)?;
    if draws.chance(300_000) {
        return Some((file, 0));
    }
    let live = view.records(disk, &file);
    let is_live = |page: u64| live.iter().any(|at| (at.offset..at.offset + at.bytes).contains(&page));
    let is_of_log = |page: &u64| {
        let page = read_page(device, &file, *page);
        page.is_some_and(|page| PAGES.iter().any(|magic| page.as_slice().starts_with(magic)))
    };
    let pages: Vec<u64> =
        (0..bytes).step_by(HEADER_BYTES).filter(|page| !is_live(*page)).filter(is_of_log).collect();
    let page = fault.pick(&pages)?;
    Some((file, page))
}

fn read_page(device: &DiskDevice, file: &FileName, offset: u64) -> Option<AlignedBuf> {
    quietly(async {
        let batch = vec![Read { offset, buf: AlignedBuf::zeroed(HEADER_BYTES) }];
        device.forensic().open(file).await.ok()?.read(batch, Priority::Scrub).await.pop()?.ok()
    })?
}

/// Random damage of the page. `other` is a page that may overwrite it.
fn draw_in_page(fault: &Fault<'_>, page: u64, other: Option<(FileName, u64)>) -> Damage {
    let draws = &fault.draws;
    if let Some((from, from_offset)) = other.filter(|_| draws.chance(200_000)) {
        return Damage::Misdirected { offset: page, bytes: HEADER_BYTES as u64, from, from_offset };
    }
    let within = draws.skewed(0, HEADER_BYTES as u64 - 1);
    let (offset, bytes) = (page + within, draws.skewed(1, HEADER_BYTES as u64 - within));
    match draws.below(4) {
        0 => Damage::Flip { offset, mask: 1 << draws.below(8) },
        1 => Damage::Zero { offset, bytes },
        2 => Damage::Unreadable { offset, bytes },
        _ => Damage::StaleOnce { offset, bytes },
    }
}

/// Some damage within a record.
fn draw(fault: &Fault<'_>, place: &RecordPlace, others: &[RecordPlace]) -> Damage {
    let draws = &fault.draws;
    // The header is small, but damage there is as important as in the payload.
    let reach = if draws.chance(300_000) { HEADER_BYTES as u64 } else { place.bytes };
    let within = draws.below(reach.min(place.bytes).max(1));
    let bytes = draws.skewed(1, (place.bytes - within).max(1));
    let offset = place.offset + within;
    match draws.below(5) {
        0 => Damage::Flip { offset, mask: 1 << draws.below(8) },
        1 => Damage::Zero { offset, bytes },
        2 => Damage::Unreadable { offset, bytes },
        3 => Damage::StaleOnce { offset, bytes },
        _ => match draws.pick(others).cloned() {
            // A misdirected write of another shard, from its start or from its middle.
            Some(RecordPlace { file: from, offset: start, .. }) if draws.chance(500_000) => {
                Damage::Misdirected { offset: place.offset, bytes: place.bytes, from, from_offset: start }
            }
            Some(RecordPlace { file: from, offset: start, .. }) => {
                Damage::Misdirected { offset, bytes, from, from_offset: start + within }
            }
            None => Damage::Zero { offset, bytes },
        },
    }
}
