//! The CRC-32C of contiguous bytes. `docs/internals/decisions/0009-crc-32c.md` has the reasons for the choice of the library.

use crc_fast::{CrcAlgorithm, Digest};
use proto::limits::BLOCK_BYTES;

/// Continues a checksum: the CRC-32C of the bytes whose checksum is `crc`, followed by `bytes`.
#[allow(clippy::cast_possible_truncation, reason = "the digest returns its 32 bits in a u64")]
pub(crate) fn append(crc: u32, bytes: &[u8]) -> u32 {
    // The state of the digest is the checksum before its final inversion.
    let mut digest = Digest::new_with_init_state(CrcAlgorithm::Crc32Iscsi, u64::from(!crc));
    digest.update(bytes);
    digest.finalize() as u32
}

/// Like [`append`], for a whole block of which only the checksum is given.
pub(crate) fn append_block(crc: u32, block_crc: u32) -> u32 {
    /// x to the power of a block's bits, by repeated squaring of x.
    const BLOCK_SHIFT: u32 = {
        let (mut power, mut exponent) = (1 << 30, 1);
        while exponent < 8 * BLOCK_BYTES {
            (power, exponent) = (multiply(power, power), 2 * exponent);
        }
        power
    };
    multiply(crc, BLOCK_SHIFT) ^ block_crc
}

/// The CRC-32C of the bytes whose checksum is `first`, followed by `second_bytes` bytes whose checksum is `second`.
pub fn join_checksums(mut first: u32, second: u32, second_bytes: u64) -> u32 {
    // This is x to the power of the bits of 1, 2, 4, … bytes.
    let mut power = 1 << 23;
    for bit in 0..u64::BITS - second_bytes.leading_zeros() {
        if second_bytes >> bit & 1 == 1 {
            first = multiply(first, power);
        }
        power = multiply(power, power);
    }
    first ^ second
}

/// The product of two polynomials modulo that of Castagnoli. As in checksums, the highest bit is the coefficient of 1.
const fn multiply(mut left: u32, mut right: u32) -> u32 {
    let mut product = 0;
    while right != 0 {
        product ^= left * (right >> 31);
        left = (left >> 1) ^ (0x82f6_3b78 * (left & 1));
        right <<= 1;
    }
    product
}

#[cfg(test)]
mod tests {
    /// Stored checksums stay valid: another library has the same result for each length, alignment and earlier checksum.
    #[test]
    fn agrees_with_the_crate_crc32c() {
        let bytes: Vec<u8> = (0..70_000u32).map(|at| at.wrapping_mul(0x9e37_79b9).to_be_bytes()[0]).collect();
        let mut crc = 0;
        for length in (0..1100).chain([4095, 4096, 65_535, 65_536, 65_537]) {
            let piece = &bytes[length % 67..][..length];
            let expected = crc32c::crc32c_append(crc, piece);
            assert_eq!(super::append(crc, piece), expected, "{length} bytes after {crc:#x}");
            crc = expected;
        }
    }
}
