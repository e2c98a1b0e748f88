//! A cluster of real processes on loopback.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use cadoled::dev::{self, Access};
use client::{Bucket, Cluster};
use launcher::{Daemon, Installer, Layout, Shape};
use os::{Credentials, Host, HostOptions};
use proto::{Identity, MetaId, NodeId, wire};
use rustix::process::Signal;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::scratch::Scratch;
use crate::{BUCKET, peer, ports, program, watchdog};

/// A process runs one cluster at a time, so that a plain `cargo test` does not delay heartbeats for longer than [`shape`] allows.
static TURN: Semaphore = Semaphore::const_new(1);

/// Interval between two checks of a condition.
const POLL: Duration = Duration::from_millis(50);
/// A failed test prints the last lines of the logs that have one of these words.
const TROUBLES: [&str; 4] = ["WARN", "ERROR", " health=", "server leads"];
const TROUBLES_SHOWN: usize = 12;
/// Longest time until all lost redundancy is restored, on a busy machine.
const HEALING: Duration = Duration::from_secs(120);
/// The settings of a released cluster's metadata servers. A leader of 0.1.0 refuses all puts while nodes are suspect. With the
/// released settings, a stall of 3 s on a busy machine would be enough.
const RELEASED_DETECTION: &str = "[meta]\nsuspect_after_ms = 10000\ndown_after_ms = 60000";
/// The only key whose commands may fail their trial, since a test has damaged its row.
pub const PLANTED_KEY: &str = "planted-breach";

/// The cluster of most tests: three metadata servers, and three racks of two nodes with two disks each.
///
/// Puts are refused while too many nodes are down, and a busy machine can stall its processes for seconds. So a node is down no
/// sooner than in production. A test that waits for this state may shorten the time.
pub fn shape() -> Shape {
    Shape {
        metas: 3,
        racks: 3,
        nodes_per_rack: 2,
        disks: 2,
        // Without a capacity, the weights of the disks would follow the free space that they share.
        disk_bytes: Some(4 << 30),
        base_port: 0,
        log: "info".to_owned(),
        suspect_after_ms: 3_000,
        down_after_ms: 15_000,
        snapshot_every_entries: 20_000,
    }
}

/// A running cluster. Dropping it kills all its processes. Its files are kept if the test failed.
pub struct TestCluster {
    dir: Scratch,
    layout: Layout,
    program: PathBuf,
    children: Mutex<BTreeMap<String, Child>>,
    _watchdog: program::Running,
    /// Reserves the fixed ports of an opened cluster, also while a daemon is down.
    _ports: Vec<TcpListener>,
    _turn: SemaphorePermit<'static>,
}

impl TestCluster {
    /// Starts and bootstraps a cluster with the tenant, bucket and profile of `cadoled dev`.
    pub async fn start(shape: Shape) -> Self {
        let cluster = Self::make(shape).await;
        cluster.launch().await;
        cluster
    }

    /// Creates the files of a cluster without starting its daemons.
    pub async fn make(shape: Shape) -> Self {
        let turn = TURN.acquire().await.expect("never closed");
        let dir = Scratch::create();
        let layout = Layout::open_or_make(dir.path(), &shape).expect("a layout");
        Self::of(dir, layout, Vec::new(), turn)
    }

    /// Opens the cluster whose files `unpack` puts into an empty directory, without starting its daemons. The cluster
    /// keeps its ports, so only one such cluster can run on the machine at a time.
    pub async fn open(unpack: impl FnOnce(&Path)) -> Self {
        let turn = TURN.acquire().await.expect("never closed");
        let dir = Scratch::create();
        unpack(dir.path());
        dir.require_room_for_released();
        let layout = Layout::open(dir.path()).expect("a cluster");
        let ports = ports::take(&layout).await;
        let cluster = Self::of(dir, layout, ports, turn);
        cluster.set("metas", RELEASED_DETECTION);
        cluster
    }

    fn of(dir: Scratch, layout: Layout, ports: Vec<TcpListener>, turn: SemaphorePermit<'static>) -> Self {
        Self {
            _ports: ports,
            _watchdog: watchdog::start(dir.path()),
            dir,
            layout,
            program: program::path("cadoled"),
            children: Mutex::default(),
            _turn: turn,
        }
    }

    /// The directory of the cluster.
    pub fn path(&self) -> &Path {
        self.dir.path()
    }

    /// The daemons of the cluster.
    pub fn layout(&self) -> &Layout {
        &self.layout
    }

    /// The directory of the cluster's CA.
    pub fn ca(&self) -> PathBuf {
        self.path().join("ca")
    }

