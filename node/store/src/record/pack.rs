//! The body of a pack: one record with several small shards, which share its page and its padding.
//!
//! ```text
//! 104     108                     a multiple of 64                     a multiple of 4096
//! +-------+---------+-----+-------+---------+-----+---------+---------+
//! | count | entry 1 | ... | zeros | shard 1 | ... | shard n | zeros   |
//! | u32   |         |     |       |         |     |         |         |
//! +-------+---------+-----+-------+---------+-----+---------+---------+
//!
//! an entry:
//! 0                         64        68            72            80           84
//! +-------------------------+---------+-------------+-------------+------------+------+
//! | as bytes 104 to 167 of  | CRC-32C | copied from | of this     | hint bytes | hint |
//! | the record of one shard | u32     | segment u32 | incarnation | u32        |      |
//! +-------------------------+---------+-------------+-------------+------------+------+
//! ```
//!
//! All entries lie in the record's page, and the first shard begins right after them. To recovery, a pack is a record
//! like any other: it has one sequence, and at the end of the log it counts as a whole or not at all.

use bytes::Bytes;
use proto::limits::{BLOCK_BYTES, SHARD_ALIGN_BYTES};

use super::{PAGE_BYTES, RecordProblem, SegmentId, ShardMeta, require};
use crate::block::{BlockReader, BlockWriter};

/// The format version of a pack's page.
pub(crate) const VERSION: u32 = 2;
/// The longest shard in a pack. A longer shard takes at most 1.25 times its bytes in a record of its own.
pub(crate) const SHARD_BYTES_MAX: usize = 32 << 10;
const ENTRIES_AT: usize = 108;
/// Bytes of an entry without its hint.
pub(crate) const ENTRY_BYTES: usize = 84;

// An entry has one checksum.
const _: () = assert!(SHARD_BYTES_MAX <= BLOCK_BYTES);

/// The size of a pack.
#[derive(Clone, Copy, Default)]
pub(crate) struct PackSize {
    entry_bytes: usize,
    shard_bytes: usize,
}

impl PackSize {
    pub(crate) fn of(shards: &[ShardMeta]) -> Self {
        shards.iter().fold(Self::default(), Self::with)
    }

    /// The size with one more shard.
    pub(crate) fn with(self, shard: &ShardMeta) -> Self {
        Self {
            entry_bytes: self.entry_bytes + ENTRY_BYTES + shard.hint.len(),
            shard_bytes: self.shard_bytes + shard.shard_bytes as usize,
        }
    }

    /// The offset of the first shard in the record; at most [`PAGE_BYTES`] in a valid pack.
    pub(crate) fn shards_at(self) -> usize {
        (ENTRIES_AT + self.entry_bytes).next_multiple_of(SHARD_ALIGN_BYTES)
    }

    /// Bytes of the shards and their entries.
    pub(crate) fn net_bytes(self) -> usize {
        self.entry_bytes + self.shard_bytes
    }

    pub(crate) fn record_bytes(self) -> usize {
        (self.shards_at() + self.shard_bytes).next_multiple_of(PAGE_BYTES)
    }
}

/// The place of a shard in its pack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct InPack {
    /// The offset of the shard in the record.
    pub(crate) at: u32,
    /// Bytes of the record that count as used by the shard.
    pub(crate) used_bytes: u32,
}

/// The places of the shards of a pack.
///
/// The padding of a new pack counts as dead space, so compaction packs shards that arrived alone when it needs room.
/// The padding of a pack of copies is divided among its shards, so compaction never repeats its own work.
pub(super) fn places(shards: &[ShardMeta]) -> impl Iterator<Item = InPack> {
    let size = PackSize::of(shards);
    let padding = (size.record_bytes() - size.net_bytes()) / shards.len().max(1);
    shards.iter().scan(size.shards_at(), move |next, shard| {
        let at = std::mem::replace(next, *next + shard.shard_bytes as usize);
        let used_bytes = PackSize::default().with(shard).net_bytes() + shard.from.map_or(0, |_| padding);
        Some(InPack { at: narrow(at), used_bytes: narrow(used_bytes) })
    })
}

pub(super) fn write(shards: &[ShardMeta], block: &mut BlockWriter<'_>) {
    block.u32(narrow(shards.len()));
    for shard in shards {
        shard.write_common(block);
        block.u32(shard.block_crcs[0]);
        let (segment, incarnation) = shard.from.unwrap_or((SegmentId(0), 0));
        block.u32(segment.0);
        block.u64(incarnation);
        block.u32(narrow(shard.hint.len()));
        block.bytes(&shard.hint);
    }
}

pub(super) fn read(block: &mut BlockReader<'_>) -> Result<Vec<ShardMeta>, RecordProblem> {
    let count = block.u32();
    let entry = |_| {
        require(block.left() >= ENTRY_BYTES, "count", u64::from(count))?;
        let common = ShardMeta::read_common(block)?;
        let (crc, segment, incarnation, hint_bytes) = (block.u32(), block.u32(), block.u64(), block.u32());
        require(incarnation > 0 || segment == 0, "from segment", u64::from(segment))?;
        require(block.left() >= hint_bytes as usize, "hint length", u64::from(hint_bytes))?;
        let hint = Bytes::copy_from_slice(block.bytes(hint_bytes as usize));
        let from = (incarnation > 0).then_some((SegmentId(segment), incarnation));
        Ok(ShardMeta { from, hint, block_crcs: vec![crc], ..common })
    };
    (0..count).map(entry).collect()
}

pub(super) fn check(shards: &[ShardMeta], sequence: u64) -> Result<(), RecordProblem> {
    for shard in shards {
        require(shard.shard_bytes as usize <= SHARD_BYTES_MAX, "shard length", u64::from(shard.shard_bytes))?;
        shard.check(sequence)?;
    }
    let fits = PackSize::of(shards).shards_at() <= PAGE_BYTES;
    require(fits && !shards.is_empty(), "count", shards.len() as u64)
}

#[expect(clippy::cast_possible_truncation, reason = "a page has entries for less than 2 MiB of shards")]
fn narrow(number: usize) -> u32 {
    number as u32
}
