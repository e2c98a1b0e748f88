//! An intruder attacks a tenant. The [`model`] checks each change of the metadata.
//!
//! 1. The victim and a neighbour put their data, which fill most of the disks in some runs.
//! 2. While faults strike, the owner and the intruder change the victim ([`clients`]), and [`operators`] freeze, thaw, set limits,
//!    purge and restore.
//! 3. After the faults, the cluster must work by the right time again. Operators restore the victim once more, and read every
//!    version of both tenants.

pub(super) mod clients;
pub(super) mod contents;
mod model;
mod operators;

use std::error::Error;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use client::Tenant;
use env::rpc::{Caller, Leader, Local};
use meta::state::checks::verify;
use proto::limits::{DAY_MS, GRANT_MS, UNWITNESSED_MS_MAX};
use proto::wire::change_request::Change;
use proto::{ErrorCode, wire};
use simhost::kv::KvAct;
use simhost::{Death, Host, SimEnv, Stream};

use crate::checkers::attack::{GRACE, LOCKS, RESTORE};
use crate::load::gateway;
use crate::world::cluster::{Cluster, PROFILE};
use crate::world::fault_class::FaultClass;
use crate::world::oracle;
use crate::world::plan::{NodePlan, Plan, ProfilePlan};
use crate::world::process::lock;
use crate::world::verdict::Kind;
use model::{Facts, Model};

/// The tenant that is attacked.
const VICTIM: &str = "nantes";
/// A tenant that deletes little.
const NEIGHBOUR: &str = "rennes";
/// The victim's bucket with object lock. The neighbour has one, too.
const VAULT: &str = "vault";
/// The victim's buckets before the attack.
const BUCKETS: [&str; 3] = ["plain", VAULT, "versioned"];
/// The access key of the intruder.
const STOLEN_KEY: &str = "STOLEN";
const SECOND: Duration = Duration::from_secs(1);
/// A smaller disk has segments for so few shards that it is full before 80 %.
const DISK_BYTES: u64 = 32 << 20;
/// After the faults, a step of the recovery succeeds within this time.
const RECOVERY_LIMIT: Duration = Duration::from_secs(60);
/// Cluster time that is less far ahead is not set back. It stands still until the clocks reach it.
const STANDSTILL_MS_MAX: u64 = 2 * GRANT_MS;

type Outcome<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

/// Makes a plan fit for an attack that runs alone: a small cluster, in some runs nearly full, often with a long grace period.
pub(super) fn isolate(plan: &mut Plan) {
    plan.faults
        .retain(|class, _| class.only_interrupts() || class.rewinds() || *class == FaultClass::Ransomware);
    make_small(plan);
    let draws = Stream::new(plan.seed).fork("attack");
    let is_full = plan.focus.full_percent.is_none() && draws.chance(400_000);
    plan.focus.full_percent.get_or_insert(if is_full { draws.between(55, 68) } else { 0 });
    plan.purges_early = is_full && draws.chance(250_000);
    plan.storm += 15 * SECOND;
}

/// Four disks, whose slots never move.
pub(super) fn make_small(plan: &mut Plan) {
    let draws = Stream::new(plan.seed).fork("grace");
    plan.profile = ProfilePlan { k: 2, m: 1, slots_per_disk: 3, ..Plan::bench(0).profile };
    (plan.racks, plan.room) = (vec![vec![NodePlan { disks: vec![DISK_BYTES] }]; 4], None);
    plan.sites = None;
    (plan.focus.is_alone, plan.purges_early) = (true, false);
    // A short grace period lets the purge run, but a day of wrong clocks may end it.
    let grace_ms = if draws.chance(600_000) { 7 * DAY_MS } else { draws.between(2_000, 15_000) };
    plan.tunables.grace = Duration::from_millis(grace_ms);
    // Slots that move after a backup are not where the restored metadata looks for them.
    plan.tunables.out_after = Duration::from_hours(1);
    (plan.tunables.audit_period, plan.tunables.parity_period) = (Duration::from_hours(24), Duration::MAX);
}

pub(super) struct Attack {
    cluster: Arc<Cluster>,
    draws: Stream,
    model: Arc<Mutex<Model>>,
    /// The operators' machine. No fault affects it, so its clock shows the right time.
    desk: Host,
    leader: Leader<SimEnv>,
    has_full_disks: bool,
    /// Number of puts so far.
    puts: AtomicU64,
    owner: Tenant<SimEnv>,
    intruder: Tenant<SimEnv>,
    neighbour: Tenant<SimEnv>,
}

