//! `cargo xtask sim --search` searches for combinations of rare situations.
//!
//! A fresh seed seldom reaches a situation that needs three accidents in a row. The search keeps each case with a new
//! combination of two situations, and varies the cases with rare combinations. A variation changes one random stream:
//! the order of tasks, the clients, the faults or the delays. No case outlives the search, since any change of the code
//! changes its run.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use super::campaign::Campaign;
use super::case::Case;
use super::commit::Commit;
use super::pool::{self, Work};
use super::program::{Program, Run};
use super::seeds;

/// One of this many cases uses a fresh seed.
const FRESH: usize = 4;
/// The search prefers the rarest of this many situations.
const CHOICES: usize = 4;
/// A combination of two situations is rare if it occurred in fewer than one of this many runs.
const RARE: usize = 50;

/// A combination of two situations, or a single one twice.
type Pair = (String, String);

/// A case, with its situations.
type Kept = (Case, BTreeSet<String>);

struct Search {
    /// The random streams that `cadole-sim run --vary` can change.
    streams: Vec<String>,
    /// Collects the results.
    campaign: Campaign,
    deadline: Instant,
    fresh: u64,
    kept: Vec<Kept>,
    /// The number of runs with each combination.
    pairs: BTreeMap<Pair, usize>,
    runs: usize,
}

/// Searches for `time`, and prints the situations that occurred.
///
/// # Errors
///
/// When the simulator cannot be started.
pub(crate) fn run(program: &Program, time: Duration, jobs: usize) -> anyhow::Result<ExitCode> {
    let commit = Commit::current();
    let fresh = seeds::fresh()?;
    eprintln!("fresh seeds from {fresh}, {jobs} at a time; commit {commit}");
    let mut search = Search {
        streams: program.list("streams")?,
        campaign: Campaign::new("search", std::iter::from_fn(|| None), Some(time), 1, program.stop())?,
        deadline: Instant::now() + time,
        fresh,
        kept: Vec::new(),
        pairs: BTreeMap::new(),
        runs: 0,
    };
    pool::run(jobs, &mut search, &|case: &Case| program.run(case))?;
    let rare = search.pairs.values().filter(|met| **met * RARE < search.runs).count();
    let text = format!(
        "{} pairs of situations met, {rare} of them in less than one run in {RARE}",
        search.pairs.len()
    );
    let ended = search.campaign.end().report(program, &commit, false)?;
    println!("{text}");
    Ok(ended)
}

impl Search {
    /// A case with a rare situation, with one random stream changed.
    fn varied(&self) -> Option<Case> {
        let alone = self.pairs.iter().filter(|((situation, other), _)| situation == other);
        let alone: Vec<(&String, usize)> = alone.map(|((situation, _), runs)| (situation, *runs)).collect();
        let (rare, _) =
            (0..CHOICES).filter_map(|_| fastrand::choice(&alone)).min_by_key(|(_, runs)| *runs)?;
        let (case, _) =
            fastrand::choice(self.kept.iter().filter(|(_, met)| met.contains(*rare)).collect::<Vec<_>>())?;
        let stream = fastrand::choice(&self.streams)?;
        let mut case = case.clone();
        case.vary.retain(|varied| !varied.starts_with(stream.as_str()));
        case.vary.push(format!("{stream}:{}", fastrand::u32(1..1_000_000)));
        Some(case)
    }
}

/// All combinations of two situations, including each one with itself.
fn pairs(met: &BTreeSet<String>) -> impl Iterator<Item = Pair> {
    met.iter().flat_map(|one| met.range(one.clone()..).map(|other| (one.clone(), other.clone())))
}

impl Work for Search {
    type Task = Case;
    type Done = Run;

    fn next(&mut self) -> Option<Case> {
        let is_over = Instant::now() >= self.deadline;
        if is_over || self.campaign.is_stopped() {
            return None;
        }
        let varied = if fastrand::usize(..FRESH) == 0 { None } else { self.varied() };
        varied.or_else(|| {
            self.fresh += 1;
            Some(Case::of_campaign(self.fresh))
        })
    }

    fn finished(&mut self, case: Case, run: Run) {
        self.runs += 1;
        let probes = run.report.probes.iter().filter(|(_, count)| **count > 0);
        let met: BTreeSet<String> = probes.map(|(name, _)| name.clone()).collect();
        let mut is_new = false;
        for pair in pairs(&met) {
            let runs = self.pairs.entry(pair).or_default();
            is_new |= *runs == 0;
            *runs += 1;
        }
        if is_new && run.report.findings.is_empty() {
            self.kept.push((case.clone(), met));
        }
        self.campaign.finished(case, run);
    }
}
