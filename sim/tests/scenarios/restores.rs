//! The metadata servers lose their disks, and go on from a backup or from the last of them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use backup::salvage::{Event, Fate, Options, Salvage};
use backup::{BackupKey, Reader, Writer, losses};
use bytes::Bytes;
use client::Source;
use env::rpc::{Caller, Local};
use env::{Clock, DaemonEnv, Env};
use meta::raft::Restore;
use proto::wire;
use sim::world::cluster::{Cluster, MetaHost};
use sim::world::plan::Plan;
use simhost::Death;

use crate::small::{SECOND, bucket, metadata, until};
use crate::{leader_and_followers, scenario, wait_for};

/// Sizes of objects that lie in the metadata, in copies, and in shards.
const SIZES: [usize; 3] = [100, 10_000, 300_000];

/// The objects that the cluster should have.
type Objects = BTreeMap<String, Bytes>;

fn seeds() -> std::ops::Range<u64> {
    0..std::env::var("CADOLE_RESTORES").map_or(4, |count| count.parse().unwrap())
}

fn plan(seed: u64) -> Plan {
    let mut plan = Plan::bench(5);
    (plan.seed, plan.tunables.grace) = (seed, 3600 * SECOND);
    (plan.tunables.out_after, plan.tunables.orphan_period) = (20 * SECOND, 10 * SECOND);
    plan
}

fn key() -> BackupKey {
    "7".repeat(64).parse().unwrap()
}

/// Puts three objects of each size.
async fn put_round(cluster: &Cluster, objects: &mut Objects, round: u8) {
    let bucket = bucket(cluster).await;
    for number in 0..9 {
        let (name, bytes) = (
            format!("{round}/{number}"),
            Bytes::from(vec![round * 10 + number; SIZES[usize::from(number) % 3]]),
        );
        bucket.put(&name.parse().unwrap(), bytes.clone(), Default::default()).await.unwrap();
        objects.insert(name, bytes);
    }
}

/// Makes a backup, and returns its index and its file.
pub(super) async fn back_up(cluster: &Cluster, previous: Option<u64>) -> (u64, Bytes) {
    let salt = cluster.world.stream("salt");
    let mut writer = Writer::begin(cluster.admin().await.unwrap(), &salt, &key(), previous).await.unwrap();
    assert_eq!(writer.head().after_index, previous.unwrap_or(0));
    // Another server's timer begins a full backup meanwhile.
    let admin = cluster.admin().await.unwrap();
    admin.note_backup(Default::default()).await.unwrap();
    admin.begin_backup(0).await.unwrap();
    (writer.head().index, read_all(&mut writer).await.unwrap())
}

async fn read_all(mut writer: &mut Writer<simhost::SimEnv>) -> Result<Bytes, client::SourceError> {
    let mut file = Vec::new();
    while let Some(piece) = Source::read(&mut writer, 1 << 20).await? {
        file.extend(piece);
    }
    Ok(file.into())
}

pub(super) fn lose_disk(meta: &MetaHost) {
    meta.process.kill(Death::Power, SECOND);
    meta.process.host().kvs().wipe();
}

/// Restores the files on the machine of `meta`, or its own state if there are none. The power fails at the end of the first attempts,
/// each time a little later, and the operator types the command again. Returns the number of extents that are reported as lost.
pub(super) async fn restore(cluster: &Arc<Cluster>, meta: &MetaHost, files: &[Bytes]) -> u64 {
    let (host, random) = (meta.process.host(), cluster.world.stream("restore"));
    let (mut lost, mut operations) = (None, 0);
    meta.process.want(false);
    loop {
        host.kill(Death::Power);
        cluster.world.sleep(3 * SECOND).await;
        let env = host.boot();
        let attempt = async {
            let stores = env.kvs().clone();
            let begun = if files.is_empty() {
                Restore::survivor(stores, meta.id, None).await
            } else {
                Restore::empty(stores, meta.id).await
            };
            let mut restore = begun.map_err(|error| error.to_string())?;
            for file in files {
                let reader = Reader::open(file.clone(), &key()).await.unwrap();
                reader.restore_into(&mut restore).await.map_err(|error| error.to_string())?;
            }
            let (caller, state) = (Caller::new(env.clone(), Local::new()), restore.replica().unwrap());
            caller
                .local()
                .join(
                    proto::ClusterId::from_wire(
                        &state.read_memory(|state| state.totals().cluster_id.clone()),
                    )
                    .unwrap(),
                )
                .unwrap();
            lost = Some(losses::find(&caller, &state).await.unwrap().extents);
            for member in restore.members(&[]).unwrap().iter().filter(|member| member.id != meta.id.0) {
                losses::check_empty(&caller, member).await.unwrap();
            }
            operations += random.between(1, 2);
            host.doom(operations, Death::Power, random.chance(500_000));
            restore.finish(&[], env.clock().wall()).await.map_err(|error| error.to_string())
        };
        let ended = tokio::select! {
            biased;
            () = until(cluster, || !host.is_alive()) => continue,
            ended = attempt => ended,
        };
        match ended {
            // The last attempt took effect just before the power failed.
            Err(error) if error.contains("has data of cluster") => break,
            Err(_) if !host.is_alive() => {}
            ended => break ended.unwrap(),
        }
    }
    host.kill(Death::Power);
    meta.process.want(true);
    lost.unwrap()
}

