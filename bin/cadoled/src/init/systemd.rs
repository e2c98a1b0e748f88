//! Starts the units of the package, and restarts them when their configuration has changed.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context;

use super::files::Files;
use crate::setup::tools;

/// Runs `systemctl`, and returns its output.
pub(crate) fn systemctl(arguments: &[&str]) -> anyhow::Result<String> {
    tools::run(Command::new("systemctl").args(arguments))
}

/// The unit of one daemon.
pub(crate) struct Unit {
    name: String,
    /// This file names the run of the daemon during which its configuration has changed. So a command that is interrupted before
    /// the restart makes it when it is repeated, unless the operator has done so meanwhile.
    outdated: PathBuf,
}

impl Unit {
    /// The unit `cadole-ROLE`. `None` on a machine without systemd.
    pub(crate) fn of(files: &Files, role: &str) -> Option<Self> {
        if !files.has_systemd() {
            return None;
        }
        let name = format!("cadole-{role}.service");
        Some(Self { outdated: Path::new("/run").join(format!("{name}.outdated")), name })
    }

    /// Makes the next [`start`](Self::start) restart a daemon that runs. It is called before the configuration changes.
    pub(crate) fn mark_outdated(&self) -> anyhow::Result<()> {
        fs::write(&self.outdated, self.run_id()?)
            .with_context(|| format!("cannot write {}", self.outdated.display()))
    }

    pub(crate) fn is_outdated(&self) -> bool {
        match fs::read_to_string(&self.outdated) {
            Ok(marked) => self.run_id().is_ok_and(|running| running == marked),
            Err(_) => false,
        }
    }

    /// systemd gives each start of a unit a new id.
    fn run_id(&self) -> anyhow::Result<String> {
        systemctl(&["show", "--value", "--property", "InvocationID", &self.name])
    }

    /// Enables the unit, and has it run with its present configuration. Returns false if it did so already.
    pub(crate) fn start(&self) -> anyhow::Result<bool> {
        let name = &self.name;
        systemctl(&["--quiet", "enable", name])?;
        if !self.is_outdated() && systemctl(&["--quiet", "is-active", name]).is_ok() {
            return Ok(false);
        }
        systemctl(&["restart", name])
            .with_context(|| format!("{name} did not start: see `journalctl --unit {name}`"))?;
        Ok(true)
    }
}
