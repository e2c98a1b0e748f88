//! A drill in which two or three disasters follow each other, and one command has to lead through all of them.
//!
//! Between two disasters, the [`towns`] may work, the vault may copy, a backup may be made, and the [`operator`] may recover. So
//! each source of truth knows another part of the story. Whenever a recovery ends with 0, the [`oracle`] compares all versions.

mod operator;
mod oracle;
mod towns;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::read_back::Verdict;
use proto::limits::DAY_MS;
use proto::wire::change_request::Change;
use proto::wire::{self, Collection, TaskKind};
use recovery::{Account, ByHand};
use simhost::{Death, SimEnv, Stream};
use vault::{Link, Puller};

use crate::checkers::vault::RECOVERED;
use crate::faults::restores;
use crate::model::{Checked, ensure, message};
use crate::world::cluster::{Cluster, PROFILE};
use crate::world::excuse::Excuse;
use crate::world::fault_class::FaultClass;
use crate::world::plan::NodePlan;
use crate::world::process::lock;
use crate::world::verdict::{Kind, require};
use operator::Ending;
use towns::{BUCKETS, TENANTS, Towns};

type Client = client::Cluster<SimEnv>;

/// The shards of two puts tell their order only if the puts are further apart than a write lease.
const PAUSE: Duration = Duration::from_secs(3);
/// Each step succeeds within this time.
const LIMIT: Duration = Duration::from_secs(120);
/// The operator types the command at most this often for one recovery.
const COMMANDS_MAX: usize = 12;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Disaster {
    Attack,
    /// One node more is lost than the code tolerates.
    Disks,
    Metadata,
    /// Nothing follows it, since the second site has no vault.
    Site,
}

struct Drill {
    main: Arc<Cluster>,
    second: Arc<Cluster>,
    draws: Stream,
    towns: Towns,
    backup: Bytes,
    /// Shards are lost, and not repaired.
    lacks_disks: bool,
    /// The metadata is restored, and the vault does not follow it yet.
    is_vault_paused: bool,
    is_main_lost: bool,
}

pub(super) async fn run(main: &Arc<Cluster>) {
    main.findings.excuse(Excuse::RanAlone);
    main.faults.note_work(FaultClass::UndoDrill);
    if let Err(error) = play(main).await {
        main.findings.report_error(&main.world, RECOVERED, &*error);
    }
}

async fn play(main: &Arc<Cluster>) -> Checked {
    let draws = main.world.stream("disasters");
    let disasters = draw_disasters(&draws);
    main.world.event(None, "phase", &[1], || format!("founding, for {disasters:?}"));
    let mut drill = Drill::found(main, draws).await?;
    for (number, disaster) in disasters.iter().enumerate() {
        drill.pass_time().await?;
        drill.strike(*disaster).await?;
        if number + 1 == disasters.len() || drill.draws.chance(600_000) {
            drill.recover().await?;
        }
    }
    Ok(())
}

fn draw_disasters(draws: &Stream) -> Vec<Disaster> {
    use Disaster::{Attack, Disks, Metadata, Site};
    let count = 2 + draws.index(2);
    let mut disasters = Vec::new();
    while disasters.len() < count {
        let next = [Attack, Disks, Metadata, Metadata, Site][draws.index(5)];
        let fits = match next {
            Site => disasters.len() + 1 == count,
            Attack | Disks => !disasters.contains(&next),
            Metadata => true,
        };
        disasters.extend(fits.then_some(next));
    }
    disasters
}

