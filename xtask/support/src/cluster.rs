//! A development cluster that a developer command starts and stops.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use indicatif::{ProgressBar, ProgressStyle};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::{procfs, run};

const SCRUBBED_WITHIN: Duration = Duration::from_mins(20);
const SCRUB_POLL_INTERVAL: Duration = Duration::from_secs(10);

/// A running cluster. Dropping it stops the cluster.
pub struct Cluster {
    bin: PathBuf,
    dir: PathBuf,
    supervisor: Child,
    /// The network namespace in which `clusterctl` runs.
    clients: Option<String>,
}

impl Cluster {
    /// Starts the cluster in `dir` and waits until it is ready. `shape` has additional arguments of `cadoled dev`, which set
    /// the shape of a new cluster. An existing cluster is started again.
    ///
    /// # Errors
    ///
    /// When the cluster does not start.
    pub fn start(bin: &Path, dir: &Path, shape: &[&str]) -> anyhow::Result<Self> {
        Self::start_in(None, bin, dir, shape)
    }

    /// Starts a cluster in the network namespace `servers`, whose clients run in the namespace `clients`.
    ///
    /// # Errors
    ///
    /// When the cluster does not start.
    pub fn start_between(bin: &Path, dir: &Path, servers: &str, clients: &str) -> anyhow::Result<Self> {
        let mut cluster = Self::start_in(Some(servers), bin, dir, &[])?;
        cluster.clients = Some(clients.to_owned());
        Ok(cluster)
    }

    fn start_in(namespace: Option<&str>, bin: &Path, dir: &Path, shape: &[&str]) -> anyhow::Result<Self> {
        let mut supervisor = command_in(namespace, &bin.join("cadoled"))
            .args(["dev", "--base-port", "0", "--dir"])
            .arg(dir)
            .args(shape)
            .stdout(Stdio::piped())
            .spawn()
            .context("cannot start cadoled")?;
        let stdout = supervisor.stdout.take().context("cadoled has no output")?;
        let clients = namespace.map(str::to_owned);
        let cluster = Self { bin: bin.to_owned(), dir: dir.to_owned(), supervisor, clients };
        let mut lines = BufReader::new(stdout).lines();
        while let Some(line) = lines.next() {
            if line?.starts_with("the cluster is ready") {
                // The remaining output is meant for users who start the cluster by hand.
                std::thread::spawn(move || lines.for_each(drop));
                // Benchmarks delete more than the disks of a development machine could keep.
                let said = cluster.clusterctl().args(["protect", "grace", "0s", "--yes"]).output()?;
                anyhow::ensure!(said.status.success(), "{}", String::from_utf8_lossy(&said.stderr));
                return Ok(cluster);
            }
        }
        bail!("the cluster did not start")
    }

    /// A `clusterctl` command for this cluster.
    pub fn clusterctl(&self) -> Command {
        let mut command = command_in(self.clients.as_deref(), &self.bin.join("clusterctl"));
        command.arg("--config").arg(self.dir.join("clusterctl.toml"));
        command
    }

    /// Runs `clusterctl` with `arguments` and `--json`, and returns its output.
    ///
    /// # Errors
    ///
    /// When the command fails.
    pub fn json(&self, arguments: &[&str]) -> anyhow::Result<Value> {
        let said = run::output(self.clusterctl().args(arguments).arg("--json"))?;
        serde_json::from_str(&said)
            .with_context(|| format!("clusterctl {} printed no JSON", arguments.join(" ")))
    }

    /// Runs `cadoled dev` with `arguments` on this cluster.
    ///
    /// # Errors
    ///
    /// When the command fails.
    pub fn dev(&self, arguments: &[&str]) -> anyhow::Result<()> {
        let mut command = Command::new(self.bin.join("cadoled"));
        run::check(command.arg("dev").arg("--dir").arg(&self.dir).args(arguments).stdout(Stdio::null()))
    }

    /// Sends a signal to the daemons with these names.
    ///
    /// # Errors
    ///
    /// When one of them does not run.
    pub fn signal(&self, names: &[String], signal: Signal) -> anyhow::Result<()> {
        let daemons = self.daemons();
        names.iter().try_for_each(|name| {
            let pid = daemons.get(name).and_then(|pid| Pid::from_raw(i32::try_from(*pid).ok()?));
            Ok(kill_process(pid.with_context(|| format!("{name} does not run"))?, signal)?)
        })
    }

    /// The output of `clusterctl status --json`.
    ///
    /// # Errors
    ///
    /// When the command fails.
    pub fn status(&self) -> anyhow::Result<Value> {
        // The exit status is ignored, because the output also tells whether the cluster is healthy.
        let output =
            self.clusterctl().args(["status", "--json"]).output().context("cannot start clusterctl")?;
        serde_json::from_slice(&output.stdout).context("clusterctl status --json printed no JSON")
    }

