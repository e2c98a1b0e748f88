//! The repair of single shards. A shard is copied from a disk that had the slot before, or reconstructed from as few
//! other shards of its stripe as possible.
//!
//! Whole shards are read over the network, and their checksums are verified. The repaired shard is written through the store, so
//! it is durable when it is reported. Before the repair counts, the reconstructed shard must match the digests that the writer of
//! the stripe left, and it is read back from the disk and compared. When the digests do not match, one of the source shards has a
//! valid checksum and wrong content. The shard is then reconstructed without that source, whose node is told.
//!
//! The metadata service limits the rate of repairs, except for stripes that tolerate no further failure. A stripe that
//! fails does not stop the others: it is recorded in the [`Quarantine`], and its extent has to be tried again.
//!
//! The caller holds the group's lock, and has asked for the extent under that lock.

use bytes::Bytes;
use codec::{Codec, SlotMask, StripeDigests, digest, verify_blocks};
use env::rpc::{Reply, Target};
use env::{AlignedBuf, Clock, DaemonEnv, Expect, Priority};
use futures_util::stream::FuturesUnordered;
use futures_util::{StreamExt, stream};
use proto::limits::HINT_BYTES_MAX;
use proto::{
    DiskId, ErrorCode, ExtentId, Failure, Identity, Request, ShardName, SlotIndex, StripeIndex, TenantTag,
    wire,
};
use std::time::Duration;
use tracing::debug;

use crate::disks::StoreOf;
use crate::failure::to_failure;
use crate::membership::map::{DiskAt, Placement};
use crate::node::Node;
use crate::repair::damage::Loss;
use crate::repair::quarantine::Quarantine;
use crate::scrub::parity::expected_digests;
use store::{NewShard, Presence, StoreError};

/// How long a peer may take for one shard.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Failed stripes of an extent after which its other stripes wait for the next attempt.
const STRIPES_FAILED_MAX: usize = 4;

/// An extent of which a slot must have all shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ExtentToRepair {
    pub(crate) extent: ExtentId,
    pub(crate) length: u64,
    /// Slots that miss a shard of the extent, in one stripe or more.
    pub(crate) missing: SlotMask,
}

impl ExtentToRepair {
    pub(crate) fn parse(wire: &wire::Extent, placement: &Placement) -> Result<Self, Failure> {
        Ok(Self {
            extent: ExtentId::from_wire(&wire.id)?,
            length: wire.length,
            missing: SlotMask::from_wire(wire.missing, placement.geometry.slots())?,
        })
    }
}

/// A verified shard from another disk.
struct Fetched {
    bytes: Bytes,
    tenant_tag: TenantTag,
    /// The hint about the object and the stripe. Empty for shards written before hints existed.
    hint: Bytes,
}

/// The result of reconstructing a shard.
enum Decoded {
    /// The shard, with the right content.
    Right(Fetched),
    /// The shard has wrong content, because the source shards in these slots do.
    FromWrong(SlotMask),
}

/// Repairs the shards of one slot of one group.
pub(crate) struct ShardRepairer<'a, E: DaemonEnv> {
    node: &'a Node<E>,
    store: &'a StoreOf<E>,
    placement: &'a Placement,
    slot: SlotIndex,
    codec: Codec,
}

impl<'a, E: DaemonEnv> ShardRepairer<'a, E> {
    pub(crate) fn new(
        node: &'a Node<E>,
        store: &'a StoreOf<E>,
        placement: &'a Placement,
        slot: SlotIndex,
    ) -> Self {
        Self { node, store, placement, slot, codec: Codec::new(placement.geometry) }
    }

