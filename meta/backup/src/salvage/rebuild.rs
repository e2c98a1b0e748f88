//! Writes the extents again that the restored state names, and that a later recoding has released.
//!
//! Their bytes are in the recoded shards, whose hints name the client's extent. The metadata does not change, so the versions keep
//! their ids and their locks. An extent that can be read is left to the scrub.

use std::collections::BTreeMap;

use bytes::BytesMut;
use codec::{Codec, Geometry, SlotMask};
use env::{AlignedBuf, Env};
use futures_util::future::join_all;
use proto::text::with_causes;
use proto::{
    DiskId, ErrorCode, ExtentId, GroupId, NodeId, ObjectHint, ShardName, SlotIndex, StripeIndex, TenantTag,
    wire,
};

use super::inventory::Inventory;
use super::plan::{Filter, ObjectName, Part, plan_stripes};
use super::{Fate, Found, Salvage, read};
use crate::{Error, invalid};

/// An extent that the metadata names.
struct Target {
    id: ExtentId,
    length: u64,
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
    /// Uses the recoded stripes of one key, and returns a result for each put that has needed them. Only those stay in the inventory
    /// that stand for the shards of a lost put.
    pub(super) async fn rebuild_recoded(&self, inventory: &mut Inventory) -> Result<Vec<Found>, Error> {
        let mut puts = BTreeMap::new();
        for ((group, origin), (hint, stripes)) in inventory.take_recoded() {
            let current = self.cluster.admin().trace_extent(group, origin).await?;
            if current.is_empty() {
                if self.lost_leases_ms().contains(&origin.granted().as_millis()) {
                    inventory.stripes.extend(stripes);
                }
                continue;
            }
            let objects = plan_stripes(inventory, &stripes, &Filter::default()).objects.into_iter();
            let mut versions = objects.flat_map(|object| object.versions.into_iter().chain(object.lost));
            let Some(version) = versions.find(|version| version.put == hint.put) else { continue };
            let mut extent_offset = hint.origin.as_ref().map_or(0, |origin| origin.offset);
            for extent in current {
                let hint = ObjectHint { extent_offset, ..(*hint).clone() };
                extent_offset = extent_offset.saturating_add(extent.length);
                let rebuilt = self.rebuild(&extent, &hint, &version.parts).await;
                if matches!(rebuilt, Ok(false)) {
                    continue;
                }
                let first = || Found::new(&ObjectName::of(&hint), &version, 0, Fate::Rebuilt);
                let found = puts.entry(version.put).or_insert_with(first);
                found.bytes += extent.length;
                if let Err(error) = rebuilt {
                    found.fate =
                        Fate::Failed(format!("its old shards cannot be rebuilt: {}", with_causes(&error)));
                }
            }
        }
        Ok(puts.into_values().collect())
    }

    /// Writes an extent from these stripes of its put. Returns false if it was not recoded, or can be read.
    async fn rebuild(
        &self,
        extent: &wire::ExtentRef,
        hint: &ObjectHint,
        parts: &[Part],
    ) -> Result<bool, Error> {
        // A recoding splits extents and never joins them, so no stripe crosses the ends of this range.
        let range = hint.extent_offset..hint.extent_offset.saturating_add(extent.length);
        let parts = Vec::from_iter(parts.iter().filter(|part| range.contains(&part.in_put)));
        if parts.is_empty() {
            return Ok(false);
        }
        let id = ExtentId::from_wire(&extent.id).map_err(client::Error::from)?;
        let placement = self.cluster.admin().placement(GroupId(extent.group)).await?;
        let codec = Codec::new(Geometry::of_placement(&placement).map_err(client::Error::from)?);
        let hint = ObjectHint { origin: hint.origin.clone().filter(|_| id.is_of_recoding()), ..hint.clone() };
        let target = Target { id, length: extent.length, placement, codec, hint };
        let present = self.present_slots(&target).await;
        if present.iter().all(|slots| target.is_decodable(*slots)) {
            return Ok(false);
        }
        if !target.is_decodable(target.slots()) {
            return Err(invalid(format!("too many disks of group {} are down", extent.group)));
        }
        let follow = |end, part: &&Part| {
            (part.in_put == end && !part.copies.is_empty()).then(|| end + u64::from(part.bytes))
        };
        if parts.iter().try_fold(range.start, follow) != Some(range.end) {
            return Err(invalid(format!("too few recoded shards of extent {id} were found")));
        }
        if !self.options.is_dry {
            self.write_extent(&target, &parts, present).await?;
        }
        Ok(true)
    }

    /// The slots that have a shard, for each stripe. A disk that does not answer has none.
    async fn present_slots(&self, target: &Target) -> Vec<SlotMask> {
        let admin = &self.cluster.admin();
        let stripes = target.length.div_ceil(target.codec.geometry().stripe_bytes() as u64);
        let stripes = u32::try_from(stripes).unwrap_or(u32::MAX);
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

    /// Writes all stripes. A slot that fails is left to the scrub, as long as the others suffice.
    async fn write_extent(
        &self,
        target: &Target,
        parts: &[&Part],
        present: Vec<SlotMask>,
    ) -> Result<(), Error> {
        let admin = self.cluster.admin();
        let geometry = target.codec.geometry();
        let codecs = read::Codecs::default();
        let mut unread = parts.iter();
        let mut ready = BytesMut::new();
        let mut working = target.slots();
        for (index, present) in (0..).zip(present) {
            while ready.len() < geometry.stripe_bytes()
                && let Some(part) = unread.next()
            {
                ready.extend(read::part(&self.disks, &codecs, part).await.map_err(invalid)?);
            }
            let bytes = ready.split_to(ready.len().min(geometry.stripe_bytes())).freeze();
            let stripe = target.codec.recode(bytes, Some(&target.hint), AlignedBuf::uncleared);
            let stripe = stripe.map_err(|error| invalid(error.to_string()))?;
            // A node that still has its shard compares the bytes, so these nodes come first.
            let absent = working.difference(present);
            for slots in [working.difference(absent), absent] {
                let writes = Vec::from_iter(target.places().filter(|(slot, _)| slots.contains(*slot)).map(
                    |(slot, place)| {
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
                        admin.write_shard(
                            &place.address,
                            NodeId(place.node),
                            write,
                            stripe.shards[usize::from(slot.0)].clone(),
                        )
                    },
                ));
                for (written, slot) in join_all(writes).await.into_iter().zip(slots.iter()) {
                    let Err(error) = written else { continue };
                    working.remove(slot);
                    if error.code() == Some(ErrorCode::ShardConflict) || !target.is_decodable(working) {
                        return Err(error.into());
                    }
                }
            }
        }
        Ok(())
    }
}
