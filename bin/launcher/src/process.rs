//! The processes of a cluster, identified by their pid files.
//!
//! A pid file holds the process id and the start time of the process. A signal is therefore never sent to another
//! process that later got the same id.
//!
//! The daemons are seldom children of this process, so it cannot `wait` for them. It polls `/proc` instead.

use std::env;
use std::fs::{self, File};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread::available_parallelism;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use rustix::process::{Pid, Signal, kill_process};

use crate::settings::merge;
use crate::{read_toml, write_toml};

/// Longest time that a daemon may take for a clean stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);

/// Number of daemons that share the processors of this machine, in a small cluster.
const DAEMONS: usize = 8;
/// The variable with which users set the number of threads of a daemon's runtime. By default, a daemon has one thread for each
/// processor, as if it had the machine to itself. The threads of all daemons together would mostly wake one another.
const THREADS: &str = "TOKIO_WORKER_THREADS";
/// The variable that tells a daemon to judge its file systems by their free bytes. Otherwise the other files on a workstation's disk
/// would raise alarms, and have deleted objects purged early. It is no key of the configuration, which released daemons would refuse.
const SHARED_VOLUMES: &str = "CADOLE_SHARED_VOLUMES";

/// Prefix of the names of S3 gateways.
const GATEWAY: &str = "s3";
/// The name of the portal.
pub const PORTAL: &str = "portal";
/// The name of a vault's puller. The vault's directory lies in that of its source.
pub const PULLER: &str = "puller";

/// One daemon of the cluster.
#[derive(Clone, Debug)]
pub struct Daemon {
    home: PathBuf,
    name: String,
}

impl Daemon {
    /// The daemon `name` of the cluster in `dir`.
    pub fn new(dir: &Path, name: &str) -> Self {
        Self { home: dir.join(name), name: name.to_owned() }
    }

    /// The process of `cadoled dev` that supervises the daemons in `dir`. It has neither a configuration nor a [`Self::command`].
    pub fn supervisor(dir: &Path) -> Self {
        Self { home: dir.to_owned(), name: "the supervisor".to_owned() }
    }

    /// The name, such as `meta-1` or `node-3`.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The log file of the daemon.
    pub fn log(&self) -> PathBuf {
        self.home.join("log")
    }

    /// The configuration file of the daemon.
    pub fn config(&self) -> PathBuf {
        self.home.join(self.role()).with_extension("toml")
    }

    /// Sets the keys of this TOML text in the configuration. `node.disk.KEY` sets a key of each disk.
    ///
    /// # Errors
    ///
    /// When the text is not TOML, or the file cannot be changed.
    pub fn set(&self, settings: &str) -> anyhow::Result<()> {
        let mut config = read_toml(&self.config())?;
        merge(&mut config, &settings.parse()?);
        write_toml(&self.config(), &config)
    }

    /// The last line of the log and the log's path, for the message about a daemon that has not started.
    pub fn end_of_log(&self) -> String {
        let text = fs::read_to_string(self.log()).unwrap_or_default();
        let last = text.lines().last().unwrap_or("(its log is empty)");
        format!("{last}\nits log: {}", self.log().display())
    }

    /// The process id, if the daemon is running.
    pub fn pid(&self) -> Option<u32> {
        let text = fs::read_to_string(self.home.join("pid")).ok()?;
        let (pid, started) = text.trim().split_once(' ')?;
        let pid = pid.parse().ok()?;
        (started_at(pid)? == started).then_some(pid)
    }

    /// Whether the daemon runs, and is not about to end.
    pub fn is_alive(&self) -> bool {
        let stat = self.pid().and_then(|pid| fs::read_to_string(format!("/proc/{pid}/stat")).ok());
        stat.is_some_and(|stat| !is_ending(&stat))
    }

    /// Starts the daemon unless it is running. The log file is appended to.
    ///
    /// # Errors
    ///
    /// When the process cannot be started.
    pub fn start(&self, program: &Path) -> anyhow::Result<Option<Child>> {
        self.start_with(program, |_| {})
    }

    /// Like [`Self::start`]. `adapt` may change the command.
    ///
    /// # Errors
    ///
    /// When the process cannot be started.
    pub fn start_with(
        &self,
        program: &Path,
        adapt: impl FnOnce(&mut Command),
    ) -> anyhow::Result<Option<Child>> {
        if self.is_alive() {
            return Ok(None);
        }
        // On a busy machine, a killed process keeps its files and ports for a while.
        self.wait_gone(STOP_TIMEOUT)?;
        let mut command = self.command(program);
        let threads = env::var(THREADS).unwrap_or_else(|_| {
            // All bytes pass the gateway, which hashes a stream on one thread while it sends it on another.
            let sharers = if self.name.starts_with(GATEWAY) { 1 } else { DAEMONS };
            available_parallelism().map_or(1, |processors| processors.get().div_ceil(sharers)).to_string()
        });
        adapt(command.env(THREADS, threads));
        // Ctrl-C in the terminal must reach only the supervisor.
        let child = self.spawn(command.process_group(0))?;
        self.write_pid(child.id())?;
        Ok(Some(child))
    }

