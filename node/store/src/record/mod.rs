//! A record of a log: its page, which is followed by a payload for some kinds.
//!
//! ```text
//! 0         8         12        16           32          48     56        60     64            72       80
//! +---------+---------+---------+------------+-----------+------+---------+------+-------------+--------+
//! | magic   | version | CRC-32C | cluster id | disk uuid | salt | segment | kind | incarnation | offset |
//! | 8 bytes | u32     | u32     | 16 bytes   | 16 bytes  | u64  | u32     | u32  | u64         | u64    |
//! +---------+---------+---------+------------+-----------+------+---------+------+-------------+--------+
//! 80         88         96           104                         4096
//! +----------+----------+------------+---------------------------+
//! | sequence | previous | durable to | body, by kind, then zeros |
//! | u64      | u64      | u64        |                           |
//! +----------+----------+------------+---------------------------+
//!
//! kind 1, a shard:
//! 104         120     124      128    132       136      140            144     152
//! +-----------+-------+--------+------+---------+--------+--------------+-------+------------+
//! | extent id | group | stripe | slot | profile | matrix | shard length | epoch | tenant tag |
//! | 16 bytes  | u32   | u32    | u32  | u32     | u32    | u32          | u64   | u64        |
//! +-----------+-------+--------+------+---------+--------+--------------+-------+------------+
//! 160    168      172          176                               432                   2480
//! +------+--------+------------+---------------------------------+---------------------+
//! | created | blocks | hint bytes | CRC-32C of each block, 64 × u32 | hint, opaque, zeros |
//! | u64  | u32    | u32        | zeros beyond `blocks`           | beyond `hint bytes` |
//! +------+--------+------------+---------------------------------+---------------------+
//! 2480                  2484    2488                  2496
//! +---------------------+-------+---------------------+
//! | copied from segment | zeros | of this incarnation |        zeros unless this is a copy
//! | u32                 | u32   | u64                 |
//! +---------------------+-------+---------------------+
//! 4096                               4096 + shard length rounded up to 4096
//! +----------------------------------+
//! | the shard, then zeros            |
//! +----------------------------------+
//!
//! kind 2, tombstones:                 kind 3, a seal:
//! 104     108                112      104            108     112                120
//! +-------+------------------+        +--------------+-------+------------------+
//! | count | CRC-32C, payload |        | next segment | zeros | next incarnation |
//! | u32   | u32              |        | u32          | 4     | u64              |
//! +-------+------------------+        +--------------+-------+------------------+
//! 4096           4096 + 48 × count rounded up to 4096
//! +--------------+                    no payload
//! | tombstone.rs |
//! +--------------+
//!
//! kind 4, a pack of small shards: pack.rs
//! ```
//!
//! The page's checksum covers the place of the page: disk identity, segment, incarnation and offset. So neither a misdirected
//! write nor a record of an earlier incarnation is taken for a record. The next fields place the record in the log.
//! The body comes last, and all its fields of fixed length come before the hint.
//!
//! Every later version has the disk identity in the same place, because the disk identity is compared before the version is believed.
//!
//! Both encoding and decoding check every rule of the fields. Readers of the log check whether a record fits its
//! segment and the record before it. Readers of shards check the payload.

pub(crate) mod pack;

use bytes::Bytes;
use proto::limits::{BLOCK_BYTES, SHARD_ALIGN_BYTES, SHARD_BYTES_MAX};
use proto::{Epoch, ExtentId, GroupId, ProfileId, ShardName, StripeIndex, TenantTag};

pub(crate) use super::problem::{Foreign, RecordProblem};
pub use super::segment::PAGE_BYTES;
pub(crate) use super::segment::{
    DiskIdentity, PageAddress, SEQUENCE_MAX, SegmentHeader, SegmentId, VERSION, parse_segment_file,
    segment_file,
};
pub(crate) use super::tombstone::{
    TOMBSTONES_MAX, Tombstone, decode_tombstones, encode_tombstones, tombstones_bytes,
};

use self::pack::{InPack, PackSize};
use super::problem::require;
use super::segment::PAGE;
use super::tombstone::{check_count, parse_slot};
use crate::block::{BlockReader, BlockWriter};

/// The most bytes of a hint.
pub const HINT_BYTES_MAX: usize = 2048;
/// Blocks of the largest shard.
const BLOCKS_MAX: usize = SHARD_BYTES_MAX / BLOCK_BYTES;
const MAGIC: [u8; 8] = *b"CADOLErc";
const BLOCK_CRCS_AT: usize = 176;

