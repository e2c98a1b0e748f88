//! Checks the decrypted parts of an object against their checksums, or the whole object against its ETag.
//!
//! Version 0.2.0 could complete an encrypted upload with the wrong salt for a part. The stored bytes of such a part have valid
//! checksums, and decrypt to garbage. Only the checksum of the plain part shows that.

use std::ops::Range;

use bytes::Bytes;
use client::{GetError, ObjectStream, S3Object};
use env::Env;
use md5::{Digest, Md5};
use proto::wire::S3Facts;

use crate::cipher::{Cipher, Decryptor, NotAuthentic, part_at, plain_part_sizes};
use crate::digest::{Checksum, of_part};
use crate::error::{Code, Error};
use crate::{KeyError, Keychain};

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

/// The result of [`object`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// All checksums of the bytes that were read are right. No cipher was given.
    Read,
    /// The bytes decrypt. If they are the whole object, they also match its ETag.
    Decrypted,
    /// The stored bytes are intact, but do not decrypt to those that were uploaded, for this reason.
    Spoilt(String),
}

/// Opens the key of an object. `None` if it is not encrypted, or only its owner can decrypt it (SSE-C).
///
/// # Errors
///
/// When the keychain does not open it. The owner of an object with SSE-C needs the tenant key as well.
pub fn cipher_of(keys: &Keychain, tenant: &str, facts: &S3Facts) -> Result<Option<Cipher>, KeyError> {
    let Some(encryption) = &facts.encryption else { return Ok(None) };
    match keys.open(tenant, encryption) {
        Err(KeyError::NotAuthentic(id))
            if encryption.is_customers && encryption.tenant_key() == Some(id.0) =>
        {
            Ok(None)
        }
        Err(KeyError::MissingLegacyKey) if encryption.is_customers => Ok(None),
        opened => opened.map(Some),
    }
}

/// The one check of an object, for drills, verifications and restores. It reads a stream that begins at the first byte, and awaits
/// `pace` with the length of each piece.
///
/// # Errors
///
/// When the bytes cannot be read.
pub async fn object<E: Env, F: Future<Output = ()>>(
    mut stream: ObjectStream<E>,
    cipher: Option<Cipher>,
    mut pace: impl FnMut(usize) -> F,
) -> Result<Verdict, GetError> {
    let facts = stream.s3_object().facts.clone();
    let mut unread = stream.info().size;
    let has_etag = !facts.md5.is_empty();
    let mut etag = match cipher.map(|cipher| EtagCheck::new(&cipher, facts, unread)).transpose() {
        Ok(etag) => etag,
        Err(error) => return Ok(Verdict::Spoilt(error.to_string())),
    };
    while let Some(piece) = stream.next().await? {
        unread = unread.saturating_sub(piece.len() as u64);
        pace(piece.len()).await;
        if let Some(Err(error)) = etag.as_mut().map(|etag| etag.update(piece)) {
            return Ok(Verdict::Spoilt(error.to_string()));
        }
    }
    Ok(match etag.map(|etag| unread > 0 || !has_etag || etag.matches()) {
        None => Verdict::Read,
        Some(true) => Verdict::Decrypted,
        Some(false) => Verdict::Spoilt("its decrypted bytes do not match its ETag".to_owned()),
    })
}

/// The bytes of an object that a sample of at most `bytes_max` reads. Only the ETag reveals a wrong part in the first format of
/// encryption, so such an object is read whole.
pub fn sample_bytes(cipher: Option<&Cipher>, size: u64, bytes_max: u64) -> u64 {
    if cipher.is_some_and(|cipher| !cipher.is_authenticated()) { size } else { size.min(bytes_max) }
}

/// Decrypts a whole object, and computes the MD5 of its ETag.
struct EtagCheck {
    decryptor: Decryptor,
    /// With the plain sizes of the parts.
    facts: S3Facts,
    offset: u64,
    part: Md5,
    /// The digests of the parts that have ended, and their number.
    parts: (Md5, usize),
}

impl EtagCheck {
    /// `facts` are those of a get, since listings have no salts and no sizes of parts.
    ///
    /// # Errors
    ///
    /// When the list of parts is not authentic, or does not fit the size.
    fn new(cipher: &Cipher, facts: S3Facts, stored_size: u64) -> Result<Self, NotAuthentic> {
        let decryptor = cipher.decryptor(&facts, stored_size, None)?;
        let facts = S3Facts { part_sizes: plain_part_sizes(&facts), ..facts };
        Ok(Self { decryptor, facts, offset: 0, part: Md5::new(), parts: (Md5::new(), 0) })
    }

    /// Takes the next stored bytes.
    ///
    /// # Errors
    ///
    /// When a segment is not authentic, or the object is longer than its parts.
    fn update(&mut self, stored: Bytes) -> Result<(), NotAuthentic> {
        let mut plain = self.decryptor.push(&stored)?;
        while !plain.is_empty() {
            let found = part_at(&self.facts.part_sizes, self.offset).filter(|_| self.facts.parts > 0);
            let (part, _, left) = found.unwrap_or((0, 0, u64::MAX));
            self.end_parts(part);
            let piece = plain.split_to(plain.len().min(usize::try_from(left).unwrap_or(usize::MAX)));
            self.part.update(&piece);
            self.offset += piece.len() as u64;
        }
        Ok(())
    }

    /// Whether the bytes so far are those from which the ETag was made.
    fn matches(mut self) -> bool {
        self.end_parts(self.facts.parts as usize);
        let md5 = if self.facts.parts == 0 { self.part } else { self.parts.0 };
        self.decryptor.finish().is_ok() && md5.finalize()[..] == self.facts.md5[..]
    }

    fn end_parts(&mut self, parts: usize) {
        while self.parts.1 < parts.min(proto::limits::PARTS_MAX as usize) {
            self.parts.0.update(std::mem::take(&mut self.part).finalize());
            self.parts.1 += 1;
        }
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
