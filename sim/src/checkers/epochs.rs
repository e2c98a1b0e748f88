//! Epochs never fall, and rise with every change of a group's slots.

use std::collections::BTreeMap;

use meta::state::Invariant;
use placement::Slot;
use proto::{DiskId, Epoch, GroupId};

use crate::world::cluster::Cluster;
use crate::world::oracle::Metadata;
use crate::world::verdict::Kind;

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = "epochs";

/// A group at the last sample.
struct LastSample {
    epoch: Epoch,
    disks: Vec<DiskId>,
}

/// The groups at the last sample.
#[derive(Default)]
pub(super) struct Epochs {
    applied: u64,
    groups: BTreeMap<GroupId, LastSample>,
}

impl Epochs {
    /// Compares with the last sample.
    pub(super) fn check(&mut self, cluster: &Cluster, latest: &Metadata) {
        if latest.rows.applied < self.applied {
            // The server with the latest entry has lost entries that it had not flushed.
            return;
        }
        self.applied = latest.rows.applied;
        for group in latest.machine.map().groups().values() {
            let disks: Vec<DiskId> = group.slots.iter().map(|slot: &Slot| slot.disk).collect();
            if let Some(wrong) = group.slots.iter().find(|slot| slot.since_epoch > group.epoch) {
                let text = format!(
                    "{}: group {} is at epoch {}, and a slot since {}",
                    Invariant::GroupEpoch,
                    group.id,
                    group.epoch,
                    wrong.since_epoch
                );
                cluster.findings.report(&cluster.world, Kind::Correctness, NAME, text);
            }
            let seen = self
                .groups
                .entry(group.id)
                .or_insert_with(|| LastSample { epoch: group.epoch, disks: disks.clone() });
            if group.epoch < seen.epoch || (group.epoch == seen.epoch && disks != seen.disks) {
                let text = format!(
                    "{}: group {} was at epoch {} on {:?}, is at {} on {disks:?}",
                    Invariant::GroupEpoch,
                    group.id,
                    seen.epoch,
                    seen.disks,
                    group.epoch
                );
                cluster.findings.report(&cluster.world, Kind::Correctness, NAME, text);
            }
            if group.epoch != seen.epoch {
                *seen = LastSample { epoch: group.epoch, disks };
            }
        }
    }
}
