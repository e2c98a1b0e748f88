//! Runs many seeds, and collects the results.

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::Duration;

use serde::Serialize;
use support::stop::{INTERRUPTED, Stop};

use super::case::Case;
use super::commit::Commit;
use super::failure::{Failure, in_a_line};
use super::pool::{self, Work};
use super::program::{Program, Run};
use super::progress::Progress;
use super::summary::{Summary, ratio};

/// The most failures that are reported in detail, one for each checker.
const TOLD_MAX: usize = 3;

/// A campaign in progress.
pub(crate) struct Campaign {
    cases: Box<dyn Iterator<Item = Case> + Send>,
    failures_max: usize,
    stop: Stop,
    progress: Progress,
    summary: Summary,
    failures: Vec<Run>,
}

/// The result of a campaign.
#[derive(Debug)]
pub(crate) struct Outcome {
    /// Sums over all runs.
    pub(crate) summary: Summary,
    /// Runs with broken promises, the worst first.
    pub(crate) failures: Vec<Run>,
    /// Real time.
    pub(crate) took: Duration,
}

impl Campaign {
    /// Creates a campaign. It ends after `failures_max` failures.
    ///
    /// # Errors
    ///
    /// When the progress bar cannot be created.
    pub(crate) fn new(
        name: &str,
        cases: impl Iterator<Item = Case> + Send + 'static,
        time: Option<Duration>,
        failures_max: usize,
        stop: &Stop,
    ) -> anyhow::Result<Self> {
        let length = cases.size_hint().1.map(|length| length as u64);
        let progress = Progress::new(name, length, time)?;
        let (cases, summary, failures) = (Box::new(cases), Summary::default(), Vec::new());
        Ok(Self { cases, failures_max, stop: stop.clone(), progress, summary, failures })
    }

    /// Runs all cases.
    ///
    /// # Errors
    ///
    /// When the simulator cannot be started.
    pub(crate) fn run(mut self, program: &Program, jobs: usize) -> anyhow::Result<Outcome> {
        pool::run(jobs, &mut self, &|case: &Case| program.run(case))?;
        Ok(self.end())
    }

    /// Returns true if the campaign ended before the last case, because of Ctrl-C or too many failures.
    pub(crate) fn is_stopped(&self) -> bool {
        self.stop.is_asked()
    }

    /// Ends the campaign, and returns its result.
    pub(crate) fn end(self) -> Outcome {
        self.stop.resume();
        let Self { progress, summary, mut failures, .. } = self;
        failures.sort_by_key(|run| (run.report.worst().map(|finding| finding.kind), run.case.seed));
        Outcome { summary, failures, took: progress.elapsed() }
    }
}

impl Work for Campaign {
    type Task = Case;
    type Done = Run;

    fn next(&mut self) -> Option<Case> {
        if self.stop.is_asked() { None } else { self.cases.next() }
    }

    fn finished(&mut self, case: Case, run: Run) {
        self.summary.add(&run);
        if let Some(worst) = run.report.worst() {
            self.progress.say(&in_a_line(case.seed, worst));
            self.failures.push(run);
            if self.failures.len() >= self.failures_max {
                self.stop.halt();
            }
        }
        self.progress.show(&self.summary);
    }
}

impl Outcome {
    /// Detailed reports of failures, one for each checker. Each case is run again.
    ///
    /// # Errors
    ///
    /// When the simulator cannot be started.
    pub(crate) fn told(&self, program: &Program, commit: &Commit) -> anyhow::Result<Vec<Failure>> {
        let mut checkers = BTreeSet::new();
        let mut told = Vec::new();
        for run in &self.failures {
            let new = run.report.worst().is_some_and(|worst| checkers.insert(worst.checker.clone()));
            if new && told.len() < TOLD_MAX {
                told.extend(Failure::of(run, program, commit)?);
            }
        }
        Ok(told)
    }

    /// Prints the result of the campaign, and returns the exit status.
    ///
    /// # Errors
    ///
    /// When the simulator cannot be started, or the summary cannot be printed.
    pub(crate) fn report(&self, program: &Program, commit: &Commit, json: bool) -> anyhow::Result<ExitCode> {
        let told = self.told(program, commit)?;
        let (probes, classes) = (program.list("probes")?, program.list("faults")?);
        let pairs = program.list("pairs")?;
        let interrupted = program.stop().is_interrupted();
        let status = match self.summary.worst {
            Some(kind) => kind.exit_status(),
            None if interrupted => INTERRUPTED,
            None => 0,
        };
        let wall_s = self.took.as_secs_f64();
        let report = Report {
            commit: commit.to_string(),
            exit_status: status,
            interrupted,
            wall_s,
            simulated_per_wall: ratio(self.summary.simulated_s, wall_s),
            simulated_per_core: ratio(self.summary.simulated_s, self.summary.busy_s),
            summary: &self.summary,
            never_struck: self.summary.never_struck(&classes),
            never_crossed: self.summary.never_crossed(&pairs),
            unreached: self.summary.unreached(&probes),
            failed_commands: self.failures.iter().map(|run| run.case.command()).collect(),
            failures: &told,
        };
        if json {
            println!("{}", serde_json::to_string(&report)?);
        } else {
            report.print(pairs.len(), probes.len());
        }
        Ok(ExitCode::from(status))
    }
}

/// The summary that is printed at the end.
#[derive(Serialize)]
struct Report<'a> {
    commit: String,
    exit_status: u8,
    interrupted: bool,
    wall_s: f64,
    simulated_per_wall: f64,
    simulated_per_core: f64,
    #[serde(flatten)]
    summary: &'a Summary,
    never_struck: Vec<&'a str>,
    never_crossed: Vec<&'a str>,
    unreached: Vec<&'a str>,
    failed_commands: Vec<String>,
    failures: &'a [Failure],
}

impl Report<'_> {
    fn print(&self, pairs: usize, probes: usize) {
        println!("{}", self.summary);
        println!(
            "{:.1} s of real time, {:.0} of virtual time for each second; commit {}",
            self.wall_s, self.simulated_per_wall, self.commit
        );
        if !self.never_struck.is_empty() {
            println!("faults that never struck: {}", self.never_struck.join(", "));
        }
        println!("{} of {pairs} possible pairs were crossed", pairs - self.never_crossed.len());
        let split = Vec::from_iter(self.never_crossed.iter().filter_map(|pair| pair.split_once(' ')));
        for pairs in split.chunk_by(|one, other| one.0 == other.0) {
            println!(
                "  {} never met {}",
                pairs[0].0,
                Vec::from_iter(pairs.iter().map(|pair| pair.1)).join(", ")
            );
        }
        println!("{} of {probes} rare situations were reached", probes - self.unreached.len());
        if !self.unreached.is_empty() {
            println!("not reached by any seed:");
        }
        for line in &self.unreached {
            println!("  {line}");
        }
        for failure in self.failures {
            println!("\n{failure}");
        }
        if self.failed_commands.len() > self.failures.len() {
            println!("\nall that failed:");
            self.failed_commands.iter().for_each(|command| println!("  {command}"));
        }
        match (self.summary.failed, self.interrupted) {
            (0, false) => println!("every promise was kept"),
            (0, true) => println!("interrupted; every promise was kept until then"),
            (failed, _) => println!("{failed} of {} seeds broke a promise", self.summary.seeds),
        }
    }
}
