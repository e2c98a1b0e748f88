//! `cargo xtask sim ci` runs the simulator's checks for every change, step by step.
//!
//! If a step fails, the next ones still run, so that one run reports all problems. Each commit runs the same seeds, so a
//! pass on one machine predicts the pass on another, and a new commit message cannot hide a failure. The nightly jobs draw fresh seeds,
//! and search for the planted bugs.

use std::process::ExitCode;
use std::time::Instant;

use simreport::Kind;
use support::stop::INTERRUPTED;

use super::campaign::{Campaign, Outcome};
use super::case::Case;
use super::commit::Commit;
use super::pool::{self, Work};
use super::program::{Program, Run};
use super::seeds::Seeds;

/// The first seed of each step.
const FIRST: u64 = 0;
/// Number of seeds that are run twice.
const TWICE: u64 = 5;
/// Number of further seeds.
const ONCE: u64 = 45;
/// Number of seeds that have all features which they draw. Most of the others are about shards alone.
const WITH_CLIENTS: u64 = 15;
/// Number of seeds that must find the canary.
const CANARY_SEEDS: u64 = 3;
/// A step ends after this many failures, because runs without a complete repair take long, and further failures add
/// little information.
const FAILURES_MAX: usize = 5;

/// The steps, and their results.
struct Steps<'a> {
    program: &'a Program,
    commit: Commit,
    jobs: usize,
    worst: Option<Kind>,
    failed: Vec<&'static str>,
}

/// Runs all steps.
///
/// # Errors
///
/// When the simulator cannot be started.
pub(crate) fn run(program: &Program, jobs: usize) -> anyhow::Result<ExitCode> {
    let commit = Commit::current();
    eprintln!(
        "sim ci: commit {commit}, {} seeds from {FIRST}, {jobs} at a time",
        TWICE + ONCE + WITH_CLIENTS
    );
    let mut steps = Steps { program, commit, jobs, worst: None, failed: Vec::new() };
    let began = Instant::now();
    steps.step("determinism", Steps::determinism)?;
    steps.step("canary", Steps::canary)?;
    let further = Seeds::new(FIRST + TWICE, Some(ONCE)).map(Case::of_campaign);
    steps.step("further seeds", |steps| steps.keep(further))?;
    let with_clients = Seeds::new(FIRST + TWICE + ONCE, Some(WITH_CLIENTS))
        .map(|seed| Case { with: vec!["clients".to_owned()], ..Case::of_campaign(seed) });
    steps.step("seeds with clients", |steps| steps.keep(with_clients))?;
    if program.stop().is_interrupted() {
        return Ok(ExitCode::from(INTERRUPTED));
    }
    let took = began.elapsed().as_secs();
    if steps.failed.is_empty() {
        eprintln!("sim ci: passed in {took} s");
        return Ok(ExitCode::SUCCESS);
    }
    eprintln!("sim ci: FAILED in {took} s: {}", steps.failed.join(", "));
    Ok(steps.worst.map_or(ExitCode::FAILURE, |kind| ExitCode::from(kind.exit_status())))
}

impl Steps<'_> {
    /// Runs a step, and prints its result.
    fn step(
        &mut self,
        name: &'static str,
        what: impl FnOnce(&mut Self) -> anyhow::Result<Result<String, String>>,
    ) -> anyhow::Result<()> {
        if self.program.stop().is_interrupted() {
            return Ok(());
        }
        let began = Instant::now();
        let done = what(self)?;
        let took = began.elapsed().as_secs_f64();
        match done {
            _ if self.program.stop().is_interrupted() => eprintln!("sim ci: {name}: interrupted"),
            Ok(text) => eprintln!("sim ci: {name}: {text}; {took:.1} s"),
            Err(text) => {
                eprintln!("sim ci: {name}: FAILED: {text}; {took:.1} s");
                self.failed.push(name);
            }
        }
        Ok(())
    }

    /// Running a seed twice gives the same report, including the trace hash and the number of events, and keeps all
    /// promises.
    fn determinism(&mut self) -> anyhow::Result<Result<String, String>> {
        let cases = Seeds::new(FIRST, Some(TWICE)).map(Case::of_campaign);
        let campaign = Campaign::new("determinism", cases, None, FAILURES_MAX, self.program.stop())?;
        let mut twice = Twice { campaign, differing: Vec::new() };
        let program = self.program;
        pool::run(self.jobs, &mut twice, &|case: &Case| {
            let Some(one) = program.run(case)? else { return Ok(None) };
            Ok(program.run(case)?.map(|other| (one, other)))
        })?;
        let Twice { campaign, differing } = twice;
        let outcome = campaign.end();
        for case in &differing {
            eprintln!("two processes made different runs of it: {}", case.command());
        }
        let kept = self.promises(&outcome)?;
        Ok(match differing.len() {
            0 => kept.map(|kept| format!("each seed twice, the same trace; {kept}")),
            count => {
                Err(format!("{count} of {} seeds went differently the second time", outcome.summary.seeds))
            }
        })
    }

    /// A planted failure that always occurs is always reported.
    fn canary(&mut self) -> anyhow::Result<Result<String, String>> {
        for seed in FIRST..FIRST + CANARY_SEEDS {
            let case = Case::planted(seed, "canary");
            let Some(run) = self.program.run(&case)? else { return Ok(Err("stopped".to_owned())) };
            if run.report.worst().is_none() {
                return Ok(Err(format!("nobody notices that data vanish: {}", case.command())));
            }
        }
        Ok(Ok(format!("found by each of {CANARY_SEEDS} seeds")))
    }

    /// Checks that these cases keep every promise.
    fn keep(
        &mut self,
        cases: impl Iterator<Item = Case> + Send + 'static,
    ) -> anyhow::Result<Result<String, String>> {
        let campaign = Campaign::new("cases", cases, None, FAILURES_MAX, self.program.stop())?;
        let outcome = campaign.run(self.program, self.jobs)?;
        self.promises(&outcome)
    }

    /// Reports failures in detail.
    fn promises(&mut self, outcome: &Outcome) -> anyhow::Result<Result<String, String>> {
        let summary = &outcome.summary;
        for failure in outcome.told(self.program, &self.commit)? {
            eprintln!("{failure}\n");
        }
        self.worst = self.worst.into_iter().chain(summary.worst).min();
        Ok(match summary.failed {
            0 => Ok(format!(
                "{} seeds kept every promise: {:.0} s of virtual time, {} operations, {} faults",
                summary.seeds,
                summary.simulated_s,
                summary.operations,
                summary.faults_struck()
            )),
            failed => Err(format!("{failed} of {} seeds broke a promise", summary.seeds)),
        })
    }
}

/// Runs each seed twice.
struct Twice {
    campaign: Campaign,
    differing: Vec<Case>,
}

impl Work for Twice {
    type Task = Case;
    type Done = (Run, Run);

    fn next(&mut self) -> Option<Case> {
        self.campaign.next()
    }

    fn finished(&mut self, case: Case, (one, other): (Run, Run)) {
        // This compares the complete reports, because some values are not part of the hash.
        if one.printed != other.printed {
            self.differing.push(case.clone());
        }
        self.campaign.finished(case, one);
    }
}
