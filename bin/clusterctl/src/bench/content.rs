//! The content of the objects: random bytes, which no layer below can compress.
//!
//! All objects share one circular buffer, which is filled once. Each object begins at a different position in it. The length of
//! the buffer is not a multiple of a disk's block size, so an object longer than the buffer repeats no aligned block.

use bytes::{Buf, Bytes};
use client::{Source, SourceError};
use env::Rng;
use os::rng::OsRng;

const LINE: usize = 64;
/// Length of the circular buffer.
const CIRCLE: usize = (16 << 20) - LINE;
/// Maximum length of a piece, which is returned without a copy. It holds a stripe of up to twelve data shards of 1 MiB; the
/// client joins several pieces for a longer stripe.
const PIECE_MAX: usize = 12 << 20;
/// Distance in the buffer from the start of one object to the start of the next. The greatest common divisor of `STEP` and
/// `CIRCLE` is `LINE`, so a start repeats only after `CIRCLE / LINE` objects.
const STEP: u64 = 7919 * LINE as u64;

/// The content of all objects.
pub(super) struct Content {
    /// The circular buffer, followed by a copy of its beginning for pieces that cross its end.
    bytes: Bytes,
    piece_max: usize,
    object_bytes: u64,
}

impl Content {
    /// Fills the buffer with random bytes from the kernel, for objects of `object_bytes` bytes.
    pub(super) fn random(object_bytes: u64) -> Self {
        let piece_max = usize::try_from(object_bytes).map_or(PIECE_MAX, |bytes| bytes.min(PIECE_MAX));
        let mut bytes = vec![0; CIRCLE + piece_max];
        OsRng::new().fill(&mut bytes[..CIRCLE]);
        bytes.copy_within(..piece_max, CIRCLE);
        Self { bytes: bytes.into(), piece_max, object_bytes }
    }

    /// Returns object `number`, with all its bytes unread.
    pub(super) fn object(&self, number: u64) -> Object {
        let start = usize::try_from(u128::from(number) * u128::from(STEP) % CIRCLE as u128);
        Object {
            circle: self.bytes.clone(),
            piece_max: self.piece_max,
            place: start.unwrap_or_default(),
            left: self.object_bytes,
        }
    }
}

/// The unread bytes of one object.
pub(super) struct Object {
    circle: Bytes,
    piece_max: usize,
    /// Position of the next byte in the buffer.
    place: usize,
    left: u64,
}

impl Object {
    /// Reads at most `max` bytes. The result is empty only at the end of the object.
    fn take(&mut self, max: usize) -> Bytes {
        let length = usize::try_from(self.left).unwrap_or(usize::MAX).min(max).min(self.piece_max);
        let piece = self.circle.slice(self.place..self.place + length);
        self.place = (self.place + length) % CIRCLE;
        self.left -= length as u64;
        piece
    }

    /// Reads `found.len()` bytes, and returns whether they equal `found`.
    pub(super) fn is_next(&mut self, mut found: &[u8]) -> bool {
        while !found.is_empty() {
            let expected = self.take(found.len());
            if expected.is_empty() || !found.starts_with(&expected) {
                return false;
            }
            found.advance(expected.len());
        }
        true
    }
}

impl Source for Object {
    async fn read(&mut self, max: usize) -> Result<Option<Bytes>, SourceError> {
        let piece = self.take(max);
        Ok((!piece.is_empty()).then_some(piece))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// An object has the same bytes whatever the length of the pieces. A changed, a missing and an extra byte are detected.
    #[test]
    fn objects_are_compared() {
        let size = 40_000_003;
        let content = Content::random(size);
        let mut all = Vec::new();
        let mut object = content.object(3);
        while object.left > 0 {
            all.extend_from_slice(&object.take(5_000_000));
        }
        assert_eq!(all.len() as u64, size);
        let is_same = |bytes: &[u8]| {
            let mut object = content.object(3);
            bytes.chunks(13 << 20).all(|piece| object.is_next(piece)) && object.left == 0
        };
        assert!(is_same(&all));
        assert!(!is_same(&all[1..]) && !is_same(&all[..all.len() - 1]));
        all.push(0);
        assert!(!is_same(&all));
        all.pop();
        all[39_000_000] ^= 1;
        assert!(!is_same(&all));
    }

    /// Objects differ from one another, and no block of 4 KiB occurs twice in an object.
    #[test]
    fn nothing_repeats() {
        let content = Content::random(64 << 20);
        let mut blocks = BTreeSet::new();
        let mut object = content.object(0);
        while object.left > 0 {
            let piece = object.take(4 << 20);
            assert!(piece.chunks(4096).all(|block| blocks.insert(Bytes::copy_from_slice(&block[..32]))));
        }
        let starts: BTreeSet<_> = (0..10_000).map(|number| content.object(number).place).collect();
        assert_eq!(starts.len(), 10_000);
    }

    /// An empty object has no bytes.
    #[test]
    fn empty_objects_end_at_once() {
        let mut object = Content::random(0).object(7);
        assert!(object.left == 0 && object.take(10).is_empty() && !object.is_next(b"x"));
    }
}
