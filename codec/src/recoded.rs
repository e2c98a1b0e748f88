//! Encodes stored bytes under another code, and adapts their hint.

use bytes::Bytes;
use proto::ObjectHint;
use proto::hint::{matrix, with_digests};

use crate::{Codec, CodecError};

/// A stripe that is ready to be written.
#[derive(Debug)]
pub struct RecodedStripe {
    /// The shards, by slot.
    pub shards: Vec<Bytes>,
    /// The checksums of their blocks.
    pub checksums: Vec<Vec<u32>>,
    /// The encoded hint, with the digests of the shards.
    pub hint: Bytes,
}

impl Codec {
    /// Encodes a stripe, and gives the hint this code. Without a hint, the new one has only the digests.
    ///
    /// # Errors
    ///
    /// As [`Self::encode`].
    pub fn recode<B: AsMut<[u8]> + Into<Bytes>>(
        &self,
        stripe: Bytes,
        hint: Option<&ObjectHint>,
        buffer: impl FnOnce(usize) -> B,
    ) -> Result<RecodedStripe, CodecError> {
        let geometry = self.geometry();
        let narrow = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
        let hint = hint.map(|old| ObjectHint {
            stripe_bytes: narrow(stripe.len()),
            k: narrow(geometry.k()),
            m: narrow(geometry.m()),
            shard_bytes: narrow(geometry.shard_bytes()),
            matrix: matrix(geometry.local_groups()),
            ..old.clone()
        });
        let (stripe, checksums, digests) = self.encode_with_digests(stripe, buffer)?;
        let hint = with_digests(&hint.map(|hint| hint.encode()).unwrap_or_default(), digests.as_slice());
        Ok(RecodedStripe { shards: stripe.into_shards(), checksums, hint })
    }
}
