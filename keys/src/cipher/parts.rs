//! The authentication of the parts of an upload.
//!
//! Each part has a MAC, so a metadata server cannot mislead the gateway that completes the upload. That gateway makes a MAC of the
//! whole list, which readers check. The key comes from the tenant key, because a completion need not carry the customer's key.

use bytes::Bytes;
use proto::wire::{Encryption, S3Facts};

use super::NotAuthentic;
use super::segments::plain_size;
use crate::secret_key::SecretKey;

/// The salt and the stored size of a stream.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stream {
    pub(super) salt: u64,
    pub(super) size: u64,
}

/// The streams of an object that has salts.
pub(super) fn streams(facts: &S3Facts) -> impl Iterator<Item = Stream> {
    let sizes =
        facts.part_sizes.iter().flat_map(|alike| std::iter::repeat_n(alike.size, alike.parts as usize));
    salts(facts).zip(sizes).map(|(salt, size)| Stream { salt, size })
}

fn salts(facts: &S3Facts) -> impl Iterator<Item = u64> {
    facts.encryption.iter().flat_map(|encryption| &encryption.salts).copied()
}

/// The key for the MACs of one upload.
#[derive(Clone, Debug)]
pub struct PartsKey(SecretKey);

impl PartsKey {
    pub(crate) fn new(tenant_key: &SecretKey, encryption: &Encryption) -> Self {
        Self(tenant_key.derive(&[b"parts", &encryption.sealed_key]))
    }

    /// Puts the MAC of a part into its facts, which have its salt and its MD5.
    pub fn sign_part(&self, number: u32, plain_size: u64, facts: &mut S3Facts) {
        store(&self.of_part(number, plain_size, facts), facts);
    }

    /// Checks the MAC of [`sign_part`](Self::sign_part).
    ///
    /// # Errors
    ///
    /// When the number, the size, the salt or the MD5 of the part was changed.
    pub fn check_part(&self, number: u32, plain_size: u64, facts: &S3Facts) -> Result<(), NotAuthentic> {
        let is_authentic = is_stored(&self.of_part(number, plain_size, facts), facts);
        if is_authentic { Ok(()) } else { Err(NotAuthentic::Part(number)) }
    }

    /// Puts the MAC of all parts and the plain size into the facts of an object, which have the stored sizes of the parts.
    pub fn sign_list(&self, facts: &mut S3Facts) {
        let size = streams(facts).fold(0, |sum: u64, stream| sum.saturating_add(plain_size(stream.size)));
        facts.encryption.iter_mut().for_each(|encryption| encryption.plain_size = Some(size));
        store(&self.of_list(facts), facts);
    }

    pub(super) fn check_list(&self, facts: &S3Facts) -> Result<(), NotAuthentic> {
        if is_stored(&self.of_list(facts), facts) { Ok(()) } else { Err(NotAuthentic::PartList) }
    }

    fn of_part(&self, number: u32, plain_size: u64, facts: &S3Facts) -> SecretKey {
        let salts: Vec<u8> = salts(facts).flat_map(u64::to_be_bytes).collect();
        self.0.derive(&[b"part", &number.to_be_bytes(), &salts, &plain_size.to_be_bytes(), &facts.md5])
    }

    fn of_list(&self, facts: &S3Facts) -> SecretKey {
        let numbers = streams(facts).flat_map(|stream| [stream.salt, stream.size]);
        self.0.derive(&[b"list", &numbers.flat_map(u64::to_be_bytes).collect::<Vec<u8>>()])
    }
}

fn store(mac: &SecretKey, facts: &mut S3Facts) {
    facts.encryption.iter_mut().for_each(|encryption| encryption.mac = Bytes::copy_from_slice(&mac.0));
}

fn is_stored(mac: &SecretKey, facts: &S3Facts) -> bool {
    facts.encryption.as_ref().is_some_and(|encryption| mac.equals(&encryption.mac))
}
