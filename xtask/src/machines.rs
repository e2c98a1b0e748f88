//! `cargo xtask machines` tests the packages on booted machines. The scenarios are in `tests/machines`.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, anyhow, ensure};
use clap::Args;
use clap::builder::PossibleValuesParser;
use prerequisites::{Prerequisite, Release};
use rustix::process::geteuid;
use support::{packages, run, tools};

use crate::deb;
use crate::release::folder;

const INSTALL: &str = "install";
const UPGRADE: &str = "upgrade";
/// The scenarios whose third machine has its own kernel.
pub(crate) const WITH_GUEST: [&str; 4] = ["pull", "hang", "power", "boot"];
/// Each planted fault, with the scenario that has to notice it.
pub(crate) const PLANTS: [(&str, &str); 3] =
    [("renewal", UPGRADE), ("stop-timeout", "hang"), ("nofail", "boot")];
/// The scenario of the upgrade follows the manual's notes for this release.
const UPGRADED: &str = "0.4.0";

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The scenarios. Default: install and upgrade, which need only containers.
    #[arg(value_name = "SCENARIO", value_parser = PossibleValuesParser::new([INSTALL, UPGRADE].into_iter().chain(WITH_GUEST)))]
    scenarios: Vec<String>,
    /// Take a fix out, and pass only if its scenario notices that.
    #[arg(long, conflicts_with = "scenarios", value_parser = PLANTS.map(|(plant, _)| plant))]
    plant: Option<String>,
}

pub(crate) fn run(arguments: &Arguments) -> anyhow::Result<()> {
    if let Some(plant) = &arguments.plant {
        return run::check(&mut with_plant(plant)?);
    }
    let mut scenarios: Vec<&str> = arguments.scenarios.iter().map(String::as_str).collect();
    if scenarios.is_empty() {
        scenarios = vec![INSTALL, UPGRADE];
    }
    run_all(&scenarios)
}

/// The step of `cargo xtask test`. Returns a line if it has left out a scenario.
pub(crate) fn check() -> anyhow::Result<Option<String>> {
    let excuse = |prerequisite: Prerequisite, check: &str, reason: &str| {
        prerequisite.excuse(check, reason).map(Some).map_err(anyhow::Error::msg)
    };
    if !geteuid().is_root() {
        return excuse(Prerequisite::Root, "cargo xtask machines", "containers need root");
    }
    if !released()?.exists() {
        run_all(&[INSTALL])?;
        let reason = format!("the programs of {UPGRADED} are missing");
        return excuse(Prerequisite::ReleasedVersions, "cargo xtask machines upgrade", &reason);
    }
    run_all(&[INSTALL, UPGRADE])?;
    Ok(None)
}

/// The command of one scenario, after everything is built for it.
pub(crate) fn alone(scenario: &str) -> anyhow::Result<Command> {
    command(scenario, &prepare(&[scenario])?)
}

/// The command that succeeds if a planted fault is noticed.
pub(crate) fn with_plant(plant: &str) -> anyhow::Result<Command> {
    let (_, scenario) =
        PLANTS.into_iter().find(|(name, _)| *name == plant).context("there is no such fault")?;
    let mut command = alone(scenario)?;
    command.args(["--plant", plant]);
    Ok(command)
}

fn run_all(scenarios: &[&str]) -> anyhow::Result<()> {
    let packages = prepare(scenarios)?;
    for scenario in scenarios {
        let status = command(scenario, &packages)?.status().context("cannot start unshare")?;
        ensure!(
            status.success(),
            "the scenario has failed: repeat it with `cargo xtask machines {scenario}`"
        );
    }
    Ok(())
}

/// Installs the tools, and returns the directory with the new packages.
fn prepare(scenarios: &[&str]) -> anyhow::Result<PathBuf> {
    ensure!(geteuid().is_root(), "containers and loop devices need root: use sudo");
    ensure!(
        !scenarios.contains(&UPGRADE) || released()?.exists(),
        "the programs of {UPGRADED} are missing: {}",
        Prerequisite::ReleasedVersions.remedy()
    );
    packages::ensure_for_root()?;
    packages::install([&packages::CONTAINERS])?;
    // The scenarios have no way out of their network, so Debian is installed before.
    let mut images = python("images.py")?;
    images.arg("container");
    if scenarios.iter().any(|scenario| WITH_GUEST.contains(scenario)) {
        packages::install([&packages::QEMU])?;
        images.arg("guest");
    }
    run::check(&mut images)?;
    deb::build_for_tests()
}

fn released() -> anyhow::Result<PathBuf> {
    let release = Release::of_version(UPGRADED).ok_or_else(|| anyhow!("{UPGRADED} is not a release"))?;
    Ok(folder::directory()?.join(release.folder()))
}

fn python(script: &str) -> anyhow::Result<Command> {
    let mut python = Command::new(tools::PYTHON);
    python.arg("-B").arg(run::root()?.join("tests/machines").join(script));
    Ok(python)
}

fn command(scenario: &str, packages: &Path) -> anyhow::Result<Command> {
    let python = python("__main__.py")?;
    let mut command = folder::isolated();
    command.arg(python.get_program()).args(python.get_args());
    command.arg(scenario).arg("--packages").arg(packages).arg("--released").arg(released()?);
    Ok(command)
}
