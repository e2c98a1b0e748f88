//! `cargo xtask mutants`: finds small faults in production code that the simulator does not notice.
//!
//! [`planted`] makes a copy of the checkout with several thousand faults, each behind a switch, and compiles the copy once. The
//! [`first`] pass runs every [`check`] without a fault: it finds out which branches are taken, and where each fault would change
//! something. Then [`trial`] switches one fault on at a time, and runs those checks until one notices the fault.

mod check;
mod first;
mod planted;
mod programs;
pub(crate) mod reach;
mod report;
mod trial;

use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use simdriver::{pool, program::Program};
use support::packages;
use support::run::cores;
use support::stop::Stop;

use check::Check;
use first::FirstPass;
use planted::{Planted, Switches};
use trial::Trials;

/// Real time after which a seed is killed and counts as a crash.
const TIME_LIMIT: Duration = Duration::from_secs(60);

/// Plants small faults in a copy of the production code, and runs the simulator with each of them.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Number of faults to try, drawn from all.
    #[arg(long, default_value_t = 300)]
    count: usize,
    /// Only faults in files whose path has this text.
    #[arg(long, value_name = "TEXT", default_value = "")]
    only: String,
    /// Only faults that earlier runs have left unnoticed.
    #[arg(long)]
    survivors: bool,
    /// Only faults that no earlier run has tried. With `--survivors`, both kinds.
    #[arg(long)]
    untried: bool,
    /// Number of seeds in the first pass, without a fault.
    #[arg(long, default_value_t = 200)]
    seeds: u64,
    /// CPU seconds for each fault.
    #[arg(long, value_name = "SECONDS", default_value_t = 300)]
    budget: u64,
    /// Skip the unit tests, to see what the simulator notices by itself.
    #[arg(long)]
    without_tests: bool,
    /// Only measure which branches the seeds reach.
    #[arg(long)]
    reach: bool,
    /// Number of concurrent checks. The default is the number of cores.
    #[arg(long)]
    jobs: Option<usize>,
}

/// Plants the faults, runs the checks, and prints the results.
///
/// # Errors
///
/// When the copy does not compile, or the simulator cannot be started.
pub(crate) fn run(arguments: &Arguments) -> anyhow::Result<ExitCode> {
    packages::ensure_compilers()?;
    let planted = Planted::build(Switches::Faults)?;
    let program = Program::of(&planted.simulator, TIME_LIMIT, &Stop::on_signals()?);
    let jobs = arguments.jobs.unwrap_or_else(cores);
    let mut checks = Check::seeds(arguments.seeds);
    if !arguments.without_tests && !arguments.reach {
        checks.extend(Check::tests(&planted)?);
    }
    let first = FirstPass::run(&program, &planted, checks, jobs)?;
    report::reach(&planted, &first)?;
    if arguments.reach {
        return Ok(ExitCode::SUCCESS);
    }
    let budget = Duration::from_secs(arguments.budget);
    let mut trials = Trials::new(&planted, &first, arguments, program.stop())?;
    pool::run(jobs, &mut trials, &|fault| trial::run(&program, fault, budget))?;
    report::trials(&trials.end());
    Ok(ExitCode::SUCCESS)
}
