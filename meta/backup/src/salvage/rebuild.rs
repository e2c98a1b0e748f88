//! Writes the extents again that the restored state names, and that a later recoding has released.
//!
//! Their bytes are in the recoded shards, whose hints name the client's extent. The metadata does not change, so the versions keep
//! their ids and their locks. An extent that can be read is left to the scrub.

use std::collections::BTreeMap;

use codec::{Codec, ExtentLayout, Geometry, SlotMask};
use env::{AlignedBuf, Env};
use futures_util::future::join_all;
use proto::text::with_causes;
use proto::{
    DiskId, ErrorCode, ExtentId, GroupId, NodeId, ObjectHint, ShardName, SlotIndex, StripeIndex, TenantTag,
    wire,
};

use super::inventory::Inventory;
use super::plan::{ObjectName, Part};
use super::recoded::{RecodedBytes, compare, reach, whole_stripes};
use super::{Fate, Found, Salvage};
use crate::{Error, invalid};

/// An extent that the metadata names.
struct Target {
    id: ExtentId,
    layout: ExtentLayout,
    placement: wire::Placement,
    codec: Codec,
    /// The hint for its shards.
    hint: ObjectHint,
}

impl Target {
    /// The slots whose disks may answer. A call to any other disk would only wait for its time limit.
    fn places(&self) -> impl Iterator<Item = (SlotIndex, &wire::Place)> {
        (0..)
            .map(SlotIndex)
            .zip(&self.placement.places)
            .filter(|(_, place)| place.health() != wire::Health::Down)
    }

    fn slots(&self) -> SlotMask {
        self.places().map(|(slot, _)| slot).collect()
    }

    fn shard(&self, stripe: u32, slot: SlotIndex) -> ShardName {
        ShardName { group: GroupId(self.placement.group), extent: self.id, stripe: StripeIndex(stripe), slot }
    }

    fn is_decodable(&self, slots: SlotMask) -> bool {
        self.codec.choose(slots.iter(), SlotMask::first(self.codec.geometry().k())).is_some()
    }
}

impl<E: Env> Salvage<E> {
    /// Rebuilds the released extents of one key, and returns a result for each of their puts.
    ///
    /// Afterwards, the inventory has recoded stripes only for lost puts that lack their own shards.
    pub(super) async fn rebuild_recoded(&self, inventory: &mut Inventory) -> Result<Vec<Found>, Error> {
        let mut puts = BTreeMap::new();
        for ((group, origin), (hint, stripes)) in inventory.take_recoded() {
            let mut note = |bytes, failure: Option<String>| {
                let name = ObjectName::of(&hint);
                let first = Found { name, put: hint.put, has_identity: true, bytes: 0, fate: Fate::Rebuilt };
                let found = puts.entry(hint.put).or_insert(first);
                found.bytes += bytes;
                if let Some(failure) = failure {
                    found.fate = Fate::Failed(failure);
                }
            };
            let current = self.cluster.admin().trace_extent(group, origin).await?;
            let parts = whole_stripes(inventory, &stripes);
            let mut extent_offset = hint.origin.as_ref().map_or(0, |origin| origin.offset);
            if current.is_empty() && self.lost_leases_ms().contains(&origin.granted().as_millis()) {
                let own = whole_stripes(inventory, inventory.stripes_of(group, origin));
                let end = parts.iter().map(Part::end).max().unwrap_or(extent_offset);
                if own.is_empty() || reach(&own, extent_offset) < end {
                    match compare(&self.disks, if self.options.is_dry { &[] } else { &parts }).await {
                        Ok(()) => inventory.stripes.extend(stripes),
                        Err(failure) => note(end.saturating_sub(extent_offset), Some(failure)),
                    }
                }
            }
            for extent in current {
                let hint = ObjectHint { extent_offset, ..(*hint).clone() };
                extent_offset = extent_offset.saturating_add(extent.length);
                match self.rebuild(&extent, &hint, &parts).await {
                    Ok(false) => {}
                    Ok(true) => note(extent.length, None),
                    Err(error) => note(
                        extent.length,
                        Some(format!("the rebuild of its old shards: {}", with_causes(&error))),
                    ),
                }
            }
        }
        Ok(puts.into_values().collect())
    }

