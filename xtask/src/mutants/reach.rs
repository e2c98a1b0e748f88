//! `cargo xtask reach`: whether the seeds take each branch of the code that moves, repairs, recodes or drops shards.
//!
//! A checker judges only the decisions that a seed makes. So a fault in a branch that no seed takes stays unnoticed, however many
//! seeds run. The command lists each such branch in [`EXCEPTIONS`], with the fastest test that takes it. For a branch without a
//! test, a developer writes the reason into that list, and later runs keep it.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::Path;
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
    /// Runs no seed, and only the tests with this text in their names. They may fill the gaps of the present list.
    #[arg(long = "test", value_name = "TEXT", conflicts_with = "seeds")]
    tests: Vec<String>,
    /// Number of concurrent seeds. The default is the number of cores.
    #[arg(long)]
    jobs: Option<usize>,
}

/// A line of the list.
#[derive(Debug)]
struct Exception {
    /// The first three columns.
    branch: String,
    /// A test, a reason, or nothing.
    cover: String,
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
    let places = by_name(&planted.places);
    let mut exceptions = read(Path::new(EXCEPTIONS))?;
    let mut tests = Check::tests(&planted)?;
    let mut failed_seeds = 0;
    if arguments.tests.is_empty() {
        let seeds = FirstPass::run(&program, &planted, Check::seeds(arguments.seeds), jobs)?;
        report::reach(&planted, &seeds)?;
        failed_seeds = arguments.seeds - seeds.passed() as u64;
        let unreached = places.iter().filter(|(_, id)| !seeds.reaches(*id));
        exceptions = renew(&exceptions, unreached.map(|(name, _)| name.as_str()));
    } else {
        let is_chosen = |name: &str| arguments.tests.iter().any(|text| name.contains(text));
        tests.retain(|check| matches!(check, Check::Test(_, name) if is_chosen(name)));
        ensure!(!tests.is_empty(), "no scenario, and no unit test of meta, node or state has such a name");
    }
    let tests = FirstPass::run(&program, &planted, tests, jobs)?;
    ensure!(!program.stop().is_asked(), "stopped: {EXCEPTIONS} is unchanged");

    let mut text = HEADING.to_owned();
    for Exception { branch, cover } in &mut exceptions {
        let (_, id) = places.iter().find(|(name, _)| name == branch).with_context(|| {
            format!("the code no longer has the branch {branch:?}: type `cargo xtask reach` without --test")
        })?;
        if let Some(Check::Test(program, name)) = tests.reaching(*id).next()
            && (cover.is_empty() || cover.starts_with(NO_TEST))
        {
            *cover = format!("{}: {name}", program.package);
        }
        writeln!(text, "{branch}\t{cover}")?;
    }
    fs::write(EXCEPTIONS, text)?;

    let open = exceptions.iter().filter(|it| it.cover.is_empty()).count();
    let reasons = exceptions.iter().filter(|it| it.cover.starts_with(NO_TEST)).count();
    let tested = exceptions.len() - open - reasons;
    println!("{EXCEPTIONS}: {tested} branches with a test, {reasons} with a reason, {open} with neither");
    ensure!(failed_seeds == 0, "{failed_seeds} seeds have failed: their reports are above");
    ensure!(
        open == 0,
        "add a test for each branch with an empty last column, and type `cargo xtask reach --test NAME`; or write \"{NO_TEST}\" and the reason there"
    );
    Ok(())
}

/// The names of the branches, with the numbers of their places. Without the number of its line, a branch keeps its name when the
/// code above it changes. Equal branches of a function are counted.
fn by_name(places: &[PlantedFault]) -> Vec<(String, usize)> {
    let mut counts = BTreeMap::new();
    let mut names = Vec::new();
    for place in places {
        let mut name = format!("{}\t{}\t{}", place.file, place.function, place.text);
        let count = counts.entry(name.clone()).or_insert(0);
        *count += 1;
        if *count > 1 {
            name = format!("{name} (#{count})");
        }
        names.push((name, place.id));
    }
    names
}

fn read(path: &Path) -> anyhow::Result<Vec<Exception>> {
    let text = fs::read_to_string(path).with_context(|| format!("cannot read {EXCEPTIONS}"))?;
    let mut exceptions = Vec::new();
    for line in text.lines().skip(1) {
        // An editor may have removed the tab before an empty last column.
        let columns = Vec::from_iter(line.splitn(4, '\t'));
        let (branch, cover) = columns.split_at(columns.len().min(3));
        exceptions.push(Exception { branch: branch.join("\t"), cover: cover.concat() });
    }
    Ok(exceptions)
}

/// A list of the `unreached` branches. Only the reasons of the old list stay, since a test may no longer take its branch.
fn renew<'a>(old: &[Exception], unreached: impl Iterator<Item = &'a str>) -> Vec<Exception> {
    let mut exceptions = Vec::new();
    for branch in unreached {
        let reason = old.iter().find(|it| it.branch == branch && it.cover.starts_with(NO_TEST));
        let cover = reason.map(|it| it.cover.clone()).unwrap_or_default();
        exceptions.push(Exception { branch: branch.to_owned(), cover });
    }
    exceptions
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A new list keeps the reason of a branch, and neither an old test nor the reason of an equal branch.
    #[test]
    fn reasons_are_kept() {
        let places = ["if a", "if b", "if b", "if c"].map(|text| PlantedFault {
            id: 1,
            file: "x.rs".into(),
            line: 1,
            function: "f".into(),
            kind: "branch".into(),
            text: text.into(),
        });
        let file = tempfile::NamedTempFile::new().expect("a file");
        let lines = "x.rs\tf\tif a\nx.rs\tf\tif b (#2)\tnone: cannot happen\nx.rs\tf\tif c\tnode: gone\n";
        fs::write(&file, format!("{HEADING}{lines}")).expect("written");
        let old = read(file.path()).expect("a list");
        assert_eq!(old[0].branch, "x.rs\tf\tif a");
        let new = renew(&old, by_name(&places).iter().map(|(name, _)| name.as_str()));
        assert_eq!(
            Vec::from_iter(new.iter().map(|it| it.cover.as_str())),
            ["", "", "none: cannot happen", ""]
        );
    }

    /// A file that has moved would drop out of the measure. Each exception has a reason, or a test that still exists.
    #[test]
    fn the_list_names_existing_code() {
        let root = Path::new("..");
        for path in MEASURED {
            assert!(root.join(path).exists(), "{path}");
        }
        for Exception { branch, cover } in read(&root.join(EXCEPTIONS)).expect("the list") {
            let [file, function, _] = Vec::from_iter(branch.split('\t'))[..] else { panic!("{branch}") };
            let source = fs::read_to_string(root.join(file)).expect(&branch);
            assert!(source.contains(&format!("fn {function}")), "{branch}");
            if !cover.starts_with(NO_TEST) {
                let (package, test) = cover.split_once(": ").expect(&branch);
                let name = test.rsplit("::").next().expect(test);
                assert!(has_function(&root.join(package), name), "{branch}: there is no test {cover}");
            }
        }
    }

    fn has_function(path: &Path, name: &str) -> bool {
        match fs::read_dir(path) {
            Ok(entries) => {
                entries.flatten().any(|it| it.file_name() != "target" && has_function(&it.path(), name))
            }
            Err(_) => fs::read_to_string(path).is_ok_and(|source| source.contains(&format!("fn {name}("))),
        }
    }
}
