//! The source of an object's bytes.

use std::collections::VecDeque;
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use codec::Crc32c;
use env::{AlignedBuf, Clock, Elapsed};
use proto::InvalidInput;
use proto::limits::OBJECT_BYTES_MAX;

use crate::error::{PutError, SourceError};

/// Number of bytes to request from a source at once.
const READ_BYTES: usize = 1 << 20;

/// Gives an object's bytes, in order, once.
///
/// # Contract
///
/// `read` returns at least one byte and at most `max` bytes, or `None` at the end. A longer piece is accepted,
/// but costs memory. `read` is never called again after the end or an error. Its future is dropped before it is
/// ready only when the whole put is given up. A piece of the requested length is sent without a copy if it
/// holds a whole stripe.
pub trait Source: Send {
    /// Returns the next bytes, and `None` at the end.
    fn read(&mut self, max: usize) -> impl Future<Output = Result<Option<Bytes>, SourceError>> + Send;

    /// A source that collects small pieces before it returns them adds their lengths to this counter, so that the put sees progress.
    #[doc(hidden)]
    fn count_progress_in(&mut self, _counter: &Arc<AtomicU64>) {}
}

impl Source for Bytes {
    async fn read(&mut self, max: usize) -> Result<Option<Bytes>, SourceError> {
        let piece = self.split_to(self.len().min(max));
        Ok((!piece.is_empty()).then_some(piece))
    }
}

impl Source for VecDeque<Bytes> {
    async fn read(&mut self, max: usize) -> Result<Option<Bytes>, SourceError> {
        while let Some(mut first) = self.pop_front() {
            let piece = first.split_to(first.len().min(max));
            if !first.is_empty() {
                self.push_front(first);
            }
            if !piece.is_empty() {
                return Ok(Some(piece));
            }
        }
        Ok(None)
    }
}

/// The limit for the time without progress. A source that gives few bytes at a time makes progress, too.
#[derive(Clone, Debug)]
pub(crate) struct Idle {
    pub(crate) limit: Duration,
    given: Arc<AtomicU64>,
}

impl Idle {
    pub(crate) fn new(limit: Duration) -> Self {
        Self { limit, given: Arc::default() }
    }

    /// Notes progress other than bytes from the source.
    pub(crate) fn note_progress(&self) {
        self.given.fetch_add(1, Ordering::Relaxed);
    }

    /// Waits for `work` as long as there is progress.
    pub(crate) async fn wait<F>(&self, clock: &impl Clock, work: F) -> Result<F::Output, PutError>
    where
        F: Future + Send,
        F::Output: Send,
    {
        let mut work = pin!(work);
        loop {
            let given = self.given.load(Ordering::Relaxed);
            match clock.timeout(self.limit, work.as_mut()).await {
                Ok(done) => return Ok(done),
                Err(Elapsed) if self.given.load(Ordering::Relaxed) > given => {}
                Err(Elapsed) => return Err(PutError::DeadlineExceeded(self.limit)),
            }
        }
    }
}

/// Cuts the bytes of a source into stripes, and computes their total size and checksum.
pub(crate) struct Feed<S> {
    source: S,
    idle: Idle,
    /// Bytes that were read, but not yet returned.
    held: VecDeque<Bytes>,
    held_bytes: usize,
    /// Bytes that the first read asks for.
    first_bytes: usize,
    /// The announced size of the source, or 0.
    size_hint: u64,
    ended: bool,
    size: u64,
    crc32c: Crc32c,
    /// The checksum of the stripes that were returned.
    returned: Crc32c,
}

impl<S: Source> Feed<S> {
    /// Creates a feed that reports the progress of the source to `idle`.
    pub(crate) fn new(mut source: S, idle: Idle) -> Self {
        source.count_progress_in(&idle.given);
        let (held, crc32c) = (VecDeque::new(), Crc32c::new());
        Self {
            source,
            idle,
            held,
            held_bytes: 0,
            first_bytes: 0,
            size_hint: 0,
            ended: false,
            size: 0,
            crc32c,
            returned: crc32c,
        }
    }

    /// The first read asks for `bytes` bytes. A stripe that a source gives in one piece need not be copied.
    pub(crate) fn begin_with(&mut self, bytes: usize, size_hint: u64) {
        (self.first_bytes, self.size_hint) = (bytes, size_hint);
    }

    /// Reads until more than `bytes` bytes are held or the source has ended. Returns true if the source has at
    /// most `bytes` bytes left.
    pub(crate) async fn ends_within(&mut self, bytes: usize) -> Result<bool, PutError> {
        while !self.ended && self.held_bytes <= bytes {
            // One byte more than the limit shows that the source exceeds the limit.
            let first = std::mem::take(&mut self.first_bytes);
            self.read(first.max(bytes + 1 - self.held_bytes)).await?;
        }
        Ok(self.ended && self.held_bytes <= bytes)
    }

    /// The bytes that were read, but not yet returned. They are not copied.
    pub(crate) fn held(&self) -> VecDeque<Bytes> {
        self.held.clone()
    }

