//! Claims under old epochs: reports of completed work, on a former disk of the slot, or under an earlier epoch. The metadata
//! service must ignore them.
//!
//! Its reply does not show whether it did. So this module compares the stored metadata before and after the claim. Work that was
//! open when the claim was sent must still be open, unless it was completed correctly: a node reported it for the present place
//! of the slot, or the slot has moved again.

use env::KvRead;
use meta::state::db::tables;
use placement::{AdminState, Group, Slot, SlotState};
use proto::prost::Message;
use proto::wire::request::Call;
use proto::{DiskId, ExtentId, GroupId, NodeId, SlotIndex, wire};
use simhost::Stream;

use crate::faults::late::zombie::Zombie;
use crate::world::cluster::Cluster;
use crate::world::oracle::{self, Metadata};
use crate::world::traffic::places::SlotPlace;
use crate::world::traffic::rules::{FENCING, WorkItem};
use crate::world::verdict::Kind;

/// Extents of a group that are claimed to be filled at a time.
const EXTENTS_MAX: usize = 3;

/// A kind of open work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OpenWork {
    /// The slot misses this extent.
    Fill(ExtentId),
    /// The slot is being rebuilt.
    Rebuild,
    /// A former disk of the slot has not dropped its copy.
    Keep,
}

/// A report of a zombie process about completed work.
#[derive(Clone, Copy, Debug)]
pub(super) struct Claim {
    open: OpenWork,
    group: GroupId,
    slot: SlotIndex,
    disk: DiskId,
    node: NodeId,
    epoch: u64,
    /// The epoch since which the slot has been on its present disk.
    since: u64,
}

/// Creates outdated claims for all open work of a group.
pub(super) fn of_group(cluster: &Cluster, draws: &Stream, metadata: &Metadata, group: &Group) -> Vec<Claim> {
    let all = (0_u8..).map(SlotIndex).zip(&group.slots);
    let moved = all.filter(|(_, slot)| slot.since_epoch.0 > 1);
    let mut claims = Vec::new();
    for (index, slot) in moved {
        let rebuilding = slot.state != SlotState::Whole;
        for disk in kept_by(metadata, group.id, index) {
            let node = metadata.machine.map().disks().get(&disk).map(|disk| disk.node);
            let claim = |node| Claim { disk, node, ..claim(OpenWork::Keep, group.id, index, slot) };
            claims.extend(node.map(claim));
        }
        let fills = missing_in(metadata, group.id, index).into_iter().take(EXTENTS_MAX).map(OpenWork::Fill);
        for open in rebuilding.then_some(OpenWork::Rebuild).into_iter().chain(fills) {
            claims.extend(made(cluster, draws, metadata, claim(open, group.id, index, slot)));
        }
    }
    claims
}

/// Creates an outdated claim that a slot has been filled with an extent. `None` if the slot has never moved.
pub(super) fn of_fill(
    cluster: &Cluster,
    draws: &Stream,
    metadata: &Metadata,
    group: GroupId,
    slot: SlotIndex,
    extent: ExtentId,
) -> Option<Claim> {
    let at = metadata.machine.map().groups().get(&group)?.slot(slot).ok()?;
    if at.since_epoch.0 <= 1 {
        return None;
    }
    made(cluster, draws, metadata, claim(OpenWork::Fill(extent), group, slot, at))
}

/// A claim for the present disk of the slot, under the epoch before the slot moved there. The node is filled in later.
fn claim(open: OpenWork, group: GroupId, slot: SlotIndex, at: &Slot) -> Claim {
    let since = at.since_epoch.0;
    Claim { open, group, slot, disk: at.disk, node: NodeId(0), epoch: since - 1, since }
}

/// Chooses the disk and epoch of a claim: the former disk with the old or the present epoch, or the present disk with
/// the old epoch.
fn made(cluster: &Cluster, draws: &Stream, metadata: &Metadata, claim: Claim) -> Option<Claim> {
    let map = metadata.machine.map();
    let traffic = cluster.traffic()?;
    let before = traffic.places(|places| -> Option<SlotPlace> {
        places.at(claim.group.0, claim.epoch)?.get(usize::from(claim.slot.0)).copied()
    });
    let before = before.map(|place| DiskId(place.disk)).filter(|disk| *disk != claim.disk);
    let now = map.groups().get(&claim.group)?.epoch.0;
    let (disk, epoch) = match (before, draws.below(3)) {
        (Some(before), 0) => (before, now),
        (Some(before), 1) => (before, claim.epoch),
        _ => (claim.disk, claim.epoch),
    };
    let node = map.disks().get(&disk)?.node;
    Some(Claim { disk, node, epoch, ..claim })
}