async fn connect(cluster: &Cluster, holder: &str, key: &str, tenant: &str) -> Outcome<Tenant<SimEnv>> {
    let env = cluster.world.add_host(holder, holder.parse()?).boot();
    if !key.is_empty() && cluster.plan.has(FaultClass::Rotation) {
        // A gateway that reports no keys would hold each rotation until the attack ends.
        let reporter = gateway::connect(cluster, env.clone()).await.ok_or("no server answers the gateway")?;
        gateway::start_reports(cluster, &reporter);
    }
    let mut options = client::Options::new(cluster.meta_addresses());
    options.timeout = 5 * SECOND;
    let client = client::Cluster::connect(env, options).await?;
    Ok(if key.is_empty() { client } else { client.acting_for(key) }.tenant(tenant.parse()?))
}

impl Attack {
    /// Creates the tenants, their data and the key of the intruder.
    pub(super) async fn found(cluster: &Arc<Cluster>) -> Outcome<Self> {
        let admin = cluster.admin().await?;
        admin.create_tenant(&VICTIM.parse()?).await?;
        admin.create_tenant(&NEIGHBOUR.parse()?).await?;
        cluster.add_access_key(&cluster.operator().await?, STOLEN_KEY, VICTIM).await?;
        let plan = &cluster.plan;
        let desk = cluster.world.add_host("desk", "operator/bob".parse()?);
        let attack = Self {
            cluster: cluster.clone(),
            draws: cluster.world.stream("attack"),
            model: Arc::new(Mutex::new(Model::new(plan))),
            leader: Leader::new(Caller::new(desk.boot(), Local::new()), cluster.meta_addresses()),
            desk,
            has_full_disks: plan.focus.full_percent.is_some_and(|percent| percent > 0),
            puts: AtomicU64::new(0),
            owner: connect(cluster, &format!("tenant/{VICTIM}"), "", VICTIM).await?,
            intruder: connect(cluster, "gateway/s3", STOLEN_KEY, VICTIM).await?,
            neighbour: connect(cluster, &format!("tenant/{NEIGHBOUR}"), "", NEIGHBOUR).await?,
        };
        attack.watch();
        attack.fill().await?;
        attack.fill_disks().await?;
        lock(&attack.model).points.clear();
        Ok(attack)
    }

    /// The neighbour fills the disks to the level of the plan.
    async fn fill_disks(&self) -> Outcome {
        let beside = self.neighbour.bucket("plain".parse()?);
        self.neighbour.create_bucket(beside.name(), &PROFILE.parse()?).await?;
        self.neighbour.create_bucket_with_lock(&VAULT.parse()?, &PROFILE.parse()?).await?;
        let stored: u64 = lock(&self.model).state.victim.live.values().map(|version| version.size).sum();
        // The profile stores 3 bytes for 2.
        let bytes =
            self.cluster.plan.nodes() as u64 * DISK_BYTES * self.cluster.plan.focus.full_percent.unwrap_or(0)
                / 150;
        for number in 0..bytes.saturating_sub(stored).div_ceil(1 << 20) {
            match self.put(&beside, &format!("ballast-{number}").parse()?, 1 << 20, None).await {
                Err(error) if error.code() == Some(ErrorCode::ClusterFull) => break,
                put => put?,
            };
        }
        Ok(())
    }

    /// The clients and the operators work until the faults end.
    pub(super) async fn work(&self) {
        let pause_ms_max =
            self.cluster.plan.focus.intruder_pause_ms_max.unwrap_or_else(|| self.draws.between(30, 300));
        let (.., worked) = tokio::join!(
            biased;
            self.change_victim(&self.owner, "owner", 1_000),
            self.change_victim(&self.intruder, "intruder", pause_ms_max),
            self.operate(),
            self.work_beside(),
        );
        self.report_failure(GRACE, worked);
    }

    /// Recovers the victim, and ends the model.
    pub(super) async fn end(&self) {
        self.cluster.world.event(None, "phase", &[3], || "recovery".to_owned());
        match self.return_to_the_right_time().await {
            Ok(()) => self.report_failure(RESTORE, self.recover().await),
            failed => self.report_failure(LOCKS, failed),
        }
        lock(&self.model).is_over = true;
    }

