//! `cargo xtask sim` runs the simulator, `cadole-sim`, with many seeds at once.
//!
//! Each seed runs in its own process, with as many processes at a time as there are cores. The crate `sim` defines the
//! meaning of a seed. This module chooses the seeds, and reports the results.
//!
//! [`case`] contains the options for one process, [`program`] and [`process`] run it, [`simreport`] is its result, and
//! [`pool`] runs many. Based on these, there is a file for each task of a developer: [`mod@campaign`], [`replay`],
//! [`mod@search`], [`shrink`] (with its algorithm in [`minimize`]), [`plants`] (with [`hunt`]), [`coverage`], and [`mod@ci`].

// Part of a command-line tool: it runs processes and reads files and clocks.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

mod campaign;
pub mod case;
mod ci;
mod commit;
mod coverage;
mod failure;
mod hunt;
mod minimize;
mod plants;
pub mod pool;
pub mod process;
pub mod program;
pub mod progress;
mod replay;
mod search;
mod seeds;
mod shrink;
mod summary;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};
use support::run::{Profile, cores};
use support::stop::Stop;

use campaign::Campaign;
use case::Case;
use commit::Commit;
use hunt::Until;
pub use plants::PLANT_PARTS;
use program::Program;
use seeds::{SeedRange, Seeds};

pub use failure::seeds_in_log as failed_seeds_in_log;
pub use seeds::fresh as fresh_seed;

/// The default duration of a campaign.
const CAMPAIGN: Duration = Duration::from_secs(60);
/// A seed that takes longer than this in real time has failed.
const TIME_LIMIT_S: u64 = 300;

/// Runs fresh seeds for a minute, unless seeds are selected.
#[derive(Debug, Args)]
#[command(after_help = "\
Exit status: 0 when every promise was kept; 4 when data were lost or wrong; 3 when something did not end or \
heal; 101 when a process ended by a bug; the worst of all seeds, in this order. 1 when the command itself \
failed, 2 when it was not understood, 130 after Ctrl-C.

In a campaign, seeds that end in 9 go beyond what the promises cover.")]
pub struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
    /// Continues after the first failure.
    #[arg(long)]
    keep_going: bool,
    /// Prints the summary as one line of JSON.
    #[arg(long)]
    json: bool,
    /// Saves the idle features and the rare situations of a campaign, for the command `coverage`.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["seed", "search", "plants"])]
    save_coverage: Option<PathBuf>,
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    change: Change,
    #[command(flatten)]
    look: ReplayOptions,
    #[command(flatten)]
    plants: Plants,
    #[command(flatten)]
    driving: DriverOptions,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Runs the checks for every change: determinism, the canary, and fixed seeds.
    Ci,
    /// Fails if these campaigns together have never reached a rare situation, or if a feature was idle in over a tenth of its seeds.
    Coverage {
        /// The files of --save-coverage.
        #[arg(required = true)]
        files: Vec<PathBuf>,
    },
}

/// The selection of seeds.
#[derive(Debug, Args)]
#[command(next_help_heading = "Which seeds")]
struct Selection {
    /// Runs one seed, and reports it in detail.
    #[arg(long, conflicts_with_all = ["seeds", "count", "minutes", "from_commit"])]
    seed: Option<u64>,
    /// Runs the seeds from A to B, without B.
    #[arg(long, value_name = "A..B", conflicts_with_all = ["count", "from_commit"])]
    seeds: Option<SeedRange>,
    /// Number of fresh seeds.
    #[arg(long)]
    count: Option<u64>,
    /// Runs fresh seeds for this time. Fractions are allowed.
    #[arg(long, value_parser = minutes)]
    minutes: Option<Duration>,
    /// Uses the seeds that belong to the commit instead of fresh ones.
    #[arg(long)]
    from_commit: bool,
    /// Searches for combinations of rare situations, by varying the runs that had some.
    #[arg(long, conflicts_with_all = ["seed", "seeds", "count", "from_commit", "plants"])]
    search: bool,
}

