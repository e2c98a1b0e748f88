//! Invariants of single rows.

use bytes::Bytes;
use env::{KvRead, Order, StorageError};
use placement::Slot;
use proto::{BucketId, DiskId, Level, wire};

use crate::db::error::corrupt;
use crate::db::invariant::Invariant;
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::map::extents::bytes_of;
use crate::map::wrong_map;
use crate::sites::SiteLayer;
use crate::tenants::buckets::lacks_versioning;

/// Checks the size of an object, an older version or a marker.
pub(super) fn check_object(tx: &Tx<'_>, key: &Bytes, row: &wire::ObjectRow) -> Result<(), StorageError> {
    let inline = u64::try_from(row.inline.len()).unwrap_or(u64::MAX);
    let mut found = inline.saturating_add(bytes_of(&row.extents));
    if !row.content.is_empty() {
        let last = tx.view().scan(t::CONTENTS, &t::rows_of_id(&row.content), Order::Descending, 1)?.pop();
        let end = last.map(|(key, _)| t::content_of(&key)).transpose()?.map_or(0, |(_, end)| end);
        found = found.saturating_add(end);
    }
    check_size(found, if row.is_missing && row.stay.is_some() { 0 } else { row.size }, || {
        format!("the object {:?} of version {}", key.escape_ascii(), row.version)
    })
}

/// Checks that a version with a lock is in a bucket with object lock.
pub(super) fn check_lock(state: &SiteLayer, key: &Bytes, row: &wire::ObjectRow) -> Result<(), StorageError> {
    if row.lock() == wire::Lock::default() || state.level() < Level::SOUND_RESTORES {
        return Ok(());
    }
    let bucket = BucketId(t::number_of(key)?);
    if state.bucket_rows().get(&bucket).is_some_and(|bucket| bucket.lock.is_some()) {
        return Ok(());
    }
    let values = format_args!("version {} has a lock, and bucket {bucket} has no object lock", row.version);
    Err(Invariant::LockedBucket.broken(values))
}

/// Checks the object lock of a bucket that a command has added or changed.
pub(super) fn check_bucket(
    state: &SiteLayer,
    before: &wire::BucketRow,
    after: &wire::BucketRow,
) -> Result<(), StorageError> {
    if lacks_versioning(after) && state.level() >= Level::SOUND_RESTORES {
        let values = format_args!("bucket {} has object lock, and no versioning", after.name);
        return Err(Invariant::LockedBucket.broken(values));
    }
    if before.clearing.is_none() && after.clearing.is_some() {
        state.check_unlocked(after).map_err(|error| Invariant::LockedBucket.broken(error))?;
    }
    Ok(())
}

/// Checks the size of a part of an upload.
pub(super) fn check_part(key: &Bytes, row: &wire::PartRow) -> Result<(), StorageError> {
    let (upload, part) = t::part_of(key)?;
    check_size(bytes_of(&row.extents), row.size, || format!("part {part} of upload {upload}"))
}

/// Checks that an upload is in the list of open uploads exactly as long as it is open.
pub(super) fn check_upload(
    tx: &Tx<'_>,
    key: &Bytes,
    before: Option<wire::UploadRow>,
    after: Option<wire::UploadRow>,
) -> Result<(), StorageError> {
    let id = t::command_of(key)?;
    let place = |row: &wire::UploadRow| t::open_upload_key(row.bucket, &row.key, id);
    let open = after.filter(|row| row.completed.is_none()).map(|row| place(&row));
    let old = before.map(|row| place(&row)).filter(|old| Some(old) != open.as_ref());
    for (place, expected) in open.into_iter().map(|open| (open, true)).chain(old.map(|old| (old, false))) {
        if tx.get(t::OPEN_UPLOADS, &place)?.is_some() != expected {
            let state =
                if expected { "open, and not listed" } else { "no longer open there, and still listed" };
            return Err(Invariant::UploadListed.broken(format_args!("upload {id} is {state}")));
        }
    }
    Ok(())
}

