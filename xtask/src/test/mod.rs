//! `cargo xtask test` runs all checks for a change, and prints how long each step takes. `cargo xtask nightly` runs the
//! same tests with more cases, and the slow tests.

mod dependencies;
mod jobs;
pub(crate) mod programs;
mod services;
mod times;

use std::env;
use std::path::Path;
use std::process::{Command, ExitCode};

use clap::Args;

use crate::{chaos, deb, packages, run, sim, tools};
use jobs::Job;
use times::Times;

/// The programs that tests start.
const STARTED: [&str; 6] =
    ["cadoled", "clusterctl", "cadole-s3", "cadole-portal", "cadole-sim", chaos::PROGRAM];

/// Runs all steps, and ends after the first one that fails. The last lines name the checks that were skipped.
///
/// # Errors
///
/// The error of the failed step.
pub(crate) fn run() -> anyhow::Result<ExitCode> {
    packages::ensure()?;
    packages::ensure_for_root()?;
    let mut times = Times::default();
    times.step("format", || run::cargo(&["fmt", "--all", "--check"], &[]))?;
    let mut skipped = times.step("dependencies", dependencies::check)?;
    let clippy = [
        "clippy",
        "--workspace",
        run::ANY_COMPILER,
        "--all-targets",
        "--all-features",
        "--",
        "-D",
        "warnings",
    ];
    times.step("clippy", || run::cargo(&clippy, &[]))?;
    let bin = times.step("build the programs", || run::build(run::Profile::Dev, &STARTED))?;
    tools::link_servers(&bin)?;
    tools::link_minio(&bin)?;
    tools::link_portal_modules(&bin)?;
    times.step("package the library and build services", || services::build(&bin))?;
    let programs = times.step("build the tests", programs::build)?;
    let jobs = others(&bin).into_iter().chain(programs::jobs(&programs, &[], &[])).collect();
    skipped.extend(times.step("tests, simulator, chaos", || jobs::run(jobs))?);
    eprintln!("{times}");
    skipped.iter().for_each(|line| eprintln!("{line}"));
    Ok(ExitCode::SUCCESS)
}

/// The jobs that run together with the tests.
fn others(bin: &Path) -> [Job; 4] {
    let mut examples = run::cargo_command();
    examples.args(["test", "--workspace", run::ANY_COMPILER, "--doc"]);
    let chaos = |seed: &[&str]| {
        let mut command = Command::new(bin.join(chaos::PROGRAM));
        command.args(["--minutes", "1.5"]).args(seed);
        command
    };
    // The simulator gets a lower priority, because clusters must respond in time.
    let mut simulator = run::words("nice -n 3");
    simulator.arg(bin.join("xtask")).args(["sim", "ci", "--program"]).arg(bin.join("cadole-sim"));
    [
        Job::new("examples in the documentation", examples),
        Job::new("chaos, fixed seed", chaos(&["--seed", "1"])),
        Job::new("chaos, fresh seed", chaos(&["--from", "current"])),
        Job::new("simulator", simulator),
    ]
}

#[derive(Debug, Args)]
pub(crate) struct Nightly {
    /// How long the simulator runs fresh seeds, in minutes.
    #[arg(long, default_value_t = 60)]
    minutes: u32,
}

/// Runs all tests with more cases than usual, including the slow ones, and then the simulator and the chaos test.
///
/// # Errors
///
/// The error of the failed step.
pub(crate) fn nightly(arguments: &Nightly) -> anyhow::Result<ExitCode> {
    packages::ensure()?;
    packages::ensure_for_root()?;
    packages::ensure_nightly()?;
    let bin = run::build(run::Profile::Dev, &STARTED)?;
    services::build(&bin)?;
    tools::link_servers(&bin)?;
    tools::link_minio(&bin)?;
    tools::link_portal_modules(&bin)?;
    tools::link_s3_clients(&bin)?;
    let documentation = ["doc", "--workspace", run::ANY_COMPILER, "--no-deps", "--all-features"];
    run::cargo(&documentation, &[("RUSTDOCFLAGS", "-D warnings")])?;
    deb::lint(&deb::build(run::Profile::Dev)?)?;
    let programs = programs::build()?;
    // Each night uses another seed, which repeats the run.
    let seed = sim::fresh_seed()?.to_string();
    let more = [
        ("PROPTEST_RNG_SEED", seed.as_str()),
        ("CADOLE_LOG_HISTORIES", "5000"),
        ("CADOLE_LOG_STEPS", "3"),
        ("CADOLE_LOG_SEED", &seed),
        ("CADOLE_HOSTILE_CASES", "20000"),
        ("CADOLE_POWER_CUTS", "50"),
        ("CADOLE_DISK_KILLS", "30"),
        ("CADOLE_CLUSTER_KILLS", "20"),
        ("CADOLE_RESTORES", "100"),
        ("CADOLE_NODE_PAIRS", "15"),
        ("CADOLE_LISTING_SEED", &seed),
        ("CADOLE_LISTING_CASES", "200"),
        ("CADOLE_OVERLOAD_SCALE", "10"),
    ];
    eprintln!("more cases: {}", more.map(|(name, value)| format!("{name}={value}")).join(" "));
    let skipped = jobs::run(programs::jobs(&programs, &["--include-ignored"], &more))?;
    let minutes = arguments.minutes.to_string();
    run::check(Command::new(env::current_exe()?).args(["sim", "--keep-going", "--minutes", &minutes]))?;
    run::check(Command::new(bin.join(chaos::PROGRAM)).args([
        "--minutes",
        "15",
        "--runs",
        "4",
        "--jobs",
        "2",
    ]))?;
    if rustix::process::geteuid().is_root() {
        chaos::plants()?;
    }
    skipped.iter().for_each(|line| eprintln!("{line}"));
    Ok(ExitCode::SUCCESS)
}
