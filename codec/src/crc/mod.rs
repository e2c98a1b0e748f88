//! The CRC-32C of contiguous bytes, with the fastest instructions of the processor.
//!
//! The checksum instruction of the processor handles 8 bytes at a time, and the crate `crc32c` runs three of them in parallel.
//! The carry-less multiplication of vectors is faster: it *folds* a message, which means that it replaces a message by a
//! shorter one with the same remainder. The crate `crc32c` handles the rest after folding, and processors without the
//! multiplication.
//! `docs/internals/decisions/0009-our-own-crc-32c.md` has the reasons, and `docs/internals/benchmarks.md` the measurements.

#[cfg(target_arch = "x86_64")]
mod fold;

/// Continues a checksum: the CRC-32C of the bytes whose checksum is `crc`, followed by `bytes`.
pub(crate) fn append(crc: u32, bytes: &[u8]) -> u32 {
    #[cfg(target_arch = "x86_64")]
    let (crc, bytes) = fold::append(crc, bytes);
    crc32c::crc32c_append(crc, bytes)
}
