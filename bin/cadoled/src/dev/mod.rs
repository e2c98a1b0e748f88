//! `cadoled dev`: a cluster of separate processes on loopback, for development and tests.

mod bootstrap;
mod gateway;
mod layout;
pub mod ports;
mod process;
mod restarts;

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, ExitStatus};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use clap::{Args, Subcommand};
use proto::Level;
use rustix::fs::{FlockOperation, flock};

pub use bootstrap::{bootstrap, connect};
pub use gateway::Access;
pub use layout::{Layout, MetaServer, S3Gateway, Shape, StorageNode};
pub use process::Daemon;
use restarts::Restarts;

/// The tenant of a new development cluster.
pub const TENANT: &str = "demo";
/// The bucket of a new development cluster.
pub const BUCKET: &str = "files";
/// The profile of a new development cluster.
pub const PROFILE: &str = "rs-4-2";

/// The arguments of `cadoled dev`.
#[derive(Debug, Args)]
pub struct Arguments {
    /// Directory of the cluster.
    #[arg(long, default_value = ".cadole/dev", global = true)]
    dir: PathBuf,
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
    /// Kill daemons with SIGKILL: meta-1, node-3, s3-1, rack-2, metas, nodes, gateways, all.
    Kill {
        /// Names of the daemons.
        #[arg(required = true)]
        names: Vec<String>,
    },
    /// Start daemons that are not running.
    Start {
        /// Names of the daemons.
        #[arg(required = true)]
        names: Vec<String>,
    },
    /// List the daemons and show which of them are running.
    Ps,
}

/// Carries out the command and returns the text to print.
///
/// # Errors
///
/// When the cluster cannot be started, or does not exist.
pub fn run(arguments: &Arguments) -> anyhow::Result<String> {
    let dir = std::path::absolute(&arguments.dir)?;
    match &arguments.command {
        None | Some(Command::Up) => up(&dir, &arguments.shape.shape()),
        Some(Command::Kill { names }) => {
            let daemons = select(&dir, names)?;
            daemons.iter().try_for_each(Daemon::kill)?;
            Ok(listed("killed", &daemons))
        }
        Some(Command::Start { names }) => {
            let daemons = select(&dir, names)?;
            let program = std::env::current_exe()?;
            for daemon in &daemons {
                daemon.start(&program)?;
            }
            Ok(listed("started", &daemons))
        }
        Some(Command::Ps) => {
            let line = |daemon: &Daemon| match daemon.pid() {
                Some(pid) => format!("{:<8} runs as process {pid}", daemon.name()),
                None => format!("{:<8} does not run", daemon.name()),
            };
            Ok(select(&dir, &["all".to_owned()])?.iter().map(line).collect::<Vec<_>>().join("\n"))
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
            base_port: self.base_port,
            log: self.log.clone(),
            suspect_after_ms: 3_000,
            down_after_ms: 15_000,
            snapshot_every_entries: 20_000,
        }
    }
}

fn select(dir: &Path, names: &[String]) -> anyhow::Result<Vec<Daemon>> {
    let layout = Layout::open(dir)?;
    let mut daemons = Vec::new();
    for name in names {
        daemons.extend(layout.select(name)?.iter().map(|name| Daemon::new(dir, name)));
    }
    Ok(daemons)
}

fn listed(what: &str, daemons: &[Daemon]) -> String {
    format!("{what}: {}", daemons.iter().map(Daemon::name).collect::<Vec<_>>().join(" "))
}

fn up(dir: &Path, shape: &Shape) -> anyhow::Result<String> {
    fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    let lock = File::options().create(true).truncate(false).write(true).open(dir.join("lock"))?;
    if flock(&lock, FlockOperation::NonBlockingLockExclusive).is_err() {
        bail!(
            "another `cadoled dev` is running the cluster in {}: stop it first, or choose another --dir",
            dir.display()
        );
    }
    let layout = Layout::open_or_make(dir, shape)?;
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    runtime.block_on(supervise(dir, &layout))?;
    drop(lock);
    Ok(String::new())
}

async fn supervise(dir: &Path, layout: &Layout) -> anyhow::Result<()> {
    let mut supervisor = Supervisor::start(dir, layout)?;
    let outcome = tokio::select! {
        biased;
        () = stop_signal() => Ok(()),
        outcome = supervisor.run(dir, layout) => outcome,
    };
    eprintln!("stopping the cluster; its data stays under {}", dir.display());
    drop(supervisor);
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
    program: PathBuf,
    daemons: Vec<Daemon>,
    children: Vec<(String, Child)>,
    restarts: Restarts,
}

impl Supervisor {
    fn start(dir: &Path, layout: &Layout) -> anyhow::Result<Self> {
        let program = std::env::current_exe().context("cannot find the path of this program")?;
        let names = layout.select("all")?;
        let mut supervisor = Self {
            program,
            daemons: names.iter().map(|name| Daemon::new(dir, name)).collect(),
            children: Vec::new(),
            restarts: Restarts::default(),
        };
        // Gateways start when the cluster serves.
        for name in [layout.select("metas")?, layout.select("nodes")?].concat() {
            supervisor.start_one(&Daemon::new(dir, &name))?;
        }
        Ok(supervisor)
    }

