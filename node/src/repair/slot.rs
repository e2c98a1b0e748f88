//! The rebuild of a slot: repairs all shards that the slot misses since its disk took it over.
//!
//! The extents of the group are repaired in the order of their ids, several at once. So one extent can proceed while
//! another one waits for donors, for the disk or for its flush. The memory for repairs bounds them together. Each hold
//! of the group's lock covers few bytes, so that other users of the lock get it soon.
//!
//! An attempt continues where the one before broke off. Extents that fail are tried again at the end of the attempt,
//! and then in the next one. The slot is whole once no extent is left.
//!
//! After a restore of the metadata, a slot may have any number of extents whose shards are gone. They must not hold up the
//! extents behind them. So an extent that the other disks lack is no failure: it is reported as missing at once.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use codec::Geometry;
use env::DaemonEnv;
use futures_util::{StreamExt, stream};
use proto::{DiskId, Epoch, ErrorCode, ExtentId, Failure, SlotIndex, Timestamp, wire};
use tracing::info;

use crate::disks::StoreOf;
use crate::limits::RepairLimits;
use crate::membership::map::Placement;
use crate::node::Node;
use crate::repair::limit;
use crate::repair::rebuild::{ExtentToRepair, ShardRepairer, is_of_disk};
use crate::repair::resume::Progress;

/// One attempt to rebuild a slot.
pub(crate) struct SlotRebuild<'a, E: DaemonEnv> {
    node: &'a Node<E>,
    disk: DiskId,
    store: StoreOf<E>,
    placement: Placement,
    slot: SlotIndex,
    /// Extents that failed in this attempt, with their failures.
    failed: Vec<(ExtentId, Failure)>,
    is_full: AtomicBool,
}

impl<'a, E: DaemonEnv> SlotRebuild<'a, E> {
    pub(crate) fn new(
        node: &'a Node<E>,
        disk: DiskId,
        store: StoreOf<E>,
        placement: Placement,
        slot: SlotIndex,
    ) -> Self {
        Self { node, disk, store, placement, slot, failed: Vec::new(), is_full: AtomicBool::new(false) }
    }

    /// Repairs the missing shards, from `progress` on. Returns the epoch under which the slot is whole, or `None` when
    /// the slot has moved to another disk.
    ///
    /// # Errors
    ///
    /// When an extent cannot be repaired for now. All others were repaired, unless the disk failed or too many extents did.
    pub(crate) async fn run(mut self, progress: &mut Progress) -> Result<Option<Epoch>, Failure> {
        let (group, slot, disk) = (self.placement.group, self.slot, self.disk);
        if *progress == Progress::default() {
            info!(%group, %slot, %disk, "rebuild begins");
        }
        let mut is_here = true;
        while is_here && !progress.at_end {
            is_here = self.page(progress).await?;
        }
        if is_here {
            self.make_left(progress).await?;
            info!(%group, %slot, %disk, "rebuild is whole");
        }
        self.node.repair.quarantine.forget(disk, group, slot, None);
        Ok(is_here.then_some(self.placement.epoch))
    }

    /// Repairs the next extents. Returns false when the slot has moved to another disk.
    async fn page(&mut self, progress: &mut Progress) -> Result<bool, Failure> {
        let (node, group) = (self.node, self.placement.group);
        limit::pay_debt(node, &self.placement, self.slot).await;
        self.check_pause()?;
        let _alone = node.groups.lock(group).await;
        let limits = &node.options.limits;
        let page =
            node.group_extents(group, progress.after, limits.pages.rebuild_extents, Timestamp::ZERO).await?;
        let parse = |found| ExtentToRepair::parse(found, &self.placement);
        let mut extents: Vec<ExtentToRepair> = page.extents.iter().map(parse).collect::<Result<_, _>>()?;
        let held_bytes_max = limits.repair.held_runs.saturating_mul(node.options.run_bytes);
        let held = held_at_once(&extents, self.placement.geometry, held_bytes_max as u64)?;
        let at_end = !page.more && held == extents.len();
        extents.truncate(held);
        let last = extents.last().map(|extent| extent.extent);
        self.make_all(extents, progress).await?;
        progress.after = last.or(progress.after);
        progress.at_end = at_end;
        if let Some(newer) = node.membership.placement(group) {
            self.placement = self.placement.clone().renewed(newer);
        }
        self.check_pause()?;
        Ok(self.placement.has(self.slot, self.disk))
    }

