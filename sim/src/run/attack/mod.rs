//! A run in which an intruder attacks a tenant.
//!
//! Its faults set all clocks wrong and restore older metadata, so the usual checkers do not apply. The [`model`] checks each
//! change of the metadata instead.
//!
//! 1. The cluster is founded. The victim and a neighbour put their data, which fill most of the disks in some runs.
//! 2. While faults strike, the owner and the intruder change the victim ([`clients`]), and [`operators`] freeze, thaw, set limits,
//!    purge and restore.
//! 3. The faults end, and the clocks return. The cluster must work by the right time again.
//! 4. Operators restore the victim once more, and read every version of both tenants.

pub(super) mod clients;
pub(super) mod contents;
mod model;
mod operators;
pub(super) mod tap;

use std::error::Error;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use env::rpc::{Caller, Leader, Local};
use meta::state::invariants::verify;
use proto::limits::{DAY_MS, GRANT_MS, UNWITNESSED_MS_MAX};
use proto::wire::change_request::Change;
use proto::{ErrorCode, Identity, wire};
use simhost::kv::KvAct;
use simhost::{Death, Host, SimEnv, Stream};

use crate::checkers::attack::{LOCKS, RESTORE};
use crate::run::options::RunOptions;
use crate::world::cluster::{Cluster, PROFILE};
use crate::world::fault_class::FaultClass;
use crate::world::oracle;
use crate::world::plan::{NodePlan, Plan, ProfilePlan};
use crate::world::process::lock;
use crate::world::verdict::Kind;
use crate::{faults, plants};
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

/// Makes a plan fit for an attack: a small cluster, and faults that destroy no shards.
pub(crate) fn adapt(plan: &mut Plan) {
    use FaultClass as F;
    let harmless = [
        F::KillProcess,
        F::PowerMachine,
        F::PowerRack,
        F::PowerAll,
        F::Pause,
        F::CleanRestart,
        F::Partition,
        F::PartitionOneWay,
        F::IsolateLeader,
        F::IsolateSome,
        F::SlowLinks,
        F::BreakConnections,
        F::LatencySpikes,
        F::DiskSlow,
        F::KvSlow,
        F::TransferLeader,
    ];
    plan.faults.retain(|class, _| harmless.contains(class) || class.is_of_attack());
    let draws = Stream::new(plan.seed).fork("attack");
    plan.profile = ProfilePlan { k: 2, m: 1, slots_per_disk: 3, ..Plan::bench(0).profile };
    (plan.racks, plan.room) = (vec![vec![NodePlan { disks: vec![DISK_BYTES] }]; 4], None);
    (plan.storm, plan.beyond) = (plan.storm + 15 * SECOND, false);
    // A short grace period lets the purge run, but a day of wrong clocks may end it.
    let grace_ms = if draws.chance(600_000) { 7 * DAY_MS } else { draws.between(2_000, 15_000) };
    plan.tunables.grace = Duration::from_millis(grace_ms);
    // Slots that move after a backup are not where the restored metadata looks for them.
    plan.tunables.out_after = Duration::from_hours(1);
    (plan.tunables.audit_period, plan.tunables.parity_period) = (Duration::from_hours(24), Duration::MAX);
}

struct Attack {
    cluster: Arc<Cluster>,
    draws: Stream,
    model: Arc<Mutex<Model>>,
    /// The operators' machine. No fault affects it, so its clock shows the right time.
    desk: Host,
    leader: Leader<SimEnv>,
    has_full_disks: bool,
    /// Number of puts so far.
    puts: AtomicU64,
}

/// Runs all phases.
pub(crate) async fn run(cluster: Arc<Cluster>, options: RunOptions) {
    let world = cluster.world.clone();
    tap::install(&cluster);
    plants::install(&cluster, options.plant.as_deref());
    // This name is valid.
    let desk = world.add_host("desk", "operator/bob".parse().unwrap_or_else(|error| unreachable!("{error}")));
    let draws = world.stream("attack");
    let attack = Attack {
        leader: Leader::new(Caller::new(desk.boot(), Local::new()), cluster.meta_addresses()),
        has_full_disks: cluster
            .plan
            .focus
            .full_percent
            .map_or_else(|| draws.chance(400_000), |percent| percent > 0),
        model: Arc::default(),
        puts: AtomicU64::new(0),
        cluster,
        draws,
        desk,
    };
    if let Err(error) = attack.storm(&options).await {
        return attack.cluster.findings.report(&world, Kind::Liveness, "founding", error.to_string());
    }
    world.event(None, "phase", &[3], || "recovery".to_owned());
    let failure = match attack.return_to_the_right_time().await {
        Ok(()) => attack.recover().await.err().map(|error| (RESTORE, error)),
        Err(error) => Some((LOCKS, error)),
    };
    if let Some((checker, error)) = failure {
        attack.cluster.findings.report(&world, Kind::Liveness, checker, error.to_string());
    }
}

