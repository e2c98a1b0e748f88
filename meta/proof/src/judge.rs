//! Decides what the answers of the disks mean for an extent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use codec::{Agreement, Codec, ExtentLayout, Geometry, agreement};
use placement::{
    ClusterMap, Profile, Slot, SlotState, Tolerance, check_group, slot_bit, slot_indices, tolerance,
};
use proto::{DiskId, Epoch, ExtentId, GroupId, InvalidInput, ProfileId, wire};

use crate::report::{Counts, Fault, Finding, ShardFault, Tolerated};

/// A committed extent.
#[derive(Clone, Copy)]
pub(crate) struct Extent {
    pub(crate) id: ExtentId,
    pub(crate) layout: ExtentLayout,
    /// The slots that lack shards according to the metadata, as bits.
    pub(crate) missing: u32,
}

/// The answer of a disk about a shard.
#[derive(Clone, Copy)]
pub(crate) struct Answer {
    pub(crate) disk: u32,
    /// The digest is `None` for a shard that was listed, but not read.
    pub(crate) digest: Result<Option<u64>, Fault>,
}

/// The evidence about one extent.
pub(crate) struct Evidence {
    pub(crate) extent: Extent,
    pub(crate) counts: Counts,
    pub(crate) faults: Vec<ShardFault>,
    /// For the distinct states of stripes: the disk of each slot, and the slots that do not count, as bits.
    states: BTreeSet<(Vec<u32>, u32)>,
}

impl Evidence {
    pub(crate) fn new(extent: Extent) -> Self {
        let (bytes, stripes) = (extent.layout.extent_bytes(), extent.layout.stripes().into());
        let counts = Counts { extents: 1, bytes, stripes, ..Counts::default() };
        Self { extent, counts, faults: Vec::new(), states: BTreeSet::new() }
    }

    /// Adds the answers about a stripe, by slot.
    pub(crate) fn add(&mut self, codec: &Codec, stripe: u32, is_sampled: bool, answers: &[Answer]) {
        let digests: Vec<_> = answers.iter().map(|answer| answer.digest.ok().flatten()).collect();
        let faults =
            answers.iter().enumerate().filter_map(|(slot, answer)| Some((answer.digest.err()?, Some(slot))));
        let wrong = (is_sampled && agreement(codec, None, &digests) == Agreement::None)
            .then(|| (Fault::Wrong, wrong_slot(codec, &digests)));
        let (k, mut unusable) = (codec.geometry().k(), 0);
        for (kind, slot) in faults.chain(wrong) {
            // A get trusts valid checksums, so it does not avoid a wrong data shard or a wrong copy.
            let avoided = slot.filter(|slot| kind != Fault::Wrong || (k > 1 && *slot >= k));
            unusable |= avoided.and_then(|slot| slot_indices().nth(slot)).map_or(u32::MAX, slot_bit);
            if !self.faults.iter().any(|known| (known.kind, known.slot) == (kind, slot)) {
                self.faults.push(ShardFault {
                    kind,
                    stripe,
                    slot,
                    disk: slot.map(|slot| answers[slot].disk),
                });
            }
        }
        let shard_bytes = self.extent.layout.shard_bytes(proto::StripeIndex(stripe)).unwrap_or(0);
        self.counts.bytes_read += (digests.iter().flatten().count() * shard_bytes) as u64;
        self.counts.stripes_sampled += u64::from(is_sampled);
        self.counts.stripes_failed += u64::from(is_sampled && unusable != 0);
        self.states.insert((answers.iter().map(|answer| answer.disk).collect(), unusable));
    }
}

/// The only slot without which the other shards fit together.
fn wrong_slot(codec: &Codec, digests: &[Option<u64>]) -> Option<usize> {
    let mut candidates = (0..digests.len()).filter(|slot| {
        let mut others = digests.to_vec();
        others[*slot] = None;
        agreement(codec, None, &others) != Agreement::None
    });
    candidates.next().filter(|_| candidates.next().is_none())
}

/// A placement group at one moment.
pub(crate) struct GroupView {
    pub(crate) id: GroupId,
    pub(crate) places: Vec<wire::Place>,
    pub(crate) codec: Codec,
    map: Arc<ClusterMap>,
    profile: Profile,
}

