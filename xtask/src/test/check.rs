//! `cargo xtask check`: the format, the Python files, the manual's links, clippy, and the quick tests of the changed crates and their dependents.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Context;
use clap::Args;
use support::{packages, run};

use super::filter::Part;
use super::selection::{self, Selection};
use super::times::Times;
use super::workspace::{REAL, Suite, Workspace};

/// A change of these files or directories reaches all crates.
const SETTINGS: [&str; 4] = ["Cargo.toml", "Cargo.lock", ".cargo", ".config"];

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Check all changes after this commit. Default: the changes that are not committed, or else the last commit.
    #[arg(long, value_name = "COMMIT")]
    since: Option<String>,
}

pub(crate) fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let mut base = arguments.since.as_deref().unwrap_or("HEAD");
    if arguments.since.is_none() && changed_since(base)?.is_empty() {
        base = "HEAD~";
    }
    let files = changed_since(base)?;
    let workspace = Workspace::read()?;
    let suites = reached(&workspace, &files)?;
    let (real, quick): (Vec<_>, Vec<_>) = suites.into_iter().partition(is_slow);
    eprintln!("changed files since {base}: {}; suites to run: {}", files.len(), names(&quick));
    packages::ensure_compilers()?;
    let mut times = Times::default();
    times.step("format", super::format)?;
    times.step("Python", super::python_lint::check)?;
    times.step("manual", crate::manual::run)?;
    times.step("clippy", super::clippy)?;
    let mut skipped = Vec::new();
    if !quick.is_empty() {
        let selection =
            Selection::of(&workspace, &Vec::from_iter(quick.into_iter().map(Part::whole))).quick();
        let mut nextest = times.step("build the tests", || selection.prepare(false))?;
        times.step("quick tests", || selection::run(&mut nextest, &mut skipped))?;
    }
    eprintln!("{times}");
    super::report_skipped(&skipped);
    if !real.is_empty() {
        eprintln!(
            "the change also reaches slow suites, which have not run: cargo xtask test {}",
            names(&real)
        );
    }
    Ok(())
}

/// These suites start whole clusters. `.config/nextest.toml` names the slow tests of the others.
fn is_slow(suite: &Suite) -> bool {
    suite.package == REAL || suite.name == "scenarios"
}

fn names(suites: &[Suite]) -> String {
    let names = BTreeSet::from_iter(suites.iter().map(|suite| suite.name.as_str()));
    if names.is_empty() { "none".to_owned() } else { Vec::from_iter(names).join(" ") }
}

/// The changed, removed and new files. A moved file has both its names.
fn changed_since(commit: &str) -> anyhow::Result<Vec<String>> {
    let mut diff = run::words("git diff -z --name-only --no-renames --end-of-options");
    let changed = run::output(diff.args([commit, "--"]))
        .with_context(|| format!("cannot compare with {commit}: name a commit with --since"))?;
    let new = run::output(&mut run::words("git ls-files -z --others --exclude-standard"))?;
    Ok((changed + &new).split_terminator('\0').map(str::to_owned).collect())
}

/// The suites whose results these files can change.
fn reached(workspace: &Workspace, files: &[String]) -> anyhow::Result<Vec<Suite>> {
    if files.iter().any(|file| SETTINGS.iter().any(|setting| Path::new(file).starts_with(setting))) {
        return Ok(workspace.suites().collect());
    }
    let owner = |file: &String| workspace.owner(&workspace.root.join(file));
    let mut packages = workspace.with_dependents(files.iter().filter_map(owner).collect());
    // Tests on real processes also start programs that they do not depend on.
    packages.extend((!packages.is_empty()).then_some(REAL));
    let texts: Vec<&String> = files.iter().filter(|file| owner(file).is_none()).collect();
    let mut suites = Vec::new();
    for suite in workspace.suites() {
        let reads_one = |(_, code): &(String, String)| texts.iter().any(|file| reads(code, file));
        if packages.contains(&*suite.package) || suite.code()?.iter().any(reads_one) {
            suites.push(suite);
        }
    }
    Ok(suites)
}

/// Whether code reads a file outside the packages, such as a page of the manual, or a directory that contains it.
fn reads(code: &str, file: &str) -> bool {
    let is_named =
        |path: &Path| ["\"", "/{"].iter().any(|end| code.contains(&format!("{}{end}", path.display())));
    code.contains("\"..")
        && Path::new(file).ancestors().filter(|path| !path.as_os_str().is_empty()).any(is_named)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A change reaches the suites of its crate, of the dependents, and of the crates that read the file, but no others.
    #[test]
    fn changes_reach_their_dependents() -> anyhow::Result<()> {
        let workspace = Workspace::read()?;
        for (file, with, without) in [
            (
                "meta/state/src/removed.rs",
                "meta daemons backup sim cadoled clusterctl clusters",
                "node placement s3",
            ),
            ("meta/placement/src/lib.rs", "placement meta sim", "proto os"),
            ("keys/src/lib.rs", "keys s3 vault cadole-s3", "meta daemons"),
            ("s3/src/lib.rs", "s3 cadole-s3", "meta daemons vault import backup"),
            ("sim/host/src/lib.rs", "simhost client", "s3"),
            ("docs/reference/errors.md", "proto clusterctl", "meta codec"),
            ("deploy/grafana/cluster.json", "monitor", "meta"),
            ("Cargo.lock", "proto codec xtask", ""),
        ] {
            let suites = reached(&workspace, &[file.to_owned()])?;
            let has = |name: &str| suites.iter().any(|suite| suite.name == name);
            assert!(with.split(' ').all(has) && !without.split(' ').any(has), "{file}: {}", names(&suites));
        }
        Ok(())
    }
}
