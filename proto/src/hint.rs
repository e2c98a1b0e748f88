//! The hint of a shard names its object, so that the object can be saved if all metadata is lost.
//!
//! Clients write it, and nodes store it without reading it. It is only as trustworthy as the tenant that wrote the shard:
//! readers must compare the tenant in the hint with the shard's [`TenantTag`](crate::TenantTag).
//!
//! It has room for the longest names and keys, so they are never shortened.
//!
//! The same bytes also contain the expected digests of the stripe's shards ([`with_digests`]), which nodes read.

use bytes::{Bytes, BytesMut};
use prost::Message;

use crate::error::InvalidInput;
use crate::id::{CommandId, ExtentId};
use crate::limits::{
    BLOCK_BYTES, HINT_BYTES_MAX, OBJECT_BYTES_MAX, SHARD_BYTES_MAX, SHARD_BYTES_MIN, SLOTS_MAX,
};
use crate::local::LocalGroups;
use crate::name::{BucketName, ObjectKey, TenantName};
use crate::wire;

/// The matrix of a systematic code with parity as in `reed-solomon-erasure`. Each further code gets its own number.
pub const MATRIX: u32 = 1;
/// The matrix of a code with two local groups.
pub const LOCAL_MATRIX: u32 = 2;

/// The number of the matrix for codes with `groups` local groups.
pub const fn matrix(groups: LocalGroups) -> u32 {
    if groups.count() == 0 { MATRIX } else { LOCAL_MATRIX }
}

/// Describes the object of a stripe. After parsing, the numbers are consistent with each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectHint {
    /// The tenant that owns the object.
    pub tenant: TenantName,
    /// The time at which the tenant was created, which tells it from other tenants of its name. 0 if the writer did not know it.
    pub tenant_created_ms: u64,
    /// The bucket of the object.
    pub bucket: BucketName,
    /// The key of the object.
    pub key: ObjectKey,
    /// The put that wrote the stripe, named by the id of its first extent.
    pub put: ExtentId,
    /// The index of the extent within the put, from 0, in the order of their creation.
    pub extent: u32,
    /// Bytes of the object before this extent: a multiple of a full stripe, unless the extent is recoded.
    pub extent_offset: u64,
    /// Bytes of the object in this stripe. Only the last stripe of the object or of a recoded extent may be short.
    pub stripe_bytes: u32,
    /// The expected size of the whole object. The final size may differ.
    pub object_bytes: Option<u64>,
    /// Data shards of the stripe.
    pub k: u32,
    /// Parity shards of the stripe.
    pub m: u32,
    /// Bytes of a shard of a full stripe.
    pub shard_bytes: u32,
    /// The number of the code's matrix, for example [`MATRIX`].
    pub matrix: u32,
    /// The upload id and the part number, if the put wrote a part of an upload.
    pub part: Option<(CommandId, u32)>,
    /// How a gateway encrypted the bytes, as an [`Encryption`](wire::Encryption) message. Empty without encryption.
    pub encryption: Bytes,
    /// For a recoded extent: the extent that the client wrote.
    pub origin: Option<wire::Origin>,
}

/// Longest description of the encryption.
const ENCRYPTION_BYTES_MAX: usize = 128;

impl ObjectHint {
    /// Encodes the hint for storage with a shard, in at most [`HINT_BYTES_MAX`] bytes.
    pub fn encode(&self) -> Bytes {
        let message = wire::ObjectHint {
            tenant: self.tenant.to_string(),
            tenant_created_ms: self.tenant_created_ms,
            bucket: self.bucket.to_string(),
            key: self.key.as_bytes().clone(),
            put: self.put.to_wire(),
            extent: self.extent,
            extent_offset: self.extent_offset,
            stripe_bytes: self.stripe_bytes,
            object_bytes: self.object_bytes,
            k: self.k,
            m: self.m,
            shard_bytes: self.shard_bytes,
            matrix: self.matrix,
            upload: self.part.map(|(upload, _)| upload.to_wire()).unwrap_or_default(),
            part: self.part.map_or(0, |(_, number)| number),
            encryption: self.encryption.clone(),
            origin: self.origin.clone(),
        };
        message.encode_to_vec().into()
    }

