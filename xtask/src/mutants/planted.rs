//! A copy of the checkout with planted faults, and the programs that are built from the copy.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;

use anyhow::{Context, bail};
use serde::{Deserialize, Serialize};
use support::run;
use support::tree;

use super::programs::{self, Program};
use crate::test::workspace::Workspace;

/// The copy is planted up to this number of times. Each time the places whose switches do not compile are left out; the
/// compiler names those of one crate only after the crates that it depends on compile.
const ATTEMPTS: usize = 12;
/// Each call of a switch begins with this text. Its first argument is the number of the place.
const SWITCH: &str = "::mutant::";

/// The crates that get faults.
const FAULTY: [&str; 7] = ["client", "env", "meta", "node", "placement", "state", "store"];
/// The tests of the client and of placement against fakes.
const AGAINST_FAKES: [&str; 2] = ["--test=faults", "--test=placement"];
/// The crates whose unit tests can reach the code that moves, repairs, recodes or drops shards.
const WITH_SHARDS: [&str; 3] = ["meta", "node", "state"];

/// Selects the stories on simulated clusters.
const SCENARIOS: [&str; 2] = ["--workspace", "--test=scenarios"];

/// The switches of a copy.
#[derive(Clone, Copy, Debug)]
pub(super) enum Switches {
    /// Faults and the marks of branches, in all production code.
    Faults,
    /// Only the marks of branches, in these files and directories.
    Branches(&'static [&'static str]),
}

/// The copy and its programs.
#[derive(Debug)]
pub(super) struct Planted {
    /// The directory for results.
    pub(super) dir: PathBuf,
    /// The simulator.
    pub(super) simulator: PathBuf,
    switches: Switches,
    /// The arguments with which cargo works on the copy.
    place: [String; 4],
    /// All places, by number.
    pub(super) places: Vec<PlantedFault>,
}

/// A place in the source, as the planter describes it.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct PlantedFault {
    /// Its number.
    pub(super) id: usize,
    /// The file.
    pub(super) file: String,
    /// The line.
    pub(super) line: usize,
    /// The function.
    pub(super) function: String,
    /// The kind of fault.
    pub(super) kind: String,
    /// The source.
    pub(super) text: String,
}

impl PlantedFault {
    /// Returns true if the place only marks that a branch is taken, and has no fault.
    pub(super) fn is_branch(&self) -> bool {
        self.kind == "branch"
    }
}

impl Planted {
    /// Plants the checkout, and builds its simulator.
    ///
    /// # Errors
    ///
    /// When the copy does not compile for another reason than the switches.
    pub(super) fn build(switches: Switches) -> anyhow::Result<Self> {
        let target = run::target_directory()?;
        // Thousands of switches take long to compile, so a quicker check first finds those that do not fit.
        let (name, measured, first_step, environment) = match switches {
            Switches::Faults => ("mutants", &[][..], "check", &[("CARGO_INCREMENTAL", "0")][..]),
            Switches::Branches(paths) => ("reach", paths, "build", &[][..]),
        };
        let dir = target.join(name);
        let (fresh, copy) = (dir.join("fresh"), dir.join("copy"));
        let (places, without) = (dir.join("places.json"), dir.join("without.txt"));
        let manifest = copy.join("Cargo.toml").to_string_lossy().into_owned();
        let target_dir = target.to_string_lossy().into_owned();
        let place = ["--manifest-path", &manifest, "--target-dir", &target_dir];
        let simulator = [&["--workspace", "--bin", "cadole-sim"], &place[..]].concat();
        let planter = run::build(run::Profile::Dev, &["cadole-planter"])?.join("cadole-planter");
        let mut refused = BTreeSet::new();
        for _ in 0..ATTEMPTS {
            tree::copy_checkout(&fresh)?;
            fs::write(&without, refused.iter().map(|id: &usize| format!("{id}\n")).collect::<String>())?;
            run::check(Command::new(&planter).args([&fresh, &places, &without]).args(measured))?;
            tree::mirror(&fresh, &copy)?;
            let more = refused_places(&copy, first_step, &simulator)?;
            if more.is_empty() {
                run::cargo(&[&["build", "--quiet"], &simulator[..]].concat(), environment)?;
                let simulator = dir.join("cadole-sim");
                fs::copy(target.join("debug/cadole-sim"), &simulator)?;
                let places = serde_json::from_str(&fs::read_to_string(&places)?)?;
                return Ok(Self { dir, simulator, switches, place: place.map(str::to_owned), places });
            }
            eprintln!("{} places cannot have a switch, and are left out", more.len());
            refused.extend(more);
        }
        bail!("the planted copy in {} still does not compile", copy.display())
    }