impl Drill {
    async fn found(main: &Arc<Cluster>, draws: Stream) -> Checked<Self> {
        let second =
            Cluster::build_with_prefix(&main.world, super::vault::second_plan(&main.plan), "second-");
        let towns = Towns::new(draws.fork("towns"));
        let mut drill = Self {
            main: main.clone(),
            second,
            draws,
            towns,
            backup: Bytes::new(),
            lacks_disks: false,
            is_vault_paused: true,
            is_main_lost: false,
        };
        drill.leave_traffic_unchecked();
        main.found().await?;
        drill.second.found().await?;
        let operator = drill.connect(main, "operator/bob").await?;
        for tenant in &TENANTS[..2] {
            Towns::found(main, &operator, tenant).await?;
        }
        drill.towns.fill(&drill.connect(main, "gateway/s3").await?).await?;
        drill.work().await?;
        drill.back_up().await;
        Towns::found(main, &operator, TENANTS[2]).await?;
        drill.work().await?;
        drill.follow().await?;
        drill.pull().await?;
        // These tenants are so small that their ordinary work would pass for a mass change.
        let vault = drill.connect(&drill.second, "operator/bob").await?.admin();
        for tenant in &TENANTS[1..] {
            let accept = message!(AcceptChanges { tenant: *tenant, alarm_percent: 0_u32 });
            vault.request_change(Change::AcceptChanges(accept)).await?;
        }
        Ok(drill)
    }

    /// The checkers of messages assume one cluster that keeps its metadata.
    fn leave_traffic_unchecked(&self) {
        if let Some(traffic) = self.main.traffic() {
            lock(&traffic.state).unchecked = self.main.world.hosts().iter().map(simhost::Host::id).collect();
        }
    }

    fn machine(&self, identity: &str) -> Checked<SimEnv> {
        let world = &self.main.world;
        let host = world.add_host(&format!("{identity}#{}", world.hosts().len()), identity.parse()?);
        host.issue_certificate(proto::Timestamp::from_millis(host.wall_ms()));
        self.leave_traffic_unchecked();
        Ok(host.boot())
    }

    async fn connect(&self, site: &Cluster, identity: &str) -> Checked<Client> {
        let env = self.machine(identity)?;
        let connect = async || {
            let client = Client::connect(env.clone(), client::Options::new(site.meta_addresses())).await?;
            Checked::Ok(client)
        };
        site.persist(LIMIT, PAUSE, connect).await
    }

    fn tell(&self, text: String) {
        self.main.world.event(None, "drill", &[], || text);
    }

    /// The tenants work, the vault copies, and a backup is made. Each may be left out.
    async fn pass_time(&mut self) -> Checked {
        for _ in 0..self.draws.between(1, 4) {
            match self.draws.below(5) {
                0 | 1 if !self.lacks_disks => self.work().await?,
                2 | 3 if !self.lacks_disks && !self.is_vault_paused => self.pull().await?,
                4 => self.back_up().await,
                _ => {}
            }
        }
        Ok(())
    }

    async fn work(&mut self) -> Checked {
        self.tell("the tenants work".to_owned());
        let gateway = self.connect(&self.main, "gateway/s3").await?;
        let operator = self.connect(&self.main, "operator/bob").await?;
        self.towns.work(&gateway, &operator).await?;
        self.main.count_operation(FaultClass::UndoDrill, true);
        self.main.world.sleep(PAUSE).await;
        Ok(())
    }

    async fn back_up(&mut self) {
        self.tell("a backup is made".to_owned());
        self.backup = restores::back_up(&self.main, &self.draws).await;
        self.towns.oracle.note_backup();
        self.main.world.sleep(PAUSE).await;
    }

    /// Lets the vault follow the present history of the main site.
    async fn follow(&mut self) -> Checked {
        let source = self
            .connect(&self.main, "reader/vault")
            .await?
            .ask(wire::ListCollections::default())
            .await?
            .lineage;
        let vault = self.connect(&self.second, "operator/bob").await?;
        vault
            .admin()
            .request_change(Change::Follow(message!(Follow { source, profile: PROFILE, keep_ms: DAY_MS })))
            .await?;
        self.is_vault_paused = false;
        Ok(())
    }

