//! Scrubs find shards with valid checksums and wrong content, and nodes remember which shards they have verified.
//!
//! After the repairs, a corrupting client puts objects. One shard of each stripe has wrong content with valid checksums, which no
//! reader and no audit can detect. In some runs these shards move to other disks. Some of the stripes then lose another shard.
//! It is reconstructed from the remaining shards, including the wrong one, and must be correct nevertheless.
//!
//! Then an operator begins a deep scrub of all disks. When it is complete, each disk has read all its shards. If the client
//! stored digests, every shard of these stripes is correct and the findings are reported; otherwise, operators are warned.
//! Finally, a node is restarted: it must remember which shards it has verified.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use client::Admin;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::wire::{TaskKind, TaskState};
use proto::{CommandId, DiskId, DiskUuid, ShardName, wire};
use simhost::{SimEnv, Stream};
use store::offline::RecordPlace;

use super::convergence::whole_again;
use super::tasks::ended;
use crate::faults::late::{self, WrongShard};
use crate::faults::{self, ask, nodes};
use crate::world::cluster::Cluster;
use crate::world::fault_class::FaultClass;
use crate::world::oracle;
use crate::world::process::lock;
use crate::world::verdict::{Kind, millis};

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = "scrub";

/// Objects with a wrong shard.
const WRONG_SHARDS: usize = 3;
/// How often another shard of a stripe is reconstructed before a scrub compares them, in a million.
const REPAIRS_PPM: u32 = 500_000;
/// How often the wrong shards move to other disks first, in a million.
const MOVES_PPM: u32 = 500_000;
/// How often a scrub is slow, in a million, and the rate of each disk then.
const SLOW_PPM: u32 = 500_000;
const SLOW_DISK_BYTES_PER_S: u64 = 20_000;
/// The interval between two checks.
const LOOK: Duration = Duration::from_millis(200);
/// The most attempts to get the status.
const STATUS_ATTEMPTS: usize = 5;
/// The time limit of a scrub.
const LIMIT: Duration = Duration::from_secs(600);
/// The clocks of servers differ by less than this.
const CLOCKS_MS: u64 = 500;
/// A restarted node reports its disks within this time.
const RESTART_LIMIT: Duration = Duration::from_secs(60);

/// Runs scrubs, if the plan of the run has such operations.
pub async fn scrub(cluster: &Arc<Cluster>) {
    let is_wanted = cluster.plan.faults.contains_key(&FaultClass::Scrub);
    if cluster.plan.beyond || !is_wanted || !cluster.findings.is_empty() {
        return;
    }
    let draws = cluster.world.stream("scrub");
    if let Err((kind, text)) = finds_wrong_shards(cluster, &draws).await {
        cluster.findings.report(&cluster.world, kind, NAME, text);
    } else if let Err(text) = remembers(cluster, &draws).await {
        cluster.findings.report(&cluster.world, Kind::Correctness, NAME, text);
    }
}

async fn finds_wrong_shards(cluster: &Arc<Cluster>, draws: &Stream) -> Result<(), (Kind, String)> {
    let mut wrong_shards = Vec::new();
    for _ in 0..WRONG_SHARDS {
        wrong_shards.extend(late::put_wrong_shard(cluster, draws, 0).await);
    }
    // One of these objects may have replaced another one, which must not vanish in the middle of the scrub.
    if oracle::latest(cluster).is_some_and(|latest| latest.machine.totals().deleted_versions > 0) {
        whole_again(cluster, LIMIT).await;
    }
    if draws.fork("moves").chance(MOVES_PPM) {
        move_away(cluster, &wrong_shards).await.map_err(|text| (Kind::Correctness, text))?;
    }
    let liveness = |text| (Kind::Liveness, text);
    let wrong = |text| (Kind::Correctness, text);
    let repairs = draws.chance(REPAIRS_PPM) || cluster.plan.focus.has_hard_scrub;
    if repairs {
        repair(cluster, draws, &wrong_shards).await.map_err(wrong)?;
    }
    let to_find = to_find(cluster, &wrong_shards).await;
    let before = shards_to_read(cluster);
    let task = begin(cluster, draws).await.map_err(liveness)?;
    let task = ended(cluster, task, LIMIT).await.map_err(liveness)?;
    if task.state() != TaskState::Done {
        return Err((Kind::Liveness, format!("a scrub of all disks ended as {task:?}")));
    }
    all_was_read(&before, &shards_to_read(cluster))
        .map_err(|text| wrong(format!("{text}, after {task:?}")))?;
    let found = task.scrub.as_ref().map_or(0, |scrub| scrub.damaged);
    // Another task may scrub the disks, too.
    let is_alone = !repairs && cluster.plan.tunables.parity_period > LIMIT;
    if is_alone && found < to_find {
        return Err(wrong(format!("a scrub had {to_find} wrong shards to find, and says: {task:?}")));
    }
    whole_again(cluster, LIMIT).await;
    lock(&cluster.damage)
        .former_wrong_shards
        .extend(wrong_shards.iter().flat_map(WrongShard::stripe).map(|(shard, _)| shard));
    for wrong_shard in wrong_shards {
        judge(cluster, &wrong_shard).await.map_err(|text| wrong(format!("{text}, after {task:?}")))?;
    }
    late::end(cluster);
    lock(&cluster.damage).wrong_shards.clear();
    Ok(())
}

