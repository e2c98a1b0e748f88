//! Each shard that a node deletes, against the evidence that this node has been sent.

use std::collections::{BTreeMap, BTreeSet};

use env::kv::Change;
use guards::{LeftShard, Verdict};
use proto::{DiskId, GroupId, ShardName, wire};
use simhost::{Host, HostId};

use super::extents::ExtentKey;
use super::history::Step;
use super::index::{self, IndexedDisk, SHARDS};
use super::{Breach, Judge};
use crate::model::Checked;
use crate::world::cluster::{Cluster, index_of};
use crate::world::process::lock;

/// A disk, a group and a slot.
type SlotOnDisk = (u32, GroupId, u32);

/// The events that surround drops. Each number is a tick of the [`Judge`].
#[derive(Default)]
pub(super) struct Drops {
    /// When a shard last entered an index of a node.
    arrived: BTreeMap<(HostId, ShardName), u64>,
    /// When a disk was first ordered to vacate a slot.
    ordered: BTreeMap<SlotOnDisk, u64>,
    /// When a node last asked for a listing that has this shard.
    listed: BTreeMap<(HostId, ShardName), u64>,
    /// When a node last asked for a listing of a group that this disk has given.
    gave_listing: BTreeMap<(u32, GroupId), u64>,
    /// When the last write was sent that a disk has acknowledged for a slot.
    took_write: BTreeMap<SlotOnDisk, u64>,
    /// A node that opens a disk repeats the deletions in its log. So only the first deletion of a shard is a step.
    deleted: BTreeSet<(DiskId, ShardName)>,
}

impl Drops {
    pub(super) fn note_orders(&mut self, work: &wire::TakeWorkReply, tick: u64) {
        for order in work.drops.iter().filter(|order| order.extent.is_empty()) {
            self.ordered.entry((order.disk, GroupId(order.group), order.slot)).or_insert(tick);
        }
    }

    pub(super) fn note_listing(
        &mut self,
        node: HostId,
        list: &wire::ListShards,
        page: &wire::ListShardsReply,
        asked: u64,
    ) -> Checked {
        raise(&mut self.gave_listing, (list.disk, GroupId(list.group)), asked);
        for name in page.shards.iter().filter_map(|stat| stat.shard.clone()) {
            raise(&mut self.listed, (node, name.try_into()?), asked);
        }
        Ok(())
    }

    pub(super) fn note_write(&mut self, disk: u32, shard: ShardName, asked: u64) {
        raise(&mut self.took_write, (disk, shard.group, shard.slot.0.into()), asked);
    }

    pub(super) fn has_deleted(&self, disk: DiskId, shard: ShardName) -> bool {
        self.deleted.contains(&(disk, shard))
    }
}

/// Replies may overtake each other.
fn raise<K: Ord>(ticks: &mut BTreeMap<K, u64>, key: K, tick: u64) {
    let latest = ticks.entry(key).or_default();
    *latest = tick.max(*latest);
}

impl Judge {
    /// Follows a write to a store of a node.
    pub(super) fn judge_index(
        &mut self,
        cluster: &Cluster,
        host: &Host,
        store: &str,
        changes: &[Change],
    ) -> Checked {
        self.tick += 1;
        let mut deleted = Vec::new();
        for change in changes {
            match change {
                Change::Put(SHARDS, key, _) => {
                    self.drops
                        .arrived
                        .extend(index::shard_of(key).map(|shard| ((host.id(), shard), self.tick)));
                }
                Change::Delete(SHARDS, key) => deleted.extend(index::shard_of(key)),
                _ => {}
            }
        }
        if deleted.is_empty() {
            return Ok(());
        }
        let disks = IndexedDisk::all(self.log.machine.map(), host);
        let Some(disk) = disks.iter().find(|disk| index_of(disk.device.path()) == store) else {
            return Ok(());
        };
        let is_decision = index::follows_log(changes);
        for shard in deleted {
            let is_first = self.drops.deleted.insert((disk.id, shard));
            if is_first && is_decision && self.extents.is_followed(ExtentKey::of(shard)) {
                self.judge_deletion(cluster, host.id(), disk, shard)?;
            }
        }
        Ok(())
    }

    fn judge_deletion(
        &mut self,
        cluster: &Cluster,
        node: HostId,
        disk: &IndexedDisk,
        shard: ShardName,
    ) -> Checked {
        let confirmation = self.confirmation(node, shard)?;
        let ordered = self.drops.ordered.get(&(disk.id.0, shard.group, shard.slot.0.into())).copied();
        let (step, verdict) = match ordered {
            Some(ordered) if confirmation.is_err() => {
                // Without voters, a node vacates a slot unasked. And a write that was under way at the order may arrive after the
                // listing. The model lets such a shard go, since no commit can count it.
                let is_late =
                    self.drops.arrived.get(&(node, shard)).is_some_and(|arrived| *arrived > ordered);
                let verdict = self.may_vacate(node, disk.id.0, shard);
                if verdict.is_err() && (is_late || !self.ballots.are_needed) {
                    return Ok(());
                }
                (Step::Vacate { slot: shard.slot, disk: disk.id.0 }, verdict)
            }
            _ => (Step::Drop { slot: shard.slot, disk: disk.id.0 }, confirmation),
        };
        if verdict.is_ok() || !self.may_be_replaced(cluster, disk, shard) {
            self.history.record(cluster, ExtentKey::of(shard), step, verdict.map_err(Breach::from));
        }
        Ok(())
    }

    /// Judges the drop of a shard that the voters have not freed. Its disk has been vacating since it asked for the listing.
    fn may_vacate(&self, node: HostId, disk: u32, shard: ShardName) -> Verdict {
        let Drops { listed, gave_listing, took_write, .. } = &self.drops;
        let began = listed.get(&(node, shard));
        self.rules.vacate(LeftShard { is_listed: began.is_some(), is_confirmed: false })?;
        let is_meanwhile = |tick: Option<&u64>| tick.zip(began).is_some_and(|(tick, began)| tick >= began);
        self.rules.list(is_meanwhile(gave_listing.get(&(disk, shard.group))))?;
        self.rules.write(is_meanwhile(took_write.get(&(disk, shard.group, shard.slot.0.into()))))
    }

    /// Whether a repair or a scrub may have deleted the shard for its content. In the model, a fault has taken such a shard already.
    fn may_be_replaced(&self, cluster: &Cluster, disk: &IndexedDisk, shard: ShardName) -> bool {
        let key = ExtentKey::of(shard);
        let is_suspect = disk.device.was_damaged()
            || self.extents.is_distrusted(key)
            || lock(&cluster.damage).excuse(disk.uuid, shard);
        self.extents.stripes(key).is_some() && (is_suspect || self.repairs.covers(disk.id.0, shard))
    }
}