const KIND_SHARD: u32 = 1;
const KIND_TOMBSTONES: u32 = 2;
const KIND_SEAL: u32 = 3;
const KIND_PACK: u32 = 4;

// The checksums, the hint and the source of a copy fit the page.
const _: () = assert!(BLOCK_CRCS_AT + BLOCKS_MAX * 4 + HINT_BYTES_MAX + 16 <= PAGE_BYTES);

/// A record of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    /// Where the record begins.
    pub(crate) place: PageAddress,
    /// The number of the record, from 1. Each disk has one counter, which grows along the log.
    pub(crate) sequence: u64,
    /// The sequence of the record before this one in the log; 0 for the first record ever.
    pub(crate) previous: u64,
    /// Every record up to this sequence was durable when this record was written.
    pub(crate) durable_to: u64,
    pub(crate) body: Body,
}

/// The content of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Body {
    /// A shard, which is the payload.
    Shard(ShardMeta),
    /// Small shards, which follow their entries.
    Pack(Vec<ShardMeta>),
    /// Deletions of shards. The tombstones are the payload.
    Tombstones {
        /// Number of tombstones, up to [`TOMBSTONES_MAX`].
        count: u32,
        /// CRC-32C of the whole payload.
        payload_crc: u32,
    },
    /// The end of the segment.
    Seal {
        /// The segment in which the log goes on.
        next: SegmentId,
        /// The incarnation of that segment, from 1.
        next_incarnation: u64,
    },
}

/// The fields of a shard's record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ShardMeta {
    /// Which shard this is.
    pub(crate) name: ShardName,
    /// The epoch of the group when the shard was written.
    pub(crate) epoch: Epoch,
    /// The tenant that may read the shard.
    pub(crate) tenant_tag: TenantTag,
    /// The profile of the code of the shard's stripe.
    pub(crate) profile: ProfileId,
    /// The matrix of that code.
    pub(crate) matrix: u32,
    /// The sequence under which the shard was first written; a copy made by compaction keeps it.
    pub(crate) created: u64,
    /// Bytes of the shard.
    pub(crate) shard_bytes: u32,
    /// The segment, and its incarnation, from which compaction copied the shard; none for a shard that a client
    /// wrote.
    pub(crate) from: Option<(SegmentId, u64)>,
    /// The hint of the shard's writer, up to [`HINT_BYTES_MAX`] bytes. The store does not interpret it.
    pub(crate) hint: Bytes,
    /// CRC-32C of each 64 KiB block.
    pub(crate) block_crcs: Vec<u32>,
}

impl Record {
    /// Writes the record's page into the first [`PAGE_BYTES`] bytes of `page`. The shards of a pack must be in their
    /// places, because they begin in the page.
    pub(crate) fn encode(&self, identity: &DiskIdentity, page: &mut [u8]) {
        let checked = self.check();
        assert!(checked.is_ok(), "record {} at {}: {checked:?}", self.sequence, self.place);
        let mut block = match &self.body {
            Body::Pack(shards) => {
                BlockWriter::before(PackSize::of(shards).shards_at(), page, MAGIC, pack::VERSION)
            }
            _ => BlockWriter::new(page, MAGIC, VERSION),
        };
        identity.write(&mut block);
        block.u32(self.place.segment.0);
        block.u32(self.body.kind());
        block.u64(self.place.incarnation);
        block.u64(self.place.offset);
        block.u64(self.sequence);
        block.u64(self.previous);
        block.u64(self.durable_to);
        self.body.write(&mut block);
        block.seal();
    }

    /// Decodes the page that was read at `expected`, [`PAGE_BYTES`] bytes.
    ///
    /// # Errors
    ///
    /// When the page is not a whole record, belongs to another disk identity or place, or has an impossible value.
    pub(crate) fn decode(
        identity: &DiskIdentity,
        expected: &PageAddress,
        page: &[u8],
    ) -> Result<Self, RecordProblem> {
        let mut block = BlockReader::of_any_version(page, MAGIC)?;
        // The place is checked before the version, so that neither bytes of a shard nor a record of an earlier
        // incarnation is taken for a record of a later version.
        identity.check(&mut block)?;
        let (segment, kind) = (SegmentId(block.u32()), block.u32());
        let (incarnation, offset) = (block.u64(), block.u64());
        let place = PageAddress { segment, incarnation, offset };
        expected.check(&place)?;
        let version = if kind == KIND_PACK { pack::VERSION } else { VERSION };
        block.check_version(version)?;
        require(block.version() == version, "kind", u64::from(kind))?;
        let (sequence, previous, durable_to) = (block.u64(), block.u64(), block.u64());
        let body = Body::read(kind, &mut block)?;
        let record = Self { place, sequence, previous, durable_to, body };
        record.check()?;
        Ok(record)
    }

