//! The bytes of a key of any kind, and the format of the values that it seals.
//!
//! Gateways and operators have the keys for sealed values, and metadata servers do not. The bytes of a key leave this crate only
//! in sealed form, or as the text of the sealing key file.
//!
//! ```text
//! format 2:  2 | id of the key (8) | salt (16) | ciphertext | tag (16)
//! format 1:  1 | nonce (12) | ciphertext | tag (16)
//! ```
//!
//! Each value of format 2 has its own AES-256-GCM key, which is derived from the first 25 bytes and from a context. The context
//! names the purpose and the owner of the value. It is not stored, so the value opens only for a reader who expects the same one.

use std::fmt;

use bytes::Bytes;
use env::Rng;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;
use subtle::ConstantTimeEq;

use crate::key_id::KeyId;

const LEGACY_FORMAT: u8 = 1;
const FORMAT: u8 = 2;
const SALT_BYTES: usize = 16;
const HEADER_BYTES: usize = 1 + size_of::<u64>() + SALT_BYTES;
pub(crate) const KEY_BYTES: usize = 32;

/// A symmetric key. It is never printed, and is compared in constant time.
#[derive(Clone, Eq)]
pub(crate) struct SecretKey(pub(crate) [u8; KEY_BYTES]);

impl fmt::Debug for SecretKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretKey")
    }
}

impl PartialEq for SecretKey {
    fn eq(&self, other: &Self) -> bool {
        self.equals(&other.0)
    }
}

impl SecretKey {
    pub(crate) fn random(rng: &impl Rng) -> Self {
        Self(random(rng))
    }

    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(Self)
    }

    pub(crate) fn equals(&self, bytes: &[u8]) -> bool {
        self.0[..].ct_eq(bytes).into()
    }

    pub(crate) fn id(&self) -> KeyId {
        let hash = self.derive(&[b"id"]).0;
        KeyId(hash.first_chunk().copied().map_or(0, u64::from_be_bytes).max(1))
    }

    /// HMAC-SHA256 of the fields. Each field follows its length, so two different lists never give the same input.
    pub(crate) fn derive(&self, fields: &[&[u8]]) -> Self {
        let mut mac = hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, &self.0));
        for field in fields {
            mac.update(&(field.len() as u64).to_be_bytes());
            mac.update(field);
        }
        let mut derived = [0; KEY_BYTES];
        derived.copy_from_slice(mac.sign().as_ref());
        Self(derived)
    }

    fn aead(&self) -> LessSafeKey {
        LessSafeKey::new(infallible(UnboundKey::new(&AES_256_GCM, &self.0)))
    }

    pub(crate) fn seal(&self, rng: &impl Rng, context: &[&[u8]], plain: &[u8]) -> Bytes {
        let header = [&[FORMAT][..], &self.id().0.to_be_bytes(), &random::<SALT_BYTES>(rng)].concat();
        let sealed = self.for_value(&header, context).encrypt([0; NONCE_LEN], &[], plain);
        [header, sealed].concat().into()
    }

    pub(crate) fn open(&self, context: &[&[u8]], sealed: &[u8]) -> Option<Vec<u8>> {
        let (header, rest) = sealed.split_at_checked(HEADER_BYTES)?;
        self.for_value(header, context).decrypt([0; NONCE_LEN], &[], rest)
    }

    pub(crate) fn seal_legacy(&self, rng: &impl Rng, purpose: &[u8], plain: &[u8]) -> Bytes {
        let nonce = random(rng);
        [&[LEGACY_FORMAT][..], &nonce, &self.encrypt(nonce, purpose, plain)].concat().into()
    }

    pub(crate) fn open_legacy(&self, purpose: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        let (nonce, rest) = sealed.strip_prefix(&[LEGACY_FORMAT])?.split_first_chunk()?;
        self.decrypt(*nonce, purpose, rest)
    }

    fn for_value(&self, header: &[u8], context: &[&[u8]]) -> Self {
        self.derive(&[&[b"seal", header], context].concat())
    }

    fn encrypt(&self, nonce: [u8; NONCE_LEN], associated: &[u8], plain: &[u8]) -> Vec<u8> {
        let (nonce, mut bytes) = (Nonce::assume_unique_for_key(nonce), plain.to_vec());
        infallible(self.aead().seal_in_place_append_tag(nonce, Aad::from(associated), &mut bytes));
        bytes
    }

    fn decrypt(&self, nonce: [u8; NONCE_LEN], associated: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        let (nonce, mut bytes) = (Nonce::assume_unique_for_key(nonce), sealed.to_vec());
        Some(self.aead().open_in_place(nonce, Aad::from(associated), &mut bytes).ok()?.to_vec())
    }
}

/// The library refuses to encrypt only if a key or a buffer has a wrong length, which would be a bug here.
#[track_caller]
pub(crate) fn infallible<T, E>(result: Result<T, E>) -> T {
    let Ok(value) = result else { unreachable!("the cryptographic library refuses valid lengths") };
    value
}

fn random<const N: usize>(rng: &impl Rng) -> [u8; N] {
    let mut bytes = [0; N];
    rng.fill(&mut bytes);
    bytes
}