    /// Ensures that the slot has every shard of the extent, whole and durable. Whole shards stay, and damaged ones are replaced.
    ///
    /// # Errors
    ///
    /// The first failure, when a shard cannot be obtained from any disk or cannot be written. The other shards are
    /// repaired all the same, unless the disk itself fails or many stripes do. Repaired shards stay.
    pub(crate) async fn repair_extent(&self, extent: ExtentToRepair) -> Result<(), Failure> {
        let layout = self.placement.geometry.extent(extent.length)?;
        let stripes = (0..layout.stripes()).map(StripeIndex).filter_map(|stripe| {
            let shard_bytes = layout.shard_bytes(stripe)?;
            Some(self.make_and_note(extent, stripe, shard_bytes))
        });
        let in_flight = self.node.options.repair_stripes_in_flight;
        let mut stripes = stream::iter(stripes).buffer_unordered(in_flight);
        let (mut failed, mut first) = (0, None);
        while let Some(outcome) = stripes.next().await {
            match outcome {
                Ok(()) => {}
                Err(failure) if is_of_disk(&failure) => return Err(failure),
                Err(failure) => {
                    failed += 1;
                    first.get_or_insert(failure);
                    if failed >= STRIPES_FAILED_MAX {
                        break;
                    }
                }
            }
        }
        first.map_or(Ok(()), Err)
    }

    async fn make_and_note(
        &self,
        extent: ExtentToRepair,
        stripe: StripeIndex,
        shard_bytes: usize,
    ) -> Result<(), Failure> {
        let name = ShardName { group: self.placement.group, extent: extent.extent, stripe, slot: self.slot };
        let outcome = self.repair_stripe(name, extent.missing, shard_bytes).await;
        let (aside, disk): (&Quarantine, _) = (&self.node.repair.quarantine, self.disk());
        match &outcome {
            Ok(()) => aside.made(disk, &name),
            Err(failure) if is_of_disk(failure) => {}
            Err(failure) => aside.failed(disk, name, failure),
        }
        outcome
    }

    fn disk(&self) -> DiskId {
        self.placement.place(self.slot).map_or(DiskId(0), |place| place.at.disk)
    }

    /// Waits as long as the rate of moves or repairs requires. Stripes that tolerate no further failure do not wait.
    async fn pace(&self, missing: SlotMask, shard_bytes: usize) {
        let node = self.node;
        // The newest placement counts, since an extent may take so long that other disks fail meanwhile.
        let spare = node.membership.placement(self.placement.group).map(|placement| placement.spare(missing));
        if spare.unwrap_or_else(|| self.placement.spare(missing)) == 0 {
            return;
        }
        // The old disk of a move does not have the shards that the slot is known to miss either.
        let moves = self.placement.source(self.slot).is_some() && !missing.contains(self.slot);
        let pacer = if moves { &node.repair.move_pace } else { &node.repair.repair_pace };
        pacer.wait(node.env.clock(), u64::try_from(shard_bytes).unwrap_or(u64::MAX)).await;
    }

    /// Does another disk still keep the shards that the slot had before?
    pub(crate) fn has_source(&self) -> bool {
        self.placement.place(self.slot).is_some_and(|place| place.source.is_some())
    }

    /// Does the disk have every shard of the extent, whole? Repairs none.
    ///
    /// # Errors
    ///
    /// When the disk cannot be read.
    pub(crate) async fn has_extent(&self, extent: ExtentToRepair) -> Result<bool, Failure> {
        let layout = self.placement.geometry.extent(extent.length)?;
        for stripe in (0..layout.stripes()).map(StripeIndex) {
            let Some(shard_bytes) = layout.shard_bytes(stripe) else { continue };
            let name =
                ShardName { group: self.placement.group, extent: extent.extent, stripe, slot: self.slot };
            match self.store.check(name, Priority::Repair).await? {
                Presence::Whole(stat) if stat.shard_bytes as usize == shard_bytes => {}
                _ => return Ok(false),
            }
        }
        Ok(true)
    }

