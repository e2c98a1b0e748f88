//! Rules for the messages of nodes about their disks.
//!
//! A node finds its shards with an index that is never ahead of the log. After a power loss, it uses an older index and the later
//! part of the log, or the log alone. So a reported shard is durable if the log is durable up to the end of its record. A dropped
//! shard is gone if neither the index nor the log leads to it.

use bytes::Bytes;
use env::{FileName, Kv};
use proto::{ExtentId, GroupId, ShardName, wire};
use simhost::disk::ForensicDisk;
use simhost::{DiskDevice, Host};
use store::StoreError;
use store::offline::{OfflineReader, RecordPlace, known_to, open, open_with, places, shards_in};

use super::Rule;
use crate::world::cluster::index_of;
use crate::world::logs::quietly;
use crate::world::oracle;

/// The files that identify the disk.
const SUPERBLOCKS: [&str; 2] = ["superblock", "superblock.copy"];
/// The magic of a segment, and the offset of its incarnation, which decides which records are valid.
const SEGMENT: &[u8] = b"CADOLEsg";
const INCARNATION_AT: usize = 64;
/// The magic of a record, the offset of its kind, and the kind that ends a segment.
const RECORD: &[u8] = b"CADOLErc";
const KIND_AT: usize = 60;
const SEAL: u32 = 3;
/// The most shards that a finding names.
const NAMED: usize = 3;

/// A written shard is durable. A shard that has been dropped since is not checked.
pub(super) fn shard(host: &Host, disk: &DiskDevice, write: &wire::WriteShard) -> Rule {
    let name = write.shard.clone().and_then(|name| ShardName::try_from(name).ok());
    let Some(name) = name else { return Ok(()) };
    let all = of_extent(host, disk, name.group, name.extent)?;
    let place = all.iter().find(|(shard, _)| *shard == name).map(|(_, place)| place);
    place.map_or(Ok(()), |place| {
        survives(disk, place).map_err(|text| format!("acknowledged shard {name}: {text}"))
    })
}

/// As [`shard`], but also checks that the shard would be found after a power loss, with the durable part of the index and
/// without an index.
pub(super) fn found_again(host: &Host, disk: &DiskDevice, write: &wire::WriteShard) -> Rule {
    let name = write.shard.clone().and_then(|name| ShardName::try_from(name).ok());
    let Some(name) = name else { return Ok(()) };
    if !of_extent(host, disk, name.group, name.extent)?.iter().any(|(shard, _)| *shard == name) {
        return Ok(());
    }
    for (found, how) in after_power_loss(host, disk, &|shard| *shard == name) {
        if found.is_empty() {
            return Err(format!(
                "acknowledged shard {name}, which it would not find on {}{how}",
                disk.path()
            ));
        }
    }
    Ok(())
}

/// The reconstructed shards of an extent in a slot are durable.
pub(super) fn filled(host: &Host, disk: &DiskDevice, filled: &wire::SlotFilled) -> Rule {
    let Ok(extent) = ExtentId::from_wire(&filled.extent) else { return Ok(()) };
    let all = of_extent(host, disk, GroupId(filled.group), extent)?;
    for (name, place) in all.iter().filter(|(name, _)| u32::from(name.slot.0) == filled.slot) {
        survives(disk, place).map_err(|text| format!("reported a slot as filled, with {name}: {text}"))?;
    }
    Ok(())
}

/// Dropped shards are durably gone. Of a whole slot, a node keeps the shards that the new disk lacks.
pub(super) fn dropped(host: &Host, disk: &DiskDevice, dropped: &[&wire::DropExtent]) -> Rule {
    let is_kept = |shard: &ShardName| {
        of_extent(host, disk, shard.group, shard.extent)
            .is_ok_and(|all| all.iter().any(|(name, _)| name == shard))
    };
    let is_of = |shard: &ShardName| {
        dropped.iter().any(|dropped| {
            let is_named =
                || shard.extent.to_wire() == dropped.extent || dropped.extent.is_empty() && !is_kept(shard);
            shard.group.0 == dropped.group && u32::from(shard.slot.0) == dropped.slot && is_named()
        })
    };
    for (found, how) in after_power_loss(host, disk, &is_of) {
        if !found.is_empty() {
            let named: Vec<String> = found.iter().take(NAMED).map(ToString::to_string).collect();
            let (path, named) = (disk.path(), named.join(", "));
            return Err(format!("reported shards as dropped that it would find on {path}{how}: {named}"));
        }
    }
    Ok(())
}

/// The index, which may survive a power loss as it is now, contains only durable records of the log.
pub(super) fn not_ahead(host: &Host, store: &str) -> Rule {
    let Some(disk) = host.disks().into_values().find(|disk| index_of(disk.path()) == store) else {
        return Ok(());
    };
    let Some(index) = host.kvs().forensic(store) else { return Ok(()) };
    let Some((file, end)) = known_to(&index).map_err(unreadable)? else { return Ok(()) };
    if is_durable_to(&disk, &file, end) || !disk.has(&file) {
        return Ok(());
    }
    Err(format!("has an index that knows {}/{file} up to {end}, which is not durable so far", disk.path()))
}

