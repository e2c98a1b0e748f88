//! Encryption of objects.
//!
//! An object has a random key, under which its bytes are encrypted with AES-256 in counter mode. The size stays the same, and any
//! range can be read. The key is stored with the object, sealed with the gateways' key (SSE-S3) or with a key that the client sends
//! with each request (SSE-C). The parts of an upload share the key. Each has a random salt, so no two use the same key stream.
//!
//! Nodes and metadata servers can read neither bytes nor keys. The cipher does not authenticate the bytes: the checksums
//! of the object detect changes, as for any other object.

use std::fmt;

use aws_lc_rs::aead::NONCE_LEN;
use aws_lc_rs::cipher::{AES_256, EncryptingKey, EncryptionContext, UnboundCipherKey};
use bytes::{Bytes, BytesMut};
use client::{Source, SourceError};
use env::{Env, Rng};
use proto::BucketName;
use proto::prost::Message;
use proto::wire::{Encryption, PartSizes, S3Facts};

use crate::access::RequestContext;
use crate::digest::md5;
use crate::error::{Code, Error};
use crate::seal::{KEY_BYTES, SealingKey};

const BLOCK_BYTES: u64 = 16;
/// Authenticated with each sealed key.
const OBJECT: &[u8] = b"object";

/// How an object that is put will be encrypted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum SseMode {
    /// The default encryption of the bucket applies.
    #[default]
    BucketDefault,
    /// The cluster stores the key.
    SseS3,
    /// Only the client has the key.
    SseC(CustomerKey),
}

/// A key that a client sends with each request.
#[derive(Clone, PartialEq, Eq)]
pub struct CustomerKey([u8; KEY_BYTES]);

impl fmt::Debug for CustomerKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CustomerKey")
    }
}

impl CustomerKey {
    /// Returns `None` unless there are exactly 32 bytes.
    pub fn new(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(Self)
    }

    /// The MD5 of the key, by which requests and responses identify it.
    pub fn md5(&self) -> Bytes {
        md5(&self.0)
    }
}

/// Encrypts and decrypts the bytes of one object.
pub struct Cipher(EncryptingKey);

impl Cipher {
    fn new(key: &[u8]) -> Option<Self> {
        let key = UnboundCipherKey::new(&AES_256, key).ok()?;
        EncryptingKey::ctr(key).ok().map(Self)
    }

    /// Makes a random key for an object that no gateway writes, and returns it sealed. [`open`](Self::open) gives its cipher.
    pub fn new_sealed_key(sealing: &SealingKey, rng: &impl Rng) -> Option<Bytes> {
        let (mut key, mut random) = ([0; KEY_BYTES], [0; NONCE_LEN]);
        rng.fill(&mut key);
        rng.fill(&mut random);
        sealing.seal_bytes(OBJECT, &key, random)
    }

    /// Unseals the key of an object. Returns `None` if it was sealed with a different key.
    pub fn open(sealing: &SealingKey, encryption: &Encryption) -> Option<Self> {
        Self::new(&sealing.open_bytes(OBJECT, &encryption.sealed_key)?)
    }

    /// Encrypts or decrypts bytes that begin at `offset` in the key stream of this salt.
    ///
    /// # Errors
    ///
    /// When the cryptographic library fails.
    pub fn apply(&self, salt: u64, offset: u64, bytes: &[u8]) -> Result<Bytes, Error> {
        let start = u128::from(salt) << 64 | u128::from(offset / BLOCK_BYTES);
        let before = usize::try_from(offset % BLOCK_BYTES).unwrap_or_default();
        let mut all = Vec::with_capacity(before.saturating_add(bytes.len()));
        all.resize(before, 0);
        all.extend_from_slice(bytes);
        let context = EncryptionContext::Iv128(start.to_be_bytes().into());
        let done = self.0.less_safe_encrypt(&mut all, context);
        done.map_err(|_| {
            Error::new(Code::InternalError, "the gateway failed to encrypt or decrypt the data")
        })?;
        Ok(Bytes::from(all).split_off(before))
    }

