//! The encryption of a stream while it is put.
//!
//! A put asks its source for a whole stripe, and sends it without a copy if it comes in one piece. So segments are encrypted from the
//! received pieces straight into a pooled buffer of that length. This pass takes the place of the copy that a plain put makes.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::{Buf, Bytes};
use client::{Source, SourceError};
use env::AlignedBuf;

use super::segments::{FULL_BYTES, PLAIN_BYTES, SegmentKey, TAG_BYTES};
use super::{Cipher, StreamKey, length};

/// The longest piece, which is the largest size of the pool.
const PIECE_BYTES_MAX: usize = 8 << 20;

/// A source whose bytes are encrypted, if the object has a key.
pub struct Encrypted<S> {
    source: S,
    encryptor: Option<Box<Encryptor>>,
}

impl<S> Encrypted<S> {
    /// A whole stream. Also converts the hint of its plain size into a hint of its stored size.
    pub fn new(source: S, cipher: Option<&Cipher>, salt: u64, size: Option<u64>) -> (Self, Option<u64>) {
        let size = size.map(|size| cipher.map_or(size, |cipher| cipher.stored_size(size)));
        let encryptor = cipher.map(|cipher| Encryptor::new(cipher, salt, 0..size.unwrap_or(u64::MAX), true));
        (Self::with(source, encryptor), size)
    }

    pub(super) fn with(source: S, encryptor: Option<Encryptor>) -> Self {
        Self { source, encryptor: encryptor.map(Box::new) }
    }
}

impl<S: Source> Source for Encrypted<S> {
    async fn read(&mut self, max: usize) -> Result<Option<Bytes>, SourceError> {
        match &mut self.encryptor {
            Some(encryptor) => Box::pin(encryptor.read(&mut self.source, max)).await,
            None => self.source.read(max).await,
        }
    }

    fn count_progress_in(&mut self, counter: &Arc<AtomicU64>) {
        if let Some(encryptor) = &mut self.encryptor {
            encryptor.input.progress = Some(counter.clone());
        }
        self.source.count_progress_in(counter);
    }
}

/// The state of a stream's encryption.
pub(crate) struct Encryptor {
    key: StreamKey,
    /// The stored bytes that are still expected. The end only limits the size of buffers.
    stored: Range<u64>,
    input: Input,
    /// Encrypted bytes that were not yet returned.
    ready: Bytes,
}

/// The plain bytes. A segment is sealed only when the next byte or the end has arrived, because the last segment is marked.
#[derive(Default)]
struct Input {
    pending: Bytes,
    has_ended: bool,
    ends_stream: bool,
    progress: Option<Arc<AtomicU64>>,
}

impl Encryptor {
    pub(crate) fn new(cipher: &Cipher, salt: u64, stored: Range<u64>, ends_stream: bool) -> Self {
        let input = Input { ends_stream, ..Input::default() };
        Self { key: cipher.stream_key(salt), stored, input, ready: Bytes::new() }
    }

    pub(crate) async fn read(
        &mut self,
        source: &mut impl Source,
        max: usize,
    ) -> Result<Option<Bytes>, SourceError> {
        #[cfg_attr(not(feature = "aws-lc"), expect(clippy::infallible_destructuring_match))]
        let key = match &self.key {
            StreamKey::Segments(key) => key,
            #[cfg(feature = "aws-lc")]
            StreamKey::Counter(key) => {
                let Some(mut piece) = source.read(max).await?.map(Vec::from) else { return Ok(None) };
                key.apply(self.stored.start, &mut piece);
                self.stored.start += piece.len() as u64;
                return Ok(Some(piece.into()));
            }
        };
        if self.ready.is_empty() && !self.input.has_ended {
            let wanted = max.min(length(self.stored.end.saturating_sub(self.stored.start)));
            let mut buffer =
                AlignedBuf::uncleared(wanted.clamp(1, PIECE_BYTES_MAX).next_multiple_of(FULL_BYTES));
            let mut filled = 0;
            for segment in buffer.as_mut_slice().chunks_mut(FULL_BYTES) {
                filled +=
                    self.input.seal_next(source, key, self.stored.start + filled as u64, segment).await?;
                if self.input.has_ended {
                    break;
                }
            }
            buffer.set_len(filled);
            self.stored.start += filled as u64;
            // A few bytes must not hold a large buffer while they wait for the rest of their stripe.
            let is_sparse = filled < buffer.capacity() / 2;
            self.ready = if is_sparse { Bytes::copy_from_slice(buffer.as_slice()) } else { buffer.freeze() };
        }
        let piece = self.ready.split_to(self.ready.len().min(max));
        Ok((!piece.is_empty()).then_some(piece))
    }
}

impl Input {
    /// Writes the next segment, and returns its stored size.
    async fn seal_next(
        &mut self,
        source: &mut impl Source,
        key: &SegmentKey,
        offset: u64,
        segment: &mut [u8],
    ) -> Result<usize, SourceError> {
        if self.pending.len() > PLAIN_BYTES {
            key.seal(offset, false, &self.pending[..PLAIN_BYTES], segment);
            self.pending.advance(PLAIN_BYTES);
            return Ok(FULL_BYTES);
        }
        let mut filled = 0;
        while self.has_more(source).await? && filled < PLAIN_BYTES {
            let bytes = self.pending.len().min(PLAIN_BYTES - filled);
            self.pending.copy_to_slice(&mut segment[filled..][..bytes]);
            filled += bytes;
        }
        if filled < PLAIN_BYTES && !self.ends_stream {
            return Err(SourceError::new("a piece of an encrypted object ends within a segment"));
        }
        key.seal_in_place(offset, self.has_ended && self.ends_stream, &mut segment[..filled + TAG_BYTES]);
        Ok(filled + TAG_BYTES)
    }

    async fn has_more(&mut self, source: &mut impl Source) -> Result<bool, SourceError> {
        while self.pending.is_empty() && !self.has_ended {
            // The source can use its buffer again only if no piece refers to it.
            self.pending = Bytes::new();
            let piece = source.read(PIECE_BYTES_MAX).await?;
            (self.has_ended, self.pending) = (piece.is_none(), piece.unwrap_or_default());
            if let Some(progress) = &self.progress {
                progress.fetch_add(self.pending.len() as u64, Ordering::Relaxed);
            }
        }
        Ok(!self.has_ended)
    }
}
