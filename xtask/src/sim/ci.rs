//! `cargo xtask sim ci` runs the simulator's checks for every change, step by step.
//!
//! If a step fails, the next ones still run, so that one run reports all problems. The seeds depend on the commit's
//! hash: each commit has different ones, and the same commit always has the same.

use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use super::campaign::{Campaign, Outcome};
use super::case::Case;
use super::commit::Commit;
use super::corpus;
use super::hunt::{Attempt, Attempts, Bug, Hunt};
use super::planted::{self, Known};
use super::pool::{self, Work};
use super::program::{Program, Run};
use super::report::Kind;
use super::seeds::Seeds;
use super::stop::INTERRUPTED;

/// Number of seeds that are run twice.
const TWICE: u64 = 5;
/// Number of further fresh seeds.
const ONCE: u64 = 25;
/// Number of seeds that must find the canary.
const CANARY_SEEDS: u64 = 3;
/// A step ends after this many failures, because runs without a complete repair take long, and further failures add
/// little information.
const FAILURES_MAX: usize = 5;
/// Each commit tries one of this many planted bugs and rare situations, and the next commits try the rest.
const TURNS: u64 = 6;
/// If the known seed no longer finds a planted bug, this many seeds are tried.
const PLANT_SEEDS_MAX: u64 = 2_000;
/// Time limit for all these searches together.
const HUNT_TIME: Duration = Duration::from_secs(900);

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
/// When the simulator cannot be started, or the directory is not a git checkout.
pub(crate) fn run(program: &Program, jobs: usize) -> anyhow::Result<ExitCode> {
    let commit = Commit::current();
    let first = commit.seeds()?;
    eprintln!("sim ci: commit {commit}, {} seeds from {first}, {jobs} at a time", TWICE + ONCE);
    let mut steps = Steps { program, commit, jobs, worst: None, failed: Vec::new() };
    let began = Instant::now();
    steps.step("determinism", |steps| steps.determinism(first))?;
    steps.step("canary", Steps::canary)?;
    steps.step("planted bugs", |steps| steps.planted(first % TURNS))?;
    let rare = (first..).zip(corpus::read(Path::new(corpus::FILE))?);
    let rare = rare.filter(|(turn, _)| turn % TURNS == 0).map(|(_, case)| case);
    steps.step("rare situations", |steps| steps.keep(rare))?;
    let fresh = Seeds::new(first + TWICE, Some(ONCE)).map(Case::of_campaign).map(Case::sometimes_with_vault);
    steps.step("fresh seeds", |steps| steps.keep(fresh))?;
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
    fn determinism(&mut self, first: u64) -> anyhow::Result<Result<String, String>> {
        let cases = Seeds::new(first, Some(TWICE)).map(Case::of_campaign).map(Case::sometimes_with_vault);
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
        for seed in 1..=CANARY_SEEDS {
            let case = Case { seed, plant: Some("canary".to_owned()), ..Case::default() };
            let Some(run) = self.program.run(&case)? else { return Ok(Err("stopped".to_owned())) };
            if run.report.worst().is_none() {
                return Ok(Err(format!("nobody notices that data vanish: {}", case.command())));
            }
        }
        Ok(Ok(format!("found by each of {CANARY_SEEDS} seeds")))
    }

    /// Each planted bug of this turn is found by its known seed, or otherwise by another seed.
    fn planted(&mut self, turn: u64) -> anyhow::Result<Result<String, String>> {
        let table = planted::read(Path::new(planted::FILE))?;
        let listed = self.program.list("plants")?;
        let due = (0..).zip(&listed).filter(|(number, _)| number % TURNS == turn);
        let bugs: Vec<Bug> = due.map(|(_, line)| Bug::listed(line)).collect();
        let count = bugs.len();
        let mut known = KnownSeeds { todo: Vec::new(), moved: Vec::new(), stop: self.program.stop().clone() };
        for bug in bugs {
            match table.get(&bug.name) {
                Some(entry) => known.todo.push((bug, entry.clone())),
                None => known.moved.push(bug),
            }
        }
        let program = self.program;
        let attempts = Attempts::new(program);
        pool::run(self.jobs, &mut known, &|(bug, known)| attempts.attempt(known.seed, &bug.name))?;
        if known.moved.is_empty() {
            return Ok(Ok(format!("each of {count} found by the seed that is known for it")));
        }
        eprintln!("no seed of {} finds them, so others are tried: {}", planted::FILE, names(&known.moved));
        let moved = Hunt::run(program, known.moved, PLANT_SEEDS_MAX, Some(HUNT_TIME), self.jobs)?;
        let (found, missing): (Vec<Bug>, Vec<Bug>) = moved.into_iter().partition(|bug| bug.found.is_some());
        if missing.is_empty() {
            let advice = "keep the new seeds with `cargo xtask sim --plants --write`";
            return Ok(Ok(format!(
                "all {count} found, by other seeds than before: {}: {advice}",
                names(&found)
            )));
        }
        Ok(Err(format!("not found by any seed tried: {}", names(&missing))))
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

fn names(bugs: &[Bug]) -> String {
    bugs.iter().map(|bug| bug.name.as_str()).collect::<Vec<_>>().join(", ")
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

/// Planted bugs, with the seeds that have found them before.
struct KnownSeeds {
    todo: Vec<(Bug, Known)>,
    moved: Vec<Bug>,
    stop: super::stop::Stop,
}

impl Work for KnownSeeds {
    type Task = (Bug, Known);
    type Done = Attempt;

    fn next(&mut self) -> Option<(Bug, Known)> {
        if self.stop.is_asked() { None } else { self.todo.pop() }
    }

    fn finished(&mut self, (bug, _): (Bug, Known), attempt: Attempt) {
        if attempt.finding.is_none() || attempt.fails_anyway {
            self.moved.push(bug);
        }
    }
}