    /// Builds the scenarios, and the unit tests of the crates with switches.
    ///
    /// # Errors
    ///
    /// When a test does not compile.
    pub(super) fn tests(&self) -> anyhow::Result<Vec<Arc<Program>>> {
        let (crates, suites) = match self.switches {
            Switches::Faults => (&FAULTY[..], &AGAINST_FAKES[..]),
            Switches::Branches(_) => (&WITH_SHARDS[..], &[][..]),
        };
        let mut packages = Workspace::read()?.feature_arguments();
        packages.extend(crates.iter().map(|name| format!("--package=cadole-{name}")));
        let packages = Vec::from_iter(packages.iter().map(String::as_str));
        let place = self.place.each_ref().map(String::as_str);
        let mut tests = programs::build(&[&SCENARIOS, &place[..]].concat())?;
        tests.extend(programs::build(&[&packages[..], &["--lib"], suites, &place].concat())?);
        Ok(tests.into_iter().map(Arc::new).collect())
    }
}

/// A line of `cargo --message-format=json`.
#[derive(Deserialize)]
struct Line {
    message: Option<Message>,
}

#[derive(Deserialize)]
struct Message {
    level: String,
    spans: Vec<Span>,
    rendered: Option<String>,
}

#[derive(Deserialize)]
struct Span {
    file_name: String,
    line_start: usize,
    line_end: usize,
}

/// The places that prevent the copy from compiling. Empty if it compiles. `step` is the command of cargo, and `simulator` selects
/// what it compiles.
fn refused_places(copy: &Path, step: &str, simulator: &[&str]) -> anyhow::Result<BTreeSet<usize>> {
    let mut check = run::cargo_command();
    check.args([step, "--keep-going", "--quiet", "--message-format=json"]).args(simulator);
    let output = check.stderr(Stdio::inherit()).output().context("cannot start cargo")?;
    let mut refused = BTreeSet::new();
    if output.status.success() {
        return Ok(refused);
    }
    for line in String::from_utf8_lossy(&output.stdout).lines() {
        let Some(message) = serde_json::from_str::<Line>(line).ok().and_then(|line| line.message) else {
            continue;
        };
        if message.level != "error" || message.spans.is_empty() {
            continue;
        }
        let before = refused.len();
        for span in &message.spans {
            let source = fs::read_to_string(copy.join(&span.file_name)).unwrap_or_default();
            refused.extend(switches(&source, span.line_start, span.line_end));
        }
        if refused.len() == before {
            bail!("not because of a switch: {}", message.rendered.unwrap_or_default());
        }
    }
    Ok(refused)
}

/// The places whose switches stand on these lines; if there are none, those on the last line before them with a switch.
fn switches(source: &str, first: usize, last: usize) -> BTreeSet<usize> {
    let on = |line: &str| -> BTreeSet<usize> {
        let calls = line.split(SWITCH).skip(1).filter_map(|call| call.split_once('('));
        calls.filter_map(|(_, rest)| rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()).collect()
    };
    let lines: Vec<&str> = source.lines().collect();
    let found: BTreeSet<usize> = lines.iter().take(last).skip(first - 1).flat_map(|line| on(line)).collect();
    if !found.is_empty() {
        return found;
    }
    lines
        .iter()
        .take(first - 1)
        .rev()
        .map(|line| on(line))
        .find(|found| !found.is_empty())
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The switches on the lines of an error are found, else those right before it.
    #[test]
    fn switches_are_found() {
        let source = "a(::mutant::not(12, x));\nb\n::mutant::pick(3, ::mutant::on(4))\nc";
        assert_eq!(switches(source, 3, 4), BTreeSet::from([3, 4]));
        assert_eq!(switches(source, 2, 2), BTreeSet::from([12]));
        assert_eq!(switches("x", 1, 1), BTreeSet::new());
    }

    /// Only files with other content are written, and surplus files are removed.
    #[test]
    fn copies_keep_their_times() {
        let dir = tempfile::tempdir().expect("a directory");
        let (from, to) = (dir.path().join("from"), dir.path().join("to"));
        let write = |name: &str, text: &str| {
            fs::create_dir_all(from.join("a"))
                .and_then(|()| fs::write(from.join(name), text))
                .expect("written");
        };
        write("a/same", "1");
        write("a/gone", "1");
        tree::mirror(&from, &to).expect("copied");
        let time = || fs::metadata(to.join("a/same")).and_then(|file| file.modified()).expect("there");
        let before = time();
        write("a/new", "2");
        write("a/same", "1");
        fs::remove_file(from.join("a/gone")).expect("removed");
        tree::mirror(&from, &to).expect("copied");
        assert_eq!(time(), before);
        assert_eq!(fs::read_to_string(to.join("a/new")).expect("there"), "2");
        assert!(!to.join("a/gone").exists());
    }
}
