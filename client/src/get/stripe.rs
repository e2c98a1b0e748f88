//! The decisions of a stripe read: which shards to ask next. This module never waits.
//!
//! At first, a read asks only the data shards that hold wanted bytes, and only for the blocks with these bytes.
//! When one of these shards fails, is slow or is known to be unavailable, the read asks other shards for the
//! missing blocks. The missing blocks are reconstructed as soon as enough shards have arrived.
//!
//! A reader that knows its site reconstructs from the start, if parity at that site saves bytes on the link to another one.

use std::ops::Range;

use bytes::Bytes;
use codec::{Codec, CodecError, ShardPart, SlotMask, StripePart};
use env::AlignedBuf;
use proto::SlotIndex;
use proto::limits::BLOCK_BYTES;

use crate::latency::Distance;

/// To spare the link to another site, a read fetches at most this many times the blocks that it wants. Otherwise a short range would
/// cost a seek on `k` disks.
const LOCAL_READ_FACTOR_MAX: usize = 2;

/// The expected quality of a place. Places with lower values are asked first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PlaceQuality {
    /// The place is up, as far as the client knows.
    Good,
    /// The disk is being filled, and may not have the shard yet.
    Incomplete,
    /// The place is down, or it failed or was slow a moment ago.
    Suspect,
    /// The slot is recorded as missing a shard of the extent, but the record does not name the stripe. The slot
    /// is asked only when no other slot is left.
    Missing,
}

/// A range of blocks of a shard, never empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Blocks {
    pub(crate) first: u32,
    pub(crate) end: u32,
}

impl Blocks {
    fn of(part: &ShardPart) -> Self {
        Self { first: part.first_block, end: part.first_block.saturating_add(part.blocks) }
    }

    /// The smallest range that contains both ranges.
    fn hull(self, other: Self) -> Self {
        Self { first: self.first.min(other.first), end: self.end.max(other.end) }
    }

    fn covers(self, other: Self) -> bool {
        self.first <= other.first && self.end >= other.end
    }

    /// The byte range of the blocks in a shard of `shard_bytes` bytes.
    pub(crate) fn bytes(self, shard_bytes: usize) -> Range<usize> {
        let at = |block: u32| (block as usize).saturating_mul(BLOCK_BYTES).min(shard_bytes);
        at(self.first)..at(self.end)
    }
}

/// The next step of a read.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Enough blocks have arrived: call [`StripeRead::assemble`].
    Done,
    /// Ask these slots for these blocks, then wait.
    Ask(Vec<(SlotIndex, Blocks)>),
    /// Wait for the slots that were asked.
    Wait,
    /// Too few slots are left to read the stripe.
    Lost,
}

/// The read of a part of one stripe.
#[derive(Debug)]
pub(crate) struct StripeRead {
    codec: Codec,
    shard_bytes: usize,
    /// The wanted bytes: one part for each data shard that holds any.
    parts: Vec<ShardPart>,
    slots: Vec<SlotRead>,
    /// The slots at other sites than the reader's.
    remote: SlotMask,
    /// Local parity stands in for remote data shards, although these could be read.
    prefers_local: bool,
}

/// The state of one slot in a read.
#[derive(Debug)]
struct SlotRead {
    quality: PlaceQuality,
    /// The blocks that the slot has delivered. It may be asked again for more blocks.
    have: Option<(Blocks, Bytes)>,
    request: Request,
}

/// A slot has at most one request at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Request {
    /// The slot was not asked yet, or has answered.
    Idle,
    /// The slot was asked for these blocks, and is expected to answer in time.
    OnTime(Blocks),
    /// The slot has not answered within the hedge delay. Its answer is still used if it comes.
    Slow,
    /// The slot cannot deliver, and is not asked again.
    Failed,
}

impl StripeRead {
    /// `qualities` has one entry for each slot.
    pub(crate) fn new(codec: &Codec, part: &StripePart, qualities: &[PlaceQuality]) -> Self {
        let slots = qualities.iter().map(|&quality| SlotRead { quality, have: None, request: Request::Idle });
        Self {
            slots: slots.collect(),
            codec: codec.clone(),
            shard_bytes: part.shard_bytes,
            parts: part.shard_parts().collect(),
            remote: SlotMask::EMPTY,
            prefers_local: false,
        }
    }