    /// Records that this process is the daemon.
    ///
    /// # Errors
    ///
    /// When the process has ended, or the pid file cannot be written.
    pub fn write_pid(&self, pid: u32) -> anyhow::Result<()> {
        let Some(started) = started_at(pid) else {
            bail!("{} ended at its start: {}", self.name, self.end_of_log());
        };
        Ok(fs::write(self.home.join("pid"), format!("{pid} {started}\n"))?)
    }

    /// The command that runs the daemon, with `cadoled` or with the program beside it.
    pub fn command(&self, cadoled: &Path) -> Command {
        let (program, words, config) = match self.role() {
            GATEWAY => (cadoled.with_file_name("cadole-s3"), vec![], self.config()),
            PORTAL => (cadoled.with_file_name("cadole-portal"), vec![], self.config()),
            PULLER => (
                cadoled.with_file_name("clusterctl"),
                vec!["vault".into(), "pull".into(), "--from".into(), self.home.join("../../reader.toml")],
                self.home.with_file_name("importer.toml"),
            ),
            role => (cadoled.to_owned(), vec![role.into()], self.config()),
        };
        let mut command = Command::new(program);
        command.args(words).arg("--config").arg(config).env(SHARED_VOLUMES, "1");
        command
    }

    /// Runs a command that appends to the daemon's log. It writes no pid file, so the caller has to end the process.
    ///
    /// # Errors
    ///
    /// When the process cannot be started.
    pub fn spawn(&self, command: &mut Command) -> anyhow::Result<Child> {
        let log = File::options().append(true).create(true).open(self.log());
        let log = log.with_context(|| format!("cannot write {}", self.log().display()))?;
        let child = command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn();
        child.with_context(|| format!("cannot start {}", command.get_program().display()))
    }

    fn role(&self) -> &str {
        self.name.split('-').next().unwrap_or_default()
    }

    /// Kills the daemon with SIGKILL, and waits until it has released its files and ports.
    ///
    /// # Errors
    ///
    /// When the process does not end.
    pub fn kill(&self) -> anyhow::Result<()> {
        self.signal(Signal::KILL);
        self.wait_gone(STOP_TIMEOUT)
    }

    /// Asks the daemon to stop, and kills it if it does not.
    ///
    /// # Errors
    ///
    /// When the process does not end.
    pub fn stop(&self) -> anyhow::Result<()> {
        self.signal(Signal::TERM);
        self.wait_gone(STOP_TIMEOUT).or_else(|_| self.kill())
    }

    /// Stops the daemon with SIGSTOP, and waits until it stands still.
    ///
    /// # Errors
    ///
    /// When the process does not stop.
    pub fn pause(&self) -> anyhow::Result<()> {
        self.signal(Signal::STOP);
        let start = Instant::now();
        while let Some(pid) = self.pid().filter(|pid| !is_stopped(*pid)) {
            if start.elapsed() > STOP_TIMEOUT {
                bail!("{} (process {pid}) does not stop", self.name);
            }
            std::thread::sleep(Duration::from_millis(2));
        }
        Ok(())
    }

    /// Sends a signal if the daemon is running.
    pub fn signal(&self, signal: Signal) {
        let pid = self.pid().and_then(|pid| i32::try_from(pid).ok()).and_then(Pid::from_raw);
        if let Some(pid) = pid {
            // An error is ignored: the process may have ended meanwhile, as intended.
            let _ = kill_process(pid, signal);
        }
    }

