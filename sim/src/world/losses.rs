//! Lost data as the cause of a step that does not end.
//!
//! A repair, a drain or a recoding waits for ever for an extent that has too few shards. Its checker sees only the wait, which is a
//! failure of liveness. So the disks are searched for such an extent after each of these failures.

use proto::StripeIndex;

use crate::world::cluster::Cluster;
use crate::world::fault_class::FaultClass;
use crate::world::oracle::{self, Committed, Disks, Metadata, shard_name};
use crate::world::process::lock;
use crate::world::verdict::{DURABILITY, Kind};

/// Reports a committed extent that all disks together cannot decode, as a failure of correctness.
pub(crate) fn report_lost_extent(cluster: &Cluster) {
    if may_lack_shards(cluster) {
        return;
    }
    let Some(latest) = oracle::latest(cluster) else { return };
    let disks = oracle::disks(cluster);
    for extent in latest.committed() {
        if let Some(stripe) = lost_stripe(&latest, &disks, &extent) {
            let text = format!(
                "stripe {stripe} of extent {} in group {} has too few shards on all disks",
                extent.id, extent.group.id
            );
            return cluster.findings.report(&cluster.world, Kind::Correctness, DURABILITY, text);
        }
    }
}

/// Whether the metadata may name extents without enough shards, although the cluster has made no mistake.
fn may_lack_shards(cluster: &Cluster) -> bool {
    let plan = &cluster.plan;
    let destroys_data = plan.beyond || plan.focus.has_disasters;
    let may_have_false_rows = plan.has(FaultClass::LyingMeta) || lock(&cluster.faults.restores).count > 0;
    let may_hide_disks = !lock(&cluster.faults.active).0.is_empty();
    destroys_data || may_have_false_rows || may_hide_disks
}

fn lost_stripe(latest: &Metadata, disks: &Disks, extent: &Committed) -> Option<StripeIndex> {
    let profile = latest.machine.map().profiles().get(&extent.group.profile)?;
    (0..latest.stripes(extent)).map(StripeIndex).find(|stripe| {
        let mut intact = 0;
        for (slot, _) in extent.group.indexed_slots() {
            let shard = shard_name(extent.group.id, extent.id, *stripe, slot);
            if disks.by_uuid.values().any(|disk| disk.shards.get(&shard) == Some(&true)) {
                intact |= 1 << slot.0;
            }
        }
        !profile.can_read(intact)
    })
}