impl GroupView {
    pub(crate) fn new(map: Arc<ClusterMap>, placement: wire::Placement) -> Result<Self, InvalidInput> {
        let geometry = Geometry::of_placement(&placement)?;
        let wire::Placement { group, profile, places, .. } = placement;
        let profile =
            map.profiles().get(&ProfileId(profile)).filter(|_| places.len() == geometry.slots()).cloned();
        let profile =
            profile.ok_or_else(|| InvalidInput::new(format!("group {group} does not fit its profile")))?;
        Ok(Self { id: GroupId(group), places, codec: Codec::new(geometry), map, profile })
    }

    /// The broken rules, for a stripe on these disks. A move between two legal placements breaks none.
    fn violations(&self, found: &[Slot]) -> Vec<String> {
        let check = |slots: &[Slot]| check_group(&self.map, &self.profile, slots);
        let source =
            |place: &wire::Place| if place.source_disk == 0 { place.disk } else { place.source_disk };
        let checked = check(&slots(self.places.iter().map(|place| place.disk)))
            .and_then(|()| check(found).or_else(|_| check(&slots(self.places.iter().map(source)))));
        checked.err().iter().flatten().map(ToString::to_string).collect()
    }
}

fn slots(disks: impl Iterator<Item = u32>) -> Vec<Slot> {
    disks
        .map(|disk| Slot { disk: DiskId(disk), state: SlotState::Whole, since_epoch: Epoch(1), task: None })
        .collect()
}

impl From<Tolerance> for Tolerated {
    fn from(Tolerance { disks, nodes, racks, sites, further_disks, .. }: Tolerance) -> Self {
        Self { disks, nodes, racks, sites, further_disks }
    }
}

/// The results so far.
pub(crate) struct Tally {
    pub(crate) counts: Counts,
    pub(crate) tolerance: Tolerance,
    /// The key begins with `readable`, so that unreadable extents are kept first.
    pub(crate) findings: BTreeMap<(bool, GroupId, ExtentId), Finding>,
    findings_max: usize,
}

impl Tally {
    pub(crate) fn new(findings_max: usize) -> Self {
        Self {
            counts: Counts::default(),
            tolerance: Tolerance::UNLIMITED,
            findings: BTreeMap::new(),
            findings_max,
        }
    }

    /// Judges extents of one group.
    pub(crate) fn add(&mut self, view: &GroupView, extents: Vec<Evidence>) {
        let mut judged = BTreeMap::new();
        for Evidence { extent, counts, faults, states } in extents {
            let (mut worst, mut violations) = (Tolerance::UNLIMITED, BTreeSet::new());
            for state in states {
                let (tolerated, broken) = judged.entry(state).or_insert_with_key(|(disks, unusable)| {
                    let found = slots(disks.iter().copied());
                    (tolerance(&view.map, &view.profile, &found, *unusable), view.violations(&found))
                });
                worst = worst.min_of(*tolerated);
                violations.extend(broken.iter().cloned());
            }
            self.counts.add(&counts);
            self.tolerance = self.tolerance.min_of(worst);
            if worst.readable && faults.is_empty() && violations.is_empty() {
                continue;
            }
            self.counts.extents_degraded += u64::from(worst.readable);
            self.counts.extents_unreadable += u64::from(!worst.readable);
            let finding = Finding {
                group: view.id.0,
                extent: extent.id.to_string(),
                readable: worst.readable,
                tolerates: worst.into(),
                faults,
                violations: violations.into_iter().collect(),
                objects: Vec::new(),
            };
            self.findings.insert((worst.readable, view.id, extent.id), finding);
        }
        self.drop_excess();
    }

    pub(crate) fn merge(&mut self, other: Self) {
        self.counts.add(&other.counts);
        self.tolerance = self.tolerance.min_of(other.tolerance);
        self.findings.extend(other.findings);
        self.drop_excess();
    }

    fn drop_excess(&mut self) {
        while self.findings.len() > self.findings_max {
            self.findings.pop_last();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One spare shard shows that a stripe is wrong, and only a second one shows where.
    #[test]
    fn wrong_shards_are_named_only_with_evidence() {
        for (k, m) in [(4, 2), (1, 2), (2, 1), (1, 1)] {
            let codec = Codec::new(Geometry::new(k, m, 65_536).unwrap());
            for slot in 0..codec.geometry().slots() {
                let mut digests = vec![Some(0); codec.geometry().slots()];
                digests[slot] = Some(1);
                assert_eq!(wrong_slot(&codec, &digests), (m > 1).then_some(slot), "{k} + {m}");
            }
        }
    }
}