    fn wait_gone(&self, timeout: Duration) -> anyhow::Result<()> {
        let start = Instant::now();
        while let Some(pid) = self.pid() {
            if start.elapsed() > timeout {
                bail!("{} (process {pid}) does not exit", self.name);
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        Ok(())
    }
}

/// Stops all daemons. The metadata servers stop last, so that they still answer the others.
///
/// # Errors
///
/// When a process does not end. The others are stopped nevertheless.
pub fn stop(daemons: &[Daemon]) -> anyhow::Result<()> {
    let (metas, others): (Vec<_>, Vec<_>) = daemons.iter().partition(|daemon| daemon.role() == "meta");
    let mut outcome = Ok(());
    for group in [others, metas] {
        group.iter().for_each(|daemon| daemon.signal(Signal::TERM));
        outcome = group.iter().map(|daemon| daemon.stop()).fold(outcome, Result::and);
    }
    outcome
}

/// Kills the daemons of the cluster in `dir`, and waits until they are gone. A supervisor may have been killed between the start of a
/// daemon and its pid file, so this also looks at the command lines of all processes.
///
/// # Errors
///
/// When a process does not end.
pub fn kill_all_in(dir: &Path) -> anyhow::Result<()> {
    let mut daemons = Vec::new();
    for entry in fs::read_dir(dir)? {
        daemons.push(Daemon::new(dir, &entry?.file_name().to_string_lossy()));
    }
    let endings: Vec<Vec<u8>> = daemons
        .iter()
        .map(|daemon| [b"\0--config\0", daemon.config().as_os_str().as_bytes(), b"\0"].concat())
        .collect();
    let mut killed = Vec::new();
    for entry in fs::read_dir("/proc")? {
        let Ok(pid) = entry?.file_name().to_string_lossy().parse::<u32>() else { continue };
        let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        if endings.iter().any(|ending| line.ends_with(ending))
            && let Some(process) = i32::try_from(pid).ok().and_then(Pid::from_raw)
        {
            killed.push((pid, started_at(pid)));
            // An error is ignored: the process may have ended meanwhile, as intended.
            let _ = kill_process(process, Signal::KILL);
        }
    }

    let start = Instant::now();
    for (pid, started) in killed {
        while started.is_some() && started_at(pid) == started {
            if start.elapsed() > STOP_TIMEOUT {
                bail!("process {pid} does not exit");
            }
            std::thread::sleep(Duration::from_millis(5));
        }
    }
    // A daemon that was killed before has no command line any more, but may still have its files.
    daemons.iter().try_for_each(Daemon::kill)
}

/// Whether a signal has stopped all threads of a process.
fn is_stopped(pid: u32) -> bool {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    threads.filter_map(|thread| fs::read_to_string(thread.path().join("stat")).ok()).all(|stat| {
        // A thread of io_uring that waits for a disk stops later, and answers nothing meanwhile.
        stat.contains(" (iou-")
            || stat.rsplit_once(')').is_some_and(|(_, rest)| rest.trim_start().starts_with(['T', 'Z']))
    })
}

/// The start time of a process in the kernel's own unit. `None` if the process does not run.
fn started_at(pid: u32) -> Option<String> {
    start_time(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?).map(str::to_owned)
}

/// Parses `/proc/PID/stat`. The state is that of the main thread, which can end before the others.
fn start_time(stat: &str) -> Option<&str> {
    let after_name = stat.rsplit_once(')')?.1;
    // The fields have the numbers of proc(5).
    let field = |number: usize| after_name.split_whitespace().nth(number - 3);
    let has_ended = matches!(field(3)?, "Z" | "X") && matches!(field(20)?, "0" | "1");
    field(22).filter(|_| !has_ended)
}

/// Whether the process of this `/proc/PID/stat` has been killed, or has begun to exit.
fn is_ending(stat: &str) -> bool {
    const PF_EXITING: u64 = 0x4;
    const SIGKILL_PENDING: u64 = 1 << 8;
    let after_name = stat.rsplit_once(')').map_or("", |(_, rest)| rest);
    let bits = |number: usize| after_name.split_whitespace().nth(number - 3)?.parse::<u64>().ok();
    bits(9).is_some_and(|flags| flags & PF_EXITING != 0)
        || bits(31).is_some_and(|pending| pending & SIGKILL_PENDING != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A killed process holds its files until its last thread has ended.
    #[test]
    fn a_zombie_with_threads_still_runs() {
        let stat = |state, threads| {
            format!("7 (a) b) {state} 1 7 7 0 -1 4 9 0 0 0 3 2 0 0 20 0 {threads} 0 4242 0 0")
        };
        assert_eq!(start_time(&stat("S", 1)), Some("4242"));
        assert_eq!(start_time(&stat("Z", 3)), Some("4242"));
        assert_eq!(start_time(&stat("Z", 1)), None);
    }

    #[test]
    fn a_killed_process_is_ending() {
        let stat = |flags, pending| format!("7 (a) b) S 1 7 7 0 -1 {flags} {}{pending} 0", "0 ".repeat(21));
        assert!(!is_ending(&stat(0x40_0000, 0)));
        assert!(is_ending(&stat(0x40_0004, 0)) && is_ending(&stat(0x40_0000, 256)));
    }

    /// A running process is recognised. An ended process, or one with another start time, is not.
    #[test]
    fn pid_files_know_their_process() {
        let dir = tempfile::tempdir().expect("a directory");
        let daemon = Daemon::new(dir.path(), "node-1");
        fs::create_dir(dir.path().join("node-1")).expect("made");
        let own = std::process::id();
        let started = started_at(own).expect("we run");
        assert_eq!(daemon.pid(), None);
        fs::write(dir.path().join("node-1/pid"), format!("{own} {started}\n")).expect("written");
        assert_eq!(daemon.pid(), Some(own));
        fs::write(dir.path().join("node-1/pid"), format!("{own} 1{started}\n")).expect("written");
        assert_eq!(daemon.pid(), None);
    }
}
