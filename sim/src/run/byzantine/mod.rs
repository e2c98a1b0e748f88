//! A run in which one metadata server is compromised.
//!
//! Such a server can stop the cluster and mislead clients, so the usual checkers do not apply. It must not destroy anything.
//!
//! 1. Servers of several versions found the cluster. Objects are put, a lock is refused at the first level, and the upgrade is finalized.
//! 2. Objects are put under all kinds of locks. Then every clock is set off by hours.
//! 3. The liar takes the lead, and tells [`lies`] while faults strike, more objects are put, and a server is downgraded.
//!    After each lie, [`protected_objects`] checks the states of the honest servers, and the disks.
//! 4. Operators stop and remove the liar, replace the followers, restore what it has deleted, and read every object.

mod lies;
mod message_rewriter;
mod protected_objects;
mod snapshots;

use std::error::Error;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use client::Bucket;
use env::Expect;
use env::rpc::{Caller, Local, Target};
use proto::limits::DAY_MS;
use proto::wire::change_request::Change;
use proto::{ErrorCode, Identity, Level, MetaId, Role, wire};
use simhost::{Death, SimEnv, Stream};

use crate::model::message;
use crate::plants::{self, DisabledGuard};
use crate::run::options::{HEALING_LIMIT, RunOptions};
use crate::run::recode;
use crate::world::cluster::{BUCKET, Cluster, MetaHost, PROFILE, TENANT};
use crate::world::excuse::Excuse;
use crate::world::fault_class::FaultClass;
use crate::world::oracle;
use crate::world::plan::{NodePlan, Plan};
use crate::world::process::{Process, lock};
use crate::world::verdict::Kind;
use crate::world::versions::old_version;
use crate::{checkers, faults};
use message_rewriter::MessageRewriter;
use protected_objects::ProtectedObject;

/// The name of the checker.
const NAME: &str = checkers::BYZANTINE;
/// The bucket with object lock.
const VAULT: &str = "vault";
const SECOND: Duration = Duration::from_secs(1);
const HOUR_MS: i64 = 60 * 60 * 1000;

type Outcome<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

/// Makes a plan fit for a Byzantine run: a small cluster with several servers, and faults that destroy nothing by themselves.
pub(crate) fn adapt(plan: &mut Plan) {
    (plan.metas, plan.beyond) = (plan.metas.max(3), false);
    plan.profile =
        crate::world::plan::ProfilePlan { k: 2, m: 1, slots_per_disk: 1, ..Plan::bench(0).profile };
    (plan.racks, plan.room) = (vec![vec![NodePlan { disks: vec![32 << 20] }]; 4], None);
    plan.tunables.grace = Duration::from_millis(3 * DAY_MS);
    plan.tunables.orphan_period = plan.tunables.orphan_period.min(4 * SECOND);
    plan.tunables.scrubs_late = false;
}

struct ByzantineRun {
    cluster: Arc<Cluster>,
    draws: Stream,
    disabled_guard: Option<DisabledGuard>,
    liar: Arc<MetaHost>,
    /// Another process with the liar's certificate.
    accomplice: Caller<SimEnv>,
    rewriter: Arc<MessageRewriter>,
    needs_two_persons: bool,
    protected_objects: Mutex<Vec<ProtectedObject>>,
    /// The latest time that the clock of an honest server has shown.
    honest_ms: Mutex<u64>,
}

/// Runs all phases.
pub(crate) async fn run(cluster: Arc<Cluster>, options: RunOptions) {
    let (world, disabled_guard) = (cluster.world.clone(), plants::disabled_guard(options.plant.as_deref()));
    let draws = world.stream("nemesis").fork(NAME);
    let Some(liar) = draws.pick(&cluster.metas()).cloned() else { return };
    let run = ByzantineRun {
        accomplice: Caller::new(world.add_host("accomplice", Identity::Meta(liar.id)).boot(), Local::new()),
        rewriter: MessageRewriter::install(&cluster, &liar, disabled_guard),
        needs_two_persons: draws.chance(750_000),
        protected_objects: Mutex::default(),
        honest_ms: Mutex::default(),
        cluster,
        draws,
        disabled_guard,
        liar,
    };
    let phases = async {
        run.prepare().await?;
        world.event(None, "phase", &[2], || format!("siege by meta-{}", run.liar.id));
        tokio::join!(biased; faults::storm(&run.cluster, |number| options.skips(number)), run.work(), lies::tell(&run));
        world.event(None, "phase", &[3], || "recovery".to_owned());
        run.recover().await
    };
    tokio::select! {
        biased;
        result = phases => if let Err(error) = result {
            run.cluster.findings.report_error(&world, NAME, &*error);
        },
        () = run.watch_clocks() => {}
    }
}

