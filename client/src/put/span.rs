//! The lengths and checksums of parts, which are joined and cut without their bytes.

use bytes::Bytes;
use codec::join_checksums;

/// The length and the CRC-32C of consecutive bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Span {
    /// The length.
    pub bytes: u64,
    /// The CRC-32C.
    pub crc32c: u32,
}

impl Span {
    /// The span of these bytes and the next ones.
    #[must_use]
    pub fn followed_by(self, next: Self) -> Self {
        Self { bytes: self.bytes + next.bytes, crc32c: join_checksums(self.crc32c, next.crc32c, next.bytes) }
    }

    /// The bytes behind `prefix`. Joining two checksums ends with an XOR, so joining the prefix again removes it.
    pub(super) fn behind(self, prefix: Self) -> Self {
        let bytes = self.bytes - prefix.bytes;
        Self { bytes, crc32c: join_checksums(prefix.crc32c, self.crc32c, bytes) }
    }

    /// The tag of a part of a resumable upload, which the cluster keeps in place of an MD5. A completion names the tags, so a late
    /// commit of a crashed process cannot change the object.
    pub fn tag(self, offset: u64) -> Bytes {
        let offset = offset.to_le_bytes();
        let crc32c = self.crc32c.to_le_bytes();
        // A tag has the 16 bytes of an MD5, which leaves room for only the low half of the length.
        let length = self.bytes.to_le_bytes();
        [&offset[..], &crc32c, &length[..4]].concat().into()
    }

    /// The checksum in a tag.
    pub fn checksum_in(tag: &[u8]) -> Option<u32> {
        let bytes = tag.get(8..12)?;
        bytes.try_into().ok().map(u32::from_le_bytes)
    }
}

#[cfg(test)]
mod tests {
    use codec::Crc32c;
    use proptest::prelude::*;

    use super::*;

    fn span(bytes: &[u8]) -> Span {
        let mut crc32c = Crc32c::new();
        crc32c.update(bytes);
        Span { bytes: bytes.len() as u64, crc32c: crc32c.finish() }
    }

    proptest! {
        /// Spans are joined and cut without their bytes.
        #[test]
        fn spans_are_joined_and_cut(first: Vec<u8>, second: Vec<u8>) {
            let both = span(&[&first[..], &second].concat());
            prop_assert_eq!(span(&first).followed_by(span(&second)), both);
            prop_assert_eq!(both.behind(span(&first)), span(&second));
        }
    }

    /// Open uploads outlast an upgrade of their service, so a tag keeps its format.
    #[test]
    fn golden_tag() {
        let tag = Span { bytes: 0x1_0000_0102, crc32c: 0xa1a2_a3a4 }.tag(0x0304);
        assert_eq!(tag, b"\x04\x03\0\0\0\0\0\0\xa4\xa3\xa2\xa1\x02\x01\0\0"[..]);
        assert_eq!(Span::checksum_in(&tag), Some(0xa1a2_a3a4));
    }
}
