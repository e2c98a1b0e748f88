//! The fresh seeds with which jobs have failed.
//!
//! A later pass does not show that a fault is gone: the next night draws other seeds, and after most changes even the same seed
//! makes another run. So a failure is kept with its commit, and fails each nightly run, until a commit says that it fixes the seed.

use std::collections::BTreeSet;
use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;
use serde::{Deserialize, Serialize};
use support::run;

/// A commit declares a fix with the line `Fixes-seed: NUMBER` in its message.
const TRAILER: &str = "Fixes-seed:";

/// A failed run of a job.
#[derive(Clone, Debug, Deserialize, Serialize, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Failure {
    pub(super) job: String,
    pub(super) seed: u64,
    /// The output of `git describe`, which ends in `-dirty` if the checkout had changes.
    pub(super) commit: String,
}

impl Failure {
    /// The command that repeats the run.
    pub(super) fn command(&self) -> String {
        format!("cargo xtask nightly {} --seed {}", self.job, self.seed)
    }
}

/// The directory of the kept failures. Each has a record and a log.
pub(super) struct Failures {
    dir: PathBuf,
}

impl Failures {
    pub(super) fn new(dir: PathBuf) -> Self {
        Self { dir }
    }

    /// Keeps a failure with a copy of its log, which the job's next run replaces. A seed that is kept already stays as it is.
    pub(super) fn keep(&self, failure: &Failure, log: &Path) -> anyhow::Result<()> {
        if self.file(failure, "json").exists() {
            return Ok(());
        }
        fs::copy(log, self.file(failure, "log"))?;
        // The record gets its name last, so that an interruption leaves no damaged one.
        fs::write(self.file(failure, "new"), serde_json::to_vec(failure)?)?;
        Ok(fs::rename(self.file(failure, "new"), self.file(failure, "json"))?)
    }

    pub(super) fn forget(&self, failure: &Failure) -> anyhow::Result<()> {
        fs::remove_file(self.file(failure, "json"))?;
        // A log that is left only takes space.
        let _ = fs::remove_file(self.file(failure, "log"));
        Ok(())
    }

    pub(super) fn all(&self) -> anyhow::Result<Vec<Failure>> {
        let mut failures = Vec::new();
        for entry in fs::read_dir(&self.dir)? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "json") {
                let failure = serde_json::from_slice(&fs::read(&path)?);
                failures.push(failure.with_context(|| format!("{} is damaged: delete it", path.display()))?);
            }
        }
        failures.sort();
        Ok(failures)
    }

    /// The text that tells a developer about the kept failures. `None` if there is none.
    pub(super) fn report(&self) -> anyhow::Result<Option<Report<'_>>> {
        let open = self.all()?;
        Ok(if open.is_empty() { None } else { Some(Report { failures: self, open }) })
    }

    fn file(&self, failure: &Failure, extension: &str) -> PathBuf {
        self.dir.join(format!("{}-{}.{extension}", failure.job.replace("::", "-"), failure.seed))
    }
}

pub(super) struct Report<'a> {
    failures: &'a Failures,
    open: Vec<Failure>,
}

impl fmt::Display for Report<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "these seeds have failed, and are not fixed:")?;
        for failure in &self.open {
            writeln!(f, "  on commit {}: {}", failure.commit, failure.command())?;
            writeln!(f, "    log: {}", self.failures.file(failure, "log").display())?;
        }
        write!(
            f,
            "Check out that commit to repeat a failure. Put the line `{TRAILER} SEED` into the message of its fix."
        )
    }
}

/// The seeds that the commits of the checkout declare as fixed.
pub(super) fn fixed_seeds() -> anyhow::Result<BTreeSet<u64>> {
    let messages = run::output(run::words("git log --format=%B --regexp-ignore-case --grep").arg(TRAILER))?;
    Ok(seeds_in(&messages))
}

fn seeds_in(messages: &str) -> BTreeSet<u64> {
    let mut seeds = BTreeSet::new();
    for line in messages.to_lowercase().lines() {
        if let Some(numbers) = line.trim().strip_prefix(&TRAILER.to_lowercase()) {
            seeds.extend(numbers.split([',', ' ']).filter_map(|number| number.parse::<u64>().ok()));
        }
    }
    seeds
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A failure and its log outlast later runs of the job, until the failure is forgotten.
    #[test]
    fn each_failure_is_kept_with_its_commit_and_its_log() -> anyhow::Result<()> {
        let dir = tempfile::tempdir()?;
        let log = tempfile::NamedTempFile::new()?;
        let failures = Failures::new(dir.path().to_owned());
        let first = Failure { job: "vault::fire".into(), seed: 7, commit: "0a1b".into() };
        let second = Failure { seed: 9, commit: "2c3d".into(), ..first.clone() };
        for (failure, text) in [(&first, "first"), (&second, "second")] {
            fs::write(log.path(), text)?;
            failures.keep(failure, log.path())?;
        }
        assert_eq!(fs::read_to_string(failures.file(&first, "log"))?, "first");
        let report = failures.report()?.context("a report")?.to_string();
        assert!(report.contains("on commit 0a1b: cargo xtask nightly vault::fire --seed 7"), "{report}");
        failures.forget(&first)?;
        assert_eq!(failures.all()?, std::slice::from_ref(&second));
        failures.forget(&second)?;
        assert!(failures.report()?.is_none());
        Ok(())
    }

    #[test]
    fn only_a_line_of_its_own_declares_a_fix() {
        let messages = "meta: fix\n\nSeed 1 failed. Fixes-seed: 2\n\nFixes-seed: 3\r\nfixes-seed: 4, 5\n";
        assert_eq!(seeds_in(messages), BTreeSet::from([3, 4, 5]));
    }
}
