//! Shards with valid checksums and wrong content, during the storm.
//!
//! No checksum reveals such a shard. A repair that trusts it writes a second wrong shard, and a recoding that trusts it replaces an
//! object that could be saved by one that cannot. So a corrupting client stores such shards from the beginning of the storm. Other
//! shards of their stripes rot or move, and operators recode their bucket. If the client has stored its digests, these rules hold:
//!
//! * Each other shard of the stripe is right, on whichever disk it is.
//! * The successors of the extent have the bytes of the object.
//!
//! The fault budget counts a wrong shard as intact, so the faults may leave too few right ones for a repair. The objects are
//! therefore deleted when the faults end. `checkers/scrub.rs` tests a healed cluster with new ones.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::select;
use meta::state::db::tables;
use proto::{ExtentId, GroupId, ShardName, SlotIndex, StripeIndex, wire};
use simhost::Stream;

use super::attack::contents::rows;
use super::options::HEALING_LIMIT;
use crate::faults;
use crate::faults::late::{self, WrongShard};
use crate::model::Checked;
use crate::world::cluster::{Cluster, MISBEHAVING_BUCKET, TENANT};
use crate::world::fault_class::FaultClass;
use crate::world::oracle::{self, Disks, Metadata, shard_name};
use crate::world::plan::Plan;
use crate::world::process::lock;
use crate::world::verdict::{SHARDS, require};

/// The objects that are put at once when the storm begins, and so before the first recoding.
const FIRST_OBJECTS: usize = 3;
/// Up to this number of data shards, an object may have several stripes. Wider ones would take too long.
const NARROW_K_MAX: u32 = 4;
/// The pause between two rounds, in milliseconds.
const PAUSE_MS: (u64, u64) = (2_000, 6_000);
/// The interval at which the end of the faults is noticed.
const LOOK: Duration = Duration::from_millis(500);

/// Whether a run has wrong shards during its storm.
pub(super) fn are_stored(plan: &Plan) -> bool {
    let has_reason = plan.has(FaultClass::Recode) || plan.has(FaultClass::Scrub);
    plan.has(FaultClass::RudeClient) && has_reason && !plan.beyond
}

/// Stores and judges wrong shards until the faults end, and then deletes their objects.
pub(super) async fn during_faults(cluster: &Cluster) {
    if !are_stored(&cluster.plan) {
        return;
    }
    let mut stored = Vec::new();
    let calm = async {
        while !cluster.faults.is_calm() {
            cluster.world.sleep(LOOK).await;
        }
    };
    select(pin!(store(cluster, &mut stored)), pin!(calm)).await;
    judge(cluster, &stored);
    if let Err(error) = cluster.persist(HEALING_LIMIT, LOOK, async || delete(cluster).await).await {
        cluster.findings.report_error(&cluster.world, SHARDS, &*error);
    }
}

/// Puts objects and disturbs their stripes, for ever. Only the stripes with digests are `stored`, since no node can tell which
/// shard of the others is wrong.
async fn store(cluster: &Cluster, stored: &mut Vec<WrongShard>) {
    let draws = cluster.world.stream("wrong shards");
    let mut objects = FIRST_OBJECTS;
    loop {
        for _ in 0..objects {
            let full_stripes = if cluster.plan.profile.k <= NARROW_K_MAX { draws.index(3) } else { 0 };
            stored.extend(late::put_wrong_shard(cluster, &draws, full_stripes).await.filter(|it| it.is_told));
        }
        objects = 1;
        cluster.world.sleep(Duration::from_millis(draws.between(PAUSE_MS.0, PAUSE_MS.1))).await;
        judge(cluster, stored);
        if let Some(wrong) = draws.pick(stored) {
            disturb(cluster, &draws, wrong).await;
        }
    }
}

/// Moves a slot of the stripe, or has one of its right shards reconstructed.
async fn disturb(cluster: &Cluster, draws: &Stream, wrong: &WrongShard) {
    let stripe = Vec::from_iter(wrong.stripe().map(|(shard, _)| shard));
    let Some(shard) = draws.pick(&stripe) else { return };
    // With one parity shard, the stripe could not be reconstructed.
    if *shard == wrong.shard || wrong.m == 1 {
        return faults::move_off(cluster, shard.group, shard.slot).await;
    }
    let Some(latest) = oracle::latest(cluster) else { return };
    let group = latest.machine.map().groups().get(&shard.group);
    let Some(disk) = group.and_then(|group| group.slot(shard.slot).ok()).map(|slot| slot.disk) else {
        return;
    };
    if latest.disk_uuid(disk).is_some_and(|uuid| faults::rot(cluster, uuid, shard)) {
        cluster.world.probe("a shard rotted beside a wrong one");
        // The read makes the node notice the damage.
        late::digest_of(cluster, disk, shard).await;
    }
}

