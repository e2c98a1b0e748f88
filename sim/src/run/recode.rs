//! An operator recodes buckets or the whole profile during the storm, and sometimes turns back. Afterwards the tasks have to end.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use client::Admin;
use env::KvRead;
use meta::state::db::tables;
use proto::wire::change_request::Change;
use proto::wire::{self, TaskState};
use simhost::{SimEnv, Stream};

use super::attack::contents::rows;
use super::options::HEALING_LIMIT;
use crate::checkers::recoding::NAME;
use crate::faults;
use crate::model::{Checked, GUESTS, message};
use crate::world::cluster::{BUCKET, Cluster, MISBEHAVING_BUCKET, PROFILE, TENANT};
use crate::world::excuse::Excuse;
use crate::world::fault_class::FaultClass;
use crate::world::oracle::{self, Metadata};
use crate::world::verdict::{millis, require};

/// The name of the second profile.
pub(super) const OTHER: &str = "recoded";
const PAUSE: Duration = Duration::from_secs(2);
/// Beyond the promises, operators give a recoding up after this time.
const BEYOND_LIMIT: Duration = Duration::from_secs(40);

/// Creates the second profile. It has one data shard less, so that it fits the hardware and tolerates the same failures.
pub(super) async fn found(cluster: &Cluster) -> Result<(), client::Error> {
    if cluster.plan.has(FaultClass::Recode) {
        let first = cluster.profile();
        let k = first.k - u32::from(first.k > 1 && first.local_groups == 0);
        let slots_per_disk = first.slots_per_disk.min(2);
        let other = wire::CreateProfile { name: OTHER.into(), k, min_durable: 0, slots_per_disk, ..first };
        cluster.admin().await?.create_profile(other).await?;
    }
    Ok(())
}

/// Gives orders until the faults end, and one afterwards. Any of them may fail.
pub(super) async fn during_faults(cluster: &Cluster) {
    if !cluster.plan.has(FaultClass::Recode) {
        return;
    }
    let draws = cluster.world.stream(NAME);
    let Ok(bob) = "operator/bob".parse().map(|name| cluster.world.add_host("second recoder", name).boot())
    else {
        return;
    };
    let mut profiles = [PROFILE, OTHER];
    let mut delay = Duration::from_millis(draws.below(millis(cluster.plan.storm) / 8));
    if cluster.plan.has(FaultClass::Salvage) && draws.chance(600_000) {
        // The backup of the run then usually has extents with the first profile.
        delay += cluster.plan.storm * 3 / 4;
    }
    cluster.world.sleep(delay).await;
    let mut is_calm = false;
    while !is_calm {
        cluster.world.sleep(PAUSE).await;
        is_calm = cluster.faults.is_calm();
        let step = async {
            let admin = cluster.admin().await?;
            note_backups(cluster, &admin).await?;
            let active = recodings(&oracle::metadata(cluster)?);
            if !is_calm && !active.is_empty() && draws.chance(200_000) {
                profiles.reverse();
                return cancel(&admin, &active).await;
            }
            if let Some(task) = active.first().filter(|_| draws.chance(200_000)) {
                let keep = message!(KeepOld { task: task.id, keep_ms: draws.below(4_000) });
                // This fails below level 5, and waits for ever under the two-person rule.
                admin.request_change(Change::KeepOld(keep)).await.ok();
            }
            if active.is_empty() || draws.chance(300_000) {
                let request =
                    admin.request_change(Change::Recode(draw_order(cluster, &draws, profiles)?)).await?;
                if !request.is_done() {
                    let second =
                        client::Cluster::connect(bob.clone(), client::Options::new(cluster.meta_addresses()))
                            .await?;
                    second.admin().sign_change(request.request).await?;
                }
            }
            Ok(())
        };
        if let Err(error) = step.await {
            cluster.world.tell(None, || format!("an order to recode has failed: {error}"));
        }
    }
}

fn draw_order(cluster: &Cluster, draws: &Stream, [from, to]: [&str; 2]) -> Checked<wire::Recode> {
    let order = message!(Recode {
        to,
        keep_ms: draws.below(4_000),
        limit_bytes_per_s: [0_u64, 0, 200_000][draws.index(3)]
    });
    // The guests invent their commits, in groups of the first profile.
    if !cluster.plan.has(FaultClass::Guests) {
        return Ok(wire::Recode { from: from.into(), ..order });
    }
    let mut all = buckets(&oracle::metadata(cluster)?);
    all.retain(|(tenant, row)| {
        row.bytes > 0 && row.name != MISBEHAVING_BUCKET && !GUESTS.contains(&tenant.as_str())
    });
    let (tenant, bucket) = draws.pick(&all).map_or((TENANT, BUCKET), |(tenant, row)| (tenant, &row.name));
    Ok(wire::Recode { tenant: tenant.into(), bucket: bucket.into(), ..order })
}

/// The buckets, with the names of their tenants.
fn buckets(latest: &Metadata) -> Vec<(String, wire::BucketRow)> {
    let tenants: Vec<(_, wire::TenantRow)> = rows(&latest.rows.kv, tables::TENANTS, &tables::whole_table());
    let named = |(_, row): (_, wire::BucketRow)| {
        let (_, tenant) =
            tenants.iter().find(|(_, tenant)| tenant.id == row.tenant && row.clearing.is_none())?;
        Some((tenant.name.clone(), row))
    };
    rows(&latest.rows.kv, tables::BUCKETS, &tables::whole_table()).into_iter().filter_map(named).collect()
}

fn recodings(latest: &Metadata) -> Vec<wire::Task> {
    latest.machine.task_rows().active().filter(|task| task.recoding.is_some()).cloned().collect()
}