/// Moves the wrong shards. With the writer's digests, the new disk has to reconstruct such a shard instead of copying it.
async fn move_away(cluster: &Cluster, wrong_shards: &[WrongShard]) -> Result<(), String> {
    // A node takes the copy if it cannot read the other shards.
    let has_quiet_network = cluster.plan.network.reset_ppm == 0 && cluster.plan.network.spike_ppm == 0;
    let places = Vec::from_iter(wrong_shards.iter().map(|it| disk_of(cluster, &it.shard)));
    for wrong_shard in wrong_shards {
        faults::move_off(cluster, wrong_shard.shard.group, wrong_shard.shard.slot).await;
    }
    whole_again(cluster, LIMIT).await;
    for (wrong_shard, before) in wrong_shards.iter().zip(places) {
        let after = disk_of(cluster, &wrong_shard.shard);
        if let Some((disk, _)) = after.filter(|_| after != before && wrong_shard.is_told && has_quiet_network)
        {
            let found = late::digest_of(cluster, disk, &wrong_shard.shard).await;
            if found.is_some_and(|found| found != wrong_shard.right()) {
                return Err(format!("the wrong shard {} was copied to disk {disk}", wrong_shard.shard));
            }
        }
    }
    Ok(())
}

/// The committed shards of a disk, and the bytes that have been read from it.
struct Readable {
    bytes_read: u64,
    shards: BTreeMap<ShardName, RecordPlace>,
}

fn shards_to_read(cluster: &Cluster) -> BTreeMap<DiskUuid, Readable> {
    let Some(latest) = oracle::latest(cluster) else { return BTreeMap::new() };
    let committed: BTreeMap<_, _> =
        latest.committed().into_iter().map(|extent| (extent.id, extent)).collect();
    let is_promised = |uuid: DiskUuid, shard: &ShardName| {
        let Some(extent) = committed.get(&shard.extent) else { return false };
        let disk = extent.group.slots.get(usize::from(shard.slot.0)).map(|slot| slot.disk);
        extent.is_promised(shard.slot) && disk.and_then(|disk| latest.disk_uuid(disk)) == Some(uuid)
    };
    let mut readable = BTreeMap::new();
    for (uuid, disk) in oracle::disks(cluster).by_uuid {
        let mut disk = Arc::unwrap_or_clone(disk);
        let Some(node) = cluster.nodes().into_iter().find(|node| node.id == disk.node) else { continue };
        let Some(device) = node.process.host().disk(&disk.path) else { continue };
        disk.places.retain(|shard, _| is_promised(uuid, shard));
        readable.insert(uuid, Readable { bytes_read: device.counters().bytes_read, shards: disk.places });
    }
    readable
}

/// Each disk has read at least the shards that were on it all the time.
fn all_was_read(
    before: &BTreeMap<DiskUuid, Readable>,
    after: &BTreeMap<DiskUuid, Readable>,
) -> Result<(), String> {
    for (uuid, before) in before {
        let Some(after) = after.get(uuid) else { continue };
        let stayed = before.shards.iter().filter(|(shard, place)| after.shards.get(shard) == Some(place));
        let to_read: u64 = stayed.map(|(_, place)| place.shard.end - place.shard.start).sum();
        let read = after.bytes_read.saturating_sub(before.bytes_read);
        if read < to_read {
            return Err(format!("disk {uuid} had {to_read} bytes of shards to read, and read {read}"));
        }
    }
    Ok(())
}