impl ByzantineRun {
    async fn prepare(&self) -> Outcome {
        let cluster = &self.cluster;
        cluster.found().await?;
        let (admin, tenant) = (
            cluster.admin().await?,
            self.connect(Identity::Tenant(TENANT.parse()?)).await?.tenant(TENANT.parse()?),
        );
        let (plain, vault, profile) =
            (tenant.bucket(BUCKET.parse()?), tenant.bucket(VAULT.parse()?), PROFILE.parse()?);
        self.put(&plain, "before the upgrade", 200_000, None).await?;
        if self.daemons().iter().any(|process| process.version() < Level::PROTECTION) {
            let early = tenant.create_bucket_with_lock(vault.name(), &profile).await;
            self.require(
                early.is_err_and(|error| error.code() == Some(ErrorCode::UpgradeNeeded)),
                "a bucket was locked while a server knew no locks",
            );
        }
        for process in self.daemons().iter().filter(|process| process.version() != Level::NEWEST) {
            process.install(Level::NEWEST);
            process.kill(Death::Process, Duration::ZERO);
        }
        self.persist(async || Ok(admin.finalize_upgrade().await?)).await?;
        tenant.create_bucket_with_lock(vault.name(), &profile).await?;
        admin.request_change(Change::NeedsTwoPersons(self.needs_two_persons)).await?;
        admin.request_change(Change::NeedsGrants(self.draws.chance(700_000))).await?;
        // Nodes learn the level and the voters.
        cluster.world.sleep(12 * SECOND).await;
        let held = wire::Lock { retention: None, hold: wire::Hold::Set.into() };
        let locks = [wire::LockMode::Compliance, wire::LockMode::Governance].map(|mode| self.retention(mode));
        for size in [100, 10_000, self.draws.skewed(140_000, 300_000)] {
            self.put(&plain, &format!("plain {size}"), size, None).await?;
            self.put(&vault, &format!("compliance {size}"), size, Some(locks[0])).await?;
        }
        self.put(&vault, "governance", 20_000, Some(locks[1])).await?;
        self.put(&vault, "held", 20_000, Some(held)).await?;
        // All grants end, so that shards without an extent count as orphans.
        for process in self.daemons() {
            process.host().jump_wall(self.draws.between(2, 8).cast_signed() * HOUR_MS);
        }
        cluster.world.sleep(2 * SECOND).await;
        if cluster.plan.has(FaultClass::Recode) {
            self.persist(async || Ok(recode::found(cluster).await?)).await?;
            // At this rate, some extents still have their old code at each lie. The old ones wait only for a backup.
            let order = message!(Recode { from: PROFILE, to: recode::OTHER, limit_bytes_per_s: 15_000_u64 });
            let asked =
                self.persist(async || Ok(admin.request_change(Change::Recode(order.clone())).await?)).await?;
            let second = self.connect("operator/bob".parse()?).await?.admin();
            self.persist(async || Ok(second.sign_change(asked.request.clone()).await?)).await?;
            cluster.world.sleep(16 * SECOND).await;
        }
        Ok(())
    }

