//! The back-references to their object that the shards of an extent carry. Their wire type is [`ObjectHint`].
//!
//! If all metadata is lost, a salvage rebuilds the objects from the disks alone. So each shard names its object, and its place in it.

use bytes::Bytes;
use codec::{Geometry, StripeDigests};
use proto::hint::{matrix, with_digests};
use proto::{BucketName, CommandId, ExtentId, ObjectHint, ObjectKey, TenantName, Timestamp};

/// The facts about an object that are known before its first stripe is sent.
#[derive(Clone, Debug)]
pub(super) struct ObjectFacts<'a> {
    pub(super) tenant: &'a TenantName,
    /// See [`ObjectHint::tenant_created_ms`].
    pub(super) tenant_created_ms: u64,
    pub(super) bucket: &'a BucketName,
    pub(super) key: &'a ObjectKey,
    /// All extents of the object have this geometry.
    pub(super) geometry: Geometry,
    /// Size of the object in bytes, as far as it is known.
    pub(super) object_bytes: Option<u64>,
    /// The upload and the part number, if the put is a part of an upload.
    pub(super) part: Option<(CommandId, u32)>,
    /// See [`ObjectHint::encryption`].
    pub(super) encryption: Bytes,
    /// See [`Piece::dated`](crate::copying::Piece::dated).
    pub(super) dated: Option<Timestamp>,
}

/// The back-references of one extent. Apart from the digests, all stripes have equal back-references, except for the last stripe of
/// the object. So the back-reference is encoded only once.
#[derive(Debug)]
pub(super) struct BackReferences {
    hint: ObjectHint,
    encoded: Bytes,
}

impl BackReferences {
    /// Creates the back-references of an extent that begins `before` bytes into the object. The put has begun `begun`
    /// extents before this one.
    pub(super) fn new(facts: &ObjectFacts<'_>, put: ExtentId, begun: u32, before: u64) -> Self {
        let ObjectFacts {
            tenant,
            tenant_created_ms,
            bucket,
            key,
            geometry,
            object_bytes,
            part,
            ref encryption,
            dated,
        } = *facts;
        let hint = ObjectHint {
            tenant: tenant.clone(),
            tenant_created_ms,
            bucket: bucket.clone(),
            key: key.clone(),
            put: dated.map_or(put, |time| ExtentId::new(time, put.0)),
            extent: begun,
            extent_offset: before,
            stripe_bytes: narrow(geometry.stripe_bytes()),
            object_bytes,
            k: narrow(geometry.k()),
            m: narrow(geometry.m()),
            shard_bytes: narrow(geometry.shard_bytes()),
            matrix: matrix(geometry.local_groups()),
            part,
            encryption: encryption.clone(),
            origin: None,
        };
        Self { encoded: hint.encode(), hint }
    }

    /// Returns the back-reference for the shards of a stripe that has `stripe_bytes` bytes of the object. `shards` has
    /// the correct digests of these shards.
    pub(super) fn of_stripe(&mut self, stripe_bytes: usize, shards: &StripeDigests) -> Bytes {
        let stripe_bytes = narrow(stripe_bytes);
        if self.hint.stripe_bytes != stripe_bytes {
            self.hint.stripe_bytes = stripe_bytes;
            self.encoded = self.hint.encode();
        }
        with_digests(&self.encoded, shards.as_slice())
    }
}

/// Converts a number of a geometry, which is far below 2^32.
fn narrow(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use codec::Codec;

    use super::*;

    /// The back-reference of every stripe has the correct digests of its shards. The back-reference of the short last stripe says
    /// where the object ends.
    #[test]
    fn stripes_have_hints() {
        let (tenant, bucket, key) =
            ("dijon".parse().unwrap(), "files".parse().unwrap(), "a".parse().unwrap());
        let geometry = Geometry::new(4, 2, 65_536).unwrap();
        let facts = ObjectFacts {
            tenant: &tenant,
            tenant_created_ms: 5,
            bucket: &bucket,
            key: &key,
            geometry,
            object_bytes: Some(600_000),
            part: None,
            encryption: Bytes::from_static(b"key"),
            dated: None,
        };
        let mut back_references = BackReferences::new(&facts, ExtentId(9), 1, 262_144);
        let digests = [1, 2].map(|byte| {
            let stripe = Bytes::from(vec![byte; 262_144]);
            StripeDigests::of(&Codec::new(geometry), &stripe).unwrap()
        });
        let said = back_references.of_stripe(262_144, &digests[0]);
        assert_eq!(proto::hint::digests(&said), digests[0].as_slice());
        let short = back_references.of_stripe(75_712, &digests[1]);
        assert_eq!(proto::hint::digests(&short), digests[1].as_slice());
        let (full, short) = (ObjectHint::decode(said).unwrap(), ObjectHint::decode(short).unwrap());
        assert_eq!((full.stripe_bytes, full.extent, full.extent_offset), (262_144, 1, 262_144));
        assert_eq!((full.put, full.object_bytes, full.k, full.m), (ExtentId(9), Some(600_000), 4, 2));
        assert_eq!(full.encryption, "key");
        assert_eq!(short, ObjectHint { stripe_bytes: 75_712, ..full });
    }
}
