//! A check that may notice a fault: a seed of the simulator, or a unit test.

use std::sync::Arc;
use std::time::Duration;

use simdriver::case::Case;
use simdriver::process;
use simdriver::program::Program;
use support::run;

use super::TIME_LIMIT;
use super::planted::Planted;
use super::programs;

/// The name that stands for a checker when a unit test fails.
const UNIT_TESTS: &str = "unit tests";

/// One check.
#[derive(Clone, Debug)]
pub(super) enum Check {
    /// The arguments of the simulator.
    Seed(Case),
    /// A unit test, with its program.
    Test(Arc<programs::Program>, String),
}

/// A check that has ended.
#[derive(Clone, Debug)]
pub(super) struct Ended {
    /// The checker that reported a failure, and its report.
    pub(super) failure: Option<(String, String)>,
    /// Hash of all events; empty for a unit test.
    pub(super) trace_hash: String,
    /// Real time.
    pub(super) took: Duration,
}

impl Check {
    /// The first seeds.
    pub(super) fn seeds(count: u64) -> Vec<Self> {
        (1..=count).map(|seed| Self::Seed(Case::of_campaign(seed))).collect()
    }

    /// The scenarios, and all unit tests of the planted crates.
    ///
    /// # Errors
    ///
    /// When the tests cannot be built or listed.
    pub(super) fn tests(planted: &Planted) -> anyhow::Result<Vec<Self>> {
        let mut checks = Vec::new();
        for program in &planted.tests()? {
            let listed = run::output(program.command().args(["--list", "--format=terse", "--skip=seeds::"]))?;
            let names = listed.lines().filter_map(|line| line.strip_suffix(": test"));
            checks.extend(names.map(|name| Self::Test(program.clone(), name.to_owned())));
        }
        Ok(checks)
    }

    /// Returns true if the check is a seed.
    pub(super) fn is_seed(&self) -> bool {
        matches!(self, Self::Seed(_))
    }

    /// Runs the check with an environment variable. `None` if the check was stopped.
    ///
    /// # Errors
    ///
    /// When its program cannot be started.
    pub(super) fn run(&self, simulator: &Program, name: &str, value: &str) -> anyhow::Result<Option<Ended>> {
        match self {
            Self::Seed(case) => Ok(simulator.with(name, value).run(case)?.map(|run| {
                let failure = run.report.worst().map(|worst| (worst.checker.clone(), worst.text.clone()));
                Ended { failure, trace_hash: run.report.trace_hash, took: run.took }
            })),
            Self::Test(program, test) => {
                let mut command = program.command();
                command.args(["--exact", test]).env(name, value);
                let ended = process::run(&mut command, TIME_LIMIT, simulator.stop(), &mut |_| false)?;
                let failure = (!ended.status.success()).then(|| (UNIT_TESTS.to_owned(), test.clone()));
                let ended = Ended { failure, trace_hash: String::new(), took: ended.took };
                Ok((!simulator.stop().is_asked()).then_some(ended))
            }
        }
    }
}
