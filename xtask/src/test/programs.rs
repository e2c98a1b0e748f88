//! The test programs that cargo builds. `cargo test` would run them one after another.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Context;
use serde::Deserialize;

use super::jobs::Job;
use crate::run;

/// The program whose tests start whole clusters. It takes the longest time, so it begins first.
const CLUSTERS: &str = "tests/clusters";

/// The modules of that program that take about half of its time.
const FIRST_HALF: [&str; 5] = ["s3::", "portal::", "released::", "rehearsal::", "monitoring::"];

/// A test program.
#[derive(Debug)]
pub(crate) struct Program {
    /// The directory of the package and the name of the target, such as `os/kv_model`.
    name: String,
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
    target: Option<Target>,
}

#[derive(Deserialize)]
struct Profile {
    test: bool,
}

#[derive(Deserialize)]
struct Target {
    name: String,
}

/// Crates whose unit tests are fast enough without optimisation, which would take most of their compile time.
const UNOPTIMISED: [&str; 6] =
    ["cadole-cadoled", "cadole-meta", "cadole-node", "cadole-sim", "cadole-sim-daemons", "cadole-sim-host"];

/// Builds all tests of the workspace.
///
/// # Errors
///
/// When a test does not compile.
pub(super) fn build() -> anyhow::Result<Vec<Program>> {
    let mut programs = build_these(&["--workspace", "--bins", "--test=*"])?;
    programs.extend(build_units(&["--workspace", "--lib"])?);
    Ok(programs)
}

/// Builds the unit tests that these arguments of cargo select. This is faster than [`build_these`].
///
/// # Errors
///
/// When a test does not compile.
pub(crate) fn build_units(targets: &[&str]) -> anyhow::Result<Vec<Program>> {
    let levels = UNOPTIMISED.map(|name| format!("--config=profile.dev.package.{name}.opt-level=0"));
    let all: Vec<&str> = targets.iter().copied().chain(levels.iter().map(String::as_str)).collect();
    build_these(&all)
}

/// Builds the tests that these arguments of cargo select.
///
/// # Errors
///
/// When a test does not compile.
pub(crate) fn build_these(targets: &[&str]) -> anyhow::Result<Vec<Program>> {
    let build = [&["test", "--no-run", run::ANY_COMPILER], targets].concat();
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
    let Message { executable: Some(executable), manifest_path: Some(manifest), target: Some(target), .. } =
        message
    else {
        return Ok(None);
    };
    if !message.profile.is_some_and(|profile| profile.test) {
        return Ok(None);
    }
    let dir = manifest.parent().context("a manifest lies in a directory")?.to_owned();
    let package = dir.file_name().unwrap_or_default().to_string_lossy();
    Ok(Some(Program { name: format!("{package}/{}", target.name), executable, dir }))
}

/// The jobs for these programs, with these arguments and variables. Programs that start clusters take the longest time,
/// and begin first.
pub(super) fn jobs(programs: &[Program], arguments: &[&str], variables: &[(&str, &str)]) -> Vec<Job> {
    let (clusters, others): (Vec<&Program>, _) =
        programs.iter().partition(|program| program.starts_clusters());
    let job = |program: &Program, name: &str, more: &[&str]| {
        let mut command = program.command();
        command.args(arguments).args(more).envs(variables.iter().copied());
        Job::new(name, command)
    };
    // With more than two clusters at a time, flushes would delay the heartbeats of nodes too much.
    let first: Vec<&str> = ["--test-threads=1"].into_iter().chain(FIRST_HALF).collect();
    let second: Vec<&str> = ["--test-threads=1"]
        .into_iter()
        .chain(FIRST_HALF.iter().flat_map(|module| ["--skip", module]))
        .collect();
    let halves = clusters.iter().flat_map(|program| {
        [job(program, "clusters, first half", &first), job(program, "clusters, second half", &second)]
    });
    halves.chain(others.iter().map(|program| job(program, &program.name, &[]))).collect()
}

impl Program {
    /// The command that runs the program as cargo would.
    pub(crate) fn command(&self) -> Command {
        let mut command = Command::new(&self.executable);
        command.current_dir(&self.dir).env("CARGO_MANIFEST_DIR", &self.dir);
        command
    }

    fn starts_clusters(&self) -> bool {
        self.name == CLUSTERS
    }
}
