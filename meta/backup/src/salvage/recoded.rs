//! Reads the bytes of an extent from all its recoded stripes.
//!
//! The disks may also have an attempt that the second node has rejected, and only the lost metadata knew which one. So all attempts
//! have to agree.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};

use super::inventory::{Inventory, Shard, StripeName, Stripes};
use super::owners::LastOwners;
use super::plan::{Filter, Part, plan_stripes};
use super::read::{self, Codecs, Disks};

/// The stripes with enough shards, by their offsets in the put. Those of different extents may overlap.
pub(super) fn whole_stripes<'a>(
    inventory: &Inventory,
    stripes: impl IntoIterator<Item = (&'a StripeName, &'a Vec<Shard>)>,
) -> Vec<Part> {
    let mut extents = BTreeMap::<_, Stripes>::new();
    for (name, shards) in stripes {
        extents.entry(name.extent).or_default().insert(*name, shards.clone());
    }
    let objects = extents.values().flat_map(|stripes| {
        plan_stripes(inventory, stripes, &Filter::default(), &LastOwners::default()).objects
    });
    let versions = objects.flat_map(|object| object.versions.into_iter().chain(object.lost));
    let mut parts =
        Vec::from_iter(versions.flat_map(|version| version.parts).filter(|part| !part.copies.is_empty()));
    parts.sort_by_key(|part| part.in_put);
    parts
}

/// The offset up to which such stripes have all bytes from `start` on.
pub(super) fn reach(parts: &[Part], start: u64) -> u64 {
    parts.iter().fold(start, |end, part| if part.in_put <= end { end.max(part.end()) } else { end })
}

/// Reads all these stripes, and checks that they agree.
pub(super) async fn compare(disks: &impl Disks, parts: &[Part]) -> Result<(), String> {
    let mut bytes = RecodedBytes::new(parts, 0);
    for part in parts {
        // The client's own stripes may fill a gap.
        bytes.offset = bytes.offset.max(part.in_put);
        bytes.take(disks, part.end().saturating_sub(bytes.offset)).await?;
    }
    Ok(())
}

/// The bytes of such stripes, in order.
pub(super) struct RecodedBytes<'a> {
    unread: &'a [Part],
    /// The bytes from this offset in the put on, as far as they were read.
    offset: u64,
    ready: BytesMut,
    codecs: Codecs,
}

impl<'a> RecodedBytes<'a> {
    /// No stripe begins before `offset`.
    pub(super) fn new(unread: &'a [Part], offset: u64) -> Self {
        Self { unread, offset, ready: BytesMut::new(), codecs: Codecs::default() }
    }

    /// The next bytes, after each stripe that has some of them was read.
    pub(super) async fn take(&mut self, disks: &impl Disks, length: u64) -> Result<Bytes, String> {
        let narrow = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
        while let [part, rest @ ..] = self.unread
            && part.in_put < self.offset + length
        {
            self.unread = rest;
            let bytes = read::verified(disks, &self.codecs, part).await?.concat();
            let Some(known) = self.ready.get(narrow(part.in_put - self.offset)..) else { break };
            let (again, new) = bytes.split_at(known.len().min(bytes.len()));
            if !known.starts_with(again) {
                return Err(format!("two recodings differ in the stripe at byte {}", part.in_put));
            }
            self.ready.extend_from_slice(new);
        }
        if self.ready.len() < narrow(length) {
            return Err(format!("the stripe at byte {} was not found", self.offset));
        }
        self.offset += length;
        Ok(self.ready.split_to(narrow(length)).freeze())
    }
}
