//! Searches for planted bugs, each in the kind of run that its recipe describes.
//!
//! A finding proves nothing if the same run fails without the bug, so the caller runs the [`controls`], too.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use anyhow::Context;

use super::case::Case;
use super::pool::{self, Work};
use super::program::{DID_NOT_END, Program, Run};
use super::progress::Progress;

/// The most seeds for one bug. If only a third of the seeds found each of 100 bugs, one search in 1900 would miss a bug.
pub(crate) const SEEDS_MAX: u64 = 30;

/// A planted bug and the results of its search.
#[derive(Clone, Debug, Default)]
pub(crate) struct Bug {
    /// Its name.
    pub(crate) name: String,
    /// The kind of run that provokes it.
    pub(crate) recipe: String,
    /// Number of runs with the bug.
    pub(crate) runs: usize,
    /// The seeds that found the bug, each with its checker.
    pub(crate) hits: BTreeMap<u64, String>,
    /// Real time of all runs with the bug.
    pub(crate) took: Duration,
}

/// The end of the search for a bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Until {
    /// The first seed that finds it.
    Found,
    /// The last seed, to measure how many find it.
    LastSeed,
}

/// All planted bugs.
///
/// # Errors
///
/// When the simulator does not list them.
pub(crate) fn bugs(program: &Program) -> anyhow::Result<Vec<Bug>> {
    let bug = |line: &String| {
        let (name, recipe) = line.split_once(": ").with_context(|| format!("{line:?} has no recipe"))?;
        Ok(Bug { name: name.to_owned(), recipe: recipe.to_owned(), ..Bug::default() })
    };
    program.list("recipes")?.iter().map(bug).collect()
}

/// Searches for `jobs` bugs at a time, and returns them in the order of their names. Ctrl-C leaves bugs out.
///
/// # Errors
///
/// When the simulator cannot be started.
pub(crate) fn run(
    program: &Program,
    bugs: Vec<Bug>,
    seeds: Range<u64>,
    until: Until,
    jobs: usize,
) -> anyhow::Result<Vec<Bug>> {
    let progress = Progress::new("planted bugs", u64::try_from(bugs.len()).ok(), None)?;
    let mut hunt = Hunt { waiting: bugs, done: Vec::new(), progress };
    pool::run(jobs, &mut hunt, &|bug: &Bug| {
        bug.clone().search(seeds.clone(), until, |case| program.run(case))
    })?;
    hunt.done.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(hunt.done)
}

/// The runs that found these bugs, without the bugs. Bugs with the same recipe and seed share one run.
pub(crate) fn controls(bugs: &[Bug]) -> Vec<Case> {
    let runs: BTreeSet<(&String, u64)> =
        bugs.iter().flat_map(|bug| bug.hits.keys().map(|seed| (&bug.recipe, *seed))).collect();
    runs.into_iter()
        .map(|(recipe, seed)| Case { seed, recipe: Some(recipe.clone()), ..Case::default() })
        .collect()
}

/// The names of the bugs that no seed has found.
pub(crate) fn missed(bugs: &[Bug]) -> Vec<&str> {
    bugs.iter().filter(|bug| bug.hits.is_empty()).map(|bug| bug.name.as_str()).collect()
}

impl Bug {
    /// Tries the seeds in order. `None` if a run was stopped.
    fn search(
        mut self,
        seeds: Range<u64>,
        until: Until,
        perform: impl Fn(&Case) -> anyhow::Result<Option<Run>>,
    ) -> anyhow::Result<Option<Self>> {
        for seed in seeds {
            let case = Case { recipe: Some(self.recipe.clone()), ..Case::planted(seed, &self.name) };
            let Some(run) = perform(&case)? else { return Ok(None) };
            self.runs += 1;
            self.took += run.took;
            // A run that is killed on a busy machine says nothing about the checkers.
            if let Some(finding) = run.report.worst().filter(|finding| finding.checker != DID_NOT_END) {
                self.hits.insert(seed, finding.checker.clone());
                if until == Until::Found {
                    break;
                }
            }
        }
        Ok(Some(self))
    }
}

struct Hunt {
    waiting: Vec<Bug>,
    done: Vec<Bug>,
    progress: Progress,
}

impl Work for Hunt {
    type Task = Bug;
    type Done = Bug;

    fn next(&mut self) -> Option<Bug> {
        self.waiting.pop().inspect(|bug| self.progress.note(self.done.len(), bug.name.clone()))
    }

    fn finished(&mut self, _: Bug, searched: Bug) {
        self.done.push(searched);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use simreport::Report;

    /// Searches for a bug that seeds 3 and 5 find. Seed 2 exceeds the time limit.
    fn search(recipe: &str, seeds: Range<u64>, until: Until) -> Bug {
        let perform = |case: &Case| {
            let report = match case.seed {
                2 => Report::crashed(case.seed, DID_NOT_END, String::new()),
                3 | 5 => Report::crashed(case.seed, "raft", String::new()),
                _ => Report::default(),
            };
            Ok(Some(Run {
                case: case.clone(),
                report,
                printed: String::new(),
                story: Vec::new(),
                faults: BTreeMap::new(),
                took: Duration::ZERO,
            }))
        };
        let bug = Bug { name: "bug".to_owned(), recipe: recipe.to_owned(), ..Bug::default() };
        bug.search(seeds, until, perform).expect("no error").expect("not stopped")
    }

    /// A search ends at the first finding, and a measurement at the last seed. A killed run finds nothing.
    #[test]
    fn searches_end() {
        assert_eq!(search("small", 1..9, Until::Found).runs, 3);
        let measured = search("small", 1..9, Until::LastSeed);
        assert_eq!((measured.runs, measured.hits.len()), (8, 2));
        assert_eq!(missed(&[measured, search("small", 1..3, Until::Found)]), ["bug"]);
    }

    /// Each finding has a control with its seed and recipe, and equal controls run once.
    #[test]
    fn controls_are_shared() {
        let bugs = ["small", "small,drain", "small"].map(|recipe| search(recipe, 1..9, Until::Found));
        let arguments: Vec<String> = controls(&bugs).iter().map(|case| case.arguments().join(" ")).collect();
        assert_eq!(arguments, ["--seed 3 --recipe small", "--seed 3 --recipe small,drain"]);
    }
}