    fn check_pause(&self) -> Result<(), Failure> {
        let newest = limit::newest(self.node, &self.placement, self.slot);
        if newest.place(self.slot).is_some_and(|place| place.is_paused) {
            let text = format!("slot {} of group {} goes on when its task does", self.slot, newest.group);
            return Err(Failure::new(ErrorCode::Unavailable, text));
        }
        Ok(())
    }

    /// Repairs these extents, several at once. `progress` follows in their order.
    async fn make_all(
        &mut self,
        extents: Vec<ExtentToRepair>,
        progress: &mut Progress,
    ) -> Result<(), Failure> {
        let Self { node, disk, ref store, ref placement, slot, ref mut failed, ref is_full } = *self;
        let maker = ShardRepairer::new(node, store, placement, slot);
        let make = |extent: ExtentToRepair| {
            let maker = &maker;
            async move {
                // Extents that the slot is known to miss have jobs of their own, which fill and report them one by one.
                let is_known = extent.missing.contains(slot);
                let made = if is_known { Ok(true) } else { make_if_possible(maker, extent, is_full).await };
                (extent.extent, made)
            }
        };
        let limits = &node.options.limits.repair;
        let mut outcomes = stream::iter(extents).map(make).buffered(limits.extents_in_flight);
        let mut left_out = Vec::new();
        while let Some((extent, made)) = outcomes.next().await {
            match made {
                Ok(true) => {}
                Ok(false) => left_out.push(extent),
                Err(failure) => {
                    if !is_of_disk(&failure) && !progress.leave(extent, limits.remembered_extents) {
                        // The metadata remembers the extents for which the node has no room.
                        left_out.push(extent);
                    }
                    // The extents must be reported before the cursor passes them.
                    report_left_out(node, disk, placement, slot, std::mem::take(&mut left_out)).await?;
                    note_failed(failed, extent, failure, limits)?;
                }
            }
            if left_out.is_empty() {
                progress.after = progress.after.max(Some(extent));
            }
        }
        report_left_out(node, disk, placement, slot, left_out).await
    }

    /// Reports quarantined extents as missing, so that one stripe that cannot be repaired does not keep the slot from
    /// being whole. From then on they are tried again like every extent that the slot misses. Former disks keep the
    /// shards that only they have.
    async fn give_up(&mut self, progress: &mut Progress) -> Result<(), Failure> {
        let Self { node, disk, ref placement, slot, ref mut failed, .. } = *self;
        let quarantine = &node.repair.quarantine;
        // A full quarantine takes no further shard, so the slot would wait for ever.
        let is_full = quarantine.is_full();
        let is_aside = |extent: &ExtentId| is_full || quarantine.has(disk, placement.group, slot, *extent);
        let given_up: BTreeSet<ExtentId> = progress.left.iter().copied().filter(is_aside).collect();
        report_left_out(node, disk, placement, slot, given_up.iter().copied().collect()).await?;
        progress.left.retain(|extent| !given_up.contains(extent));
        failed.retain(|(extent, _)| !given_up.contains(extent));
        Ok(())
    }

    /// Tries again the extents that failed in earlier attempts, if they still exist.
    async fn make_left(&mut self, progress: &mut Progress) -> Result<(), Failure> {
        self.give_up(progress).await?;
        let failed_now: BTreeSet<ExtentId> = self.failed.iter().map(|(extent, _)| *extent).collect();
        for extent in progress.left.clone() {
            if failed_now.contains(&extent) {
                continue;
            }
            let _alone = self.node.groups.lock(self.placement.group).await;
            let before = extent.0.checked_sub(1).map(ExtentId);
            let page = self.node.group_extents(self.placement.group, before, 1, Timestamp::ZERO).await?;
            let found = page
                .extents
                .first()
                .map(|found| ExtentToRepair::parse(found, &self.placement))
                .transpose()?;
            let left = self.failed.len();
            self.make_all(found.filter(|found| found.extent == extent).into_iter().collect(), progress)
                .await?;
            if self.failed.len() == left {
                progress.left.remove(&extent);
            }
        }
        self.give_up(progress).await?;
        match self.failed.pop() {
            None => Ok(()),
            Some((extent, Failure { code, message, .. })) => {
                let left = progress.left.len();
                let text =
                    format!("{left} extents of the slot cannot be made for now, such as {extent}: {message}");
                Err(Failure::new(code, text))
            }
        }
    }
}