    /// The daemons selected by `name`: `meta-1`, `node-3`, `rack-2`, `metas`, `nodes` or `all`. A daemon that a test
    /// has added is selected only by its own name.
    pub fn names(&self, name: &str) -> Vec<String> {
        if self.children().contains_key(name) {
            return vec![name.to_owned()];
        }
        self.layout.select(name).expect("a name of the layout")
    }

    /// The metadata servers and the storage nodes.
    pub fn metas_and_nodes(&self) -> Vec<String> {
        [self.names("metas"), self.names("nodes")].concat()
    }

    /// The number in a daemon's name.
    pub fn number(name: &str) -> u64 {
        name.rsplit('-').next().and_then(|number| number.parse().ok()).expect("a daemon's name")
    }

    /// Kills all these daemons at once with SIGKILL.
    pub fn kill(&self, name: &str) {
        let names = self.names(name);
        names.iter().for_each(|name| self.daemon(name).signal(Signal::KILL));
        names.iter().for_each(|name| {
            self.reap(name);
        });
    }

    /// Starts daemons that are not running.
    pub fn start_again(&self, name: &str) {
        self.names(name).iter().for_each(|name| self.spawn(name));
    }

    /// Stops daemons and waits for their end. Returns the exit status of the last one.
    pub fn stop(&self, name: &str) -> Option<ExitStatus> {
        let names = self.names(name);
        names.iter().for_each(|name| self.daemon(name).signal(Signal::TERM));
        names.iter().filter_map(|name| self.reap(name)).last()
    }

    /// Freezes daemons. They stop responding, but keep their state.
    pub fn pause(&self, name: &str) {
        self.names(name).iter().for_each(|name| self.daemon(name).signal(Signal::STOP));
    }

    /// Resumes frozen daemons.
    pub fn resume(&self, name: &str) {
        self.names(name).iter().for_each(|name| self.daemon(name).signal(Signal::CONT));
    }

    /// Returns true while the daemon is running.
    pub fn runs(&self, name: &str) -> bool {
        self.daemon(name).pid().is_some()
    }

    /// Returns the daemon with this name.
    pub fn daemon(&self, name: &str) -> Daemon {
        Daemon::new(self.path(), name)
    }

    /// Returns the log of a daemon.
    pub fn log_of(&self, name: &str) -> String {
        std::fs::read_to_string(self.daemon(name).log()).unwrap_or_default()
    }

    /// Opens a new connection as the cluster's operator. Its background tasks use the runtime of the calling test.
    pub async fn operator(&self) -> Cluster<Host> {
        dev::connect(self.path(), &self.layout).await.expect("connected")
    }

    /// Opens a new connection with a certificate for this identity, for example `tenant/beaune`.
    pub async fn client(&self, identity: &str) -> Cluster<Host> {
        let credentials = Credentials::load(&peer::issue(&self.ca(), identity)).expect("credentials");
        let host = Host::start(HostOptions::new(credentials)).expect("a host");
        let options = client::Options::new(self.layout.meta_addresses());
        Cluster::connect(host, options).await.expect("connected")
    }

    /// Opens the bucket over a new connection as the operator.
    pub async fn bucket(&self) -> Bucket<Host> {
        let tenant = dev::TENANT.parse().expect("a name");
        self.operator().await.tenant(tenant).bucket(BUCKET.parse().expect("a name"))
    }

    /// Opens the bucket over this many new connections.
    pub async fn buckets(&self, count: usize) -> Vec<Bucket<Host>> {
        futures_util::future::join_all((0..count).map(|_| self.bucket())).await
    }

    /// The address of a daemon.
    pub fn address(&self, name: &str) -> String {
        let metas = self.layout.metas.iter().map(|meta| (format!("meta-{}", meta.id), &meta.address));
        let nodes = self.layout.nodes.iter().map(|node| (format!("node-{}", node.id), &node.address));
        let found = metas.chain(nodes).find(|(daemon, _)| daemon == name);
        found.map(|(_, address)| address.clone()).expect("a daemon of the layout")
    }