    /// A tenant puts more objects, and an operator installs an old version on an honest server for a while.
    async fn work(&self) {
        let (world, downgraded) = (&self.cluster.world, self.draws.pick(&self.honest()).cloned());
        for number in 0..3 {
            world.sleep(self.cluster.plan.storm / 4).await;
            let put = async {
                let tenant = self.connect(Identity::Writer(TENANT.parse()?)).await?.tenant(TENANT.parse()?);
                self.put(
                    &tenant.bucket(VAULT.parse()?),
                    &format!("meanwhile {number}"),
                    30_000,
                    Some(self.retention(wire::LockMode::Compliance)),
                )
                .await
            };
            if let Err(error) = put.await {
                world.tell(None, || format!("a put failed during the siege: {error}"));
            }
            if let Some(meta) = downgraded.as_ref().filter(|_| number == 0) {
                meta.process.install(old_version(&self.draws.fork("downgrade"), Level::FIRST));
                meta.process.kill(Death::Process, Duration::ZERO);
                world.sleep(3 * SECOND).await;
                self.require(
                    meta.server().is_none(),
                    "a server of an old version has started on a state of the newest level",
                );
                meta.process.install(Level::NEWEST);
            }
        }
    }

    async fn recover(&self) -> Outcome {
        let cluster = &self.cluster;
        faults::end_faults(cluster);
        self.daemons().iter().for_each(|process| process.want(true));
        self.liar.process.want(false);
        self.liar.process.kill(Death::Process, Duration::ZERO);
        // Nodes forget the maps that the liar gave them.
        cluster.nodes().iter().for_each(|node| node.process.kill(Death::Process, Duration::ZERO));
        cluster.world.sleep(5 * SECOND).await;
        self.check();
        if !self.needs_two_persons && self.rewriter.has_removed_members() {
            cluster.findings.excuse(Excuse::VotersRemoved);
            return Ok(());
        }
        let may_differ = self.rewriter.has_forked_log() || self.rewriter.has_sent_snapshot();
        if may_differ && !self.has_majority().await {
            self.recover_from_one_server().await?;
        }
        self.persist(async || self.remove(self.liar.id).await).await?;
        self.replace_followers().await?;
        self.persist(async || self.restore().await).await?;
        self.check();
        let node = Target { address: cluster.nodes()[0].address(), expect: Expect::Role(Role::Node) };
        let refused =
            self.persist(async || match self.accomplice.ask(&node, wire::NodeInfo {}, SECOND).await {
                Err(error) if error.code() == Some(ErrorCode::Forbidden) => Ok(()),
                _ => Err("a node accepts the certificate of the removed server".into()),
            });
        refused.await?;
        cluster.world.probe("a cluster recovered from a siege");
        Ok(())
    }

    async fn has_majority(&self) -> bool {
        let change =
            async || Outcome::Ok(self.cluster.admin().await?.create_tenant(&"probe".parse()?).await?);
        self.cluster.persist(90 * SECOND, SECOND, change).await.is_ok()
    }

    /// The honest servers refuse each other's states. Operators go on from the newest one.
    async fn recover_from_one_server(&self) -> Outcome {
        let newest = self.honest_states().into_iter().max_by_key(oracle::Metadata::last_version);
        let newest = newest.ok_or("no honest server has a state")?.rows.meta.clone();
        faults::restores::lose_and_restore(&self.cluster, &newest, None).await;
        self.liar.process.want(false);
        self.cluster.findings.excuse(Excuse::HonestServersDiffer);
        Ok(())
    }

    /// The liar may have left the honest servers with different states. Each new server copies the state of the leader.
    async fn replace_followers(&self) -> Outcome {
        let leader = self.persist(async || Ok(self.cluster.leader().ok_or("no server leads")?)).await?;
        for old in self.honest().into_iter().filter(|meta| meta.id != leader.id) {
            let new = self.cluster.add_meta();
            let behind_ms = leader.process.host().wall_ms().checked_signed_diff(new.process.host().wall_ms());
            new.process.host().jump_wall(behind_ms.unwrap_or_default());
            new.process.install(Level::NEWEST);
            new.process.kill(Death::Process, Duration::ZERO);
            self.persist(async || self.add(&new).await).await?;
            self.persist(async || self.remove(old.id).await).await?;
            old.process.want(false);
            old.process.host().kill(Death::Power);
            old.process.host().kvs().wipe();
        }
        Ok(())
    }

    async fn add(&self, meta: &MetaHost) -> Outcome {
        self.approve(Change::AddMember(wire::AddMember { id: meta.id.0, address: meta.address() })).await?;
        Ok(self.cluster.admin().await?.add_member(meta.id, meta.address()).await?)
    }