    /// Shows the model each write to the state of a metadata server.
    fn watch(&self) {
        let cluster = Arc::downgrade(&self.cluster);
        let model = self.model.clone();
        let desk = self.desk.clone();
        self.cluster.observe(move |meta, store, act| {
            let is_state = store.starts_with("state-") && matches!(act, KvAct::Written(_));
            let Some(cluster) = cluster.upgrade().filter(|_| is_state && !lock(&model).is_over) else {
                return;
            };
            let kvs = meta.process.host().kvs();
            let Some((kv, raft)) = kvs.forensic(store).zip(kvs.forensic("raft")) else { return };
            let has_wrong_clocks =
                cluster.plan.has(FaultClass::ClockJump) || cluster.plan.has(FaultClass::ClockDrift);
            let facts = Facts {
                now_ms: desk.wall_ms(),
                have_clocks_jumped: has_wrong_clocks || lock(&cluster.faults.clocks).count > 0,
                restores: *lock(&cluster.faults.restores),
            };
            let mut model = lock(&model);
            if let Err((checker, text)) = model.observe(&kv, &raft, &facts) {
                let text = format!("{text}; at entry {} on meta-{}", model.state.applied, meta.id);
                cluster.findings.report(&cluster.world, Kind::Correctness, checker, text);
            }
            model.probes.drain(..).for_each(|probe| cluster.world.probe(probe));
            model.excuses.drain(..).for_each(|excuse| cluster.findings.excuse(excuse));
        });
    }

    /// Cluster time returns by itself, or on the word of an operator.
    async fn return_to_the_right_time(&self) -> Outcome {
        let (cluster, world) = (&self.cluster, &self.cluster.world);
        self.persist(async || self.thaw().await).await?;
        if lock(&cluster.faults.clocks).count == 0 {
            return Ok(());
        }
        // A running server follows its clock at most a day forward, so the manual asks for a restart.
        if lock(&cluster.faults.clocks).were_behind {
            cluster.metas().iter().for_each(|meta| meta.process.kill(Death::Process, Duration::ZERO));
        }
        world.sleep(10 * SECOND).await;
        let lead_ms = || lock(&self.model).state.time_ms.saturating_sub(self.now_ms());
        let is_ahead = || lead_ms() > STANDSTILL_MS_MAX;
        self.persist(async || {
            if is_ahead() {
                let change = Change::SetTimeBackMs(self.now_ms() - UNWITNESSED_MS_MAX);
                cluster.admin().await?.request_change(change).await?;
                world.probe("operators set cluster time back");
                world.sleep(6 * SECOND).await;
            }
            if is_ahead() { Err("cluster time stays ahead of the clocks".into()) } else { Ok(()) }
        })
        .await?;
        if lead_ms() == 0 {
            self.persist(async || self.use_the_time().await).await?;
            world.probe("a cluster worked by the right time again");
        }
        Ok(())
    }

    /// The victim stays frozen until it is read, so that no rule of the intruder deletes a version meanwhile.
    async fn recover(&self) -> Outcome {
        self.persist(async || self.restore(&self.draws).await).await?;
        let (victim, neighbour) = {
            let state = &lock(&self.model).state;
            (state.victim.clone(), state.neighbour.clone())
        };
        self.persist(async || self.read_all(VICTIM, &victim).await).await?;
        self.persist(async || self.read_all(NEIGHBOUR, &neighbour).await).await?;
        for state in oracle::rows(&self.cluster).into_iter().filter_map(oracle::Rows::load) {
            if let Some(wrong) = verify::verify(&state.machine, &state.rows.kv)?.pop() {
                self.report("metadata", format!("meta-{}: {wrong}", state.rows.meta.id));
            }
        }
        self.persist(async || self.set_limit(wire::LossLimit::default()).await).await?;
        self.persist(async || self.thaw().await).await
    }

    /// Repeats a step until it succeeds, at most for [`RECOVERY_LIMIT`].
    async fn persist<T>(&self, step: impl AsyncFn() -> Outcome<T>) -> Outcome<T> {
        self.cluster.persist(RECOVERY_LIMIT, SECOND, step).await
    }

    /// The right time.
    fn now_ms(&self) -> u64 {
        self.desk.wall_ms()
    }

    fn report_failure(&self, checker: &'static str, outcome: Outcome) {
        if let Err(error) = outcome {
            self.cluster.findings.report_error(&self.cluster.world, checker, &*error);
        }
    }

    fn report(&self, checker: &'static str, text: impl Into<String>) {
        self.cluster.findings.report(&self.cluster.world, Kind::Correctness, checker, text);
    }
}
