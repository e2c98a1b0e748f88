//! The repair of an extent's shards, in [runs](crate::run).
//!
//! A run is [obtained](super::obtain) from other disks, and written through the store with one flush. Before the repair counts, the
//! run is read back from the disk and compared. When a run fails, its shards are tried one by one, so a stripe that cannot be
//! repaired does not stop the others. It is recorded in the [`Quarantine`](super::quarantine::Quarantine), and its extent has to be
//! tried again.
//!
//! The queues of the disks set the pace. The metadata service may [limit](super::limit) the rate, too.
//!
//! The caller holds the group's lock, and has asked for the extent under that lock.

use codec::{Codec, SlotMask};
use env::{Clock, DaemonEnv, Priority};
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use proto::{DiskId, ErrorCode, ExtentId, Failure, ShardName, SlotIndex, wire};

use super::fetch::Fetched;
use super::limit::{self, Urgency};
use super::obtain::{Search, is_as_written};
use crate::disks::StoreOf;
use crate::membership::map::Placement;
use crate::node::Node;
use crate::repair::damage::Loss;
use crate::run::{ExpectedShard, bytes_of, names_of, runs, shards_of};
use crate::traffic::budget::Budget;
use store::{NewShard, Presence, StoreError};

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

/// The state of a shard on the disk that is repaired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Found {
    Whole,
    /// The shard is damaged, or has another length.
    Wrong,
    Absent,
}

/// Repairs the shards of one slot of one group.
pub(crate) struct ShardRepairer<'a, E: DaemonEnv> {
    node: &'a Node<E>,
    store: &'a StoreOf<E>,
    placement: &'a Placement,
    slot: SlotIndex,
    codec: Codec,
    /// Bounds the bytes of the runs that are under way.
    in_flight: Budget,
}

impl<'a, E: DaemonEnv> ShardRepairer<'a, E> {
    pub(crate) fn new(
        node: &'a Node<E>,
        store: &'a StoreOf<E>,
        placement: &'a Placement,
        slot: SlotIndex,
    ) -> Self {
        let run_bytes = node.options.run_bytes.max(placement.geometry.shard_bytes());
        let bytes = run_bytes.saturating_mul(node.options.limits.repair.runs_in_flight);
        let in_flight = Budget::new(bytes as u64, usize::MAX);
        Self { node, store, placement, slot, codec: Codec::new(placement.geometry), in_flight }
    }

