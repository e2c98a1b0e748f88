//! The pages of a disk's log, and how far the log is confirmed as durable.

use bytes::Bytes;
use codec::Crc32c;
use env::FileName;
use simhost::DiskDevice;
use store::LogDamage;
use store::offline::{RecordPlace, open};

use crate::world::logs::quietly;
use crate::world::oracle;

/// Bytes of a page, the unit of the log.
pub(crate) const PAGE: usize = 4096;
/// The offset of a page's checksum, if it has one, and the offset of its fields.
const CHECKSUM: std::ops::Range<usize> = 12..16;
/// The place of a sequence, in the page of a record and in the header of a segment.
const SEQUENCE: std::ops::Range<usize> = 80..88;

/// Whether the log ends as after a torn write, and no header confirms any of the `lost` records. Damage in the last batches
/// looks like that until the node has confirmed them, two heartbeats later. `struck` names the damaged pages.
pub(crate) fn is_torn_end<'a>(
    device: &DiskDevice,
    struck: &[(FileName, u64)],
    mut lost: impl Iterator<Item = &'a RecordPlace>,
) -> Result<bool, String> {
    let confirmed = confirmed_to(device, struck);
    Ok(lost.all(|place| sequence_at(device, &place.file, place.offset) > confirmed)
        && log_damage(device)?.iter().any(|damage| damage.is_torn_end))
}

/// A page with a valid checksum.
pub(crate) fn sealed_page(device: &DiskDevice, file: &FileName, offset: u64) -> Option<Bytes> {
    let page = oracle::read(&device.forensic(), file, offset..offset + PAGE as u64)?;
    let mut sealed = page.to_vec();
    seal(&mut sealed);
    (sealed == page).then_some(page)
}

/// The sequence of a record, or the last durable sequence in the header of a segment. 0 if the page is damaged.
pub(crate) fn sequence_at(device: &DiskDevice, file: &FileName, offset: u64) -> u64 {
    sealed_page(device, file, offset)
        .and_then(|page| page[SEQUENCE].try_into().ok())
        .map_or(0, u64::from_le_bytes)
}

/// The last record that the header of a segment confirms as durable.
pub(crate) fn confirmed_to(device: &DiskDevice, struck: &[(FileName, u64)]) -> u64 {
    let headers = device.files().into_iter().map(|(file, _)| (file, 0));
    let intact = headers.filter(|header| header.0.as_str().starts_with("seg-") && !struck.contains(header));
    intact.map(|(file, _)| sequence_at(device, &file, 0)).max().unwrap_or_default()
}

/// The log report for operators, without the index; empty if the disk cannot be opened.
pub(crate) fn log_damage(copy: &DiskDevice) -> Result<Vec<LogDamage>, String> {
    let damage = quietly(async { open(copy.forensic()).await.ok()?.log_damage(|| {}).await.ok() });
    damage.map(Option::unwrap_or_default).ok_or_else(|| "checking its log does not end".to_owned())
}

/// Gives a page the checksum of its bytes.
pub(crate) fn seal(page: &mut [u8]) {
    let Some(place) = page.get_mut(CHECKSUM) else { return };
    place.fill(0);
    let mut crc = Crc32c::new();
    crc.update(page);
    let crc = crc.finish().to_le_bytes();
    page.iter_mut().skip(CHECKSUM.start).zip(crc).for_each(|(byte, new)| *byte = new);
}