    /// Repairs the shard, unless it is whole.
    async fn repair_stripe(
        &self,
        name: ShardName,
        missing: SlotMask,
        shard_bytes: usize,
    ) -> Result<(), Failure> {
        let presence = {
            let _spent = self.node.repair.memory.spend(self.disk(), shard_bytes).await?;
            self.store.check(name, Priority::Repair).await?
        };
        let is_whole = matches!(presence, Presence::Whole(stat) if stat.shard_bytes as usize == shard_bytes);
        // A rebuilding slot takes writes, so a client may have written other bytes under the name of a committed shard.
        if is_whole && !self.placement.place(self.slot).is_some_and(|place| place.rebuilding) {
            return Ok(());
        }
        self.pace(missing, shard_bytes).await;
        // Memory for the source shards, for the reconstructed shard, and for its copy with the header.
        let shards = self.placement.geometry.k() + 3;
        let _spent = self.node.repair.memory.spend(self.disk(), shards.saturating_mul(shard_bytes)).await?;
        let made = self.obtain(name, missing, shard_bytes).await;
        if is_whole && !self.is_refuted(name, made.as_ref().ok()).await? {
            return Ok(());
        }
        let made = made?;
        if !matches!(presence, Presence::Absent) {
            // The old shard is deleted only when its replacement is ready.
            self.store.delete(name).await?;
        }
        let mut shard = NewShard::new(name, self.placement.epoch, made.tenant_tag, shard_bytes)?;
        shard = shard.with_code(self.placement.code()).with_hint(made.hint)?;
        shard.push(&made.bytes)?;
        self.store.put(shard.seal()?, Priority::Repair).await?;
        self.read_back(name, &made.bytes).await?;
        let bytes = u64::try_from(shard_bytes).unwrap_or(u64::MAX);
        self.node.repair.made.note(self.disk(), bytes, self.node.env.clock().now());
        Ok(())
    }

    /// Whether the shard on this disk differs from one that was `obtained` elsewhere and has its writer's digest.
    async fn is_refuted(&self, name: ShardName, obtained: Option<&Fetched>) -> Result<bool, Failure> {
        let Some(right) = obtained.filter(|shard| is_as_written(&self.codec, self.slot, shard)) else {
            return Ok(false);
        };
        let found = self.store.read(name, 0, 0, Priority::Repair).await?;
        Ok(found.bytes != right.bytes || found.tenant_tag != right.tenant_tag || found.hint != right.hint)
    }

    /// Checks that the disk returns the repaired shard as it was written. A disk that returns other bytes is reported.
    async fn read_back(&self, name: ShardName, made: &Bytes) -> Result<(), Failure> {
        match self.store.read(name, 0, 0, Priority::Repair).await {
            Ok(read) if read.bytes == *made => return Ok(()),
            Ok(_) | Err(StoreError::Damaged { .. }) => {}
            Err(error) => return Err(error.into()),
        }
        // The shard must not stay: the next attempt would find it damaged, or be refused because of a conflict.
        self.store.delete(name).await?;
        self.node.repair.lost.push(self.disk(), &name, Loss::Damaged);
        let text = format!("shard {name}: what was read back is not what was written");
        Err(Failure::new(ErrorCode::DamagedShard, text))
    }

    /// Returns the shard's bytes, copied or reconstructed. A copy with a valid checksum that does not match the digests
    /// of the stripe's writer is used only when reconstruction fails, since the digests themselves may be wrong.
    async fn obtain(
        &self,
        name: ShardName,
        missing: SlotMask,
        shard_bytes: usize,
    ) -> Result<Fetched, Failure> {
        let mut doubtful = None;
        for source in self.placement.copy_sources(self.slot) {
            match self.fetch(source, name, shard_bytes).await {
                Ok(copy) if is_as_written(&self.codec, self.slot, &copy) => return Ok(copy),
                Ok(copy) => doubtful = Some(copy),
                Err(error) => {
                    debug!(shard = %name, disk = %source.disk, %error, "shard not copied")
                }
            }
        }
        let made = self.make(name, missing, shard_bytes).await;
        match doubtful {
            Some(copy) => made.or(Ok(copy)),
            None => made,
        }
    }

    /// Reconstructs the shard's bytes from other shards of its stripe.
    async fn make(&self, name: ShardName, missing: SlotMask, shard_bytes: usize) -> Result<Fetched, Failure> {
        let mut wrong = SlotMask::EMPTY;
        loop {
            let donors = self.gather(name, missing, wrong, shard_bytes).await?;
            // The writer's digests fit only the right code. Without them, the leader's word is not enough.
            if expected_digests(&self.codec, donors.iter().map(|(_, shard)| &shard.hint)).is_none()
                && !self.node.membership.confirms_code(name.group, self.placement.geometry).await
            {
                let text =
                    format!("shard {name}: no majority of the metadata servers confirms its erasure code");
                return Err(Failure::new(ErrorCode::Unavailable, text));
            }
            match self.decode(donors)? {
                Decoded::Right(made) => {
                    wrong.iter().for_each(|slot| {
                        self.node.scrub.suspects.push(ShardName { slot, ..name }, self.node.options.queue_max)
                    });
                    return Ok(made);
                }
                Decoded::FromWrong(more) => wrong = wrong.union(more),
            }
        }
    }