fn check_size(found: u64, size: u64, name: impl Fn() -> String) -> Result<(), StorageError> {
    if found == size {
        return Ok(());
    }
    Err(Invariant::ObjectSize.broken(format_args!("{} has size {size}, and {found} bytes", name())))
}

/// Checks an extent that a command has added, changed or removed.
pub(super) fn check_extent(
    state: &SiteLayer,
    tx: &Tx<'_>,
    key: &Bytes,
    before: Option<&wire::ExtentRow>,
    after: Option<&wire::ExtentRow>,
) -> Result<(), StorageError> {
    let (id, extent) = t::extent_of(key)?;
    let name = format_args!("extent {extent} of group {id}");
    let is_garbage = || tx.get(t::GARBAGE, key).map(|row| row.is_some());
    let Some(row) = after else {
        if is_garbage()? {
            return Ok(());
        }
        return Err(Invariant::ExtentGarbage.broken(format_args!("{name} is neither in use nor garbage")));
    };
    let group = state.map().groups().get(&id);
    let profile = group.and_then(|group| state.map().profiles().get(&group.profile));
    let profile = profile.ok_or_else(|| corrupt(format!("{name}: the group or its profile is unknown")))?;
    let (missing, all) = (row.missing, profile.all_slots());
    if missing & !all != 0 {
        let values = format_args!("{name} misses the slots {missing:#b}, and the group has {all:#b}");
        return Err(Invariant::ExtentSlots.broken(values));
    }
    let listed = tx.get(t::INCOMPLETE, key)?.map_or(Ok(0), |mask| t::mask_of(&mask))?;
    if listed != missing {
        let values = format_args!("{name} misses the slots {missing:#b}, and is listed with {listed:#b}");
        return Err(Invariant::ExtentSlots.broken(values));
    }
    if before.is_some() {
        return Ok(());
    }
    let durable = (all & !missing).count_ones();
    if usize::try_from(durable).is_ok_and(|durable| durable < profile.min_durable()) {
        let wanted = profile.min_durable();
        let values = format_args!("{name} is committed with {durable} durable slots, and needs {wanted}");
        return Err(Invariant::ExtentDurable.broken(values));
    }
    if is_garbage()? {
        return Err(Invariant::ExtentGarbage.broken(format_args!("{name} is committed, and garbage")));
    }
    Ok(())
}

/// Checks the slots that disks are told to drop. Earlier entries are only ever removed, so only new ones are checked.
pub(super) fn check_garbage(
    state: &SiteLayer,
    tx: &Tx<'_>,
    key: &Bytes,
    before: Option<&wire::GarbageRow>,
    after: &wire::GarbageRow,
) -> Result<(), StorageError> {
    let (id, extent) = t::extent_of(key)?;
    if extent != t::WHOLE_SLOT {
        if before.is_none() && tx.get(t::EXTENTS, key)?.is_some() {
            let values = format_args!("extent {extent} of group {id} is garbage, and in use");
            return Err(Invariant::ExtentGarbage.broken(values));
        }
        return Ok(());
    }
    let group = state.map().groups().get(&id);
    let group = group.ok_or_else(|| corrupt(format!("there is garbage of the unknown group {id}")))?;
    let known = before.map_or(&[][..], |before| &before.slots);
    for entry in after.slots.iter().filter(|entry| !known.contains(entry)) {
        let index = wire::slot_index(entry.slot).map_err(wrong_map)?;
        let disk = DiskId(entry.disk);
        let is_used = |slot: &Slot| slot.disks().any(|used| used == disk);
        if group.slot(index).is_ok_and(is_used) {
            let values =
                format_args!("disk {disk} is told to drop slot {index} of group {id}, which it holds");
            return Err(Invariant::SlotInUse.broken(values));
        }
    }
    Ok(())
}
