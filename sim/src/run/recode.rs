//! An operator recodes buckets or the whole profile during the storm, and often turns back. Afterwards the tasks have to end.
//!
//! A storm is short, so the operator does not leave the work to chance. The bucket of the clients has extents before the first
//! fault, one of them long enough to be split. The first order comes at once, and names that bucket. A recoding that has swapped
//! extents is often cancelled for the opposite one, which recodes them again.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use client::Admin;
use env::{KvRead, Order};
use meta::state::db::tables;
use proto::NodeId;
use proto::wire::change_request::Change;
use proto::wire::{self, TaskState};
use simhost::{Death, SimEnv, Stream};

use super::attack::contents::rows;
use super::options::HEALING_LIMIT;
use super::wrong_shards;
use crate::checkers::recoding::NAME;
use crate::faults;
use crate::history::Key;
use crate::load::{self, stock};
use crate::model::{Checked, GUESTS, message};
use crate::world::active_fault::DiskAt;
use crate::world::cluster::{BUCKET, Cluster, MISBEHAVING_BUCKET, PROFILE, TENANT};
use crate::world::excuse::Excuse;
use crate::world::fault_class::FaultClass;
use crate::world::oracle::{self, Metadata};
use crate::world::verdict::{millis, require};

/// The name of the second profile.
pub(super) const OTHER: &str = "recoded";
const PAUSE: Duration = Duration::from_secs(2);
/// The longest pause between two looks of the operator during the faults, in milliseconds.
const LOOK_MS_MAX: u64 = 2_000;
/// How often the operator turns back at a look, once a task has swapped an extent, in a million.
const TURN_PPM: u32 = 300_000;
/// The most turns of a run. Each one costs a further pass over the data.
const TURNS_MAX: u32 = 2;
/// How often a run about shards recodes single buckets, in a million.
const BUCKETS_PPM: u32 = 500_000;
/// How long a node stays off after the leader has noticed that, when a last recoding begins.
const OFF_TIME: Duration = Duration::from_secs(4);
/// A slow put lasts long enough for the passes over all other data.
const SLOW_PUT: Duration = Duration::from_secs(8);
/// How often the operator replaces the backups of the first place at a look, in a million.
const BACKUP_PPM: u32 = 500_000;
/// The largest object of the stock.
const STOCK_BYTES_MAX: u64 = 1_200_000;
/// Beyond the promises, operators give a recoding up after this time.
const BEYOND_LIMIT: Duration = Duration::from_secs(40);

/// Creates the second profile. It has one data shard less, so that it fits the hardware and tolerates the same failures.
pub(super) async fn found(cluster: &Cluster) -> Result<(), client::Error> {
    if cluster.plan.has(FaultClass::Recode) {
        let first = cluster.profile();
        let k = other_k(&first);
        let slots_per_disk = first.slots_per_disk.min(2);
        let other = wire::CreateProfile { name: OTHER.into(), k, min_durable: 0, slots_per_disk, ..first };
        cluster.admin().await?.create_profile(other).await?;
    }
    Ok(())
}

fn other_k(first: &wire::CreateProfile) -> u32 {
    first.k - u32::from(first.k > 1 && first.local_groups == 0)
}

/// Puts a replicated object, one with a short stripe, and one that has too many stripes for a single successor. A run about shards
/// gets further long ones, whose repairs take several runs.
pub(super) async fn put_stock(cluster: &Cluster) -> Checked {
    if !cluster.plan.has(FaultClass::Recode) && !cluster.plan.focus.is_about_shards {
        return Ok(());
    }
    let draws = cluster.world.stream(NAME).fork("stock");
    let server = cluster.metas().pop().ok_or("there is no metadata server")?;
    let stripes_max = cluster.meta_options(server.id, server.process.host()).recoding.stripes_max;
    let profile = &cluster.plan.profile;
    let stripe_bytes = u64::from(other_k(&cluster.profile()) * profile.shard_bytes);
    let long = stripe_bytes.saturating_mul(stripes_max).saturating_add(draws.between(1, stripe_bytes));
    let mut sizes =
        vec![draws.between(4_200, 8_000), draws.between(20_000, 60_000), long.min(STOCK_BYTES_MAX)];
    if cluster.plan.focus.is_about_shards {
        let stripe_bytes = u64::from(profile.k * profile.shard_bytes);
        sizes.extend(
            [3, 5].map(|stripes| (stripes * stripe_bytes - draws.below(stripe_bytes)).min(STOCK_BYTES_MAX)),
        );
    }
    let bucket = cluster.operator().await?.tenant(TENANT.parse()?).bucket(BUCKET.parse()?);
    for (number, size) in sizes.into_iter().enumerate() {
        let key = Key { bucket: load::BUCKET, name: format!("stock/{number}").parse()? };
        match stock::put(cluster, &bucket, &key, size).await {
            Err(_) if cluster.plan.room.is_some() => cluster.findings.excuse(Excuse::NoRoom),
            Err(error) => return Err(error.into()),
            Ok(_) => {}
        }
    }
    Ok(())
}

