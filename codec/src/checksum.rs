//! CRC-32C (Castagnoli, polynomial 0x1EDC6F41, as in iSCSI): of each 64 KiB block of a shard, and of a
//! whole object.

use proto::limits::BLOCK_BYTES;

use crate::crc;

/// The CRC-32C of each 64 KiB block of `shard`. The last block may be shorter. Empty for an empty shard.
pub fn block_checksums(shard: &[u8]) -> Vec<u32> {
    shard.chunks(BLOCK_BYTES).map(|block| crc::append(0, block)).collect()
}

/// Compares `data`, which has the blocks of a shard from `first_block` on, with their checksums.
///
/// # Errors
///
/// With the first damaged block, or when the number of checksums is not the number of blocks.
pub fn verify_blocks(data: &[u8], first_block: u32, checksums: &[u32]) -> Result<(), BlockError> {
    compare(data.chunks(BLOCK_BYTES).map(|block| crc::append(0, block)), first_block, checksums)
}

fn compare(
    found: impl ExactSizeIterator<Item = u32>,
    first_block: u32,
    expected: &[u32],
) -> Result<(), BlockError> {
    if found.len() != expected.len() {
        return Err(BlockError::Count { blocks: found.len(), checksums: expected.len() });
    }
    for ((index, found), &expected) in (u64::from(first_block)..).zip(found).zip(expected) {
        if found != expected {
            return Err(BlockError::Damaged { index, expected, found });
        }
    }
    Ok(())
}

/// Computes the checksums of the blocks of a shard whose bytes arrive in pieces.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BlockChecksums {
    whole: Vec<u32>,
    /// The checksum and the length of the incomplete last block.
    rest: (Crc32c, usize),
}

impl BlockChecksums {
    /// Creates the checksums of an empty shard, with capacity for `shard_bytes` bytes.
    pub fn with_capacity(shard_bytes: usize) -> Self {
        Self { whole: Vec::with_capacity(shard_bytes.div_ceil(BLOCK_BYTES)), rest: Default::default() }
    }

    /// Takes the next bytes.
    pub fn update(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let (piece, later) = bytes.split_at(bytes.len().min(BLOCK_BYTES - self.rest.1));
            self.rest.0.update(piece);
            self.rest.1 += piece.len();
            bytes = later;
            if self.rest.1 == BLOCK_BYTES {
                self.whole.push(std::mem::take(&mut self.rest).0.finish());
            }
        }
    }

    /// The checksums. The result is that of [`block_checksums`] for all bytes.
    pub fn finish(mut self) -> Vec<u32> {
        if self.rest.1 > 0 {
            self.whole.push(self.rest.0.finish());
        }
        self.whole
    }

    /// As [`finish`](Self::finish), but compares the checksums with `expected`.
    ///
    /// # Errors
    ///
    /// With the first block that differs, or when the number of checksums is not the number of blocks.
    pub fn verify(self, expected: &[u32]) -> Result<Vec<u32>, BlockError> {
        let found = self.finish();
        compare(found.iter().copied(), 0, expected).map(|()| found)
    }
}

/// The bytes are not the bytes that were written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BlockError {
    /// A block does not match its checksum.
    #[error("block {index} is damaged: CRC-32C {found:#010x}, expected {expected:#010x}")]
    Damaged {
        /// The block, counted from the start of the shard.
        index: u64,
        /// The expected checksum.
        expected: u32,
        /// The checksum of the received bytes.
        found: u32,
    },
    /// Bytes or checksums are missing.
    #[error("{blocks} blocks with {checksums} checksums")]
    Count {
        /// Number of blocks.
        blocks: usize,
        /// Number of checksums.
        checksums: usize,
    },
}

/// Computes the CRC-32C of bytes that arrive in pieces.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Crc32c(u32);

impl Crc32c {
    /// Creates the checksum of no bytes.
    pub const fn new() -> Self {
        Self(0)
    }

    /// Takes the next bytes.
    pub fn update(&mut self, bytes: &[u8]) {
        self.0 = crc::append(self.0, bytes);
    }

    /// As [`update`](Self::update), without reading the first whole blocks again, whose checksums have been verified.
    pub fn update_verified(&mut self, bytes: &[u8], block_checksums: &[u32]) {
        let known = &block_checksums[..block_checksums.len().min(bytes.len() / BLOCK_BYTES)];
        self.0 = known.iter().copied().fold(self.0, crc::append_block);
        self.update(&bytes[known.len() * BLOCK_BYTES..]);
    }

