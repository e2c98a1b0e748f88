//! The phases of a run: the founding, the rounds of faults, the audit, and the verdict.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use load::{Finding, Promise};
use rustix::process::Signal;
use simhost::Stream;

use crate::arguments::Arguments;
use crate::clients::{Load, WORKERS};
use crate::cluster::{Cluster, GUEST, Layout, Machine, Role, SECRET, access_key};
use crate::faults;
use crate::journal::{Journal, NO_VERDICT, worst};
use crate::page::Page;
use crate::sandbox::{self, Abilities};
use crate::schedule::{Kind, RACKS, Schedule, Victim};

/// The time without faults before each round, in which the clients write.
const CALM: Duration = Duration::from_secs(2);

/// Makes one run, and returns its exit status.
pub(crate) fn run(arguments: &Arguments, seed: u64, abilities: Abilities) -> anyhow::Result<u8> {
    let (dir, _lock) = directory(&arguments.dir, seed)
        .with_context(|| format!("cannot use --dir {}", arguments.dir.display()))?;
    let journal = Arc::new(Journal::new(seed, &dir)?);
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    journal.tell(&format!("starting a cluster in {}", dir.display()));
    let cluster = Cluster::create(
        &dir,
        arguments.programs()?,
        if arguments.sites { Layout::Sites } else { Layout::Racks },
        abilities.is_isolated,
        journal.clone(),
        runtime.handle().clone(),
    );
    let cluster = Arc::new(cluster.context("cannot create the machines")?);
    let release = arguments.release(seed)?;
    let has_gateways = release.as_ref().map_or(Ok(true), |release| cluster.install_release(release))?;
    cluster.found().context("cannot found the cluster")?;
    if has_gateways {
        cluster.start_gateways()?;
    }

    let kinds: Vec<Kind> = arguments.kinds().into_iter().filter(|kind| abilities.allow(*kind)).collect();
    let load = Load::new(&cluster)?;
    let mut run = Run { arguments, seed, cluster: &cluster, load: &load, rounds: 0 };
    let ended = run.under_load(Schedule::new(seed, &kinds, release.is_some()));
    if ended.is_err() {
        // The log gets the operator's view.
        let _ = cluster.clusterctl("--timeout 5 status");
    }
    let checked = load.check_history();
    Machine::end(&cluster.select(Victim::All), Signal::KILL)?;
    cluster.remove_data();
    report_panics(&cluster);
    let (is_complete, mut statuses) = (ended.is_ok() && checked.is_ok(), Vec::new());
    for error in [ended, checked].into_iter().filter_map(Result::err) {
        if let Some(finding) = error.downcast_ref::<Finding>() {
            journal.report(finding.promise.broken(format!("{error:#}")));
        } else {
            journal.tell(&format!("the test cannot go on: {error:#}"));
            statuses.push(NO_VERDICT);
        }
    }

    let entries = journal.entries();
    let page = Page {
        seed,
        entries: &entries,
        duration: journal.now(),
        is_complete,
        has_command: !arguments.command.is_empty(),
        repeat: arguments.repeat(seed, run.rounds, &kinds)?,
    };
    fs::write(dir.join("index.html"), page.html())?;
    println!("{}  the page: {}", page.text(), dir.join("index.html").display());
    statuses.extend(entries.findings.iter().map(|(_, finding)| finding.promise.status));
    Ok(worst(&statuses))
}

/// Creates the empty directory of a run, and locks it against another run of the same seed.
fn directory(parent: &Path, seed: u64) -> anyhow::Result<(PathBuf, File)> {
    let dir = std::path::absolute(parent)?.join(format!("seed-{seed}"));
    ensure!(!dir.starts_with("/dev/shm"), "a run has its own /dev/shm: choose another directory");
    if let Ok(earlier) = File::open(&dir) {
        ensure!(earlier.try_lock().is_ok(), "another run uses {}", dir.display());
        ensure!(
            dir.join("events.log").exists(),
            "{} is not from an earlier run: move it away",
            dir.display()
        );
        fs::remove_dir_all(&dir)?;
    }
    fs::create_dir_all(&dir)?;
    let lock = File::open(&dir)?;
    lock.try_lock()?;
    Ok((dir, lock))
}

/// Finds failed trials of commands, and the panics of tasks and of daemons that a fault has killed before their end was noticed.
fn report_panics(cluster: &Cluster) {
    for machine in &cluster.machines {
        let log = machine.log();
        let is_bug = |line: &str| line.contains("panicked") || line.contains("refused because of a bug");
        let lines: Vec<&str> = log.lines().skip_while(|line| !is_bug(line)).take(2).collect();
        if !lines.is_empty() {
            cluster.journal.report(Promise::NO_CRASH.broken(format!(
                "{}: {}",
                machine.name,
                lines.join(" ")
            )));
        }
    }
}

struct Run<'a> {
    arguments: &'a Arguments,
    seed: u64,
    cluster: &'a Cluster,
    load: &'a Load,
    /// The number of rounds that have begun.
    rounds: usize,
}

