//! One run in its phases. Each feature of the plan takes part in them.
//!
//! 1. Founding: daemons with invalid settings must refuse to run. Then the cluster is bootstrapped without faults, and so is its vault.
//! 2. Storm: faults, often with a lull between them, and the work of all features. Safety is checked all the time.
//! 3. Calm: the faults end, the remaining machines return, and the load ends. Operators recover the victim of an attack. Some clients
//!    send and receive invalid messages, and daemons stop if the cluster allows it.
//! 4. Healing: the cluster must be whole within [`HEALING_LIMIT`], and later also without suspect machines.
//! 5. Inspection: proofs, scrubs, a modest tenant beside a greedy one, the status and invalid requests, and copies of disks that are
//!    damaged and served.
//! 6. Incident: an intruder changes the objects of all loads, and their tenant is restored.
//! 7. Audit: every object and every disk is read, and everything is checked.
//! 8. The metadata is lost, and operators restore a backup, salvage the later objects, and get the vault's copies. Or the vault takes
//!    over, and fails back.
//!
//! A run with a lying metadata server has other phases: see `byzantine`. So have the drills in `undo` and `disasters`.

mod about_shards;
mod attack;
mod byzantine;
mod disasters;
mod episodes;
mod incident;
pub mod large_node;
mod needs;
pub mod neighbours;
mod options;
mod recode;
pub mod rehearsal;
mod salvage;
pub mod speed;
mod stretched;
mod undo;
mod vault;
mod work;
mod wrong_shards;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::OptionFuture;
use proto::ErrorCode;
use proto::limits::SHARD_BYTES_MAX;
use proto::text::with_causes;
use proto::wire::OnFullDisks;
use proto::wire::change_request::Change;
use simhost::{Stream, Stuck, World, WorldOptions};

use crate::checkers::rules::Guests;
use crate::checkers::{self, proofs, reports, tap};
use crate::faults::{self, late};
use crate::load::import::{self, Importer};
use crate::load::{self, gateway, greedy};
use crate::model::Checked;
use crate::plants;
use crate::world::cluster::Cluster;
use crate::world::excuse::Excuse;
use crate::world::fault_class::FaultClass;
use crate::world::plan::Plan;
use crate::world::process::lock;
use crate::world::recipe::{PACE, Recipe};
use crate::world::verdict::{Kind, Report, millis, severity};
use crate::world::{logs, losses, oracle, probes};
use attack::Attack;
use vault::Sites;

pub use options::{HEALING_LIMIT, RunOptions, VARIED};

/// The longest duration of a run, in virtual time.
const RUN_LIMIT: Duration = Duration::from_secs(3_600);
/// The share of the attacks that run alone although no fault requires it, in a million. Only then are the disks nearly full.
const ATTACK_ALONE_PPM: u32 = 150_000;
/// The time in which operators undo an import.
const UNDO_LIMIT: Duration = Duration::from_secs(90);
/// A rotation waits about this long for the reports of gateways.
const ROTATION_TIME: Duration = Duration::from_secs(15);
/// The largest object of the clients in a run with a vault.
const VAULT_BYTES_MAX: u64 = 300_000;

/// Runs a seed to its end.
pub fn run(options: &RunOptions, story: simhost::TraceOutput) -> Report {
    let plan = plan_of(options);
    let (seed, varied) = (options.seed, options.vary.iter().cloned().collect());
    let world = World::new(WorldOptions { seed, schedule: plan.schedule, story, varied });
    let _logs = logs::into_world(&world);
    world.set_until(options.until.clone());
    let cluster = Cluster::build(&world, plan);
    let ended = if cluster.plan.has(FaultClass::LyingMeta) {
        cluster.faults.note_work(FaultClass::LyingMeta);
        cluster.findings.excuse(Excuse::RanAlone);
        world.run(RUN_LIMIT, byzantine::run(cluster.clone(), options.clone()))
    } else {
        tap::install(&cluster);
        plants::install(&cluster, options.plant.as_deref());
        if cluster.plan.focus.has_episodes {
            world.run(RUN_LIMIT, episodes::run(&cluster, options))
        } else if cluster.plan.focus.has_disasters {
            world.run(RUN_LIMIT, disasters::run(&cluster))
        } else if cluster.plan.has(FaultClass::UndoDrill) {
            world.run(RUN_LIMIT, undo::run(&cluster, options))
        } else {
            world.run(RUN_LIMIT, phases(&cluster, options))
        }
    };
    judge_end(&cluster, ended);
    let report = report(&cluster, options);
    world.end_of_days();
    report
}