    /// Ensures that the slot has every shard of the extent, whole and durable. Whole shards stay, and damaged ones are replaced.
    ///
    /// # Errors
    ///
    /// The first failure, when a shard cannot be obtained from any disk or cannot be written. The other shards are
    /// repaired all the same, unless the disk itself fails or many stripes do. Repaired shards stay.
    pub(crate) async fn repair_extent(&self, extent: ExtentToRepair) -> Result<(), Failure> {
        let shards = self.shards_of(extent)?;
        let runs = Vec::from_iter(
            runs(&shards, self.node.options.run_bytes).map(|run| self.repair_or_split(run, extent.missing)),
        );
        let limits = &self.node.options.limits.repair;
        let mut outcomes = stream::iter(runs).buffer_unordered(limits.runs_in_flight);
        let mut failures = Vec::new();
        while failures.len() < limits.failed_stripes
            && let Some(outcome) = outcomes.next().await
        {
            failures.extend(outcome?);
        }
        failures.into_iter().next().map_or(Ok(()), Err)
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
        for run in runs(&self.shards_of(extent)?, self.node.options.run_bytes).collect::<Vec<_>>() {
            if !self.check(run, Priority::Repair).await?.iter().all(|found| *found == Found::Whole) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn shards_of(&self, extent: ExtentToRepair) -> Result<Vec<ExpectedShard>, Failure> {
        let layout = self.placement.geometry.extent(extent.length)?;
        Ok(shards_of(self.placement.group, extent.extent, self.slot, layout))
    }

    fn disk(&self) -> DiskId {
        self.placement.place(self.slot).map_or(DiskId(0), |place| place.at.disk)
    }

    /// Repairs a run, or else each of its shards. Returns the failures of stripes. A failure of the disk is an error.
    async fn repair_or_split(
        &self,
        run: &[ExpectedShard],
        missing: SlotMask,
    ) -> Result<Vec<Failure>, Failure> {
        let quarantine = &self.node.repair.quarantine;
        let _place = self.in_flight.spend(bytes_of(run)).await?;
        let mut parts = vec![run];
        let mut failures = Vec::new();
        while failures.len() < self.node.options.limits.repair.failed_stripes
            && let Some(part) = parts.pop()
        {
            match (self.repair_run(part, missing).await, part) {
                (Ok(()), _) => part.iter().for_each(|shard| quarantine.made(self.disk(), &shard.name)),
                (Err(failure), _) if is_of_disk(&failure) => return Err(failure),
                (Err(failure), [shard]) => {
                    quarantine.failed(self.disk(), shard.name, &failure);
                    failures.push(failure);
                }
                (Err(_), _) => parts.extend(part.chunks(1).rev()),
            }
        }
        Ok(failures)
    }

    async fn check(&self, run: &[ExpectedShard], priority: Priority) -> Result<Vec<Found>, Failure> {
        let _memory = self.node.repair.memory.spend(self.disk(), bytes_of(run)).await?;
        let presences = self.store.check_run(&names_of(run), priority).await;
        let found = |(shard, presence): (&ExpectedShard, Result<Presence, StoreError>)| {
            Ok(match presence? {
                Presence::Whole(stat) if stat.shard_bytes as usize == shard.bytes => Found::Whole,
                Presence::Whole(_) | Presence::Damaged => Found::Wrong,
                Presence::Absent => Found::Absent,
            })
        };
        run.iter().zip(presences).map(found).collect()
    }

    /// Repairs those shards of the run that are not whole.
    async fn repair_run(&self, run: &[ExpectedShard], missing: SlotMask) -> Result<(), Failure> {
        let Self { node, placement, slot, ref codec, .. } = *self;
        // The newest placement counts, since an extent may take so long that other disks fail meanwhile.
        let priority = Urgency::of(&limit::newest(node, placement, slot), slot, missing).priority();
        let found = self.check(run, priority).await?;
        // A rebuilding slot takes writes, so a client may have written other bytes under the name of a committed shard.
        let is_rebuilding = placement.place(slot).is_some_and(|place| place.rebuilding);
        let is_needed = |found: &Found| is_rebuilding || *found != Found::Whole;
        let Some((first, last)) = found.iter().position(is_needed).zip(found.iter().rposition(is_needed))
        else {
            return Ok(());
        };
        let run = &run[first..=last];
        let found = &found[first..=last];
        let placement = &limit::admit(node, placement, (slot, missing), bytes_of(run) as u64).await;
        let priority = Urgency::of(placement, slot, missing).priority();
        let search = Search { node, placement, codec, slot, disk: self.disk(), run, missing, priority };
        let obtained = match search.obtain().await {
            Ok(obtained) => obtained,
            Err(_) if found == [Found::Whole] => return Ok(()),
            Err(failure) => return Err(failure),
        };
        let mut to_write = Vec::new();
        for ((shard, found), right) in run.iter().zip(found).zip(&obtained.shards) {
            if *found == Found::Whole && !self.is_refuted(shard.name, right, priority).await? {
                continue;
            }
            if *found != Found::Absent {
                // The old shard is deleted only when its replacement is ready.
                self.store.delete(shard.name).await?;
            }
            to_write.push((shard.name, right));
        }
        let writes = Vec::from_iter(to_write.iter().map(|(name, shard)| self.write(*name, shard, priority)));
        let written = join_all(writes).await;
        let mut stored = Vec::new();
        let mut outcome = Ok(());
        for (shard, result) in to_write.into_iter().zip(written) {
            stored.extend(result.is_ok().then_some(shard));
            outcome = outcome.and(result);
        }
        outcome.and(self.read_back(&stored, priority).await)
    }

    /// Whether the shard on this disk differs from one that was `obtained` elsewhere and has its writer's digest.
    async fn is_refuted(
        &self,
        name: ShardName,
        obtained: &Fetched,
        priority: Priority,
    ) -> Result<bool, Failure> {
        if !is_as_written(&self.codec, self.slot, obtained) {
            return Ok(false);
        }
        let found = self.store.read(name, 0, 0, priority).await?;
        Ok(found.bytes != obtained.bytes
            || found.tenant_tag != obtained.tenant_tag
            || found.hint != obtained.hint)
    }

    async fn write(&self, name: ShardName, obtained: &Fetched, priority: Priority) -> Result<(), Failure> {
        let mut shard = NewShard::new(name, self.placement.epoch, obtained.tenant_tag, obtained.bytes.len())?;
        shard = shard.with_code(self.placement.code()).with_hint(obtained.hint.clone())?;
        shard.push(&obtained.bytes)?;
        self.store.put(shard.seal()?, priority).await?;
        Ok(())
    }

    /// Checks that the disk returns the repaired shards as they were written. A disk that returns other bytes is reported.
    async fn read_back(&self, written: &[(ShardName, &Fetched)], priority: Priority) -> Result<(), Failure> {
        let names = Vec::from_iter(written.iter().map(|(name, _)| *name));
        let mut outcome = Ok(());
        for ((name, shard), read) in written.iter().zip(self.store.read_run(&names, priority).await) {
            match read {
                Ok(read) if read.bytes == shard.bytes => {
                    self.node.repair.made.note(
                        self.disk(),
                        read.bytes.len() as u64,
                        self.node.env.clock().now(),
                    );
                }
                Ok(_) | Err(StoreError::Damaged { .. }) => {
                    // The shard must not stay: the next attempt would find it damaged, or be refused because of a conflict.
                    self.store.delete(*name).await?;
                    self.node.repair.lost.push(self.disk(), name, Loss::Damaged);
                    let text = format!("shard {name}: the disk returns other bytes than were written");
                    outcome = outcome.and(Err(Failure::new(ErrorCode::DamagedShard, text)));
                }
                Err(error) => outcome = outcome.and(Err(error.into())),
            }
        }
        outcome
    }
}

/// Is the disk or its free space the cause, and not this stripe?
pub(crate) fn is_of_disk(failure: &Failure) -> bool {
    matches!(failure.code, ErrorCode::DiskFull | ErrorCode::DiskFailed | ErrorCode::Overloaded)
}
