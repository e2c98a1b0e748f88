//! No slot moves to a disk that is out of service, and a retired disk never has slots again.

use std::collections::BTreeMap;

use placement::{AdminState, ClusterMap, Health, Slot};
use proto::{DiskId, GroupId, Timestamp};

use crate::world::cluster::Cluster;
use crate::world::oracle::Metadata;
use crate::world::traffic::OutOfService;
use crate::world::verdict::Kind;

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = "duties";

/// The disks and groups at the last sample.
#[derive(Default)]
pub(super) struct AdminStates {
    applied: u64,
    disks: BTreeMap<DiskId, (AdminState, String)>,
    groups: BTreeMap<GroupId, Vec<Slot>>,
}

impl AdminStates {
    /// Compares with the last sample.
    pub(super) fn check(&mut self, cluster: &Cluster, latest: &Metadata) {
        if latest.rows.applied < self.applied {
            // The server with the latest entry has lost entries that it had not flushed.
            return;
        }
        self.applied = latest.rows.applied;
        let map = latest.machine.map();
        if let Err(text) = self.judge(map) {
            cluster.findings.report(&cluster.world, Kind::Correctness, NAME, text);
        }
        self.disks =
            map.disks().values().map(|disk| (disk.id, (disk.duty, disk.duty_reason.clone()))).collect();
        self.groups = map.groups().values().map(|group| (group.id, group.slots.clone())).collect();
        if let Some(traffic) = cluster.traffic() {
            traffic.learn_out_of_service(out_of_service(map));
        }
    }

    fn judge(&self, map: &ClusterMap) -> Result<(), String> {
        for (disk, (duty, _)) in &self.disks {
            let now = map.disk_duty(*disk);
            if *duty == AdminState::Retired && now != AdminState::Retired {
                return Err(format!("disk {disk} was retired, and is {now}"));
            }
        }
        for disk in map.disks().values() {
            let is_away = [Some(disk.health), map.nodes().get(&disk.node).map(|node| node.health)]
                .contains(&Some(Health::Down));
            if is_away != (disk.down_since > Timestamp::ZERO) {
                return Err(format!("disk {}: the time since when it is away is wrong: {disk:?}", disk.id));
            }
        }
        for group in map.groups().values() {
            for (place, slot) in group.slots.iter().enumerate() {
                if let Some(disk) = slot.disks().find(|disk| map.disk_duty(*disk) == AdminState::Retired) {
                    return Err(format!(
                        "slot {place} of group {} is on disk {disk}, which is retired",
                        group.id
                    ));
                }
                let before = self.groups.get(&group.id).and_then(|slots| slots.get(place));
                if self.has_been_away(map, slot.disk) && before.is_none_or(|before| is_new(before, slot)) {
                    return Err(format!(
                        "slot {place} of group {} came to disk {}, which is {}: before it was {before:?}, now {slot:?}",
                        group.id,
                        slot.disk,
                        map.disk_duty(slot.disk)
                    ));
                }
            }
        }
        Ok(())
    }

    /// Returns true if the disk was out of service for the same reason at the last sample.
    fn has_been_away(&self, map: &ClusterMap, disk: DiskId) -> bool {
        let now = map.disks().get(&disk).filter(|disk| disk.duty != AdminState::InService);
        let before = self.disks.get(&disk);
        now.zip(before).is_some_and(|(now, (duty, reason))| now.duty == *duty && now.duty_reason == *reason)
    }
}

/// The retired and failed disks, in the form that the rules for requests need.
fn out_of_service(map: &ClusterMap) -> OutOfService {
    let of = |duty: AdminState| map.disks().values().filter(move |disk| disk.duty == duty);
    OutOfService {
        retired: of(AdminState::Retired).map(|disk| disk.id.0).collect(),
        failed: of(AdminState::Failed).map(|disk| (disk.id.0, disk.duty_reason.clone())).collect(),
    }
}

/// Returns true if the slot has moved to a new disk. It may always return to the disk with its older shards.
fn is_new(before: &Slot, now: &Slot) -> bool {
    before.disk != now.disk && before.source() != Some(now.disk)
}

#[cfg(test)]
mod tests {
    use placement::SlotState;
    use proto::Epoch;

    use super::*;

    fn slot(disk: u32, source: Option<u32>) -> Slot {
        let state = SlotState::Rebuilding { source: source.map(DiskId) };
        Slot { disk: DiskId(disk), state, since_epoch: Epoch(1), task: None }
    }

    /// Returning to the source disk is allowed. Moving to any other disk counts as new.
    #[test]
    fn the_way_back_is_open() {
        assert!(!is_new(&slot(1, Some(2)), &slot(1, None)));
        assert!(!is_new(&slot(1, Some(2)), &slot(2, None)));
        assert!(is_new(&slot(1, Some(2)), &slot(3, Some(2))));
        assert!(is_new(&slot(1, None), &slot(2, Some(1))));
    }
}
