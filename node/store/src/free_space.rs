//! How much may be written: the free space of the disk, and the bytes that wait for it.

use std::sync::Arc;

use env::{Lock, Priority, Space};
use proto::limits::SHARD_BYTES_MIN;

use super::record::{PAGE_BYTES, pack};
use crate::error::StoreError;

/// Segments that shards never take: one for compaction, one for deletions, and one that is being compacted. They are
/// created before they are needed, so that other files on the file system cannot take their room.
pub(super) const SPARE: u64 = 3;
/// The most bytes that wait for the disk. A single write may be larger.
const QUEUED_BYTES_MAX: u64 = 256 << 20;

/// The space of a shard on its disk, if small shards share full packs.
pub fn stored_bytes(shard_bytes: u64, hint_bytes: u64) -> u64 {
    if shard_bytes <= pack::SHARD_BYTES_MAX as u64 {
        shard_bytes + pack::ENTRY_BYTES as u64 + hint_bytes
    } else {
        shard_bytes.next_multiple_of(PAGE_BYTES as u64) + PAGE_BYTES as u64
    }
}

/// The bytes of records that clients can write to an empty disk with this capacity, if each record has `record_bytes`.
pub fn usable_bytes(capacity_bytes: u64, record_bytes: u64) -> u64 {
    let segment_bytes = crate::superblock::segment_bytes(capacity_bytes);
    let space = Space { capacity_bytes, available_bytes: capacity_bytes };
    let gross = FreeSpace::new(None, space, segment_bytes, 0).gross_bytes(Priority::Client);
    // On average, half a record stays unused at the end of a segment.
    gross.saturating_sub(gross / segment_bytes * (record_bytes / 2))
}

/// The free space of one disk.
#[derive(Debug)]
pub(super) struct FreeSpace {
    limit_bytes: Option<u64>,
    segment_bytes: u64,
    /// The capacity of the whole disk.
    disk_bytes: u64,
    /// Segments that the disk had room for at the last query, existing segments included.
    segments_possible: u64,
    /// Bytes that are reserved for writes under way.
    reserved_bytes: u64,
    /// Bytes at the ends of segments where no further record fitted.
    wasted_bytes: u64,
    /// The size of the sealed segments over which these ends were counted. An end that is not known counts as empty.
    sampled_bytes: u64,
    /// Size of the last write that was refused. The disk counts as full until such a write would fit.
    refused_bytes: u64,
    /// Bytes that shards took when the writer found no room for a write that seemed to fit.
    full_at_bytes: Option<u64>,
}

impl FreeSpace {
    /// `space` is what the disk reported while it had `segments` segments.
    pub(super) fn new(limit_bytes: Option<u64>, space: Space, segment_bytes: u64, segments: usize) -> Self {
        let mut free_space = Self {
            limit_bytes,
            segment_bytes,
            disk_bytes: 0,
            segments_possible: 0,
            reserved_bytes: 0,
            wasted_bytes: 0,
            sampled_bytes: 0,
            refused_bytes: 0,
            full_at_bytes: None,
        };
        free_space.set_space(space, segments);
        free_space
    }

    /// Updates the free space, which other files on the file system may change, too.
    pub(super) fn set_space(&mut self, space: Space, segments: usize) {
        let before = self.segments_max();
        self.disk_bytes = space.capacity_bytes;
        self.segments_possible = (space.available_bytes / self.segment_bytes).saturating_add(segments as u64);
        if self.segments_max() > before {
            self.full_at_bytes = None;
        }
    }

    /// The disk has no room for another segment than the `segments` that exist.
    pub(super) fn set_no_more(&mut self, segments: usize) {
        self.segments_possible = self.segments_possible.min(segments as u64);
    }

    /// Learns from the outcome of a write, since only the writer knows whether there was room for the record.
    pub(super) fn learn(&mut self, bytes: u64, written: &Result<(), StoreError>) {
        match written {
            Ok(()) if bytes >= self.refused_bytes => self.full_at_bytes = None,
            Err(StoreError::Full { used_bytes }) => {
                (self.refused_bytes, self.full_at_bytes) = (bytes, Some(*used_bytes));
            }
            _ => {}
        }
    }

    /// Notes the unused ends of sealed segments that hold `sampled_bytes`, the ends included.
    pub(super) fn set_wasted(&mut self, bytes: u64, sampled_bytes: u64) {
        self.wasted_bytes = bytes;
        self.sampled_bytes = sampled_bytes;
    }

