//! After the healing, an intruder changes the objects of all other loads, and their tenant is frozen and restored.
//!
//! The audit comes next, and its checkers know nothing of the incident. So each load has to find its data exactly as it left it.

use std::sync::Arc;
use std::time::Duration;

use client::{Bucket, Tenant};
use futures_util::future::OptionFuture;
use proto::limits::NULL_VERSION;
use proto::wire::change_request::Change;
use proto::wire::portal_request::Call;
use proto::wire::{PortalEmpty, TaskKind, TaskState};
use simhost::{Death, SimEnv, Stream};

use super::HEALING_LIMIT;
use super::attack::clients::{bytes_of, tags};
use crate::checkers::{self, attack::RESTORE};
use crate::load::portal::Member;
use crate::model::{Checked, ensure, message};
use crate::world::cluster::{Cluster, TENANT};
use crate::world::fault_class::FaultClass;

/// The intruder stops after this time. The grace period has to last until the freeze.
const ATTACK_TIME: Duration = Duration::from_secs(3);
const SECOND: Duration = Duration::from_secs(1);

pub(super) async fn run(cluster: &Arc<Cluster>) {
    if !cluster.plan.has(FaultClass::Ransomware) || !cluster.findings.is_empty() {
        return;
    }
    cluster.world.event(None, "phase", &[8], || "incident".to_owned());
    match attack_and_restore(cluster).await {
        Ok(()) => checkers::whole_again(cluster, HEALING_LIMIT).await,
        Err(error) => cluster.findings.report_error(&cluster.world, RESTORE, &*error),
    }
}

async fn attack_and_restore(cluster: &Cluster) -> Checked {
    let admin = cluster.admin().await?;
    let tenant = TENANT.parse()?;
    let member = OptionFuture::from(cluster.plan.has(FaultClass::Portal).then(|| Member::join(cluster)));
    let member = member.await.transpose()?;
    let as_of_ms = admin.status().await?.cluster_time_ms;
    cluster.world.sleep(SECOND).await;
    attack(cluster).await?;
    if let Some(member) = member {
        member.ask(Call::Freeze(PortalEmpty {})).await?;
        member.ask(Call::StartRestore(message!(PortalRestore { as_of_ms, removes_newer: true }))).await?;
    } else {
        admin.freeze(Some(&tenant)).await?;
        let restore = message!(Restore { tenant: TENANT, as_of_ms, removes_newer: true });
        admin.begin_restore(&restore, &Default::default()).await?;
    }
    let is_restored = async || {
        let mut tasks = admin.tasks().await?.tasks;
        tasks.retain(|task| task.kind() == TaskKind::Restore);
        let last = tasks.iter().max_by_key(|task| task.id);
        ensure!(last.is_some_and(|task| task.state() == TaskState::Done), "the restore is {last:?}");
        Checked::Ok(())
    };
    cluster.persist(HEALING_LIMIT, SECOND / 2, is_restored).await?;
    admin.thaw(Some(&tenant)).await?;
    cluster.world.sleep(SECOND).await;
    let until_ms = admin.status().await?.cluster_time_ms - 1;
    admin.request_change(Change::PurgeDeleted(message!(PurgeDeleted { tenant: TENANT, until_ms }))).await?;
    cluster.world.probe("an attack on the other loads was undone");
    Ok(())
}

async fn attack(cluster: &Cluster) -> Checked {
    let host = cluster.world.add_host("intruder", format!("tenant/{TENANT}").parse()?);
    let client = client::Cluster::connect(host.boot(), client::Options::new(cluster.meta_addresses()));
    let tenant: Tenant<SimEnv> = client.await?.tenant(TENANT.parse()?);
    let draws = cluster.world.stream("incident");
    let buckets = tenant.buckets().await?;
    let end = cluster.world.now() + ATTACK_TIME;
    for found in buckets.iter().cycle().take(4 * buckets.len()).take_while(|_| cluster.world.now() < end) {
        let changed = change(&tenant.bucket(found.name.parse()?), found.lock.is_some(), &draws).await;
        cluster.world.tell(None, || format!("the intruder has changed {}: {changed:?}", found.name));
    }
    host.kill(Death::Process);
    Ok(())
}

/// Changes one version. A restore could not remove a new version that a default retention has locked.
async fn change(bucket: &Bucket<SimEnv>, has_lock: bool, draws: &Stream) -> Checked {
    let versions = bucket.versions(message!(ListVersions { limit: 100_u32 })).await?.versions;
    let found = draws.pick(&versions).ok_or("it is empty")?;
    let key = &found.info.key;
    let version = if found.is_named { found.info.version.0 } else { NULL_VERSION };
    match draws.below(5) {
        0 => drop(bucket.delete(key, Default::default()).await?),
        1 => bucket.set_tags(key, version, tags(draws)).await?,
        2 | 3 if !has_lock => {
            bucket.put(key, bytes_of("ransom", draws.skewed(1, 50_000)), Default::default()).await?;
        }
        _ => drop(bucket.delete_version(key, version, Default::default()).await?),
    }
    Ok(())
}