    /// Starts a daemon unless it is running.
    fn start_one(&mut self, daemon: &Daemon) -> anyhow::Result<()> {
        if let Some(child) = daemon.start(&self.program)? {
            self.children.push((daemon.name().to_owned(), child));
        }
        Ok(())
    }

    /// Bootstraps the cluster if necessary and prints how to use it. Then reports daemons that end and restarts those
    /// that failed.
    async fn run(&mut self, dir: &Path, layout: &Layout) -> anyhow::Result<()> {
        {
            let bootstrapping = bootstrap::bootstrap(dir, layout);
            tokio::pin!(bootstrapping);
            loop {
                tokio::select! {
                    biased;
                    outcome = &mut bootstrapping => break outcome?,
                    () = tokio::time::sleep(Duration::from_millis(500)) => self.fail_when_one_ended(dir)?,
                }
            }
        }
        let s3 = self.start_gateways(dir, layout).await?;
        // The parent process may have closed its end of the pipe.
        let _ = writeln!(std::io::stdout(), "{}", commands(dir, &s3));
        loop {
            tokio::time::sleep(Duration::from_millis(500)).await;
            for (name, status) in self.ended() {
                let log = Daemon::new(dir, &name).log();
                let then = match self.restarts.ended(&name, status, Instant::now()) {
                    Some(pause) => {
                        format!("it failed ({status}), and restarts in {} s", pause.as_secs())
                    }
                    None => format!("start it again: cadoled dev --dir {} start {name}", dir.display()),
                };
                eprintln!("{name} has ended; its log: {}; {then}", log.display());
            }
            for name in self.restarts.due(Instant::now()) {
                if let Err(error) = self.start_one(&Daemon::new(dir, &name)) {
                    eprintln!("{error:#}");
                }
            }
        }
    }

    /// Starts the S3 gateways if their program is installed and the cluster's level has S3. Returns a paragraph that says how
    /// to reach them, or why none runs.
    async fn start_gateways(&mut self, dir: &Path, layout: &Layout) -> anyhow::Result<String> {
        let level = Level::from_wire(connect(dir, layout).await?.admin().upgrade().await?.level);
        if level < Level::S3 {
            return Ok(format!(
                "no S3 gateway runs: S3 needs level {}, and the cluster has reached level {level}. To get one, type\n\
                 \x20 clusterctl upgrade finalize\n\
                 and then stop and start `cadoled dev`. Older versions cannot open the cluster after that.\n\n",
                Level::S3
            ));
        }
        let program = process::gateway_beside(&self.program);
        if !program.exists() {
            return Ok(format!("no S3 gateway runs: {} is not installed.\n\n", program.display()));
        }
        let access = Access::open_or_make(dir, layout).await?;
        for gateway in &layout.gateways {
            self.start_one(&Daemon::new(dir, &gateway.name))?;
        }
        let daemon = Daemon::new(dir, &access.gateway);
        self.start_one(&daemon)?;
        if !self.daemons.iter().any(|known| known.name() == daemon.name()) {
            self.daemons.push(daemon);
        }
        while !access.is_served() {
            self.fail_when_one_ended(dir)?;
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        Ok(access.commands())
    }

    fn fail_when_one_ended(&mut self, dir: &Path) -> anyhow::Result<()> {
        match self.ended().first() {
            None => Ok(()),
            Some((name, _)) => {
                let log = Daemon::new(dir, name).log();
                let text = fs::read_to_string(&log).unwrap_or_default();
                let last = text.lines().last().unwrap_or("(its log is empty)");
                bail!("{name} ended while the cluster was starting: {last}\nits log: {}", log.display())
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
        use rustix::process::Signal;
        // Storage nodes stop first, while the metadata servers still answer them. Then all metadata servers stop.
        let (metas, nodes): (Vec<_>, Vec<_>) =
            self.daemons.iter().partition(|daemon| daemon.name().starts_with("meta-"));
        for group in [nodes, metas] {
            group.iter().for_each(|daemon| daemon.signal(Signal::TERM));
            for daemon in group {
                if let Err(error) = daemon.stop() {
                    eprintln!("{error:#}");
                }
            }
        }
        self.ended();
    }
}

fn commands(dir: &Path, s3: &str) -> String {
    let programs = std::env::current_exe().ok().and_then(|cadoled| cadoled.parent().map(Path::to_path_buf));
    let path = programs.map(|programs| format!(" PATH=\"{}:$PATH\"", programs.display())).unwrap_or_default();
    format!(
        "the cluster is ready; its data is under {dir}\n\n\
         try, in another terminal:\n\
         \x20 export CADOLE_CONFIG=\"{config}\"{path}\n\
         \x20 clusterctl status\n\
         \x20 clusterctl object put README.md {BUCKET}/README.md\n\
         \x20 clusterctl object explain {BUCKET}/README.md\n\
         \x20 cadoled dev --dir {dir} kill rack-2\n\
         \x20 clusterctl object get {BUCKET}/README.md -\n\
         \x20 cadoled dev --dir {dir} start rack-2\n\n\
         {s3}Ctrl-C stops it.",
        dir = dir.display(),
        config = Layout::clusterctl_config(dir).display(),
    )
}