/// Damages another shard of each stripe, which is then reconstructed from the other shards.
async fn repair(cluster: &Arc<Cluster>, draws: &Stream, wrong_shards: &[WrongShard]) -> Result<(), String> {
    let mut rotten = Vec::new();
    // With one parity shard, the stripe could not be reconstructed.
    for wrong_shard in wrong_shards.iter().filter(|wrong_shard| wrong_shard.m > 1) {
        let others: Vec<(ShardName, u64)> =
            wrong_shard.stripe().filter(|(shard, _)| *shard != wrong_shard.shard).collect();
        let Some((shard, right)) = draws.pick(&others).copied() else { continue };
        let Some((disk, uuid)) = disk_of(cluster, &shard) else { continue };
        if faults::rot(cluster, uuid, &shard) {
            // A read detects the damage. The node's queue of lost shards may have room for only one.
            late::digest_of(cluster, disk, &shard).await;
            whole_again(cluster, LIMIT).await;
            rotten.push((shard, right, wrong_shard.is_told));
        }
    }
    for (shard, right, is_told) in rotten {
        let Some((disk, _)) = disk_of(cluster, &shard) else { continue };
        let found = late::digest_of(cluster, disk, &shard).await;
        if is_told && found.is_some_and(|found| found != right) {
            return Err(format!("shard {shard} on disk {disk} was reconstructed with wrong content"));
        }
        cluster.world.probe("a shard was made again from others of which one only looked right");
    }
    Ok(())
}

/// Number of wrong shards that a scrub can detect.
async fn to_find(cluster: &Cluster, wrong_shards: &[WrongShard]) -> u64 {
    let mut count = 0;
    for wrong_shard in wrong_shards.iter().filter(|wrong_shard| wrong_shard.is_told) {
        let Some((disk, _)) = disk_of(cluster, &wrong_shard.shard) else { continue };
        let found = late::digest_of(cluster, disk, &wrong_shard.shard).await;
        count += u64::from(found.is_some_and(|found| found != wrong_shard.right()));
    }
    count
}

/// The place of a shard; `None` if its object has been put again.
fn disk_of(cluster: &Cluster, shard: &ShardName) -> Option<(DiskId, DiskUuid)> {
    let latest = oracle::latest(cluster)?;
    let extent = latest.committed().into_iter().find(|extent| extent.id == shard.extent)?;
    let disk = extent.group.slots.get(usize::from(shard.slot.0))?.disk;
    Some((disk, latest.disk_uuid(disk)?))
}

async fn begin(cluster: &Arc<Cluster>, draws: &Stream) -> Result<u32, String> {
    let latest = oracle::latest(cluster);
    let now = latest.as_ref().map(|latest| latest.machine.cluster_time()).unwrap_or_default();
    let command_id = CommandId::new(now, draws.u128()).to_wire();
    // A slow scrub must not be complete before it has read everything. All disks share the limit.
    let disks = latest.map_or(1, |latest| latest.machine.map().disks().len() as u64);
    let is_slow = draws.chance(SLOW_PPM) || cluster.plan.focus.has_hard_scrub;
    let limit_bytes_per_s = if is_slow { SLOW_DISK_BYTES_PER_S * disks } else { 0 };
    let kind = TaskKind::Scrub.into();
    let begin = wire::BeginTask { kind, deep: true, command_id, limit_bytes_per_s, ..Default::default() };
    match ask(cluster, Call::BeginTask(begin)).await {
        Ok(Reply::BeginTask(wire::BeginTaskReply { task: Some(task), .. })) => Ok(task.id),
        other => Err(format!("a scrub could not be begun: {other:?}")),
    }
}

