//! A second site is the vault of the first. The [`model`] checks each change of their metadata.
//!
//! 1. The main site gets data, and the second site becomes its vault.
//! 2. Faults strike both sites, the puller and its link, while clients work ([`load`]). The vault copies all tenants of the run.
//! 3. After the audit of the main site, the vault must catch up, and a point is restored ([`reads`]). In half of the runs, the main
//!    site then becomes [`hostile`].
//! 4. The main site stops during a copy. The vault reads its points alone, takes over, and serves.
//! 5. The main site returns, follows the second site, and takes over. The second site becomes its vault again.
//!
//! In a run with a [salvage], the main site loses only its metadata once the vault has caught up, and gets the vault's copies.

mod contents;
mod drill;
mod hostile;
mod load;
mod model;
mod reads;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use env::{Clock, Env, Spawn};
use meta::raft::inspect;
use meta::state::checks::verify::verify;
use proto::Level;
use proto::limits::DAY_MS;
use proto::wire::change_request::Change;
use proto::wire::{self, SitePhase};
use simhost::kv::KvAct;
use simhost::{Death, Host, SimEnv, Stream, World, net};
use vault::{Link, Puller};

use super::attack;
use super::options::RunOptions;
use super::salvage::{self, Backup};
use crate::checkers::vault::{EXACT, HONEST, LIVE, REVERSIBLE};
use crate::load::gateway;
use crate::model::{Checked, ensure, message, same};
use crate::world::cluster::{Cluster, MISBEHAVING_BUCKET, PROFILE, TENANT};
use crate::world::excuse::Excuse;
use crate::world::fault_class::FaultClass;
use crate::world::focus::Focus;
use crate::world::oracle;
use crate::world::plan::{NodePlan, Plan, ProfilePlan};
use crate::world::process::{Process, lock};
use crate::world::verdict::{Kind, Violation, severity};
use crate::{faults, plants};
use model::{Model, Write, same_contents};

/// The places of the two sites in all arrays.
const MAIN: usize = 0;
const SECOND_SITE: usize = 1;
const NEIGHBOUR: &str = "brest";
/// The capacity of each disk of the second site.
const DISK_BYTES: u64 = 512 << 20;
const SECOND: Duration = Duration::from_secs(1);
/// Without faults, each step succeeds within this time.
const STEP_LIMIT: Duration = Duration::from_secs(90);