/// Changes to the plan of the seed.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "What is changed of what a seed means")]
struct Change {
    /// Allows more losses than the promises cover. Data may then be unreadable, but never wrong.
    #[arg(long)]
    beyond: bool,
    /// Changes a random stream: schedule, network, load or nemesis. Each number gives another one.
    #[arg(long, value_name = "STREAM:NUMBER")]
    vary: Vec<String>,
    /// Enables a planted bug, in a run of its recipe.
    #[arg(long, value_name = "NAME")]
    plant: Option<String>,
    /// Chooses the cluster, the load and the faults, such as small,storm-s=10,drain=2000.
    #[arg(long, value_name = "WORD,...")]
    recipe: Option<String>,
    /// Limits the number of client operations.
    #[arg(long, value_name = "COUNT")]
    operations: Option<u64>,
    /// Skips all faults after this number, as in the story.
    #[arg(long, value_name = "NUMBER")]
    faults: Option<u64>,
    /// Adds a feature, or injects a class of faults every few seconds, whatever the seed says.
    #[arg(long, value_name = "CLASS")]
    with: Vec<String>,
    /// Disables a feature or a class of faults.
    #[arg(long, value_name = "CLASS")]
    without: Vec<String>,
    /// Skips the faults with these numbers.
    #[arg(long, value_name = "NUMBER,...", value_delimiter = ',')]
    skip: Vec<u64>,
}

/// Options for examining one seed.
#[derive(Debug, Args)]
#[command(next_help_heading = "How one seed is looked at")]
struct ReplayOptions {
    /// Prints the story: messages, disk writes and failures.
    #[arg(long, requires = "seed")]
    trace: bool,
    /// Prints the story up to a line with this text.
    #[arg(long, value_name = "TEXT", requires = "seed")]
    until: Option<String>,
    /// Searches for fewer operations and faults with the same failure.
    #[arg(long, requires = "seed", conflicts_with_all = ["trace", "until"])]
    minimize: bool,
    /// Time limit of this search in seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 120, requires = "minimize")]
    budget: u64,
}

/// Options for planted bugs.
#[derive(Debug, Args)]
#[command(next_help_heading = "Planted bugs")]
struct Plants {
    /// Runs fresh seeds until each planted bug (or that of --plant) is found. --seed names the first one. With --count or
    /// --seeds, runs all these seeds with each bug, and prints how many find it.
    #[arg(long, conflicts_with = "minutes")]
    plants: bool,
    /// Takes only one of four parts of the planted bugs. Each part fits into a nightly job.
    #[arg(long, requires = "plants", conflicts_with = "plant", value_parser = clap::value_parser!(u32).range(1..=i64::from(PLANT_PARTS)))]
    part: Option<u32>,
}

/// Options for running the simulator.
#[derive(Debug, Args)]
#[command(next_help_heading = "How the simulator is driven")]
struct DriverOptions {
    /// Number of concurrent seeds. The default is the number of cores.
    #[arg(long, global = true)]
    jobs: Option<usize>,
    /// Kills a seed after this real time in seconds, and counts it as a crash.
    #[arg(long, value_name = "SECONDS", default_value_t = TIME_LIMIT_S, global = true)]
    time_limit: u64,
    /// Builds an optimised simulator, which takes minutes longer and runs half as many seeds again.
    #[arg(long, global = true, conflicts_with = "program")]
    optimized: bool,
    /// Uses this build of cadole-sim instead of building one.
    #[arg(long, value_name = "PATH", global = true)]
    program: Option<PathBuf>,
}

impl Selection {
    /// The first seed, and the number of seeds if it is limited.
    fn first_and_count(&self, commit: &Commit) -> anyhow::Result<(u64, Option<u64>)> {
        Ok(match &self.seeds {
            Some(SeedRange(range)) => (range.start, Some(range.end - range.start)),
            None if self.from_commit => (commit.seeds()?, self.count),
            None => (self.seed.map_or_else(seeds::fresh, Ok)?, self.count),
        })
    }
}

impl Change {
    fn case(&self, seed: u64) -> Case {
        Case {
            seed,
            beyond: self.beyond,
            vary: self.vary.clone(),
            plant: self.plant.clone(),
            recipe: self.recipe.clone(),
            with: self.with.clone(),
            without: self.without.clone(),
            skip: self.skip.clone(),
            faults: self.faults,
            operations: self.operations,
        }
    }
}