    /// The same read by a reader at another site than these slots. Call this before the first step.
    pub(crate) fn with_remote(mut self, remote: SlotMask) -> Self {
        self.remote = remote;
        self.prefers_local = !remote.is_empty() && self.reconstruction_spares_the_link();
        self
    }

    fn reconstruction_spares_the_link(&self) -> bool {
        let Some(hull) = self.lacking_hull() else { return false };
        let Some(sources) = self.codec.choose(self.candidates(hull), self.lacking_slots()) else {
            return false;
        };
        let hull_bytes = hull.bytes(self.shard_bytes).len();
        let bytes_of = |part: &ShardPart| Blocks::of(part).bytes(self.shard_bytes).len();
        let wanted_bytes: usize = self.parts.iter().map(bytes_of).sum();
        let remote_bytes: usize =
            self.parts.iter().filter(|part| self.remote.contains(part.slot)).map(bytes_of).sum();
        let remote_sources = sources.iter().filter(|slot| self.remote.contains(*slot)).count();
        remote_sources * hull_bytes < remote_bytes
            && sources.len() * hull_bytes <= LOCAL_READ_FACTOR_MAX * wanted_bytes
    }

    /// The distance of the farthest slot whose answer is expected in time.
    pub(crate) fn farthest_awaited(&self) -> Distance {
        let is_on_time = |slot| matches!(self.slot(slot).request, Request::OnTime(_));
        if self.remote.iter().any(is_on_time) { Distance::Remote } else { Distance::Local }
    }

    /// The slot delivered these blocks, and they have been verified.
    pub(crate) fn received(&mut self, slot: SlotIndex, blocks: Blocks, bytes: Bytes) {
        let slot = self.slot_mut(slot);
        slot.request = Request::Idle;
        slot.have = Some((blocks, bytes));
    }

    /// The slot cannot deliver its blocks.
    pub(crate) fn failed(&mut self, slot: SlotIndex) {
        self.slot_mut(slot).request = Request::Failed;
    }

    /// Marks all slots that have not answered as slow, so that the next step asks other slots as well.
    pub(crate) fn hedge(&mut self) {
        for slot in &mut self.slots {
            if slot.is_awaited() {
                slot.request = Request::Slow;
            }
        }
    }

    /// Slots that have not answered within the hedge delay.
    pub(crate) fn slow(&self) -> SlotMask {
        self.mask(|slot| slot.request == Request::Slow)
    }

    /// Slots that have not failed.
    pub(crate) fn reachable(&self) -> SlotMask {
        self.mask(|slot| slot.request != Request::Failed)
    }

    /// Returns true if the shards of `others`, together with the reachable shards, would suffice.
    pub(crate) fn would_do_with(&self, others: SlotMask) -> bool {
        let present = self.reachable().union(others);
        let wanted: SlotMask = self.parts.iter().map(|part| part.slot).collect();
        self.codec.sources(present, wanted.difference(present)).is_some()
    }

    /// Decides the next step, and records its requests.
    pub(crate) fn step(&mut self) -> Step {
        let Some(hull) = self.lacking_hull() else { return Step::Done };
        // The wanted shards need no decoding, so they are read as long as all of them are promising.
        if self.prefers_local || !self.lacking().all(|part| self.slot(part.slot).is_promising()) {
            return self.step_to_reconstruct(hull);
        }
        let mut asks = Vec::new();
        for part in self.lacking() {
            if !self.slot(part.slot).is_awaited() {
                asks.push((part.slot, Blocks::of(part)));
            }
        }
        self.ask(asks)
    }

    /// Asks enough shards for the blocks of `hull` to reconstruct the missing shards.
    fn step_to_reconstruct(&mut self, hull: Blocks) -> Step {
        let lacking = self.lacking_slots();
        let delivered = self.mask(|slot| slot.has(hull));
        if self.codec.choose(delivered.iter(), lacking).is_some() {
            return Step::Done;
        }

        // Slots that have delivered or are expected to deliver cost no further request, so they come first.
        let expected = self.mask(|slot| slot.is_expected_to_deliver(hull));
        let candidates = self.candidates(hull);
        let in_order = delivered.union(expected).iter().chain(candidates.iter().copied());
        // If these slots do not suffice, slow slots may still help. Then all slots are asked.
        let sources = self.codec.choose(in_order, lacking).unwrap_or(SlotMask::first(self.slots.len()));
        let mut asks = Vec::new();
        for slot in candidates {
            if sources.contains(slot) {
                asks.push((slot, self.blocks_to_ask(slot, hull)));
            }
        }
        if !asks.is_empty() {
            return self.ask(asks);
        }

        // Slow slots, and slots that were asked for fewer blocks, may still suffice.
        let possible = delivered.union(self.mask(SlotRead::is_awaited));
        let may_reconstruct = self.codec.choose(possible.iter(), lacking).is_some();
        if may_reconstruct || self.waits_for_all_lacking() { Step::Wait } else { Step::Lost }
    }