/// Returns an error unless every shard of the stripe is correct or the operators are warned.
async fn judge(cluster: &Arc<Cluster>, wrong_shard: &WrongShard) -> Result<(), String> {
    let mut wrong = Vec::new();
    for (shard, right) in wrong_shard.stripe() {
        let Some((disk, _)) = disk_of(cluster, &shard) else { return Ok(()) };
        if late::digest_of(cluster, disk, &shard).await != Some(right) {
            wrong.push(shard.to_string());
        }
    }
    if wrong.is_empty() {
        cluster.world.probe("a shard that only looked right was made again");
        let Some((disk, _)) = disk_of(cluster, &wrong_shard.shard) else { return Ok(()) };
        late::is_listed(cluster, disk, wrong_shard.shard).await?;
        return late::doubt_wrongly(cluster, disk, wrong_shard.shard).await;
    }
    if wrong_shard.is_told {
        return Err(format!("of {} other bytes are there than should be", wrong.join(", ")));
    }
    let status = status(&cluster.admin().await.map_err(|error| error.to_string())?).await?;
    let reports = status.disks.iter().filter_map(|disk| disk.report.as_ref()?.scrub.as_ref());
    if reports.map(|scrub| scrub.contradictions).sum::<u64>() == 0 {
        return Err(format!("nobody is told that the stripe of {} contradicts itself", wrong_shard.shard));
    }
    cluster.world.probe("shards contradicted one another, and people were told");
    Ok(())
}

/// After a restart, a node still knows which shards it has verified: its disks count as verified since a time before the
/// restart, unless all shards may have been read again since.
async fn remembers(cluster: &Arc<Cluster>, draws: &Stream) -> Result<(), String> {
    let Some(node) = draws.pick(&nodes(cluster)).cloned() else { return Ok(()) };
    let Some(latest) = oracle::latest(cluster) else { return Ok(()) };
    let map = latest.machine.map();
    let Some(before) = map.nodes().get(&node.id).map(|node| node.incarnation) else { return Ok(()) };
    let disks: Vec<u32> =
        map.disks_of(node.id).filter(|disk| map.slots_on(disk.id) > 0).map(|disk| disk.id.0).collect();
    let admin = cluster.admin().await.map_err(|error| error.to_string())?;
    let verified_since = |status: &wire::GetStatusReply| {
        let of_node = status.disks.iter().filter(|it| it.disk.iter().any(|disk| disks.contains(&disk.id)));
        Vec::from_iter(of_node.map(|it| it.report.as_ref().map_or(0, |report| report.verified_since_ms)))
    };
    let mut known = status(&admin).await?;
    let deadline = cluster.world.now() + RESTART_LIMIT;
    while verified_since(&known).contains(&0) {
        if cluster.world.now() >= deadline {
            return Err(format!("node {} has a disk that does not count as verified after a scrub", node.id));
        }
        cluster.world.sleep(LOOK).await;
        known = status(&admin).await?;
    }
    let restarted_ms = known.cluster_time_ms;
    let Some(read_ms) = verified_since(&known).into_iter().min() else { return Ok(()) };
    let due_ms = read_ms + millis(cluster.plan.tunables.audit_period / 2);
    node.stop();
    let deadline = cluster.world.now() + RESTART_LIMIT;
    while cluster.world.now() < deadline {
        cluster.world.sleep(LOOK).await;
        let Ok(status) = admin.status().await else { continue };
        let is_back = status
            .nodes
            .iter()
            .filter_map(|status| status.node.as_ref())
            .any(|known| known.id == node.id.0 && known.incarnation > before.0);
        let since = verified_since(&status);
        if !is_back || since.contains(&0) {
            continue;
        }
        if since.iter().any(|since| *since > restarted_ms + CLOCKS_MS) {
            if status.cluster_time_ms > due_ms {
                return Ok(());
            }
            return Err(format!(
                "node {} was started again at {restarted_ms} ms and has forgotten what it had read: its disks are known \
                 since {since:?}",
                node.id
            ));
        }
        cluster.world.probe("a node that was restarted knew what it had read");
        return Ok(());
    }
    Err(format!("node {} does not know its disks {} s after a restart", node.id, RESTART_LIMIT.as_secs()))
}

/// Gets the status, with retries as an operator does, since a new client may first ask servers that are lost permanently.
async fn status(admin: &Admin<SimEnv>) -> Result<wire::GetStatusReply, String> {
    let mut last = admin.status().await;
    for _ in 1..STATUS_ATTEMPTS {
        if last.is_ok() {
            break;
        }
        last = admin.status().await;
    }
    last.map_err(|error| error.to_string())
}