/// Founds the cluster of a seed, and makes only these journeys. Most of them hunt for commands that stop the servers.
pub fn journeys(options: &RunOptions, numbers: std::ops::Range<u64>, story: simhost::TraceOutput) -> Report {
    let (plan, seed) = (plan_of(options), options.seed);
    let world = World::new(WorldOptions { seed, schedule: plan.schedule, story, varied: Default::default() });
    let cluster = Cluster::build(&world, plan);
    let own = cluster.clone();
    let founding = async move {
        if let Err(error) = own.found().await {
            own.findings.report(&own.world, Kind::Liveness, "founding", error);
        }
    };
    judge_end(&cluster, world.run(RUN_LIMIT, founding));
    if let Some(rows) = oracle::rows(&cluster).first() {
        checkers::rules::journeys(&cluster, rows, numbers);
    }
    let report = report(&cluster, options);
    world.end_of_days();
    report
}

/// The plan of the seed, changed by the options.
pub fn plan_of(options: &RunOptions) -> Plan {
    use FaultClass::{Gateway, Import, LyingMeta, Ransomware, Salvage, UndoDrill, Vault};
    let mut plan = Plan::draw(options.seed, options.beyond);
    let recipe = options.chosen_recipe();
    let mut wanted = options.with.clone();
    if recipe.is_none() && wanted.is_empty() && episodes::is_drawn(&plan) {
        episodes::adapt(&mut plan);
        plan.faults.retain(|class, _| !options.without.contains(class));
        return plan;
    }
    if plan.beyond {
        plan.faults.retain(|class, _| {
            ![LyingMeta, Ransomware, UndoDrill, Vault, Gateway, Salvage, Import].contains(class)
        });
    }
    if let Some(recipe) = &recipe {
        recipe.prepare(&mut plan);
    }
    wanted.extend(options.with.iter().filter_map(|class| class.needs()));
    for class in &wanted {
        let pace = plan.faults.entry(*class).or_insert(PACE);
        *pace = PACE.min(*pace);
    }
    wanted.extend(recipe.iter().flat_map(Recipe::classes));
    plan.faults.retain(|class, _| !options.without.contains(class));
    plan.resolve_conflicts(&wanted);
    if recipe.is_none() && wanted.is_empty() {
        about_shards::draw(&mut plan);
        plan.faults.retain(|class, _| !options.without.contains(class));
    }
    plan.beyond &= ![Ransomware, UndoDrill, Vault, Salvage, Import].iter().any(|feature| plan.has(*feature));
    let draws = Stream::new(plan.seed).fork("features");
    let is_alone = recipe.is_some() || plan.faults.keys().any(|class| class.rewinds());
    if plan.has(LyingMeta) {
        byzantine::adapt(&mut plan);
    } else if plan.has(UndoDrill) {
        undo::isolate(&mut plan);
    } else if plan.has(Vault) && is_alone {
        vault::isolate(&mut plan);
    } else if plan.has(Ransomware) && (is_alone || wanted.is_empty() && draws.chance(ATTACK_ALONE_PPM)) {
        attack::isolate(&mut plan);
    } else if plan.has(Ransomware) {
        // A restore needs a grace period, and the cluster counts as healed only after its purge.
        plan.tunables.grace = Duration::from_millis(draws.between(15_000, 45_000));
    }
    stretched::draw(&mut plan, options);
    if plan.has(Vault) {
        // Two sites and their copies take three times as long to simulate.
        (plan.storm, plan.load.size_max) = (plan.storm / 2, plan.load.size_max.min(VAULT_BYTES_MAX));
    }
    if plan.has(FaultClass::Greedy) {
        // Nodes get the least memory, since the small objects of a run would never fill more.
        plan.tunables.bytes_in_flight = SHARD_BYTES_MAX as u64;
    }
    if plan.has(FaultClass::Rotation) {
        plan.storm += ROTATION_TIME;
    }
    if let Some(recipe) = &recipe {
        recipe.adjust(&mut plan);
        if plan.focus.has_episodes {
            episodes::adapt(&mut plan);
            plan.faults.retain(|class, _| !options.without.contains(class));
        }
    } else if !plan.focus.is_alone && !plan.has(LyingMeta) {
        needs::provide(&mut plan);
    }
    if let Some(most) = options.operations_max {
        plan.load.operations_max = plan.load.operations_max.min(most);
    }
    plan
}