    /// Writes an extent from these stripes of its put. Returns false if it can be read already.
    async fn rebuild(
        &self,
        extent: &wire::ExtentRef,
        hint: &ObjectHint,
        parts: &[Part],
    ) -> Result<bool, Error> {
        let range = hint.extent_offset..hint.extent_offset.saturating_add(extent.length);
        let before = |offset| parts.partition_point(|part| part.in_put < offset);
        let parts = &parts[before(range.start)..before(range.end)];
        let id = ExtentId::from_wire(&extent.id).map_err(client::Error::from)?;
        let placement = self.cluster.admin().placement(GroupId(extent.group)).await?;
        let codec = Codec::new(Geometry::of_placement(&placement).map_err(client::Error::from)?);
        let hint = ObjectHint { origin: hint.origin.clone().filter(|_| id.is_of_recoding()), ..hint.clone() };
        let layout = codec.geometry().extent(extent.length).map_err(client::Error::from)?;
        let target = Target { id, layout, placement, codec, hint };
        let present = self.present_slots(&target).await;
        if present.iter().all(|slots| target.is_decodable(*slots)) {
            return Ok(false);
        }
        if !target.is_decodable(target.slots()) {
            return Err(invalid(format!("too many disks of group {} are down", extent.group)));
        }
        if reach(parts, range.start) < range.end {
            return Err(invalid(format!("too few recoded shards of extent {id} were found")));
        }
        if !self.options.is_dry {
            self.write_extent(&target, parts, present).await?;
        }
        Ok(true)
    }

    /// The slots that have a shard, for each stripe. A disk that does not answer has none.
    async fn present_slots(&self, target: &Target) -> Vec<SlotMask> {
        let admin = &self.cluster.admin();
        let stripes = target.layout.stripes();
        let lists = Vec::from_iter(target.places().map(|(slot, place)| async move {
            let mut after =
                ShardName { extent: ExtentId(target.id.0.saturating_sub(1)), ..target.shard(u32::MAX, slot) };
            let mut names = Vec::new();
            while after < target.shard(stripes.saturating_sub(1), slot) {
                let page = admin.list_shards(
                    &place.address,
                    NodeId(place.node),
                    DiskId(place.disk),
                    after.group,
                    Some(after),
                    stripes,
                );
                let listed = page.await.unwrap_or_default().shards.into_iter();
                names.extend(listed.filter_map(|stat| ShardName::try_from(stat.shard?).ok()));
                let Some(last) = names.last().filter(|last| **last > after) else { break };
                after = *last;
            }
            names.retain(|name| name.extent == target.id && name.slot == slot);
            names
        }));
        let mut present = vec![SlotMask::EMPTY; stripes as usize];
        for name in join_all(lists).await.concat() {
            if let Some(slots) = present.get_mut(name.stripe.0 as usize) {
                slots.insert(name.slot);
            }
        }
        present
    }

    /// Writes all stripes. The other slots are still written after one has failed, as long as they suffice.
    async fn write_extent(
        &self,
        target: &Target,
        parts: &[Part],
        present: Vec<SlotMask>,
    ) -> Result<(), Error> {
        let mut source = RecodedBytes::new(parts, target.hint.extent_offset);
        let mut result = Ok(());
        let mut working = target.slots();
        for (index, present) in (0..).zip(present) {
            let length = target.layout.stripe_bytes(StripeIndex(index)).unwrap_or_default();
            let bytes = source.take(&self.disks, length as u64).await.map_err(invalid)?;
            let stripe = target.codec.recode(bytes, Some(&target.hint), AlignedBuf::uncleared);
            let stripe = stripe.map_err(|error| invalid(error.to_string()))?;
            // A node that still has its shard compares the bytes, so these nodes come first.
            let absent = working.difference(present);
            for slots in [working.difference(absent), absent] {
                for (slot, error) in self.write_shards(target, index, &stripe, slots).await {
                    working.remove(slot);
                    if error.code() == Some(ErrorCode::ShardConflict) || !target.is_decodable(working) {
                        return Err(error.into());
                    }
                    result = Err(invalid(format!(
                        "the object is readable, but a scrub has to repair slot {slot}: {error}"
                    )));
                }
            }
        }
        result
    }

    /// Writes some shards of a stripe, and returns the failures.
    async fn write_shards(
        &self,
        target: &Target,
        index: u32,
        stripe: &codec::RecodedStripe,
        slots: SlotMask,
    ) -> Vec<(SlotIndex, client::Error)> {
        let admin = self.cluster.admin();
        let mut writes = Vec::new();
        for (slot, place) in target.places().filter(|(slot, _)| slots.contains(*slot)) {
            let write = wire::WriteShard {
                shard: Some(target.shard(index, slot).into()),
                disk: place.disk,
                epoch: target.placement.epoch,
                tenant_tag: TenantTag::of(&target.hint.tenant).0,
                block_crc32c: stripe.checksums[usize::from(slot.0)].clone(),
                hint: stripe.hint.clone(),
                is_salvage: true,
                ..Default::default()
            };
            let bytes = stripe.shards[usize::from(slot.0)].clone();
            writes.push(admin.write_shard(&place.address, NodeId(place.node), write, bytes));
        }
        let results = join_all(writes).await;
        slots.iter().zip(results).filter_map(|(slot, written)| Some((slot, written.err()?))).collect()
    }
}