    /// Fetches other shards of the stripe that suffice to reconstruct this one, and none that is known to be wrong. It
    /// requests as few as possible at once, and replaces each one that fails.
    async fn gather(
        &self,
        name: ShardName,
        missing: SlotMask,
        wrong: SlotMask,
        shard_bytes: usize,
    ) -> Result<Vec<(SlotIndex, Fetched)>, Failure> {
        let wanted = SlotMask::from_iter([self.slot]);
        let mut waiting = self.placement.donors(self.slot, missing);
        waiting.retain(|(slot, _)| !wrong.contains(*slot));
        let (mut asked, mut came) = (FuturesUnordered::new(), SlotMask::EMPTY);
        let (mut on_their_way, mut gathered) = (SlotMask::EMPTY, Vec::new());
        loop {
            let candidates =
                came.iter().chain(on_their_way.iter()).chain(waiting.iter().map(|(slot, _)| *slot));
            let Some(sources) = self.codec.choose(candidates, wanted) else {
                let mut text = format!("shard {name}: {} other shards can be read, too few", came.len());
                if !wrong.is_empty() {
                    text += &format!("; those of slots {wrong:?} are not what they should be");
                }
                return Err(Failure::new(ErrorCode::Unavailable, text));
            };
            if sources.difference(came).is_empty() {
                gathered.retain(|(slot, _)| sources.contains(*slot));
                return Ok(gathered);
            }
            for (slot, disks) in waiting.extract_if(.., |(slot, _)| sources.contains(*slot)) {
                on_their_way.insert(slot);
                let answer = self.fetch_slot(ShardName { slot, ..name }, disks, shard_bytes);
                asked.push(async move { (slot, answer.await) });
            }
            let Some((slot, answer)) = asked.next().await else { continue };
            on_their_way.remove(slot);
            match answer {
                Ok(shard) => {
                    came.insert(slot);
                    gathered.push(shard);
                }
                Err(error) => debug!(shard = %name, %error, "donor has no shard"),
            }
        }
    }

    async fn fetch_slot(
        &self,
        name: ShardName,
        disks: Vec<&DiskAt>,
        shard_bytes: usize,
    ) -> Result<(SlotIndex, Fetched), Failure> {
        let mut last = Failure::new(ErrorCode::NoSuchShard, "no disk to ask");
        for disk in disks {
            match self.fetch(disk, name, shard_bytes).await {
                Ok(shard) => return Ok((name.slot, shard)),
                Err(failure) => last = failure,
            }
        }
        Err(last)
    }

    async fn fetch(&self, from: &DiskAt, name: ShardName, shard_bytes: usize) -> Result<Fetched, Failure> {
        let target =
            Target { address: from.address.clone(), expect: Expect::Exactly(Identity::Node(from.node)) };
        let request = wire::ReadShard { shard: Some(name.into()), disk: from.disk.0, ..Default::default() };
        let caller = self.node.membership.leader.caller();
        let reply = caller.call(&target, request.into_call(), Vec::new(), READ_TIMEOUT).await;
        let (head, payload) = reply.and_then(Reply::of::<wire::ReadShard>).map_err(to_failure)?;
        let lengths = (head.shard_bytes as usize, payload.len());
        if lengths != (shard_bytes, shard_bytes) {
            let text = format!("shard {name} has {lengths:?} bytes, expected {shard_bytes}");
            return Err(Failure::new(ErrorCode::DamagedShard, text));
        }
        verify_blocks(&payload, 0, &head.block_crc32c)
            .map_err(|error| Failure::new(ErrorCode::ChecksumMismatch, error.to_string()))?;
        if head.hint.len() > HINT_BYTES_MAX {
            let text = format!("shard {name} has a hint of {} bytes", head.hint.len());
            return Err(Failure::new(ErrorCode::DamagedShard, text));
        }
        Ok(Fetched { bytes: payload, tenant_tag: TenantTag(head.tenant_tag), hint: head.hint })
    }

