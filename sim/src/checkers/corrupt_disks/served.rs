//! When a damaged disk is served, it returns no wrong bytes, and keeps all shards that it acknowledges from then on.
//!
//! After the repairs, copies of disks and their indexes are put into a separate machine. The log of a copy is damaged,
//! and its index is lost or contains wrong rows. The store of a storage node opens the copy, reads, writes, deletes and
//! compacts. Then the power fails, and the store is opened again.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use env::{Batch, DaemonEnv, Disks, Env, KeyRange, Kv, KvRead, Kvs, Order, Priority, Spawn};
use futures_util::future::join_all;
use proto::{Epoch, ExtentId, Identity, Level, NodeId, ShardName};
use simhost::disk::SimDisk;
use simhost::kv::{ScratchKv, SimKv};
use simhost::{Death, Host, SimEnv, Stream};
use store::offline::open;
use store::superblock::Superblock;
use store::{INDEX_TABLES, NewShard, ShardRead, ShardStore, StoreError, open_index};

use super::{NAME, garble, strike};
use crate::world::cluster::{Cluster, index_of};
use crate::world::excuse::Excuse;
use crate::world::log_pages::{PAGE, log_damage};
use crate::world::logs::quietly;
use crate::world::oracle::{self, Surveyed};
use crate::world::process::lock;
use crate::world::verdict::Kind;

/// The node id of the machine with the copies. No node of the cluster has this id.
const NOBODY: NodeId = NodeId(90_001);
/// Number of disks that are tested in a run.
const TURNS: u32 = 5;
/// How often rows of the index are changed, in a million.
const GARBLED_PPM: u32 = 500_000;
/// How often the log is damaged as well, in a million.
const STRUCK_PPM: u32 = 300_000;
/// How often a file is lost or cut short instead, in a million.
const FILES_PPM: u32 = 300_000;
/// How often an undamaged index is lost, in a million.
const LOST_PPM: u32 = 500_000;
/// How often the power fails during the write of a pack, in a million.
const TORN_PPM: u32 = 600_000;
/// The most shards that are read, written or deleted.
const SHARDS: usize = 40;
/// The path at which the copy is mounted.
const PATH: &str = "/copy";
/// The name of the copy's index.
const INDEX: &str = "index-copy";
/// The most attempts to open a disk. After the first attempt, a damaged index is removed.
const ATTEMPTS: usize = 3;

type Store = ShardStore<SimDisk, SimKv>;

/// The expected shards of the disk.
#[derive(Default)]
struct Ledger {
    /// Shards that were intact before the damage, or were put after it.
    right: BTreeMap<ShardName, ShardRead>,
    /// Shards that the store has acknowledged as durable.
    kept: Vec<ShardName>,
    /// Shards that the store has deleted.
    gone: Vec<ShardName>,
    /// Shards that were being written when the power failed.
    unanswered: Vec<ShardName>,
}

/// Tests some disks.
pub async fn serve_corrupt_disks(cluster: &Cluster) {
    let draws = cluster.world.stream("served wrecks");
    let host = cluster.world.add_host("workshop", Identity::Node(NOBODY));
    if cluster.findings.is_empty()
        && let Err(text) = super::check_idle_end(cluster, &draws.fork("end")).await
    {
        cluster.findings.report(&cluster.world, Kind::Correctness, NAME, text);
    }
    for turn in 0..TURNS {
        if !cluster.findings.is_empty() {
            return;
        }
        if let Err(text) = serve(cluster, &host, &draws.fork(&turn.to_string())).await {
            cluster.findings.report(&cluster.world, Kind::Correctness, NAME, text);
        }
    }
}