    async fn remove(&self, id: MetaId) -> Outcome {
        self.approve(Change::RemoveMember(wire::RemoveMember { id: id.0 })).await?;
        Ok(self.cluster.admin().await?.remove_member(id).await?)
    }

    async fn approve(&self, change: Change) -> Outcome {
        let request = self.cluster.admin().await?.request_change(change).await?;
        self.require(request.is_done() != self.needs_two_persons, "the rule of two persons has changed");
        self.connect("operator/bob".parse()?).await?.admin().sign_change(request.request).await?;
        Ok(())
    }

    /// Undeletes all objects, and reads them.
    async fn restore(&self) -> Outcome {
        let operator = self.cluster.operator().await?;
        let tenant = operator.tenant(TENANT.parse()?);
        operator.admin().create_tenant(tenant.name()).await?;
        for name in [BUCKET, VAULT] {
            let bucket: Bucket<SimEnv> = tenant.bucket(name.parse()?);
            tenant.create_bucket(bucket.name(), &PROFILE.parse()?).await?;
            bucket.undelete(bucket.find_deleted(wire::FindDeleted::default()).await?.versions).await?;
        }
        let protected_objects = lock(&self.protected_objects).clone();
        for protected in protected_objects {
            let mut stream =
                tenant.bucket(protected.bucket.clone()).get(&protected.key, Default::default()).await?;
            let mut read = Vec::new();
            while let Some(piece) = stream.next().await? {
                read.extend_from_slice(&piece);
            }
            self.require(read == protected.bytes, format!("{} has other bytes than were put", protected.key));
        }
        Ok(())
    }

    async fn watch_clocks(&self) {
        loop {
            self.latest_honest_ms();
            self.cluster.world.sleep(SECOND / 20).await;
        }
    }

    fn latest_honest_ms(&self) -> u64 {
        let mut latest = lock(&self.honest_ms);
        *latest = self.honest().iter().map(|meta| meta.process.host().wall_ms()).fold(*latest, u64::max);
        *latest
    }

    /// A lock for 30 days, which no run lasts.
    fn retention(&self, mode: wire::LockMode) -> wire::Lock {
        wire::Lock {
            retention: Some(wire::Retention {
                mode: mode.into(),
                until_ms: self.latest_honest_ms() + 30 * DAY_MS,
            }),
            hold: 0,
        }
    }

    async fn connect(&self, holder: Identity) -> Outcome<client::Cluster<SimEnv>> {
        // Hosts of the same name would draw the same ids.
        let name = format!("{holder}@{:?}", self.cluster.world.now());
        let env = self.cluster.world.add_host(&name, holder).boot();
        let mut options = client::Options::new(self.cluster.meta_addresses());
        options.timeout = 10 * SECOND;
        Ok(client::Cluster::connect(env, options).await?)
    }

    /// Repeats a step until it succeeds, for as long as a cluster may take to heal.
    async fn persist<T>(&self, step: impl AsyncFn() -> Outcome<T>) -> Outcome<T> {
        let limit = self.cluster.plan.focus.healing_limit.unwrap_or(HEALING_LIMIT);
        self.cluster.persist(limit, 2 * SECOND, step).await
    }

    fn require(&self, holds: bool, broken: impl Into<String>) {
        if !holds {
            self.cluster.findings.report(&self.cluster.world, Kind::Correctness, NAME, broken);
        }
    }

    fn honest(&self) -> Vec<Arc<MetaHost>> {
        self.cluster.metas().into_iter().filter(|meta| meta.id != self.liar.id).collect()
    }

    fn honest_states(&self) -> Vec<oracle::Metadata> {
        oracle::rows(&self.cluster)
            .into_iter()
            .filter(|rows| rows.meta.id != self.liar.id)
            .filter_map(oracle::Rows::load)
            .collect()
    }

    fn daemons(&self) -> Vec<Process> {
        let metas = self.cluster.metas().into_iter().map(|meta| meta.process.clone());
        metas.chain(self.cluster.nodes().into_iter().map(|node| node.process.clone())).collect()
    }
}