    /// Bytes that the disk may hold: the operator's limit or the capacity of the disk, whichever is less.
    pub(super) fn capacity_bytes(&self) -> u64 {
        self.limit_bytes.unwrap_or(u64::MAX).min(self.disk_bytes)
    }

    /// Segments that the disk may have.
    pub(super) fn segments_max(&self) -> u64 {
        (self.capacity_bytes() / self.segment_bytes).min(self.segments_possible)
    }

    /// The bytes that shards may take before writes of this priority are refused.
    ///
    /// Clients' writes leave a sixteenth of the room free, so that compaction always finds dead space. Repairs may
    /// take half of that sixteenth. Neither the spare segments nor the unused ends of segments count as room.
    fn usable_bytes(&self, priority: Priority) -> u64 {
        self.gross_bytes(priority).saturating_sub(self.wasted_bytes)
    }

    /// The usable bytes if no segment had an unused end.
    pub(super) fn gross_bytes(&self, priority: Priority) -> u64 {
        let usable = self.segment_bytes.saturating_sub(2 * PAGE_BYTES as u64);
        let all = self.segments_max().saturating_sub(SPARE).saturating_mul(usable);
        let free_share = if priority == Priority::Client { 16 } else { 32 };
        all - all / free_share
    }

    /// The bytes at which clients will be refused, if later segments have unused ends like the sealed ones.
    pub(super) fn expected_usable_bytes(&self, used: u64) -> u64 {
        let usable = self.usable_bytes(Priority::Client);
        let ends = (u128::from(usable.saturating_sub(used)) * u128::from(self.wasted_bytes))
            .checked_div(self.sampled_bytes.into());
        usable.saturating_sub(ends.and_then(|ends| u64::try_from(ends).ok()).unwrap_or(0))
    }

    /// Whether `incoming` more bytes fit beside `used` bytes.
    fn fits(&self, used: u64, incoming: u64, priority: Priority) -> bool {
        used.saturating_add(self.reserved_bytes).saturating_add(incoming) <= self.usable_bytes(priority)
    }

    /// Whether an ordinary write, or the write that was refused last, would not fit.
    pub(super) fn is_full(&self, used: u64) -> bool {
        let smallest = (PAGE_BYTES + SHARD_BYTES_MIN) as u64;
        let is_refused = |full_at: u64| used.saturating_add(self.refused_bytes) > full_at;
        !self.fits(used, smallest.max(self.refused_bytes), Priority::Client)
            || self.full_at_bytes.is_some_and(is_refused)
    }
}

/// Room that is reserved for a write until the write has ended.
pub(super) struct Reserved {
    free_space: Arc<Lock<FreeSpace>>,
    bytes: u64,
}

/// Reserves room for a record, beside the `used_bytes` of the shards.
///
/// # Errors
///
/// `Busy`, `Full`.
pub(super) fn reserve(
    shared: &Arc<Lock<FreeSpace>>,
    used_bytes: u64,
    bytes: u64,
    priority: Priority,
) -> Result<Reserved, StoreError> {
    let mut free_space = shared.lock();
    if free_space.reserved_bytes > 0 && free_space.reserved_bytes.saturating_add(bytes) > QUEUED_BYTES_MAX {
        return Err(StoreError::busy());
    }
    if !free_space.fits(used_bytes, bytes, priority) {
        free_space.refused_bytes = bytes;
        return Err(StoreError::Full { used_bytes });
    }
    free_space.reserved_bytes = free_space.reserved_bytes.saturating_add(bytes);
    Ok(Reserved { free_space: shared.clone(), bytes })
}

impl Drop for Reserved {
    fn drop(&mut self) {
        let mut free_space = self.free_space.lock();
        free_space.reserved_bytes = free_space.reserved_bytes.saturating_sub(self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first sealed segment stands for the later ones, however little the open segment holds.
    #[test]
    fn one_short_end_predicts_short_ends() {
        const MIB: u64 = 1 << 20;
        let space = Space { capacity_bytes: 6400 * MIB, available_bytes: 6400 * MIB };
        let mut free_space = FreeSpace::new(None, space, 64 * MIB, 0);
        let empty = free_space.expected_usable_bytes(0);
        free_space.set_wasted(MIB, 64 * MIB);
        for used in [63, 66, 100, 126].map(|mebibytes| mebibytes * MIB) {
            let lost = empty - free_space.expected_usable_bytes(used);
            assert!((empty / 70..=empty / 60).contains(&lost), "{lost} of {empty} with {used} bytes");
        }
    }
}