async fn cancel(admin: &Admin<SimEnv>, tasks: &[wire::Task]) -> Checked {
    for task in tasks {
        admin.set_task(message!(SetTask { id: task.id, state: TaskState::Cancelled })).await?;
    }
    Ok(())
}

/// Until operators make the backup of the run, they keep none that is older than the present state.
async fn note_backups(cluster: &Cluster, admin: &Admin<SimEnv>) -> Checked {
    let oldest = &cluster.faults.oldest_backup;
    if !cluster.faults.keeps_backup.load(Ordering::Relaxed) {
        oldest.fetch_max(oracle::metadata(cluster)?.rows.applied, Ordering::Relaxed);
    }
    Ok(admin
        .note_kept_backups(message!(NoteKeptBackups { oldest_index: oldest.load(Ordering::Relaxed) }))
        .await?)
}

/// Waits for the tasks, and gives all buckets their first profile again, which the later checkers expect.
pub(super) async fn end(cluster: &Cluster) {
    if !cluster.plan.has(FaultClass::Recode) {
        return;
    }
    let began = cluster.world.now();
    let ended = async {
        let tasks = cluster
            .persist(HEALING_LIMIT, PAUSE, async || Checked::Ok(cluster.admin().await?.tasks().await?.tasks))
            .await?;
        let ids = BTreeSet::from_iter(tasks.iter().filter(|task| task.is_active()).map(|task| task.id));
        let limit = cluster.plan.focus.healing_limit.unwrap_or(HEALING_LIMIT);
        cluster.persist(limit, PAUSE, async || have_ended(cluster, began).await).await?;
        let latest = oracle::metadata(cluster)?;
        for task in latest
            .machine
            .task_rows()
            .all()
            .filter(|task| ids.contains(&task.id) && task.state() == TaskState::Done)
        {
            check_done(&latest, task)?;
        }
        let first = latest.machine.map().profile_named(PROFILE).map(|profile| profile.id().0);
        for (tenant, row) in buckets(&latest).iter().filter(|(_, row)| Some(row.profile) != first) {
            cluster
                .admin()
                .await?
                .set_bucket_profile(&tenant.parse()?, &row.name.parse()?, &PROFILE.parse()?)
                .await?;
        }
        Checked::Ok(())
    };
    if let Err(error) = ended.await {
        cluster.findings.report_error(&cluster.world, NAME, &*error);
    }
}

/// A task may wait only for a reason that is true. Operators cancel it then.
async fn have_ended(cluster: &Cluster, began: Duration) -> Checked {
    let admin = cluster.admin().await?;
    let listed = admin.tasks().await?;
    let latest = oracle::metadata(cluster)?;
    if latest.machine.level() >= proto::Level::RECODING {
        note_backups(cluster, &admin).await?;
    }
    let Some(task) = recodings(&latest).pop() else { return Ok(()) };
    let reason = listed.paces.iter().find(|pace| pace.id == task.id).map_or("", |pace| &pace.stuck);
    let is_full = |disk: &std::sync::Arc<oracle::Surveyed>| {
        disk.survey.shards.iter().map(|shard| shard.place.bytes).sum::<u64>()
            > cluster.plan.disk_bytes_min / 4
    };
    if reason.contains("running puts") {
        faults::leap(cluster);
    } else if reason.contains("no room") && oracle::disks(cluster).by_uuid.values().any(is_full) {
        cluster.findings.excuse(Excuse::NoRoom);
        cancel(&admin, std::slice::from_ref(&task)).await?;
    } else if reason.contains("the oldest backup") && cluster.faults.keeps_backup.load(Ordering::Relaxed)
        || reason.contains(&format!("/{MISBEHAVING_BUCKET}/"))
        || cluster.plan.beyond && cluster.world.now() - began > BEYOND_LIMIT
    {
        cancel(&admin, std::slice::from_ref(&task)).await?;
    }
    Err(format!("a recoding does not end, and says {reason:?}: {task:?}").into())
}

/// A recoding that is done has left no extent under another profile, apart from old ones that other tasks keep.
fn check_done(latest: &Metadata, task: &wire::Task) -> Checked {
    let Some((recoding, order)) = task.recoding.as_ref().zip(task.recode()) else { return Ok(()) };
    let kv = &latest.rows.kv;
    let mut groups = Vec::new();
    if recoding.bucket == 0 {
        for extent in latest.committed() {
            let is_current =
                kv.get(tables::RECODED, &tables::extent_key(extent.group.id, extent.id))?.is_none();
            groups.extend(is_current.then_some(extent.group.id));
        }
    }
    for table in [tables::OBJECTS, tables::VERSIONS] {
        for (_, row) in rows::<wire::ObjectRow>(kv, table, &tables::rows_of(recoding.bucket)) {
            let pages = (!row.content.is_empty())
                .then(|| rows::<wire::ContentRow>(kv, tables::CONTENTS, &tables::rows_of_id(&row.content)));
            let named =
                pages.into_iter().flatten().flat_map(|(_, page)| page.extents).chain(row.extents).collect();
            groups.extend(
                latest.machine.current_extents(kv, named)?.iter().map(|extent| proto::GroupId(extent.group)),
            );
        }
    }
    let map = latest.machine.map();
    for group in groups {
        let profile = map.groups().get(&group).and_then(|group| map.profiles().get(&group.profile));
        require!(
            profile.is_some_and(|it| it.name().as_str().starts_with(&order.to)),
            "{task:?} has left an extent in group {group}"
        );
    }
    Ok(())
}