    /// Decodes the hint that was stored with a shard.
    ///
    /// # Errors
    ///
    /// When the bytes are not a hint, or its numbers are inconsistent or exceed the limits.
    pub fn decode(bytes: Bytes) -> Result<Self, InvalidInput> {
        if bytes.len() > HINT_BYTES_MAX {
            return Err(InvalidInput::new(format!("a hint of {} bytes", bytes.len())));
        }
        let message = wire::ObjectHint::decode(bytes)
            .map_err(|error| InvalidInput::new(format!("the hint cannot be read: {error}")))?;
        let hint = Self {
            tenant: message.tenant.parse()?,
            tenant_created_ms: message.tenant_created_ms,
            bucket: message.bucket.parse()?,
            key: ObjectKey::parse(message.key)?,
            put: ExtentId::from_wire(&message.put)?,
            extent: message.extent,
            extent_offset: message.extent_offset,
            stripe_bytes: message.stripe_bytes,
            object_bytes: message.object_bytes,
            k: message.k,
            m: message.m,
            shard_bytes: message.shard_bytes,
            matrix: message.matrix,
            part: match message.part {
                0 => None,
                number => Some((CommandId::from_wire(&message.upload)?, number)),
            },
            encryption: message.encryption,
            origin: message.origin,
        };
        hint.check()?;
        Ok(hint)
    }

    /// The number of local groups of the code's matrix; `None` for an unknown matrix.
    pub fn local_groups(&self) -> Option<u32> {
        match self.matrix {
            MATRIX => Some(0),
            LOCAL_MATRIX => Some(2),
            _ => None,
        }
    }

    /// Bytes of the object in a full stripe.
    pub fn full_stripe_bytes(&self) -> u64 {
        u64::from(self.k) * u64::from(self.shard_bytes)
    }

    /// Whether the put certainly ends with this stripe, which begins at this offset of the put.
    pub fn ends_put(&self, offset: u64) -> bool {
        let bytes = u64::from(self.stripe_bytes);
        match &self.origin {
            Some(origin) => origin.put_bytes == Some(offset.saturating_add(bytes)),
            None => bytes < self.full_stripe_bytes(),
        }
    }

    /// The origin of the extents that replace `extent`, which has this hint. A client could name another tenant's extent, so only
    /// the origin of a recoded extent is passed on.
    pub fn origin_of(&self, extent: &wire::ExtentRef) -> wire::Origin {
        let is_short = !extent.length.is_multiple_of(self.full_stripe_bytes());
        let is_recoded = ExtentId::from_wire(&extent.id).is_ok_and(ExtentId::is_of_recoding);
        self.origin.clone().filter(|_| is_recoded).unwrap_or_else(|| wire::Origin {
            group: extent.group,
            extent: extent.id.clone(),
            offset: self.extent_offset,
            put_bytes: is_short.then(|| self.extent_offset.saturating_add(extent.length)),
        })
    }

    fn check(&self) -> Result<(), InvalidInput> {
        let Self { k, m, shard_bytes, stripe_bytes, extent_offset, .. } = *self;
        let full = self.full_stripe_bytes();
        let slots = u64::from(k) + u64::from(m);
        let rules = [
            ("k and m", k > 0 && m > 0 && slots <= SLOTS_MAX as u64),
            (
                "shard length",
                (SHARD_BYTES_MIN..=SHARD_BYTES_MAX).contains(&(shard_bytes as usize))
                    && (shard_bytes as usize).is_multiple_of(BLOCK_BYTES),
            ),
            ("stripe length", (1..=full).contains(&u64::from(stripe_bytes))),
            ("encryption", self.encryption.len() <= ENCRYPTION_BYTES_MAX),
            (
                "offset",
                extent_offset <= OBJECT_BYTES_MAX
                    && (self.origin.is_some() || extent_offset.is_multiple_of(full)),
            ),
            ("origin", self.origin.iter().all(|origin| ExtentId::from_wire(&origin.extent).is_ok())),
        ];
        match rules.iter().find(|(_, holds)| !holds) {
            Some((what, _)) => Err(InvalidInput::new(format!("the {what} of a hint cannot be: {self:?}"))),
            None => Ok(()),
        }
    }
}