impl DriverOptions {
    fn program(&self) -> anyhow::Result<Program> {
        let (stop, limit) = (Stop::on_signals()?, Duration::from_secs(self.time_limit));
        match &self.program {
            Some(path) => Ok(Program::of(path, limit, &stop)),
            None if self.optimized => Program::build(Profile::Campaign, limit, &stop),
            None => Program::build(Profile::Dev, limit, &stop),
        }
    }

    fn jobs(&self) -> usize {
        self.jobs.unwrap_or_else(cores)
    }
}

fn minutes(text: &str) -> Result<Duration, String> {
    let minutes: f64 = text.parse().map_err(|_| format!("{text:?} is not a number of minutes"))?;
    Duration::try_from_secs_f64(minutes * 60.0).map_err(|error| error.to_string())
}

/// Executes the command. The exit status corresponds to the worst finding.
///
/// # Errors
///
/// When the simulator cannot be built or started, or does not accept its arguments.
pub fn run(arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let program = arguments.driving.program()?;
    let jobs = arguments.driving.jobs();
    match &arguments.command {
        Some(Command::Ci) => return ci::run(&program, jobs),
        Some(Command::Coverage { files }) => return coverage::run(&program, files),
        None => {}
    }
    if arguments.plants.plants {
        return find_plants(arguments, &program, jobs);
    }
    if arguments.selection.search {
        let time = arguments.selection.minutes.unwrap_or(CAMPAIGN);
        return search::run(&program, time, jobs);
    }
    match arguments.selection.seed {
        Some(seed) => look(arguments, &program, seed),
        None => campaign(arguments, &program, jobs),
    }
}

fn find_plants(arguments: &Arguments, program: &Program, jobs: usize) -> anyhow::Result<ExitCode> {
    let change = &arguments.change;
    let mut bugs = plants::select(program, change.plant.as_deref(), change.recipe.as_deref())?;
    if let Some(part) = arguments.plants.part {
        bugs = plants::part(bugs, part);
    }
    let (first, count) = arguments.selection.first_and_count(&Commit::current())?;
    let until = if count.is_some() { Until::LastSeed } else { Until::Found };
    let seeds = first..first.saturating_add(count.unwrap_or(hunt::SEEDS_MAX));
    plants::run(program, bugs, seeds, until, jobs)
}

fn look(arguments: &Arguments, program: &Program, seed: u64) -> anyhow::Result<ExitCode> {
    let (case, look, commit) = (arguments.change.case(seed), &arguments.look, Commit::current());
    if look.minimize {
        return shrink::run(program, &case, Duration::from_secs(look.budget), &commit);
    }
    if look.trace || look.until.is_some() {
        return replay::story(program, &case, look.until.as_deref());
    }
    replay::run(program, &case, &commit, arguments.json)
}

fn campaign(arguments: &Arguments, program: &Program, jobs: usize) -> anyhow::Result<ExitCode> {
    let (selection, commit) = (&arguments.selection, Commit::current());
    let (first, count) = selection.first_and_count(&commit)?;
    let time = selection.minutes.or(count.is_none().then_some(CAMPAIGN));
    let seeds = Seeds::new(first, count);
    let seeds = match time {
        Some(time) => seeds.within(time),
        None => seeds,
    };
    eprintln!("seeds from {first}, {jobs} at a time; commit {commit}");
    let change = arguments.change.clone();
    let cases = seeds.map(move |seed| {
        let beyond = change.beyond || Case::of_campaign(seed).beyond;
        Case { beyond, ..change.case(seed) }
    });
    let failures_max = if arguments.keep_going { usize::MAX } else { 1 };
    let campaign = Campaign::new("seeds", cases, time, failures_max, program.stop())?;
    let outcome = campaign.run(program, jobs)?;
    if let Some(file) = &arguments.save_coverage {
        outcome.summary.coverage.save(file)?;
    }
    outcome.report(program, &commit, arguments.json)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fractions of minutes are accepted, and invalid durations are refused.
    #[test]
    fn minutes_are_parsed() {
        assert_eq!(minutes("0.5"), Ok(Duration::from_secs(30)));
        for wrong in ["", "x", "-1", "inf", "NaN"] {
            assert!(minutes(wrong).is_err(), "{wrong:?}");
        }
    }
}