/// The number of extents, from the first on, that are repaired under one hold of the lock. It is at least one, if there is any.
fn held_at_once(extents: &[ExtentToRepair], geometry: Geometry, bytes_max: u64) -> Result<usize, Failure> {
    let mut bytes = 0u64;
    for (count, extent) in extents.iter().enumerate() {
        if bytes >= bytes_max {
            return Ok(count);
        }
        bytes = bytes.saturating_add(geometry.extent(extent.length)?.slot_bytes());
    }
    Ok(extents.len())
}

/// Repairs an extent for a rebuild. Returns false when it has to be left out, because its shards are gone or the disk
/// `is_full`. While another disk still has the slot's shards, a full disk leaves nothing out, since that disk keeps them until
/// all are here.
async fn make_if_possible<E: DaemonEnv>(
    maker: &ShardRepairer<'_, E>,
    extent: ExtentToRepair,
    is_full: &AtomicBool,
) -> Result<bool, Failure> {
    if is_full.load(Ordering::Relaxed) {
        return maker.has_extent(extent).await;
    }
    match maker.repair_extent(extent).await {
        Ok(()) => Ok(true),
        Err(error) if error.code == ErrorCode::NoSuchShard => Ok(false),
        Err(error) if error.code == ErrorCode::DiskFull && !maker.has_source() => {
            is_full.store(true, Ordering::Relaxed);
            Ok(false)
        }
        Err(error) => Err(error),
    }
}

/// Records a failed extent, so that the rebuild continues without it. Returns the failure when the disk itself fails,
/// or when too many extents do.
fn note_failed(
    failed: &mut Vec<(ExtentId, Failure)>,
    extent: ExtentId,
    failure: Failure,
    limits: &RepairLimits,
) -> Result<(), Failure> {
    if is_of_disk(&failure) {
        return Err(failure);
    }
    failed.push((extent, failure.clone()));
    if failed.len() < limits.failed_extents { Ok(()) } else { Err(failure) }
}

/// Reports extents that the slot misses. They are filled when that is possible, on this disk or on a later disk of the slot.
async fn report_left_out<E: DaemonEnv>(
    node: &Node<E>,
    disk: DiskId,
    placement: &Placement,
    slot: SlotIndex,
    extents: Vec<ExtentId>,
) -> Result<(), Failure> {
    if extents.is_empty() {
        return Ok(());
    }
    let group = placement.group;
    info!(%group, %slot, %disk, extents = extents.len(), "rebuild leaves out what cannot be made for now");
    let item = |extent: ExtentId| wire::SlotFilled {
        group: group.0,
        extent: extent.to_wire(),
        slot: u32::from(slot.0),
        disk: disk.0,
        epoch: placement.epoch.0,
    };
    let lost = extents.into_iter().map(item).collect();
    let report = wire::ReportWork { node: node.options.id.0, lost, ..Default::default() };
    node.membership.ask(report).await.map(drop)
}

#[cfg(test)]
mod tests {
    use codec::SlotMask;

    use super::*;

    /// A rebuild continues without extents that cannot be repaired, up to a bound. It ends when the disk itself fails.
    #[test]
    fn failed_extents_have_a_bound() {
        let limits = crate::Limits::DEFAULT.repair;
        let mut failed = Vec::new();
        let mut note = |extent, code| {
            note_failed(&mut failed, ExtentId(extent), Failure::new(code, "x"), &limits).is_ok()
        };
        let noted = (1..100).take_while(|extent| note(*extent, ErrorCode::Unavailable)).count();
        assert_eq!(noted, limits.failed_extents - 1);
        let mut failed = Vec::new();
        let broken = Failure::new(ErrorCode::DiskFailed, "x");
        assert!(note_failed(&mut failed, ExtentId(1), broken, &limits).is_err());
    }

    /// One hold of the lock covers a bounded number of the slot's bytes, whatever the lengths of extents, and at least
    /// one extent.
    #[test]
    fn holds_have_a_bound() {
        let geometry = Geometry::new(4, 2, 1 << 20).unwrap();
        let held = |length, count| {
            let missing = SlotMask::from_iter([]);
            let extents = vec![ExtentToRepair { extent: ExtentId(1), length, missing }; count];
            held_at_once(&extents, geometry, 16 << 20).unwrap()
        };
        assert_eq!([held(4 << 20, 100), held(4 << 20, 7), held(256 << 10, 100)], [16, 7, 100]);
        assert_eq!([held(1 << 30, 3), held(1, 0)], [1, 0]);
    }
}
