//! Runs other programs of the machine.

use std::env;
use std::process::{Command, Stdio};

use anyhow::{Context, ensure};

/// Runs a program, and returns its output. It gets no input, so it cannot wait for an answer.
pub(crate) fn run(command: &mut Command) -> anyhow::Result<String> {
    let name = command.get_program().to_string_lossy().into_owned();
    let output = command.stdin(Stdio::null()).output().with_context(|| format!("cannot run {name}"))?;
    ensure!(
        output.status.success(),
        "{name} has failed: {}",
        String::from_utf8_lossy(&output.stderr).trim_end()
    );
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Fails unless the program is installed.
pub(super) fn require(program: &str, package: &str) -> anyhow::Result<()> {
    let places = env::var_os("PATH").unwrap_or_default();
    let is_installed = env::split_paths(&places).any(|place| place.join(program).exists());
    ensure!(is_installed, "{program} is not in PATH: install the package {package}");
    Ok(())
}
