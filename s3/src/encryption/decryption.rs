//! Decrypts the bytes of a get, and checks the decrypted parts against their checksums.
//!
//! Version 0.2.0 could complete an encrypted upload with the wrong salt for a part. The stored bytes of such a part have valid
//! checksums, and decrypt to garbage. Only the checksum of the plain part shows that.

use std::ops::Range;

use bytes::Bytes;
use client::S3Object;
use keys::cipher::{Cipher, Decryptor, part_at};
use proto::wire::S3Facts;

use crate::digest::{Checksum, of_part};
use crate::error::{Code, Error};

/// A get decrypts this many bytes at a time, so that they are still in the processor's cache when they are sent.
const STEP_BYTES: usize = 256 << 10;

/// The checked decryption of a get.
pub(crate) struct Decryption {
    pub(crate) decryptor: Decryptor,
    /// Bytes that were read, and not yet decrypted.
    pub(crate) stored: Bytes,
    /// The offset of the next plain byte in the object.
    offset: u64,
    /// Only format 1 needs this check.
    parts: Option<PartCheck>,
}

impl Decryption {
    /// `object` has the stored sizes.
    pub(crate) fn new(cipher: &Cipher, object: &S3Object, range: Option<Range<u64>>) -> Result<Self, Error> {
        Ok(Self {
            offset: range.as_ref().map_or(0, |range| range.start),
            decryptor: cipher.decryptor(&object.facts, object.info.size, range)?,
            stored: Bytes::new(),
            parts: (!cipher.is_authenticated()).then(PartCheck::default),
        })
    }

    /// Decrypts some of the bytes that were read. The result is empty if they complete no segment.
    pub(crate) fn step(&mut self, facts: &S3Facts) -> Result<Bytes, Error> {
        let plain = self.decryptor.push(&self.stored.split_to(self.stored.len().min(STEP_BYTES)))?;
        self.parts.iter_mut().try_for_each(|parts| parts.update(facts, self.offset, &plain))?;
        self.offset += plain.len() as u64;
        Ok(plain)
    }
}

/// The check of the parts that a read covers from their first byte.
#[derive(Default)]
struct PartCheck(Option<Checksum>);

impl PartCheck {
    /// Takes the next plain bytes, which begin at `offset` in the object. Fails if they end a part whose checksum is wrong.
    fn update(&mut self, facts: &S3Facts, mut offset: u64, mut plain: &[u8]) -> Result<(), Error> {
        while !plain.is_empty()
            && !facts.part_checksums.is_empty()
            && let Some((part, within, left)) = part_at(&facts.part_sizes, offset)
        {
            if within == 0 {
                self.0 = Some(Checksum::new(facts.checksum_kind()));
            }
            let piece;
            (piece, plain) = plain.split_at(plain.len().min(usize::try_from(left).unwrap_or(usize::MAX)));
            offset += piece.len() as u64;
            self.0.iter_mut().for_each(|checksum| checksum.update(piece));
            let ended = self.0.take_if(|_| piece.len() as u64 == left);
            if ended.is_some_and(|checksum| checksum.finish() != of_part(facts, part + 1)) {
                let text = format!(
                    "part {} of the object does not decrypt to the bytes that were uploaded: upload the object again; \
                     `clusterctl s3 verify` finds all such objects",
                    part + 1
                );
                return Err(Error::new(Code::InternalError, text));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proto::wire::{ChecksumKind, PartSizes};

    use super::*;

    /// A wrong part is found wherever the pieces are cut, if the read covers the part.
    #[test]
    fn wrong_parts_are_found() {
        let sum = |bytes: &[u8]| {
            let mut checksum = Checksum::new(ChecksumKind::Crc32);
            checksum.update(bytes);
            checksum.finish()
        };
        let facts = S3Facts {
            parts: 2,
            checksum_kind: ChecksumKind::Crc32.into(),
            part_sizes: vec![PartSizes { parts: 2, size: 3 }],
            part_checksums: [sum(b"abc"), sum(b"def")].concat().into(),
            ..Default::default()
        };
        let passes = |from: usize, bytes: &[u8], piece_bytes: usize| {
            let mut check = PartCheck::default();
            let mut pieces = (from..).step_by(piece_bytes).zip(bytes.chunks(piece_bytes));
            pieces.all(|(offset, piece)| check.update(&facts, offset as u64, piece).is_ok())
        };
        for piece_bytes in 1..=6 {
            assert!(passes(0, b"abcdef", piece_bytes) && passes(1, b"bcde", piece_bytes));
            assert!(!passes(0, b"abXdef", piece_bytes) && !passes(1, b"bcdeX", piece_bytes));
        }
    }
}