/// Appends the expected digest of each shard of the stripe to a hint, in the order of the slots.
pub fn with_digests(hint: &[u8], digests: &[u64]) -> Bytes {
    let stripe = wire::StripeHint { digests: digests.to_vec() };
    let mut both = BytesMut::with_capacity(hint.len() + stripe.encoded_len());
    both.extend_from_slice(hint);
    both.extend_from_slice(&stripe.encode_to_vec());
    both.freeze()
}

/// Removes the digests. The result is equal for all full stripes of an extent.
pub fn without_digests(hint: &Bytes) -> Bytes {
    wire::ObjectHint::decode(hint.clone()).map_or_else(|_| hint.clone(), |hint| hint.encode_to_vec().into())
}

/// The digests that follow a hint. Empty if the hint has none or cannot be read.
pub fn digests(hint: &[u8]) -> Vec<u64> {
    wire::StripeHint::decode(hint).map(|stripe| stripe.digests).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::limits::{KEY_BYTES_MAX, NAME_BYTES_MAX};

    fn hint() -> ObjectHint {
        ObjectHint {
            tenant: "dijon".parse().unwrap(),
            tenant_created_ms: 0,
            bucket: "archives".parse().unwrap(),
            key: "a/b".parse().unwrap(),
            put: ExtentId(7),
            extent: 1,
            extent_offset: 4 * 65_536,
            stripe_bytes: 100,
            object_bytes: Some(262_244),
            k: 4,
            m: 2,
            shard_bytes: 65_536,
            matrix: MATRIX,
            part: None,
            encryption: Bytes::new(),
            origin: None,
        }
    }

    /// The stored format never changes.
    #[test]
    fn golden_bytes() {
        let mut expected = b"\x0a\x05dijon\x12\x08archives\x1a\x03a/b\x22\x10".to_vec();
        expected.extend_from_slice(&ExtentId(7).to_bytes());
        expected.extend_from_slice(b"\x28\x01\x30\x80\x80\x10\x38\x64\x40\xe4\x80\x10");
        expected.extend_from_slice(b"\x48\x04\x50\x02\x58\x80\x80\x04\x60\x01");
        assert_eq!(hint().encode(), expected);
        assert_eq!(ObjectHint::decode(expected.clone().into()), Ok(hint()));
        let part = ObjectHint { part: Some((CommandId(9), 3)), ..hint() };
        expected.extend_from_slice(b"\x72\x10\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x09\x78\x03");
        assert_eq!(part.encode(), expected);
        assert_eq!(ObjectHint::decode(expected.clone().into()), Ok(part.clone()));
        let encrypted = ObjectHint { encryption: Bytes::from_static(b"key"), ..part };
        expected.extend_from_slice(b"\x82\x01\x03key");
        assert_eq!(encrypted.encode(), expected);
        assert_eq!(ObjectHint::decode(expected.clone().into()), Ok(encrypted.clone()));
        let identified = ObjectHint { tenant_created_ms: 300, ..encrypted };
        expected.extend_from_slice(b"\x88\x01\xac\x02");
        assert_eq!(identified.encode(), expected);
        assert_eq!(ObjectHint::decode(expected.clone().into()), Ok(identified.clone()));
        let old = wire::ExtentRef { id: ExtentId(8).to_wire(), group: 5, length: 100 };
        let recoded = ObjectHint { origin: Some(identified.origin_of(&old)), ..identified };
        expected.extend_from_slice(b"\x92\x01\x1c\x08\x05\x12\x10\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x08");
        expected.extend_from_slice(b"\x18\x80\x80\x10\x20\xe4\x80\x10");
        assert_eq!(recoded.encode(), expected);
        assert_eq!(ObjectHint::decode(expected.into()), Ok(recoded));
    }

    /// The digests follow the hint in bytes that never change, and each can be read without the other.
    #[test]
    fn digests_stand_behind_it() {
        let alone = hint().encode();
        let both = with_digests(&alone, &[1, u64::MAX]);
        assert_eq!(both[..alone.len()], alone);
        assert_eq!(both[alone.len()..], *b"\x6a\x10\x01\0\0\0\0\0\0\0\xff\xff\xff\xff\xff\xff\xff\xff");
        assert_eq!((digests(&both), digests(&alone)), (vec![1, u64::MAX], vec![]));
        assert_eq!((without_digests(&both), without_digests(&alone)), (alone.clone(), alone));
        assert_eq!(ObjectHint::decode(both), Ok(hint()));
        assert_eq!(digests(b"\xff"), []);
    }

    /// A hint with the longest names and largest numbers fits a shard's header and decodes.
    #[test]
    fn the_longest_fits() {
        let longest = ObjectHint {
            tenant: "t".repeat(NAME_BYTES_MAX).parse().unwrap(),
            bucket: "b".repeat(NAME_BYTES_MAX).parse().unwrap(),
            key: "k".repeat(KEY_BYTES_MAX).parse().unwrap(),
            tenant_created_ms: u64::MAX,
            put: ExtentId(u128::MAX),
            extent: u32::MAX,
            extent_offset: 0,
            object_bytes: Some(u64::MAX),
            matrix: u32::MAX,
            part: Some((CommandId(u128::MAX), u32::MAX)),
            encryption: vec![1; ENCRYPTION_BYTES_MAX].into(),
            origin: Some(wire::Origin {
                group: u32::MAX,
                extent: ExtentId(1).to_wire(),
                offset: u64::MAX,
                put_bytes: Some(u64::MAX),
            }),
            ..hint()
        };
        let bytes = with_digests(&longest.encode(), &[u64::MAX; SLOTS_MAX]);
        assert!(bytes.len() <= HINT_BYTES_MAX, "{} bytes", bytes.len());
        assert_eq!(ObjectHint::decode(bytes), Ok(longest));
    }

    /// Numbers that contradict each other or the limits are refused.
    #[test]
    fn odd_numbers_are_refused() {
        for odd in [
            ObjectHint { k: 0, ..hint() },
            ObjectHint { m: 0, ..hint() },
            ObjectHint { k: u32::MAX, m: u32::MAX, ..hint() },
            ObjectHint { shard_bytes: 65_535, ..hint() },
            ObjectHint { shard_bytes: u32::MAX, ..hint() },
            ObjectHint { stripe_bytes: 0, ..hint() },
            ObjectHint { stripe_bytes: 4 * 65_536 + 1, ..hint() },
            ObjectHint { extent_offset: 65_536, ..hint() },
            ObjectHint { encryption: vec![1; ENCRYPTION_BYTES_MAX + 1].into(), ..hint() },
            ObjectHint { extent_offset: u64::MAX / 262_144 * 262_144, ..hint() },
        ] {
            assert!(ObjectHint::decode(odd.encode()).is_err(), "{odd:?} was taken");
        }
        assert!(ObjectHint::decode(Bytes::from(vec![0; HINT_BYTES_MAX + 1])).is_err());
        assert!(ObjectHint::decode(Bytes::new()).is_err());
    }

    proptest! {
        /// Decoding never panics on damaged bytes, and every decoded hint survives a round trip.
        #[test]
        fn any_bytes_are_survived(
            flips in prop::collection::vec((0..200_usize, any::<u8>()), 0..4), cut in 0..200_usize,
        ) {
            let mut bytes = hint().encode().to_vec();
            for (at, to) in flips {
                if let Some(byte) = bytes.get_mut(at) {
                    *byte = to;
                }
            }
            bytes.truncate(cut);
            if let Ok(hint) = ObjectHint::decode(bytes.into()) {
                prop_assert_eq!(ObjectHint::decode(hint.encode()), Ok(hint));
            }
        }
    }

    /// A client cannot have its bytes taken for those of another extent.
    #[test]
    fn only_recodings_pass_an_origin_on() {
        let hint = ObjectHint { origin: Some(wire::Origin { group: 1, ..Default::default() }), ..hint() };
        let ids = [ExtentId(7), ExtentId::of_recoding(crate::Timestamp::ZERO, 7)];
        let origin =
            |id: ExtentId| hint.origin_of(&wire::ExtentRef { id: id.to_wire(), group: 2, length: 1 });
        assert_eq!(ids.map(|id| origin(id).group), [2, 1]);
    }
}