    /// Decrypts bytes that begin at `offset` in the object.
    pub(crate) fn decrypt(&self, facts: &S3Facts, mut offset: u64, mut bytes: Bytes) -> Result<Bytes, Error> {
        let salts = facts.encryption.as_ref().map_or(&[][..], |encryption| &encryption.salts);
        if salts.is_empty() {
            return self.apply(0, offset, &bytes);
        }
        let mut plain = BytesMut::with_capacity(bytes.len());
        while !bytes.is_empty() {
            let missing = || {
                Error::new(
                    Code::InternalError,
                    "the object cannot be decrypted, because its size exceeds the total size of its parts",
                )
            };
            let (part, within, left) = part_at(&facts.part_sizes, offset).ok_or_else(missing)?;
            let salt = salts.get(part).ok_or_else(missing)?;
            let piece = bytes.split_to(bytes.len().min(usize::try_from(left).unwrap_or(usize::MAX)));
            plain.extend_from_slice(&self.apply(*salt, within, &piece)?);
            offset = offset.saturating_add(piece.len() as u64);
        }
        Ok(plain.freeze())
    }
}

/// Locates a byte: the index of its part, its offset in the part, and the bytes from there to the end of the part.
pub(crate) fn part_at(sizes: &[PartSizes], offset: u64) -> Option<(usize, u64, u64)> {
    let (mut parts, mut left) = (0, offset);
    for alike in sizes {
        let bytes = u64::from(alike.parts).saturating_mul(alike.size);
        if left < bytes {
            let within = left % alike.size;
            let part = usize::try_from(left / alike.size).ok()?.saturating_add(parts);
            return Some((part, within, alike.size - within));
        }
        left -= bytes;
        parts = parts.saturating_add(alike.parts as usize);
    }
    None
}

/// The key of a new object, and its sealed form.
pub(crate) struct DataKey {
    pub(crate) cipher: Cipher,
    pub(crate) encryption: Encryption,
}

impl DataKey {
    /// The encryption parameters that are stored with the shards of a part: its salt, and its offset `from` in the object.
    pub(crate) fn encryption_of(&self, salt: u64, from: u64) -> Bytes {
        Encryption { salts: vec![salt], from, ..self.encryption.clone() }.encode_to_vec().into()
    }
}

/// A source whose bytes are encrypted, if it has a cipher.
pub(crate) struct Encrypted<'a, S> {
    pub(crate) source: S,
    pub(crate) cipher: Option<&'a Cipher>,
    pub(crate) salt: u64,
    /// The number of bytes read so far.
    pub(crate) offset: u64,
}

impl<S: Source> Source for Encrypted<'_, S> {
    async fn read(&mut self, max: usize) -> Result<Option<Bytes>, SourceError> {
        let Some(piece) = self.source.read(max).await? else { return Ok(None) };
        let offset = self.offset;
        self.offset = offset.saturating_add(piece.len() as u64);
        match self.cipher {
            Some(cipher) => cipher.apply(self.salt, offset, &piece).map(Some).map_err(SourceError::new),
            None => Ok(Some(piece)),
        }
    }
}

impl<E: Env> RequestContext<E> {
    /// Whether the cluster will store a key for a new object. `None` for SSE-C.
    pub(crate) async fn stores_key(
        &self,
        bucket: &BucketName,
        sse_mode: &SseMode,
    ) -> Result<Option<bool>, Error> {
        Ok(match sse_mode {
            SseMode::BucketDefault => Some(self.settings(bucket).await?.encrypts),
            SseMode::SseS3 => Some(true),
            SseMode::SseC(_) => None,
        })
    }

    /// A key for a new object, if it will be encrypted.
    pub(crate) async fn new_data_key(
        &self,
        bucket: &BucketName,
        sse_mode: &SseMode,
    ) -> Result<Option<DataKey>, Error> {
        if self.stores_key(bucket, sse_mode).await? == Some(false) {
            return Ok(None);
        }
        let (mut key, mut random) = ([0; KEY_BYTES], [0; NONCE_LEN]);
        self.env().rng().fill(&mut key);
        self.env().rng().fill(&mut random);
        let sealed_key = match sse_mode {
            SseMode::SseC(own) => {
                SealingKey::new(&own.0).and_then(|own| own.seal_bytes(OBJECT, &key, random))
            }
            SseMode::BucketDefault | SseMode::SseS3 => self.sealing().seal_bytes(OBJECT, &key, random),
        };
        let failed = || {
            Error::new(Code::InternalError, "the gateway failed to create an encryption key for the object")
        };
        let is_customers = matches!(sse_mode, SseMode::SseC(_));
        let encryption =
            Encryption { sealed_key: sealed_key.ok_or_else(failed)?, is_customers, ..Default::default() };
        Ok(Some(DataKey { cipher: Cipher::new(&key).ok_or_else(failed)?, encryption }))
    }

