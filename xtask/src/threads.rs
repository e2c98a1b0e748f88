//! `cargo xtask threads` runs the code that threads share under the schedules of Loom. The checks are in `sim/threads`.

use std::process::Command;

use clap::Args;
use support::run;

use crate::standalone::THREADS;

/// Each further preemption takes about ten times as long.
const PREEMPTIONS: u8 = 2;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Run only the checks with this text in their names.
    filter: Option<String>,
    /// The most preemptions in a schedule, for the checks that cannot try all schedules.
    #[arg(long, value_name = "COUNT", default_value_t = PREEMPTIONS)]
    preemptions: u8,
}

pub(crate) fn run(arguments: &Arguments) -> anyhow::Result<()> {
    run::check(checker(arguments.preemptions)?.args(&arguments.filter))
}

/// Checks the format and the lints of the workspace, and runs all checks.
pub(crate) fn test() -> anyhow::Result<()> {
    run::cargo(&["fmt", "--check", "--all", "--manifest-path", &THREADS.manifest()], &[])?;
    // `--all-targets` would add the unit tests in the product's files, which need the real libraries.
    run::check(THREADS.cargo("clippy")?.args(["--quiet", "--workspace", "--", "-D", "warnings"]))?;
    run::check(&mut checker(PREEMPTIONS)?)
}

/// The command that runs all checks.
pub(crate) fn checker(preemptions: u8) -> anyhow::Result<Command> {
    let mut command = THREADS.program()?;
    command.arg(preemptions.to_string());
    Ok(command)
}
