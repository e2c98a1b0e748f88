//! A segment of a log: its name, its header, and addresses in it.
//!
//! ```text
//! 0         8         12        16           32          48     56        60      64            72
//! +---------+---------+---------+------------+-----------+------+---------+-------+-------------+
//! | magic   | version | CRC-32C | cluster id | disk uuid | salt | segment | zeros | incarnation |
//! | 8 bytes | u32     | u32     | 16 bytes   | 16 bytes  | u64  | u32     | 4     | u64         |
//! +---------+---------+---------+------------+-----------+------+---------+-------+-------------+
//! 72              80           88      4096                                       segment bytes
//! +---------------+------------+-------+------------------------------------------+
//! | segment bytes | durable to | zeros | records, each from a multiple of 4096 on |
//! | u64           | u64        |       |                                          |
//! +---------------+------------+-------+------------------------------------------+
//! ```
//!
//! Records begin with the same 72 bytes, but have the kind of the record in place of the four zeros. So all pages
//! name their place in one format. Only the header says which incarnation counts. So raising this one number frees a
//! whole segment, and records of any other incarnation are ignored.
//!
//! The salt is random, and known to the disk alone. Without the salt, the owner of a shard could store bytes that
//! look like a record, and a search for records would find them.

use std::fmt;

use env::AlignedBuf;
use proto::{ClusterId, DiskUuid};

use super::problem::{Foreign, RecordProblem, require};
pub(crate) use super::segment_id::{SegmentId, parse_segment_file, segment_file};
use crate::block::{BLOCK_HEADER_BYTES, BlockReader, BlockWriter};

/// The format that this software writes, and the newest that it reads.
pub(crate) const VERSION: u32 = 1;
/// The unit of a log: headers take one page, and payloads take whole pages.
pub const PAGE_BYTES: usize = BLOCK_HEADER_BYTES;
/// `PAGE_BYTES`, for arithmetic with offsets.
pub(super) const PAGE: u64 = PAGE_BYTES as u64;
const MAGIC: [u8; 8] = *b"CADOLEsg";
/// No disk ever has this many records. Greater sequences are forged, and would leave no room for later records.
pub(crate) const SEQUENCE_MAX: u64 = 1 << 63;

/// The identity of a disk, which all pages of its log carry.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct DiskIdentity {
    /// The cluster of the disk.
    pub(crate) cluster: ClusterId,
    /// The disk.
    pub(crate) disk: DiskUuid,
    /// A random number from the superblock, which is never disclosed.
    pub(crate) salt: u64,
}

impl DiskIdentity {
    pub(super) fn write(&self, block: &mut BlockWriter<'_>) {
        block.bytes(&self.cluster.to_bytes());
        block.bytes(&self.disk.to_bytes());
        block.u64(self.salt);
    }

    /// Compares the disk identity with the one that a page carries.
    pub(super) fn check(&self, block: &mut BlockReader<'_>) -> Result<(), Foreign> {
        let (cluster, disk) = (ClusterId(block.u128()), DiskUuid(block.u128()));
        let salt = block.u64();
        if (cluster, disk) != (self.cluster, self.disk) {
            return Err(Foreign::Disk { cluster, disk });
        }
        if salt == self.salt { Ok(()) } else { Err(Foreign::Salt) }
    }
}

/// The debug text leaves out the salt, which must not appear in log messages.
impl fmt::Debug for DiskIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cluster, disk, .. } = self;
        f.debug_struct("DiskIdentity").field("cluster", cluster).field("disk", disk).finish_non_exhaustive()
    }
}

/// Where a record begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PageAddress {
    /// The segment.
    pub(crate) segment: SegmentId,
    /// The incarnation of the segment.
    pub(crate) incarnation: u64,
    /// Bytes from the beginning of the segment's file, a multiple of [`PAGE_BYTES`] after its header.
    pub(crate) offset: u64,
}

impl PageAddress {
    /// Compares the address with the one that a record names.
    pub(super) fn check(&self, found: &Self) -> Result<(), Foreign> {
        if found.segment != self.segment {
            return Err(Foreign::Segment { found: found.segment, expected: self.segment });
        }
        if found.offset != self.offset {
            return Err(Foreign::Offset { found: found.offset, expected: self.offset });
        }
        if found.incarnation != self.incarnation {
            return Err(Foreign::Incarnation { found: found.incarnation, expected: self.incarnation });
        }
        Ok(())
    }
}

