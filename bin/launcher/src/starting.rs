//! Waits for the notice with which a daemon tells its service manager that it serves: see sd_notify(3).

use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::Child;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};

use crate::Daemon;

/// Longest time that the daemons may take for their start.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The time between two looks whether a starting daemon has ended.
const POLL: Duration = Duration::from_millis(20);

/// Starts the daemons that are not running, and waits until each of them serves.
///
/// # Errors
///
/// When daemons do not serve. The error names all of them.
pub fn start(daemons: &[Daemon], program: &Path) -> anyhow::Result<()> {
    // The cluster's directory may be too deep for the address of a socket.
    let sockets = tempfile::tempdir().context("cannot make a temporary directory")?;
    let deadline = Instant::now() + TIMEOUT;
    let mut starting = Vec::new();
    // A gateway waits for the metadata servers, so all daemons start before the first one is awaited.
    for (number, daemon) in daemons.iter().enumerate() {
        let path = sockets.path().join(number.to_string());
        let socket =
            UnixDatagram::bind(&path).with_context(|| format!("cannot listen on {}", path.display()))?;
        let started = daemon.start_with(program, |command| {
            command.env("NOTIFY_SOCKET", &path);
        });
        starting.extend(started?.map(|child| (daemon, child, socket)));
    }
    let mut failures = Vec::new();
    for (daemon, child, socket) in &mut starting {
        if let Err(error) = wait_until_ready(child, socket, deadline) {
            failures.push(format!("{} {error}: {}", daemon.name(), daemon.end_of_log()));
        }
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

fn wait_until_ready(child: &mut Child, socket: &UnixDatagram, deadline: Instant) -> anyhow::Result<()> {
    socket.set_read_timeout(Some(POLL))?;
    let mut notice = [0; 256];
    loop {
        let is_ready = socket.recv(&mut notice).is_ok_and(|length| notice[..length].starts_with(b"READY=1"));
        if let Some(status) = child.try_wait()? {
            bail!("ended at its start ({status})");
        }
        if is_ready {
            return Ok(());
        }
        ensure!(Instant::now() < deadline, "runs, but does not serve after {} s", TIMEOUT.as_secs());
    }
}
