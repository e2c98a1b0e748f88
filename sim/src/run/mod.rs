//! One run in its phases.
//!
//! 1. Bootstrap: daemons with invalid settings are started, and must refuse to run. Then the cluster of the plan is
//!    started and bootstrapped without faults, which must succeed.
//! 2. Storm: faults and load. Safety is checked all the time.
//! 3. Calm: the faults end, the remaining machines return, and the load ends. Some clients send and receive invalid
//!    messages, and daemons stop if the cluster allows it. Operations must end in time and without wrong bytes, and all
//!    data must be available without the stopped daemons.
//! 4. Healing: the cluster must be whole within [`HEALING_LIMIT`], and later also without suspect machines. New
//!    operations begin as soon as it is whole.
//! 5. Scrub: shards with wrong content and valid checksums are written, and all disks are scrubbed. The wrong shards
//!    must be found, and nodes must remember their progress after a restart.
//! 6. Status: an operator queries the status, which must be correct. Invalid requests are sent, and must be refused.
//! 7. Corrupt disks: copies of disks are damaged and served. They must return no wrong bytes, and keep all shards that were
//!    acknowledged since the damage.
//! 8. Audit: every object and every disk is read, and everything is checked.
//!
//! A run with a lying metadata server has other phases: see `byzantine`. So has an attack on a tenant: see `attack`. A run with
//! two sites is in `vault`.

mod attack;
mod byzantine;
mod options;
pub mod rehearsal;
pub mod speed;
mod vault;

use std::sync::Arc;
use std::time::Duration;

use proto::wire::OnFullDisks;
use proto::wire::change_request::Change;
use simhost::{Stuck, World, WorldOptions};

use crate::checkers::{self, tap};
use crate::faults::{self, late};
use crate::load::{self, gateway};
use crate::plants;
use crate::world::cluster::Cluster;
use crate::world::fault_class::FaultClass;
use crate::world::process::lock;
use crate::world::recipe::PACE;
use crate::world::verdict::{Kind, Report, millis};
use crate::world::{logs, oracle, probes};

pub use options::{HEALING_LIMIT, RunOptions, VARIED};

/// The longest duration of a run, in virtual time.
const RUN_LIMIT: Duration = Duration::from_secs(3_600);

