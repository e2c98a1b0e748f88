//! The bytes of a backup's file. docs/internals/formats.md draws them.
//!
//! Each file has a key of its own, derived from the backup key and the file's preamble. The nonce of a frame is its number. So
//! frames cannot be changed, reordered, left out or moved to another file. The last frame says that it is the last.

use std::fmt;
use std::str::FromStr;

use bytes::Bytes;
use proto::InvalidInput;
use proto::limits::HEADER_BYTES_MAX;
use proto::prost::Message;
use proto::text::from_hex;
use proto::wire::{BackupFrame, backup_frame::Content};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce};
use ring::hkdf::{HKDF_SHA256, Salt};

use crate::{Error, invalid};

const MAGIC: &[u8; 8] = b"CADOLEMB";
const VERSION: u32 = 1;
pub(crate) const SALT_BYTES: usize = 32;
pub(crate) const PREAMBLE_BYTES: usize = MAGIC.len() + size_of::<u32>() + SALT_BYTES;
/// A frame holds at most one reply of the cluster.
pub(crate) const FRAME_BYTES_MAX: usize = HEADER_BYTES_MAX + 64;

/// The secret under which backups are encrypted. Its text is 64 hexadecimal digits.
#[derive(Clone)]
pub struct BackupKey([u8; 32]);

impl fmt::Debug for BackupKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("BackupKey")
    }
}

impl FromStr for BackupKey {
    type Err = InvalidInput;

    fn from_str(text: &str) -> Result<Self, InvalidInput> {
        let bytes = from_hex(text.trim()).and_then(|bytes| bytes.try_into().ok());
        bytes
            .map(Self)
            .ok_or_else(|| InvalidInput::new("it is no backup key: expected 64 hexadecimal digits"))
    }
}

/// Encrypts or decrypts the frames of one file, in their order.
pub(crate) struct Frames {
    key: LessSafeKey,
    count: u64,
}

/// The first bytes of a new file.
pub(crate) fn preamble(salt: [u8; SALT_BYTES]) -> Bytes {
    [&MAGIC[..], &VERSION.to_le_bytes(), &salt].concat().into()
}

impl Frames {
    pub(crate) fn new(key: &BackupKey, preamble: &[u8]) -> Result<Self, Error> {
        let version = preamble.strip_prefix(MAGIC).and_then(|rest| rest.first_chunk());
        let version =
            u32::from_le_bytes(*version.ok_or_else(|| invalid("it is no backup of Cadole's metadata"))?);
        if version != VERSION {
            return Err(invalid(format!(
                "it has format {version}, and this version reads {VERSION}: upgrade clusterctl"
            )));
        }
        let secret = Salt::new(HKDF_SHA256, preamble).extract(&key.0);
        let key = secret.expand(&[], &AES_256_GCM).map_err(|_| invalid("no key can be derived"))?;
        Ok(Self { key: LessSafeKey::new(key.into()), count: 0 })
    }

    /// The next frame, with its length in front.
    pub(crate) fn seal(&mut self, content: Content) -> Result<Bytes, Error> {
        let (mut bytes, nonce) = (BackupFrame { content: Some(content) }.encode_to_vec(), self.next_nonce());
        let sealed = self.key.seal_in_place_append_tag(nonce, Aad::empty(), &mut bytes).ok();
        let length = sealed
            .and_then(|()| u32::try_from(bytes.len()).ok())
            .ok_or_else(|| invalid("a page is too long"))?;
        Ok([&length.to_le_bytes()[..], &bytes].concat().into())
    }

    /// Opens the next frame, which is given without its length.
    pub(crate) fn open(&mut self, mut bytes: Vec<u8>) -> Result<Content, Error> {
        let nonce = self.next_nonce();
        let Ok(plain) = self.key.open_in_place(nonce, Aad::empty(), &mut bytes) else {
            return Err(invalid(match self.count {
                1 => "it was encrypted with another key, or its beginning is damaged".to_owned(),
                count => format!("its frame {count} is damaged"),
            }));
        };
        let content = BackupFrame::decode(Bytes::copy_from_slice(plain)).ok().and_then(|frame| frame.content);
        content.ok_or_else(|| invalid("it has a frame that this version does not know: upgrade clusterctl"))
    }

    fn next_nonce(&mut self) -> Nonce {
        let mut nonce = [0; NONCE_LEN];
        nonce[..size_of::<u64>()].copy_from_slice(&self.count.to_le_bytes());
        self.count += 1;
        Nonce::assume_unique_for_key(nonce)
    }
}
