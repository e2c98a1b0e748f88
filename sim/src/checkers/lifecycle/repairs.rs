//! The reports of finished repairs, against the disks at the moment when they leave their nodes.

use std::collections::BTreeSet;

use meta::state::db::tables;
use placement::{Slot, SlotState, slot_bit};
use proto::{ShardName, SlotIndex, StripeIndex, wire};
use simhost::HostId;

use super::extents::ExtentKey;
use super::history::Step;
use super::index::IndexedDisk;
use super::log::{group_in, stripes_of};
use super::{Breach, Judge, node_at};
use crate::model::Checked;
use crate::world::cluster::Cluster;

/// The repair of one extent, or of all, in a slot of a disk.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Repair {
    disk: u32,
    key: ExtentKey,
    slot: u32,
}

/// The repairs that are ordered, and not reported yet.
#[derive(Default)]
pub(super) struct Repairs(BTreeSet<Repair>);

impl Repairs {
    pub(super) fn note_orders(&mut self, work: &wire::TakeWorkReply) {
        let fills = work.fills.iter().map(|fill| (&fill.placement, &fill.extent[..], fill.slot));
        let rebuilds = work.rebuilds.iter().map(|rebuild| (&rebuild.placement, &[][..], rebuild.slot));
        for (placement, extent, slot) in fills.chain(rebuilds) {
            if let Some(placement) = placement
                && let Some(place) = placement.places.get(slot as usize)
                && let Ok(key) = ExtentKey::of_wire(placement.group, extent)
            {
                self.0.insert(Repair { disk: place.disk, key, slot });
            }
        }
    }

    /// Whether a repair may be replacing this shard.
    pub(super) fn covers(&self, disk: u32, shard: ShardName) -> bool {
        let keys = [ExtentKey::of(shard), ExtentKey::whole(shard.group)];
        keys.into_iter().any(|key| self.0.contains(&Repair { disk, key, slot: shard.slot.0.into() }))
    }
}

impl Judge {
    pub(super) fn judge_repairs(
        &mut self,
        cluster: &Cluster,
        from: HostId,
        report: &wire::ReportWork,
    ) -> Checked {
        let filled = report.filled.iter().map(|it| (it.group, &it.extent[..], it.slot, it.disk, it.epoch));
        let rebuilt = report.rebuilt.iter().map(|it| (it.group, &[][..], it.slot, it.disk, it.epoch));
        for (group, extent, slot, disk, epoch) in filled.chain(rebuilt) {
            let Some(host) = node_at(cluster, from) else { return Ok(()) };
            let key = ExtentKey::of_wire(group, extent)?;
            self.repairs.0.remove(&Repair { disk, key, slot });

            let map = self.log.machine.map();
            let slot = wire::slot_index(slot)?;
            let place = map.groups().get(&key.group).and_then(|group| group.slot(slot).ok());
            // The log ignores a report on a slot that has moved. Damage may cost a disk its shards at any time after their repair.
            let Some(place) = place.filter(|it| it.disk.0 == disk && it.since_epoch.0 <= epoch) else {
                continue;
            };
            let indexed = IndexedDisk::all(map, &host).into_iter().find(|it| it.id.0 == disk);
            let Some(indexed) = indexed.filter(|it| !it.device.was_damaged()) else { continue };

            let mut judged = Ok(());
            let mut subject = key;
            for (extent, row) in self.work_of(key, slot, place)? {
                let verdict = self.rules.finish_repair(self.lacks_shards(&indexed, extent, &row, slot)?);
                let found = verdict.map_err(Breach::from).and(self.judge_repaired_hints(&indexed, extent)?);
                if found.is_err() {
                    subject = extent;
                    judged = found;
                }
            }
            self.history.record(cluster, subject, Step::Repair { slot, disk }, judged);
        }
        Ok(())
    }

    /// The extents that a report would make the log count on. A rebuild leaves out those that miss the slot.
    fn work_of(
        &self,
        key: ExtentKey,
        index: SlotIndex,
        slot: &Slot,
    ) -> Checked<Vec<(ExtentKey, wire::ExtentRow)>> {
        if !key.is_whole() {
            return Ok(Vec::from_iter(self.log.row(tables::EXTENTS, key)?.map(|row| (key, row))));
        }
        let mut extents =
            if slot.state == SlotState::Whole { Vec::new() } else { self.log.stored_in(key.group)? };
        extents.retain(|(_, row)| row.missing & slot_bit(index) == 0);
        Ok(extents)
    }

    fn lacks_shards(
        &self,
        disk: &IndexedDisk,
        key: ExtentKey,
        row: &wire::ExtentRow,
        slot: SlotIndex,
    ) -> Checked<bool> {
        if self.extents.is_distrusted(key) {
            return Ok(false);
        }
        let (_, profile) = group_in(self.log.machine.map(), key.group)?;
        let present = store::offline::places(&disk.index, key.group, key.id)?;
        Ok((0..stripes_of(profile, row.length)).any(|stripe| {
            let shard = ShardName { group: key.group, extent: key.id, stripe: StripeIndex(stripe), slot };
            // A shard may have gone since its repair, and that deletion was judged.
            !present.iter().any(|(name, _)| *name == shard) && !self.drops.has_deleted(disk.id, shard)
        }))
    }
}