    /// The shards of the record, each with its place if the record is a pack.
    pub(crate) fn shards(&self) -> impl Iterator<Item = (&ShardMeta, Option<InPack>)> {
        let (alone, packed) = match &self.body {
            Body::Shard(shard) => (Some((shard, None)), &[][..]),
            Body::Pack(shards) => (None, &shards[..]),
            Body::Tombstones { .. } | Body::Seal { .. } => (None, &[][..]),
        };
        alone.into_iter().chain(packed.iter().zip(pack::places(packed).map(Some)))
    }

    /// Bytes of the payload, rounded up to whole pages.
    pub(crate) fn payload_bytes(&self) -> u64 {
        match &self.body {
            Body::Shard(shard) => u64::from(shard.shard_bytes).next_multiple_of(PAGE),
            Body::Pack(shards) => PackSize::of(shards).record_bytes() as u64 - PAGE,
            Body::Tombstones { count, .. } => tombstones_bytes(*count as usize) as u64,
            Body::Seal { .. } => 0,
        }
    }

    /// Bytes of the record: its page and its payload.
    pub(crate) fn bytes(&self) -> u64 {
        PAGE + self.payload_bytes()
    }

    /// The offset after the record, where the next record of the segment begins.
    pub(crate) fn end(&self) -> u64 {
        self.place.offset + self.bytes()
    }

    /// Checks the rules of the fields, both before a write and after a read.
    fn check(&self) -> Result<(), RecordProblem> {
        let Self { place, sequence, previous, durable_to, body } = self;
        require(place.incarnation > 0, "incarnation", place.incarnation)?;
        require(place.offset >= PAGE && place.offset.is_multiple_of(PAGE), "offset", place.offset)?;
        require((1..=SEQUENCE_MAX).contains(sequence), "sequence", *sequence)?;
        require(previous < sequence, "previous", *previous)?;
        require(durable_to < sequence, "durable to", *durable_to)?;
        match body {
            Body::Shard(shard) => shard.check(*sequence),
            Body::Pack(shards) => pack::check(shards, *sequence),
            Body::Tombstones { count, .. } => check_count(*count),
            Body::Seal { next_incarnation, .. } => {
                require(*next_incarnation > 0, "next incarnation", *next_incarnation)
            }
        }
    }
}

impl Body {
    fn kind(&self) -> u32 {
        match self {
            Self::Shard(_) => KIND_SHARD,
            Self::Pack(_) => KIND_PACK,
            Self::Tombstones { .. } => KIND_TOMBSTONES,
            Self::Seal { .. } => KIND_SEAL,
        }
    }

    fn write(&self, block: &mut BlockWriter<'_>) {
        match self {
            Self::Shard(shard) => shard.write(block),
            Self::Pack(shards) => pack::write(shards, block),
            Self::Tombstones { count, payload_crc } => {
                block.u32(*count);
                block.u32(*payload_crc);
            }
            Self::Seal { next, next_incarnation } => {
                block.u32(next.0);
                block.u32(0);
                block.u64(*next_incarnation);
            }
        }
    }

    fn read(kind: u32, block: &mut BlockReader<'_>) -> Result<Self, RecordProblem> {
        match kind {
            KIND_SHARD => ShardMeta::read(block).map(Self::Shard),
            KIND_PACK => pack::read(block).map(Self::Pack),
            KIND_TOMBSTONES => Ok(Self::Tombstones { count: block.u32(), payload_crc: block.u32() }),
            KIND_SEAL => {
                let next = SegmentId(block.u32());
                let _zeros = block.u32();
                Ok(Self::Seal { next, next_incarnation: block.u64() })
            }
            _ => Err(RecordProblem::Field { field: "kind", found: u64::from(kind) }),
        }
    }
}

