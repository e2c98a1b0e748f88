//! The measurements that need a server.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use env::Clock;
use futures_util::{StreamExt, TryStreamExt, stream};
use os::CredentialPaths;
use os::clock::OsClock;
use proto::limits::{DAY_MS, LIST_PAGE_MAX};
use proto::wire;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use support::procfs;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::load::{COMMITS_PER_S, Client, milliseconds};
use crate::model::{self, Objects};
use crate::peers::{Certificates, Peer};
use crate::server::{self, Server};
use crate::{Arguments, Part, fill, followers, one_key};

/// The parts in their order. A part may leave the server with more to do, so the larger changes come last.
pub(crate) const WITH_SERVER: [Part; 8] = [
    Part::Load,
    Part::Connections,
    Part::Questions,
    Part::Restore,
    Part::OneKey,
    Part::Deletion,
    Part::Followers,
    Part::CatchUp,
];
/// Commits at a time, when their highest rate is measured.
pub(crate) const COMMITS_AT_ONCE: usize = 64;
const CONNECTIONS: usize = 2_000;
/// The most keys that are deleted for the listing across them.
const DELETED_MAX: u64 = 300_000;
/// After the grace period, a purge that makes no progress for this long is stuck.
const DROPS_STALL_MAX: Duration = Duration::from_mins(3);
/// A tenant's deletion and the load beside it are measured with this rate of commits.
pub(crate) const COMMITS_BESIDE_DELETION: u32 = 200;

/// A server with its callers.
pub(crate) struct Bench<'a> {
    pub(crate) arguments: &'a Arguments,
    pub(crate) dir: PathBuf,
    pub(crate) certificates: Certificates,
    pub(crate) operator: Peer,
    pub(crate) client: Arc<Client>,
    /// The nodes, which end with this.
    _nodes: JoinSet<()>,
}

pub(crate) async fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let (objects, dir) = (Objects(arguments.objects), arguments.dir.join("run"));
    let (filled, filling) =
        (arguments.dir.join(format!("filled-{}", objects.0)), arguments.dir.join("filling"));
    for old in [&dir, &filling].into_iter().filter(|old| old.exists()) {
        fs::remove_dir_all(old)?;
    }
    if !filled.exists() {
        fill::run(&filling, objects).await?;
        fs::rename(&filling, &filled)?;
    }
    let files = server::files(&filled)?;
    let bytes: u64 = files.iter().map(|file| fs::metadata(file).map_or(0, |file| file.len())).sum();
    println!(
        "{} objects: {:.2} GB in {} files; memory {}",
        objects.0,
        bytes as f64 / 1e9,
        files.len(),
        arguments.memory
    );
    let data = dir.join("meta-1");
    server::copy(&filled, &data)?;
    let limit = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: limit, maximum: limit })?;

    let certificates = Certificates::new(&dir, arguments.wants(Part::Followers))?;
    let (tls, operator) = (certificates.issue("meta/1")?, certificates.peer("operator/bench")?);
    let mut server = start(arguments, &data, &tls, &operator, "first start").await?;
    let bench = Bench::connect(arguments, dir.clone(), certificates, operator).await?;
    for part in WITH_SERVER.into_iter().filter(|part| arguments.wants(*part)) {
        bench.set_grace(arguments.grace.map_or(model::GRACE_MS, |seconds| u64::from(seconds) * 1000)).await?;
        match part {
            Part::Load => {
                bench.load(&server).await;
                drop(server);
                server = start(arguments, &data, &tls, &bench.operator, "start after a crash").await?;
            }
            Part::Connections => bench.connections(&server).await?,
            Part::Questions => bench.questions().await?,
            Part::Restore => bench.restore(&server).await?,
            Part::OneKey => {
                // Otherwise only the longer deletion would have purges beside it.
                bench.set_grace(DAY_MS).await?;
                one_key::run(&bench.client, arguments.key_versions as usize).await?;
            }
            Part::Deletion => bench.deletion().await?,
            Part::CatchUp => drop(followers::catch_up(&bench, 2, COMMITS_PER_S).await?),
            Part::Followers => {
                server = followers::run(&bench, server).await?;
                break;
            }
            Part::Replies | Part::Versions | Part::Volume => {}
        }
    }
    drop(server);
    Ok(fs::remove_dir_all(dir)?)
}

