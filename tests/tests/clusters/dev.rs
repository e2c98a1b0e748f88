//! `cadoled dev`, as a user starts it.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use launcher::{Daemon, read_toml};
use prerequisites::Prerequisite;
use rustix::fs::{FallocateFlags, fallocate, statvfs};
use rustix::process::Signal;
use tests::program::{self, Running, Said};
use tests::scratch::Scratch;
use tests::{TestCluster, eventually};

use crate::vault::isolated_tests;

/// The flags of a cluster with one metadata server, and three racks of one node.
const SMALL: &str = "--base-port=0 --metas=1 --nodes-per-rack=1 --disk-size=512MiB";

/// A running `cadoled dev`. Dropping it stops the cluster as Ctrl-C does.
pub(super) struct Dev {
    supervisor: Running,
    output: PathBuf,
}

impl Dev {
    /// Starts the cluster, and waits until `cadoled dev` says that it is ready.
    pub(super) async fn start(cluster: &TestCluster) -> Self {
        Self::start_in(cluster.path(), &[]).await
    }

    async fn start_in(dir: &Path, flags: &[&str]) -> Self {
        let output = dir.join("dev.out");
        let file = File::create(&output).expect("a file");
        let mut command = Command::new(program::path("cadoled"));
        command.args(["dev", "--dir"]).arg(dir.file_name().expect("a name")).args(flags);
        command.current_dir(dir.parent().expect("a parent"));
        command.stdin(Stdio::null()).stdout(file.try_clone().expect("a handle")).stderr(file);
        let mut dev = Self { supervisor: Running::start(&mut command), output };
        let is_ready = async || {
            assert!(dev.supervisor.ended().is_none(), "`cadoled dev` has ended: {}", dev.said());
            dev.said().contains("Ctrl-C stops it").then_some(())
        };
        eventually("`cadoled dev` is ready", is_ready).await;
        dev
    }

    /// Its output so far.
    pub(super) fn said(&self) -> String {
        fs::read_to_string(&self.output).expect("its output")
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        if self.supervisor.ended().is_none() {
            self.supervisor.signal(Signal::INT);
        }
        // The supervisor kills daemons that do not stop in time.
        while self.supervisor.ended().is_none() {
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

/// Runs `cadoled dev` with the words of this line, for the cluster in `dir`.
fn dev_in(dir: &Path, line: &str) -> Said {
    program::run(Command::new(program::path("cadoled")).args(["dev", "--dir"]).arg(dir).args(line.split(' ')))
}

/// The content of the file that the suggested commands store.
fn sample() -> String {
    fs::read_to_string("/etc/os-release").expect("each Linux has this file")
}

/// Dropping it stops a cluster that runs in the background.
struct Background<'a>(&'a Path);

impl Drop for Background<'_> {
    fn drop(&mut self) {
        dev_in(self.0, "stop");
    }
}

/// Each command of `docs/tutorial.md`, and of the page on adding a tenant, prints what the page shows.
#[test]
fn the_tutorial_is_true() {
    let Some(mut python) = isolated_tests("tutorial", &["reader"]) else { return };
    program::run(&mut python).ok();
}

/// `--background` returns when the cluster serves, or says why it has not started. `stop` ends all its processes. The disk size and
/// the log filter reach the daemons, and the suggested commands work outside a checkout.
#[test]
fn a_cluster_runs_in_the_background() {
    let scratch = Scratch::create();
    let dir = scratch.path();
    let _cluster = Background(dir);
    let started = dev_in(dir, &format!("--background --log=warn {SMALL}")).ok().out;
    assert!(started.contains("the cluster is ready") && !started.contains("Ctrl-C"), "{started}");
    let config = |name: &str| read_toml(&Daemon::new(dir, name).config()).expect(name);
    assert_eq!(config("node-3")["node"]["disk"][1]["capacity"].as_str(), Some("512MiB"));
    for name in ["meta-1", "node-3", "s3-1", "portal"] {
        assert!(Daemon::new(dir, name).is_alive(), "{name}");
        assert_eq!(config(name)["log"]["level"].as_str(), Some("warn"), "{name}");
    }
    let suggested = started.split("\n\n").find_map(|text| text.strip_prefix("try:")).expect("commands");
    let out = program::run(Command::new("sh").args(["-ec", suggested]).current_dir(dir)).ok().out;
    assert!(out.contains(&sample()), "{out}");
    dev_in(dir, "--background").failed_with(&["has not started", "another `cadoled dev` is running"]);

    assert!(Daemon::supervisor(dir).is_alive());
    dev_in(dir, "stop").ok();
    assert_eq!(Daemon::supervisor(dir).pid(), None);
    let daemons = dev_in(dir, "ps").ok().out;
    assert!(!daemons.contains("runs as"), "{daemons}");
}

/// The disks of an added rack are up when the command returns. Its nodes stop with the cluster, and start with it again.
#[tokio::test(flavor = "multi_thread")]
async fn an_added_rack_belongs_to_the_cluster() {
    let scratch = Scratch::create();
    let dir = scratch.path();
    let dev = Dev::start_in(dir, &Vec::from_iter(SMALL.split(' '))).await;
    let added = dev_in(dir, "add-rack").ok().out;
    assert!(added.starts_with("added rack-4: node-4\n"), "{added}");
    let mut clusterctl = Command::new(program::path("clusterctl"));
    clusterctl.current_dir(dir).args(["--config", "clusterctl.toml", "--json", "disk", "ls"]);
    let disks = program::run(&mut clusterctl).ok().json();
    let new = disks.as_array().expect("a list").iter().filter(|disk| disk["node"] == 4);
    assert_eq!(new.count(), 2, "{disks}");

    drop(dev);
    let node = Daemon::new(dir, "node-4");
    assert_eq!(node.pid(), None);
    dev_in(dir, "add-rack").failed_with(&["the cluster is not running"]);
    let _dev = Dev::start_in(dir, &[]).await;
    assert!(node.is_alive());
}

/// `dev start` returns when the daemons serve, also right after `dev kill`, and fails for a daemon that has exited.
#[tokio::test(flavor = "multi_thread")]
async fn a_started_daemon_serves() {
    let cluster = TestCluster::start(tests::shape()).await;
    let dev = |line: &str| dev_in(cluster.path(), line);
    for _ in 0..5 {
        dev("kill meta-1 node-1").ok();
        dev("start meta-1 node-1").ok();
        for name in ["meta-1", "node-1"] {
            std::net::TcpStream::connect(cluster.address(name)).expect(name);
        }
    }
    dev("kill meta-1 node-1").ok();
    let _taken = std::net::UdpSocket::bind(cluster.address("meta-1"))
        .expect("the killed daemon has released its port");
    dev("start meta-1 node-1").failed_with(&["meta-1 ended at its start", "in use", "meta-1/log"]);
    assert!(cluster.runs("node-1"));
}

/// Other files fill 94 % of the file system. The cluster takes little of the rest, and reports no problem.
#[tokio::test(flavor = "multi_thread")]
async fn a_nearly_full_file_system_is_enough() {
    const FREE_BYTES: u64 = 8 << 30;
    let scratch = Scratch::create();
    if !scratch.is_mounted() {
        return Prerequisite::Root.skip("only root may mount file systems");
    }
    let dir = scratch.path();
    let available_bytes = || statvfs(dir).map(|found| found.f_bavail * found.f_frsize).expect("mounted");
    let other = File::create(dir.join("other")).expect("a file");
    fallocate(&other, FallocateFlags::empty(), 0, available_bytes() - FREE_BYTES).expect("filled");

    let _dev = Dev::start_in(dir, &["--base-port=0"]).await;
    let clusterctl = |line: &str| {
        let mut command = Command::new(program::path("clusterctl"));
        program::run(command.current_dir(dir).args(["--config", "clusterctl.toml"]).args(line.split(' ')))
            .ok()
    };
    clusterctl("object put cluster.toml files/a");
    clusterctl("status --wait 60");
    assert!(FREE_BYTES - available_bytes() < 2 << 30, "{} bytes are left", available_bytes());
}

/// A refused log filter leaves no cluster behind, so the corrected command creates one.
#[test]
fn an_invalid_log_filter_creates_no_cluster() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut dev = Command::new(program::path("cadoled"));
    dev.args(["dev", "--base-port=0", "--log", "meta=loud", "--dir"]).arg(dir.path());
    program::run(&mut dev).failed_with(&["not a valid filter"]);
    let files = fs::read_dir(dir.path()).expect("a directory").flatten().map(|file| file.file_name());
    assert_eq!(Vec::from_iter(files), ["lock"]);
}