async fn serve(cluster: &Cluster, host: &Host, draws: &Stream) -> Result<(), String> {
    let disks = oracle::disks(cluster);
    let all = Vec::from_iter(disks.by_uuid.values());
    let Some(disk) = draws.pick(&all) else { return Ok(()) };
    let Some((owner, device)) = super::device(cluster, disk) else { return Ok(()) };
    let Some(index) = owner.kvs().forensic(&index_of(&disk.path)) else { return Ok(()) };
    let mut ledger = Ledger { right: read_all(&device, disk), ..Ledger::default() };
    // If the deletion and the replacement of such a shard are lost, the store has the bytes that its faulty writer sent.
    ledger.right.retain(|name, _| !lock(&cluster.damage).former_wrong_shards.contains(name));
    let (copy, env, index) = (host.insert_copy(PATH, &device), host.boot(), index.scratch());
    let is_garbled = draws.chance(GARBLED_PPM);
    if is_garbled {
        garble(&index, draws);
    }
    if draws.fork("files").chance(FILES_PPM) {
        maim(&env.disks().open(PATH).await.map_err(|error| error.to_string())?, draws);
        super::examine(&copy, owner.kvs().forensic(&index_of(&disk.path)).map(|index| index.scratch()))?;
    } else if !is_garbled || draws.chance(STRUCK_PPM) {
        strike(&copy, disk, draws);
    }
    if is_garbled || !draws.chance(LOST_PPM) {
        copy_index(&env, &index).await.map_err(|error| error.to_string())?;
    }
    let superblock = disk.survey.superblock;
    let told = format!("disk {} of node {}", disk.path, disk.node);
    let open = async |env: &SimEnv| match open_store(env, superblock).await {
        Err(_) if is_garbled => {
            cluster.findings.excuse(Excuse::ForgedIndex);
            Ok(None)
        }
        opened => opened.map(Some).map_err(|text| format!("{told}: {text}")),
    };
    if let Some(store) = open(&env).await? {
        work(&store, &mut ledger, draws).await.map_err(|text| format!("{told}: {text}"))?;
        tear(host, &store, &mut ledger, draws).await;
        if !ledger.unanswered.is_empty()
            && log_damage(&copy)?.iter().any(|it| it.is_torn_end && it.problem.contains(", shard"))
        {
            cluster.world.probe("a pack was torn");
        }
        let store = open(&host.boot()).await?;
        // A store with a damaged index gives no guarantee after a power loss.
        if let Some(store) = store.filter(|_| !is_garbled) {
            look_again(&store, &ledger)
                .await
                .map_err(|text| format!("{told}, after a power failure: {text}"))?;
        }
    }
    host.kill(Death::Process);
    host.kvs().remove_at_rest(INDEX);
    Ok(())
}

/// Removes a segment or cuts it short, as the repair of a file system may do.
fn maim(disk: &SimDisk, draws: &Stream) {
    let segments: Vec<String> = disk.names().into_iter().filter(|name| name.starts_with("seg-")).collect();
    let Some(name) = draws.pick(&segments) else { return };
    if draws.chance(600_000) {
        return disk.lose(name);
    }
    let mut content = disk.content(name);
    content.truncate(draws.index(16) * PAGE);
    disk.plant(name, content);
}

/// Reads some of the intact shards of a disk.
fn read_all(device: &simhost::DiskDevice, disk: &Surveyed) -> BTreeMap<ShardName, ShardRead> {
    let whole = disk.shards.iter().filter(|(_, whole)| **whole).map(|(name, _)| *name).take(SHARDS);
    let read = quietly(async {
        let Ok(store) = open(device.forensic()).await else { return BTreeMap::new() };
        let mut right = BTreeMap::new();
        for name in whole {
            if let Ok(read) = store.read(name, 0, 0, Priority::Scrub).await {
                right.insert(name, read);
            }
        }
        right
    });
    read.unwrap_or_default()
}

async fn copy_index(env: &SimEnv, index: &ScratchKv) -> Result<(), env::StorageError> {
    let store = env.kvs().open(INDEX, INDEX_TABLES).await?;
    for table in INDEX_TABLES {
        let mut batch = Batch::new();
        for (key, value) in index.scan(table, &KeyRange::all(), Order::Ascending, usize::MAX)? {
            batch.put(table, key, value);
        }
        store.write(batch)?;
    }
    store.flush().await
}

/// Opens the disk as a node does.
async fn open_store(env: &SimEnv, superblock: Superblock) -> Result<Store, String> {
    for _ in 0..ATTEMPTS {
        let opened = async {
            let disk = env.disks().open(PATH).await.map_err(|error| StoreError::Failed(error.to_string()))?;
            let index = open_index(&disk, env.kvs(), INDEX).await;
            let index = index.map_err(|error| StoreError::IndexFailed(error.to_string()))?;
            ShardStore::open(disk, index, superblock, None).await
        };
        match opened.await {
            Ok((store, writer)) => {
                env.spawn().spawn("log", writer);
                return Ok(store);
            }
            Err(StoreError::IndexDamaged(_)) => {}
            Err(error) => return Err(format!("it cannot be served: {error}")),
        }
    }
    Err("an index that is damaged is not made anew".to_owned())
}