/// Starts the first server, and prints the time until it answers a lookup.
async fn start(
    arguments: &Arguments,
    data: &Path,
    tls: &CredentialPaths,
    caller: &Peer,
    name: &str,
) -> anyhow::Result<Server> {
    let (mut server, began) = (Server::start(arguments, 1, data, tls)?, Instant::now());
    let (object, objects) = (arguments.objects - 1, Objects(arguments.objects));
    let (tenant, bucket) = model::names(objects.bucket(object));
    let get = wire::GetObject { tenant, bucket, key: model::key(object), ..Default::default() };
    // A new caller does not remember that the server was away.
    while caller.another().ask(get.clone()).await.is_err() {
        ensure!(!server.has_ended(), "the server has ended: see {}", data.with_extension("log").display());
        sleep(Duration::from_millis(20)).await;
    }
    println!(
        "{name}: {:.2} s until the first lookup, {} MiB",
        began.elapsed().as_secs_f64(),
        server.memory()[0]
    );
    Ok(server)
}

impl<'a> Bench<'a> {
    async fn connect(
        arguments: &'a Arguments,
        dir: PathBuf,
        certificates: Certificates,
        operator: Peer,
    ) -> anyhow::Result<Self> {
        let map = operator.ask(wire::GetMap::default()).await?.map.context("no map")?;
        let mut nodes = JoinSet::new();
        for node in map.nodes {
            let disks = map.disks.iter().filter(|disk| disk.node == node.id).map(|disk| disk.id).collect();
            nodes.spawn(certificates.peer(&format!("node/{}", node.id))?.be_node(node, disks));
        }
        let profile = map.profiles.iter().find(|profile| profile.k > 1).context("no profile")?.id;
        let groups =
            map.groups.iter().filter(|group| group.profile == profile).map(|group| (group.id, group.epoch));
        let peer = certificates.peer("gateway/bench")?;
        let client = Client {
            looking: peer.another(),
            listing: peer.another(),
            peer,
            objects: Objects(arguments.objects),
            groups: groups.collect(),
            draws: OsClock::new().wall().as_millis().into(),
        };
        // The nodes connect meanwhile.
        sleep(Duration::from_secs(2)).await;
        Ok(Self { arguments, dir, certificates, operator, client: Arc::new(client), _nodes: nodes })
    }

    async fn load(&self, server: &Server) {
        let length = self.arguments.length();
        println!("alone:\n{}", self.client.beside(0, sleep(length / 4)).await.0);
        let (before, stolen_before) = (server.cpu_seconds(), procfs::stolen_seconds());
        let (measured, ()) = self.client.beside(COMMITS_PER_S, sleep(length)).await;
        let cores = (server.cpu_seconds() - before) / length.as_secs_f64();
        let stolen = (procfs::stolen_seconds() - stolen_before) * 100.0 / length.as_secs_f64();
        println!(
            "beside {COMMITS_PER_S} commits/s, with {cores:.2} cores; steal time {stolen:.1} % of a core:\n{measured}"
        );
        let commits = self.client.saturate(COMMITS_AT_ONCE, length / 2).await;
        println!("{COMMITS_AT_ONCE} commits at a time: {}; {commits}", commits.pace());
        println!("memory: at most {} MiB", server.memory()[1]);
    }

    async fn connections(&self, server: &Server) -> anyhow::Result<()> {
        let length = self.arguments.length() / 4;
        let idle = async || {
            let before = server.cpu_seconds();
            sleep(length).await;
            format!(
                "{} MiB, {:.1} % of a core",
                server.memory()[0],
                (server.cpu_seconds() - before) * 100.0 / length.as_secs_f64()
            )
        };
        let (without, began) = (idle().await, Instant::now());
        let connect = |_| async {
            let peer = self.client.peer.another();
            peer.ask(wire::ClusterInfo {}).await.map(|_| peer)
        };
        let peers: Vec<Peer> =
            stream::iter(0..CONNECTIONS).map(connect).buffer_unordered(64).try_collect().await?;
        let took = began.elapsed().as_secs_f64();
        println!(
            "{} connections: made in {took:.1} s; idle {}; without them {without}",
            peers.len(),
            idle().await
        );
        Ok(())
    }