/// The cluster becomes whole, has exactly these objects with all their shards, and accepts new ones, also without the server that was
/// restored.
async fn check(cluster: &Arc<Cluster>, restored: &MetaHost, mut objects: Objects) {
    cluster.nodes().iter().for_each(|node| node.process.host().kill(Death::Process));
    cluster.world.sleep(30 * SECOND).await;
    assert_eq!(cluster.admin().await.unwrap().status().await.unwrap().objects, objects.len() as u64);
    restored.process.kill(Death::Power, 30 * SECOND);
    put_round(cluster, &mut objects, 9).await;
    let scrub = wire::BeginTask { kind: wire::TaskKind::Scrub.into(), ..Default::default() };
    cluster.admin().await.unwrap().begin_task(scrub).await.unwrap();
    cluster.world.sleep(120 * SECOND).await;
    wait_for(cluster, "all is repaired", |status| {
        status.slots_missing + status.slots_rebuilding + status.bytes_away == 0
    })
    .await;
    compare(cluster, objects).await;
    let latest = metadata(cluster);
    assert!(sim::checkers::metrics::tolerances(cluster, &latest).values().all(|(left, _)| *left == Some(2)));
    assert_eq!(meta::state::checks::verify::verify(&latest.machine, &latest.rows.kv).unwrap(), [""; 0]);
}

pub(super) async fn compare(cluster: &Cluster, objects: Objects) {
    let bucket = bucket(cluster).await;
    for (name, bytes) in objects {
        let (mut stream, mut read) =
            (bucket.get(&name.parse().unwrap(), Default::default()).await.unwrap(), Vec::new());
        while let Some(piece) = stream.next().await.unwrap() {
            read.extend(piece);
        }
        assert!(read == bytes, "{name}");
    }
}

/// Runs a salvage, and returns its results.
pub(super) async fn fates(
    operator: client::Cluster<simhost::SimEnv>,
    options: Options,
) -> Result<Vec<Fate>, backup::Error> {
    let mut fates = Vec::new();
    let note = |event| {
        if let Event::Version(found) = event {
            fates.push(found.fate);
        }
    };
    Salvage::new(operator, options).await?.run(note).await?;
    Ok(fates)
}

/// The running cluster takes back each lost object that has shards, and each only once. The first attempts are interrupted, each
/// a little later, and a machine loses its power during each of them.
async fn salvage(cluster: &Cluster, mut lost: Objects) {
    let (world, random) = (&cluster.world, cluster.world.stream("salvage"));
    let deleted = metadata(cluster).machine.totals().deleted_versions;
    let run = async || {
        // The disks are listed several times.
        fates(cluster.operator().await.ok()?, Options { memory_shards_max: 100, ..Options::default() })
            .await
            .ok()
    };
    for length_ms in [10, 30, 100, 300, 1_000, 10_000] {
        let strike = async {
            world.sleep(Duration::from_millis(random.below(length_ms.min(200)))).await;
            if random.chance(500_000) {
                random.pick(&cluster.metas()).unwrap().process.kill(Death::Power, SECOND);
            } else {
                random.pick(&cluster.nodes()).unwrap().process.kill(Death::Power, SECOND);
            }
            world.sleep(Duration::from_millis(length_ms)).await;
        };
        tokio::select! {
            biased;
            () = strike => {}
            _ = run() => {}
        }
        world.sleep(10 * SECOND).await;
    }
    run().await.unwrap();
    lost.retain(|_, bytes| bytes.len() > SIZES[0]);
    assert_eq!(run().await.unwrap(), vec![Fate::AlreadyBack; lost.len()]);
    assert_eq!(metadata(cluster).machine.totals().deleted_versions, deleted, "an object was put twice");
    compare(cluster, lost).await;
}

