//! The decryption of stored bytes, which may come in pieces of any length.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use env::AlignedBuf;
use proto::wire::S3Facts;

use super::parts::{Stream, streams};
use super::segments::{FULL_BYTES, PLAIN_BYTES, SEGMENT_BYTES};
use super::{Cipher, NotAuthentic, StreamKey, length, plain_size};

/// Decrypts a range of an object. After an error, it returns only errors.
pub struct Decryptor {
    cipher: Cipher,
    /// The streams that have not ended.
    streams: VecDeque<Stream>,
    /// Reads the first of them.
    reader: Option<StreamDecryptor>,
    /// The bytes of the first stream before the next stored byte.
    within: u64,
    stored: Range<u64>,
    stored_left: u64,
    /// The wanted bytes among the plain bytes that are still to come.
    wanted: Range<u64>,
    has_failed: bool,
}

impl Decryptor {
    pub(super) fn new(
        cipher: &Cipher,
        facts: &S3Facts,
        size: u64,
        plain: Option<Range<u64>>,
    ) -> Result<Self, NotAuthentic> {
        let mut streams = checked_streams(cipher, facts, size)?;
        let (stored, wanted) = match plain {
            None => (0..size, 0..u64::MAX),
            Some(plain) if plain.is_empty() => (0..0, 0..0),
            Some(plain) => {
                let (first, before) = locate(cipher, &streams, plain.start)?;
                let (last, _) = locate(cipher, &streams, plain.end - 1)?;
                (first.start..last.end, before..before + (plain.end - plain.start))
            }
        };
        let mut within = stored.start;
        while let Some(passed) = streams.front().filter(|stream| stream.size <= within) {
            within -= passed.size;
            streams.pop_front();
        }
        let (cipher, stored_left) = (cipher.clone(), stored.end - stored.start);
        Ok(Self { cipher, streams, reader: None, within, stored, stored_left, wanted, has_failed: false })
    }

    /// The stored bytes that [`push`](Self::push) expects.
    pub fn stored_range(&self) -> Range<u64> {
        self.stored.clone()
    }

    /// Takes the next stored bytes, and returns the plain bytes of the segments that they complete.
    ///
    /// # Errors
    ///
    /// When a segment is not authentic, or the bytes exceed the range.
    pub fn push(&mut self, mut stored: &[u8]) -> Result<Bytes, NotAuthentic> {
        if std::mem::replace(&mut self.has_failed, true) {
            return Err(NotAuthentic::Segment);
        }
        self.stored_left = self.stored_left.checked_sub(stored.len() as u64).ok_or(NotAuthentic::Size)?;
        let held = self.reader.as_ref().map_or(0, |reader| reader.held.len());
        let (mut plain, mut filled) = (AlignedBuf::uncleared(held + stored.len()), 0);
        while !stored.is_empty() {
            let Stream { salt, size } = *self.streams.front().ok_or(NotAuthentic::Size)?;
            let piece;
            (piece, stored) = stored.split_at(stored.len().min(length(size - self.within)));
            let begin = || StreamDecryptor { offset: self.within, ..self.cipher.stream_decryptor(salt) };
            filled += self.reader.get_or_insert_with(begin).open(
                piece,
                size,
                &mut plain.as_mut_slice()[filled..],
            )?;
            self.within += piece.len() as u64;
            if self.within == size {
                self.streams.pop_front();
                (self.reader, self.within) = (None, 0);
            }
        }
        let Range { start, end } = self.wanted;
        self.wanted = start.saturating_sub(filled as u64)..end.saturating_sub(filled as u64);
        self.has_failed = false;
        Ok(plain.freeze().slice(filled.min(length(start))..filled.min(length(end))))
    }

    /// Checks that all stored bytes of the range have come.
    ///
    /// # Errors
    ///
    /// When bytes are missing.
    pub fn finish(&self) -> Result<(), NotAuthentic> {
        if self.stored_left == 0 && !self.has_failed { Ok(()) } else { Err(NotAuthentic::Size) }
    }
}

