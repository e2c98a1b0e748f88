//! A shard on its way to the disk, and the data that is read of a shard.

use std::ops::Range;

use bytes::Bytes;
use codec::{BlockChecksums, copy_past_caches};
use env::{AlignedBuf, FileName};
use proto::hint::MATRIX;
use proto::limits::{BLOCK_BYTES, HINT_BYTES_MAX, SHARD_ALIGN_BYTES, SHARD_BYTES_MAX};
use proto::wire::DiskTrouble;
use proto::{Epoch, ExtentId, ProfileId, ShardName, SlotIndex, StripeIndex, TenantTag};

use super::error::StoreError;
use super::index::Location;
use super::record::{self, PAGE_BYTES as HEADER_BYTES, SegmentId, segment_file};

// Every hint that `NewShard` accepts fits the record.
const _: () = assert!(HINT_BYTES_MAX <= record::HINT_BYTES_MAX);

/// The erasure code of the stripe that a shard belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Code {
    /// The profile of the shard's group.
    pub profile: ProfileId,
    /// The matrix of the code, for example [`MATRIX`].
    pub matrix: u32,
}

impl Code {
    /// The code in records of shards whose writer named none.
    const UNTOLD: Self = Self { profile: ProfileId(0), matrix: MATRIX };
}

/// A shard that is being received.
///
/// One aligned buffer has room for the header and the payload, so that the bytes are copied once and written in one
/// transfer. Each block is copied right after its checksum was computed, while it is still in the cache. The copy
/// bypasses the cache, because only the disk reads it.
#[derive(Debug)]
pub struct NewShard {
    name: ShardName,
    epoch: Epoch,
    tenant_tag: TenantTag,
    code: Code,
    hint: Bytes,
    buf: AlignedBuf,
    filled: usize,
    checksums: BlockChecksums,
}

impl NewShard {
    /// Makes room for a shard of `shard_bytes` bytes.
    ///
    /// # Errors
    ///
    /// `Invalid` when no shard has that length.
    pub fn new(
        name: ShardName,
        epoch: Epoch,
        tenant_tag: TenantTag,
        shard_bytes: usize,
    ) -> Result<Self, StoreError> {
        let in_range = (1..=SHARD_BYTES_MAX).contains(&shard_bytes);
        if !in_range || !shard_bytes.is_multiple_of(SHARD_ALIGN_BYTES) {
            return Err(StoreError::Invalid(format!(
                "a shard of {shard_bytes} bytes: expected a multiple of {SHARD_ALIGN_BYTES} up to {SHARD_BYTES_MAX}"
            )));
        }
        // `push` fills the payload. The buffer is not readable from outside before the payload is complete.
        let mut buf = AlignedBuf::uncleared(HEADER_BYTES + shard_bytes);
        buf.as_capacity_mut_slice().get_mut(HEADER_BYTES + shard_bytes..).unwrap_or_default().fill(0);
        let checksums = BlockChecksums::with_capacity(shard_bytes);
        let (code, hint) = (Code::UNTOLD, Bytes::new());
        Ok(Self { name, epoch, tenant_tag, code, hint, buf, filled: HEADER_BYTES, checksums })
    }

    /// Sets the code of the shard's stripe.
    #[must_use]
    pub fn with_code(self, code: Code) -> Self {
        Self { code, ..self }
    }

    /// Sets the hint: bytes that the writer wants to be kept with the shard.
    ///
    /// # Errors
    ///
    /// `Invalid` when the hint is longer than [`HINT_BYTES_MAX`].
    pub fn with_hint(self, hint: Bytes) -> Result<Self, StoreError> {
        if hint.len() > HINT_BYTES_MAX {
            let text = format!("a hint of {} bytes: at most {HINT_BYTES_MAX} are kept", hint.len());
            return Err(StoreError::Invalid(text));
        }
        Ok(Self { hint, ..self })
    }

    /// Appends the next bytes of the shard.
    ///
    /// # Errors
    ///
    /// `Invalid` when the shard becomes longer than announced.
    pub fn push(&mut self, bytes: &[u8]) -> Result<(), StoreError> {
        let end = self.filled + bytes.len();
        let Some(place) = self.buf.as_mut_slice().get_mut(self.filled..end) else {
            return Err(StoreError::Invalid(format!("shard {} is longer than announced", self.name)));
        };
        for (to, from) in place.chunks_mut(BLOCK_BYTES).zip(bytes.chunks(BLOCK_BYTES)) {
            self.checksums.update(from);
            copy_past_caches(to, from);
        }
        self.filled = end;
        Ok(())
    }

    /// Completes the shard, and compares its bytes with the checksums that were received with them.
    ///
    /// # Errors
    ///
    /// `Mismatch` when they differ, `Invalid` when bytes are missing.
    pub fn check(mut self, block_crcs: &[u32]) -> Result<CheckedShard, StoreError> {
        self.complete()?;
        let block_crcs = std::mem::take(&mut self.checksums)
            .verify(block_crcs)
            .map_err(|error| StoreError::Mismatch { name: self.name, problem: error.to_string() })?;
        Ok(CheckedShard { shard: self, block_crcs })
    }

    /// Completes a shard whose bytes are known to be right.
    ///
    /// # Errors
    ///
    /// `Invalid` when bytes are missing.
    pub fn seal(mut self) -> Result<CheckedShard, StoreError> {
        self.complete()?;
        let block_crcs = std::mem::take(&mut self.checksums).finish();
        Ok(CheckedShard { shard: self, block_crcs })
    }

