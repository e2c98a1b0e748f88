//! `cadoled dev --temporary`: a cluster for one test, which leaves nothing behind, however the test ends.

use std::io::{self, Write};
use std::path::Path;
use std::{fs, thread};

use anyhow::Context;
use launcher::Shape;
use proto::Identity;
use rustix::process::Signal;
use tokio::sync::oneshot;

use super::{Supervisor, TENANT, bootstrap, stop_signal};

/// Runs the metadata servers and the storage nodes of a new cluster, until the standard input ends or a signal comes. Prints one line
/// when the cluster serves. `service.toml` then has the configuration of the tenant.
pub(super) fn run(dir: &Path, shape: &Shape) -> anyhow::Result<String> {
    fs::create_dir(dir).with_context(|| {
        format!(
            "cannot create {}: a temporary cluster needs a new directory, which it removes at its end",
            dir.display()
        )
    })?;
    let outcome = supervise(dir, shape);
    fs::remove_dir_all(dir).with_context(|| format!("cannot remove {}", dir.display()))?;
    outcome.map(|()| String::new())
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
    // A clean stop takes longer, and saves data that is removed next.
    supervisor.daemons.iter().for_each(|daemon| daemon.signal(Signal::KILL));
    outcome
}