    /// The slots that could be asked for `hull` now, the best places first, and among equal ones the local ones.
    fn candidates(&self, hull: Blocks) -> Vec<SlotIndex> {
        let idle = self.mask(|slot| slot.request == Request::Idle && !slot.has(hull));
        let mut candidates = Vec::from_iter(idle.iter());
        candidates
            .sort_unstable_by_key(|slot| (self.slot(*slot).quality, self.remote.contains(*slot), *slot));
        candidates
    }

    /// The blocks for which a source of a reconstruction is asked. Its answer replaces the blocks that it has delivered before, so
    /// the request includes the wanted blocks of its own shard.
    fn blocks_to_ask(&self, slot: SlotIndex, hull: Blocks) -> Blocks {
        match self.parts.iter().find(|part| part.slot == slot) {
            Some(own) => Blocks::of(own).hull(hull),
            None => hull,
        }
    }

    /// Returns true if every missing part may still come from its own shard.
    fn waits_for_all_lacking(&self) -> bool {
        self.lacking().all(|part| self.slot(part.slot).is_awaited())
    }

    fn ask(&mut self, asks: Vec<(SlotIndex, Blocks)>) -> Step {
        for &(slot, blocks) in &asks {
            self.slot_mut(slot).request = Request::OnTime(blocks);
        }
        if asks.is_empty() { Step::Wait } else { Step::Ask(asks) }
    }

    /// Returns the wanted bytes in order. This method must be called only after [`Self::step`] returned
    /// `Step::Done`.
    ///
    /// # Errors
    ///
    /// When the shards do not fit together.
    pub(crate) fn assemble(&self) -> Result<Vec<Bytes>, CodecError> {
        // The same range of bytes of each shard, by slot. It stays empty if all wanted shards have arrived.
        let mut decoded: Vec<Option<Bytes>> = Vec::new();
        let mut decoded_from = 0;
        if let Some(hull) = self.lacking_hull() {
            decoded_from = hull.bytes(self.shard_bytes).start;
            decoded = self.slots.iter().map(|slot| slot.slice(hull, self.shard_bytes)).collect();
            self.codec.reconstruct_into(&mut decoded, self.lacking_slots(), AlignedBuf::uncleared)?;
        }

        let mut pieces = Vec::with_capacity(self.parts.len());
        for part in &self.parts {
            // `bytes` begins at the offset `from` of the shard.
            let (from, bytes) = match &self.slot(part.slot).have {
                Some((blocks, bytes)) if blocks.covers(Blocks::of(part)) => {
                    (blocks.bytes(self.shard_bytes).start, bytes)
                }
                _ => match decoded.get(usize::from(part.slot.0)) {
                    Some(Some(bytes)) => (decoded_from, bytes),
                    _ => return Err(self.too_few_shards()),
                },
            };
            pieces.push(bytes.slice(part.range.start - from..part.range.end - from));
        }
        Ok(pieces)
    }

    fn too_few_shards(&self) -> CodecError {
        CodecError::TooFewShards { present: self.reachable().len(), needed: self.codec.geometry().k() }
    }

    /// The wanted parts that have not arrived from their own shards.
    fn lacking(&self) -> impl Iterator<Item = &ShardPart> {
        self.parts.iter().filter(|part| !self.slot(part.slot).has(Blocks::of(part)))
    }

    fn lacking_slots(&self) -> SlotMask {
        self.lacking().map(|part| part.slot).collect()
    }

    /// The smallest range of blocks that contains all lacking parts. A reconstruction needs this range of each of its sources.
    fn lacking_hull(&self) -> Option<Blocks> {
        self.lacking().map(Blocks::of).reduce(Blocks::hull)
    }

    fn slot(&self, slot: SlotIndex) -> &SlotRead {
        &self.slots[usize::from(slot.0)]
    }

    fn slot_mut(&mut self, slot: SlotIndex) -> &mut SlotRead {
        &mut self.slots[usize::from(slot.0)]
    }