    fn decode(&self, donors: Vec<(SlotIndex, Fetched)>) -> Result<Decoded, Failure> {
        let internal = |text: String| Failure::new(ErrorCode::Internal, text);
        let tenant_tag = donors.first().map(|(_, shard)| shard.tenant_tag);
        let tenant_tag = tenant_tag.ok_or_else(|| internal("no shard to decode from".to_owned()))?;
        let hint = hint_of_stripe(donors.iter().map(|(slot, shard)| (*slot, &shard.hint)));
        let expected_digests = expected_digests(&self.codec, donors.iter().map(|(_, shard)| &shard.hint));
        let mut shards: Vec<Option<Bytes>> = vec![None; self.placement.geometry.slots()];
        for (slot, shard) in donors {
            if shard.tenant_tag != tenant_tag {
                return Err(internal("shards of one stripe belong to different tenants".to_owned()));
            }
            if let Some(place) = shards.get_mut(usize::from(slot.0)) {
                *place = Some(shard.bytes);
            }
        }
        let wanted = SlotMask::from_iter([self.slot]);
        let restored = self.codec.reconstruct_into(&mut shards, wanted, AlignedBuf::uncleared);
        restored.map_err(|error| internal(error.to_string()))?;
        let made = shards.get(usize::from(self.slot.0)).cloned().flatten();
        let bytes = made.ok_or_else(|| internal("the shard was not made".to_owned()))?;
        let (is_right, wrong) = match expected_digests {
            Some(expected_digests) if expected_digests.fits(self.slot, digest(&bytes)) => {
                (true, SlotMask::EMPTY)
            }
            Some(expected_digests) => (false, unfit(&expected_digests, &shards, self.slot)),
            None => (fits(&self.codec, shards, self.slot), SlotMask::EMPTY),
        };
        match (is_right, wrong.is_empty()) {
            (true, _) => Ok(Decoded::Right(Fetched { bytes, tenant_tag, hint })),
            (false, false) => Ok(Decoded::FromWrong(wrong)),
            (false, true) => Err(internal("the shard that was made does not fit its stripe".to_owned())),
        }
    }
}

/// The slots whose shards do not match their digests, except `slot`.
fn unfit(expected_digests: &StripeDigests, shards: &[Option<Bytes>], slot: SlotIndex) -> SlotMask {
    let others = (0_u8..).map(SlotIndex).zip(shards).filter(|(other, _)| *other != slot);
    let is_unfit = |(other, shard): (SlotIndex, &Option<Bytes>)| {
        shard.as_ref().is_some_and(|shard| !expected_digests.fits(other, digest(shard))).then_some(other)
    };
    others.filter_map(is_unfit).collect()
}

/// Can another shard be reconstructed from the shard in `slot` and the rest? Any error in the reconstruction of `slot`
/// shows here.
fn fits(codec: &Codec, mut shards: Vec<Option<Bytes>>, slot: SlotIndex) -> bool {
    let mut others = (0_u8..).map(SlotIndex).zip(&shards).filter(|(other, _)| *other != slot);
    let witness = others.find_map(|(other, shard)| Some((other, shard.clone()?)));
    let Some((witness, known)) = witness else { return false };
    if let Some(place) = shards.get_mut(usize::from(witness.0)) {
        *place = None;
    }
    let again = codec.reconstruct_into(&mut shards, SlotMask::from_iter([witness]), AlignedBuf::uncleared);
    again.is_ok() && shards.get(usize::from(witness.0)).cloned().flatten() == Some(known)
}

/// Does the copy match the digests that the writer of its stripe left, if there are any?
fn is_as_written(codec: &Codec, slot: SlotIndex, copy: &Fetched) -> bool {
    let expected_digests = expected_digests(codec, std::iter::once(&copy.hint));
    expected_digests.is_none_or(|expected_digests| expected_digests.fits(slot, digest(&copy.bytes)))
}

/// Is the disk or its free space the cause, and not this stripe?
pub(crate) fn is_of_disk(failure: &Failure) -> bool {
    matches!(failure.code, ErrorCode::DiskFull | ErrorCode::DiskFailed | ErrorCode::Overloaded)
}

