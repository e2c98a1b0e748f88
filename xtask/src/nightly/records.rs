//! The last run and the last pass of each job, in one file for each job.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use comfy_table::{Table, presets};
use serde::{Deserialize, Serialize};

use super::JOB_MINUTES_MAX;

pub(super) struct Records {
    dir: PathBuf,
}

/// Times are seconds since 1970, and 0 means never.
#[derive(Debug, Default, Deserialize, Serialize)]
pub(super) struct Record {
    tried_s: u64,
    has_failed: bool,
    passed_s: u64,
    /// The commit and the duration of the last pass.
    commit: String,
    took_s: Option<u64>,
}

impl Record {
    /// The job with the oldest pass runs first. Jobs that have never passed take turns.
    pub(super) fn rank(&self) -> (u64, u64) {
        (self.passed_s, self.tried_s)
    }

    pub(super) fn expected_s(&self) -> u64 {
        self.took_s.unwrap_or(JOB_MINUTES_MAX * 60)
    }

    /// The record after a run that has just ended. `took` is `None` if it has failed.
    pub(super) fn after(self, commit: &str, took: Option<Duration>) -> Self {
        let tried_s = now_s();
        let Some(took) = took else { return Self { tried_s, has_failed: true, ..self } };
        Self {
            tried_s,
            has_failed: false,
            passed_s: tried_s,
            commit: commit.to_owned(),
            took_s: Some(took.as_secs()),
        }
    }
}

impl Records {
    pub(super) fn new(dir: PathBuf) -> Self {
        Self { dir }
    }

    /// A job whose record is missing or damaged has never passed.
    pub(super) fn read(&self, job: &str) -> Record {
        serde_json::from_slice(&fs::read(self.file(job)).unwrap_or_default()).unwrap_or_default()
    }

    pub(super) fn write(&self, job: &str, record: &Record) -> anyhow::Result<()> {
        Ok(fs::write(self.file(job), serde_json::to_vec(record)?)?)
    }

    /// The output of the job's last run.
    pub(super) fn log(&self, job: &str) -> PathBuf {
        self.file(job).with_extension("log")
    }

    pub(super) fn table<'a>(&self, jobs: impl Iterator<Item = &'a str>) -> Table {
        let mut table = Table::new();
        table.load_style(presets::NOTHING).set_header([
            "job",
            "last pass",
            "commit",
            "seconds",
            "since then",
        ]);
        for job in jobs {
            let Record { has_failed, passed_s, commit, took_s, .. } = self.read(job);
            let hours = now_s().saturating_sub(passed_s) / 3600;
            let passed = if passed_s == 0 { "never".to_owned() } else { format!("{hours} h ago") };
            let took = took_s.map(|took_s| took_s.to_string()).unwrap_or_default();
            table.add_row([job, &passed, &commit, &took, if has_failed { "FAILED" } else { "" }]);
        }
        table
    }

    fn file(&self, job: &str) -> PathBuf {
        self.dir.join(format!("{job}.json"))
    }
}

fn now_s() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A failure keeps the last pass, and does not hold up the jobs that have never run.
    #[test]
    fn the_oldest_pass_comes_first() -> anyhow::Result<()> {
        let dir = tempfile::tempdir()?;
        let records = Records::new(dir.path().to_owned());
        records.write("passed", &Record::default().after("new", Some(Duration::from_secs(7))))?;
        records.write(
            "broken",
            &Record { passed_s: 5, commit: "old".into(), ..Record::default() }.after("new", None),
        )?;
        records.write("failed", &Record::default().after("new", None))?;
        fs::write(records.file("damaged"), "{")?;
        let mut jobs = ["passed", "broken", "failed", "damaged", "new"];
        jobs.sort_by_key(|job| records.read(job).rank());
        assert_eq!(jobs, ["damaged", "new", "failed", "broken", "passed"]);
        assert_eq!(records.read("broken").commit, "old");
        assert_eq!(["passed", "failed"].map(|job| records.read(job).expected_s()), [7, 600]);
        Ok(())
    }
}
