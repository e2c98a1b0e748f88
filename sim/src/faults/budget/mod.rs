//! Limits destructive faults to those that the cluster promises to tolerate, stripe by stripe.
//!
//! Lost data must always be a bug. So every fault that destroys durable data (the permanent loss of a disk or node, damage at
//! rest) asks the fault budget first, which refuses it if it would be one fault too many. Faults that keep flushed data (crashes, power
//! losses, disks that are absent for a while) need not ask.
//!
//! The fault budget does not trust any server. It reads the most recent metadata of all servers, and the actual contents of all disks. A
//! shard counts as *present* only if all these conditions hold:
//!
//! - The metadata promise it: the slot is complete (or its source still has the shard), and the shard is not recorded as missing.
//!   A shard that is being reconstructed does not count, since it may not be flushed yet.
//! - Its record on the disk is undamaged, and would stay so after a power loss, and after the loss of the node's index, whatever
//!   else is damaged ([`harm`]).
//! - The disk is in its machine. A disk that is absent for a while does not count, although it will return.
//!
//! **Committed extents.** A stripe may lose a shard only if `k` other shards are present. After repairs, this allows slightly more
//! faults than the receipts promise, and never fewer: data that can be decoded must be readable, and must be repaired.
//!
//! **Puts in progress.** If a disk dies after it has acknowledged a shard, the writer does not know this, and may commit with this
//! shard. A commit names at least `min_durable` durable slots. So of each extent that is on disks but not committed, at most
//! `min_durable - k` slots may ever be destroyed, counted over all faults. The fault budget does not guess the outcome of the
//! put: an extent that is never committed counts until its shards are dropped. Shards that are not on the disk when it dies are
//! not acknowledged.
//!
//! **Metadata that fall back.** If the only server that had applied an entry loses power, the other servers have an older state
//! than was reported: a slot may have moved, and its old shards may have been dropped. Until these servers have applied their
//! logs, nothing is destroyed.
//!
//! **Topology.** An operator can replace every lost disk in its place, during the storm or afterwards, so legal places exist again
//! in the end. But while a large share of all disks is down, the metadata service treats this as an outage and moves no slots. So
//! the number of lost disks must stay below this share of all disks that ever existed, after all replacements. The service
//! ignores lost disks without slots. The fault budget counts them, since slots may still move to a disk whose loss is not noticed yet.
//!
//! **Metadata servers** have their own limits in [`super::metas`].
//!
//! **Beyond the promises.** A plan may allow the loss of [`BEYOND`] more shards of each stripe. The fault budget records the affected
//! extents: they may be unreadable, but never return wrong bytes.

mod harm;
mod judge;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use env::{FileName, KvRead, Order};
use meta::state::db::tables;
use meta::state::leftover_disks;
use placement::{Profile, Slot, SlotState};
use proto::{DiskId, DiskUuid, ExtentId, GroupId, MetaId, NodeId, ShardName, SlotIndex, StripeIndex};
use simhost::DiskDevice;
use store::offline::RecordPlace;

use super::topology;
use crate::world::cluster::{Cluster, NodeHost};
use crate::world::oracle::{self, Committed, Disks, Metadata, shard_name};
use crate::world::process::lock;
use judge::{Stripe, Verdict, judge_stripe, judge_uncommitted};

/// For this time after a metadata server lost power, the logs are checked for entries that no server has applied.
const FALLEN_BACK: Duration = Duration::from_secs(60);
/// Number of additional shards of each stripe that a plan beyond the promises may destroy.
const BEYOND: u32 = 2;

/// The actual state of the cluster at one moment.
pub(super) struct View {
    metadata: Metadata,
    disks: Disks,
    committed: Vec<Committed>,
    /// Extents that are committed, or were deleted after their commit.
    known: BTreeSet<(GroupId, ExtentId)>,
    machines: BTreeMap<DiskUuid, Machine>,
    /// Shards that earlier damage may still destroy.
    endangered: BTreeSet<(DiskUuid, ShardName)>,
}

/// The machine and the device of a disk.
pub(super) struct Machine {
    pub(super) node: Arc<NodeHost>,
    pub(super) device: DiskDevice,
}