async fn phases(cluster: &Arc<Cluster>, options: &RunOptions) {
    let world = &cluster.world;
    let plan = &cluster.plan;
    world.event(None, "phase", &[1], || format!("founding: {plan:?}"));
    let (attack, sites, importer) = match found(cluster, options).await {
        Ok(features) => features,
        Err(error) => return cluster.findings.report_error(world, "founding", &*error),
    };
    let checks = (!plan.focus.is_alone).then(|| (checkers::watch(cluster), checkers::rules::start(cluster)));
    if let Err(error) = recode::put_stock(cluster).await {
        return cluster.findings.report_error(world, "founding", &*error);
    }
    let load = plan.has(FaultClass::Clients).then(|| load::start(cluster));
    let gateway = gateway::start(cluster);
    let theft = load::theft::start(cluster);
    if plan.has(FaultClass::Greedy) {
        greedy::start(cluster);
    }
    world.event(None, "phase", &[2], || "storm".to_owned());
    let storm = async {
        faults::storm(cluster, |number| options.skips(number)).await;
        if plan.focus.ends_with_storm {
            return world.stop("the storm has ended");
        }
        world.event(None, "phase", &[3], || "calm".to_owned());
        faults::calm(cluster).await;
        gateway.end();
        let spared = theft.as_ref().map(load::theft::Theft::end);
        OptionFuture::from(load.map(|load| load.end(cluster, spared))).await;
        OptionFuture::from(theft.as_ref().map(|theft| theft.check(cluster))).await;
    };
    let (.., backup) = tokio::join!(
        biased;
        storm,
        OptionFuture::from(attack.as_ref().map(Attack::work)),
        OptionFuture::from(sites.as_ref().map(|sites| sites.copy(options))),
        OptionFuture::from(importer.as_ref().map(|importer| import(cluster, importer))),
        load::portal::during_faults(cluster),
        proofs::during_faults(cluster),
        reports::during_faults(cluster),
        recode::during_faults(cluster),
        wrong_shards::during_faults(cluster),
        gateway::rotation::during_faults(cluster),
        OptionFuture::from(plan.has(FaultClass::Salvage).then(|| salvage::back_up(cluster))),
    );
    OptionFuture::from(attack.as_ref().map(Attack::end)).await;
    let resting = sites.as_ref().map(Sites::rest);
    if let Some((watch, guests)) = checks {
        heal_and_audit(cluster, options, &guests, &gateway, importer.as_ref()).await;
        watch.end();
        guests.end();
        if sites.is_none() && backup.is_none() {
            checkers::outages::check(cluster).await;
        }
    } else {
        cluster.findings.excuse(Excuse::RanAlone);
    }
    match (sites.zip(resting), backup) {
        _ if !cluster.findings.is_empty() => {}
        (Some((sites, resting)), backup) => sites.end(options, resting, &gateway, backup).await,
        (None, Some(backup)) => drop(salvage::recover(cluster, backup).await),
        (None, None) => {}
    }
}

/// Founds the cluster, and the features that need tenants or a site of their own.
async fn found(
    cluster: &Arc<Cluster>,
    options: &RunOptions,
) -> Checked<(Option<Attack>, Option<Sites>, Option<Importer>)> {
    let plan = &cluster.plan;
    checkers::settings(cluster).await;
    cluster.found().await?;
    checkers::check_spread(cluster);
    recode::found(cluster).await?;
    if plan.has(FaultClass::Greedy) {
        greedy::found(cluster).await?;
    }
    if plan.purges_early && oracle::latest(cluster).is_some_and(|latest| latest.machine.has_ledgers()) {
        cluster.admin().await?.request_change(Change::OnFullDisks(OnFullDisks::PurgeEarly.into())).await?;
    }
    let attack = OptionFuture::from(plan.has(FaultClass::Ransomware).then(|| Attack::found(cluster)));
    let sites = OptionFuture::from(plan.has(FaultClass::Vault).then(|| Sites::found(cluster, options)));
    let importer =
        plan.has(FaultClass::Import).then(|| Importer::new(cluster, !plan.seed.is_multiple_of(3), 8, 24));
    Ok((attack.await.transpose()?, sites.await.transpose()?, importer.transpose()?))
}

/// Imports follow their source during the faults. Afterwards one of them has to succeed while the cluster heals.
async fn import(cluster: &Cluster, importer: &Importer) {
    let report = |kind, text: String| cluster.findings.report(&cluster.world, kind, import::NAME, text);
    if let Err(error) = importer.work(true).await {
        return report(Kind::Correctness, error.to_string());
    }
    let finished =
        cluster.persist(HEALING_LIMIT, Duration::from_secs(3), async || importer.finish(true).await);
    if let Err(error) = finished.await {
        let failure = with_causes(&*error);
        if failure.contains(ErrorCode::ClusterFull.name()) {
            cluster.findings.excuse(Excuse::NoRoom);
        } else if importer.is_too_early(&failure) {
            cluster.findings.excuse(Excuse::SourceAhead);
        } else {
            return report(severity(&*error), failure);
        }
        return importer.is_postponed.store(true, Ordering::Relaxed);
    }
    // The clocks of the source and of the cluster have to agree on the order of the steps.
    let has_right_clocks =
        !cluster.plan.has(FaultClass::ClockJump) && !cluster.plan.has(FaultClass::ClockDrift);
    if has_right_clocks
        && oracle::latest(cluster).is_some_and(|it| it.machine.level() == proto::Level::NEWEST)
    {
        let undone = cluster.persist(UNDO_LIMIT, Duration::from_secs(3), async || importer.undo().await);
        undone.await.unwrap_or_else(|error| report(Kind::Correctness, error.to_string()));
    }
}