    /// Opens the key of an object or an upload, if it is encrypted. `own` is the SSE-C key in the request.
    pub(crate) fn cipher_of(
        &self,
        facts: &S3Facts,
        own: Option<&CustomerKey>,
    ) -> Result<Option<Cipher>, Error> {
        let wrong = |text| Err(Error::new(Code::InvalidRequest, text));
        match (&facts.encryption, own) {
            (None, None) => Ok(None),
            (Some(encryption), None) if !encryption.is_customers => {
                let text = "the object was encrypted with a different sealing key: an operator must give all gateways the same sealing key file";
                let cipher = Cipher::open(self.sealing(), encryption);
                cipher.map(Some).ok_or_else(|| Error::new(Code::InternalError, text))
            }
            (Some(encryption), Some(own)) if encryption.is_customers => {
                let cipher = SealingKey::new(&own.0).and_then(|own| Cipher::open(&own, encryption));
                let text = "the SSE-C key in the request is not the key that the object was encrypted with";
                cipher.map_or_else(|| wrong(text), |cipher| Ok(Some(cipher)))
            }
            (_, None) => wrong(
                "the object is encrypted with a customer-provided key (SSE-C): send that key with the request",
            ),
            (_, Some(_)) => wrong(
                "the object is not encrypted with a customer-provided key (SSE-C): send the request without a key",
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cipher() -> Cipher {
        Cipher::new(&[7; KEY_BYTES]).unwrap()
    }

    /// Any range decrypts to its plain bytes, however the object is split. The golden bytes freeze the format.
    #[test]
    fn ranges_can_be_read() {
        let cipher = cipher();
        let plain: Vec<u8> = (0..100).collect();
        let whole = cipher.apply(0, 0, &plain).unwrap();
        assert_eq!(proto::text::hex(&whole[..16]), GOLDEN);
        for (from, to) in [(0, 100), (1, 2), (15, 17), (16, 32), (99, 100), (50, 50)] {
            let range = cipher.apply(0, from as u64, &whole[from..to]).unwrap();
            assert_eq!(range, plain[from..to], "{from} to {to}");
        }
        assert_ne!(cipher.apply(1, 0, &plain).unwrap(), whole);
    }

    /// The output of `openssl enc -aes-256-ctr`.
    const GOLDEN: &str = "0a4cec84e369e6d3746716d4cb602eac";

    /// Pieces may span the parts of an object, each of which has its own salt.
    #[test]
    fn parts_have_salts() {
        let cipher = cipher();
        let sizes = [(2, 20), (1, 7)].map(|(parts, size)| PartSizes { parts, size });
        let salts = vec![5, 6, 9];
        let facts = S3Facts {
            part_sizes: sizes.to_vec(),
            encryption: Some(Encryption { salts: salts.clone(), ..Default::default() }),
            ..Default::default()
        };
        let plain: Vec<u8> = (0..47).collect();
        let parts = [&plain[..20], &plain[20..40], &plain[40..]];
        let stored: Vec<u8> =
            parts.iter().zip(salts).flat_map(|(part, salt)| cipher.apply(salt, 0, part).unwrap()).collect();
        for (from, to) in [(0, 47), (19, 21), (20, 40), (39, 46), (46, 47)] {
            let piece = Bytes::copy_from_slice(&stored[from..to]);
            assert_eq!(
                cipher.decrypt(&facts, from as u64, piece).unwrap(),
                plain[from..to],
                "{from} to {to}"
            );
        }
        assert!(cipher.decrypt(&facts, 40, vec![0; 8].into()).is_err());
    }

    /// A sealed key opens only with the right sealing key, and only as the key of an object.
    #[test]
    fn keys_are_sealed() {
        let [one, other] = [[1; KEY_BYTES], [2; KEY_BYTES]].map(|key| SealingKey::new(&key).unwrap());
        let sealed = |context: &[u8]| Encryption {
            sealed_key: one.seal_bytes(context, &[7; KEY_BYTES], [3; NONCE_LEN]).unwrap(),
            ..Default::default()
        };
        assert!(Cipher::open(&one, &sealed(OBJECT)).is_some());
        assert!(
            Cipher::open(&other, &sealed(OBJECT)).is_none() && Cipher::open(&one, &sealed(b"AKIA")).is_none()
        );
        assert!(CustomerKey::new(&[1; 31]).is_none());
        assert_eq!(format!("{:?}", SseMode::SseC(CustomerKey::new(&[1; 32]).unwrap())), "SseC(CustomerKey)");
    }
}