impl ShardMeta {
    /// Writes the fields with which both the body of a shard and an entry of a pack begin.
    fn write_common(&self, block: &mut BlockWriter<'_>) {
        block.bytes(&self.name.extent.to_bytes());
        block.u32(self.name.group.0);
        block.u32(self.name.stripe.0);
        block.u32(u32::from(self.name.slot.0));
        block.u32(self.profile.0);
        block.u32(self.matrix);
        block.u32(self.shard_bytes);
        block.u64(self.epoch.0);
        block.u64(self.tenant_tag.0);
        block.u64(self.created);
    }

    fn write(&self, block: &mut BlockWriter<'_>) {
        self.write_common(block);
        // Both lengths are checked, and far below `u32::MAX`.
        block.u32(u32::try_from(self.block_crcs.len()).unwrap_or(u32::MAX));
        block.u32(u32::try_from(self.hint.len()).unwrap_or(u32::MAX));
        for index in 0..BLOCKS_MAX {
            block.u32(self.block_crcs.get(index).copied().unwrap_or(0));
        }
        block.bytes(&self.hint);
        block.skip(HINT_BYTES_MAX - self.hint.len());
        let (segment, incarnation) = self.from.unwrap_or((SegmentId(0), 0));
        block.u32(segment.0);
        block.u32(0);
        block.u64(incarnation);
    }

    /// Reads the fields of [`write_common`](Self::write_common). The other fields are empty.
    fn read_common(block: &mut BlockReader<'_>) -> Result<Self, RecordProblem> {
        let extent = ExtentId(block.u128());
        let (group, stripe) = (GroupId(block.u32()), StripeIndex(block.u32()));
        let name = ShardName { group, extent, stripe, slot: parse_slot(block.u32())? };
        let (profile, matrix, shard_bytes) = (ProfileId(block.u32()), block.u32(), block.u32());
        let (epoch, tenant_tag, created) = (Epoch(block.u64()), TenantTag(block.u64()), block.u64());
        check_length(shard_bytes)?;
        let (from, hint, block_crcs) = (None, Bytes::new(), Vec::new());
        Ok(Self { name, epoch, tenant_tag, profile, matrix, created, shard_bytes, from, hint, block_crcs })
    }

    fn read(block: &mut BlockReader<'_>) -> Result<Self, RecordProblem> {
        let common = Self::read_common(block)?;
        let (blocks, hint_bytes) = (block.u32(), block.u32());
        require(blocks as usize == blocks_of(common.shard_bytes), "blocks", u64::from(blocks))?;
        require(hint_bytes as usize <= HINT_BYTES_MAX, "hint length", u64::from(hint_bytes))?;
        let mut block_crcs: Vec<u32> = (0..BLOCKS_MAX).map(|_| block.u32()).collect();
        block_crcs.truncate(blocks as usize);
        let hint = Bytes::copy_from_slice(&block.bytes(HINT_BYTES_MAX)[..hint_bytes as usize]);
        let (segment, _zeros, incarnation) = (SegmentId(block.u32()), block.u32(), block.u64());
        let from = (incarnation > 0).then_some((segment, incarnation));
        Ok(Self { from, hint, block_crcs, ..common })
    }

    fn check(&self, sequence: u64) -> Result<(), RecordProblem> {
        parse_slot(u32::from(self.name.slot.0))?;
        check_length(self.shard_bytes)?;
        let blocks = self.block_crcs.len();
        require(blocks == blocks_of(self.shard_bytes), "blocks", blocks as u64)?;
        require(self.hint.len() <= HINT_BYTES_MAX, "hint length", self.hint.len() as u64)?;
        require(self.from.is_none_or(|(_, incarnation)| incarnation > 0), "from incarnation", 0)?;
        require((1..=sequence).contains(&self.created), "created", self.created)
    }
}

fn check_length(shard_bytes: u32) -> Result<(), RecordProblem> {
    let bytes = shard_bytes as usize;
    let right = (1..=SHARD_BYTES_MAX).contains(&bytes) && bytes.is_multiple_of(SHARD_ALIGN_BYTES);
    require(right, "shard length", u64::from(shard_bytes))
}

/// Number of 64 KiB blocks of a shard.
fn blocks_of(shard_bytes: u32) -> usize {
    (shard_bytes as usize).div_ceil(BLOCK_BYTES)
}

#[cfg(test)]
mod tests;
