//! A run with two sites. The [`model`] checks each change of their metadata.
//!
//! 1. The main site gets data, and the second site becomes its vault.
//! 2. Faults strike both sites, the puller and its link, while clients work ([`load`]). Afterwards the vault must catch up.
//! 3. A point is restored ([`reads`]). In half of the runs, the main site then becomes [`hostile`].
//! 4. The main site stops during a copy. The vault reads its points alone, takes over, and serves.
//! 5. The main site returns, follows the second site, and takes over. The second site becomes its vault again.

mod contents;
mod hostile;
mod load;
mod model;
mod reads;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use env::{Clock, Env, Spawn};
use meta::raft::inspect;
use meta::state::invariants::verify::verify;
use proto::Level;
use proto::limits::DAY_MS;
use proto::wire::change_request::Change;
use proto::wire::{self, SitePhase};
use simhost::kv::KvAct;
use simhost::{Death, Host, SimEnv, Stream, World, net};
use vault::{Link, Puller};

use super::attack;
use super::options::RunOptions;
use crate::checkers::vault::{EXACT, HONEST, LIVE, REVERSIBLE};
use crate::model::{Checked, ensure, message, same};
use crate::world::cluster::{Cluster, PROFILE, TENANT};
use crate::world::fault_class::FaultClass;
use crate::world::oracle;
use crate::world::plan::{Plan, ProfilePlan};
use crate::world::process::{Process, lock};
use crate::world::verdict::Kind;
use crate::{faults, plants};
use model::{Model, Write, same_contents};

/// The places of the two sites in all arrays.
const MAIN: usize = 0;
const SECOND_SITE: usize = 1;
const NEIGHBOUR: &str = "rennes";
const SECOND: Duration = Duration::from_secs(1);
/// Without faults, each step succeeds within this time.
const STEP_LIMIT: Duration = Duration::from_secs(90);

