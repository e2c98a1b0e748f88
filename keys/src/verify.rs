//! Checks that a stored object is readable: its bytes arrive, decrypt, and match its ETag.
//!
//! Valid checksums of the stored bytes are not enough. The key may be missing, and version 0.2.0 could complete an encrypted upload
//! with the wrong salt for a part, which then decrypts to garbage.

use bytes::Bytes;
use client::{GetError, ObjectStream};
use env::Env;
use md5::{Digest, Md5};
use proto::wire::S3Facts;

use crate::cipher::{Cipher, Decryptor, NotAuthentic, part_at, plain_part_sizes};
use crate::{KeyError, TenantKeychain};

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
pub fn cipher_of(keys: &TenantKeychain, tenant: &str, facts: &S3Facts) -> Result<Option<Cipher>, KeyError> {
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
pub struct EtagCheck {
    /// `None` for an object that is not encrypted.
    decryptor: Option<Decryptor>,
    /// With the plain sizes of the parts.
    facts: S3Facts,
    offset: u64,
    part: Md5,
    /// The digests of the parts that have ended, and their number.
    parts: (Md5, usize),
}

impl EtagCheck {
    /// The check of an object that is not encrypted. `None` for an encrypted one, and for one without an MD5. `facts` are those of a
    /// get.
    pub fn of_plain(facts: &S3Facts) -> Option<Self> {
        let lacks_sizes = facts.parts > 0 && facts.part_sizes.is_empty();
        if facts.encryption.is_some() || facts.md5.is_empty() || lacks_sizes {
            return None;
        }
        Some(Self {
            decryptor: None,
            facts: facts.clone(),
            offset: 0,
            part: Md5::new(),
            parts: (Md5::new(), 0),
        })
    }

    /// `facts` are those of a get, since listings have no salts and no sizes of parts.
    ///
    /// # Errors
    ///
    /// When the list of parts is not authentic, or does not fit the size.
    fn new(cipher: &Cipher, facts: S3Facts, stored_size: u64) -> Result<Self, NotAuthentic> {
        let decryptor = Some(cipher.decryptor(&facts, stored_size, None)?);
        let facts = S3Facts { part_sizes: plain_part_sizes(&facts), ..facts };
        Ok(Self { decryptor, facts, offset: 0, part: Md5::new(), parts: (Md5::new(), 0) })
    }

    /// Takes the next stored bytes.
    ///
    /// # Errors
    ///
    /// When a segment is not authentic, or the object is longer than its parts.
    pub fn update(&mut self, stored: Bytes) -> Result<(), NotAuthentic> {
        let mut plain = match &mut self.decryptor {
            Some(decryptor) => decryptor.push(&stored)?,
            None => stored,
        };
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
    pub fn matches(mut self) -> bool {
        self.end_parts(self.facts.parts as usize);
        let md5 = if self.facts.parts == 0 { self.part } else { self.parts.0 };
        self.decryptor.is_none_or(|decryptor| decryptor.finish().is_ok())
            && md5.finalize()[..] == self.facts.md5[..]
    }

    fn end_parts(&mut self, parts: usize) {
        while self.parts.1 < parts.min(proto::limits::PARTS_MAX as usize) {
            self.parts.0.update(std::mem::take(&mut self.part).finalize());
            self.parts.1 += 1;
        }
    }
}
