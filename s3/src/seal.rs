//! Secrets of access keys and keys of objects, sealed: gateways and operators have the key for them, metadata servers do not.
//!
//! A sealed secret is a byte for the format, 1, then 12 random bytes, then the secret under AES-256-GCM with the access key's id
//! as associated data. So a sealed secret cannot be used for another access key, or as the key of an object.

use std::fmt;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use bytes::Bytes;
use proto::InvalidInput;
use proto::text::{from_hex, hex};

const FORMAT: u8 = 1;
pub(crate) const KEY_BYTES: usize = 32;

/// The key for the secrets of all access keys of a cluster, and for the keys of objects.
pub struct SealingKey(LessSafeKey);

impl fmt::Debug for SealingKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SealingKey")
    }
}

impl SealingKey {
    /// The text of the file of a new sealing key, from random bytes.
    pub fn text(random: [u8; KEY_BYTES]) -> String {
        hex(&random) + "\n"
    }

    /// Parses the content of a sealing key file.
    ///
    /// # Errors
    ///
    /// When the text is not a valid sealing key.
    pub fn parse(text: &str) -> Result<Self, InvalidInput> {
        let wrong = || {
            InvalidInput::new(format!(
                "not a valid sealing key: expected {} hexadecimal digits",
                2 * KEY_BYTES
            ))
        };
        from_hex(text.trim()).and_then(|bytes| Self::new(&bytes)).ok_or_else(wrong)
    }

    pub(crate) fn new(bytes: &[u8]) -> Option<Self> {
        UnboundKey::new(&AES_256_GCM, bytes).map(|key| Self(LessSafeKey::new(key))).ok()
    }

    /// Seals the secret of an access key, with random bytes that were never used before.
    ///
    /// # Errors
    ///
    /// When the secret is too long for the algorithm.
    pub fn seal(&self, id: &str, secret: &str, random: [u8; NONCE_LEN]) -> Result<Bytes, InvalidInput> {
        let sealed = self.seal_bytes(id.as_bytes(), secret.as_bytes(), random);
        sealed.ok_or_else(|| InvalidInput::new("the secret cannot be sealed"))
    }

    /// Seals bytes for one purpose, which has to be known to open them.
    pub(crate) fn seal_bytes(&self, purpose: &[u8], bytes: &[u8], random: [u8; NONCE_LEN]) -> Option<Bytes> {
        let mut sealed = bytes.to_vec();
        let nonce = Nonce::assume_unique_for_key(random);
        self.0.seal_in_place_append_tag(nonce, Aad::from(purpose), &mut sealed).ok()?;
        Some([&[FORMAT][..], &random, &sealed].concat().into())
    }

    pub(crate) fn open_bytes(&self, purpose: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        let (format, rest) = sealed.split_first()?;
        let (nonce, rest) = rest.split_at_checked(NONCE_LEN).filter(|_| *format == FORMAT)?;
        let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
        let mut bytes = rest.to_vec();
        Some(self.0.open_in_place(nonce, Aad::from(purpose), &mut bytes).ok()?.to_vec())
    }

    /// The secret of an access key.
    ///
    /// # Errors
    ///
    /// When it was sealed with another key, for another id, or was damaged.
    pub fn open(&self, id: &str, sealed: &[u8]) -> Result<String, InvalidInput> {
        let wrong = || {
            let text = "it was sealed with a different key: all gateways and operators must use the same sealing key file";
            InvalidInput::new(format!("the secret of access key {id} cannot be read: {text}"))
        };
        let secret = self.open_bytes(id.as_bytes(), sealed).ok_or_else(wrong)?;
        String::from_utf8(secret).map_err(|_| wrong())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only the right key opens a secret, and only for the access key that it belongs to. The golden bytes freeze the format.
    #[test]
    fn secrets_are_sealed() {
        let [key, other] = [1, 2].map(|byte| SealingKey::parse(&SealingKey::text([byte; 32])).unwrap());
        let sealed = key.seal("AKIA", "secret", [3; 12]).unwrap();
        assert_eq!(hex(&sealed), "010303030303030303030303038b0477e89af03bf5236499d75cb2588386c1ffc9160e");
        assert_eq!(key.open("AKIA", &sealed).unwrap(), "secret");
        assert!(other.open("AKIA", &sealed).is_err() && key.open("AKIB", &sealed).is_err());
        for end in 0..sealed.len() {
            assert!(key.open("AKIA", &sealed[..end]).is_err());
        }
        for bad in ["", "00", &"0g".repeat(32)] {
            assert!(SealingKey::parse(bad).is_err());
        }
        // Windows line endings are accepted.
        assert!(SealingKey::parse(&format!("{}\r\n", "0a".repeat(32))).is_ok());
    }
}
