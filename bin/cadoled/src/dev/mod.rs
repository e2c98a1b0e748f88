//! `cadoled dev`: a cluster of separate processes on loopback, for development and tests.

mod background;
mod bootstrap;
mod gateway;
mod portal;
mod rack;
mod restarts;
mod room;
mod temporary;
mod vault;

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, ExitStatus};
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use clap::{Args, Subcommand};
use launcher::{Daemon, Layout, PORTAL, PULLER, Shape, select};
use proto::Level;
use rustix::fs::{FlockOperation, flock};

pub use bootstrap::{bootstrap, connect};
pub use gateway::Access;
pub use launcher::TENANT;
use portal::Portal;
use restarts::Restarts;

/// The bucket of a new development cluster.
pub const BUCKET: &str = "files";
/// The profile of a new development cluster.
pub const PROFILE: &str = "rs-4-2";
/// The time between two looks for daemons that have ended.
const POLL: Duration = Duration::from_millis(500);
/// The file that the suggested commands store. Each Linux machine has it, whatever the working directory is.
const SAMPLE: &str = "/etc/os-release";

/// The arguments of `cadoled dev`.
#[derive(Debug, Args)]
pub struct Arguments {
    /// Directory of the cluster.
    #[arg(long, default_value = ".cadole/dev", global = true)]
    dir: PathBuf,
    /// Also run a second site in DIR/vault, which is the vault of the first.
    #[arg(long)]
    vault: bool,
    /// Return when the cluster serves, and let it run until `cadoled dev stop`. Further messages go to DIR/log.
    #[arg(long, conflicts_with = "temporary")]
    background: bool,
    /// Be the process that --background leaves running.
    #[arg(long, hide = true)]
    detached: bool,
    /// For tests: run no gateway, and end with the standard input. DIR must not exist, and is removed at the end.
    #[arg(long, conflicts_with = "vault")]
    temporary: bool,
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    shape: ShapeArguments,
}

#[derive(Debug, Args)]
struct ShapeArguments {
    /// Metadata servers of a new cluster.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=9))]
    metas: u32,
    /// Racks of a new cluster.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=20))]
    racks: u32,
    /// Storage nodes in each rack of a new cluster.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..=20))]
    nodes_per_rack: u32,
    /// Disks of each node of a new cluster.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..=20))]
    disks: u32,
    /// Size of each disk of a new cluster, such as 1GiB. A disk that you have mounted keeps its own size. Default: the size of the
    /// file system, or a share of its free space if it is nearly full.
    #[arg(long, value_name = "SIZE", value_parser = room::parse_disk_size)]
    disk_size: Option<u64>,
    /// First port of a new cluster. 0 selects any free ports.
    #[arg(long, default_value_t = 7101)]
    base_port: u16,
    /// Log filter for the daemons of a new cluster.
    #[arg(long, default_value = daemon::config::DEFAULT_LOG)]
    log: String,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run the cluster until Ctrl-C. This is the default.
    Up,
    /// Stop the cluster as Ctrl-C does, and wait until it has ended. Its data stays.
    Stop,
    /// Kill daemons with SIGKILL: meta-1, node-3, s3-1, rack-2, metas, nodes, gateways, portal, puller, all.
    Kill {
        /// Names of the daemons.
        #[arg(required = true)]
        names: Vec<String>,
    },
    /// Start daemons that are not running, and wait until they serve.
    Start {
        /// Names of the daemons.
        #[arg(required = true)]
        names: Vec<String>,
    },
    /// Stop daemons with SIGSTOP, so that they keep their connections and answer nothing.
    Pause {
        /// Names of the daemons.
        #[arg(required = true)]
        names: Vec<String>,
    },
    /// Let paused daemons go on.
    Resume {
        /// Names of the daemons.
        #[arg(required = true)]
        names: Vec<String>,
    },
    /// Add a rack like rack-1 to the running cluster, and wait until its disks are up.
    AddRack,
    /// Add the S3 gateway s3-1 to a running temporary cluster. DIR/s3-1/env then has the settings of S3 clients.
    Gateway,
    /// List the daemons and show which of them are running.
    Ps,
    /// Remove a temporary cluster when the standard input ends.
    #[command(hide = true)]
    CleanUp,
}

