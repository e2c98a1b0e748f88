//! Prints the results.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;

use comfy_table::presets;
use support::table;

use super::first::FirstPass;
use super::planted::{Planted, PlantedFault};
use super::trial::{Outcome, Trial};

/// Prints how many branches of each part were taken, and lists the remaining branches in a file.
///
/// # Errors
///
/// When the list cannot be written.
pub(super) fn reach(planted: &Planted, first: &FirstPass) -> anyhow::Result<()> {
    let (mut parts, mut unreached) = (BTreeMap::<&str, (usize, usize)>::new(), String::new());
    for place in planted.places.iter().filter(|place| place.is_branch()) {
        let is_reached = first.seeds().any(|seed| seed.reaches(place.id));
        let (all, reached) = parts.entry(part(&place.file)).or_default();
        (*all, *reached) = (*all + 1, *reached + usize::from(is_reached));
        if !is_reached {
            writeln!(unreached, "{}", line(place))?;
        }
    }
    let mut table = table::new(presets::UTF8_FULL_CONDENSED, &["part", "branches", "taken", "%"], 1..4);
    let row = |name: &str, all: usize, reached: usize| {
        [name.to_owned(), all.to_string(), reached.to_string(), (reached * 100 / all.max(1)).to_string()]
    };
    for (name, (all, reached)) in &parts {
        table.add_row(row(name, *all, *reached));
    }
    let sum = parts.values().fold((0, 0), |sum, part| (sum.0 + part.0, sum.1 + part.1));
    table.add_row(row("all", sum.0, sum.1));
    let path = planted.dir.join("unreached.txt");
    fs::write(&path, unreached)?;
    println!("{table}\nbranches taken by {} seeds; the others: {}", first.seeds().count(), path.display());
    Ok(())
}

/// The directory of a file, two levels deep; four for the state of the metadata.
fn part(file: &str) -> &str {
    let levels = if file.starts_with("meta/state/src/") { 4 } else { 2 };
    let end = file.match_indices('/').nth(levels - 1).map_or(file.len(), |(at, _)| at);
    file.get(..end).unwrap_or(file)
}

fn line(place: &PlantedFault) -> String {
    format!("{}:{} {}: {}: {}", place.file, place.line, place.function, place.kind, place.text)
}

/// Prints which faults were noticed, by which checker, and names those that were not.
pub(super) fn trials(trials: &[Trial]) {
    let (mut counts, mut checkers) = (BTreeMap::<&str, usize>::new(), BTreeMap::<&str, usize>::new());
    for trial in trials {
        let outcome = match &trial.outcome {
            Outcome::NeverExecuted => "never executed",
            Outcome::NoDifference { .. } => "executed without a difference",
            Outcome::Unnoticed { .. } => "made a difference, unnoticed",
            Outcome::Noticed { checker, .. } => {
                *checkers.entry(checker).or_default() += 1;
                "noticed"
            }
        };
        *counts.entry(outcome).or_default() += 1;
    }
    println!("{} faults", trials.len());
    counts.iter().for_each(|(outcome, count)| println!("{count:>6} {outcome}"));
    println!("noticed by");
    checkers.iter().for_each(|(checker, count)| println!("{count:>6} {checker}"));
    println!("unnoticed");
    for trial in trials.iter().filter(|trial| trial.is_unnoticed()) {
        println!("  {}", line(&trial.place));
    }
}