impl View {
    /// Reads the whole state without virtual time. `None` before the cluster exists.
    pub(super) fn now(cluster: &Cluster) -> Option<Self> {
        let metadata = oracle::latest(cluster)?;
        let disks = oracle::disks(cluster);
        let committed = metadata.committed();
        let mut known: BTreeSet<_> = committed.iter().map(|extent| (extent.group.id, extent.id)).collect();
        let garbage =
            metadata.rows.kv.scan(tables::GARBAGE, &tables::whole_table(), Order::Ascending, usize::MAX);
        known.extend(garbage.unwrap_or_default().iter().filter_map(|(key, _)| tables::extent_of(key).ok()));
        let nodes = cluster.nodes();
        let machine = |disk: &oracle::Surveyed| {
            let node = nodes.iter().find(|node| node.id == disk.node)?.clone();
            let device = node.process.host().disk(&disk.path)?;
            Some(Machine { node, device })
        };
        let machines =
            disks.by_uuid.iter().filter_map(|(uuid, disk)| Some((*uuid, machine(disk)?))).collect();
        let endangered = {
            let mut unrepaired = lock(&cluster.damage);
            disks.forget_repaired(&mut unrepaired);
            unrepaired.endangered.keys().copied().collect()
        };
        Some(Self { metadata, disks, committed, known, machines, endangered })
    }

    /// The id of the disk at this path, if it has been formatted.
    pub(super) fn uuid_at(&self, node: NodeId, path: &str) -> Option<DiskUuid> {
        let there = self.disks.by_uuid.iter().find(|(_, disk)| disk.node == node && disk.path == path);
        there.map(|(uuid, _)| *uuid)
    }

    /// All shards that are promised and present, with their disks.
    pub(super) fn promised(&self) -> Vec<(DiskUuid, ShardName)> {
        let mut all = Vec::new();
        for extent in &self.committed {
            for stripe in self.stripes_of(extent) {
                let shards = self.places(extent, stripe);
                all.extend(
                    shards
                        .filter(|(_, disk, shard)| self.is_there(*disk, shard))
                        .map(|(_, disk, shard)| (disk, shard)),
                );
            }
        }
        all
    }

    /// The place of a shard's record.
    pub(super) fn place(&self, disk: DiskUuid, shard: &ShardName) -> Option<RecordPlace> {
        self.disks.by_uuid.get(&disk)?.places.get(shard).cloned()
    }

    /// The records of all shards in a file.
    pub(super) fn records(&self, disk: DiskUuid, file: &FileName) -> Vec<RecordPlace> {
        let places = self.disks.by_uuid.get(&disk).map(|surveyed| surveyed.places.values());
        places.into_iter().flatten().filter(|place| place.file == *file).cloned().collect()
    }

    /// The machine of a disk.
    pub(super) fn machine(&self, disk: DiskUuid) -> Option<&Machine> {
        self.machines.get(&disk)
    }

    /// All present disks.
    pub(super) fn all_disks(&self) -> Vec<DiskUuid> {
        self.machines.keys().copied().collect()
    }

    /// Checks whether these disks may be lost permanently at the same time. If so, the loss is recorded.
    ///
    /// # Errors
    ///
    /// Describes the limit that would be exceeded.
    pub(super) fn lose(&self, cluster: &Cluster, lost: &BTreeSet<DiskUuid>) -> Result<(), String> {
        self.check_share(cluster, lost)?;
        let of = |disk: &DiskUuid| self.disks.by_uuid.get(disk).map(|surveyed| (*disk, surveyed));
        let all = lost.iter().filter_map(of);
        let hit = all.flat_map(|(disk, surveyed)| surveyed.shards.keys().map(move |shard| (disk, *shard)));
        self.destroy(cluster, &hit.collect())
    }