    async fn pull(&mut self) -> Checked {
        self.tell("the vault copies".to_owned());
        let importer = self.connect(&self.second, "importer/vault").await?;
        let source = client::Options::new(self.main.meta_addresses());
        let round = async || {
            let mut puller = Puller::new(
                importer.clone(),
                self.machine("reader/vault")?,
                source.clone(),
                Link::new(Vec::new()),
            );
            let failed = puller.round(&mut |_| {}).await?;
            ensure!(failed.is_empty(), "the vault cannot copy: {failed:?}");
            Checked::Ok(())
        };
        self.main.persist(LIMIT, PAUSE, round).await?;
        self.towns.oracle.note_pull();
        self.main.world.sleep(PAUSE).await;
        Ok(())
    }

    async fn strike(&mut self, disaster: Disaster) -> Checked {
        self.tell(format!("disaster: {disaster:?}"));
        let main = self.main.clone();
        match disaster {
            Disaster::Attack => {
                let is_large = !self.lacks_disks && self.draws.chance(600_000);
                self.towns.attack(&self.connect(&main, "gateway/s3").await?, is_large).await?;
            }
            Disaster::Disks => {
                self.lacks_disks = true;
                self.towns.oracle.may_lack_puts = true;
                // Few groups have data, so a drawn extent chooses the nodes.
                let metadata = crate::world::oracle::metadata(&main)?;
                let extents = metadata.committed();
                let slots = &extents[self.draws.index(extents.len())].group.slots;
                for slot in &slots[..=main.plan.profile.m as usize] {
                    let id = metadata.machine.map().disks()[&slot.disk].node;
                    main.nodes()
                        .iter()
                        .filter(|node| node.id == id)
                        .for_each(|node| switch_off(&node.process));
                }
            }
            Disaster::Metadata => {
                // Without an answer from the cluster, the command advises exactly this.
                let first = main.metas()[0].clone();
                restores::lose_and_restore(&main, &first, Some(self.backup.clone())).await;
                self.towns.oracle.lose_metadata();
                self.is_vault_paused = true;
                main.world.sleep(3 * PAUSE).await;
            }
            Disaster::Site => {
                main.metas().iter().for_each(|meta| switch_off(&meta.process));
                main.nodes().iter().for_each(|node| switch_off(&node.process));
                self.towns.oracle.lose_site();
                self.is_main_lost = true;
            }
        }
        main.world.sleep(PAUSE).await;
        Ok(())
    }

    /// Repeats the command until it has an account, and takes the steps that it names. Some commands are interrupted.
    async fn recover(&mut self) -> Checked {
        let site = if self.is_main_lost { self.second.clone() } else { self.main.clone() };
        let mut options =
            recovery::Options { sealing: Some(lock(&self.main.sealing).clone()), ..Default::default() };
        let mut last = String::new();
        for attempt in 0..COMMANDS_MAX {
            let operator = self.connect(&site, "operator/bob").await?;
            let mut vault = None;
            if !self.is_main_lost {
                vault = Some(self.connect(&self.second, "reader/restore").await?);
            }
            let is_interrupted = attempt < 3 && self.draws.chance(300_000);
            let patience =
                if is_interrupted { Duration::from_millis(self.draws.skewed(20, 3000)) } else { 5 * LIMIT };
            let ending = tokio::select! {
                biased;
                ending = operator::recover(operator.clone(), vault, options.clone(), |text| self.tell(text)) => Some(ending),
                () = site.world.sleep(patience) => None,
            };
            last = format!("{ending:?}");
            self.tell(format!("recover: {last}"));
            match ending {
                Some(Ok(Ending::Done(account))) => return self.judge(&operator, &account).await,
                Some(Ok(Ending::Waits(ByHand::ConfirmLoss { .. }))) => options.is_source_lost = true,
                Some(Ok(Ending::Waits(step))) => self.replace_disks(&operator, step).await?,
                Some(Err(_)) => site.world.sleep(PAUSE).await,
                None => {
                    site.world.probe("a recovery was interrupted");
                    site.metas()[self.draws.index(site.metas().len())].process.kill(Death::Power, PAUSE);
                }
            }
        }
        Err(format!("the recovery does not end: {last}").into())
    }

