//! `cargo xtask test` runs all checks for a change, or the tests that filters name. [`check`] is its quick form.

pub(crate) mod api;
pub(crate) mod check;
mod dependencies;
mod filter;
mod needs;
mod python;
mod python_lint;
mod selection;
mod services;
mod times;
pub(crate) mod workspace;

use std::path::Path;

use clap::Args;
use support::{packages, run};

pub(crate) use selection::Selection;
use times::Times;

const EXAMPLES: &str = "\
Filters:
  golden_votes                    the tests with this text in their names
  released::                      the same, for a module
  meta/state/src                  the tests in a directory or a file
  meta/state/src::lock            those of them with a text in their names
  scenarios                       a suite or a package
  tests/s3/listings.py            a Python module
  tests/vault/cases.py::Fire      a class of it; add ::METHOD for one test";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Arguments {
    /// Run only the tests that match one of these filters, and compile only their suites.
    #[arg(value_name = "FILTER")]
    filters: Vec<String>,
    /// Also run the matching tests that belong to the nightly jobs.
    #[arg(long, requires = "filters")]
    nightly: bool,
    /// Options for `cargo nextest run`, such as --no-capture or --stress-count 10.
    #[arg(last = true, requires = "filters")]
    nextest: Vec<String>,
}

/// Paths in filters are relative to `here`.
pub(crate) fn run(arguments: &Arguments, here: &Path) -> anyhow::Result<()> {
    let mut skipped = Vec::new();
    let result = if arguments.filters.is_empty() {
        let mut times = Times::default();
        let result = everything(&mut times, &mut skipped);
        eprintln!("{times}");
        result
    } else {
        let mut nextest = Selection::matching(here, &arguments.filters)?.prepare(arguments.nightly)?;
        selection::run(nextest.args(&arguments.nextest), &mut skipped)
    };
    // After a failed step, nobody knows which of the later tests would have been skipped.
    if result.is_ok() || !skipped.is_empty() {
        report_skipped(&skipped);
    }
    result
}

/// Runs all steps, and ends after the first one that fails. `skipped` gets a line for each check that lacked a prerequisite.
fn everything(times: &mut Times, skipped: &mut Vec<String>) -> anyhow::Result<()> {
    packages::ensure()?;
    times.step("format", format)?;
    times.step("Python", python_lint::check)?;
    times.step("manual", crate::manual::run)?;
    skipped.extend(times.step("dependencies", dependencies::check)?);
    times.step("clippy", clippy)?;
    skipped.extend(times.step("public API", api::check)?);
    times.step("model", crate::model::test)?;
    times.step("threads", crate::threads::test)?;
    let all = Selection::all().with(prerequisites::PYTHON_TESTS, "");
    let mut nextest = times.step("build tests, programs and services", || all.prepare(false))?;
    let examples = ["test", "--workspace", "--doc", "--quiet"];
    times.step("examples in the documentation", || run::cargo(&examples, &[]))?;
    times.step("tests, simulator, chaos", || selection::run(&mut nextest, skipped))?;
    skipped.extend(times.step("booted machines", crate::machines::check)?);
    Ok(())
}

fn report_skipped(lines: &[String]) {
    eprint!("{}", prerequisites::summary(&lines.join("\n")));
}

fn format() -> anyhow::Result<()> {
    run::cargo(&["fmt", "--all", "--check"], &[])
}

/// Cargo checks only the changed crates and their dependents again.
fn clippy() -> anyhow::Result<()> {
    let all = ["clippy", "--workspace", "--all-targets", "--all-features", "--keep-going"];
    run::cargo(&[&all[..], &["--", "-D", "warnings"]].concat(), &[])
}