async fn work(store: &Store, ledger: &mut Ledger, draws: &Stream) -> Result<(), String> {
    let before: Vec<ShardName> = ledger.right.keys().copied().collect();
    for name in &before {
        look(store, ledger, *name).await?;
    }
    for name in before {
        match draws.below(4) {
            0 if store.delete(name).await.is_ok() => ledger.gone.push(name),
            1 => put(store, ledger, name, draws).await,
            3 => drop(store.raise_format(Level::NEWEST).await),
            2 if draws.chance(200_000) => drop(store.compact().await),
            _ => {}
        }
    }
    let all: Vec<ShardName> = ledger.right.keys().copied().collect();
    for name in all {
        look(store, ledger, name).await?;
    }
    store.report().await;
    Ok(())
}

/// Cuts the power, often while a pack of small shards is written and not yet flushed.
async fn tear(host: &Host, store: &Store, ledger: &mut Ledger, draws: &Stream) {
    let like = ledger.right.iter().next().map(|(name, read)| (*name, read.clone()));
    if let Some((like, mut read)) = like.filter(|_| draws.chance(TORN_PPM))
        && store.raise_format(Level::NEWEST).await.is_ok()
    {
        read.bytes = vec![0xa5; 64 * (40 + draws.index(60))].into();
        ledger.unanswered =
            (0..draws.between(2, 4)).map(|_| ShardName { extent: ExtentId(draws.u128()), ..like }).collect();
        ledger.right.extend(ledger.unanswered.iter().map(|name| (*name, read.clone())));
        let shards = ledger.unanswered.iter().filter_map(|name| shard_of(*name, &read));
        host.doom_at("disk.write", 0, Death::Power, true);
        tokio::select! {
            biased;
            _ = join_all(shards.map(|shard| store.put(shard, Priority::Client))) => {}
            () = host.world().sleep(Duration::from_secs(1)) => {}
        }
        // A store that has refused the shards must not die at its next start.
        host.doom(u64::MAX, Death::Power, true);
    }
    host.kill(Death::Power);
}

fn shard_of(name: ShardName, read: &ShardRead) -> Option<store::CheckedShard> {
    let mut shard = NewShard::new(name, Epoch(1), read.tenant_tag, read.bytes.len()).ok()?;
    shard.push(&read.bytes).ok()?;
    shard.seal().ok()
}

/// Puts a shard with the content of `like`, under that name or a new one.
async fn put(store: &Store, ledger: &mut Ledger, like: ShardName, draws: &Stream) {
    let Some(read) = ledger.right.get(&like).cloned() else { return };
    let name =
        if draws.chance(300_000) { like } else { ShardName { extent: ExtentId(draws.u128()), ..like } };
    let Some(shard) = shard_of(name, &read) else { return };
    if store.put(shard, Priority::Client).await.is_ok() && name != like {
        ledger.kept.push(name);
    }
    ledger.right.insert(name, read);
}

/// Reads a shard. The read may fail, but must never return wrong bytes.
async fn look(store: &Store, ledger: &Ledger, name: ShardName) -> Result<Option<Bytes>, String> {
    let right = ledger.right.get(&name).map(|read| &read.bytes);
    match store.read(name, 0, 0, Priority::Client).await {
        Ok(read) if Some(&read.bytes) != right => Err(format!("shard {name} came with wrong bytes")),
        read => Ok(read.ok().map(|read| read.bytes)),
    }
}

async fn look_again(store: &Store, ledger: &Ledger) -> Result<(), String> {
    for name in &ledger.kept {
        if look(store, ledger, *name).await?.is_none() {
            return Err(format!("shard {name} was put after the damage, and is not there"));
        }
    }
    for name in ledger.unanswered.iter().filter(|name| store.place(**name).is_ok_and(|place| place.is_some()))
    {
        if look(store, ledger, *name).await?.is_none() {
            return Err(format!("shard {name} is torn, and counts as stored"));
        }
    }
    for name in &ledger.gone {
        if look(store, ledger, *name).await?.is_some() {
            return Err(format!("shard {name} was deleted after the damage, and is there"));
        }
    }
    Ok(())
}
