//! Encryption of objects.
//!
//! An object has a random key, which is stored with it in sealed form. Its bytes are one *stream* with the salt 0, or one stream for
//! each part of its upload, each with a random salt. The format of the sealed key is also the format of the streams:
//!
//! * Format 2 is AES-256-GCM in `segments`, and a MAC covers the list of `parts`. A reader gets no byte that is not authentic.
//! * Format 1 is AES-256 in `counter` mode, without authentication. A cluster writes it as long as it seals with a legacy key.
//!
//! The cluster knows only stored sizes, and S3 clients see only plain `sizes`. `docs/internals/formats.md` specifies the bytes.

#[cfg(feature = "aws-lc")]
mod counter;
mod decrypt;
mod encrypt;
mod error;
mod gcm;
mod parts;
mod segments;
mod sizes;

use std::fmt;
use std::ops::Range;

use client::Source;
use proto::wire::{Encryption, S3Facts};

use crate::key_id::KeyId;
use crate::secret_key::SecretKey;
pub use decrypt::{Decryptor, StreamDecryptor};
pub use encrypt::Encrypted;
pub(crate) use encrypt::Encryptor;
pub use error::NotAuthentic;
pub use parts::PartsKey;
pub use segments::SEGMENT_BYTES;
use segments::SegmentKey;
pub use sizes::{part_at, plain_part_sizes, plain_size, stored_part_sizes};

/// A key that a client sends with each request.
#[derive(Clone, PartialEq, Eq)]
pub struct CustomerKey(pub(crate) SecretKey);

impl fmt::Debug for CustomerKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CustomerKey")
    }
}

impl CustomerKey {
    /// Returns `None` unless there are exactly 32 bytes.
    pub fn new(bytes: &[u8]) -> Option<Self> {
        SecretKey::parse(bytes).map(Self)
    }

    /// The MD5 of the key, by which requests and responses identify it.
    #[cfg(feature = "md5")]
    pub fn md5(&self) -> bytes::Bytes {
        <md5::Md5 as md5::Digest>::digest(self.0.0).to_vec().into()
    }
}

/// Whether an object has format 2.
pub fn is_authenticated(encryption: &Encryption) -> bool {
    KeyId::of_sealed(&encryption.sealed_key).is_some()
}

/// Encrypts and decrypts the bytes of one object. [`TenantKeychain::open`](crate::TenantKeychain::open) returns it.
#[derive(Clone, Debug)]
pub struct Cipher {
    key: SecretKey,
    /// `None` for format 1.
    pub(crate) parts_key: Option<PartsKey>,
}

/// The key of one stream.
enum StreamKey {
    #[cfg(feature = "aws-lc")]
    Counter(Box<counter::CounterKey>),
    Segments(Box<SegmentKey>),
}

impl Cipher {
    pub(crate) fn new(key: SecretKey, parts_key: Option<PartsKey>) -> Self {
        Self { key, parts_key }
    }

    /// The stored size of a stream of `plain` bytes.
    pub fn stored_size(&self, plain: u64) -> u64 {
        if self.is_authenticated() { segments::stored_size(plain) } else { plain }
    }

    /// The plain bytes before a stored offset, which is the border of a segment or the end of the stream.
    pub fn plain_offset(&self, stored: u64) -> u64 {
        if self.is_authenticated() { segments::plain_size(stored) } else { stored }
    }

    /// Encrypts the piece of a stream that has the range `stored`. `source` gives exactly its plain bytes.
    ///
    /// The piece begins at the border of a segment, and ends at one unless it ends the stream. A repeated call must get the same
    /// bytes: two different texts under one key, salt and offset reveal their difference, and allow forgeries.
    pub fn encrypt<S: Source>(
        &self,
        source: S,
        salt: u64,
        stored: Range<u64>,
        ends_stream: bool,
    ) -> impl Source + use<S> {
        Encrypted::with(source, Some(Encryptor::new(self, salt, stored, ends_stream)))
    }

    /// Begins to decrypt the range `plain` of an object, or all of it. `facts` are the stored ones of a get.
    ///
    /// # Errors
    ///
    /// When the list of parts is not authentic, or does not fit the size.
    pub fn decryptor(
        &self,
        facts: &S3Facts,
        stored_size: u64,
        plain: Option<Range<u64>>,
    ) -> Result<Decryptor, NotAuthentic> {
        Decryptor::new(self, facts, stored_size, plain)
    }

    /// Begins to decrypt one stream of unknown length from its first byte. Its place among the parts is not authenticated.
    pub fn stream_decryptor(&self, salt: u64) -> StreamDecryptor {
        StreamDecryptor::new(self.stream_key(salt))
    }

    /// The key for the MACs of the object's parts. `None` for format 1.
    pub fn parts_key(&self) -> Option<&PartsKey> {
        self.parts_key.as_ref()
    }

    /// Whether the object has format 2.
    pub fn is_authenticated(&self) -> bool {
        self.parts_key.is_some()
    }

    fn stream_key(&self, salt: u64) -> StreamKey {
        // Without this feature, no keychain opens the key of such an object.
        #[cfg(feature = "aws-lc")]
        if !self.is_authenticated() {
            return StreamKey::Counter(Box::new(counter::CounterKey::new(&self.key, salt)));
        }
        StreamKey::Segments(Box::new(SegmentKey::new(&self.key, salt)))
    }
}

/// A length in memory, or the greatest one.
fn length(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}