    /// Deletes the first keys of the largest bucket.
    async fn delete_keys(&self, keys: u64) -> anyhow::Result<()> {
        let (tenant, bucket) = model::names(1);
        let began = Instant::now();
        for first in (0..keys).step_by(LIST_PAGE_MAX) {
            let keys = (first..keys).take(LIST_PAGE_MAX).map(model::key).collect();
            let (tenant, bucket, command_id) = (tenant.clone(), bucket.clone(), self.client.command_id());
            self.client
                .peer
                .ask(wire::DeleteObjects { tenant, bucket, keys, command_id, ..Default::default() })
                .await?;
        }
        println!("{keys} keys deleted by a client: {:.0}/s", keys as f64 / began.elapsed().as_secs_f64());
        Ok(())
    }

    /// Lists across deleted keys, beside the status and the load.
    async fn questions(&self) -> anyhow::Result<()> {
        self.delete_keys((self.client.objects.of_first_bucket().end / 2).min(DELETED_MAX)).await?;
        let (tenant, bucket) = model::names(1);
        let list = wire::ListObjects { tenant, bucket, ..Default::default() };
        let began = Instant::now();
        self.client.peer.ask(list.clone()).await?;
        println!("a listing across them: {:.0} ms", milliseconds(began.elapsed()));
        self.wait_for_drops().await?;

        let end = Instant::now() + self.arguments.length() / 2;
        let (statuses, listings) =
            (repeat(&self.operator, wire::GetStatus::default(), end), repeat(&self.client.peer, list, end));
        let (measured, asked) =
            self.client.beside(COMMITS_PER_S, async { tokio::try_join!(statuses, listings) }).await;
        let (status, listing) = asked?;
        println!(
            "beside statuses of {status:.0} ms and such listings of {listing:.0} ms, each 10 times a second:\n{measured}"
        );
        Ok(())
    }

    async fn wait_for_drops(&self) -> anyhow::Result<()> {
        let patience = Duration::from_secs(self.arguments.grace.unwrap_or(0).into()) + DROPS_STALL_MAX;
        let mut least = u64::MAX;
        let mut since = Instant::now();
        loop {
            match left_to_drop(&self.operator.ask(wire::GetStatus::default()).await?) {
                0 => return Ok(()),
                left if left < least => (least, since) = (left, Instant::now()),
                left => ensure!(since.elapsed() < patience, "the purge is stuck, with {left} versions left"),
            }
            sleep(Duration::from_secs(1)).await;
        }
    }

    async fn set_grace(&self, grace_ms: u64) -> anyhow::Result<()> {
        let change = Some(wire::change_request::Change::GraceMs(grace_ms));
        self.operator.sign(&wire::ChangeRequest { id: self.client.command_id(), change }).await.map(drop)
    }

    async fn task(&self, id: u32) -> anyhow::Result<wire::Task> {
        let tasks = self.operator.ask(wire::ListTasks {}).await?.tasks;
        tasks.into_iter().find(|task| task.id == id).context("the task is gone")
    }