/// A segment is reused only when no index that may survive a power loss points to its old records.
pub(super) fn left_by_all(host: &Host, disk: &str, file: &FileName, page: &Bytes) -> Rule {
    let Some(incarnation) = incarnation(page) else { return Ok(()) };
    let Some(durable) = host.kvs().durable(&index_of(disk)) else { return Ok(()) };
    match shards_in(&durable, file).map_err(unreadable)? {
        Some((shards, of)) if shards > 0 && of < incarnation => {
            Err(format!("frees {disk}/{file}, in which the durable part of its index has {shards} shards"))
        }
        _ => Ok(()),
    }
}

/// Returns true if this record ends a segment.
pub(super) fn is_seal(page: &Bytes) -> bool {
    page.starts_with(RECORD) && page.get(KIND_AT..KIND_AT + 4) == Some(&SEAL.to_le_bytes()[..])
}

/// The incarnation of the segment, if this is a segment header.
fn incarnation(page: &Bytes) -> Option<u64> {
    let number = page.starts_with(SEGMENT).then(|| page.get(INCARNATION_AT..INCARNATION_AT + 8)).flatten()?;
    Some(u64::from_le_bytes(number.try_into().ok()?))
}

fn unreadable(error: StoreError) -> String {
    format!("has an index that cannot be read: {error}")
}

/// The superblock and the file names of a serving disk are durable.
pub(super) fn disk(disk: &DiskDevice) -> Rule {
    for file in SUPERBLOCKS.into_iter().filter_map(|name| name.parse().ok()) {
        if disk.survives(&file) == Some(false) {
            return Err(format!("registered a disk: {}/{file} is not durable", disk.path()));
        }
    }
    match disk.inherited() {
        0 => Ok(()),
        changes => Err(format!(
            "registered {}, where {changes} changes of names from before its start are not flushed",
            disk.path()
        )),
    }
}

/// After a power loss, the segment exists up to the end of the record. A missing file belongs to a disk that was replaced.
fn survives(disk: &DiskDevice, place: &RecordPlace) -> Rule {
    let RecordPlace { file, offset, bytes, .. } = place;
    if is_durable_to(disk, file, offset.saturating_add(*bytes)) || !disk.has(file) {
        return Ok(());
    }
    Err(format!("{}/{file} is not durable up to the record's end at {}", disk.path(), offset + bytes))
}

/// Whether a segment is durable before `end`. The node may be writing its header again to confirm the end of the log. That keeps
/// the incarnation, so the records are valid with either header.
fn is_durable_to(disk: &DiskDevice, file: &FileName, end: u64) -> bool {
    if disk.is_durable_to(file, end) {
        return true;
    }
    let pages = |offset| {
        [disk.durable(), disk.forensic()]
            .map(|it| oracle::read(&it, file, offset..offset + store::HEADER_BYTES as u64))
    };
    let [old, new] = pages(0);
    let is_same_use = old.as_ref().and_then(incarnation) == new.as_ref().and_then(incarnation);
    (old != new && is_same_use || disk.was_damaged())
        && (0..end).step_by(store::HEADER_BYTES).skip(1).map(pages).all(|[old, new]| old == new)
}

/// The shards of an extent in the present index, with their places.
fn of_extent(
    host: &Host,
    disk: &DiskDevice,
    group: GroupId,
    extent: ExtentId,
) -> Result<Vec<(ShardName, RecordPlace)>, String> {
    let Some(index) = host.kvs().forensic(&index_of(disk.path())) else { return Ok(Vec::new()) };
    places(&index, group, extent).map_err(unreadable)
}

/// The `wanted` shards that would survive a power loss at this moment, for each method to find them, with the name of
/// the method. If the disk cannot be opened, the method is skipped.
fn after_power_loss(
    host: &Host,
    disk: &DiskDevice,
    wanted: &dyn Fn(&ShardName) -> bool,
) -> Vec<(Vec<ShardName>, &'static str)> {
    let mut all = Vec::new();
    if let Some(evidence) = quietly(open(disk.durable())).and_then(Result::ok) {
        all.extend(listed(&evidence, wanted).map(|found| (found, " after a power loss, from the log alone")));
    }
    // An index without any entry counts as missing.
    let index = host.kvs().durable(&index_of(disk.path()));
    let index = index.filter(|index| known_to(index).is_ok_and(|known| known.is_some()));
    let with_index = index.and_then(|index| quietly(open_with(disk.durable(), index.scratch())));
    if let Some(evidence) = with_index.and_then(Result::ok) {
        all.extend(listed(&evidence, wanted).map(|found| (found, " after a power loss")));
    }
    all
}

fn listed<K: Kv>(
    evidence: &OfflineReader<ForensicDisk, K>,
    wanted: &dyn Fn(&ShardName) -> bool,
) -> Option<Vec<ShardName>> {
    let listed = quietly(evidence.listed())?.ok()?;
    Some(listed.into_iter().map(|(stat, _)| stat.name).filter(|name| wanted(name)).collect())
}