/// The hint of the object. All shards of a stripe have the same hint, except those without any. If a writer left
/// different hints, the one of the lowest slot counts, in whatever order the shards arrived.
fn hint_of_stripe<'a>(shards: impl Iterator<Item = (SlotIndex, &'a Bytes)>) -> Bytes {
    let said = shards.filter(|(_, hint)| !hint.is_empty());
    said.min_by_key(|(slot, _)| *slot).map(|(_, hint)| hint.clone()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A correctly reconstructed shard helps to reconstruct any other shard of its stripe. A shard with a wrong bit, or
    /// one that was reconstructed from a wrong shard, does not.
    #[test]
    fn what_is_made_fits() {
        for (k, m) in [(1_u32, 2_u32), (2, 1), (4, 2)] {
            let codec = Codec::new(codec::Geometry::new(k, m, 65_536).unwrap());
            let bytes: Vec<u8> = (0..k * 64).map(|i| u8::try_from(i * 7 % 251).unwrap()).collect();
            let all = codec.encode(Bytes::from(bytes)).unwrap().shards().to_vec();
            for lost in 0..all.len() {
                let (slot, mut shards) = (SlotIndex(u8::try_from(lost).unwrap()), vec![None; all.len()]);
                let donors = (0..all.len()).rev().filter(|other| *other != lost).take(k as usize);
                donors.for_each(|other| shards[other] = Some(all[other].clone()));
                codec.reconstruct(&mut shards, SlotMask::from_iter([slot])).unwrap();
                assert_eq!(shards[lost].as_ref(), Some(&all[lost]));
                assert!(fits(&codec, shards.clone(), slot), "{k} + {m}, {slot}");
                let mut wrong = shards[lost].clone().unwrap().to_vec();
                wrong[5] ^= 1;
                shards[lost] = Some(wrong.into());
                assert!(!fits(&codec, shards, slot), "{k} + {m}, {slot}");
            }
        }
    }

    /// When one source is wrong, the reconstructed shard is known to be wrong, and so is that source.
    #[test]
    fn wrong_sources_are_named() {
        let codec = Codec::new(codec::Geometry::new(4, 2, 65_536).unwrap());
        let bytes: Vec<u8> = (0..40_000_u32).map(|i| i.to_le_bytes()[0] ^ i.to_le_bytes()[1]).collect();
        let expected_digests = StripeDigests::of(&codec, &bytes.clone().into()).unwrap();
        let all = codec.encode(bytes.into()).unwrap().into_shards();
        let slots = || (0..6).map(SlotIndex);
        for (lost, wrong) in slots().flat_map(|lost| slots().map(move |wrong| (lost, wrong))) {
            let mut shards: Vec<Option<Bytes>> = all.iter().cloned().map(Some).collect();
            let mut changed = shards[usize::from(wrong.0)].clone().unwrap().to_vec();
            changed[77] ^= 8;
            shards[usize::from(wrong.0)] = Some(changed.into());
            let spared = slots().rev().find(|slot| ![lost, wrong].contains(slot)).unwrap();
            [lost, spared].into_iter().for_each(|slot| shards[usize::from(slot.0)] = None);
            codec.reconstruct(&mut shards, SlotMask::from_iter([lost])).unwrap();
            let made = shards[usize::from(lost.0)].as_deref().unwrap();
            assert_eq!(expected_digests.fits(lost, digest(made)), lost == wrong, "{lost} {wrong}");
            let expected = SlotMask::from_iter(Some(wrong).filter(|wrong| *wrong != lost));
            assert_eq!(unfit(&expected_digests, &shards, lost), expected, "{lost} {wrong}");
        }
    }

    /// A reconstructed shard gets the hint of its sources, even if only one of them has it.
    #[test]
    fn hints_are_passed_on() {
        let (none, a, b) = (Bytes::new(), Bytes::from("a"), Bytes::from("b"));
        for (said, expected) in [
            (vec![], &none),
            (vec![(0, &none), (5, &none)], &none),
            (vec![(5, &a), (0, &none)], &a),
            (vec![(3, &b), (1, &a)], &a),
        ] {
            let hint = hint_of_stripe(said.iter().map(|(slot, hint)| (SlotIndex(*slot), *hint)));
            assert_eq!(&hint, expected, "{said:?}");
        }
    }
}