/// Sends a claim, and reports a violation if the metadata service accepted it.
pub(super) async fn make(cluster: &Cluster, claim: Claim) {
    let Some(before) = oracle::latest(cluster).filter(|metadata| is_open(metadata, &claim) == Some(true))
    else {
        return;
    };
    let applied = before.rows.applied;
    drop(before);
    let zombie = Zombie::of_node(cluster, claim.node);
    if zombie.ask_meta(cluster, Call::ReportWork(claim.report())).await.is_err() {
        return;
    }
    cluster.world.probe("work was claimed under an old epoch");
    let Some(after) = oracle::latest(cluster).filter(|metadata| metadata.rows.applied >= applied) else {
        return;
    };
    let may_be_done = cluster.traffic().is_none_or(|traffic| {
        let disk = place_of(&after, &claim).map_or(0, |slot| slot.disk.0);
        traffic.may_be_reported(&claim.bit(disk), claim.since)
    });
    // When a disk is retired, its remaining shards are no longer tracked.
    let is_forgotten = after.machine.map().disk_duty(claim.disk) == AdminState::Retired;
    if is_open(&after, &claim) == Some(false) && !may_be_done && !is_forgotten {
        let text = format!("the metadata service believed what came too late: {claim:?}");
        cluster.findings.report(&cluster.world, Kind::Correctness, FENCING, text);
    }
}

impl Claim {
    fn report(&self) -> wire::ReportWork {
        let (group, slot, disk, epoch) = (self.group.0, u32::from(self.slot.0), self.disk.0, self.epoch);
        let mut report = wire::ReportWork { node: self.node.0, ..Default::default() };
        match self.open {
            OpenWork::Fill(extent) => {
                report.filled = vec![wire::SlotFilled { group, extent: extent.to_wire(), slot, disk, epoch }];
            }
            OpenWork::Rebuild => report.rebuilt = vec![wire::SlotRebuilt { group, slot, disk, epoch }],
            OpenWork::Keep => report.dropped = vec![self.whole_slot()],
        }
        report
    }

    fn whole_slot(&self) -> wire::DropExtent {
        let (group, slot, disk) = (self.group.0, u32::from(self.slot.0), self.disk.0);
        wire::DropExtent { group, slot, disk, epoch: self.epoch, ..Default::default() }
    }

    /// The correct report that would complete the work, from the slot's present disk or from the former disk with the
    /// copy.
    fn bit(&self, now: u32) -> WorkItem {
        let (extent, disk) = match self.open {
            OpenWork::Fill(extent) => (extent.to_wire(), now),
            OpenWork::Rebuild => (bytes::Bytes::new(), now),
            OpenWork::Keep => (bytes::Bytes::new(), self.disk.0),
        };
        let dropped = self.open == OpenWork::Keep;
        WorkItem { group: self.group.0, extent, slot: u32::from(self.slot.0), disk, dropped }
    }
}

/// The slot, if it has not moved since.
fn place_of<'a>(metadata: &'a Metadata, claim: &Claim) -> Option<&'a Slot> {
    let slot = metadata.machine.map().groups().get(&claim.group)?.slot(claim.slot).ok()?;
    (slot.since_epoch.0 == claim.since).then_some(slot)
}

/// Returns whether the work is still open. `None` if the slot has moved or the extent no longer exists.
fn is_open(metadata: &Metadata, claim: &Claim) -> Option<bool> {
    let slot = place_of(metadata, claim)?;
    match claim.open {
        OpenWork::Fill(extent) => {
            let row =
                metadata.rows.kv.get(tables::EXTENTS, &tables::extent_key(claim.group, extent)).ok()??;
            let missing = wire::ExtentRow::decode(row).ok()?.missing;
            Some(missing.checked_shr(claim.slot.0.into())? & 1 == 1)
        }
        OpenWork::Rebuild => Some(slot.state != SlotState::Whole),
        OpenWork::Keep => Some(kept_by(metadata, claim.group, claim.slot).contains(&claim.disk)),
    }
}

/// Former disks of a slot that have not dropped their copy.
fn kept_by(metadata: &Metadata, group: GroupId, slot: SlotIndex) -> Vec<DiskId> {
    let key = tables::extent_key(group, ExtentId(0));
    let row = metadata.rows.kv.get(tables::GARBAGE, &key).ok().flatten();
    let row = row.and_then(|row| wire::GarbageRow::decode(row).ok()).unwrap_or_default();
    let of_slot = row.slots.iter().filter(|kept| kept.slot == u32::from(slot.0));
    of_slot.map(|kept| DiskId(kept.disk)).collect()
}

/// Extents that a slot misses.
fn missing_in(metadata: &Metadata, group: GroupId, slot: SlotIndex) -> Vec<ExtentId> {
    let all = metadata.committed();
    let missing = |extent: &&oracle::Committed| {
        extent.group.id == group && extent.missing.checked_shr(slot.0.into()).unwrap_or(0) & 1 == 1
    };
    all.iter().filter(missing).map(|extent| extent.id).collect()
}
