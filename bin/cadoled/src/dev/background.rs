//! `cadoled dev --background` and `cadoled dev stop`.
//!
//! A user with one terminal, or a script, needs a command that returns once the cluster serves. A shell's `&` returns at once, and
//! says nothing if the start fails. So the command starts a second `cadoled dev` as the supervisor, and reads its log until it is ready.

use std::ffi::OsString;
use std::fs;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use launcher::{Daemon, Layout};

use super::{all_daemons, vault, word};

/// The time between two looks at the supervisor's log. A pipe would need no polling, but would break when this command ends.
const POLL: Duration = Duration::from_millis(50);
/// The supervisor gives each step of its start a minute, and a vault doubles the steps. A longer start means that the supervisor hangs.
const START_TIMEOUT: Duration = Duration::from_mins(10);

/// The line with which a supervisor in the background ends its message that the cluster is ready.
pub(super) fn last_line(dir: &Path) -> String {
    format!("it runs in the background; to stop it: cadoled dev --dir {} stop", word(dir))
}

/// Starts a supervisor with the arguments of this process. Returns its messages when the cluster serves.
pub(super) fn start(dir: &Path) -> anyhow::Result<String> {
    fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    let supervisor = Daemon::supervisor(dir);
    let earlier_bytes = fs::read(supervisor.log()).map_or(0, |log| log.len());
    let mut command = Command::new(std::env::current_exe()?);
    for argument in std::env::args_os().skip(1) {
        command.arg(if argument == "--background" { OsString::from("--detached") } else { argument });
    }
    // A later Ctrl-C in the terminal must not reach the supervisor.
    let mut child = supervisor.spawn(command.process_group(0))?;
    let began = Instant::now();
    loop {
        // The log is read second, so that it has the last words of a supervisor that has ended.
        let has_ended = child.try_wait()?.is_some();
        let log = fs::read(supervisor.log())?;
        let messages = String::from_utf8_lossy(log.get(earlier_bytes..).unwrap_or_default());
        ensure!(!has_ended, "the cluster has not started:\n{}", messages.trim_end());
        if messages.contains(&last_line(dir)) {
            return Ok(messages.trim_end().to_owned());
        }
        if began.elapsed() > START_TIMEOUT {
            bail!(
                "the cluster is not ready after {} minutes; to stop it: cadoled dev --dir {} stop\n{}",
                START_TIMEOUT.as_secs() / 60,
                word(dir),
                messages.trim_end()
            );
        }
        std::thread::sleep(POLL);
    }
}

/// Stops the supervisor and all daemons, whether they run in the background or in a terminal.
pub(super) fn stop(dir: &Path) -> anyhow::Result<String> {
    let mut daemons = all_daemons(dir)?;
    let second_site = vault::directory(dir);
    if Layout::exists(&second_site) {
        daemons.extend(all_daemons(&second_site)?);
    }
    Daemon::supervisor(dir).stop()?;
    // Daemons outlive a supervisor that was killed, and `start` runs them without one.
    launcher::stop(&daemons)?;
    Ok(format!("the cluster is stopped; its data stays under {}", dir.display()))
}
