//! After the last fault, the cluster repairs everything within a time limit, without an operator.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meta::state::features::expiry;
use placement::{Group, Health, SlotState};
use proto::{ShardName, StripeIndex};

use crate::checkers::{durability, raft, rebalance, recoding, tasks};
use crate::faults::leap;
use crate::world::cluster::Cluster;
use crate::world::excuse::Excuse;
use crate::world::losses;
use crate::world::oracle::{self, Rows};
use crate::world::verdict::{Kind, millis};

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = "convergence";

/// The interval between two checks.
const LOOK: Duration = Duration::from_secs(2);

/// After this time, a cluster that has lost more than the promises cover may stay incomplete.
const BEYOND_LIMIT: Duration = Duration::from_secs(180);

/// A cluster is not at rest while a version expires within this time. The short rules of the loads wait up to 10 s.
const EXPIRES_SOON: Duration = Duration::from_secs(15);

/// Waits until there is no problem, at most twice the time limit. During the first wait, the machine that was lost last may
/// only be suspect. The cluster must complete all operations nevertheless. Later its slots move, too.
pub async fn healing(cluster: &Arc<Cluster>, limit: Duration) {
    // The cluster has not noticed the latest changes yet, so an earlier check would read an outdated state.
    let tunables = &cluster.plan.tunables;
    let notice = tunables.suspect_after.max(tunables.disk_retry) + tunables.node_heartbeat * 2;
    cluster.world.sleep(notice + LOOK).await;
    whole_within(cluster, limit, Health::Suspect).await;
    durability::new_operations(cluster).await;
    rebalance::check(cluster).await;
    // A lost disk may have left shards in an abandoned group, and may be marked as lost only now.
    leap(cluster);
    if cluster.findings.is_empty() {
        whole_within(cluster, limit, Health::Up).await;
    }
}

/// The same check later, after a time without faults.
pub(crate) async fn whole_again(cluster: &Cluster, limit: Duration) {
    whole_within(cluster, limit, Health::Up).await;
}

async fn whole_within(cluster: &Cluster, limit: Duration, worst: Health) {
    let began = cluster.world.now();
    loop {
        let amiss = match amiss(cluster, worst) {
            Ok(()) => {
                let took = millis(cluster.world.now() - began);
                cluster.world.event(None, "healed", &[took], || format!("after {took} ms"));
                return;
            }
            Err(amiss) => amiss,
        };
        if cluster.plan.beyond && cluster.world.now() - began > BEYOND_LIMIT && lacks_only_lost_data(cluster)
        {
            return cluster.findings.excuse(Excuse::TooFewShards);
        }
        if cluster.world.now() - began > limit {
            let text = format!("{} s after the last fault: {amiss}", limit.as_secs());
            cluster.findings.report(&cluster.world, Kind::Liveness, NAME, text);
            // A purge may remove a lost extent before the run ends.
            return losses::report_lost_extent(cluster);
        }
        cluster.world.sleep(LOOK).await;
    }
}

/// Whether some extent cannot be decoded, and the extents of all other groups are complete. A slot of its own group is never whole.
fn lacks_only_lost_data(cluster: &Cluster) -> bool {
    let Some(latest) = oracle::latest(cluster) else { return false };
    let disks = oracle::disks(cluster);
    let committed = latest.committed();
    let lost =
        Vec::from_iter(committed.iter().filter(|it| !latest.is_decodable(&disks, it)).map(|it| it.group.id));
    let is_complete = |extent: &oracle::Committed| {
        let mut stripes = (0..latest.stripes(extent)).map(StripeIndex);
        stripes.all(|stripe| disks.intact(&latest, extent, stripe).len() == extent.group.slots.len())
    };
    !lost.is_empty() && committed.iter().all(|extent| lost.contains(&extent.group.id) || is_complete(extent))
}

/// Describes what is not repaired yet. Slots may be on disks whose health is `worst` or better.
fn amiss(cluster: &Cluster, worst: Health) -> Result<(), String> {
    let all = oracle::rows(cluster);
    let wanted = cluster.metas().iter().filter(|meta| meta.process.is_wanted()).count();
    let readable: Vec<_> = all.iter().filter(|rows| rows.meta.process.is_wanted()).collect();
    let Some(latest) = readable.first() else { return Err("no metadata can be read".to_owned()) };
    if readable.len() < wanted {
        return Err(format!("{} of {wanted} metadata servers have a state", readable.len()));
    }
    if let Some(behind) = readable.iter().find(|rows| rows.applied + 50 < latest.applied) {
        return Err(format!(
            "{} is at entry {}, the first at {}",
            behind.meta.id, behind.applied, latest.applied
        ));
    }
    raft::equal_states(&all)?;
    let latest = all.into_iter().filter(|rows| rows.meta.process.is_wanted()).find_map(Rows::load);
    let latest = latest.ok_or("the metadata cannot be loaded")?;
    state_amiss(cluster, &latest, worst)?;
    disks_amiss(cluster, &latest)
}