    fn complete(&self) -> Result<(), StoreError> {
        if self.filled == self.buf.len() {
            return Ok(());
        }
        Err(StoreError::Invalid(format!("shard {} is shorter than announced", self.name)))
    }
}

/// A whole shard, in parts.
#[derive(Debug)]
pub(crate) struct ShardParts {
    pub(crate) epoch: Epoch,
    pub(crate) tenant_tag: TenantTag,
    pub(crate) code: Code,
    pub(crate) hint: Bytes,
    pub(crate) shard_bytes: u32,
    pub(crate) block_crcs: Vec<u32>,
    /// One page for the header, then the payload.
    pub(crate) buf: AlignedBuf,
}

/// A complete shard whose bytes match their checksums.
#[derive(Debug)]
pub struct CheckedShard {
    shard: NewShard,
    block_crcs: Vec<u32>,
}

impl CheckedShard {
    pub(crate) fn name(&self) -> ShardName {
        self.shard.name
    }

    pub(crate) fn record_bytes(&self) -> u64 {
        self.shard.buf.capacity() as u64
    }

    /// The fields for the shard's record, and the buffer with room for the record's header.
    pub(crate) fn into_parts(self) -> ShardParts {
        let CheckedShard { shard: NewShard { epoch, tenant_tag, code, hint, buf, .. }, block_crcs } = self;
        // At most SHARD_BYTES_MAX.
        let shard_bytes = u32::try_from(buf.len() - HEADER_BYTES).unwrap_or(u32::MAX);
        ShardParts { epoch, tenant_tag, code, hint, shard_bytes, block_crcs, buf }
    }
}

/// The facts about a shard that the index has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardStat {
    /// The shard.
    pub name: ShardName,
    /// Its length.
    pub shard_bytes: u32,
    /// The epoch of the group when the shard was written.
    pub epoch: Epoch,
}

/// Blocks of a shard, each verified.
#[derive(Clone, Debug)]
pub struct ShardRead {
    /// The blocks, one after the other.
    pub bytes: Bytes,
    /// CRC-32C of each block.
    pub block_crcs: Vec<u32>,
    /// Length of the whole shard.
    pub shard_bytes: u32,
    /// The tenant that may read the shard.
    pub tenant_tag: TenantTag,
    /// The back-reference to its object that the shard's writer gave.
    pub hint: Bytes,
}

/// The fields of a shard's record, without its blocks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardHeader {
    /// The shard, its length and epoch.
    pub stat: ShardStat,
    /// The tenant that may read the shard.
    pub tenant_tag: TenantTag,
    /// The code of its stripe.
    pub code: Code,
    /// The back-reference to its object that the shard's writer gave.
    pub hint: Bytes,
}

/// The amount of data that was deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Removed {
    /// Number of shards.
    pub shards: u64,
    /// Bytes of their records.
    pub bytes: u64,
}

/// The shards that a disk has of one slot of an extent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Held {
    /// The extent.
    pub extent: ExtentId,
    /// The slot.
    pub slot: SlotIndex,
    /// The stripes whose shard is on the disk, in order; never empty.
    pub stripes: Vec<StripeIndex>,
}

/// Whether a shard is on the disk and undamaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// The shard is there, and every block was verified.
    Whole(ShardStat),
    /// The store has no such shard.
    Absent,
    /// The shard is there, and damaged.
    Damaged,
}

/// One page of a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardPage {
    /// The shards, in the order of their names.
    pub shards: Vec<ShardStat>,
    /// False on the last page.
    pub more: bool,
}

/// The state of a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreReport {
    /// Bytes that the disk may hold.
    pub capacity_bytes: u64,
    /// Bytes that the shards take, headers and padding included.
    pub used_bytes: u64,
    /// Bytes that the shards may take before the writes of clients are refused.
    pub usable_bytes: u64,
    /// The unused ends of segments that the usable bytes leave out.
    pub unused_end_bytes: u64,
    /// Number of shards.
    pub shards: u64,
    /// Why the disk takes no writes; `None` while it does.
    pub failure: Option<String>,
    /// The kind of that cause; unspecified while the disk takes writes.
    pub trouble: DiskTrouble,
    /// The I/O engine that serves the disk.
    pub engine: String,
    /// Damaged blocks and records that were found since the store was opened.
    pub damaged_blocks: u64,
    /// True when the disk cannot even be read. A disk that only refuses writes still serves its shards.
    pub is_unreadable: bool,
    /// True when there is no room for an ordinary write.
    pub full: bool,
}

/// Where a record lies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordPlace {
    /// The file of its segment.
    pub file: FileName,
    /// Where the record begins in the file; a multiple of 4096.
    pub offset: u64,
    /// Length of the record, header and padding included; a multiple of 4096.
    pub bytes: u64,
    /// The bytes of the shard in the file; empty if this is not the place of a shard. Small shards share a record.
    pub shard: Range<u64>,
}

impl RecordPlace {
    pub(super) fn of(at: &Location) -> Self {
        let shard = at.offset + at.shard().start as u64..at.offset + at.shard().end as u64;
        Self { shard, ..Self::new(at.segment, at.offset, at.bytes) }
    }

    pub(super) fn new(segment: SegmentId, offset: u64, bytes: u64) -> Self {
        Self { file: segment_file(segment), offset, bytes, shard: 0..0 }
    }
}