/// The error has the name of a checker, and its finding.
type Outcome = Result<(), (&'static str, String)>;

trait Blame {
    /// Makes an error a finding of this checker. Lost or wrong data is never a mere delay of the copies.
    fn blame(self, checker: &'static str) -> Outcome;
}

impl Blame for Checked {
    fn blame(self, checker: &'static str) -> Outcome {
        self.map_err(|error| {
            let is_wrong_copy = checker == LIVE && severity(&*error) == Kind::Correctness;
            (if is_wrong_copy { EXACT } else { checker }, proto::text::with_causes(&*error))
        })
    }
}

/// Makes a plan fit for a site that runs alone: a small cluster that loses no shard, and work in many steps.
pub(super) fn isolate(plan: &mut Plan) {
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
    plan.faults.retain(|class, _| class.only_interrupts() || further.contains(class));
    attack::make_small(plan);
    let draws = Stream::new(plan.seed).fork("vault");
    plan.metas = plan.metas.min(3);
    plan.tunables.restore_step_versions = [1, 2, 5][draws.index(3)];
    plan.tunables.snapshot_every = draws.skewed(20, 200);
}

/// The plan of the second site. The network has the spikes of the main site.
pub(super) fn second_plan(main: &Plan) -> Plan {
    let mut plan = Plan { focus: Focus::default(), ..main.clone() };
    isolate(&mut plan);
    plan.faults.remove(&FaultClass::LatencySpikes);
    plan.racks.fill(vec![NodePlan { disks: vec![DISK_BYTES] }]);
    Plan { profile: ProfilePlan { m: 2, ..plan.profile.clone() }, ..plan }
}

pub(super) struct Sites {
    world: World,
    clusters: [Arc<Cluster>; 2],
    /// No fault affects the machines of the operators.
    operators: [client::Cluster<SimEnv>; 2],
    /// The puller of each site. A simulated machine has one certificate, so a second machine reads the other site.
    pullers: Vec<(Process, Host)>,
    model: Arc<Mutex<Model>>,
    /// No point expires in this run.
    keeps_long: bool,
    drill: Option<drill::Drill>,
    draws: Stream,
    load: Stream,
}

fn report(main: &Cluster, outcome: Outcome) {
    if let Err((checker, text)) = outcome {
        let kind = if checker == LIVE { Kind::Liveness } else { Kind::Correctness };
        main.findings.report(&main.world, kind, checker, text);
    }
}

/// The servers that should run.
fn servers(cluster: &Cluster) -> Vec<Process> {
    let metas = cluster.metas().into_iter().map(|it| it.process.clone());
    metas.chain(cluster.nodes().iter().map(|it| it.process.clone())).filter(Process::is_wanted).collect()
}

/// Ends the process of a machine, and starts another one.
fn reboot(host: &Host) -> SimEnv {
    host.kill(Death::Process);
    host.boot()
}

impl Sites {
    /// Founds the second site, and makes it the vault of the main site.
    pub(super) async fn found(main: &Arc<Cluster>, options: &RunOptions) -> Checked<Self> {
        let second = Cluster::build_with_prefix(&main.world, second_plan(&main.plan), "second-");
        if let Some(traffic) = main.traffic() {
            lock(&traffic.state).unchecked = servers(&second).iter().map(|it| it.host().id()).collect();
        }
        plants::install(&second, options.plant.as_deref());
        second.found().await?;
        let world = main.world.clone();
        let operators = [main.operator().await?, second.operator().await?];
        let draws = world.stream("nemesis").fork("sites");
        let load = world.stream("load").fork("sites");
        let (keeps_long, (model, pullers)) = (draws.chance(400_000), Default::default());
        let clusters = [main.clone(), second];
        let mut sites =
            Self { world, clusters, operators, pullers, model, keeps_long, drill: None, draws, load };
        lock(&sites.model).keep_ms = if keeps_long { DAY_MS } else { sites.draws.between(1_000, 10_000) };
        for site in [MAIN, SECOND_SITE] {
            sites.watch(site);
            sites.operators[site].admin().create_tenant(&NEIGHBOUR.parse()?).await?;
            sites.pullers.push(sites.install_puller(site)?);
            sites.pull(site, false);
        }
        sites.fill().await?;
        sites.follow(SECOND_SITE, 0).await?;
        sites.drill = sites.drill().await?;
        Ok(sites)
    }

    /// The vault copies, under faults of its own, until the faults of the main site end.
    pub(super) async fn copy(&self, options: &RunOptions) {
        self.accept(SECOND_SITE).await;
        self.pull(SECOND_SITE, true);
        let second = &self.clusters[SECOND_SITE];
        let faults = async {
            faults::storm(second, |number| options.skips(number)).await;
            faults::calm(second).await;
        };
        tokio::join!(biased; faults, self.work(MAIN, second.plan.storm), self.disturb_puller());
    }

    /// Switches the vault off until [`end`](Self::end), since an idle site would slow the other phases down. Returns its servers.
    pub(super) fn rest(&self) -> Vec<Process> {
        self.pull(SECOND_SITE, false);
        self.switch_off(SECOND_SITE)
    }

    /// Runs the phases after the storm. `resting` are the servers of the vault, and `gateway` reads its objects after the take-over.
    pub(super) async fn end(
        &self,
        options: &RunOptions,
        resting: Vec<Process>,
        gateway: &gateway::Load,
        backup: Option<Backup>,
    ) {
        resting.iter().for_each(|server| server.want(true));
        self.pull(SECOND_SITE, true);
        self.phase(3, "the vault catches up");
        // The servers start, and broken connections take some seconds to end.
        self.world.sleep(5 * SECOND).await;
        let outcome = match backup {
            Some(backup) => self.lose_metadata(backup).await,
            None => self.phases(options, gateway).await,
        };
        let [main, second] = &self.clusters;
        main.findings.merge(&main.world, &second.findings);
        report(main, outcome);
    }

    async fn lose_metadata(&self, backup: Backup) -> Outcome {
        self.catch_up(SECOND_SITE).await.blame(LIVE)?;
        self.pull(SECOND_SITE, false);
        lock(&self.model).is_over = true;
        let Some(operator) = salvage::recover(&self.clusters[MAIN], backup).await else { return Ok(()) };
        self.restore_after_salvage(operator).await.blame(EXACT)
    }

    async fn phases(&self, options: &RunOptions, gateway: &gateway::Load) -> Outcome {
        self.catch_up(SECOND_SITE).await.blame(LIVE)?;
        self.restore().await.blame(EXACT)?;
        let mut as_of_ms = None;
        // The lies would replace a planted bug in the tap, and its control has to be the same run.
        if self.draws.chance(700_000) && options.chosen_recipe().is_none() {
            self.phase(4, "attack");
            as_of_ms = self.keeps_long.then(|| self.now_ms());
            self.attack().await?;
            if as_of_ms.is_none() && self.draws.chance(700_000) {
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
        let lost = self.switch_off(MAIN);
        let safe = lock(&self.clusters[MAIN].sealing).clone();
        *lock(&self.clusters[SECOND_SITE].sealing) = safe;
        self.persist(async || self.read_points(SECOND_SITE).await).await.blame(HONEST)?;
        self.take_over(SECOND_SITE, as_of_ms).await.blame(REVERSIBLE)?;
        self.persist(async || self.check_drill().await).await.blame(REVERSIBLE)?;
        gateway.check(&self.clusters[SECOND_SITE]).await;
        as_of_ms.inspect(|_| self.world.probe("a vault took over an earlier time"));
        self.work(SECOND_SITE, 4 * SECOND).await;
        // A node that was lost for good keeps the main site from finishing its upgrade, and such a site cannot follow a newer one.
        if oracle::latest(&self.clusters[MAIN]).is_some_and(|main| main.machine.level() < Level::NEWEST) {
            self.clusters[MAIN].findings.excuse(Excuse::NoFailback);
            return Ok(());
        }
        self.phase(6, "failback");
        lost.iter().for_each(|server| server.want(true));
        self.fail_back().await.blame(REVERSIBLE)?;
        self.work(MAIN, 2 * SECOND).await;
        self.catch_up(SECOND_SITE).await.blame(LIVE)?;
        self.persist(async || self.read_points(SECOND_SITE).await).await.blame(HONEST)?;
        self.world.probe("a site failed back");
        self.audit().await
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
                2 => cut.extend(servers(&self.clusters[MAIN]).into_iter().filter(|_| draws.chance(800_000))),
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
        // The rounds claim to have copied everything, so a difference is no delay.
        is_current().await.map_err(|error| Violation(error.to_string()).into())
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
        let failed = failed.iter().filter(|(of, _)| of.bucket != MISBEHAVING_BUCKET);
        Ok((failed.map(|(of, reason)| format!("{of}: {reason}")).collect(), link.bytes()))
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
            let found = contents::without_other_authors(found.clone(), &expected);
            same_contents(&found, &contents::with_unique_short_names(expected))?;
        }
        if self.draws.chance(500_000) {
            self.clusters[site].metas().iter().for_each(|it| it.process.kill(Death::Process, Duration::ZERO));
        }
        for of in found.keys() {
            // The expiry rules of a bucket work again.
            let rows = || model::rows_of(lock(&self.model).sites[site].own(), of).clone();
            self.persist(async || self.read(&self.operators[site], of, 0, &rows()).await).await?;
        }
        Ok(())
    }

    async fn fail_back(&self) -> Checked {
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
        let main = Arc::downgrade(&self.clusters[MAIN]);
        let model = self.model.clone();
        let draws = self.draws.fork(&format!("site {site}"));
        self.clusters[site].observe(move |server, store, act| {
            let (Some(main), KvAct::Written(changes)) = (main.upgrade().filter(|_| store != "raft"), act)
            else {
                return;
            };
            let host = server.process.host();
            let Some((kv, raft)) = host.kvs().forensic(store).zip(host.kvs().forensic("raft")) else {
                return;
            };
            if inspect::state_store(&raft).is_ok_and(|name| name == store) {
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
        });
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

    /// Cuts the power of a site. Returns its servers.
    fn switch_off(&self, site: usize) -> Vec<Process> {
        let servers = servers(&self.clusters[site]);
        for server in &servers {
            server.kill(Death::Power, Duration::ZERO);
            server.want(false);
        }
        servers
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
        self.clusters[MAIN].persist(STEP_LIMIT, SECOND / 2, step).await
    }

    fn phase(&self, number: u64, name: &str) {
        self.world.event(None, "phase", &[number], || name.to_owned());
    }

    fn now_ms(&self) -> u64 {
        self.clusters[MAIN].operator_host().wall_ms()
    }
}