/// All servers lose their disks. Since the last backup, objects were put and deleted, and the slots of a failed node have moved.
#[test]
fn a_backup_is_restored() {
    for seed in seeds() {
        scenario(plan(seed), async |cluster, world| {
            let mut objects = Objects::new();
            put_round(cluster, &mut objects, 1).await;
            let (index, full) = back_up(cluster, None).await;
            put_round(cluster, &mut objects, 2).await;
            bucket(cluster).await.delete(&"1/2".parse().unwrap(), Default::default()).await.unwrap();
            objects.remove("1/2");
            leader_and_followers(cluster).0.process.kill(Death::Power, 5 * SECOND);
            let (_, incremental) = back_up(cluster, Some(index)).await;

            let mut lost = Objects::new();
            put_round(cluster, &mut lost, 3).await;
            bucket(cluster).await.delete(&"2/2".parse().unwrap(), Default::default()).await.unwrap();
            let failed = &cluster.nodes()[usize::try_from(seed % 9).unwrap()];
            failed.process.kill(Death::Power, if seed % 2 == 0 { 900 * SECOND } else { 40 * SECOND });
            world.sleep(90 * SECOND).await;

            cluster.metas().iter().for_each(|meta| lose_disk(meta));
            let first = &cluster.metas()[usize::try_from(seed % 3).unwrap()];
            assert_eq!(restore(cluster, first, &[full, incremental]).await, 6);
            check(cluster, first, objects).await;
            salvage(cluster, lost).await;
        });
    }
}

/// A deposed leader serves the rest of its full backup, also after it was unresponsive. The backup has the state of its beginning.
#[test]
fn a_full_backup_survives_a_change_of_leader() {
    for seed in seeds() {
        scenario(plan(seed), async |cluster, world| {
            let mut objects = Objects::new();
            put_round(cluster, &mut objects, 1).await;
            let admin = cluster.admin().await.unwrap();
            let mut writer = Writer::begin(admin.clone(), &world.stream("salt"), &key(), None).await.unwrap();
            let (deposed, followers) = leader_and_followers(cluster);
            admin.transfer_leader(followers[0].id).await.unwrap();
            put_round(cluster, &mut Objects::new(), 2).await;
            assert_ne!(admin.status().await.unwrap().leader_id, deposed.id.0);
            deposed.process.host().pause();
            let resume = async {
                world.sleep(8 * SECOND).await;
                deposed.process.host().resume();
            };
            let (file, ()) = tokio::join!(biased; read_all(&mut writer), resume);

            cluster.metas().iter().for_each(|meta| lose_disk(meta));
            restore(cluster, &deposed, &[file.unwrap()]).await;
            check(cluster, &deposed, objects).await;
        });
    }
}

/// The checkpoint of a full backup ends with its server's process, whether or not the server returns. The next backup succeeds.
#[test]
fn a_full_backup_is_lost_with_its_server() {
    for down in [SECOND, 900 * SECOND] {
        scenario(plan(0), async |cluster, world| {
            let admin = cluster.admin().await.unwrap();
            let mut writer = Writer::begin(admin.clone(), &world.stream("salt"), &key(), None).await.unwrap();
            leader_and_followers(cluster).0.process.kill(Death::Process, down);
            read_all(&mut writer).await.unwrap_err();
            assert!(writer.loss().is_some());
            let mut writer = Writer::begin(admin, &world.stream("salt"), &key(), None).await.unwrap();
            read_all(&mut writer).await.unwrap();
        });
    }
}

/// Two of three servers lose their disks, and the third has missed the last changes.
#[test]
fn the_last_server_goes_on() {
    for seed in seeds() {
        scenario(plan(seed), async |cluster, world| {
            let mut objects = Objects::new();
            put_round(cluster, &mut objects, 1).await;
            world.sleep(SECOND).await;
            let survivor = &cluster.metas()[usize::try_from(seed % 3).unwrap()];
            survivor.process.kill(Death::Power, 900 * SECOND);
            let mut lost = Objects::new();
            put_round(cluster, &mut lost, 2).await;
            cluster.metas().iter().filter(|meta| meta.id != survivor.id).for_each(|meta| lose_disk(meta));
            assert_eq!(restore(cluster, survivor, &[]).await, 6);
            check(cluster, survivor, objects).await;
            salvage(cluster, lost).await;
        });
    }
}
