//! Writes the shards of a committed extent again, from bytes that were kept elsewhere. This is no part of the stable API.
//!
//! The metadata does not change, so all versions that share the extent keep their ids and their locks. The storage nodes decide
//! whether the caller may do this.

use bytes::Bytes;
use codec::{Codec, ExtentLayout, Geometry, RecodedStripe, SlotMask};
use env::{AlignedBuf, Env};
use futures_util::future::join_all;
use proto::{
    DiskId, ErrorCode, ExtentId, GroupId, InvalidInput, NodeId, ObjectHint, ShardName, SlotIndex,
    StripeIndex, TenantTag, wire,
};

use crate::{Admin, Error};

/// The source of the bytes. The nodes have a rule for each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Occasion {
    /// The shards of a recoding, after a restore of the metadata.
    Salvage,
    /// The copy in a vault.
    Offer,
}

/// An extent that the metadata names, with its present places.
#[derive(Debug)]
pub struct Rewrite<E: Env> {
    admin: Admin<E>,
    id: ExtentId,
    layout: ExtentLayout,
    placement: wire::Placement,
    codec: Codec,
    tenant: TenantTag,
    occasion: Occasion,
    /// The slots that have taken all shards so far.
    working: SlotMask,
    /// The last failure of a slot that the extent can do without.
    slot_failure: Option<(SlotIndex, Error)>,
}

impl<E: Env> Rewrite<E> {
    /// Asks for the places of the extent.
    ///
    /// # Errors
    ///
    /// Those of the metadata service.
    pub async fn new(
        admin: Admin<E>,
        extent: &wire::ExtentRef,
        tenant: TenantTag,
        occasion: Occasion,
    ) -> Result<Self, Error> {
        let id = ExtentId::from_wire(&extent.id)?;
        let placement = admin.placement(GroupId(extent.group)).await?;
        let codec = Codec::new(Geometry::of_placement(&placement)?);
        let layout = codec.geometry().extent(extent.length)?;
        // A call to a disk that is down would only wait for its time limit.
        let places = (0..).map(SlotIndex).zip(&placement.places);
        let working =
            places.filter(|(_, place)| place.health() != wire::Health::Down).map(|(slot, _)| slot).collect();
        Ok(Self { admin, id, layout, placement, codec, tenant, occasion, working, slot_failure: None })
    }

    /// The number of the extent's bytes in each stripe.
    pub fn stripe_lengths(&self) -> Vec<usize> {
        let stripes = (0..self.layout.stripes()).map(StripeIndex);
        stripes.map(|index| self.layout.stripe_bytes(index).unwrap_or_default()).collect()
    }

    /// Whether a stripe can be read from these slots.
    pub fn is_decodable(&self, slots: SlotMask) -> bool {
        self.codec.choose(slots.iter(), SlotMask::first(self.codec.geometry().k())).is_some()
    }

    /// Whether enough disks of the group are up to take the extent.
    pub fn has_places(&self) -> bool {
        self.is_decodable(self.working)
    }

    /// A slot that lacks shards although the extent can be read, and the reason.
    pub fn slot_failure(&self) -> Option<&(SlotIndex, Error)> {
        self.slot_failure.as_ref()
    }

    /// The slots that have a shard, for each stripe. A disk that does not answer has none.
    pub async fn present_slots(&self) -> Vec<SlotMask> {
        let lists = Vec::from_iter(self.places(self.working).map(|(slot, place)| self.list(slot, place)));
        let mut present = vec![SlotMask::EMPTY; self.layout.stripes() as usize];
        for name in join_all(lists).await.concat() {
            if let Some(slots) = present.get_mut(name.stripe.0 as usize) {
                slots.insert(name.slot);
            }
        }
        present
    }

    /// Encodes a stripe, and writes all its shards. The other slots are still written after one has failed, as long as they suffice.
    ///
    /// # Errors
    ///
    /// `ShardConflict` if a node knows other bytes; the failure of a slot without which the stripe cannot be read.
    pub async fn write_stripe(
        &mut self,
        index: u32,
        bytes: Bytes,
        hint: Option<&ObjectHint>,
        present: SlotMask,
    ) -> Result<(), Error> {
        let stripe = self.codec.recode(bytes, hint, AlignedBuf::uncleared);
        let stripe = stripe.map_err(|error| InvalidInput::new(error.to_string()))?;
        // A node that still has its shard compares the bytes, so these nodes come first.
        let absent = self.working.difference(present);
        for slots in [self.working.difference(absent), absent] {
            for (slot, error) in self.write_shards(index, &stripe, slots).await {
                self.working.remove(slot);
                if error.code() == Some(ErrorCode::ShardConflict) || !self.has_places() {
                    return Err(error);
                }
                self.slot_failure = Some((slot, error));
            }
        }
        Ok(())
    }

    fn places(&self, slots: SlotMask) -> impl Iterator<Item = (SlotIndex, &wire::Place)> {
        (0..).map(SlotIndex).zip(&self.placement.places).filter(move |(slot, _)| slots.contains(*slot))
    }

    fn shard(&self, stripe: u32, slot: SlotIndex) -> ShardName {
        ShardName { group: GroupId(self.placement.group), extent: self.id, stripe: StripeIndex(stripe), slot }
    }

    /// The shards of the extent that one disk lists.
    async fn list(&self, slot: SlotIndex, place: &wire::Place) -> Vec<ShardName> {
        let stripes = self.layout.stripes();
        let mut after =
            ShardName { extent: ExtentId(self.id.0.saturating_sub(1)), ..self.shard(u32::MAX, slot) };
        let mut names = Vec::new();
        while after < self.shard(stripes.saturating_sub(1), slot) {
            let node = NodeId(place.node);
            let page = self.admin.list_shards(
                &place.address,
                node,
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
        names.retain(|name| name.extent == self.id && name.slot == slot);
        names
    }

    /// Writes some shards of a stripe, and returns the failures.
    async fn write_shards(
        &self,
        index: u32,
        stripe: &RecodedStripe,
        slots: SlotMask,
    ) -> Vec<(SlotIndex, Error)> {
        let mut writes = Vec::new();
        for (slot, place) in self.places(slots) {
            let write = wire::WriteShard {
                shard: Some(self.shard(index, slot).into()),
                disk: place.disk,
                epoch: self.placement.epoch,
                tenant_tag: self.tenant.0,
                block_crc32c: stripe.checksums[usize::from(slot.0)].clone(),
                hint: stripe.hint.clone(),
                // A node that does not know offers must not take one for a put. As a salvage, it is refused.
                is_salvage: true,
                is_offer: self.occasion == Occasion::Offer,
                ..Default::default()
            };
            let bytes = stripe.shards[usize::from(slot.0)].clone();
            writes.push(self.admin.write_shard(&place.address, NodeId(place.node), write, bytes));
        }
        let results = join_all(writes).await;
        slots.iter().zip(results).filter_map(|(slot, written)| Some((slot, written.err()?))).collect()
    }
}