async fn heal_and_audit(
    cluster: &Arc<Cluster>,
    options: &RunOptions,
    guests: &Guests,
    gateway: &gateway::Load,
    importer: Option<&Importer>,
) {
    late::send_invalid_messages(cluster).await;
    faults::leap(cluster);
    guests.leave().await;
    recode::end(cluster).await;
    checkers::stops(cluster).await;
    cluster.world.event(None, "phase", &[4], || "healing".to_owned());
    checkers::healing(cluster, cluster.plan.focus.healing_limit.unwrap_or(HEALING_LIMIT)).await;
    // One finding is enough for a planted bug, and the later phases are slow in a cluster that does not heal.
    if options.plant.is_some() && !cluster.findings.is_empty() {
        return;
    }
    // Orphaned shards may have filled the disks until their leases ended with the leap.
    if let Some(importer) = importer.filter(|importer| importer.is_postponed.load(Ordering::Relaxed))
        && let Err(error) =
            cluster.persist(HEALING_LIMIT, Duration::from_secs(3), async || importer.finish(true).await).await
    {
        cluster.findings.report_error(&cluster.world, import::NAME, &*error);
    }
    proofs::after_healing(cluster).await;
    checkers::scrub(cluster).await;
    checkers::fairness(cluster).await;
    checkers::lifetime(cluster).await;
    if !cluster.plan.focus.is_about_shards {
        checkers::status(cluster).await;
        checkers::refusals(cluster).await;
        guests.check_access().await;
        checkers::serve_corrupt_disks(cluster).await;
    }
    incident::run(cluster).await;
    cluster.world.event(None, "phase", &[5], || "audit".to_owned());
    if let Some(Err(error)) = OptionFuture::from(importer.map(Importer::check_copies)).await {
        cluster.findings.report(&cluster.world, Kind::Correctness, import::NAME, error.to_string());
    }
    gateway.check(cluster).await;
    checkers::audit(cluster).await;
}

fn judge_end(cluster: &Cluster, ended: Result<(), Stuck>) {
    let findings = &cluster.findings;
    match ended {
        Ok(()) | Err(Stuck::Stopped(_)) => {}
        Err(Stuck::Deadlock) => {
            findings.report(&cluster.world, Kind::Liveness, "no deadlock", "everybody waits for somebody");
        }
        Err(Stuck::TimeLimit) => {
            let text = format!("the run did not end within {} s of virtual time", RUN_LIMIT.as_secs());
            findings.report(&cluster.world, Kind::Liveness, "no deadlock", text);
        }
    }
    // Whatever has not ended may have waited for data that is gone.
    if findings.all().first().is_some_and(|worst| worst.kind == Kind::Liveness) {
        losses::report_lost_extent(cluster);
    }
}

fn report(cluster: &Cluster, options: &RunOptions) -> Report {
    let world = &cluster.world;
    let (hash, events) = world.trace_hash();
    let findings = cluster.findings.all();
    let recorded = load::counts(cluster);
    let others = *lock(&cluster.other_operations);
    let features = cluster.plan.faults.keys().filter(|it| it.is_feature());
    let excuses = cluster.findings.excuses();
    let probes = probes::reached(world);
    Report {
        seed: options.seed,
        planted: options.plant.clone(),
        last_events: if findings.is_empty() { Vec::new() } else { world.last_lines() },
        findings,
        trace_hash: format!("{hash:016x}"),
        events,
        simulated_ms: millis(world.now()),
        operations: recorded.0 + others.0,
        acknowledged: recorded.1 + others.1,
        features: features.map(|it| it.name().to_owned()).collect(),
        crossed: cluster.faults.crossed().into_iter().map(|pair| pair.map(str::to_owned)).collect(),
        excuses: excuses.into_iter().map(|(name, uses)| (name.to_owned(), uses)).collect(),
        faults: cluster.faults.counts(),
        idle: work::idle_features(cluster, &probes),
        probes,
        polls: world.costs().polls,
        messages: world.network().messages(),
    }
}