/// The streams of an object, if their list is authentic and agrees with both sizes of the object.
fn checked_streams(cipher: &Cipher, facts: &S3Facts, size: u64) -> Result<VecDeque<Stream>, NotAuthentic> {
    let streams: VecDeque<_> = if facts.encryption.iter().all(|encryption| encryption.salts.is_empty()) {
        [Stream { salt: 0, size }].into()
    } else {
        cipher.parts_key.iter().try_for_each(|key| key.check_list(facts))?;
        streams(facts).collect()
    };
    let totals = streams.iter().try_fold((0_u64, 0), |(stored, plain), stream| {
        let bytes = Some(cipher.plain_offset(stream.size))
            .filter(|bytes| cipher.stored_size(*bytes) == stream.size)?;
        Some((stored.checked_add(stream.size)?, plain + bytes))
    });
    if totals == Some((size, plain_size(size, facts))) { Ok(streams) } else { Err(NotAuthentic::Size) }
}

/// The stored range that a plain byte needs, and the plain bytes of that range before it.
fn locate(
    cipher: &Cipher,
    streams: &VecDeque<Stream>,
    mut plain: u64,
) -> Result<(Range<u64>, u64), NotAuthentic> {
    let (plain_unit, stored_unit) =
        if cipher.is_authenticated() { (PLAIN_BYTES as u64, SEGMENT_BYTES) } else { (1, 1) };
    let mut start = 0;
    for Stream { size, .. } in streams {
        let Some(later) = plain.checked_sub(cipher.plain_offset(*size)) else {
            let first = plain / plain_unit * stored_unit;
            return Ok((start + first..start + first + stored_unit.min(size - first), plain % plain_unit));
        };
        (plain, start) = (later, start + size);
    }
    Err(NotAuthentic::Size)
}

/// Decrypts one stream.
pub struct StreamDecryptor {
    key: StreamKey,
    /// The stored bytes before `held`.
    offset: u64,
    /// The stored bytes of a segment that is not opened yet.
    held: Vec<u8>,
}

impl StreamDecryptor {
    pub(super) fn new(key: StreamKey) -> Self {
        Self { key, offset: 0, held: Vec::new() }
    }

    /// Takes the next stored bytes, and returns the plain bytes of the segments that cannot be the last one.
    ///
    /// # Errors
    ///
    /// When a segment is not authentic.
    pub fn push(&mut self, stored: &[u8]) -> Result<Bytes, NotAuthentic> {
        let mut all = [&std::mem::take(&mut self.held), stored].concat();
        let last = all.split_off(all.len().saturating_sub(1) / FULL_BYTES * FULL_BYTES);
        let plain = self.open_all(&all, u64::MAX)?;
        self.held = last;
        Ok(plain)
    }

    /// Returns the plain bytes of the last segment.
    ///
    /// # Errors
    ///
    /// When that segment is not authentic, as in a stream that was cut.
    pub fn finish(mut self) -> Result<Bytes, NotAuthentic> {
        let last = std::mem::take(&mut self.held);
        if last.is_empty() && matches!(self.key, StreamKey::Segments(_)) {
            return Err(NotAuthentic::Size);
        }
        self.open_all(&last, self.offset + last.len() as u64)
    }

    fn open_all(&mut self, stored: &[u8], size: u64) -> Result<Bytes, NotAuthentic> {
        let mut plain = vec![0; stored.len()];
        let filled = self.open(stored, size, &mut plain)?;
        Ok(Bytes::from(plain).slice(..filled))
    }

    /// Takes bytes of a stream of `size` stored bytes, and returns the number of bytes that it has written to `plain`. Only a
    /// segment that spans two pieces is copied.
    fn open(&mut self, mut stored: &[u8], size: u64, plain: &mut [u8]) -> Result<usize, NotAuthentic> {
        #[cfg_attr(not(feature = "aws-lc"), expect(clippy::infallible_destructuring_match))]
        let key = match &self.key {
            StreamKey::Segments(key) => key,
            #[cfg(feature = "aws-lc")]
            StreamKey::Counter(key) => {
                let plain = &mut plain[..stored.len()];
                plain.copy_from_slice(stored);
                key.apply(self.offset, plain);
                self.offset += plain.len() as u64;
                return Ok(plain.len());
            }
        };
        let mut filled = 0;
        while !stored.is_empty() {
            let bytes = FULL_BYTES.min(length(size - self.offset));
            let mut segment;
            (segment, stored) = stored.split_at(stored.len().min(bytes - self.held.len()));
            if segment.len() < bytes {
                self.held.extend_from_slice(segment);
                segment = &self.held;
            }
            if segment.len() == bytes {
                let end = self.offset + bytes as u64;
                filled += key.open(self.offset, end == size, segment, &mut plain[filled..])?;
                self.offset = end;
                self.held.clear();
            }
        }
        Ok(filled)
    }
}
