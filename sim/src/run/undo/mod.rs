//! A drill that tests the product's advice by following it.
//!
//! A test that knows the stolen keys and the time of an attack never notices wrong advice. So the [`operator`] of this drill sees
//! only `health`, the incident and the plans. Only the [`oracle`] knows the [`truth`].
//!
//! 1. Honest [`programs`] work in a [`town`] for a week, without faults. The clocks leap over the nights.
//! 2. While faults strike, an [`intruder`] follows the [`script`] of the seed, and the programs go on.
//! 3. The operator notices the alarm, freezes the tenant, runs the advised restore, and thaws.
//! 4. After the faults, the oracle compares each file with the result of the honest changes.

mod intruder;
mod operator;
mod oracle;
mod programs;
mod script;
mod town;
mod truth;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use proto::limits::DAY_MS;
use simhost::SimEnv;

use super::options::RunOptions;
use crate::checkers::attack::ADVICE;
use crate::faults;
use crate::model::Checked;
use crate::world::cluster::Cluster;
use crate::world::excuse::Excuse;
use crate::world::plan::Plan;
use intruder::Intruder;
use operator::{Ending, Operator};
use oracle::Oracle;
use programs::Programs;
use script::Script;
use town::{TOWN, Town};

/// The interval at which an operator on duty looks at `health`.
const LOOK: Duration = Duration::from_secs(1);
/// An expiry rule that the restore has left would strike again within this time.
const EXPIRY_TIME: Duration = Duration::from_secs(6);

struct Drill<'a> {
    town: &'a Town,
    programs: Programs<'a>,
    oracle: Oracle<'a>,
    operator: Operator<SimEnv>,
    has_attack_ended: AtomicBool,
    is_over: AtomicBool,
}

/// Makes a plan fit for the drill: a small cluster with the default grace period.
pub(super) fn isolate(plan: &mut Plan) {
    super::attack::make_small(plan);
    plan.tunables.grace = Duration::from_millis(7 * DAY_MS);
    // The smallest steps would take minutes for the versions of a week.
    plan.tunables.restore_step_versions *= 5;
    plan.tunables.snapshot_every = plan.tunables.snapshot_every.max(300);
}

pub(super) async fn run(cluster: &Arc<Cluster>, options: &RunOptions) {
    cluster.findings.excuse(Excuse::RanAlone);
    if let Err(error) = play(cluster, options).await {
        cluster.findings.report_error(&cluster.world, ADVICE, &*error);
    }
}

async fn play(cluster: &Arc<Cluster>, options: &RunOptions) -> Checked {
    let world = &cluster.world;
    let script = Script::draw(&world.stream("drill"), cluster.plan.focus.is_tangled);
    world.event(None, "phase", &[1], || format!("founding: {:?}, {script:?}", cluster.plan));
    cluster.found().await?;
    let town = Town::found(cluster, script).await?;
    let drill = Drill::new(&town).await?;
    drill.work_for_days().await?;

    world.event(None, "phase", &[2], || "storm".to_owned());
    let storm = async {
        faults::storm(cluster, |number| options.skips(number)).await;
        world.event(None, "phase", &[3], || "calm".to_owned());
        // The operators of `faults::calm` might cancel the restore, so they come later.
        faults::end_faults(cluster);
        Ok(())
    };
    let is_over = || drill.is_over.load(Ordering::Relaxed);
    let (endings, ..) = tokio::try_join!(
        biased;
        drill.respond(),
        drill.attack(),
        drill.programs.work_until(is_over),
        drill.oracle.watch_alarm(is_over),
        storm,
    )?;
    faults::calm(cluster).await;
    if endings.is_empty() {
        world.probe("an attack stayed below the threshold");
        return Ok(());
    }
    drill.operator.thaw().await?;
    world.sleep(EXPIRY_TIME).await;
    drill.oracle.check_recovery(&endings).await
}

impl<'a> Drill<'a> {
    async fn new(town: &'a Town) -> Checked<Self> {
        let desk = town.cluster.world.add_host("desk", "operator/bob".parse()?);
        let client = town::connect(&town.cluster, &desk).await?;
        let operator = Operator {
            admin: client.admin(),
            clock: env::Env::clock(client.env()).clone(),
            tenant: TOWN.parse()?,
            widening: town.script.widening,
        };
        Ok(Self {
            town,
            programs: Programs::new(town),
            oracle: Oracle { town },
            operator,
            has_attack_ended: AtomicBool::new(false),
            is_over: AtomicBool::new(false),
        })
    }

    async fn work_for_days(&self) -> Checked {
        let (town, days) = (self.town, self.town.script.days);
        let nights = town.cluster.world.stream("nights");
        self.programs.fill().await?;
        for day in 0..days {
            self.programs.work_a_day(day).await?;
            self.oracle.check_suspects().await?;
            town.restart_metas().await?;
            // So the attack begins at any minute of an hour.
            town.leap(DAY_MS - nights.between(60_000, 20 * 60_000)).await?;
        }
        town.restart_metas().await?;
        self.programs.write_chunks(days).await
    }

    async fn attack(&self) -> Checked {
        Intruder::new(self.town).attack().await?;
        self.has_attack_ended.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Lets the operator act. Returns no commands if there was no alarm.
    async fn respond(&self) -> Checked<Vec<Ending>> {
        let world = &self.town.cluster.world;
        let has_attack_ended = || self.has_attack_ended.load(Ordering::Relaxed);
        while !has_attack_ended() && !self.is_alarm_noticed().await? {
            world.sleep(LOOK).await;
        }
        world.event(None, "operator", &[], || "reads the alarm".to_owned());
        self.stop_attack().await?;
        while !has_attack_ended() {
            world.sleep(LOOK).await;
        }

        self.oracle.find_expired().await?;
        let alarms = self.operator.alarms().await?;
        self.oracle.check_alarms(&alarms);

        let mut endings = Vec::new();
        if !alarms.is_empty() {
            // Further suspects may have appeared until the freeze.
            self.stop_attack().await?;
            endings = self.operator.undo().await?;
        }
        for Ending { restore, files, is_in_doubt } in &endings {
            let numbers = [files.len() as u64, u64::from(*is_in_doubt)];
            world.event(None, "operator", &numbers, || format!("{} names {files:?}", restore.command()));
        }
        self.is_over.store(true, Ordering::Relaxed);
        Ok(endings)
    }

    async fn is_alarm_noticed(&self) -> Checked<bool> {
        Ok(self.town.script.is_operator_on_duty && !self.operator.alarms().await?.is_empty())
    }

    async fn stop_attack(&self) -> Checked {
        self.town.freeze_by(async || self.operator.stop_attack().await).await
    }
}

#[cfg(test)]
mod tests {
    /// The operator cannot reach the truth, the script or the simulated world.
    #[test]
    fn the_operator_knows_only_the_product() {
        for path in ["crate::", "super::", "simhost", "meta::"] {
            assert!(!include_str!("operator.rs").contains(path), "the operator uses {path}");
        }
    }
}
