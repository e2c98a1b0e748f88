//! `cargo xtask reach`: whether the seeds take each branch of the code that moves, repairs, recodes or drops shards.
//!
//! A checker judges only the decisions that a seed makes. So a fault in a branch that no seed takes stays unnoticed, however many
//! seeds run. The command lists each such branch in [`EXCEPTIONS`], with the fastest test that takes it. For a branch without a
//! test, a developer writes the reason into that list, and later runs keep it.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::time::Duration;

use anyhow::{Context, ensure};
use clap::Args;
use simdriver::program::Program;
use support::packages;
use support::run::cores;
use support::stop::Stop;

use super::check::Check;
use super::first::FirstPass;
use super::planted::{Planted, PlantedFault, Switches};
use super::report;

/// The code that decides or performs moves, repairs, recodings and drops. Previews and reports for operators are not part of it.
const MEASURED: &[&str] = &[
    "meta/src/leader/drain/step.rs",
    "meta/src/leader/healer.rs",
    "meta/src/leader/rebalance/step.rs",
    "meta/src/leader/recode/job.rs",
    "meta/src/leader/recode/mod.rs",
    "meta/src/leader/recode/pass.rs",
    "meta/src/leader/recode/releases.rs",
    "meta/src/leader/recode/walk.rs",
    "meta/src/leader/repair",
    "meta/src/leader/round.rs",
    "meta/src/server/jobs/recoding.rs",
    "meta/state/src/features/recode",
    "meta/state/src/guards/drops.rs",
    "meta/state/src/map/extents.rs",
    "meta/state/src/map/forwarding.rs",
    "meta/state/src/map/moves.rs",
    "meta/state/src/map/swaps.rs",
    "meta/state/src/map/work",
    "node/src/membership/quorum.rs",
    "node/src/recode",
    "node/src/repair",
];

/// The list of the branches that no seed takes.
const EXCEPTIONS: &str = "sim/unreached.tsv";
const HEADING: &str = "file\tfunction\tbranch\ttest\n";
/// In the last column, this text stands before a reason.
const NO_TEST: &str = "none: ";
/// Real time after which a seed is killed, and counts as failed.
const TIME_LIMIT: Duration = Duration::from_mins(10);

/// Measures the reach of the seeds.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Number of seeds.
    #[arg(long, default_value_t = 300)]
    seeds: u64,
    /// Number of concurrent seeds. The default is the number of cores.
    #[arg(long)]
    jobs: Option<usize>,
}

/// Runs the seeds and the tests, and writes the list of exceptions.
///
/// # Errors
///
/// When a seed fails, or a branch has no seed, no test and no reason.
pub(crate) fn run(arguments: &Arguments) -> anyhow::Result<()> {
    packages::ensure_compilers()?;
    let planted = Planted::build(Switches::Branches(MEASURED))?;
    let program = Program::of(&planted.simulator, TIME_LIMIT, &Stop::on_signals()?);
    let jobs = arguments.jobs.unwrap_or_else(cores);
    let seeds = FirstPass::run(&program, &planted, Check::seeds(arguments.seeds), jobs)?;
    report::reach(&planted, &seeds)?;
    ensure!(!program.stop().is_asked(), "stopped: {EXCEPTIONS} is unchanged");
    let tests = FirstPass::run(&program, &planted, Check::tests(&planted)?, jobs)?;
    ensure!(!program.stop().is_asked(), "stopped: {EXCEPTIONS} is unchanged");

    let mut exceptions = Vec::new();
    for place in planted.places.iter().filter(|place| !seeds.reaches(place.id)) {
        let test = match tests.reaching(place.id).next() {
            Some(Check::Test(program, name)) => Some(format!("{}: {name}", program.package)),
            Some(Check::Seed(_)) | None => None,
        };
        exceptions.push((place, test));
    }
    let before = fs::read_to_string(EXCEPTIONS).with_context(|| format!("cannot read {EXCEPTIONS}"))?;
    let list = list(&exceptions, &before)?;
    fs::write(EXCEPTIONS, &list)?;
    let tested = exceptions.iter().filter(|(_, test)| test.is_some()).count();
    println!("tests take {tested} of the other {} branches: {EXCEPTIONS}", exceptions.len());

    let failed = arguments.seeds - seeds.passed() as u64;
    ensure!(failed == 0, "{failed} seeds have failed: their reports are above");
    let open = list.lines().filter(|line| line.ends_with('\t')).count();
    ensure!(
        open == 0,
        "{open} branches in {EXCEPTIONS} have no test: add one, or write \"{NO_TEST}\" and the reason into the last column"
    );
    Ok(())
}

/// The text of the list. A branch without a test keeps the reason that it had `before`.
fn list(exceptions: &[(&PlantedFault, Option<String>)], before: &str) -> anyhow::Result<String> {
    let mut reasons = BTreeMap::new();
    for (branch, last) in before.lines().filter_map(|line| line.rsplit_once('\t')) {
        if last.starts_with(NO_TEST) {
            reasons.insert(branch, last);
        }
    }
    let mut text = HEADING.to_owned();
    for (place, test) in exceptions {
        // Without the number of its line, a branch keeps its name when the code above it changes.
        let branch = format!("{}\t{}\t{}", place.file, place.function, place.text);
        let last = test.as_deref().or(reasons.get(&*branch).copied()).unwrap_or_default();
        writeln!(text, "{branch}\t{last}")?;
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A test replaces a reason. Only a reason outlasts a run, since a test may no longer take its branch.
    #[test]
    fn reasons_are_kept() {
        let places = ["if a", "if b", "if c"].map(|text| PlantedFault {
            id: 1,
            file: "x.rs".into(),
            line: 1,
            function: "f".into(),
            kind: "branch".into(),
            text: text.into(),
        });
        let [a, b, c] = &places;
        let before =
            "x.rs\tf\tif a\tnone: old\nx.rs\tf\tif b\tnone: cannot happen\nx.rs\tf\tif c\tnode: gone\n";
        let after = list(&[(a, Some("node: new".into())), (b, None), (c, None)], before).expect("a list");
        let expected = "x.rs\tf\tif a\tnode: new\nx.rs\tf\tif b\tnone: cannot happen\nx.rs\tf\tif c\t\n";
        assert_eq!(after, format!("{HEADING}{expected}"));
    }

    /// A file that has moved would drop out of the measure. Each exception has a test or a reason.
    #[test]
    fn the_list_names_existing_code() {
        let root = std::path::Path::new("..");
        for path in MEASURED {
            assert!(root.join(path).exists(), "{path}");
        }
        let listed = fs::read_to_string(root.join(EXCEPTIONS)).expect("the list");
        for line in listed.lines().skip(1) {
            let [file, function, _, last] = Vec::from_iter(line.split('\t'))[..] else { panic!("{line}") };
            let source = fs::read_to_string(root.join(file)).expect(line);
            assert!(source.contains(&format!("fn {function}")) && !last.is_empty(), "{line}");
        }
    }
}