/// Carries out the command and returns the text to print.
///
/// # Errors
///
/// When the cluster cannot be started, or does not exist.
pub fn run(arguments: &Arguments) -> anyhow::Result<String> {
    let dir = std::path::absolute(&arguments.dir)?;
    match &arguments.command {
        None | Some(Command::Up) if arguments.temporary => temporary::run(&dir, &arguments.shape.shape()),
        _ if arguments.temporary => bail!("--temporary starts a new cluster: leave it out for this command"),
        None | Some(Command::Up) if arguments.background => background::start(&dir),
        _ if arguments.background => bail!("--background starts the cluster: leave it out for this command"),
        None | Some(Command::Up) => up(&dir, arguments),
        Some(Command::Stop) => background::stop(&dir),
        Some(Command::AddRack) => rack::add(&dir),
        Some(Command::Kill { names }) => {
            let daemons = select(&dir, names)?;
            daemons.iter().try_for_each(Daemon::kill)?;
            Ok(listed("killed", &daemons))
        }
        Some(Command::Start { names }) => {
            let daemons = select(&dir, names)?;
            let (running, stopped): (Vec<_>, Vec<_>) = daemons.into_iter().partition(Daemon::is_alive);
            launcher::start(&stopped, &std::env::current_exe()?)?;
            let lines = [("started", stopped), ("already running", running)];
            let lines = lines.iter().filter(|(_, daemons)| !daemons.is_empty());
            Ok(Vec::from_iter(lines.map(|(state, daemons)| listed(state, daemons))).join("\n"))
        }
        Some(Command::Pause { names }) => {
            let daemons = select(&dir, names)?;
            daemons.iter().try_for_each(Daemon::pause)?;
            Ok(listed("paused", &daemons))
        }
        Some(Command::Resume { names }) => {
            let daemons = select(&dir, names)?;
            daemons.iter().for_each(|daemon| daemon.signal(rustix::process::Signal::CONT));
            Ok(listed("resumed", &daemons))
        }
        Some(Command::Gateway) => temporary::add_gateway(&dir),
        Some(Command::CleanUp) => temporary::clean_up_at_end_of_input(&dir),
        Some(Command::Ps) => {
            let line = |daemon: &Daemon| match daemon.pid() {
                Some(pid) => format!("{:<8} runs as process {pid}", daemon.name()),
                None => format!("{:<8} does not run", daemon.name()),
            };
            Ok(all_daemons(&dir)?.iter().map(line).collect::<Vec<_>>().join("\n"))
        }
    }
}

impl ShapeArguments {
    fn shape(&self) -> Shape {
        Shape {
            metas: self.metas,
            racks: self.racks,
            nodes_per_rack: self.nodes_per_rack,
            disks: self.disks,
            disk_bytes: self.disk_size,
            base_port: self.base_port,
            log: self.log.clone(),
            suspect_after_ms: 3_000,
            down_after_ms: 15_000,
            snapshot_every_entries: 20_000,
        }
    }
}

fn all_daemons(dir: &Path) -> anyhow::Result<Vec<Daemon>> {
    select(dir, &["all".to_owned()])
}

fn listed(what: &str, daemons: &[Daemon]) -> String {
    format!("{what}: {}", daemons.iter().map(Daemon::name).collect::<Vec<_>>().join(" "))
}

/// Keeps other supervisors out of `dir` while the file is open.
fn lock(dir: &Path) -> anyhow::Result<File> {
    fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    let lock = File::options().create(true).truncate(false).write(true).open(dir.join("lock"))?;
    if flock(&lock, FlockOperation::NonBlockingLockExclusive).is_err() {
        bail!(
            "another `cadoled dev` is running the cluster in {}: stop it first, or choose another --dir",
            dir.display()
        );
    }
    Ok(lock)
}

fn up(dir: &Path, arguments: &Arguments) -> anyhow::Result<String> {
    let shape = &arguments.shape.shape();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let (mut main, mut second) = (Supervisor::open(dir, shape)?, None);
    Daemon::supervisor(dir).write_pid(std::process::id())?;
    let run = async {
        let mut paragraphs = main.start().await?;
        if arguments.vault {
            // The ports are chosen now, while the first site holds its own.
            let site = Supervisor::open(&vault::directory(dir), &Shape { base_port: 0, ..shape.clone() })?;
            let started = second.insert(site).start_as_vault(dir).await;
            paragraphs +=
                &started.context("cannot start the vault; without --vault, the first site runs alone")?;
        }
        // The parent process may have closed its end of the pipe.
        let _ = writeln!(std::io::stdout(), "{}", commands(dir, &paragraphs, arguments.detached));
        loop {
            tokio::time::sleep(POLL).await;
            second.iter_mut().chain([&mut main]).for_each(Supervisor::restart_failed);
        }
    };
    let outcome = runtime.block_on(async {
        tokio::select! {
            biased;
            () = stop_signal() => Ok(String::new()),
            outcome = run => outcome,
        }
    });
    eprintln!("stopping the cluster; its data stays under {}", dir.display());
    drop((second, main));
    outcome
}