impl Run<'_> {
    /// Runs the faults and the audit, while other threads make the load and watch the daemons.
    fn under_load(&mut self, schedule: Schedule) -> anyhow::Result<()> {
        let (cluster, load, is_over) = (self.cluster, self.load, AtomicBool::new(false));
        load.expect_service(&[])?;
        thread::scope(|scope| {
            scope.spawn(|| {
                while !is_over.load(Ordering::SeqCst) {
                    cluster.watch();
                    thread::sleep(Duration::from_secs(1));
                }
            });
            for worker in 0..WORKERS {
                let draws = Stream::new(self.seed).fork(&format!("worker {worker}"));
                let rate = self.arguments.rate;
                scope.spawn(move || load.work(worker, rate, &draws));
            }
            let stormed = self.storm(schedule);
            load.end();
            let result = stormed.and_then(|()| self.audit());
            is_over.store(true, Ordering::SeqCst);
            result
        })
    }

    fn storm(&mut self, schedule: Schedule) -> anyhow::Result<()> {
        let (cluster, journal, start) = (self.cluster, &self.cluster.journal, Instant::now());
        let mut command = None;
        for round in schedule.take(self.arguments.rounds.map_or(usize::MAX, usize::from)) {
            thread::sleep(CALM);
            if round.needs_whole_cluster() {
                self.heal()?;
                cluster.machines.iter().for_each(|machine| machine.set_excused(false));
            }
            let has_ended = command.as_mut().map(Child::try_wait).transpose()?.flatten().is_some();
            if has_ended
                || self.rounds > 0 && start.elapsed() >= self.arguments.duration()
                || !journal.entries().findings.is_empty()
            {
                break;
            }
            self.rounds += 1;
            // The command starts with the first fault, so that even a short one does not pass without any.
            if self.rounds == 1 {
                command = self.start_command()?;
            }
            journal.tell(&format!("round {}", self.rounds));
            faults::run(&round, cluster, self.load)?;
            self.load.expect_service(&[]).context("after the faults")?;
        }
        self.load.end();
        if let Some(mut command) = command {
            if command.try_wait()?.is_none() {
                journal.tell("the faults are over: waiting for your command");
            }
            let status = command.wait()?;
            if !status.success() {
                journal.report(Promise::COMMAND.broken(format!("the command has ended with {status}")));
            }
        }
        Ok(())
    }

    /// Waits until the cluster is whole.
    fn heal(&self) -> anyhow::Result<()> {
        faults::replace_failed_disks(self.cluster)?;
        self.cluster.wait_until_whole()
    }

    fn audit(&self) -> anyhow::Result<()> {
        let cluster = self.cluster;
        cluster.journal.tell("waiting for the repairs, and reading every shard");
        self.heal()?;
        cluster
            .clusterctl("prove --all")
            .map_err(|error| Promise::HEALS.broken(format!("clusterctl prove --all: {error}")))?;
        cluster.journal.tell("killing a rack, and reading every version");
        Machine::end(&cluster.select(Victim::Rack(Stream::new(self.seed).index(RACKS))), Signal::KILL)?;
        self.load.read_everything()
    }

    /// Starts the user's command with the addresses and the credentials of the guest tenant.
    fn start_command(&self) -> anyhow::Result<Option<Child>> {
        let [program, arguments @ ..] = &self.arguments.command[..] else { return Ok(None) };
        let endpoints: Vec<String> =
            self.cluster.of(Role::Gateway).map(|gateway| format!("https://{}", gateway.address())).collect();
        let mut command = Command::new(program);
        // These variables would take precedence, and lead the command to another cluster.
        for name in [
            sandbox::VARIABLE,
            "CADOLE_METAS",
            "CADOLE_TENANT",
            "CADOLE_CA",
            "CADOLE_CERTIFICATE",
            "CADOLE_KEY",
            "AWS_PROFILE",
            "AWS_SESSION_TOKEN",
            "AWS_ENDPOINT_URL_S3",
        ] {
            command.env_remove(name);
        }
        command
            .args(arguments)
            .env("CADOLE_CONFIG", self.cluster.dir.join(format!("{GUEST}.toml")))
            .env("CADOLE_GATEWAYS", endpoints.join(","))
            .env("AWS_ENDPOINT_URL", &endpoints[0])
            .env("AWS_CA_BUNDLE", self.cluster.dir.join("ca/ca.crt"))
            .env("AWS_ACCESS_KEY_ID", access_key(GUEST))
            .env("AWS_SECRET_ACCESS_KEY", SECRET)
            .envs([
                ("AWS_REGION", "us-east-1"),
                ("AWS_DEFAULT_REGION", "us-east-1"),
                ("AWS_EC2_METADATA_DISABLED", "true"),
            ]);
        command.spawn().map(Some).with_context(|| format!("cannot start your command {program:?}"))
    }
}
