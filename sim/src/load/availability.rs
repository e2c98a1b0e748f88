//! An operation succeeds within its timeout while its client, a majority of the metadata servers and enough shards are steadily in
//! reach, whatever happens to the other machines.

use std::sync::Arc;
use std::time::Duration;

use proto::{SlotIndex, StripeIndex};
use simhost::Host;

use crate::history::Key;
use crate::world::cluster::Cluster;
use crate::world::excuse::Excuse;
use crate::world::oracle::{self, Committed};
use crate::world::process::lock;
use crate::world::reach::{LOOK, RETURN, Reach};
use crate::world::verdict::{AVAILABILITY, Kind};

/// The servers that an operation needs besides those of the metadata.
#[derive(Clone, Copy)]
pub(super) enum Need<'a> {
    Nothing,
    /// Enough shards of each stripe of the key's object.
    Shards(&'a Key),
    /// Enough shards of an object that was replaced during the get. The metadata no longer says which group had them.
    ReplacedShards,
    /// Enough disks of any group.
    Places,
}

/// Notes the disturbances until the last fault has ended.
pub(super) fn watch(cluster: &Arc<Cluster>) {
    let own = cluster.clone();
    cluster.world.spawn("reach", async move {
        while !own.faults.is_calm() {
            lock(&own.faults.reach).look(&own);
            own.world.sleep(LOOK).await;
        }
    });
}

/// Judges an operation that began at this time, and has just failed for lack of an answer.
pub(super) fn judge(
    cluster: &Cluster,
    client: &Host,
    began: Duration,
    need: Need<'_>,
    error: &dyn std::error::Error,
) {
    let tunables = &cluster.plan.tunables;
    let since = began.saturating_sub(RETURN + tunables.disk_retry + tunables.node_heartbeat * 2);
    let mut reach = lock(&cluster.faults.reach);
    reach.look(cluster);
    let mut metas = cluster.metas();
    metas.retain(|meta| meta.process.is_wanted());
    let steady = metas.iter().filter(|meta| reach.is_steady(meta.process.host(), since)).count();
    let is_in_reach = reach.is_steady(client, since)
        && steady > metas.len() / 2
        && has_disks(cluster, &reach, since, need).unwrap_or(false);
    // Operators may still change the cluster after the last fault, and other checkers judge that time.
    if !is_in_reach || cluster.faults.is_calm() {
        cluster.findings.excuse(Excuse::OutOfReach);
    } else if matches!(need, Need::Places) && cluster.plan.may_fill_disks() {
        cluster.findings.excuse(Excuse::NoRoom);
    } else {
        let text = format!(
            "an operation of {} began at {began:.1?} and failed, with {steady} of {} metadata servers and enough disks in reach: {error}",
            client.name(),
            metas.len()
        );
        cluster.findings.report(&cluster.world, Kind::Liveness, AVAILABILITY, text);
    }
}

fn has_disks(cluster: &Cluster, reach: &Reach, since: Duration, need: Need<'_>) -> Option<bool> {
    let key = match need {
        Need::Nothing => return Some(true),
        Need::Shards(key) => Some(key),
        Need::ReplacedShards | Need::Places => None,
    };
    let latest = oracle::latest(cluster)?;
    let mut disks = oracle::disks(cluster);
    let nodes = cluster.nodes();
    let is_steady =
        |id| nodes.iter().any(|node| node.id == id && reach.is_steady(node.process.host(), since));
    disks.by_uuid.retain(|_, disk| is_steady(disk.node));
    let map = latest.machine.map();
    let Some(key) = key else {
        return Some(map.groups().values().all(|group| {
            let is_there =
                |disk: &_| latest.disk_uuid(*disk).is_some_and(|uuid| disks.by_uuid.contains_key(&uuid));
            map.profiles()
                .get(&group.profile)
                .is_some_and(|it| group.disks().filter(is_there).count() >= it.min_durable())
        }));
    };
    let is_readable = |extent: &Committed| {
        (0..latest.stripes(extent)).map(StripeIndex).all(|stripe| {
            let is_known = |slot: &SlotIndex| {
                let is_moving = extent.group.slot(*slot).is_ok_and(|place| place.source().is_some());
                extent.is_promised(*slot) || is_moving && extent.missing & 1 << slot.0 == 0
            };
            let slots = disks.intact(&latest, extent, stripe).into_iter().filter(is_known);
            let mask = slots.fold(0, |mask, slot| mask | 1 << slot.0);
            map.profiles().get(&extent.group.profile).is_some_and(|profile| profile.can_read(mask))
        })
    };
    Some(latest.committed().iter().filter(|extent| extent.row.key == key.name.as_bytes()).all(is_readable))
}