async fn stop_signal() {
    use tokio::signal::unix::{SignalKind, signal};
    let interrupt = signal(SignalKind::interrupt());
    let terminate = signal(SignalKind::terminate());
    match (interrupt, terminate) {
        (Ok(mut interrupt), Ok(mut terminate)) => {
            tokio::select! {
                biased;
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
        }
        _ => std::future::pending().await,
    }
}

/// The daemons of a cluster under one supervisor. Dropping it stops them.
struct Supervisor {
    dir: PathBuf,
    layout: Layout,
    _lock: File,
    program: PathBuf,
    children: Vec<(String, Child)>,
    restarts: Restarts,
}

impl Supervisor {
    /// Opens or creates the cluster in `dir`, and starts nothing.
    fn open(dir: &Path, shape: &Shape) -> anyhow::Result<Self> {
        let lock = lock(dir)?;
        let layout = Layout::open_or_make(dir, &room::fit(shape, dir))?;
        Ok(Self {
            dir: dir.to_owned(),
            layout,
            _lock: lock,
            program: std::env::current_exe().context("cannot find the path of this program")?,
            children: Vec::new(),
            restarts: Restarts::default(),
        })
    }

    /// Starts the cluster, and bootstraps it if necessary. Returns a paragraph each about its gateway and its portal.
    async fn start(&mut self) -> anyhow::Result<String> {
        self.start_servers(bootstrap(&self.dir.clone(), &self.layout.clone())).await?;
        self.start_gateways().await
    }

    /// Starts the cluster as the vault of the one in `source`. Returns the commands to try.
    async fn start_as_vault(&mut self, source: &Path) -> anyhow::Result<String> {
        self.start_servers(bootstrap::without_tenant(&self.dir.clone(), &self.layout.clone())).await?;
        let follows = vault::follow(&self.program, source).await?;
        if follows {
            self.start_one(PULLER)?;
        }
        let access = Access::of_vault(&self.dir, &self.layout, source)?;
        self.serve(&access).await?;
        Ok(vault::commands(source, &access, follows))
    }

    /// Starts a daemon unless it is running.
    fn start_one(&mut self, name: &str) -> anyhow::Result<()> {
        let daemon = Daemon::new(&self.dir, name);
        if let Some(child) = daemon.start(&self.program)? {
            self.children.push((name.to_owned(), child));
        }
        Ok(())
    }

    /// Starts the metadata servers and the storage nodes, and waits for `ready`.
    async fn start_servers<T>(
        &mut self,
        ready: impl Future<Output = anyhow::Result<T>>,
    ) -> anyhow::Result<()> {
        for name in [self.layout.select("metas")?, self.layout.select("nodes")?].concat() {
            self.start_one(&name)?;
        }
        tokio::pin!(ready);
        loop {
            tokio::select! {
                biased;
                outcome = &mut ready => return outcome.map(drop),
                () = tokio::time::sleep(POLL) => self.fail_when_one_ended()?,
            }
        }
    }

    /// Reports the daemons that have ended, and restarts those that failed.
    fn restart_failed(&mut self) {
        for (name, status) in self.ended() {
            let log = Daemon::new(&self.dir, &name).log();
            let then = match self.restarts.ended(&name, status, Instant::now()) {
                Some(pause) => format!("it failed ({status}), and restarts in {} s", pause.as_secs()),
                None => format!("start it again: cadoled dev --dir {} start {name}", word(&self.dir)),
            };
            eprintln!("{name} has ended; its log: {}; {then}", log.display());
        }
        for name in self.restarts.due(Instant::now()) {
            if let Err(error) = self.start_one(&name) {
                eprintln!("{error:#}");
            }
        }
    }

    /// Starts the S3 gateways if their program is installed and the cluster's level has S3. Returns a paragraph that says how
    /// to reach them, or why none runs.
    async fn start_gateways(&mut self) -> anyhow::Result<String> {
        let (dir, layout) = (&self.dir, &self.layout);
        let level = Level::from_wire(connect(dir, layout).await?.admin().upgrade().await?.level);
        if level < Level::S3 {
            return Ok(format!(
                "no S3 gateway runs: S3 needs level {}, and the cluster has reached level {level}. To get one, type\n\
                 \x20 clusterctl upgrade finalize\n\
                 and then stop and start `cadoled dev`. Older versions cannot open the cluster after that.\n\n",
                Level::S3
            ));
        }
        let program = self.program.with_file_name("cadole-s3");
        if !program.exists() {
            return Ok(format!("no S3 gateway runs: {} is not installed.\n\n", program.display()));
        }
        let access = Access::open_or_make(dir, layout).await?;
        let portal = self.prepare_portal(level, &access).await;
        self.serve(&access).await?;
        let links = match portal {
            Ok(portal) => {
                self.start_one(PORTAL)?;
                self.wait_until(|| portal.is_served()).await?;
                portal.links
            }
            Err(error) => format!("no portal runs: {error:#}.\n\n"),
        };
        Ok(access.commands() + &links)
    }

    /// This changes the gateway's configuration, so it precedes the gateway's start.
    async fn prepare_portal(&self, level: Level, access: &Access) -> anyhow::Result<Portal> {
        let program = self.program.with_file_name("cadole-portal");
        ensure!(program.exists(), "{} is not installed", program.display());
        ensure!(
            level >= Level::PORTAL,
            "it needs level {}, and the cluster has reached level {level}",
            Level::PORTAL
        );
        Portal::prepare(&self.dir, &self.layout, access).await
    }

    /// Starts all gateways, and waits until that of `access` accepts connections.
    async fn serve(&mut self, access: &Access) -> anyhow::Result<()> {
        for gateway in self.layout.gateways.clone() {
            self.start_one(&gateway.name)?;
        }
        self.start_one(&access.gateway)?;
        self.wait_until(|| access.is_served()).await
    }

    async fn wait_until(&mut self, is_ready: impl Fn() -> bool) -> anyhow::Result<()> {
        while !is_ready() {
            self.fail_when_one_ended()?;
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        Ok(())
    }

    fn fail_when_one_ended(&mut self) -> anyhow::Result<()> {
        match self.ended().first() {
            None => Ok(()),
            Some((name, _)) => {
                bail!(
                    "{name} ended while the cluster was starting: {}",
                    Daemon::new(&self.dir, name).end_of_log()
                )
            }
        }
    }

    /// The daemons that have ended since the last call, with their exit status.
    fn ended(&mut self) -> Vec<(String, ExitStatus)> {
        let mut ended = Vec::new();
        self.children.retain_mut(|(name, child)| match child.try_wait() {
            Ok(Some(status)) => {
                ended.push((std::mem::take(name), status));
                false
            }
            _ => true,
        });
        ended
    }
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        // Another command may have added a rack, so the layout is read again.
        if let Err(error) = all_daemons(&self.dir).and_then(|daemons| launcher::stop(&daemons)) {
            eprintln!("{error:#}");
        }
        self.ended();
    }
}

fn commands(dir: &Path, paragraphs: &str, is_detached: bool) -> String {
    let terminal = if is_detached { "" } else { ", in another terminal" };
    let last_line = if is_detached { background::last_line(dir) } else { "Ctrl-C stops it.".to_owned() };
    let programs = std::env::current_exe().ok().and_then(|cadoled| cadoled.parent().map(Path::to_path_buf));
    let path = programs.map(|programs| format!(" PATH={}:\"$PATH\"", word(&programs))).unwrap_or_default();
    format!(
        "the cluster is ready; its data is under {place}\n\n\
         try{terminal}:\n\
         \x20 export CADOLE_CONFIG={config}{path}\n\
         \x20 clusterctl status\n\
         \x20 clusterctl object put {SAMPLE} {BUCKET}/sample\n\
         \x20 clusterctl object explain {BUCKET}/sample\n\
         \x20 cadoled dev --dir {dir} kill rack-2\n\
         \x20 clusterctl object get {BUCKET}/sample -\n\
         \x20 cadoled dev --dir {dir} start rack-2\n\n\
         {paragraphs}{last_line}",
        place = dir.display(),
        dir = word(dir),
        config = word(&Layout::clusterctl_config(dir)),
    )
}

/// A path as one word of a shell.
fn word(path: &Path) -> String {
    proto::text::shell_word(&path.to_string_lossy())
}