/// Gives orders until the faults end, and one afterwards. Any of them may fail.
pub(super) async fn during_faults(cluster: &Cluster) {
    if !cluster.plan.has(FaultClass::Recode) {
        return;
    }
    let Some(mut operator) = Operator::new(cluster, "second recoder") else { return };
    loop {
        let is_last = cluster.faults.is_calm();
        if let Err(error) = operator.look().await {
            cluster.world.tell(None, || format!("an order to recode has failed: {error}"));
        }
        if is_last {
            return;
        }
        cluster.world.sleep(Duration::from_millis(operator.draws.between(500, LOOK_MS_MAX))).await;
    }
}

struct Operator<'a> {
    cluster: &'a Cluster,
    /// The machine of the second operator, who approves the orders.
    bob: SimEnv,
    draws: Stream,
    /// How often the operator has cancelled the tasks.
    turns: u32,
    /// The operator recodes single buckets, and not the whole profile.
    names_buckets: bool,
}

impl<'a> Operator<'a> {
    /// `machine` is a new name for the machine of the second operator.
    fn new(cluster: &'a Cluster, machine: &str) -> Option<Self> {
        let bob = cluster.world.add_host(machine, "operator/bob".parse().ok()?).boot();
        let draws = cluster.world.stream(NAME);
        // The guests invent their commits, in groups of the first profile.
        let names_buckets = cluster.plan.has(FaultClass::Guests)
            || cluster.plan.focus.is_about_shards && draws.fork("buckets").chance(BUCKETS_PPM);
        Some(Self { cluster, bob, draws, turns: 0, names_buckets })
    }

    /// Looks at the tasks, and gives the next orders.
    async fn look(&mut self) -> Checked {
        let (cluster, draws) = (self.cluster, &self.draws);
        let admin = cluster.admin().await?;
        let latest = oracle::metadata(cluster)?;
        let active = recodings(&latest);
        if cluster.plan.focus.has_episodes
            && let Err(error) = check_last_done(&latest)
        {
            cluster.findings.report_error(&cluster.world, NAME, &*error);
        }
        if let Some(task) = active.first() {
            self.make_room(&admin).await?;
            if draws.chance(150_000) {
                let keep = message!(KeepOld { task: task.id, keep_ms: draws.below(4_000) });
                // This fails below level 5, and waits for ever under the two-person rule.
                admin.request_change(Change::KeepOld(keep)).await.ok();
            }
            let has_swapped = active.iter().any(|task| task.bytes_done > 0);
            let may_turn = self.turns < TURNS_MAX && !cluster.faults.is_calm();
            if has_swapped && may_turn && draws.chance(TURN_PPM) {
                cancel(&admin, &active).await?;
                self.turns += 1;
            }
        }
        // A second place has only new backups, and the first one often lags behind it. The older one counts.
        let has_place = !latest.machine.upkeep().backup_places.is_empty();
        if !has_place || cluster.faults.is_calm() || draws.chance(BACKUP_PPM) {
            note_backups(cluster, &admin).await?;
        }
        note_second_place(&admin).await?;
        for order in self.next_orders(&oracle::metadata(cluster)?) {
            self.order(&admin, order).await?;
        }
        Ok(())
    }

    /// Removes the other files from the disks if a task says that it lacks room.
    async fn make_room(&self, admin: &Admin<SimEnv>) -> Checked {
        let nodes = self.cluster.nodes();
        let mut disks =
            Vec::from_iter(nodes.iter().flat_map(|node| node.process.host().disks().into_values()));
        disks.retain(|disk| disk.occupied_bytes() > 0);
        if !disks.is_empty() && admin.tasks().await?.paces.iter().any(|pace| pace.stuck.contains("no room")) {
            disks.iter().for_each(|disk| disk.set_occupied(0));
            self.cluster.findings.excuse(Excuse::RoomMade);
        }
        Ok(())
    }