    /// The slots for which `filter` holds.
    fn mask(&self, filter: impl Fn(&SlotRead) -> bool) -> SlotMask {
        let all = SlotMask::first(self.slots.len());
        all.iter().filter(|slot| filter(self.slot(*slot))).collect()
    }
}

impl SlotRead {
    /// Returns true if the slot has delivered all of these blocks.
    fn has(&self, wanted: Blocks) -> bool {
        self.have.as_ref().is_some_and(|(blocks, _)| blocks.covers(wanted))
    }

    fn is_awaited(&self) -> bool {
        matches!(self.request, Request::OnTime(_) | Request::Slow)
    }

    fn is_expected_to_deliver(&self, wanted: Blocks) -> bool {
        matches!(self.request, Request::OnTime(blocks) if blocks.covers(wanted))
    }

    /// Returns true if the read should count on this slot's own shard, instead of reconstructing it.
    fn is_promising(&self) -> bool {
        match self.request {
            Request::Idle => self.quality == PlaceQuality::Good,
            Request::OnTime(_) => true,
            Request::Slow | Request::Failed => false,
        }
    }

    /// Returns the bytes of the blocks `wanted`, if the slot has delivered all of them.
    fn slice(&self, wanted: Blocks, shard_bytes: usize) -> Option<Bytes> {
        let (blocks, bytes) = self.have.as_ref()?;
        if !blocks.covers(wanted) {
            return None;
        }
        let from = blocks.bytes(shard_bytes).start;
        let range = wanted.bytes(shard_bytes);
        Some(bytes.slice(range.start - from..range.end - from))
    }
}

#[cfg(test)]
mod tests {
    use codec::Geometry;
    use proptest::prelude::*;
    use proto::StripeIndex;

    use super::*;

    const SHARD: usize = 3 * BLOCK_BYTES;

    fn part(range: Range<usize>) -> StripePart {
        StripePart { stripe: StripeIndex(0), range, shard_bytes: SHARD }
    }

    fn asked(step: Step) -> Vec<u8> {
        match step {
            Step::Ask(asks) => asks.iter().map(|(slot, _)| slot.0).collect(),
            other => panic!("{other:?}"),
        }
    }

    fn codec(k: u32, m: u32, groups: u32) -> Codec {
        let geometry = Geometry::new(k, m, u32::try_from(SHARD).unwrap()).unwrap();
        Codec::new(geometry.with_local_groups(groups).unwrap())
    }

    fn read(range: Range<usize>) -> StripeRead {
        StripeRead::new(&codec(4, 2, 0), &part(range), &[PlaceQuality::Good; 6])
    }

    /// A whole stripe takes all local shards, parity too, and only the rest from afar. A short range takes its own shard.
    #[test]
    fn the_own_site_comes_first() {
        let first_asks = |k, m, range, local: &[u8]| {
            let remote =
                SlotMask::first((k + m) as usize).iter().filter(|slot| !local.contains(&slot.0)).collect();
            let qualities = vec![PlaceQuality::Good; (k + m) as usize];
            asked(StripeRead::new(&codec(k, m, 0), &part(range), &qualities).with_remote(remote).step())
        };
        assert_eq!(first_asks(4, 6, 0..4 * SHARD, &[1, 4, 6, 8, 9]), [1, 4, 6, 8]);
        assert_eq!(first_asks(4, 2, 0..4 * SHARD, &[3, 5]), [3, 5, 0, 1]);
        assert_eq!(first_asks(4, 2, 0..4 * SHARD, &[2, 3]), [0, 1, 2, 3]);
        assert_eq!(first_asks(4, 6, 0..10, &[1, 4, 6, 8, 9]), [0]);
        assert_eq!(first_asks(1, 3, 0..10, &[2, 3]), [2]);
    }

    /// With local groups, the reconstruction of a shard reads 6 other shards, not 12.
    #[test]
    fn a_local_group_is_enough() {
        let mut read = StripeRead::new(&codec(12, 4, 2), &part(SHARD..SHARD + 10), &[PlaceQuality::Good; 16]);
        assert_eq!(asked(read.step()), [1]);
        read.failed(SlotIndex(1));
        assert_eq!(asked(read.step()), [0, 2, 3, 4, 5, 12]);
    }