    /// Deletes all objects of the largest bucket, and restores its tenant beside the load of the other tenants.
    async fn restore(&self, server: &Server) -> anyhow::Result<()> {
        self.set_grace(DAY_MS).await?;
        let (keys, as_of_ms) = (self.client.objects.of_first_bucket().end, OsClock::new().wall().as_millis());
        sleep(Duration::from_millis(10)).await;
        self.delete_keys(keys).await?;
        let [memory, peak] = server.memory();
        let restore = Some(wire::Restore { tenant: model::names(1).0, as_of_ms, ..Default::default() });

        let (mut plan, began) = (wire::PlanRestoreReply::default(), Instant::now());
        while !plan.is_done {
            let page = wire::PlanRestore { restore: restore.clone(), progress: plan.progress };
            plan = self.operator.ask(page).await?;
        }
        println!("the plan of the restore: {:.1} s", began.elapsed().as_secs_f64());

        let begin =
            wire::BeginRestore { restore, command_id: self.client.command_id(), ..Default::default() };
        let (mut task, began) = (self.operator.ask(begin).await?.task.context("no task")?, Instant::now());
        let watch = async {
            while task.state() == wire::TaskState::Running {
                sleep(Duration::from_millis(200)).await;
                task = self.task(task.id).await?;
            }
            anyhow::Ok(began.elapsed().as_secs_f64())
        };
        let (measured, seconds) = self.client.beside(COMMITS_BESIDE_DELETION, watch).await;
        let objects = task.restored.and_then(|progress| progress.counts).map_or(0, |counts| counts.objects);
        let seconds = seconds?;
        ensure!(objects == keys, "the restore has put back {objects} of {keys} objects");
        println!(
            "{objects} objects restored in {seconds:.1} s, {:.0}/s; memory before: {memory} MiB, at most {peak} MiB; \
             at most {} MiB since; beside it:\n{measured}",
            objects as f64 / seconds,
            server.memory()[1],
        );
        Ok(())
    }

    async fn deletion(&self) -> anyhow::Result<()> {
        let (tenant, _) = model::names(1);
        let kind = wire::TaskKind::DeleteTenant.into();
        let begin =
            wire::BeginTask { kind, tenant, command_id: self.client.command_id(), ..Default::default() };
        let task = self.operator.ask(begin).await?.task.context("no task")?;
        let began = Instant::now();
        let watch = async {
            let mut minutes = 0;
            loop {
                sleep(Duration::from_secs(1)).await;
                let done = self.task(task.id).await?.slots_done;
                if began.elapsed() >= Duration::from_mins(minutes + 1) {
                    minutes += 1;
                    eprintln!("{done} of {} objects deleted after {minutes} min", task.slots_total);
                }
                if done >= task.slots_total || began.elapsed() >= self.arguments.length() {
                    return anyhow::Ok((
                        done,
                        began.elapsed().as_secs_f64(),
                        self.operator.ask(wire::GetStatus::default()).await?,
                    ));
                }
            }
        };
        let (measured, watched) = self.client.beside(COMMITS_BESIDE_DELETION, watch).await;
        let (done, seconds, status) = watched?;
        let (left, garbage) = (left_to_drop(&status), status.garbage_extents);
        println!(
            "a tenant of {} objects: {done} deleted in {seconds:.0} s, {:.0}/s; {} are in their grace, {garbage} wait for nodes; \
             beside it:\n{measured}",
            task.slots_total,
            done as f64 / seconds,
            left - garbage,
        );
        let pause = wire::SetTask {
            id: task.id,
            state: wire::TaskState::Paused.into(),
            command_id: self.client.command_id(),
            ..Default::default()
        };
        if done < task.slots_total {
            self.operator.ask(pause).await?;
        }
        self.wait_for_drops().await?;
        println!("  all of them dropped after {:.0} s", began.elapsed().as_secs_f64());
        Ok(())
    }
}

/// Asks ten times a second, or as often as possible, and returns the mean time of an answer in milliseconds.
async fn repeat<R: proto::Request + Clone>(peer: &Peer, request: R, end: Instant) -> anyhow::Result<f64> {
    let (mut answers, mut waited) = (0, Duration::ZERO);
    while answers == 0 || Instant::now() < end {
        let began = Instant::now();
        peer.ask(request.clone()).await?;
        (answers, waited) = (answers + 1, waited + began.elapsed());
        sleep(Duration::from_millis(100).saturating_sub(began.elapsed())).await;
    }
    Ok(milliseconds(waited / answers))
}

/// The deleted versions and their extents that nodes have not dropped yet.
fn left_to_drop(status: &wire::GetStatusReply) -> u64 {
    status.garbage_extents + status.protection.as_ref().map_or(0, |protection| protection.deleted_versions)
}