    async fn replace_disks(&self, operator: &Client, step: ByHand) -> Checked {
        if !matches!(step, ByHand::Disks(_) | ByHand::AddDisks(_)) {
            return Err(format!("the guide asks for a needless step: {step}").into());
        }
        // Each lost node gets one successor, in its rack.
        let nodes = self.main.nodes();
        for lost in nodes.iter().filter(|node| !node.process.is_wanted()) {
            if !nodes.iter().any(|node| node.rack == lost.rack && node.process.is_wanted()) {
                self.main.add_node(lost.rack, &NodePlan { disks: self.main.plan.racks[0][0].disks.clone() });
            }
        }
        self.leave_traffic_unchecked();
        self.main.world.sleep(2 * PAUSE).await;
        let ByHand::Disks(disks) = step else { return Ok(()) };
        for disk in disks {
            operator
                .admin()
                .begin_task(message!(BeginTask { kind: TaskKind::FailDisk, disk: disk.0 }))
                .await?;
        }
        self.main.world.sleep(2 * PAUSE).await;
        Ok(())
    }

    async fn judge(&mut self, operator: &Client, account: &Account) -> Checked {
        let world = self.main.world.clone();
        match account.verdict() {
            Verdict::Back => {
                world.probe("a recovery ended with 0");
                for (tenant, (bucket, is_versioned)) in
                    TENANTS.into_iter().flat_map(|tenant| BUCKETS.map(|it| (tenant, it)))
                {
                    if let Err(error) = self
                        .towns
                        .oracle
                        .check(operator, &Collection::new(tenant, bucket), is_versioned)
                        .await
                    {
                        self.main.findings.report(&world, Kind::Correctness, RECOVERED, error.to_string());
                    }
                }
            }
            Verdict::Incomplete => {
                world.probe("a recovery named lost versions");
                // The operator has taken each step, so only the lack of a copy excuses an unreadable version.
                let mut unreadable = account.tenants.values().flat_map(|it| &it.outcome.read.examples);
                let unexcused = unreadable.find(|it| !it.reason.contains("the vault has no copy"));
                require!(unexcused.is_none(), "a version was not repaired: {unexcused:?}");
            }
            Verdict::InDoubt | Verdict::NothingFound => world.probe("a recovery named doubts"),
        }
        for tenant in account.tenants.values() {
            let ways = [
                (tenant.returned, "versions returned with their ids"),
                (tenant.repaired, "versions were repaired in place"),
                (tenant.salvaged, "a recovery took puts from the disks"),
                (tenant.undone, "a recovery undid an attack"),
            ];
            ways.into_iter().filter(|(count, _)| *count > 0).for_each(|(_, name)| world.probe(name));
        }
        // An operator who has doubts keeps the vault and the freezes as they are.
        if account.verdict() == Verdict::Back && !self.is_main_lost {
            self.lacks_disks = false;
            for advice in &account.advice {
                if advice.contains("vault accept --source") {
                    self.follow().await?;
                } else if let Some((_, tenant)) = advice.split_once("clusterctl tenant thaw ") {
                    operator.admin().thaw(Some(&tenant.parse()?)).await?;
                }
            }
        }
        world.sleep(PAUSE).await;
        Ok(())
    }
}

fn switch_off(process: &crate::world::process::Process) {
    process.want(false);
    process.host().kill(Death::Power);
}

#[cfg(test)]
mod tests {
    /// The operator cannot reach the oracle or the simulated world.
    #[test]
    fn the_operator_knows_only_the_product() {
        for path in ["crate::", "super::", "simhost", "meta::"] {
            assert!(!include_str!("operator.rs").contains(path), "the operator uses {path}");
        }
    }
}
