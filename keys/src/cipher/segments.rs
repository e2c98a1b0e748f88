//! Streams of format 2: AES-256-GCM in segments.
//!
//! ```text
//! segment:  ciphertext (65,520 bytes, or fewer in the last one) | tag (16)
//! nonce:    0 0 0 | number of the segment (8) | 1 for the last segment, else 0
//! ```
//!
//! The key binds a segment to its stream, the number to its place, and the flag shows a cut. The tag counts towards the 64 KiB, so
//! the segments of a stream end where its shards end.

use super::NotAuthentic;
pub(super) use super::gcm::TAG_BYTES;
use super::gcm::{Gcm, Nonce};
use crate::secret_key::SecretKey;

pub(super) const FULL_BYTES: usize = 64 << 10;
pub(super) const PLAIN_BYTES: usize = FULL_BYTES - TAG_BYTES;
/// The stored size of each segment but the last.
pub const SEGMENT_BYTES: u64 = FULL_BYTES as u64;

/// An empty stream has one segment, too.
pub(super) fn stored_size(plain: u64) -> u64 {
    plain.saturating_add(plain.div_ceil(PLAIN_BYTES as u64).max(1) * TAG_BYTES as u64)
}

pub(super) fn plain_size(stored: u64) -> u64 {
    stored.saturating_sub(stored.div_ceil(SEGMENT_BYTES) * TAG_BYTES as u64)
}

/// The key of one stream. `offset` is always the stored offset of a segment in the stream.
pub(super) struct SegmentKey(Gcm);

impl SegmentKey {
    pub(super) fn new(object_key: &SecretKey, salt: u64) -> Self {
        Self(Gcm::new(&object_key.derive(&[b"stream", &salt.to_be_bytes()])))
    }

    /// Fills `segment`, which is longer than `plain` by a tag.
    pub(super) fn seal(&self, offset: u64, is_last: bool, plain: &[u8], segment: &mut [u8]) {
        let (text, tag) = segment.split_at_mut(plain.len());
        self.0.seal(nonce(offset, is_last), plain, text, tag);
    }

    /// `segment` has the plain bytes, and room for the tag.
    pub(super) fn seal_in_place(&self, offset: u64, is_last: bool, segment: &mut [u8]) {
        let (text, tag) = segment.split_at_mut(segment.len() - TAG_BYTES);
        self.0.seal_in_place(nonce(offset, is_last), text, tag);
    }

    /// Writes the plain bytes to the front of `plain`, and returns their number.
    pub(super) fn open(
        &self,
        offset: u64,
        is_last: bool,
        segment: &[u8],
        plain: &mut [u8],
    ) -> Result<usize, NotAuthentic> {
        let (text, tag) = segment.split_last_chunk::<TAG_BYTES>().ok_or(NotAuthentic::Segment)?;
        let plain = &mut plain[..text.len()];
        if !self.0.open(nonce(offset, is_last), text, tag, plain) {
            return Err(NotAuthentic::Segment);
        }
        Ok(text.len())
    }
}

fn nonce(offset: u64, is_last: bool) -> Nonce {
    assert!(offset.is_multiple_of(SEGMENT_BYTES), "no segment begins at {offset}");
    let mut nonce = Nonce::default();
    nonce[3..11].copy_from_slice(&(offset / SEGMENT_BYTES).to_be_bytes());
    nonce[11] = u8::from(is_last);
    nonce
}
