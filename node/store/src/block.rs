//! A block of 4096 bytes with a checksum: the common format of superblocks and record headers.
//!
//! Numbers are little endian. Ids of 16 bytes stand as in messages, most significant byte first.
//!
//! Bytes 0..8 are the magic, 8..12 the format version, 12..16 the CRC-32C of the whole block with these four bytes as
//! zeros. The other bytes belong to the owner of the block.

use codec::Crc32c;

/// Bytes of a block.
pub(crate) const BLOCK_HEADER_BYTES: usize = 4096;
/// Where the owner's fields begin.
pub(crate) const FIELDS_AT: usize = 16;
const CRC_AT: usize = 12;

/// Why a block is not valid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BlockProblem {
    /// The block has another length.
    #[error("it has {found} bytes, expected {BLOCK_HEADER_BYTES}")]
    Length {
        /// The length that was found.
        found: usize,
    },
    /// The block begins with another magic.
    #[error("it begins with {found:02x?}, not with the magic of its kind")]
    Magic {
        /// The first eight bytes.
        found: [u8; 8],
    },
    /// The bytes of the block do not match their checksum.
    #[error("its CRC-32C is {found:#010x}, expected {expected:#010x}")]
    Checksum {
        /// The checksum that stands in the block.
        expected: u32,
        /// The checksum of the bytes.
        found: u32,
    },
    /// The block was written by a later version of this software.
    #[error("its format version is {found}, this software knows {known}")]
    NewerVersion {
        /// The version that stands in the block.
        found: u32,
        /// The newest version that this software knows.
        known: u32,
    },
    /// A field has a value that no writer gives it.
    #[error("its field {field} is {found}")]
    Field {
        /// The name of the field.
        field: &'static str,
        /// Its value.
        found: u64,
    },
}

/// Writes a block's fields.
pub(crate) struct BlockWriter<'a> {
    block: &'a mut [u8],
    at: usize,
}

impl<'a> BlockWriter<'a> {
    /// Begins a block in the first [`BLOCK_HEADER_BYTES`] bytes of `block`, which become zeros.
    pub(crate) fn new(block: &'a mut [u8], magic: [u8; 8], version: u32) -> Self {
        Self::before(BLOCK_HEADER_BYTES, block, magic, version)
    }

    /// As [`new`](Self::new), but the bytes from `end` on stay as they are.
    pub(crate) fn before(end: usize, block: &'a mut [u8], magic: [u8; 8], version: u32) -> Self {
        let block = &mut block[..BLOCK_HEADER_BYTES];
        block[..end].fill(0);
        let mut writer = Self { block, at: 0 };
        writer.bytes(&magic);
        writer.u32(version);
        writer.at = FIELDS_AT;
        writer
    }

    pub(crate) fn bytes(&mut self, bytes: &[u8]) {
        self.block[self.at..self.at + bytes.len()].copy_from_slice(bytes);
        self.at += bytes.len();
    }

    pub(crate) fn u32(&mut self, number: u32) {
        self.bytes(&number.to_le_bytes());
    }

    pub(crate) fn u64(&mut self, number: u64) {
        self.bytes(&number.to_le_bytes());
    }

    /// Skips bytes, which stay zeros.
    pub(crate) fn skip(&mut self, bytes: usize) {
        self.at += bytes;
    }

    /// Seals the block with its checksum.
    pub(crate) fn seal(self) {
        let crc = checksum(self.block);
        self.block[CRC_AT..FIELDS_AT].copy_from_slice(&crc.to_le_bytes());
    }
}

/// Reads the fields of a block that matches its checksum.
pub(crate) struct BlockReader<'a> {
    block: &'a [u8],
    at: usize,
    version: u32,
}

impl<'a> BlockReader<'a> {
    /// Checks magic, checksum and version, in this order, so that a newer version is reported only for an undamaged
    /// block.
    pub(crate) fn new(block: &'a [u8], magic: [u8; 8], known: u32) -> Result<Self, BlockProblem> {
        let reader = Self::of_any_version(block, magic)?;
        reader.check_version(known)?;
        Ok(reader)
    }

    /// Checks magic and checksum. The caller checks the version after reading the fields that all versions have.
    pub(crate) fn of_any_version(block: &'a [u8], magic: [u8; 8]) -> Result<Self, BlockProblem> {
        if block.len() != BLOCK_HEADER_BYTES {
            return Err(BlockProblem::Length { found: block.len() });
        }
        let mut reader = Self { block, at: 0, version: 0 };
        let found = reader.array();
        if found != magic {
            return Err(BlockProblem::Magic { found });
        }
        let version = reader.u32();
        let expected = reader.u32();
        let found = checksum(block);
        if found != expected {
            return Err(BlockProblem::Checksum { expected, found });
        }
        Ok(Self { version, ..reader })
    }

    /// Checks that the version was released, and is not newer than `known`.
    pub(crate) fn check_version(&self, known: u32) -> Result<(), BlockProblem> {
        match self.version {
            0 => Err(BlockProblem::Field { field: "version", found: 0 }),
            found if found > known => Err(BlockProblem::NewerVersion { found, known }),
            _ => Ok(()),
        }
    }

    /// The format version.
    pub(crate) fn version(&self) -> u32 {
        self.version
    }

    /// Bytes that have not been read.
    pub(crate) fn left(&self) -> usize {
        self.block.len() - self.at
    }

    pub(crate) fn bytes(&mut self, count: usize) -> &'a [u8] {
        self.at += count;
        &self.block[self.at - count..self.at]
    }

    pub(crate) fn array<const N: usize>(&mut self) -> [u8; N] {
        let mut bytes = [0; N];
        bytes.copy_from_slice(self.bytes(N));
        bytes
    }

    pub(crate) fn u32(&mut self) -> u32 {
        u32::from_le_bytes(self.array())
    }

    pub(crate) fn u64(&mut self) -> u64 {
        u64::from_le_bytes(self.array())
    }

    pub(crate) fn u128(&mut self) -> u128 {
        u128::from_be_bytes(self.array())
    }
}

fn checksum(block: &[u8]) -> u32 {
    let mut crc = Crc32c::new();
    crc.update(&block[..CRC_AT]);
    crc.update(&[0; FIELDS_AT - CRC_AT]);
    crc.update(&block[FIELDS_AT..]);
    crc.finish()
}
