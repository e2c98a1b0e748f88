//! Obtains the shards of a run. They are copied from a disk that had the slot before, or reconstructed from as few other shards of
//! their stripes as possible. Among equally healthy donors, those at the same site and then the fastest are asked.
//!
//! A reconstructed shard must match the digests that the writer of its stripe left. When the digests do not match, one of the
//! source shards has a valid checksum and wrong content. The shard is then reconstructed without that source, whose node is told.

use std::time::Duration;

use bytes::Bytes;
use codec::{Codec, SlotMask, StripeDigests, digest};
use env::{AlignedBuf, Clock, DaemonEnv, Priority};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use proto::{DiskId, ErrorCode, Failure, ShardName, SlotIndex};
use tracing::debug;

use super::fetch::{Fetched, fetch};
use crate::membership::map::{DYING_LATENCY, DiskAt, Placement};
use crate::node::Node;
use crate::run::{ExpectedShard, bytes_of};
use crate::scrub::parity::expected_digests;
use crate::traffic::budget::MemoryPermit;

/// The memory of an obtained shard: the shard, and its copy that is written or read back.
const OWN_SHARDS: usize = 2;

/// The result of reconstructing a shard.
enum Decoded {
    /// The shard, with the right content.
    Right(Fetched),
    /// The shard has wrong content, because the source shards in these slots do.
    FromWrong(SlotMask),
}

/// The shards of a run, with the memory that they take.
pub(super) struct Obtained {
    pub(super) shards: Vec<Fetched>,
    _memory: MemoryPermit,
}

/// The search for the shards of one run.
pub(super) struct Search<'a, E: DaemonEnv> {
    pub(super) node: &'a Node<E>,
    pub(super) placement: &'a Placement,
    pub(super) codec: &'a Codec,
    /// The slot that misses the run, and its disk.
    pub(super) slot: SlotIndex,
    pub(super) disk: DiskId,
    pub(super) run: &'a [ExpectedShard],
    /// Slots that miss a shard of the extent.
    pub(super) missing: SlotMask,
    pub(super) priority: Priority,
}

