//! The test programs that cargo builds. Each mutant starts single tests of them.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Context;
use serde::Deserialize;
use support::run;

/// A test program.
#[derive(Debug)]
pub(crate) struct Program {
    /// The directory of its package, from the root of the workspace.
    pub(super) package: String,
    executable: PathBuf,
    /// The working directory in which cargo would run it.
    dir: PathBuf,
}

/// A line of `cargo --message-format=json`.
#[derive(Deserialize)]
struct Message {
    executable: Option<PathBuf>,
    manifest_path: Option<PathBuf>,
    profile: Option<Profile>,
}

#[derive(Deserialize)]
struct Profile {
    test: bool,
}

/// Builds the tests that these arguments of cargo select.
///
/// # Errors
///
/// When a test does not compile.
pub(crate) fn build(targets: &[&str]) -> anyhow::Result<Vec<Program>> {
    let build = [&["test", "--no-run"], targets].concat();
    run::cargo(&build, &[])?;
    // Everything is already compiled, so this command only prints the paths of the programs.
    let mut again = run::cargo_command();
    let named = run::output(again.args(build).args(["--quiet", "--message-format=json"]))?;
    let mut programs = Vec::new();
    for line in named.lines() {
        programs.extend(program(line)?);
    }
    Ok(programs)
}

/// The program in a message of cargo. `None` for other messages.
fn program(line: &str) -> anyhow::Result<Option<Program>> {
    let message: Message = serde_json::from_str(line).with_context(|| format!("cargo said {line}"))?;
    let Message { executable: Some(executable), manifest_path: Some(manifest), .. } = message else {
        return Ok(None);
    };
    if !message.profile.is_some_and(|profile| profile.test) {
        return Ok(None);
    }
    let dir = manifest.parent().context("a manifest lies in a directory")?.to_owned();
    let root =
        dir.ancestors().find(|it| it.join("Cargo.lock").is_file()).context("a workspace has a lock file")?;
    let package = dir.strip_prefix(root)?.display().to_string();
    Ok(Some(Program { package, executable, dir }))
}

impl Program {
    /// The command that runs the program as cargo would.
    pub(crate) fn command(&self) -> Command {
        let mut command = Command::new(&self.executable);
        command.current_dir(&self.dir).env("CARGO_MANIFEST_DIR", &self.dir);
        command
    }
}