/// Runs a seed to its end.
pub fn run(options: &RunOptions, story: simhost::TraceOutput) -> Report {
    let plan = plan_of(options);
    let (seed, varied) = (options.seed, options.vary.iter().cloned().collect());
    let world = World::new(WorldOptions { seed, schedule: plan.schedule, story, varied });
    let _logs = logs::into_world(&world);
    world.set_until(options.until.clone());
    let cluster = Cluster::build(&world, plan);
    let ended = if cluster.plan.has_vault() {
        world.run(RUN_LIMIT, vault::run(cluster.clone(), options.clone()))
    } else if cluster.plan.is_byzantine() {
        world.run(RUN_LIMIT, byzantine::run(cluster.clone(), options.clone()))
    } else if cluster.plan.is_attack() {
        world.run(RUN_LIMIT, attack::run(cluster.clone(), options.clone()))
    } else {
        tap::install(&cluster);
        plants::install(&cluster, options.plant.as_deref());
        world.run(RUN_LIMIT, phases(cluster.clone(), options.clone()))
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
pub fn plan_of(options: &RunOptions) -> crate::world::plan::Plan {
    let mut plan = crate::world::plan::Plan::draw(options.seed, options.beyond);
    let recipe = options.chosen_recipe();
    if let Some(recipe) = &recipe {
        recipe.prepare(&mut plan);
    }
    let with = &options.with;
    for class in with {
        let pace = plan.faults.entry(*class).or_insert(PACE);
        *pace = PACE.min(*pace);
    }
    if with.iter().any(|class| class.is_of_attack()) {
        plan.faults.insert(FaultClass::Ransomware, PACE);
        plan.faults.remove(&FaultClass::LyingMeta);
    } else if recipe.is_none() && (options.beyond || !with.is_empty()) {
        plan.faults.remove(&FaultClass::Ransomware);
    }
    plan.faults.retain(|class, _| !options.without.contains(class));
    if recipe.is_none() && options.beyond && !with.contains(&FaultClass::LyingMeta) {
        plan.faults.remove(&FaultClass::LyingMeta);
    }
    if plan.has_vault() {
        vault::adapt(&mut plan);
    } else if plan.is_byzantine() {
        byzantine::adapt(&mut plan);
    } else if plan.is_attack() {
        attack::adapt(&mut plan);
    } else {
        plan.faults.retain(|class, _| !class.is_of_attack());
    }
    if let Some(recipe) = &recipe {
        recipe.adjust(&mut plan);
    }
    if let Some(most) = options.operations_max {
        plan.load.operations_max = plan.load.operations_max.min(most);
    }
    plan
}

async fn phases(cluster: Arc<Cluster>, options: RunOptions) {
    let world = cluster.world.clone();
    world.event(None, "phase", &[1], || format!("founding: {:?}", cluster.plan));
    checkers::settings(&cluster).await;
    if let Err(error) = found(&cluster).await {
        cluster.findings.report(&world, Kind::Liveness, "founding", error);
        return;
    }
    let watch = checkers::watch(&cluster);
    let guests = checkers::rules::start(&cluster);
    let load = load::start(&cluster);
    let gateway = gateway::start(&cluster);
    world.event(None, "phase", &[2], || "storm".to_owned());
    faults::storm(&cluster, |number| options.skips(number)).await;
    if cluster.plan.focus.ends_with_storm {
        return;
    }
    world.event(None, "phase", &[3], || "calm".to_owned());
    faults::calm(&cluster).await;
    gateway.end();
    load.end(&cluster).await;
    late::send_invalid_messages(&cluster).await;
    faults::leap(&cluster);
    guests.leave().await;
    checkers::stops(&cluster).await;
    world.event(None, "phase", &[4], || "healing".to_owned());
    checkers::healing(&cluster, cluster.plan.focus.healing_limit.unwrap_or(HEALING_LIMIT)).await;
    // One finding is enough for a planted bug, and the later phases are slow in a cluster that does not heal.
    if options.plant.is_some() && !cluster.findings.is_empty() {
        return;
    }
    checkers::scrub(&cluster).await;
    checkers::lifetime(&cluster).await;
    checkers::status(&cluster).await;
    checkers::refusals(&cluster).await;
    guests.check_access().await;
    checkers::serve_corrupt_disks(&cluster).await;
    world.event(None, "phase", &[5], || "audit".to_owned());
    watch.end();
    gateway.check(&cluster).await;
    checkers::audit(&cluster).await;
}

/// Founds a cluster that purges early when its disks are full, so that the load goes on. Attacks test the refusal of writes.
async fn found(cluster: &Cluster) -> Result<(), String> {
    cluster.found().await?;
    if oracle::latest(cluster).is_some_and(|latest| latest.machine.has_ledgers()) {
        let change = Change::OnFullDisks(OnFullDisks::PurgeEarly.into());
        let chosen = async { cluster.admin().await?.request_change(change).await };
        chosen.await.map_err(|error| error.to_string())?;
    }
    Ok(())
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
}

fn report(cluster: &Cluster, options: &RunOptions) -> Report {
    let world = &cluster.world;
    let (hash, events) = world.trace_hash();
    let findings = cluster.findings.all();
    let (operations, acknowledged) = if cluster.plan.is_attack() || cluster.plan.has_vault() {
        *lock(&cluster.attack_operations)
    } else {
        load::counts(cluster)
    };
    Report {
        seed: options.seed,
        planted: options.plant.clone(),
        last_events: if findings.is_empty() { Vec::new() } else { world.last_lines() },
        findings,
        trace_hash: format!("{hash:016x}"),
        events,
        simulated_ms: millis(world.now()),
        operations,
        acknowledged,
        faults: cluster.faults.counts(),
        probes: probes::reached(world),
        polls: world.costs().polls,
        messages: world.network().messages(),
    }
}
