//! Runs the simulator and the unit tests with one fault at a time.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::Write;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Context;
use serde::{Deserialize, Serialize};
use simdriver::pool::Work;
use simdriver::program::Program;
use simdriver::progress::Progress;
use support::stop::Stop;

use super::Arguments;
use super::first::{FirstPass, Passed};
use super::planted::{Planted, PlantedFault};

/// A fault that is to be tried.
#[derive(Debug)]
pub(super) struct Fault<'a> {
    /// The place of the fault.
    place: PlantedFault,
    /// The checks in which the fault changes the result at its place.
    checks: Vec<&'a Passed>,
}

/// A fault that was tried.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Trial {
    /// The place of the fault.
    #[serde(flatten)]
    pub(super) place: PlantedFault,
    /// The outcome of the trial.
    #[serde(flatten)]
    pub(super) outcome: Outcome,
}

impl Trial {
    /// Returns true if the fault changed something and no checker reported it.
    pub(super) fn is_unnoticed(&self) -> bool {
        matches!(self.outcome, Outcome::Unnoticed { .. })
    }
}

/// A line of the results.
#[derive(Deserialize)]
struct Earlier {
    #[serde(flatten)]
    place: PlantedFault,
    outcome: String,
}

/// The faults that earlier runs tried, each with its last outcome. Their numbers may have changed since.
fn earlier(results: &Path) -> anyhow::Result<BTreeMap<Name, String>> {
    let lines = fs::read_to_string(results)
        .with_context(|| format!("cannot read {}: there was no earlier run", results.display()))?;
    let parsed = lines.lines().map(|line| {
        let Earlier { place, outcome } = serde_json::from_str(line)?;
        Ok((name(&place), outcome))
    });
    parsed.collect()
}

/// The stable description of a place: file, function, kind of fault and text.
type Name = [String; 4];

fn name(place: &PlantedFault) -> Name {
    [&place.file, &place.function, &place.kind, &place.text].map(String::clone)
}

/// The outcome of a trial.
#[derive(Clone, Debug, Serialize)]
#[serde(tag = "outcome", rename_all = "kebab-case")]
pub(super) enum Outcome {
    /// No check reached the place.
    NeverExecuted,
    /// Every seed had the same events as without the fault.
    NoDifference {
        /// Checks that ran with it.
        checks: usize,
    },
    /// A seed had other events, and no checker reported a broken promise.
    Unnoticed {
        /// Checks that ran with it.
        checks: usize,
    },
    /// A checker reported a broken promise, or a unit test failed.
    Noticed {
        /// The checker.
        checker: String,
        /// The report of the checker.
        report: String,
        /// Checks that ran with it until then.
        checks: usize,
        /// Time of a core until then.
        seconds: f64,
    },
}

/// Runs the checks of a fault until one notices the fault or the budget is spent. None when the user has asked to stop.
///
/// # Errors
///
/// When a program cannot be started.
pub(super) fn run(program: &Program, fault: &Fault<'_>, budget: Duration) -> anyhow::Result<Option<Outcome>> {
    let (began, mut checks, mut differs) = (Instant::now(), 0, false);
    for before in &fault.checks {
        if began.elapsed() >= budget {
            break;
        }
        let fault = fault.place.id.to_string();
        let Some(ended) = before.check.run(program, "CADOLE_FAULT", &fault)? else { return Ok(None) };
        checks += 1;
        if let Some((checker, report)) = ended.failure {
            let seconds = began.elapsed().as_secs_f64();
            return Ok(Some(Outcome::Noticed { checker, report, checks, seconds }));
        }
        differs |= ended.trace_hash != before.ended.trace_hash;
    }
    Ok(Some(if differs { Outcome::Unnoticed { checks } } else { Outcome::NoDifference { checks } }))
}

/// The faults that are to be tried, and the results so far.
pub(super) struct Trials<'a> {
    to_do: Vec<Fault<'a>>,
    done: Vec<Trial>,
    results: File,
    stop: Stop,
    progress: Progress,
}

impl<'a> Trials<'a> {
    /// Draws the faults that the arguments ask for. The same are drawn as long as their source stays.
    ///
    /// # Errors
    ///
    /// When results cannot be written, or earlier ones are asked for and cannot be read.
    pub(super) fn new(
        planted: &Planted,
        first: &'a FirstPass,
        arguments: &Arguments,
        stop: &Stop,
    ) -> anyhow::Result<Self> {
        let path = planted.dir.join("results.jsonl");
        let asks = arguments.survivors || arguments.untried;
        let earlier = if asks { earlier(&path)? } else { BTreeMap::new() };
        let is_asked_for = |place: &&PlantedFault| {
            !place.is_branch()
                && place.file.contains(&arguments.only)
                && match earlier.get(&name(place)) {
                    Some(outcome) => arguments.survivors && outcome == "unnoticed",
                    None => arguments.untried || !asks,
                }
        };
        let mut faults: Vec<&PlantedFault> = planted.places.iter().filter(is_asked_for).collect();
        faults.sort_by_key(|place| {
            let mut hasher = DefaultHasher::new();
            name(place).hash(&mut hasher);
            hasher.finish()
        });
        faults.truncate(arguments.count);
        let results = File::options().create(true).append(true).open(&path)?;
        eprintln!("the results go to {}", path.display());
        let progress = Progress::new("faults", Some(faults.len() as u64), None)?;
        let mut trials = Self { to_do: Vec::new(), done: Vec::new(), results, stop: stop.clone(), progress };
        for place in faults.into_iter().rev() {
            let fault = Fault { place: place.clone(), checks: first.differ(place.id) };
            if !fault.checks.is_empty() {
                trials.to_do.push(fault);
            } else if first.reaches(place.id) {
                trials.record(fault, Outcome::NoDifference { checks: 0 });
            } else {
                trials.record(fault, Outcome::NeverExecuted);
            }
        }
        Ok(trials)
    }

    fn record(&mut self, fault: Fault<'_>, outcome: Outcome) {
        let trial = Trial { place: fault.place, outcome };
        let written = serde_json::to_string(&trial).map_err(Into::into);
        if let Err(error) = written.and_then(|line| writeln!(self.results, "{line}")) {
            self.progress.say(&format!("a result could not be written: {error}"));
        }
        self.done.push(trial);
        let unnoticed = self.done.iter().filter(|trial| trial.is_unnoticed()).count();
        self.progress.note(self.done.len(), format!("{unnoticed} unnoticed"));
    }

    /// The results.
    pub(super) fn end(self) -> Vec<Trial> {
        self.done
    }
}

impl<'a> Work for Trials<'a> {
    type Task = Fault<'a>;
    type Done = Outcome;

    fn next(&mut self) -> Option<Fault<'a>> {
        if self.stop.is_asked() { None } else { self.to_do.pop() }
    }

    fn finished(&mut self, fault: Fault<'a>, outcome: Outcome) {
        self.record(fault, outcome);
    }
}