/// The printed commands for the vault work, also if the shell has to quote the directory. A restart continues the copy, and does not undo a take-over.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: starts two sites three times"]
async fn the_commands_for_two_sites_work() {
    let directory = tempfile::Builder::new().prefix("it's a $dir").tempdir().expect("a directory");
    let (dir, flags) = (directory.path(), ["--vault", "--base-port=0", "--metas=1", "--nodes-per-rack=1"]);
    let shell = |dev: &Dev, script: &str| {
        let said = dev.said();
        let export = said.lines().find(|line| line.starts_with("  export")).expect("the variables");
        program::run(Command::new("sh").arg("-exc").arg(format!("{export}\n{script}")).current_dir(dir))
    };
    let try_commands = |dev: &Dev| {
        let said = dev.said();
        let paragraph =
            said.split("\n\n").find(|text| text.starts_with("a second site")).expect("a paragraph");
        let out = shell(dev, paragraph.split_once('\n').expect("commands").1).ok().out;
        assert!(out.ends_with(&sample()), "{out}");
    };
    let running = || {
        let names = ["meta-1", "node-1", "node-2", "node-3", "s3-1", "puller"];
        [dir, &dir.join("vault")]
            .map(|site| names.iter().filter_map(|name| Daemon::new(site, name).pid()).count())
    };

    let dev = Dev::start_in(dir, &flags).await;
    for site in [".", "vault"] {
        let health = format!("clusterctl --config {site}/clusterctl.toml --json health");
        let point = async || shell(&dev, &health).json()["vaults"][0]["point_ms"].as_u64();
        eventually("the site shows a recovery point", point).await;
    }
    drop(dev);
    for daemons in [[5, 6], [5, 5]] {
        assert_eq!(running(), [0, 0]);
        let dev = Dev::start_in(dir, &flags).await;
        assert_eq!(running(), daemons);
        try_commands(&dev);
    }
}