    /// The orders for the data that no task covers yet. All tasks at a time need the same new profile.
    fn next_orders(&self, latest: &Metadata) -> Vec<wire::Recode> {
        let active = recodings(latest);
        let running = Vec::from_iter(active.iter().filter_map(wire::Task::recode));
        let mut buckets = buckets(latest);
        let is_of_clients = |tenant: &str, row: &wire::BucketRow| tenant == TENANT && row.name == BUCKET;
        let first = latest.machine.map().profile_named(PROFILE).map(|profile| profile.id().0);
        let goes_back = match running.first() {
            Some(order) => order.to == PROFILE,
            None => {
                buckets.iter().any(|(tenant, row)| is_of_clients(tenant, row) && Some(row.profile) != first)
            }
        };
        let [from, to] = if goes_back { [OTHER, PROFILE] } else { [PROFILE, OTHER] };
        let mut orders = Vec::new();
        if self.names_buckets {
            buckets.retain(|(tenant, _)| !GUESTS.contains(&tenant.as_str()));
            let other_ppm = if self.cluster.plan.focus.is_about_shards { 500_000 } else { 100_000 };
            for (tenant, row) in buckets {
                let is_wanted = match row.name.as_str() {
                    MISBEHAVING_BUCKET => wrong_shards::are_stored(&self.cluster.plan),
                    _ => is_of_clients(&tenant, &row) || row.bytes > 0 && self.draws.chance(other_ppm),
                };
                if is_wanted && running.iter().all(|it| it.tenant != tenant || it.bucket != row.name) {
                    orders.push(wire::Recode { tenant, bucket: row.name, ..self.draw_order(to) });
                }
            }
        } else if running.is_empty() {
            orders.push(wire::Recode { from: from.into(), ..self.draw_order(to) });
        }
        orders
    }

    fn draw_order(&self, to: &str) -> wire::Recode {
        let limit_bytes_per_s = [0_u64, 0, 200_000][self.draws.index(3)];
        // The faults of an episode last long enough to meet the end of a longer time.
        let keep_ms_max = if self.cluster.plan.focus.has_episodes { 30_000 } else { 4_000 };
        message!(Recode { to, keep_ms: self.draws.below(keep_ms_max), limit_bytes_per_s })
    }