    /// The checksum of all bytes so far; 0 without bytes.
    pub const fn finish(self) -> u32 {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The polynomial is that of Castagnoli. Tested with the vectors of RFC 3720, B.4, and the usual check value.
    #[test]
    fn is_castagnoli() {
        let crc = |bytes: &[u8]| {
            let mut crc = Crc32c::new();
            crc.update(bytes);
            crc.finish()
        };
        assert_eq!(crc(b""), 0);
        assert_eq!(crc(b"123456789"), 0xe306_9283);
        assert_eq!(crc(&[0; 32]), 0x8a91_36aa);
        assert_eq!(crc(&[0xff; 32]), 0x62a8_ab43);
        assert_eq!(crc(&(0..32).collect::<Vec<u8>>()), 0x46dd_794e);
    }

    /// Blocks have 64 KiB, and the last block has the rest.
    #[test]
    fn blocks_are_64_kib() {
        let shard: Vec<u8> = (0..=255).cycle().take(2 * 65_536 + 64).collect();
        let expected = [&shard[..65_536], &shard[65_536..131_072], &shard[131_072..]].map(crc32c::crc32c);
        assert_eq!(block_checksums(&shard), expected);
        assert_eq!(block_checksums(&shard[..65_536]), expected[..1]);
        assert_eq!(block_checksums(&[]), []);
    }

    /// Too few or too many checksums never match.
    #[test]
    fn counts_must_agree() {
        let block = [7; 100];
        let sum = block_checksums(&block)[0];
        assert_eq!(verify_blocks(&block, 0, &[sum]), Ok(()));
        assert_eq!(verify_blocks(&[], 0, &[]), Ok(()));
        for (data, sums) in [(&block[..], &[][..]), (&block, &[sum, sum]), (&[], &[0])] {
            assert!(matches!(verify_blocks(data, 0, sums), Err(BlockError::Count { .. })));
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        /// Every flipped bit is detected, and the error has the number of the block in the shard.
        #[test]
        fn a_flipped_bit_is_found(
            bytes in 1..200_000_usize, at in any::<prop::sample::Index>(), bit in 0..8, first in any::<u32>(),
        ) {
            let mut data: Vec<u8> = (0..bytes).map(|i| u8::try_from(i * 31 % 251).unwrap()).collect();
            let checksums = block_checksums(&data);
            prop_assert_eq!(verify_blocks(&data, first, &checksums), Ok(()));
            let at = at.index(bytes);
            data[at] ^= 1_u8 << bit;
            match verify_blocks(&data, first, &checksums) {
                Err(BlockError::Damaged { index, .. }) => {
                    prop_assert_eq!(index, u64::from(first) + (at / 65_536) as u64);
                }
                other => prop_assert!(false, "{other:?}"),
            }
        }

        /// Blocks that arrive in pieces have the same checksums, and a wrong checksum is detected.
        #[test]
        fn blocks_come_in_pieces(bytes in 0..200_000_usize, pieces in prop::collection::vec(1..70_000_usize, 1..20)) {
            let data: Vec<u8> = (0..bytes).map(|i| u8::try_from(i * 31 % 251).unwrap()).collect();
            let (mut sums, mut rest) = (BlockChecksums::with_capacity(bytes), &data[..]);
            for piece in pieces.iter().cycle() {
                if rest.is_empty() {
                    break;
                }
                let (piece, later) = rest.split_at(rest.len().min(*piece));
                sums.update(piece);
                rest = later;
            }
            let mut expected = block_checksums(&data);
            prop_assert_eq!(sums.clone().verify(&expected), Ok(expected.clone()));
            if let Some(last) = expected.last_mut() {
                *last ^= 1;
                let is_damaged = matches!(sums.clone().verify(&expected), Err(BlockError::Damaged { .. }));
                prop_assert!(is_damaged);
            }
            expected.push(0);
            let is_longer = matches!(sums.verify(&expected), Err(BlockError::Count { .. }));
            prop_assert!(is_longer || bytes == 0);
        }

        /// The checksum of pieces is the checksum of all bytes at once.
        #[test]
        fn pieces_add_up(data in prop::collection::vec(any::<u8>(), 0..5_000), piece in 1..700_usize) {
            let mut crc = Crc32c::new();
            data.chunks(piece).for_each(|piece| crc.update(piece));
            prop_assert_eq!(crc.finish(), crc32c::crc32c(&data));
        }
    }

    /// The checksums of any number of blocks can stand for their bytes.
    #[test]
    fn verified_blocks_need_no_second_pass() {
        let bytes: Vec<u8> = (0..251).cycle().take(3 * BLOCK_BYTES + 64).collect();
        let (mut read, mut combined) = (Crc32c::new(), Crc32c::new());
        for (length, known) in
            [(5, 4), (BLOCK_BYTES, 4), (2 * BLOCK_BYTES - 1, 2), (bytes.len(), 1), (bytes.len(), 4)]
        {
            read.update(&bytes[..length]);
            combined.update_verified(&bytes[..length], &block_checksums(&bytes)[..known]);
            assert_eq!(combined, read, "{length} bytes, {known} checksums");
        }
    }
}
