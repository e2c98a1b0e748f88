//! `cargo xtask sim --plants` finds each planted bug, or measures how many seeds find it.

use std::collections::BTreeSet;
use std::ops::Range;
use std::process::ExitCode;

use anyhow::{bail, ensure};
use comfy_table::{Table, presets};
use support::stop::INTERRUPTED;
use support::table;

use super::campaign::Campaign;
use super::commit::Commit;
use super::hunt::{self, Bug, Until};
use super::program::Program;

/// The number of nightly jobs that share the planted bugs.
pub const PLANT_PARTS: u32 = 4;

/// The bugs of the part with this number, from 1 on. Bugs with one recipe are mostly in one part, since they share their controls.
pub(crate) fn part(mut bugs: Vec<Bug>, number: u32) -> Vec<Bug> {
    bugs.sort_by(|one, other| one.recipe.cmp(&other.recipe));
    let size = bugs.len().div_ceil(PLANT_PARTS as usize);
    bugs.into_iter().skip(size * (number as usize - 1)).take(size).collect()
}

/// All planted bugs, or the one named `only`. A `recipe` replaces their own.
///
/// # Errors
///
/// When the bug does not exist, or the simulator cannot be started.
pub(crate) fn select(
    program: &Program,
    only: Option<&str>,
    recipe: Option<&str>,
) -> anyhow::Result<Vec<Bug>> {
    let mut bugs = hunt::bugs(program)?;
    let names: Vec<String> = bugs.iter().map(|bug| bug.name.clone()).collect();
    bugs.retain(|bug| only.is_none_or(|only| bug.name == only));
    ensure!(!bugs.is_empty(), "there is no such planted bug; there are: {}", names.join(", "));
    if let Some(recipe) = recipe {
        bugs.iter_mut().for_each(|bug| bug.recipe = recipe.to_owned());
    }
    Ok(bugs)
}

/// Searches for the bugs, prints a table, and runs the controls.
///
/// # Errors
///
/// When a bug was not found, or the simulator cannot be started.
pub(crate) fn run(
    program: &Program,
    bugs: Vec<Bug>,
    seeds: Range<u64>,
    until: Until,
    jobs: usize,
) -> anyhow::Result<ExitCode> {
    let commit = Commit::current();
    eprintln!("seeds from {}, {jobs} bugs at a time; commit {commit}", seeds.start);
    let bugs = hunt::run(program, bugs, seeds, until, jobs)?;
    println!("{}", table(&bugs));
    let controls =
        Campaign::new("controls", hunt::controls(&bugs).into_iter(), None, usize::MAX, program.stop())?;
    let outcome = controls.run(program, jobs)?;
    if outcome.summary.failed > 0 {
        println!("some runs fail without a planted bug");
        return outcome.report(program, &commit, false);
    }
    if program.stop().is_interrupted() {
        return Ok(ExitCode::from(INTERRUPTED));
    }
    let missed = hunt::missed(&bugs);
    if !missed.is_empty() {
        bail!("not found: {}", missed.join(", "));
    }
    println!(
        "all {} planted bugs were found, and {} controls kept every promise",
        bugs.len(),
        outcome.summary.seeds
    );
    Ok(ExitCode::SUCCESS)
}

fn table(bugs: &[Bug]) -> Table {
    let header = ["planted bug", "hits", "seconds", "first seed", "checkers"];
    let mut table = table::new(presets::ASCII_MARKDOWN, &header, 1..4);
    for bug in bugs {
        let checkers: BTreeSet<&str> = bug.hits.values().map(String::as_str).collect();
        table.add_row([
            bug.name.clone(),
            format!("{} of {}", bug.hits.len(), bug.runs),
            format!("{:.1}", bug.took.as_secs_f64()),
            bug.hits.keys().next().map_or("not found".to_owned(), u64::to_string),
            Vec::from_iter(checkers).join(", "),
        ]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each bug is in exactly one part.
    #[test]
    fn the_parts_have_all_bugs() {
        for count in [1, 4, 95] {
            let bug = |number: u32| Bug {
                name: number.to_string(),
                recipe: (number % 7).to_string(),
                ..Bug::default()
            };
            let bugs = Vec::from_iter((0..count).map(bug));
            let parts = (1..=PLANT_PARTS).flat_map(|number| part(bugs.clone(), number));
            let mut numbers = Vec::from_iter(parts.map(|bug| bug.name.parse::<u32>().expect("a number")));
            numbers.sort_unstable();
            assert_eq!(numbers, Vec::from_iter(0..count));
        }
    }
}