    async fn order(&self, admin: &Admin<SimEnv>, order: wire::Recode) -> Checked {
        let request = admin.request_change(Change::Recode(order)).await?;
        if !request.is_done() {
            self.cluster.hesitate(&self.draws).await;
            let options = client::Options::new(self.cluster.meta_addresses());
            let second = client::Cluster::connect(self.bob.clone(), options).await?;
            second.admin().sign_change(request.request).await?;
        }
        Ok(())
    }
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

/// The cluster takes its present entry for an index that is too high.
async fn note_second_place(admin: &Admin<SimEnv>) -> Checked {
    Ok(admin
        .note_kept_backups(message!(NoteKeptBackups { place: "elsewhere", oldest_index: u64::MAX }))
        .await?)
}

/// Waits for the tasks, and gives all buckets their first profile again, which the later checkers expect.
pub(super) async fn end(cluster: &Cluster) {
    if !cluster.plan.has(FaultClass::Recode) {
        return;
    }
    let ended = async {
        await_tasks(cluster).await?;
        if cluster.plan.focus.is_about_shards && !cluster.plan.beyond {
            last_recoding(cluster).await?;
            await_tasks(cluster).await?;
        }
        let latest = oracle::metadata(cluster)?;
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

/// Waits until no recoding is active, and checks those that were done meanwhile.
async fn await_tasks(cluster: &Cluster) -> Checked {
    let began = cluster.world.now();
    let tasks = cluster
        .persist(HEALING_LIMIT, PAUSE, async || Checked::Ok(cluster.admin().await?.tasks().await?.tasks))
        .await?;
    let ids = BTreeSet::from_iter(tasks.iter().filter(|task| task.is_active()).map(|task| task.id));
    let limit = cluster.plan.focus.healing_limit.unwrap_or(HEALING_LIMIT);
    cluster.persist(limit, PAUSE, async || have_ended(cluster, began).await).await?;
    let latest = oracle::metadata(cluster)?;
    for task in latest.machine.task_rows().all() {
        if ids.contains(&task.id) && task.state() == TaskState::Done {
            check_done(&latest, task)?;
        }
    }
    Ok(())
}

/// The event that meets the last recoding of a run. A task ends only an hour after its order, so no fault of the storm meets its end.
#[derive(Clone, Copy)]
enum Finale {
    /// Operators cancel the task while it keeps old extents.
    Cancellation,
    /// A node is off when the last pass begins.
    NodeOff,
    /// The leader is elected again in the middle of a job.
    NewTerm,
    /// A put with the old profile commits after the last regular pass, just before its lease ends.
    SlowPut,
}

async fn last_recoding(cluster: &Cluster) -> Checked {
    use Finale::{Cancellation, NewTerm, NodeOff, SlowPut};
    let operator = Operator::new(cluster, "last recoder").ok_or("the operator has no machine")?;
    let draws = operator.draws.fork("last");
    let latest = oracle::metadata(cluster)?;
    let Some(extent) = draws.pick(&latest.committed()).cloned() else { return Ok(()) };
    // Episodes meet the ends of tasks with absent nodes by themselves.
    let finales = if cluster.plan.focus.has_episodes {
        [Cancellation, Cancellation, NewTerm, SlowPut]
    } else {
        [Cancellation, NodeOff, NodeOff, NewTerm]
    };
    let finale = finales[draws.index(finales.len())];
    let admin = cluster.admin().await?;
    let give_orders = async || {
        for order in operator.next_orders(&latest) {
            // An order may fail as during the faults, since the network has its usual errors.
            operator.order(&admin, wire::Recode { keep_ms: millis(PAUSE), ..order }).await.ok();
        }
        cluster.world.sleep(PAUSE).await;
    };
    match finale {
        Cancellation => {
            give_orders().await;
            let active = recodings(&oracle::metadata(cluster)?);
            if cancel(&admin, &active).await.is_ok() && active.iter().any(|task| task.bytes_done > 0) {
                cluster.world.probe("a recoding was cancelled for good");
            }
            return Ok(());
        }
        NodeOff => {
            let slot = draws.pick(&extent.group.slots).ok_or("a group has no slots")?;
            if let Some(at) = DiskAt::of(cluster, &latest, slot.disk) {
                switch_off(cluster, at.node).await;
            }
            give_orders().await;
        }
        NewTerm => {
            tokio::join!(biased; faults::interrupt_next_job(cluster, PAUSE), give_orders());
        }
        SlowPut => {
            let recode_all = async {
                give_orders().await;
                cluster.world.sleep(SLOW_PUT).await;
            };
            if faults::late::put_around(cluster, &draws, recode_all).await {
                cluster.world.probe("a put outlasted the passes of a recoding");
            }
        }
    }
    faults::leap(cluster);
    Ok(())
}

/// Returns when the leader has noticed that the node is off.
async fn switch_off(cluster: &Cluster, id: NodeId) {
    let Some(node) = cluster.nodes().into_iter().find(|node| node.id == id) else { return };
    let noticed = cluster.plan.tunables.suspect_after + cluster.plan.tunables.node_heartbeat;
    node.process.kill(Death::Process, noticed + OFF_TIME);
    cluster.world.sleep(noticed).await;
    cluster.world.probe("a recoding began its last pass while a node was off");
}

/// A task may wait only for a reason that is true. Operators cancel it then.
async fn have_ended(cluster: &Cluster, began: Duration) -> Checked {
    let admin = cluster.admin().await?;
    let listed = admin.tasks().await?;
    let latest = oracle::metadata(cluster)?;
    if latest.machine.level() >= proto::Level::RECODING {
        note_backups(cluster, &admin).await?;
        note_second_place(&admin).await?;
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

/// Checks the tasks that are done since the operator has last turned. Only episodes end leases, and so tasks, during the faults.
fn check_last_done(latest: &Metadata) -> Checked {
    let tasks = Vec::from_iter(latest.machine.task_rows().all().filter(|task| task.recoding.is_some()));
    let profile_of = |task: &wire::Task| task.recode().map(|order| order.to.clone());
    let last = tasks.last().and_then(|task| profile_of(task));
    for task in tasks.iter().rev().take_while(|task| profile_of(task) == last) {
        if task.state() == TaskState::Done {
            check_done(latest, task)?;
        }
    }
    Ok(())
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
    for (key, _) in
        kv.scan(tables::OPEN_UPLOADS, &tables::rows_of(recoding.bucket), Order::Ascending, usize::MAX)?
    {
        let upload = tables::open_upload_of(&key)?.1.to_bytes();
        for (_, part) in rows::<wire::PartRow>(kv, tables::PARTS, &tables::rows_of_id(&upload)) {
            let extents = latest.machine.current_extents(kv, part.extents)?;
            groups.extend(extents.iter().map(|extent| proto::GroupId(extent.group)));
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
