//! The grants and the orders to drop shards that a server hands out. They are judged only if that server's state is known.

use meta::state::db::tables;
use placement::{ClusterMap, Health};
use proto::limits::GRANT_MS;
use proto::{GroupId, wire};

use super::extents::{ExtentKey, present_answer};
use super::history::Step;
use super::log::slots_where;
use super::{Breach, Judge, Judged, manual};
use crate::model::Checked;
use crate::world::cluster::Cluster;

impl Judge {
    pub(super) fn judge_grant(&mut self, cluster: &Cluster, grant: &wire::OpenPutReply) {
        let machine = &self.log.machine;
        let is_current = grant.granted_ms >= machine.totals().cluster_time_ms;
        let is_exact = grant.expires_ms == grant.granted_ms.saturating_add(GRANT_MS);
        for placement in grant.small_groups.iter().chain(&grant.groups) {
            let judged = manual(
                "a lease begins no earlier than cluster time, and lasts an hour",
                is_current && is_exact,
            )
            .and(judge_placement(machine.map(), placement));
            let key = ExtentKey::whole(GroupId(placement.group));
            self.history.record(cluster, key, Step::Grant { epoch: placement.epoch }, judged);
        }
    }

    /// Nodes ask for evidence before they obey. A wrong order would still take away one of two safeguards.
    pub(super) fn judge_orders(&mut self, cluster: &Cluster, work: &wire::TakeWorkReply) -> Checked {
        for order in &work.drops {
            let key = ExtentKey::of_wire(order.group, &order.extent)?;
            let slot = wire::slot_index(order.slot)?;
            let garbage: wire::GarbageRow = self.log.row(tables::GARBAGE, key)?.unwrap_or_default();
            let is_garbage =
                garbage.slots.contains(&wire::GarbageSlot { slot: order.slot, disk: order.disk });
            let judged = if key.is_whole() {
                self.judge_end_of_leftover(self.log.machine.map(), key, slot)?
            } else {
                present_answer(self.rules, &self.log, key)?.map(drop).map_err(Breach::from)
            };
            let judged = judged.and(manual("the leader has only garbage dropped", is_garbage));
            self.history.record(cluster, key, Step::Order { slot, disk: order.disk }, judged);
        }
        Ok(())
    }
}

fn judge_placement(map: &ClusterMap, placement: &wire::Placement) -> Judged {
    let group = map.groups().get(&GroupId(placement.group));
    let profile = group.and_then(|group| map.profiles().get(&group.profile));
    let (Some(group), Some(profile)) = (group, profile) else {
        return manual("a grant names only groups of the map", false);
    };
    let disks = placement.places.iter().map(|place| place.disk);
    let is_current = placement.epoch == group.epoch.0 && disks.eq(group.slots.iter().map(|slot| slot.disk.0));
    manual("a grant names the present epoch and disks of a group", is_current)?;
    manual(
        "a grant names the `min_durable` of the profile",
        placement.min_durable as usize == profile.min_durable(),
    )?;
    let serving = slots_where(group, |slot| {
        map.disk_health(slot.disk) != Health::Down && !map.disk_duty(slot.disk).is_given_up()
    });
    manual(
        "a granted group has enough working disks for a commit",
        serving.count_ones() as usize >= profile.min_durable(),
    )
}