    /// Without failures, a read asks only for the shards and blocks that hold wanted bytes.
    #[test]
    fn only_what_is_wanted_is_asked() {
        let mut one = read(SHARD + 10..SHARD + 20);
        assert_eq!(one.step(), Step::Ask(vec![(SlotIndex(1), Blocks { first: 0, end: 1 })]));
        assert_eq!(one.step(), Step::Wait);
        assert_eq!(asked(read(0..4 * SHARD).step()), [0, 1, 2, 3]);
    }

    /// A slow or failed shard costs one more request, and a late answer is still used.
    #[test]
    fn others_are_asked_for_slow_and_failed_ones() {
        let mut all = read(0..4 * SHARD);
        all.step();
        let whole = Blocks { first: 0, end: 3 };
        for slot in [0, 1, 2] {
            all.received(SlotIndex(slot), whole, Bytes::from(vec![slot; SHARD]));
        }
        assert_eq!(all.step(), Step::Wait);
        all.hedge();
        assert_eq!(asked(all.step()), [4]);
        assert_eq!(all.slow().iter().collect::<Vec<_>>(), [SlotIndex(3)]);
        all.failed(SlotIndex(4));
        assert_eq!(asked(all.step()), [5]);
        all.received(SlotIndex(3), whole, Bytes::from(vec![3; SHARD]));
        assert_eq!(all.step(), Step::Done);
    }

    /// Suspect places are asked late, and places that may miss the shard last. A read with too few places is
    /// lost.
    #[test]
    fn suspects_come_last() {
        let mut qualities = [PlaceQuality::Good; 6];
        qualities[0] = PlaceQuality::Suspect;
        qualities[1] = PlaceQuality::Missing;
        qualities[4] = PlaceQuality::Incomplete;
        let mut read = StripeRead::new(&codec(4, 2, 0), &part(0..4 * SHARD), &qualities);
        assert_eq!(asked(read.step()), [2, 3, 5, 4]);
        read.failed(SlotIndex(5));
        assert_eq!(asked(read.step()), [0]);
        read.failed(SlotIndex(4));
        assert_eq!(asked(read.step()), [1]);
        read.failed(SlotIndex(1));
        assert_eq!(read.step(), Step::Lost);
    }

    proptest! {
        /// With any order of answers, failures and hedges, the returned bytes are correct, and a read is lost
        /// only when fewer than `k` shards can answer.
        #[test]
        fn never_wrong_never_stuck(
            (start, end) in (0..4 * SHARD, 1..=4 * SHARD).prop_filter("range", |(a, b)| a < b),
            broken in prop::collection::btree_set(0..6_u8, 0..4),
            qualities in prop::collection::vec(0..4_usize, 6),
            order in prop::collection::vec(0..8_usize, 64),
            seed in any::<u8>(),
        ) {
            let codec = codec(4, 2, 0);
            let data: Vec<u8> = (0..4 * SHARD).map(|i| u8::try_from(i % 253).unwrap() ^ seed).collect();
            let shards = codec.encode(Bytes::from(data.clone())).unwrap().into_shards();
            let kinds = [PlaceQuality::Good, PlaceQuality::Incomplete, PlaceQuality::Suspect, PlaceQuality::Missing];
            let qualities: Vec<PlaceQuality> = qualities.into_iter().map(|quality| kinds[quality]).collect();
            let mut read = StripeRead::new(&codec, &part(start..end), &qualities);
            let mut in_flight: Vec<(SlotIndex, Blocks)> = Vec::new();
            let mut order = order.into_iter().cycle();
            for _ in 0..200 {
                match read.step() {
                    Step::Ask(asks) => { in_flight.extend(asks); continue; }
                    Step::Done => {
                        let bytes = read.assemble().unwrap().concat();
                        prop_assert!(bytes == data[start..end], "wrong bytes");
                        return Ok(());
                    }
                    Step::Lost => {
                        prop_assert!(broken.len() > 2);
                        return Ok(());
                    }
                    Step::Wait => {}
                }
                prop_assert!(!in_flight.is_empty(), "waits for nobody");
                let turn = order.next().unwrap();
                if turn == 7 {
                    read.hedge();
                    continue;
                }
                let (slot, blocks) = in_flight.swap_remove(turn % in_flight.len());
                if broken.contains(&slot.0) {
                    read.failed(slot);
                } else {
                    let bytes = shards[usize::from(slot.0)].slice(blocks.bytes(SHARD));
                    read.received(slot, blocks, bytes);
                }
            }
            prop_assert!(false, "no end");
        }
    }
}
