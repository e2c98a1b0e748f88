//! `cadoled dev --temporary`: a cluster for one test, which leaves nothing behind, however the test ends.
//!
//! A test runner ends a test that hangs with SIGKILL to its process group, which the supervisor does not survive. So a *cleaner* in
//! a group of its own waits for the supervisor's end, and then removes the daemons and their files.

use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::{fs, thread};

use anyhow::{Context, ensure};
use launcher::{Daemon, Layout, Shape};
use proto::Identity;
use tokio::sync::oneshot;

use super::{Access, Supervisor, TENANT, bootstrap, stop_signal};

/// An empty file of this name marks a directory that may be removed.
const MARK: &str = "temporary";

/// Runs the metadata servers and the storage nodes of a new cluster, until the standard input ends or a signal comes. Prints one line
/// when the cluster serves. `service.toml` then has the configuration of the tenant.
pub(super) fn run(dir: &Path, shape: &Shape) -> anyhow::Result<String> {
    fs::create_dir(dir).with_context(|| {
        format!(
            "cannot create {}: a temporary cluster needs a new directory, which it removes at its end",
            dir.display()
        )
    })?;
    fs::write(dir.join(MARK), "").with_context(|| format!("cannot write to {}", dir.display()))?;
    let outcome = start_cleaner(dir).map(|cleaner| (supervise(dir, shape), cleaner));
    clean_up(dir)?;
    let (outcome, mut cleaner) = outcome?;
    // This closes its standard input first.
    cleaner.wait()?;
    outcome.map(|()| String::new())
}

fn start_cleaner(dir: &Path) -> anyhow::Result<Child> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["dev", "--dir"]).arg(dir).arg("clean-up").process_group(0);
    // A test runner waits until all processes have closed its pipes.
    command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
    command.spawn().context("cannot start the process that cleans up")
}

/// The cleaner. Only the supervisor has the other end of its standard input.
pub(super) fn clean_up_at_end_of_input(dir: &Path) -> anyhow::Result<String> {
    ensure!(dir.join(MARK).exists(), "{} is no temporary cluster", dir.display());
    drop(io::copy(&mut io::stdin(), &mut io::sink()));
    clean_up(dir).map(|()| String::new())
}

/// A clean stop would take longer, and save data that is removed next.
fn clean_up(dir: &Path) -> anyhow::Result<()> {
    if !dir.join(MARK).exists() {
        return Ok(());
    }
    launcher::kill_all_in(dir)?;
    fs::remove_dir_all(dir).with_context(|| format!("cannot remove {}", dir.display()))
}

/// Sets a gateway up unless the cluster has one, starts it, and waits until it serves.
pub(super) fn add_gateway(dir: &Path) -> anyhow::Result<String> {
    ensure!(
        dir.join(MARK).exists(),
        "{} is no temporary cluster: `cadoled dev` starts the gateway of any other",
        dir.display()
    );
    let cadoled = std::env::current_exe()?;
    let program = cadoled.with_file_name("cadole-s3");
    ensure!(
        program.exists(),
        "{} is not installed: the gateway has to lie beside cadoled",
        program.display()
    );
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let access = runtime.block_on(Access::open_or_make(dir, &Layout::open(dir)?))?;
    let gateway = Daemon::new(dir, &access.gateway);
    if !gateway.is_alive() {
        launcher::start(&[gateway], &cadoled)?;
    }
    Ok(format!(
        "{} serves at http://{}; the settings of S3 clients: . {}",
        access.gateway,
        access.address,
        access.variables.display()
    ))
}

fn supervise(dir: &Path, shape: &Shape) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut supervisor = Supervisor::open(dir, shape)?;
    let layout = supervisor.layout.clone();
    layout.installer(dir)?.client(dir.join("service.toml"), &Identity::Tenant(TENANT.parse()?), TENANT)?;
    let (open, closed) = oneshot::channel::<()>();
    thread::spawn(move || {
        drop(io::copy(&mut io::stdin(), &mut io::sink()));
        drop(open);
    });
    let serve = async {
        supervisor.start_servers(bootstrap(dir, &layout)).await?;
        writeln!(io::stdout(), "the cluster is ready; its data is under {}", dir.display())?;
        std::future::pending().await
    };
    let outcome = runtime.block_on(async {
        tokio::select! {
            biased;
            () = stop_signal() => Ok(()),
            _ = closed => Ok(()),
            outcome = serve => outcome,
        }
    });
    // Otherwise the supervisor would wait for a clean stop of each daemon when it is dropped.
    launcher::kill_all_in(dir)?;
    outcome
}
