//! Streams of format 1: AES-256 in counter mode. The first half of the counter is the salt, and the second the block's number.

use aws_lc_rs::cipher::{AES_256, EncryptingKey, EncryptionContext, UnboundCipherKey};

use super::length;
use crate::secret_key::{SecretKey, infallible};

const BLOCK_BYTES: usize = 16;

pub(super) struct CounterKey {
    key: EncryptingKey,
    salt: u64,
}

impl CounterKey {
    pub(super) fn new(key: &SecretKey, salt: u64) -> Self {
        Self { key: infallible(UnboundCipherKey::new(&AES_256, &key.0).and_then(EncryptingKey::ctr)), salt }
    }

    /// Encrypts or decrypts bytes that begin at `offset` in the stream.
    pub(super) fn apply(&self, offset: u64, bytes: &mut [u8]) {
        let (number, before) = (offset / BLOCK_BYTES as u64, length(offset % BLOCK_BYTES as u64));
        let (first, rest) = bytes.split_at_mut(bytes.len().min(BLOCK_BYTES - before));
        let mut pad = [0; BLOCK_BYTES];
        self.apply_from_block(number, &mut pad);
        first.iter_mut().zip(&pad[before..]).for_each(|(byte, pad)| *byte ^= pad);
        self.apply_from_block(number + 1, rest);
    }

    fn apply_from_block(&self, number: u64, bytes: &mut [u8]) {
        let counter = u128::from(self.salt) << 64 | u128::from(number);
        infallible(self.key.less_safe_encrypt(bytes, EncryptionContext::Iv128(counter.to_be_bytes().into())));
    }
}
