//! The CRC-32C of contiguous bytes. `docs/internals/decisions/0009-crc-32c.md` has the reasons for the choice of the library.

use crc_fast::{CrcAlgorithm, Digest};

/// Continues a checksum: the CRC-32C of the bytes whose checksum is `crc`, followed by `bytes`.
#[allow(clippy::cast_possible_truncation, reason = "the digest returns its 32 bits in a u64")]
pub(crate) fn append(crc: u32, bytes: &[u8]) -> u32 {
    // The state of the digest is the checksum before its final inversion.
    let mut digest = Digest::new_with_init_state(CrcAlgorithm::Crc32Iscsi, u64::from(!crc));
    digest.update(bytes);
    digest.finalize() as u32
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
