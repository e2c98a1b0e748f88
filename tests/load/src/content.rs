//! Test data that can be generated again for a comparison, so it need not be stored.

use std::ops::Range;

use bytes::Bytes;
use client::{Source, SourceError};
use history::content::{ValueId, fill, verify};

/// Pseudo-random data, determined by a seed and a size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Content {
    /// Two contents of different seeds differ in nearly every byte.
    pub seed: u64,
    /// Size in bytes.
    pub size: u64,
}

impl Content {
    /// The content with this seed and size.
    pub fn new(seed: u64, size: u64) -> Self {
        Self { seed, size }
    }

    /// The whole content.
    pub fn bytes(self) -> Bytes {
        self.slice(0..self.size)
    }

    /// The bytes in `range`, up to the end of the content.
    pub fn slice(self, range: Range<u64>) -> Bytes {
        let length = range.end.min(self.size).saturating_sub(range.start);
        let mut bytes = vec![0; usize::try_from(length).unwrap_or(usize::MAX)];
        fill(ValueId(self.seed), range.start, &mut bytes);
        bytes.into()
    }

    /// Describes the first difference between `bytes` and this content. `None` if they are equal.
    pub fn difference(self, bytes: &[u8]) -> Option<String> {
        if bytes.len() as u64 != self.size {
            return Some(format!("{} bytes instead of {}", bytes.len(), self.size));
        }
        verify(ValueId(self.seed), self.size, 0, bytes).err().map(|mismatch| mismatch.to_string())
    }

    /// CRC-32C of the whole content.
    pub fn crc32c(self) -> u32 {
        let mut crc = codec::Crc32c::new();
        crc.update(&self.bytes());
        crc.finish()
    }

    /// Returns the content as a source of unknown size.
    pub fn source(self) -> ContentSource {
        ContentSource { content: self, position: 0, fails_at: None }
    }
}

/// A source that returns a content piece by piece.
pub struct ContentSource {
    content: Content,
    position: u64,
    fails_at: Option<u64>,
}

impl ContentSource {
    /// Returns a source that fails at this position.
    #[must_use]
    pub fn failing_at(self, position: u64) -> Self {
        Self { fails_at: Some(position), ..self }
    }
}

impl Source for ContentSource {
    async fn read(&mut self, max: usize) -> Result<Option<Bytes>, SourceError> {
        if self.fails_at.is_some_and(|at| self.position >= at) {
            return Err(SourceError::new("the other end hung up"));
        }
        // Pieces of an odd size, because nothing may depend on the boundaries between pieces.
        let end = self.position + (max as u64).min(300_001);
        let piece = self.content.slice(self.position..end);
        self.position += piece.len() as u64;
        Ok((!piece.is_empty()).then_some(piece))
    }
}