    /// Returns the next stripe of `stripe_bytes` bytes. The last stripe may be shorter. After the last stripe,
    /// the result is `None`.
    pub(crate) async fn stripe(&mut self, stripe_bytes: usize) -> Result<Option<Bytes>, PutError> {
        while !self.ended && self.held_bytes < stripe_bytes {
            let missing = stripe_bytes - self.held_bytes;
            // The whole stripe is requested at once, because a source may have it in one piece.
            let asked = if self.held_bytes == 0 { missing } else { missing.min(READ_BYTES) };
            self.read(asked).await?;
            let announced = usize::try_from(self.size_hint.saturating_sub(self.size)).unwrap_or(usize::MAX);
            let expected = self.held_bytes.saturating_add(announced).min(stripe_bytes);
            if !self.ended && self.held_bytes < expected {
                self.join(expected).await?;
            }
        }
        let stripe = self.take(stripe_bytes);
        match &stripe {
            Some(stripe) if self.held_bytes > 0 => self.returned.update(stripe),
            _ => self.returned = self.crc32c,
        }
        Ok(stripe)
    }

    /// The checksum of the stripes that were returned.
    pub(crate) fn returned_crc32c(&self) -> u32 {
        self.returned.finish()
    }

    /// Makes one piece of the next `bytes` bytes, or of all that the source has. Each piece is copied when it arrives, while its
    /// checksums have left it in the cache.
    async fn join(&mut self, bytes: usize) -> Result<(), PutError> {
        let (mut joined, mut filled) = (AlignedBuf::uncleared(bytes), 0);
        loop {
            filled += self.move_to(&mut joined.as_mut_slice()[filled..]);
            if filled == bytes || self.ended {
                break;
            }
            self.read(READ_BYTES.min(bytes - filled)).await?;
        }
        joined.set_len(filled);
        self.held_bytes += filled;
        self.held.push_front(joined.freeze());
        Ok(())
    }

    /// Number of bytes read so far, and their checksum.
    pub(crate) fn totals(&self) -> (u64, u32) {
        (self.size, self.crc32c.finish())
    }

    async fn read(&mut self, max: usize) -> Result<(), PutError> {
        match self.source.read(max).await? {
            Some(piece) if !piece.is_empty() => {
                self.size += piece.len() as u64;
                self.idle.given.fetch_add(piece.len() as u64, Ordering::Relaxed);
                if self.size > OBJECT_BYTES_MAX {
                    let text = format!("the object is larger than {OBJECT_BYTES_MAX} bytes");
                    return Err(InvalidInput::new(text).into());
                }
                self.crc32c.update(&piece);
                self.held_bytes += piece.len();
                self.held.push_back(piece);
            }
            _ => self.ended = true,
        }
        Ok(())
    }

    fn take(&mut self, max: usize) -> Option<Bytes> {
        let bytes = max.min(self.held_bytes);
        if self.held.front()?.len() >= bytes {
            return self.take_piece(bytes);
        }
        // Memory that is used again, since fresh memory costs more than the copy. All of it is written.
        let mut stripe = AlignedBuf::uncleared(bytes);
        self.move_to(stripe.as_mut_slice());
        Some(stripe.freeze())
    }

    /// Moves as many held bytes to `buffer` as fit, and returns their number.
    fn move_to(&mut self, buffer: &mut [u8]) -> usize {
        let mut filled = 0;
        while filled < buffer.len()
            && let Some(piece) = self.take_piece(buffer.len() - filled)
        {
            buffer[filled..][..piece.len()].copy_from_slice(&piece);
            filled += piece.len();
        }
        filled
    }

    /// Takes at most `max` bytes from the first piece.
    fn take_piece(&mut self, max: usize) -> Option<Bytes> {
        let mut piece = self.held.pop_front()?;
        if piece.len() > max {
            self.held.push_front(piece.split_off(max));
        }
        self.held_bytes -= piece.len();
        Some(piece)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// With any pieces and any size hint, all stripes except the last are full, and the stripes together are the
        /// object.
        #[test]
        fn stripes_are_the_object(
            pieces in prop::collection::vec(0..300_usize, 0..12), stripe_bytes in 1..400_usize, head in 0..500_usize,
            size_hint in 0..3000_u64,
        ) {
            let all: Vec<u8> = (0..pieces.iter().sum()).map(|i: usize| u8::try_from(i % 251).unwrap()).collect();
            let mut rest = Bytes::from(all.clone());
            let source: VecDeque<Bytes> = pieces.iter().map(|len| rest.split_to(*len)).collect();
            let mut feed = Feed::new(source, Idle::new(Duration::ZERO));
            feed.begin_with(0, size_hint);
            let small = feed.ends_within(head).now_or_never().unwrap().unwrap();
            prop_assert_eq!(small, all.len() <= head);
            let mut back = Vec::new();
            while let Some(stripe) = feed.stripe(stripe_bytes).now_or_never().unwrap().unwrap() {
                prop_assert!(stripe.len() == stripe_bytes || back.len() + stripe.len() == all.len());
                back.extend_from_slice(&stripe);
                let mut crc = Crc32c::new();
                crc.update(&back);
                prop_assert_eq!(feed.returned_crc32c(), crc.finish());
            }
            let mut crc = Crc32c::new();
            crc.update(&all);
            prop_assert_eq!(feed.totals(), (all.len() as u64, crc.finish()));
            prop_assert_eq!(back, all);
        }
    }

    /// A stripe that lies in one piece is not copied.
    #[test]
    fn whole_pieces_are_not_copied() {
        let data = Bytes::from(vec![7; 1000]);
        let mut feed = Feed::new(data.clone(), Idle::new(Duration::ZERO));
        let stripe = feed.stripe(400).now_or_never().unwrap().unwrap().unwrap();
        assert_eq!(stripe.as_ptr(), data.as_ptr());
    }
}