    /// Waits until every stripe is complete and in a legal place, and every disk is up.
    ///
    /// # Errors
    ///
    /// When this takes longer than `timeout`.
    pub fn wait_whole(&self, timeout: Duration) -> anyhow::Result<Duration> {
        let start = Instant::now();
        let bar = ProgressBar::new_spinner()
            .with_style(ProgressStyle::with_template("{spinner} healing: {msg} ({elapsed})")?);
        loop {
            let status = self.status()?;
            let open = |key: &str| status["redundancy"][key].as_u64().unwrap_or(u64::MAX);
            let (missing, rebuilding) = (open("slots_missing"), open("slots_rebuilding"));
            let (below, garbage) = (open("groups_below_policy"), open("garbage_extents"));
            if status["whole"].as_bool() == Some(true) && garbage == 0 {
                bar.finish_and_clear();
                return Ok(start.elapsed());
            }
            let left = format!(
                "{missing} missing, {rebuilding} slots rebuilding, {below} groups below policy, {garbage} extents to drop"
            );
            if start.elapsed() > timeout {
                bail!("not whole after {} s: {left}", timeout.as_secs());
            }
            bar.set_message(left);
            bar.tick();
            std::thread::sleep(Duration::from_millis(250));
        }
    }

    /// Waits until the first scrub of each disk has ended.
    ///
    /// # Errors
    ///
    /// When this takes longer than [`SCRUBBED_WITHIN`].
    pub fn wait_scrubbed(&self) -> anyhow::Result<()> {
        let start = Instant::now();
        while self.status()?["not_known"].as_array().is_none_or(|disks| !disks.is_empty()) {
            ensure!(start.elapsed() < SCRUBBED_WITHIN, "the first scrub does not end");
            std::thread::sleep(SCRUB_POLL_INTERVAL);
        }
        Ok(())
    }

    /// User and system CPU time of all the cluster's daemons so far.
    pub fn cpu_seconds(&self) -> f64 {
        self.daemons().into_values().filter_map(procfs::cpu_seconds).sum()
    }

    /// The processes of all daemons.
    pub fn pids(&self) -> Vec<u32> {
        self.daemons().into_values().collect()
    }

    /// The bytes that the running storage nodes have read from and written to devices so far.
    pub fn node_io(&self) -> Io {
        let nodes = self.daemons().into_iter().filter(|(name, _)| name.starts_with("node-"));
        Io(nodes.filter_map(|(_, pid)| Some((pid, procfs::io_bytes(pid)?))).collect())
    }

    /// Names and process ids of the running daemons.
    pub fn daemons(&self) -> BTreeMap<String, u32> {
        let homes = fs::read_dir(&self.dir).into_iter().flatten().flatten();
        let daemon = |home: fs::DirEntry| {
            let text = fs::read_to_string(home.path().join("pid")).ok()?;
            let pid = text.split_whitespace().next()?.parse().ok()?;
            Some((home.file_name().to_string_lossy().into_owned(), pid))
        };
        homes.filter_map(daemon).collect()
    }
}

/// Sets the keys of a TOML text in the configurations of the daemons that `name` selects. They apply after the next start.
///
/// # Errors
///
/// When the launcher cannot be built, or fails.
pub fn configure(dir: &Path, name: &str, settings: &str) -> anyhow::Result<()> {
    launcher(dir, &["set", name, settings])
}

/// Limits the capacity of each disk of the storage nodes.
///
/// # Errors
///
/// As [`configure`].
pub fn limit_disks(dir: &Path, mebibytes: u64) -> anyhow::Result<()> {
    configure(dir, "nodes", &format!("node.disk.capacity = '{mebibytes}MiB'"))
}

/// Adds a storage node with the settings of node 1, in its own rack. It starts with the other nodes.
///
/// # Errors
///
/// As [`configure`].
pub fn add_node(dir: &Path, id: u32) -> anyhow::Result<()> {
    launcher(dir, &["add", "twin", &id.to_string(), &format!("rack-{id}")])
}

fn launcher(dir: &Path, arguments: &[&str]) -> anyhow::Result<()> {
    let program = run::build(run::Profile::Dev, &[run::LAUNCHER])?.join(run::LAUNCHER);
    run::check(Command::new(program).arg(dir).args(arguments))
}

/// A command for the program, in a network namespace or in that of this process.
fn command_in(namespace: Option<&str>, program: &Path) -> Command {
    let Some(namespace) = namespace else { return Command::new(program) };
    let mut command = Command::new("ip");
    command.args(["netns", "exec", namespace]).arg(program);
    command
}

/// The bytes that some processes have read and written.
pub struct Io(BTreeMap<u32, (u64, u64)>);

impl Io {
    /// The bytes read and written since `before`, by processes that are still running.
    pub fn since(&self, before: &Self) -> (u64, u64) {
        let since = |(pid, (read, written)): (&u32, &(u64, u64))| {
            let (read_before, written_before) = before.0.get(pid)?;
            Some((read.saturating_sub(*read_before), written.saturating_sub(*written_before)))
        };
        let all = self.0.iter().filter_map(since);
        all.fold((0, 0), |(reads, writes), (read, written)| (reads + read, writes + written))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let pid = i32::try_from(self.supervisor.id()).ok().and_then(Pid::from_raw);
        if let Some(pid) = pid {
            // The process may have ended already.
            let _ = kill_process(pid, Signal::TERM);
        }
        let _ = self.supervisor.wait();
    }
}
