//! Developer commands: `cargo xtask demo`, `dev`, `build`, `deb`, `manual`, `release`, `check`, `test`, `nightly`, `sim`, `chaos`, `bench`.

// A command-line tool: it runs processes and reads files and clocks.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

mod chaos;
mod deb;
mod demo;
mod machines;
mod manual;
mod model;
mod mutants;
mod nightly;
mod release;
mod s3_tests;
mod standalone;
mod test;
mod threads;

use std::path::Path;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use support::{packages, rocksdb, run};

#[derive(Debug, Parser)]
#[command(name = "cargo xtask", about = "Developer commands of Cadole.")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start a cluster, store a real directory tree, kill a rack, read everything back, repair, compare.
    Demo(demo::Arguments),
    /// Run a development cluster in the foreground until Ctrl-C.
    Dev {
        /// Also run a second site, which is the vault of the first.
        #[arg(long)]
        vault: bool,
    },
    /// Build the daemon, the operators' tool and the S3 gateway.
    Build {
        /// Compile the programs as operators install them. They are faster, but building takes much longer.
        #[arg(long)]
        release: bool,
    },
    /// Build the Debian packages `cadole`, `cadole-client`, `cadole-chaos` and `cadole-dbg`.
    Deb {
        /// Package the programs as the tests compile them. They are slower, but building takes much less time.
        #[arg(long)]
        quick: bool,
    },
    /// Render the manual as a site with search, check its links, and print the address of its first page.
    Manual,
    /// Make the files of a release: packages, archive, bill of materials, checksums, and the folder for later tests.
    Release(release::Arguments),
    /// Build the programs and the stored data of released versions from their commits, for the tests that need them.
    RebuildRelease(release::rebuild::Arguments),
    /// Check that the libraries have the whole public API of the last release.
    Api(test::api::Arguments),
    /// Check a change in minutes: format, clippy, and the quick tests of the changed crates and their dependents.
    Check(test::check::Arguments),
    /// Run some tests, or without a filter all checks: format, Python, manual, dependencies, clippy, API, model, threads, tests, simulator, chaos, machines.
    Test(test::Arguments),
    /// Run the slow tests as jobs of under ten minutes, beginning with those whose last pass is the oldest.
    Nightly(nightly::Arguments),
    /// Run whole clusters under faults in the simulator. The default is one minute of fresh seeds.
    Sim(Box<simdriver::Arguments>),
    /// Try every order of the steps in a shard's life, in a small model. `--help` has the options.
    #[command(disable_help_flag = true)]
    Model {
        #[arg(allow_hyphen_values = true, trailing_var_arg = true)]
        arguments: Vec<std::ffi::OsString>,
    },
    /// Try the schedules of threads in the ring of a disk, the pool of buffers, group commit and the queues of tenants.
    Threads(threads::Arguments),
    /// Run a cluster of the real programs under a seeded schedule of faults. `--help` has the options.
    #[command(disable_help_flag = true)]
    Chaos {
        #[arg(allow_hyphen_values = true, trailing_var_arg = true)]
        arguments: Vec<std::ffi::OsString>,
    },
    /// Plant bugs in a copy of `os` and of the gateway, and check that the chaos test finds them.
    ChaosPlants,
    /// Install the packages on booted Debian machines by the manual, and run each unit under systemd. This needs root.
    Machines(machines::Arguments),
    /// Plant small faults in a copy of the production code, and check whether the simulator notices them.
    Mutants(mutants::Arguments),
    /// List the branches in the code for shards that no seed takes, each with the test that does.
    Reach(mutants::reach::Arguments),
    /// Generate the Rust code of the messages after a change of `proto/schema`.
    Messages,
    /// Run a measurement.
    Bench(benchdriver::Arguments),
    /// Run Ceph's S3 test suite against a gateway, and compare the results with the known ones.
    S3Tests(s3_tests::Arguments),
    /// Install missing Debian packages.
    Packages,
}

fn main() -> ExitCode {
    if rocksdb::compiler::is_asked_for() {
        return rocksdb::compiler::run();
    }
    execute(Arguments::parse().command).unwrap_or_else(|error| {
        eprintln!("xtask: {error:#}");
        ExitCode::FAILURE
    })
}

fn execute(command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::Demo(arguments) => demo::run(&arguments)?,
        Command::Dev { vault } => dev(vault)?,
        Command::Build { release } => build(release)?,
        Command::Deb { quick } => {
            deb::build(if quick { run::Profile::Packaged } else { run::Profile::Release })?;
        }
        Command::Manual => in_workspace(|_| manual::run())?,
        Command::Release(arguments) => in_workspace(|_| release::run(&arguments))?,
        Command::RebuildRelease(arguments) => in_workspace(|_| release::rebuild::run(&arguments))?,
        Command::Api(arguments) => in_workspace(|_| test::api::run(&arguments))?,
        Command::Check(arguments) => in_workspace(|_| test::check::run(&arguments))?,
        Command::Test(arguments) => in_workspace(|here| test::run(&arguments, here))?,
        Command::Nightly(arguments) => in_workspace(|_| nightly::run(&arguments))?,
        Command::Sim(arguments) => return simdriver::run(&arguments),
        Command::Model { arguments } => {
            let has_passed = model::checker()?.args(arguments).status()?.success();
            return Ok(if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE });
        }
        Command::Threads(arguments) => threads::run(&arguments)?,
        // The parser would swallow a leading `--`.
        Command::Chaos { .. } => return chaos::run(&std::env::args_os().skip(2).collect::<Vec<_>>()),
        Command::ChaosPlants => chaos::plants()?,
        Command::Machines(arguments) => machines::run(&arguments)?,
        Command::Mutants(arguments) => return mutants::run(&arguments),
        Command::Reach(arguments) => in_workspace(|_| mutants::reach::run(&arguments))?,
        Command::Messages => run::cargo(&["run", "--package", "cadole-messages"], &[])?,
        Command::Bench(arguments) => benchdriver::run(&arguments)?,
        Command::S3Tests(arguments) => return s3_tests::run(&arguments),
        Command::Packages => packages::ensure()?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Runs a command in the root of the workspace. It gets the directory in which it was typed.
fn in_workspace(command: impl FnOnce(&Path) -> anyhow::Result<()>) -> anyhow::Result<()> {
    let here = std::env::current_dir()?;
    std::env::set_current_dir(run::root()?)?;
    command(&here)
}

fn build(release: bool) -> anyhow::Result<()> {
    packages::ensure_compilers()?;
    let profile = if release { run::Profile::Release } else { run::Profile::Dev };
    println!("{}", run::build(profile, &run::INSTALLED)?.display());
    Ok(())
}

fn dev(vault: bool) -> anyhow::Result<()> {
    packages::ensure_compilers()?;
    let bin = run::build(run::Profile::Dev, &run::INSTALLED)?;
    // The terminal sends Ctrl-C to the supervisor, which stops the daemons and exits.
    run::check(std::process::Command::new(bin.join("cadoled")).arg("dev").args(vault.then_some("--vault")))
}