    /// Checks whether these shards may be damaged. If so, the damage is recorded.
    ///
    /// # Errors
    ///
    /// Describes the limit that would be exceeded.
    pub(super) fn damage(
        &mut self,
        cluster: &Cluster,
        disk: DiskUuid,
        shards: &BTreeSet<ShardName>,
    ) -> Result<(), String> {
        self.destroy(cluster, &shards.iter().map(|shard| (disk, *shard)).collect())?;
        if let Some(surveyed) = self.disks.by_uuid.get_mut(&disk).map(Arc::make_mut) {
            surveyed.shards.extend(shards.iter().map(|shard| (*shard, false)));
        }
        Ok(())
    }

    fn destroy(&self, cluster: &Cluster, hit: &BTreeSet<(DiskUuid, ShardName)>) -> Result<(), String> {
        if cluster.meta_lost_power_within(FALLEN_BACK) && oracle::has_more_in_logs(cluster, &self.metadata) {
            return Err("the metadata servers have not applied yet what is in their logs".to_owned());
        }
        let allowance = allowance(cluster);
        let mut destroyed = BTreeMap::new();
        let mut is_beyond = false;
        for (_, shard) in hit {
            *destroyed.entry((shard.group, shard.extent)).or_insert(0) |= bit(shard.slot);
        }
        let is_hit = |extent: &&Committed| destroyed.contains_key(&(extent.group.id, extent.id));
        for extent in self.committed.iter().filter(is_hit) {
            for stripe in self.stripes_of(extent) {
                let judged = self.stripe(extent, stripe, |disk, shard| hit.contains(&(disk, *shard)));
                match judge_stripe(judged, allowance) {
                    Verdict::Covered => {}
                    Verdict::Beyond => is_beyond = true,
                    Verdict::TooMuch => {
                        return Err(format!("extent {} stripe {stripe}: {judged:?}", extent.id));
                    }
                }
            }
        }
        let before = lock(&cluster.faults.past);
        for ((group, extent), slots) in destroyed.iter().filter(|(at, _)| !self.known.contains(at)) {
            let Some(profile) = self.profile_of(*group) else {
                return Err(format!("group {group} is unknown"));
            };
            let all = slots | before.get(&(*group, *extent)).copied().unwrap_or(0);
            match judge_uncommitted(all, profile.slots_needed(), profile.min_durable(), allowance) {
                Verdict::Covered => {}
                Verdict::Beyond => is_beyond = true,
                Verdict::TooMuch => return Err(format!("extent {extent} is being written: slots {all:#b}")),
            }
        }
        drop(before);
        remember(cluster, destroyed, is_beyond);
        Ok(())
    }

    /// The present shards of a stripe, and those that would be destroyed.
    fn stripe(
        &self,
        extent: &Committed,
        stripe: StripeIndex,
        is_hit: impl Fn(DiskUuid, &ShardName) -> bool,
    ) -> Stripe {
        let needed = self.profile_of(extent.group.id).map_or(usize::MAX, Profile::slots_needed);
        let mut judged = Stripe { needed, there: 0, hit: 0 };
        for (slot, disk, shard) in self.places(extent, stripe) {
            if self.is_there(disk, &shard) {
                judged.there |= bit(slot);
            }
        }
        for (slot, disk, shard) in self.possible_places(extent, stripe) {
            if self.is_whole(disk, &shard) && is_hit(disk, &shard) {
                judged.hit |= bit(slot);
            }
        }
        judged
    }

    fn stripes_of(&self, extent: &Committed) -> impl Iterator<Item = StripeIndex> + use<> {
        (0..self.metadata.stripes(extent)).map(StripeIndex)
    }

    /// The places at which the metadata promise the shards of a stripe.
    fn places(
        &self,
        extent: &Committed,
        stripe: StripeIndex,
    ) -> impl Iterator<Item = (SlotIndex, DiskUuid, ShardName)> {
        let promised = |slot: &Slot| match slot.state {
            SlotState::Whole => Some(slot.disk),
            SlotState::Rebuilding { source } => source,
        };
        let found = self.on_disks(extent, stripe, move |slot| promised(slot).into_iter().collect());
        found.into_iter().filter(|(slot, ..)| extent.missing & bit(*slot) == 0)
    }

