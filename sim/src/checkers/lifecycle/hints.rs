//! The hints that recodings and repairs pass on. Only a salvage reads them, so a wrong one would show years after it was written.

use proto::{ObjectHint, ShardName, StripeIndex, wire};
use store::HEADER_BYTES;

use super::extents::ExtentKey;
use super::index::IndexedDisk;
use super::log::{group_in, stripes_of};
use super::{Judge, Judged, manual};
use crate::model::Checked;
use crate::world::cluster::Cluster;
use crate::world::oracle;

impl Judge {
    /// Each stripe of the successors names the object of the old extent, its own place in that object, and its own code.
    pub(super) fn judge_new_hints(
        &self,
        cluster: &Cluster,
        old: ExtentKey,
        successors: &[wire::ExtentRef],
    ) -> Checked<Judged> {
        let Some(Ok(before)) = self.extents.hint(old, StripeIndex(0)).cloned().map(ObjectHint::decode) else {
            return Ok(Ok(()));
        };
        let is_origin = |origin: &wire::Origin| match &before.origin {
            Some(first) => origin == first,
            None => old.is(origin.group, &origin.extent) && origin.offset == before.extent_offset,
        };
        let mut extent_offset = before.extent_offset;
        for new in successors {
            let key = ExtentKey::of_wire(new.group, &new.id)?;
            let (_, profile) = group_in(self.log.machine.map(), key.group)?;
            for stripe in 0..stripes_of(profile, new.length) {
                let Some(hint) = self.extents.hint(key, StripeIndex(stripe)) else { continue };
                let Ok(found) = ObjectHint::decode(hint.clone()) else {
                    return Ok(manual("a successor has a hint if the old extent has one", false));
                };
                let left_bytes = new.length - u64::from(stripe) * profile.stripe_bytes();
                let expected = ObjectHint {
                    extent_offset,
                    stripe_bytes: left_bytes.min(profile.stripe_bytes()).try_into()?,
                    k: profile.k().try_into()?,
                    m: profile.m().try_into()?,
                    shard_bytes: found.shard_bytes,
                    matrix: found.matrix,
                    origin: found.origin.clone(),
                    ..before.clone()
                };
                let is_right = found == expected
                    && found.full_stripe_bytes() == profile.stripe_bytes()
                    && found.origin.as_ref().is_some_and(is_origin);
                if !is_right {
                    return Ok(manual(
                        "the hint of a successor names its object, its offset and its code",
                        false,
                    ));
                }
            }
            extent_offset += new.length;
        }
        cluster.world.probe("the hints of a recoding were compared");
        Ok(Ok(()))
    }

    /// Each of the extent's shards on a disk has the hint of its writer.
    pub(super) fn judge_repaired_hints(&self, disk: &IndexedDisk, key: ExtentKey) -> Checked<Judged> {
        for (ShardName { stripe, .. }, place) in store::offline::places(&disk.index, key.group, key.id)? {
            let Some(hint) = self.extents.hint(key, stripe).filter(|hint| !hint.is_empty()) else { continue };
            let page = place.offset..place.offset + HEADER_BYTES as u64;
            let Some(header) = oracle::read(&disk.device.forensic(), &place.file, page) else { continue };
            if !header.windows(hint.len()).any(|bytes| bytes == &hint[..]) {
                return Ok(manual("a repaired shard has the hint of its stripe", false));
            }
        }
        Ok(Ok(()))
    }
}