fn state_amiss(cluster: &Cluster, latest: &oracle::Metadata, worst: Health) -> Result<(), String> {
    let (machine, totals) = (&latest.machine, latest.machine.totals());
    let nodes = cluster.nodes();
    for node in nodes.iter().filter(|node| node.process.is_wanted()) {
        let known = machine.map().nodes().get(&node.id);
        let health = known.map(|node| node.health);
        if health != Some(Health::Up) {
            return Err(format!("node {} is {health:?}", node.id));
        }
    }
    let unmade = |group: &&Group| group.slots.iter().any(|slot| slot.state != SlotState::Whole);
    if let Some(group) = machine.map().groups().values().find(unmade) {
        return Err(format!("{} slots are being rebuilt, of {group:?}", machine.slots_rebuilding()));
    }
    if let Some(first) = machine.groups_below_policy().first() {
        let count = machine.groups_below_policy().len();
        let first = &machine.map().groups()[first];
        return Err(format!("{count} groups are below policy, such as {first:?}"));
    }
    if totals.deleted_versions > 0 {
        return Err(format!("{} deleted versions are not purged", totals.deleted_versions));
    }
    if totals.slots_missing > 0 {
        return Err(format!("{} extents miss {} slots", totals.extents_incomplete, totals.slots_missing));
    }
    let here = |disk| machine.map().disk_health(disk) <= worst;
    let on_dead = machine.map().groups().values().find(|group| group.disks().any(|disk| !here(disk)));
    if let Some(group) = on_dead {
        let stays =
            group.slots.iter().position(|slot| !here(slot.disk)).and_then(|place| u8::try_from(place).ok());
        let moves = stays.map(|place| placement::relocate(machine.map(), group, proto::SlotIndex(place)));
        return Err(format!(
            "group {} has a slot on a disk that is not up; it could move: {moves:?}; {group:?}",
            group.id
        ));
    }
    if worst == Health::Up {
        expiry_amiss(latest)?;
    }
    recoding::release_amiss(latest).map_err(|error| error.to_string())?;
    garbage_amiss(latest)
}

/// Expiry has nothing left to delete. Otherwise the leader's next search would change the cluster under a later checker.
fn expiry_amiss(latest: &oracle::Metadata) -> Result<(), String> {
    let soon = latest.machine.retention_time().after(EXPIRES_SOON);
    let expired = oracle::expired(&latest.rows.kv, soon).map_err(|error| error.to_string())?;
    let due = expired.iter().find(|expire| expiry::may_expire(&latest.machine, expire));
    due.map_or(Ok(()), |expire| Err(format!("expiry has not deleted {expire:?}")))
}

/// Every responsive disk has dropped the shards that it was asked to drop.
fn garbage_amiss(latest: &oracle::Metadata) -> Result<(), String> {
    use env::{KvRead, Order};
    use meta::state::db::tables;
    use proto::prost::Message;
    let rows = latest.rows.kv.scan(tables::GARBAGE, &tables::whole_table(), Order::Ascending, usize::MAX);
    for (_, value) in rows.map_err(|error| error.to_string())? {
        let row = proto::wire::GarbageRow::decode(value).map_err(|error| error.to_string())?;
        let here = |disk: u32| latest.machine.map().disk_health(proto::DiskId(disk)) != Health::Down;
        if let Some(slot) = row.slots.iter().find(|slot| here(slot.disk)) {
            return Err(format!("disk {} has not dropped what was deleted", slot.disk));
        }
    }
    Ok(())
}

fn disks_amiss(cluster: &Cluster, latest: &oracle::Metadata) -> Result<(), String> {
    let disks = oracle::disks(cluster);
    tasks::amiss(latest, &disks)?;
    let retired = latest.retired();
    let mut committed = BTreeMap::new();
    for extent in latest.committed() {
        let stripes = latest.stripes(&extent);
        committed.insert((extent.group.id, extent.id), (stripes, extent.group.slots.clone()));
        for stripe in (0..stripes).map(StripeIndex) {
            let intact = disks.intact(latest, &extent, stripe);
            if intact.len() < extent.group.slots.len() {
                return Err(format!(
                    "group {} extent {} stripe {stripe}: only slots {intact:?} are whole",
                    extent.group.id, extent.id
                ));
            }
        }
    }
    for (uuid, disk) in disks.by_uuid.iter().filter(|(uuid, _)| !retired.contains(uuid)) {
        let is_needed = |shard: &ShardName| {
            committed.get(&(shard.group, shard.extent)).is_some_and(|(stripes, slots)| {
                let place = slots.get(usize::from(shard.slot.0)).and_then(|slot| latest.disk_uuid(slot.disk));
                shard.stripe.0 < *stripes && place == Some(*uuid)
            })
        };
        let is_orphan = |shard: &&ShardName| !is_needed(shard) && latest.grant_is_over(shard.extent);
        if let Some(shard) = disk.shards.keys().find(is_orphan) {
            return Err(format!(
                "node {} {} still keeps {shard}, which no object has there",
                disk.node, disk.path
            ));
        }
    }
    Ok(())
}