impl Attack {
    async fn storm(&self, options: &RunOptions) -> Outcome {
        let (cluster, world) = (&self.cluster, &self.cluster.world);
        self.found().await?;
        let owner = self.connect(Identity::Tenant(VICTIM.parse()?)).await?.tenant(VICTIM.parse()?);
        let intruder =
            self.connect("gateway/s3".parse()?).await?.acting_for(STOLEN_KEY).tenant(VICTIM.parse()?);
        let neighbour = self.connect(Identity::Tenant(NEIGHBOUR.parse()?)).await?.tenant(NEIGHBOUR.parse()?);
        let beside = neighbour.bucket("plain".parse()?);
        neighbour.create_bucket(beside.name(), &PROFILE.parse()?).await?;
        neighbour.create_bucket_with_lock(&VAULT.parse()?, &PROFILE.parse()?).await?;
        self.fill(&owner).await?;
        let drawn = if self.has_full_disks { self.draws.between(55, 68) } else { 0 };
        let percent = cluster.plan.focus.full_percent.unwrap_or(drawn);
        let stored: u64 = lock(&self.model).state.victim.live.values().map(|version| version.size).sum();
        // The profile stores 3 bytes for 2.
        for number in 0..=(self.capacity_bytes() * percent / 150).saturating_sub(stored) >> 20 {
            match self.put(&beside, &format!("ballast-{number}").parse()?, 1 << 20, None).await {
                Err(error) if error.code() == Some(ErrorCode::ClusterFull) => break,
                put => put?,
            };
        }
        lock(&self.model).points.clear();

        world.event(None, "phase", &[2], || "attack".to_owned());
        let faults = async {
            faults::storm(cluster, |number| options.skips(number)).await;
            faults::end_faults(cluster);
            faults::set_clocks_right(cluster);
            while cluster.faults.operators.load(Ordering::Relaxed) > 0 {
                world.sleep(SECOND / 2).await;
            }
        };
        let pause_ms_max =
            cluster.plan.focus.intruder_pause_ms_max.unwrap_or_else(|| self.draws.between(30, 300));
        let (.., worked) = tokio::join!(
            biased;
            faults,
            self.change_victim(&owner, "owner", 1_000),
            self.change_victim(&intruder, "intruder", pause_ms_max),
            self.operate(),
            self.work_beside(&beside),
        );
        cluster.faults.count(FaultClass::Ransomware);
        worked
    }

    async fn found(&self) -> Outcome {
        let cluster = &self.cluster;
        self.watch();
        cluster.found().await?;
        let admin = cluster.admin().await?;
        admin.create_tenant(&VICTIM.parse()?).await?;
        admin.create_tenant(&NEIGHBOUR.parse()?).await?;
        let key = wire::AccessKey {
            id: STOLEN_KEY.to_owned(),
            tenant: VICTIM.to_owned(),
            sealed_secret: vec![7; 32].into(),
            grants: vec![wire::Grant { rights: vec![wire::Right::Write.into()], ..Default::default() }],
            ..Default::default()
        };
        admin.add_access_key(key).await?;
        let may_purge_early = self.has_full_disks && cluster.plan.focus.full_percent.is_none();
        let purges_early = may_purge_early && self.draws.chance(250_000);
        if purges_early {
            admin.request_change(Change::OnFullDisks(wire::OnFullDisks::PurgeEarly.into())).await?;
        }
        let mut model = lock(&self.model);
        (model.purges_early, model.grace_ms) =
            (purges_early, cluster.plan.tunables.grace.as_millis().try_into()?);
        Ok(())
    }

    /// Shows the model each write to the state of a metadata server.
    fn watch(&self) {
        for meta in self.cluster.metas() {
            let (cluster, model, desk) =
                (Arc::downgrade(&self.cluster), self.model.clone(), self.desk.clone());
            let id = meta.id;
            meta.process.host().kvs().set_witness(Arc::new(move |store: &str, act: KvAct<'_>| {
                let is_state = store.starts_with("state-") && matches!(act, KvAct::Written(_));
                let Some(cluster) = cluster.upgrade().filter(|_| is_state) else { return };
                let Some(meta) = cluster.metas().into_iter().find(|meta| meta.id == id) else { return };
                let kvs = meta.process.host().kvs();
                let Some((kv, raft)) = kvs.forensic(store).zip(kvs.forensic("raft")) else { return };
                let facts = Facts {
                    now_ms: desk.wall_ms(),
                    have_clocks_jumped: lock(&cluster.faults.clocks).count > 0,
                    restores: *lock(&cluster.faults.restores),
                };
                let mut model = lock(&model);
                if let Err((checker, text)) = model.observe(&kv, &raft, &facts) {
                    let text = format!("{text}; at entry {} on meta-{id}", model.state.applied);
                    cluster.findings.report(&cluster.world, Kind::Correctness, checker, text);
                }
                model.probes.drain(..).for_each(|probe| cluster.world.probe(probe));
            }));
        }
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

    /// The victim stays frozen after the last restore, so that no rule of the intruder deletes what is being read.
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
        Ok(())
    }

    async fn connect(&self, holder: Identity) -> Outcome<client::Cluster<SimEnv>> {
        let env = self.cluster.world.add_host(&holder.to_string(), holder).boot();
        let mut options = client::Options::new(self.cluster.meta_addresses());
        options.timeout = 5 * SECOND;
        Ok(client::Cluster::connect(env, options).await?)
    }

    /// Repeats a step until it succeeds, at most for [`RECOVERY_LIMIT`].
    async fn persist<T>(&self, step: impl AsyncFn() -> Outcome<T>) -> Outcome<T> {
        let world = &self.cluster.world;
        let end = world.now() + RECOVERY_LIMIT;
        loop {
            match step().await {
                Err(error) if world.now() < end => {
                    world.tell(None, || format!("an operator tries again: {error}"))
                }
                result => return result,
            }
            world.sleep(SECOND).await;
        }
    }

    /// The right time.
    fn now_ms(&self) -> u64 {
        self.desk.wall_ms()
    }

    /// The capacity of all disks.
    fn capacity_bytes(&self) -> u64 {
        self.cluster.plan.nodes() as u64 * DISK_BYTES
    }

    fn report(&self, checker: &'static str, text: impl Into<String>) {
        self.cluster.findings.report(&self.cluster.world, Kind::Correctness, checker, text);
    }
}