impl fmt::Display for PageAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "offset {} of {}, incarnation {}", self.offset, self.segment, self.incarnation)
    }
}

/// The first page of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentHeader {
    /// Which segment this is.
    pub(crate) segment: SegmentId,
    /// The incarnation whose records count. It begins at 1, and rises when the segment is freed.
    pub(crate) incarnation: u64,
    /// Length of the file, a multiple of [`PAGE_BYTES`] with room for a record.
    pub(crate) segment_bytes: u64,
    /// Every record up to this sequence was durable when the header was written. The header says so because the
    /// records of a freed segment are no longer there to say it.
    pub(crate) durable_to: u64,
}

impl SegmentHeader {
    /// The bytes of the header on the disk.
    pub(crate) fn encode(&self, identity: &DiskIdentity) -> AlignedBuf {
        let checked = self.check();
        assert!(checked.is_ok(), "header of {}: {checked:?}", self.segment);
        let mut buf = AlignedBuf::zeroed(PAGE_BYTES);
        let mut block = BlockWriter::new(buf.as_mut_slice(), MAGIC, VERSION);
        identity.write(&mut block);
        block.u32(self.segment.0);
        block.u32(0);
        block.u64(self.incarnation);
        block.u64(self.segment_bytes);
        block.u64(self.durable_to);
        block.seal();
        buf
    }

    /// Decodes the first [`PAGE_BYTES`] bytes of a segment's file. The caller checks whether the header belongs to
    /// this file.
    ///
    /// # Errors
    ///
    /// When the bytes are not a whole header, belong to another disk identity, or have an impossible value.
    pub(crate) fn decode(identity: &DiskIdentity, bytes: &[u8]) -> Result<Self, RecordProblem> {
        let mut block = BlockReader::new(bytes, MAGIC, VERSION)?;
        identity.check(&mut block)?;
        let segment = SegmentId(block.u32());
        let _zeros = block.u32();
        let (incarnation, segment_bytes, durable_to) = (block.u64(), block.u64(), block.u64());
        let header = Self { segment, incarnation, segment_bytes, durable_to };
        header.check()?;
        Ok(header)
    }

    /// Checks that the header belongs to the segment in whose file it stands.
    pub(super) fn is_of(&self, expected: SegmentId) -> Result<(), RecordProblem> {
        if self.segment == expected {
            return Ok(());
        }
        Err(Foreign::Segment { found: self.segment, expected }.into())
    }

    /// The disk identity in the header of a segment, whichever disk it names, and the length of the segments there. These
    /// identify a disk whose superblocks are lost.
    pub(crate) fn identity_of(bytes: &[u8]) -> Option<(DiskIdentity, u64)> {
        let mut block = BlockReader::new(bytes, MAGIC, VERSION).ok()?;
        let (cluster, disk) = (ClusterId(block.u128()), DiskUuid(block.u128()));
        let identity = DiskIdentity { cluster, disk, salt: block.u64() };
        Some((identity, Self::decode(&identity, bytes).ok()?.segment_bytes))
    }

