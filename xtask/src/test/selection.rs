//! Builds and runs a selection of tests with `cargo-nextest`. `.config/nextest.toml` has the rules of their scheduling.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::ensure;
use serde::Deserialize;
use support::{packages, rocksdb, run, tools};

use super::filter::{self, Part};
use super::needs;
use super::workspace::{REAL, Workspace};
use crate::release::folder;

/// The version that is compiled if nextest is neither installed nor at hand from conda-forge.
const NEXTEST_VERSION: &str = "0.9.155";

/// Tests that are not compiled yet.
#[derive(Clone)]
pub(crate) struct Selection {
    cargo: Vec<String>,
    filterset: String,
    variables: Vec<(String, String)>,
    /// The profile of nextest.
    profile: &'static str,
}

/// A test of a selection.
pub(crate) struct Test {
    /// The name of its suite.
    pub(crate) suite: String,
    pub(crate) name: String,
    /// True if the test runs only in the nightly jobs.
    pub(crate) is_nightly: bool,
    is_real: bool,
}

/// The output of `cargo nextest list`.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Listing {
    rust_suites: BTreeMap<String, ListedSuite>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct ListedSuite {
    package_name: String,
    binary_name: String,
    testcases: BTreeMap<String, serde_json::Value>,
}

impl Selection {
    pub(crate) fn all() -> Self {
        let cargo = vec!["--workspace".to_owned(), "--tests".to_owned()];
        Self { cargo, filterset: "all()".to_owned(), variables: Vec::new(), profile: "default" }
    }

    /// The tests that any of the filters means. Paths are relative to `here`.
    pub(crate) fn matching(here: &Path, filters: &[impl AsRef<str>]) -> anyhow::Result<Self> {
        let workspace = Workspace::read()?;
        let mut parts = Vec::new();
        for filter in filters {
            parts.extend(filter::resolve(&workspace, here, filter.as_ref())?);
        }
        Ok(Self::of(&workspace, &parts))
    }

    pub(super) fn of(workspace: &Workspace, parts: &[Part]) -> Self {
        let selection = Self {
            cargo: workspace.cargo_arguments(parts.iter().map(|part| &part.suite)),
            filterset: parts.iter().map(Part::filterset).collect::<Vec<_>>().join(" | "),
            ..Self::all()
        };
        // A Rust test that is selected for its own sake runs all its Python modules.
        let real = parts.iter().filter(|part| part.suite.package == REAL);
        let python: Option<Vec<&str>> = real.map(|part| part.python.as_deref()).collect();
        selection.with(prerequisites::PYTHON_TESTS, &python.unwrap_or_default().join(" "))
    }

    /// Keeps the tests that match an expression of nextest.
    pub(crate) fn only(self, filterset: &str) -> Self {
        Self { filterset: format!("({}) & ({filterset})", self.filterset), ..self }
    }

    /// Leaves out the slow tests.
    pub(super) fn quick(self) -> Self {
        Self { profile: "quick", ..self }
    }

    /// Sets a variable for the build and for the tests.
    pub(crate) fn with(mut self, name: &str, value: &str) -> Self {
        self.variables.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Compiles the suites, and returns the selected tests, including the nightly ones.
    pub(crate) fn build(&self) -> anyhow::Result<Vec<Test>> {
        packages::ensure_compilers()?;
        let output = tempfile::NamedTempFile::new()?;
        let mut list = self.nextest("list")?;
        list.args(["--run-ignored=all", "--message-format=json"]).stdout(output.reopen()?);
        ensure!(rocksdb::run(&mut list)?.success(), "the tests cannot be built");
        let listing: Listing = serde_json::from_slice(&fs::read(output.path())?)?;
        let mut tests = Vec::new();
        for suite in listing.rust_suites.into_values() {
            let selected =
                suite.testcases.into_iter().filter(|(_, case)| case["filter-match"]["status"] == "matches");
            tests.extend(selected.map(|(name, case)| Test {
                suite: suite.binary_name.clone(),
                name,
                is_nightly: case["ignored"] == true,
                is_real: suite.package_name == REAL,
            }));
        }
        Ok(tests)
    }

    /// Builds and installs all that the tests use, and returns the command that runs them.
    pub(crate) fn prepare(&self, with_nightly: bool) -> anyhow::Result<Command> {
        let mut tests = self.build()?;
        ensure!(!tests.is_empty(), "no test matches: `cargo xtask test --help` has examples");
        tests.retain(|test| with_nightly || !test.is_nightly);
        ensure!(!tests.is_empty(), "only nightly tests match: add --nightly");
        tests.retain(|test| test.is_real);
        needs::provide(&tests)?;
        let mut command = self.nextest("run")?;
        command.env(prerequisites::RELEASED_DIRECTORY, folder::directory()?);
        command.args(with_nightly.then_some("--run-ignored=all"));
        Ok(command)
    }

    fn nextest(&self, verb: &str) -> anyhow::Result<Command> {
        let mut command = run::command_beside_cargo(tools::of_cargo("cargo-nextest", NEXTEST_VERSION)?);
        command.args(["nextest", verb, "--profile", self.profile, "--filterset", &self.filterset]);
        command.args(&self.cargo).envs(self.variables.iter().cloned());
        Ok(command)
    }
}

/// Runs the command of [`Selection::prepare`], and adds a line to `skipped` for each test that lacked a prerequisite.
pub(super) fn run(nextest: &mut Command, skipped: &mut Vec<String>) -> anyhow::Result<()> {
    let reports = tempfile::NamedTempFile::new()?;
    let status = nextest.env(prerequisites::SKIPPED_FILE, reports.path()).status()?;
    skipped.extend(fs::read_to_string(reports.path())?.lines().map(str::to_owned));
    ensure!(status.success(), "not all tests have passed: `cargo xtask test NAME` repeats one");
    Ok(())
}