    /// All places at which needed shards of the stripe may be. That includes the target disk of a move, and the former disks of a
    /// slot that is not promised: one of those may have the last copy.
    fn possible_places(
        &self,
        extent: &Committed,
        stripe: StripeIndex,
    ) -> Vec<(SlotIndex, DiskUuid, ShardName)> {
        let mut places =
            self.on_disks(extent, stripe, |slot| slot.source().into_iter().chain([slot.disk]).collect());
        let former = leftover_disks(&self.metadata.rows.kv, extent.group.id).unwrap_or_default();
        let kept = self.on_disks(extent, stripe, |_| former.iter().copied().collect());
        places.extend(kept.into_iter().filter(|(slot, ..)| !extent.is_promised(*slot)));
        places
    }

    fn on_disks(
        &self,
        extent: &Committed,
        stripe: StripeIndex,
        of: impl Fn(&Slot) -> Vec<DiskId>,
    ) -> Vec<(SlotIndex, DiskUuid, ShardName)> {
        let slots = (0_u8..).map(SlotIndex).zip(&extent.group.slots);
        let one = |(index, slot): (SlotIndex, &Slot)| {
            let shard = shard_name(extent.group.id, extent.id, stripe, index);
            let uuids = of(slot).into_iter().filter_map(|disk| self.metadata.disk_uuid(disk));
            uuids.map(|uuid| (index, uuid, shard)).collect::<Vec<_>>()
        };
        slots.flat_map(one).collect()
    }

    fn is_whole(&self, disk: DiskUuid, shard: &ShardName) -> bool {
        self.disks.by_uuid.get(&disk).is_some_and(|disk| disk.shards.get(shard) == Some(&true))
    }

    /// Returns true if the shard is intact, and would still be intact after a power loss.
    fn is_there(&self, disk: DiskUuid, shard: &ShardName) -> bool {
        let is_durable = || {
            let place = self.place(disk, shard)?;
            Some(self.machines.get(&disk)?.device.is_durable_to(&place.file, place.offset + place.bytes))
        };
        self.is_whole(disk, shard) && !self.endangered.contains(&(disk, *shard)) && is_durable() == Some(true)
    }

    fn profile_of(&self, group: GroupId) -> Option<&Profile> {
        let map = self.metadata.machine.map();
        map.profiles().get(&map.groups().get(&group)?.profile)
    }

    /// Checks that the share of lost disks will be small enough after all replacements.
    fn check_share(&self, cluster: &Cluster, lost: &BTreeSet<DiskUuid>) -> Result<(), String> {
        let map = self.metadata.machine.map();
        let is_down = |uuid: &DiskUuid| lost.contains(uuid) || !self.disks.by_uuid.contains_key(uuid);
        let down = map.disks().values().filter(|disk| is_down(&disk.uuid)).count();
        let places = places(cluster);
        if topology::is_held_back(down, places, out_share_max_percent()) {
            return Err(format!("{down} lost disks besides {places}: nobody would move their slots"));
        }
        Ok(())
    }
}

/// The largest share of disks that are down, in percent, at which the metadata service still marks them as out.
fn out_share_max_percent() -> u8 {
    meta::Options::new(MetaId(1), "").detection.out_share_max_percent
}

/// The number of disks after all replacements.
fn places(cluster: &Cluster) -> usize {
    let there: usize = super::victims::nodes(cluster).iter().map(|node| node.disks.len()).sum();
    let lost: usize = lock(&cluster.faults.lost).nodes.values().map(|(_, disks)| disks.len()).sum();
    there + lost
}

fn allowance(cluster: &Cluster) -> u32 {
    if cluster.plan.beyond { BEYOND } else { 0 }
}

fn remember(cluster: &Cluster, destroyed: BTreeMap<(GroupId, ExtentId), u32>, is_beyond: bool) {
    let mut past = lock(&cluster.faults.past);
    for (extent, slots) in destroyed {
        *past.entry(extent).or_insert(0) |= slots;
    }
    if is_beyond {
        cluster.world.probe("more was destroyed than is promised to be harmless");
    }
}

fn bit(slot: SlotIndex) -> u32 {
    1_u32.checked_shl(slot.0.into()).unwrap_or(0)
}