    fn check(&self) -> Result<(), RecordProblem> {
        require(self.incarnation > 0, "incarnation", self.incarnation)?;
        let fits = self.segment_bytes.is_multiple_of(PAGE) && self.segment_bytes >= 2 * PAGE;
        require(fits, "segment length", self.segment_bytes)?;
        require(self.durable_to <= SEQUENCE_MAX, "durable to", self.durable_to)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::block::{BlockProblem, FIELDS_AT};

    const IDENTITY: DiskIdentity =
        DiskIdentity { cluster: ClusterId(1), disk: DiskUuid(2), salt: 0x1122_3344_5566_7788 };

    fn header() -> SegmentHeader {
        SegmentHeader {
            segment: SegmentId(0x2a),
            incarnation: 3,
            segment_bytes: 0x0004_0000,
            durable_to: 0x0506,
        }
    }

    const GOLDEN_CRC: u32 = 0x1502_5df6;

    /// Neither the bytes on the disk nor the file's name ever change.
    #[test]
    fn golden_bytes() {
        let bytes = header().encode(&IDENTITY);
        let mut expected = Vec::new();
        expected.extend_from_slice(b"CADOLEsg\x01\0\0\0");
        expected.extend_from_slice(&GOLDEN_CRC.to_le_bytes());
        expected.extend_from_slice(&[0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1]);
        expected.extend_from_slice(&[0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 2]);
        expected.extend_from_slice(&[0x88, 0x77, 0x66, 0x55, 0x44, 0x33, 0x22, 0x11]);
        expected.extend_from_slice(&[0x2a, 0, 0, 0, 0, 0, 0, 0]);
        expected.extend_from_slice(&[3, 0, 0, 0, 0, 0, 0, 0, 0, 0, 4, 0, 0, 0, 0, 0]);
        expected.extend_from_slice(&[6, 5, 0, 0, 0, 0, 0, 0]);
        expected.resize(PAGE_BYTES, 0);
        assert!(bytes.as_slice() == expected, "{:02x?}", &bytes.as_slice()[..80]);
        assert_eq!(SegmentHeader::decode(&IDENTITY, &expected), Ok(header()));
        assert_eq!(segment_file(SegmentId(0x2a)).as_str(), "seg-0000002a");
    }

    /// A header of another disk, or of this disk before it was formatted, is distinguished from damage.
    #[test]
    fn other_identities_are_foreign() {
        let bytes = header().encode(&IDENTITY);
        let decode = |identity: DiskIdentity| SegmentHeader::decode(&identity, bytes.as_slice());
        let disk = Foreign::Disk { cluster: ClusterId(1), disk: DiskUuid(2) };
        assert_eq!(decode(DiskIdentity { cluster: ClusterId(9), ..IDENTITY }), Err(disk.clone().into()));
        assert_eq!(decode(DiskIdentity { disk: DiskUuid(9), ..IDENTITY }), Err(disk.into()));
        assert_eq!(decode(DiskIdentity { salt: 9, ..IDENTITY }), Err(Foreign::Salt.into()));
    }

    /// Whole headers with impossible fields, and headers of a newer version, are refused with the matching error.
    #[test]
    fn impossible_headers_are_refused() {
        let refused = |at: usize, bytes: &[u8]| {
            let mut page = header().encode(&IDENTITY).as_slice().to_vec();
            page[at..at + bytes.len()].copy_from_slice(bytes);
            let fields = page[FIELDS_AT..].to_vec();
            let mut block = BlockWriter::new(&mut page, MAGIC, VERSION);
            block.bytes(&fields);
            block.seal();
            SegmentHeader::decode(&IDENTITY, &page)
        };
        let field = |field, found| Err(RecordProblem::Field { field, found });
        assert_eq!(refused(64, &[0; 8]), field("incarnation", 0));
        assert_eq!(refused(72, &[0, 0x10, 0]), field("segment length", 4096));
        assert_eq!(refused(72, &[1, 0x20, 0]), field("segment length", 8193));
        let mut newer = vec![0; PAGE_BYTES];
        BlockWriter::new(&mut newer, MAGIC, 2).seal();
        let problem = BlockProblem::NewerVersion { found: 2, known: 1 };
        assert_eq!(SegmentHeader::decode(&IDENTITY, &newer), Err(problem.into()));
    }

    /// The debug text of a disk identity does not contain the salt.
    #[test]
    fn the_salt_is_not_shown() {
        let text = format!("{IDENTITY:?}");
        assert!(!text.contains("1234605616436508552") && !text.contains("salt"), "{text}");
    }

    proptest! {
            #![proptest_config(ProptestConfig::with_cases(128))]

            /// Headers survive encoding and decoding, any flipped bit is found, and random pages are refused without
            /// a panic.
            #[test]
            fn headers_round_trip(
                (segment, incarnation, pages) in (any::<u32>(), 1..=u64::MAX, 2..1_u64 << 50),
                (at, bit) in (0..PAGE_BYTES, 0..8),
                garbage in prop::collection::vec(any::<u8>(), 0..5000),
            ) {
                let segment = SegmentId(segment);
                let header = SegmentHeader { segment, incarnation, segment_bytes: pages * PAGE, durable_to: pages };
                let mut buf = header.encode(&IDENTITY);
                prop_assert_eq!(SegmentHeader::decode(&IDENTITY, buf.as_slice()), Ok(header));
                buf.as_mut_slice()[at] ^= 1_u8 << bit;
                let found = SegmentHeader::decode(&IDENTITY, buf.as_slice());
                prop_assert!(matches!(found, Err(RecordProblem::Block(_))), "{:?}", found);
                prop_assert!(SegmentHeader::decode(&IDENTITY, &garbage).is_err());
            }
    }
}