fn judge(cluster: &Cluster, stored: &[WrongShard]) {
    if stored.is_empty() {
        return;
    }
    let Some(latest) = oracle::latest(cluster) else { return };
    let disks = oracle::disks(cluster);
    let checked = stored.iter().try_for_each(|wrong| check_stripe(&disks, wrong));
    if let Err(error) = checked.and_then(|()| check_successors(cluster, &latest, &disks, stored)) {
        cluster.findings.report_error(&cluster.world, SHARDS, &*error);
    }
}

fn check_stripe(disks: &Disks, wrong: &WrongShard) -> Checked {
    for (shard, right) in wrong.stripe().filter(|(shard, _)| *shard != wrong.shard) {
        for copy in copies(disks, &shard) {
            require!(
                codec::digest(&copy) == right,
                "shard {shard} has wrong content, beside the wrong shard {}",
                wrong.shard
            );
        }
    }
    Ok(())
}

fn check_successors(cluster: &Cluster, latest: &Metadata, disks: &Disks, stored: &[WrongShard]) -> Checked {
    let kv = &latest.rows.kv;
    for object in objects(latest) {
        let [old] = &object.extents[..] else { continue };
        let id = ExtentId::from_wire(&old.id)?;
        let Some(wrong) = stored.iter().find(|wrong| wrong.shard.extent == id) else { continue };
        let successors = latest.machine.current_extents(kv, object.extents.clone())?;
        if successors == object.extents {
            continue;
        }
        if let Some(checksum) = checksum_of(latest, disks, &successors)? {
            require!(checksum == object.crc32c, "a recoding has taken over the wrong shard {}", wrong.shard);
            cluster.world.probe("an extent was recoded after its wrong shard was repaired");
        }
    }
    Ok(())
}

/// The checksum of the bytes in the data shards of these extents. `None` if one of these shards is on no disk.
fn checksum_of(latest: &Metadata, disks: &Disks, extents: &[wire::ExtentRef]) -> Checked<Option<u32>> {
    let map = latest.machine.map();
    let mut checksum = codec::Crc32c::new();
    for extent in extents {
        let (group, id) = (GroupId(extent.group), ExtentId::from_wire(&extent.id)?);
        let profile = map.groups().get(&group).and_then(|group| map.profiles().get(&group.profile));
        let profile = profile.ok_or("a successor has no profile")?;
        let starts = (0..extent.length).step_by(usize::try_from(profile.stripe_bytes())?);
        for (stripe, start) in (0..).map(StripeIndex).zip(starts) {
            let mut bytes = Vec::new();
            for slot in (0..).map(SlotIndex).take(profile.k()) {
                let Some(shard) = copies(disks, &shard_name(group, id, stripe, slot)).pop() else {
                    return Ok(None);
                };
                bytes.extend_from_slice(&shard);
            }
            bytes.truncate(usize::try_from(extent.length - start)?);
            checksum.update(&bytes);
        }
    }
    Ok(Some(checksum.finish()))
}

/// The bytes of a shard on each disk that has it with valid checksums.
fn copies(disks: &Disks, shard: &ShardName) -> Vec<Bytes> {
    let mut copies = Vec::new();
    for disk in disks.by_uuid.values().filter(|disk| disk.shards.get(shard) == Some(&true)) {
        let place = &disk.places[shard];
        copies.extend(oracle::read(&disk.device.forensic(), &place.file, place.shard.clone()));
    }
    copies
}

/// The rows of the objects in the bucket of the corrupting client.
fn objects(latest: &Metadata) -> Vec<wire::ObjectRow> {
    let kv = &latest.rows.kv;
    let buckets = rows::<wire::BucketRow>(kv, tables::BUCKETS, &tables::whole_table());
    let own = buckets.iter().filter(|(_, bucket)| bucket.name == MISBEHAVING_BUCKET);
    own.flat_map(|(_, bucket)| rows(kv, tables::OBJECTS, &tables::rows_of(bucket.id)))
        .map(|(_, row)| row)
        .collect()
}

/// Deletes each object that still has an extent with a wrong shard, also if its commit was not answered.
async fn delete(cluster: &Cluster) -> Checked {
    // The answer shows that the servers have applied the last commits.
    let operator = cluster.operator().await?;
    operator.admin().status().await?;
    let latest = oracle::metadata(cluster)?;
    let mut extents = latest.committed();
    extents.retain(|extent| {
        lock(&cluster.damage).wrong_shards.iter().any(|(_, shard)| shard.extent == extent.id)
    });
    let bucket = operator.tenant(TENANT.parse()?).bucket(MISBEHAVING_BUCKET.parse()?);
    for extent in extents {
        bucket.delete(&proto::ObjectKey::parse(extent.row.key)?, Default::default()).await?;
    }
    Ok(())
}