impl<E: DaemonEnv> Search<'_, E> {
    /// Returns the shards, copied or reconstructed.
    ///
    /// A copy from a slow disk is the last resort. So is a copy with a valid checksum that does not match the digests of the stripe's
    /// writer, since the digests themselves may be wrong. Only a run of one shard takes such a copy.
    ///
    /// # Errors
    ///
    /// `NoSuchShard` if each disk that was asked has answered, and too few have their shards.
    pub(super) async fn obtain(&self) -> Result<Obtained, Failure> {
        let mut last_resorts = Vec::new();
        let mut has_unresponsive_source = false;
        for source in self.placement.copy_sources(self.slot) {
            if source.is_suspect() || self.latency(source.disk) >= DYING_LATENCY {
                last_resorts.push(source);
                continue;
            }
            match self.copy(source).await {
                Ok(copy) if self.is_as_written(&copy) => return Ok(copy),
                Ok(_) => last_resorts.push(source),
                Err(failure) => has_unresponsive_source |= !is_lack(&failure),
            }
        }
        let mut failure = match self.reconstruct().await {
            Ok(obtained) => return Ok(obtained),
            Err(failure) => failure,
        };
        // A doubtful copy is fetched again, since its memory was needed for the reconstruction.
        let mut doubtful = None;
        for source in last_resorts {
            match self.copy(source).await {
                Ok(copy) if self.is_as_written(&copy) => return Ok(copy),
                Ok(copy) if self.run.len() == 1 => doubtful = Some(copy.shards),
                Ok(_) => {}
                Err(failure) => has_unresponsive_source |= !is_lack(&failure),
            }
        }
        if has_unresponsive_source && is_lack(&failure) {
            failure.code = ErrorCode::Unavailable;
        }
        let shards = doubtful.ok_or(failure)?;
        Ok(Obtained { shards, _memory: self.reserve(OWN_SHARDS).await? })
    }

    fn latency(&self, disk: DiskId) -> Duration {
        self.node.repair.latencies.of(disk, self.node.env.clock().now())
    }

    fn is_as_written(&self, copy: &Obtained) -> bool {
        copy.shards.iter().all(|shard| is_as_written(self.codec, self.slot, shard))
    }

    /// Waits for the memory of this many shards of each stripe.
    async fn reserve(&self, shards: usize) -> Result<MemoryPermit, Failure> {
        self.node.repair.memory.spend(self.disk, shards.saturating_mul(bytes_of(self.run))).await
    }

    async fn copy(&self, source: &DiskAt) -> Result<Obtained, Failure> {
        let memory = self.reserve(OWN_SHARDS).await?;
        let shards = fetch(self.node, (source, self.slot), self.run, self.priority).await;
        let shards = shards.inspect_err(
            |error| debug!(shard = %self.run[0].name, disk = %source.disk, %error, "shard not copied"),
        )?;
        Ok(Obtained { shards, _memory: memory })
    }

    /// Reconstructs the shards from other shards of their stripes.
    async fn reconstruct(&self) -> Result<Obtained, Failure> {
        // The sources are dropped before the result is copied.
        let memory = self.reserve(self.codec.geometry().k() + 1).await?;
        let mut suspects: Vec<ShardName> = Vec::new();
        let mut shards = Vec::with_capacity(self.run.len());
        while let rest @ [_, ..] = &self.run[shards.len()..] {
            let wrong = suspects.iter().map(|suspect| suspect.slot).collect();
            let donors = self.gather(rest, wrong).await?;
            let mut donors = Vec::from_iter(donors.into_iter().map(|(slot, run)| (slot, run.into_iter())));
            for ExpectedShard { name, .. } in rest {
                let stripe =
                    Vec::from_iter(donors.iter_mut().filter_map(|(slot, run)| Some((*slot, run.next()?))));
                self.confirm_code(name, &stripe).await?;
                match self.decode(stripe)? {
                    Decoded::Right(shard) => shards.push(shard),
                    Decoded::FromWrong(wrong) => {
                        suspects.extend(wrong.iter().map(|slot| ShardName { slot, ..*name }));
                        break;
                    }
                }
            }
        }
        for suspect in suspects {
            self.node.scrub.suspects.push(suspect, self.node.options.queue_max);
        }
        Ok(Obtained { shards, _memory: memory })
    }

    /// The writer's digests fit only the right code. Without them, the leader's word is not enough.
    ///
    /// The question is about the codec that decodes. The placement may have been renewed since that was made, and name the true code.
    async fn confirm_code(&self, name: &ShardName, stripe: &[(SlotIndex, Fetched)]) -> Result<(), Failure> {
        let has_digests = expected_digests(self.codec, stripe.iter().map(|(_, shard)| &shard.hint)).is_some();
        if has_digests || self.node.membership.confirms_code(name.group, self.codec.geometry()).await {
            return Ok(());
        }
        let text = format!("shard {name}: no majority of the metadata servers confirms its erasure code");
        Err(Failure::new(ErrorCode::Unavailable, text))
    }

    /// Fetches the run from other slots that suffice to reconstruct this one, and from none that is known to be wrong. It
    /// asks as few as possible at once, and replaces each one that fails.
    async fn gather(
        &self,
        run: &[ExpectedShard],
        wrong: SlotMask,
    ) -> Result<Vec<(SlotIndex, Vec<Fetched>)>, Failure> {
        let name = run[0].name;
        let wanted = SlotMask::from_iter([self.slot]);
        let mut waiting = self.placement.donors(self.slot, self.missing, |disk| self.latency(disk));
        waiting.retain(|(slot, _)| !wrong.contains(*slot));
        let mut asked = FuturesUnordered::new();
        let mut came = SlotMask::EMPTY;
        let mut on_their_way = SlotMask::EMPTY;
        let mut gathered = Vec::new();
        let mut code = ErrorCode::NoSuchShard;
        loop {
            let candidates =
                came.iter().chain(on_their_way.iter()).chain(waiting.iter().map(|(slot, _)| *slot));
            let Some(sources) = self.codec.choose(candidates, wanted) else {
                let mut text = format!("shard {name}: {} other shards can be read, too few", came.len());
                if !wrong.is_empty() {
                    text += &format!("; those of slots {wrong:?} are not what they should be");
                }
                return Err(Failure::new(code, text));
            };
            if sources.difference(came).is_empty() {
                gathered.retain(|(slot, _): &(SlotIndex, _)| sources.contains(*slot));
                return Ok(gathered);
            }
            for (slot, disks) in waiting.extract_if(.., |(slot, _)| sources.contains(*slot)) {
                on_their_way.insert(slot);
                let answer = self.fetch_slot(slot, disks, run);
                asked.push(async move { (slot, answer.await) });
            }
            let Some((slot, answer)) = asked.next().await else { continue };
            on_their_way.remove(slot);
            match answer {
                Ok(shards) => {
                    came.insert(slot);
                    gathered.push((slot, shards));
                }
                Err(error) => {
                    debug!(shard = %name, %error, "donor has no shard");
                    if !is_lack(&error) {
                        code = ErrorCode::Unavailable;
                    }
                }
            }
        }
    }

    async fn fetch_slot(
        &self,
        slot: SlotIndex,
        disks: Vec<&DiskAt>,
        run: &[ExpectedShard],
    ) -> Result<Vec<Fetched>, Failure> {
        let mut reason = Failure::new(ErrorCode::NoSuchShard, "no disk to ask");
        for disk in disks {
            match fetch(self.node, (disk, slot), run, self.priority).await {
                Ok(shards) => return Ok(shards),
                Err(failure) if is_lack(&reason) => reason = failure,
                // An earlier disk has not answered, and may have the run.
                Err(_) => {}
            }
        }
        Err(reason)
    }

    fn decode(&self, donors: Vec<(SlotIndex, Fetched)>) -> Result<Decoded, Failure> {
        let internal = |text: String| Failure::new(ErrorCode::Internal, text);
        let tenant_tag = donors.first().map(|(_, shard)| shard.tenant_tag);
        let tenant_tag = tenant_tag.ok_or_else(|| internal("no shard to decode from".to_owned()))?;
        let hint = hint_of_stripe(donors.iter().map(|(slot, shard)| (*slot, &shard.hint)));
        let expected_digests = expected_digests(self.codec, donors.iter().map(|(_, shard)| &shard.hint));
        let mut shards: Vec<Option<Bytes>> = vec![None; self.codec.geometry().slots()];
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
            None => (fits(self.codec, shards, self.slot), SlotMask::EMPTY),
        };
        match (is_right, wrong.is_empty()) {
            (true, _) => Ok(Decoded::Right(Fetched { bytes, tenant_tag, hint })),
            (false, false) => Ok(Decoded::FromWrong(wrong)),
            (false, true) => Err(internal("the shard that was made does not fit its stripe".to_owned())),
        }
    }
}

/// Whether the disks have answered that they lack a shard. Another attempt would not help soon, unlike after a timeout.
fn is_lack(failure: &Failure) -> bool {
    matches!(failure.code, ErrorCode::NoSuchShard | ErrorCode::DamagedShard)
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
pub(super) fn is_as_written(codec: &Codec, slot: SlotIndex, copy: &Fetched) -> bool {
    let expected_digests = expected_digests(codec, std::iter::once(&copy.hint));
    expected_digests.is_none_or(|expected_digests| expected_digests.fits(slot, digest(&copy.bytes)))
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
                let slot = SlotIndex(u8::try_from(lost).unwrap());
                let mut shards = vec![None; all.len()];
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
        let none = Bytes::new();
        let a = Bytes::from("a");
        let b = Bytes::from("b");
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