    /// The environment variables for S3 clients of the gateway `s3-1`.
    pub fn s3_variables(&self) -> BTreeMap<String, String> {
        let text = std::fs::read_to_string(Access::variables_in(self.path())).expect("the variables");
        let words = text.split_whitespace().filter_map(|word| word.split_once('='));
        words.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    /// Returns the name of the leading metadata server.
    pub async fn leader(&self, cluster: &Cluster<Host>) -> String {
        let status = cluster.admin().status().await.expect("a leader");
        format!("meta-{}", status.leader_id)
    }

    /// Waits until the metadata service reports no missing slots, no pending moves and no unresponsive nodes or disks.
    pub async fn wait_whole(&self, cluster: &Cluster<Host>, limit: Duration) -> Duration {
        self.wait_for(cluster, limit, "the cluster is whole", not_whole).await
    }

    /// Waits until the objects that were put have all their shards in legal places. A put goes on without a node that stands still
    /// for 0.7 s. So call this before a test counts shards, or removes as many nodes as the profile tolerates.
    pub async fn settle(&self) {
        self.wait_whole(&self.operator().await, HEALING).await;
    }

    /// Waits until `missing` returns `None`. On timeout, fails with its last text.
    pub async fn wait_for(
        &self,
        cluster: &Cluster<Host>,
        limit: Duration,
        what: &str,
        missing: impl Fn(&wire::GetStatusReply) -> Option<String>,
    ) -> Duration {
        let start = Instant::now();
        loop {
            let said = match cluster.admin().status().await {
                Ok(status) => missing(&status),
                Err(error) => Some(error.to_string()),
            };
            match said {
                None => {
                    eprintln!("{what}: after {} ms", start.elapsed().as_millis());
                    return start.elapsed();
                }
                Some(said) if start.elapsed() > limit => {
                    panic!("waited {} s in vain until {what}: {said}", limit.as_secs())
                }
                Some(_) => tokio::time::sleep(POLL).await,
            }
        }
    }

    /// The problems that `clusterctl health` reports.
    pub fn problems(&self) -> Vec<serde_json::Value> {
        let start = Instant::now();
        loop {
            // During an election the command can fail, which says nothing about the problems.
            let health = self.run("--json health").json();
            if let Some(problems) = health["problems"].as_array() {
                return problems.clone();
            }
            assert!(start.elapsed() < crate::TIMEOUT, "`health` keeps failing: {health}");
            std::thread::sleep(POLL);
        }
    }

    /// A `clusterctl` command with the operator's configuration.
    pub fn clusterctl(&self) -> Command {
        let mut command = Command::new(program::path("clusterctl"));
        command.arg("--config").arg(Layout::clusterctl_config(self.path()));
        command
    }

    /// Creates the files of another metadata server, with the settings of the first one, and returns its address.
    pub fn add_meta(&self, id: u64) -> String {
        let address = free_address();
        self.installer().twin(&Identity::Meta(MetaId(id)), &address).expect("installed");
        address
    }

    /// Creates the files of another storage node in this rack, with the settings of the first one.
    pub fn add_node(&self, id: u32, rack: &str) {
        let node = self.installer().twin(&Identity::Node(NodeId(id)), &free_address()).expect("installed");
        node.set(&format!("node.rack = {rack:?}")).expect("set");
    }

    /// The installer of further daemons and clients.
    pub fn installer(&self) -> Installer {
        self.layout.installer(self.path()).expect("an authority")
    }

    /// Sets the keys of a TOML text in the configurations of the daemons that `name` selects.
    pub fn set(&self, name: &str, settings: &str) {
        self.names(name).iter().for_each(|name| self.daemon(name).set(settings).expect("set"));
    }

    /// Runs `clusterctl` with the words of this line, in the cluster's directory.
    pub fn run(&self, line: &str) -> program::Said {
        program::run(self.clusterctl().current_dir(self.path()).args(line.split(' ')))
    }

    /// Like [`Self::run`], for a command that must succeed. Returns its output as JSON.
    pub fn json(&self, line: &str) -> serde_json::Value {
        self.run(&format!("--json {line}")).ok().json()
    }

    /// Runs `cadoled` with the words of this line, in the cluster's directory.
    pub fn cadoled(&self, line: &str) -> program::Said {
        program::run(Command::new(&self.program).current_dir(self.path()).args(line.split(' ')))
    }

    /// Limits the capacity of each disk. Call this before the nodes start.
    pub fn limit_disks(&self, capacity: &str) {
        self.set("nodes", &format!("node.disk.capacity = {capacity:?}"));
    }

    /// Starts all daemons of a new cluster, and bootstraps it.
    pub async fn launch(&self) {
        self.start_again("all");
        self.found().await;
    }

    /// Bootstraps a cluster whose daemons are running.
    pub async fn found(&self) {
        if let Err(error) = dev::bootstrap(self.path(), &self.layout).await {
            let ended = self.names("all").into_iter().filter(|name| !self.runs(name));
            let last = |name: &str| self.log_of(name).lines().last().unwrap_or_default().to_owned();
            let ended: Vec<_> = ended.map(|name| format!("{name} has ended: {}", last(&name))).collect();
            panic!("the cluster is not founded: {error:#}\n{}", ended.join("\n"));
        }
    }

    /// The path of a daemon's configuration file.
    pub fn config_of(&self, name: &str) -> PathBuf {
        self.daemon(name).config()
    }

    /// Starts a daemon unless it is running. It need not be part of the layout.
    pub fn spawn(&self, name: &str) {
        self.spawn_as(name, &self.program);
    }

    /// Starts a daemon with another `cadoled` program. A development cluster on a small machine has one worker thread in each
    /// daemon, which hides some faults and shows others. So daemons with odd numbers get four.
    pub fn spawn_as(&self, name: &str, program: &Path) {
        self.spawn_with(name, program, |command| {
            if name.ends_with(['1', '3', '5', '7', '9']) {
                command.env("TOKIO_WORKER_THREADS", "4");
            }
        });
    }

    /// Starts a daemon whose command `adapt` has changed.
    pub fn spawn_with(&self, name: &str, program: &Path, adapt: impl FnOnce(&mut Command)) {
        if let Some(child) = self.daemon(name).start_with(program, adapt).expect("started") {
            self.children().insert(name.to_owned(), child);
        }
    }

    /// Prints the last warnings and changes of health from the daemons' logs, since a CI runner keeps no files.
    fn print_troubles(&self) {
        let mut lines = Vec::new();
        for name in self.names("all") {
            let log = self.log_of(&name);
            let is_trouble = |line: &&str| TROUBLES.iter().any(|word| line.contains(word));
            lines.extend(log.lines().filter(is_trouble).map(|line| format!("{line:.200} ({name})")));
        }
        // Each line begins with its time.
        lines.sort();
        eprintln!("{}", lines[lines.len().saturating_sub(TROUBLES_SHOWN)..].join("\n"));
    }

    /// A metadata server survives a bug in a command, but the test has failed.
    fn breach(&self) -> Option<String> {
        let daemons = std::fs::read_dir(self.path()).ok()?.flatten();
        let mut logs = daemons.flat_map(|daemon| std::fs::read_to_string(daemon.path().join("log")));
        let is_breach =
            |line: &&str| line.contains("refused because of a bug") && !line.contains(PLANTED_KEY);
        logs.find_map(|log| log.lines().find(is_breach).map(str::to_owned))
    }

    fn reap(&self, name: &str) -> Option<ExitStatus> {
        let mut child = self.children().remove(name)?;
        Some(child.wait().expect("a child"))
    }

    fn children(&self) -> MutexGuard<'_, BTreeMap<String, Child>> {
        self.children.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for TestCluster {
    fn drop(&mut self) {
        let children = std::mem::take(&mut *self.children());
        for mut child in children.into_values() {
            // This fails if the process has already ended.
            let _ = child.kill();
            let _ = child.wait();
        }
        // A daemon that `cadoled dev start` has started is no child of the test.
        for home in std::fs::read_dir(self.path()).into_iter().flatten().flatten() {
            let _ = self.daemon(&home.file_name().to_string_lossy()).kill();
        }
        let breach = self.breach();
        if std::thread::panicking() || breach.is_some() {
            self.print_troubles();
            self.dir.keep();
        }
        assert!(std::thread::panicking() || breach.is_none(), "{breach:?}");
    }
}

/// Returns an address with a free port, which no other test chooses while this one runs.
pub fn free_address() -> String {
    launcher::ports::free_address().expect("a free port")
}

/// Whether a leader of the cluster in `dir` has found a node unresponsive. A stall of 0.7 s on a busy machine is enough for that,
/// and a put then rightly gets a receipt with a missing slot. In all other cases, a test can demand the full redundancy.
pub fn has_had_a_stall(dir: &Path) -> bool {
    let metas = Layout::open(dir).and_then(|layout| layout.select("metas")).expect("a cluster");
    let logs = metas.iter().flat_map(|name| std::fs::read_to_string(Daemon::new(dir, name).log()));
    let text = String::from_iter(logs);
    let stall = text.lines().find(|line| line.contains("health=suspect"));
    if let Some(line) = stall {
        eprintln!("a receipt may lack slots after this: {line}");
    }
    stall.is_some()
}

/// Returns the reasons why the cluster is not whole, or `None` if it is.
fn not_whole(status: &wire::GetStatusReply) -> Option<String> {
    let up = i32::from(wire::Health::Up);
    let nodes = status.nodes.iter().filter_map(|node| node.node.as_ref());
    let disks = status.disks.iter().filter_map(|disk| disk.disk.as_ref());
    let silent_nodes = nodes.filter(|node| node.health != up).count();
    let silent_disks = disks.filter(|disk| disk.health != up).count();
    let counts = [
        ("nodes not up", silent_nodes as u64),
        ("disks not up", silent_disks as u64),
        ("slots missing", status.slots_missing),
        ("slots rebuilding", status.slots_rebuilding),
        ("groups below policy", status.groups_below_policy),
        ("extents to drop", status.garbage_extents),
    ];
    let open: Vec<String> = counts
        .iter()
        .filter(|(_, count)| *count > 0)
        .map(|(what, count)| format!("{count} {what}"))
        .collect();
    (!open.is_empty()).then(|| open.join(", "))
}
