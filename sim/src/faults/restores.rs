//! The metadata servers lose their disks, and an operator restores a backup, or goes on from the last server.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use backup::{BackupKey, Reader, Writer};
use bytes::Bytes;
use client::Source;
use env::{Clock, DaemonEnv, Env};
use meta::raft::{Restore, inspect};
use proto::{Timestamp, wire};
use simhost::{Death, Stream};

use super::operators::operate;
use super::victims;
use crate::faults::fault::{Fault, Outcome};
use crate::world::cluster::{Cluster, MetaHost};
use crate::world::process::lock;
use crate::world::verdict::{Kind, RESTORED};

/// The most restores of a run.
const RESTORES_MAX: u64 = 2;
/// Pause between two attempts.
const RETRY: Duration = Duration::from_secs(1);
/// Interval at which the operator checks that the machine still runs.
const LOOK: Duration = Duration::from_millis(200);

type Attempt<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// An operator makes a backup, and the disks are lost some seconds later. In one case of three, one server keeps its disk, and
/// the cluster goes on from its state.
pub(super) fn restore(fault: &Fault<'_>) -> Outcome {
    let Some(first) = fault.pick(&victims::metas(fault.cluster)) else { return Outcome::Nobody };
    let mut restores = lock(&fault.cluster.faults.restores);
    if restores.busy || restores.count >= RESTORES_MAX {
        return Outcome::Refused("there are enough restores".to_owned());
    }
    restores.busy = true;
    drop(restores);
    let (survives, age) = (fault.draws.chance(330_000), fault.lasting(100, 10_000));
    let source = if survives { "its own state" } else { "a backup" };
    let outcome = fault.hits(Some(first.process.host()), || format!("will go on from {source} in {age:?}"));
    let (cluster, draws) = (fault.cluster.clone(), fault.draws.fork("backup"));
    operate(fault.cluster, async move {
        // A server that has not joined since the last restore has no state from which to go on.
        let file = if survives && has_state(&first) { None } else { Some(back_up(&cluster, &draws).await) };
        cluster.world.sleep(age).await;
        lose_and_restore(&cluster, &first, file).await;
        lock(&cluster.faults.restores).busy = false;
    });
    outcome
}

fn key() -> Attempt<BackupKey> {
    Ok("7".repeat(64).parse()?)
}

fn has_state(meta: &MetaHost) -> bool {
    let kvs = meta.process.host().kvs();
    let applied =
        || inspect::applied(&kvs.durable(&inspect::state_store(&kvs.durable("raft")?).ok()?)?).ok()?;
    applied().is_some()
}

/// Makes a full backup for which recodings keep their old extents, and returns its file.
pub(crate) async fn back_up(cluster: &Cluster, draws: &Stream) -> Bytes {
    cluster.faults.keeps_backup.store(true, std::sync::atomic::Ordering::Relaxed);
    back_up_unkept(cluster, draws).await
}

/// Makes a full backup of which operators keep only a copy, without telling the cluster.
pub(crate) async fn back_up_unkept(cluster: &Cluster, draws: &Stream) -> Bytes {
    loop {
        match try_to_back_up(cluster, draws).await {
            Ok(file) => return file,
            Err(error) => cluster.world.tell(None, || format!("the backup failed: {error}")),
        }
        cluster.world.sleep(RETRY).await;
    }
}

async fn try_to_back_up(cluster: &Cluster, draws: &Stream) -> Attempt<Bytes> {
    let key = key()?;
    let mut writer = Writer::begin(cluster.admin().await?, draws, &key, None).await?;
    let mut file = Vec::new();
    while let Some(piece) = (&mut writer).read(1 << 20).await? {
        file.extend(piece);
    }
    Ok(file.into())
}

/// Follows the steps of `docs/operators/emergencies/restore-the-metadata.md`. Without a file, `first` keeps its disk.
pub(crate) async fn lose_and_restore(cluster: &Cluster, first: &Arc<MetaHost>, file: Option<Bytes>) {
    let metas = victims::metas(cluster);
    let host = first.process.host();
    let members = Vec::from_iter(metas.iter().map(|meta| meta.member()));
    {
        let mut restores = lock(&cluster.faults.restores);
        (restores.is_down, restores.count) = (true, restores.count + 1);
    }
    cluster
        .world
        .event(None, "metadata-lost", &[first.id.0], || "the metadata servers lose their disks".to_owned());
    for meta in &metas {
        meta.process.want(false);
        meta.process.host().kill(Death::Power);
        if meta.id != first.id {
            meta.process.host().kvs().wipe();
        }
    }
    loop {
        cluster.world.sleep(RETRY).await;
        if file.is_some() {
            host.kvs().wipe();
        }
        // Other faults may end the command, or let its writes fail.
        let dies = async {
            while host.is_alive() {
                cluster.world.sleep(LOOK).await;
            }
        };
        let ended = tokio::select! {
            biased;
            ended = try_to_restore(cluster, first, &members, file.clone()) => ended,
            () = dies => Err("the machine has stopped".into()),
        };
        host.kill(Death::Power);
        let Err(error) = ended else { break };
        cluster.world.tell(Some(host.id()), || format!("the restore failed: {error}"));
    }
    lock(&cluster.faults.restores).is_down = false;
    metas.iter().for_each(|meta| meta.process.want(true));
    victims::nodes(cluster).iter().for_each(|node| node.process.kill(Death::Process, Duration::ZERO));
    cluster.world.event(Some(host.id()), "operator", &[], || "has restored the metadata".to_owned());
    cluster.world.probe(match file {
        Some(_) => "the metadata were restored from a backup",
        None => "the metadata went on from the last server",
    });
}

/// Connects an operator whose certificate was issued after the last restore.
///
/// # Errors
///
/// When the cluster does not answer.
pub async fn rescuer(cluster: &Cluster) -> Attempt<client::Cluster<simhost::SimEnv>> {
    let host = cluster.world.add_host(&format!("rescuer@{:?}", cluster.world.now()), "operator/bob".parse()?);
    let now_ms = cluster.metas().iter().map(|meta| meta.process.host().wall_ms()).fold(0, u64::max);
    host.issue_certificate(Timestamp::from_millis(now_ms));
    Ok(client::Cluster::connect(host.boot(), client::Options::new(cluster.meta_addresses())).await?)
}

/// The operator corrects the clock of the machine first, since the restore takes its epochs and the time for salvage from it.
async fn try_to_restore(
    cluster: &Cluster,
    meta: &MetaHost,
    members: &[wire::Member],
    file: Option<Bytes>,
) -> Attempt<()> {
    let env = meta.process.host().boot();
    let restore = match file {
        Some(file) => {
            let (key, mut restore) = (key()?, Restore::empty(env.kvs().clone(), meta.id).await?);
            Reader::open(file, &key).await?.restore_into(&mut restore).await?;
            restore
        }
        None => {
            let mut restore = Restore::survivor(env.kvs().clone(), meta.id, None).await?;
            let log = meta.process.host().kvs().durable("raft").ok_or("the server has no log")?;
            let next = restore.next_index()?;
            if !inspect::entries(&log, next, 1)?.is_empty() {
                let text =
                    format!("a recovery ends before entry {next}, which the log of meta-{} has", meta.id);
                cluster.findings.report(&cluster.world, Kind::Correctness, RESTORED, text);
            }
            restore
        }
    };
    let now_ms = env.clock().wall().as_millis().saturating_add_signed(-lock(&cluster.faults.clocks).error_ms);
    Ok(restore.finish(members, Timestamp::from_millis(now_ms)).await?)
}