/// The error has the name of a checker, and its finding.
type Outcome = Result<(), (&'static str, String)>;

trait Blame {
    /// Makes an error a finding of this checker.
    fn blame(self, checker: &'static str) -> Outcome;
}

impl Blame for Checked {
    fn blame(self, checker: &'static str) -> Outcome {
        self.map_err(|error| (checker, proto::text::with_causes(&*error)))
    }
}

/// Makes a plan fit for two sites: the small cluster of an attack, failing disks and stores, and work in many steps.
pub(crate) fn adapt(plan: &mut Plan) {
    use FaultClass as F;
    let further = [
        F::Vault,
        F::Doom,
        F::Ambush,
        F::DiskStuck,
        F::DiskErrors,
        F::DiskFull,
        F::DiskAway,
        F::KvStuck,
        F::KvErrors,
    ];
    let (drawn, storm, draws) = (plan.faults.clone(), plan.storm, Stream::new(plan.seed).fork("vault"));
    attack::adapt(plan);
    plan.faults.retain(|class, _| !class.is_of_attack());
    plan.faults.extend(drawn.into_iter().filter(|(class, _)| further.contains(class)));
    (plan.storm, plan.metas) = (storm / 2, plan.metas.min(3));
    plan.tunables.restore_step_versions = [1, 2, 5][draws.index(3)];
    plan.tunables.snapshot_every = draws.skewed(20, 200);
}

struct Sites {
    world: World,
    clusters: [Arc<Cluster>; 2],
    /// No fault affects the machines of the operators.
    operators: [client::Cluster<SimEnv>; 2],
    /// The puller of each site. A simulated machine has one certificate, so a second machine reads the other site.
    pullers: Vec<(Process, Host)>,
    model: Arc<Mutex<Model>>,
    /// No point expires in this run.
    keeps_long: bool,
    draws: Stream,
    load: Stream,
}

/// Runs all phases.
pub(crate) async fn run(main: Arc<Cluster>, options: RunOptions) {
    let plan = Plan { profile: ProfilePlan { m: 2, ..main.plan.profile.clone() }, ..main.plan.clone() };
    let second = Cluster::build_with_prefix(&main.world, plan, "second-");
    attack::tap::install(&main);
    main.faults.count(FaultClass::Vault);
    let outcome = match Sites::found([main.clone(), second.clone()], &options).await {
        Ok(sites) => sites.phases(&options).await,
        Err(error) => Err(error).blame("founding"),
    };
    for finding in second.findings.all() {
        main.findings.report(&main.world, finding.kind, finding.checker, finding.text);
    }
    report(&main, outcome);
}

fn report(main: &Cluster, outcome: Outcome) {
    if let Err((checker, text)) = outcome {
        let kind = if [LIVE, "founding"].contains(&checker) { Kind::Liveness } else { Kind::Correctness };
        main.findings.report(&main.world, kind, checker, text);
    }
}

/// Ends the process of a machine, and starts another one.
fn reboot(host: &Host) -> SimEnv {
    host.kill(Death::Process);
    host.boot()
}

impl Sites {
    async fn found(clusters: [Arc<Cluster>; 2], options: &RunOptions) -> Checked<Self> {
        for cluster in &clusters {
            plants::install(cluster, options.plant.as_deref());
            cluster.found().await?;
        }
        let (world, operators) =
            (clusters[MAIN].world.clone(), [clusters[0].operator().await?, clusters[1].operator().await?]);
        let (draws, load) = (world.stream("nemesis").fork("sites"), world.stream("load"));
        let (keeps_long, (model, pullers)) = (draws.chance(400_000), Default::default());
        let mut sites = Self { world, clusters, operators, pullers, model, keeps_long, draws, load };
        lock(&sites.model).keep_ms = if keeps_long { DAY_MS } else { sites.draws.between(1_000, 10_000) };
        for site in [MAIN, SECOND_SITE] {
            sites.watch(site);
            sites.operators[site].admin().create_tenant(&NEIGHBOUR.parse()?).await?;
            sites.pullers.push(sites.install_puller(site)?);
            sites.pull(site, false);
        }
        sites.fill().await?;
        Ok(sites)
    }

    async fn phases(&self, options: &RunOptions) -> Outcome {
        self.follow(SECOND_SITE, 0).await.blame(LIVE)?;
        self.storm(options).await;
        self.catch_up(SECOND_SITE).await.blame(LIVE)?;
        self.restore().await.blame(EXACT)?;
        let mut as_of_ms = None;
        // The lies would replace a planted bug in the tap, and its control has to be the same run.
        if self.draws.chance(500_000) && options.chosen_recipe().is_none() {
            self.phase(4, "attack");
            as_of_ms = self.keeps_long.then(|| self.now_ms());
            self.attack().await?;
            if as_of_ms.is_none() && self.draws.chance(500_000) {
                self.take_over(SECOND_SITE, None).await.blame(REVERSIBLE)?;
                self.world.probe("a vault took over forged points");
                self.work(SECOND_SITE, 5 * SECOND).await;
                return self.audit().await;
            }
            self.catch_up(SECOND_SITE).await.blame(LIVE)?;
            lock(&self.model).has_lies = false;
        }
        self.phase(5, "the main site is lost");
        self.pull(SECOND_SITE, true);
        self.work(MAIN, 3 * SECOND).await;
        self.switch(MAIN, false);
        self.persist(async || self.read_points(SECOND_SITE).await).await.blame(HONEST)?;
        self.take_over(SECOND_SITE, as_of_ms).await.blame(REVERSIBLE)?;
        as_of_ms.inspect(|_| self.world.probe("a vault took over an earlier time"));
        self.work(SECOND_SITE, 4 * SECOND).await;
        self.phase(6, "failback");
        self.fail_back().await.blame(REVERSIBLE)?;
        self.work(MAIN, 2 * SECOND).await;
        self.catch_up(SECOND_SITE).await.blame(LIVE)?;
        self.persist(async || self.read_points(SECOND_SITE).await).await.blame(HONEST)?;
        self.world.probe("a site failed back");
        self.audit().await
    }

    async fn storm(&self, options: &RunOptions) {
        self.phase(2, "storm");
        self.accept(SECOND_SITE).await;
        self.pull(SECOND_SITE, true);
        let [main, second] = self.clusters.each_ref().map(async |cluster| {
            faults::storm(cluster, |number| options.skips(number)).await;
            faults::calm(cluster).await;
        });
        tokio::join!(biased; main, second, self.work(MAIN, self.clusters[MAIN].plan.storm), self.disturb_puller());
        self.phase(3, "calm");
        // Broken connections take some seconds to end.
        self.world.sleep(5 * SECOND).await;
    }

    /// Kills and pauses the puller, and cuts its link.
    async fn disturb_puller(&self) {
        let ((puller, reader), draws) = (&self.pullers[SECOND_SITE], self.draws.fork("puller"));
        while !self.clusters[MAIN].faults.is_calm() {
            self.world.sleep(Duration::from_millis(draws.below(4_000))).await;
            let (lasting, mut cut) = (Duration::from_millis(draws.skewed(100, 8_000)), Vec::new());
            match draws.below(6) {
                0 => puller.host().doom(draws.below(60), Death::Process, true),
                1 => puller.host().pause(),
                2 => cut.extend(self.servers(MAIN).into_iter().filter(|_| draws.chance(800_000))),
                _ => self.accept(SECOND_SITE).await,
            }
            let set = |link| {
                cut.iter().for_each(|it| self.world.network().set_link(it.host().id(), reader.id(), link))
            };
            set(net::Link::Cut);
            self.world.sleep(lasting).await;
            set(net::Link::Up);
            puller.host().resume();
        }
        puller.host().doom(u64::MAX, Death::Process, false);
    }

    /// Operators try to end the alarms, so that points expire. Often they turn the alarm for losses off.
    async fn accept(&self, vault: usize) {
        for tenant in [TENANT, NEIGHBOUR] {
            let alarm_percent = self.draws.chance(500_000).then_some(0_u32);
            let accept = Change::AcceptChanges(message!(AcceptChanges { tenant, alarm_percent }));
            drop(self.operators[vault].admin().request_change(accept).await);
        }
    }

    /// The vault gets the present state of its source, from the running puller or in two rounds.
    async fn catch_up(&self, vault: usize) -> Checked {
        self.accept(vault).await;
        let is_current = async || {
            let sites = &lock(&self.model).sites;
            same_contents(&sites[vault].points_as_of(u64::MAX), sites[1 - vault].own())
        };
        if self.pullers[vault].0.is_wanted() && self.draws.chance(500_000) {
            self.persist(is_current).await?;
        }
        same("the failures of the second round", self.rounds(vault).await?.0, Vec::new())?;
        is_current().await
    }

    /// Makes two rounds. Returns the failures of the second one, and the bytes of both.
    async fn rounds(&self, vault: usize) -> Checked<(Vec<String>, u64)> {
        self.pull(vault, false);
        let ((process, reader), link) = (&self.pullers[vault], Link::new(Vec::new()));
        let client = client::Cluster::connect(reboot(process.host()), self.options(vault)).await?;
        let mut puller = Puller::new(client, reboot(reader), self.options(1 - vault), link.clone());
        let rounds = async {
            drop(puller.round(&mut |_| {}).await);
            puller.round(&mut |_| {}).await
        };
        let clock = self.operators[vault].env().clock();
        let failed = clock.timeout(STEP_LIMIT, rounds).await.map_err(|_| "a round does not end")??;
        Ok((failed.iter().map(|(of, reason)| format!("{of}: {reason}")).collect(), link.bytes()))
    }

    /// Makes a site the vault of the other one, with a budget of versions for each tenant.
    async fn follow(&self, vault: usize, versions: u64) -> Checked {
        let (keep_ms, tenant_budget) = (lock(&self.model).keep_ms, message!(Quantity { versions }));
        self.persist(async || {
            let source = self.operators[1 - vault].ask(wire::ListCollections::default()).await?.lineage;
            let follow = message!(Follow { source, profile: PROFILE, keep_ms, tenant_budget });
            Ok(self.operators[vault].admin().request_change(Change::Follow(follow)).await.map(drop)?)
        })
        .await?;
        self.reach(vault, SitePhase::Following).await
    }

    async fn take_over(&self, site: usize, as_of_ms: Option<u64>) -> Checked {
        // No point expires while a site takes over, so the model can look at them after the command.
        let as_of_ms = as_of_ms.unwrap_or(self.now_ms());
        self.operators[site]
            .admin()
            .request_change(Change::TakeOver(message!(TakeOver { as_of_ms })))
            .await?;
        let expected = lock(&self.model).sites[site].points_as_of(as_of_ms);
        self.reach(site, SitePhase::Serving).await?;
        self.pull(site, false);
        let found = lock(&self.model).sites[site].own().clone();
        // A take-over adjusts rows that contradict each other.
        if !lock(&self.model).has_lies {
            same_contents(&found, &expected)?;
        }
        if self.draws.chance(500_000) {
            self.clusters[site].metas().iter().for_each(|it| it.process.kill(Death::Process, Duration::ZERO));
        }
        for (of, rows) in &found {
            self.persist(async || self.read(site, of, 0, rows).await).await?;
        }
        Ok(())
    }

    async fn fail_back(&self) -> Checked {
        self.switch(MAIN, true);
        self.pull(MAIN, true);
        tokio::join!(biased; self.follow(MAIN, 0), self.work(SECOND_SITE, 5 * SECOND)).0?;
        self.persist(async || Ok(self.operators[SECOND_SITE].admin().freeze(None).await?)).await?;
        self.catch_up(MAIN).await?;
        self.take_over(MAIN, None).await?;
        self.follow(SECOND_SITE, 0).await?;
        same(
            "the failures and the copied bytes after a failback",
            self.rounds(SECOND_SITE).await?,
            (Vec::new(), 0),
        )
    }

    /// All metadata servers catch up, and their rows are valid.
    async fn audit(&self) -> Outcome {
        for (site, cluster) in self.clusters.iter().enumerate() {
            let applied = lock(&self.model).sites[site].applied;
            let have_caught_up = async || {
                ensure!(
                    oracle::rows(cluster).iter().all(|it| it.applied >= applied),
                    "a server of site {site} stays behind"
                );
                Ok(())
            };
            self.persist(have_caught_up).await.blame(LIVE)?;
            let is_valid =
                |it: oracle::Metadata| same("invalid rows", verify(&it.machine, &it.rows.kv)?, Vec::new());
            oracle::rows(cluster)
                .into_iter()
                .filter_map(oracle::Rows::load)
                .try_for_each(is_valid)
                .blame("metadata")?;
        }
        Ok(())
    }

    /// Shows the model each write to the state of a metadata server.
    fn watch(&self, site: usize) {
        for meta in self.clusters[site].metas() {
            let (main, server) = (Arc::downgrade(&self.clusters[MAIN]), Arc::downgrade(&meta));
            let (model, draws) = (self.model.clone(), self.draws.fork(meta.process.host().name()));
            meta.process.host().kvs().set_witness(Arc::new(move |store: &str, act: KvAct<'_>| {
                let (Some(main), Some(server), KvAct::Written(changes)) =
                    (main.upgrade(), server.upgrade(), act)
                else {
                    return;
                };
                let host = server.process.host();
                let Some((kv, raft)) = host.kvs().forensic(store).zip(host.kvs().forensic("raft")) else {
                    return;
                };
                if store != "raft" && inspect::state_store(&raft).is_ok_and(|name| name == store) {
                    let write = Write {
                        world: &main.world,
                        draws: &draws,
                        site,
                        now_ms: host.wall_ms(),
                        kv,
                        raft,
                        changes,
                    };
                    let outcome = lock(&model).observe(&write);
                    report(
                        &main,
                        outcome.map_err(|(checker, text)| (checker, format!("{text}; on {}", host.name()))),
                    );
                }
            }));
        }
    }

    fn install_puller(&self, vault: usize) -> Checked<(Process, Host)> {
        let prefix = self.clusters[vault].prefix;
        let importer = self.world.add_host(&format!("{prefix}importer"), "importer/vault".parse()?);
        let reader = self.world.add_host(&format!("{prefix}reader"), "reader/vault".parse()?);
        let every = Duration::from_millis(self.draws.between(300, 2_000));
        let settings = (reader.clone(), self.options(vault), self.options(1 - vault));
        let process = Process::supervise(importer, Level::NEWEST, move |env, _| {
            let (reader, vault, source) = settings.clone();
            env.clone().spawn().spawn("puller", async move {
                loop {
                    if let Ok(vault) = client::Cluster::connect(env.clone(), vault.clone()).await {
                        match Puller::new(vault, reboot(&reader), source, Link::new(Vec::new()))
                            .run(every)
                            .await {}
                    }
                    env.clock().sleep(SECOND).await;
                }
            });
        });
        Ok((process, reader))
    }

    /// Starts or stops the puller of a site.
    fn pull(&self, vault: usize, is_on: bool) {
        self.pullers[vault].0.kill(Death::Process, Duration::ZERO);
        self.pullers[vault].0.want(is_on);
    }

    /// Cuts the power of a site. With `is_on`, it returns.
    fn switch(&self, site: usize, is_on: bool) {
        for server in self.servers(site) {
            server.kill(Death::Power, Duration::ZERO);
            server.want(is_on);
        }
    }

    fn servers(&self, site: usize) -> Vec<Process> {
        let (metas, nodes) = (self.clusters[site].metas(), self.clusters[site].nodes());
        metas.iter().map(|it| it.process.clone()).chain(nodes.iter().map(|it| it.process.clone())).collect()
    }

    fn options(&self, site: usize) -> client::Options {
        client::Options::new(self.clusters[site].meta_addresses())
    }

    /// A metadata server loses power early in the work, and may need a snapshot afterwards.
    async fn with_a_crash<T>(&self, site: usize, work: impl Future<Output = T>) -> T {
        let crash = async {
            self.world.sleep(Duration::from_millis(self.draws.skewed(10, 1_500))).await;
            if let Some(meta) = self.draws.pick(&self.clusters[site].metas()) {
                meta.process.kill(Death::Power, Duration::from_millis(self.draws.below(4_000)));
            }
        };
        tokio::join!(biased; work, crash).0
    }

    async fn reach(&self, site: usize, phase: SitePhase) -> Checked {
        let is_reached = async || {
            same("the phase", vault::VaultState::read(&self.operators[site], 0).await?.row.phase(), phase)
        };
        if lock(&self.model).sites[site].phase == phase {
            Ok(())
        } else {
            self.with_a_crash(site, self.persist(is_reached)).await
        }
    }

    /// Repeats a step until it succeeds, at most for [`STEP_LIMIT`].
    async fn persist(&self, step: impl AsyncFn() -> Checked) -> Checked {
        let end = self.world.now() + STEP_LIMIT;
        loop {
            match step().await {
                Err(error) if self.world.now() < end => {
                    self.world.tell(None, || format!("an operator tries again: {error}"))
                }
                result => return result,
            }
            self.world.sleep(SECOND / 2).await;
        }
    }

    fn phase(&self, number: u64, name: &str) {
        self.world.event(None, "phase", &[number], || name.to_owned());
    }

    fn now_ms(&self) -> u64 {
        self.clusters[MAIN].operator_host().wall_ms()
    }
}
