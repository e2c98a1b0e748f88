//! `cargo xtask nightly` runs the slow tests as short [`jobs`]. It goes on after a failure, and keeps [`records`], so that
//! several short runs do the work of a long one. Each job gets a fresh seed, and [`failures`] keeps the seeds that fail.

mod failures;
mod fuzzers;
mod jobs;
mod records;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use clap::{Args, value_parser};
use rustix::process::{Signal, kill_process};
use support::{cache, procfs, run};

use failures::{Failure, Failures};
use jobs::{Job, Seeding};
use records::Records;

/// A job that runs longer has failed. The time for compiling and installing does not count.
const JOB_MINUTES_MAX: u64 = 10;
/// The exit status of `timeout` after it has ended its command.
const TIMED_OUT: i32 = 124;
/// All processes of a job inherit this variable.
const MARK: &str = "NIGHTLY_JOB";
/// The lines of a failed job's log that are printed.
const LINES_SHOWN: usize = 30;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Run only the jobs with one of these texts in their names.
    #[arg(value_name = "JOB")]
    names: Vec<String>,
    /// Begin no job that would end after this many minutes, going by its last run. A new job counts as ten minutes.
    #[arg(long, value_name = "MINUTES", value_parser = value_parser!(u64).range(JOB_MINUTES_MAX..=100_000))]
    budget: Option<u64>,
    /// The seed of the random cases, to repeat a failure. Default: a fresh one for each job.
    #[arg(long)]
    seed: Option<u64>,
    /// Show the jobs in the order in which they would run, with their last pass, and the failed seeds that are not fixed.
    #[arg(long, conflicts_with_all = ["budget", "seed"])]
    list: bool,
}

pub(crate) fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let records = Records::new(records_dir()?);
    let failures =
        cache::lasting_dir("failed-seeds").context("set HOME or XDG_STATE_HOME, for failed seeds")?;
    let failures = Failures::new(failures);
    let all_jobs = jobs::all()?;
    let mut jobs = select(&all_jobs, &arguments.names)?;
    jobs.sort_by_cached_key(|job| records.read(&job.name).rank());
    if arguments.list {
        println!("{}", records.table(jobs.iter().map(|job| job.name.as_str())));
        if let Some(report) = failures.report()? {
            println!("\n{report}");
        }
        return Ok(());
    }
    let commit = run::output(&mut run::words("git describe --always --dirty --abbrev=12"))?.trim().to_owned();
    let night = Night { records, failures, commit };
    let budget = arguments.budget.map_or(Duration::MAX, Duration::from_mins);
    let began = Instant::now();
    // A run with a given seed repeats one failure, and has nothing to do with the others.
    let has_fresh_seeds = arguments.seed.is_none();
    if has_fresh_seeds {
        night.confirm_fixes(&all_jobs, &failures::fixed_seeds()?)?;
    }
    let mut passed = 0;
    let mut failed = Vec::new();
    for job in &jobs {
        if began.elapsed().as_secs() + night.records.read(&job.name).expected_s() > budget.as_secs() {
            continue;
        }
        let seed = arguments.seed.map_or_else(simdriver::fresh_seed, Ok)?;
        let outcome = night.perform(job, seed)?;
        if outcome == Outcome::Passed {
            passed += 1;
            continue;
        }
        failed.push(format!("  {}", night.failure(job, seed).command()));
        if outcome == Outcome::Failed && has_fresh_seeds {
            night.keep_failed_seeds(job, seed)?;
        }
    }
    let left = jobs.len() - passed - failed.len();
    println!("nightly: {passed} passed, {} failed, {left} left for the next run", failed.len());
    let mut problems = Vec::new();
    if !failed.is_empty() {
        problems.push(format!("these commands repeat the failed jobs:\n{}", failed.join("\n")));
    }
    if has_fresh_seeds && let Some(report) = night.failures.report()? {
        problems.push(report.to_string());
    }
    ensure!(problems.is_empty(), "{}", problems.join("\n"));
    Ok(())
}

fn records_dir() -> anyhow::Result<PathBuf> {
    cache::dir("nightly").context("set HOME or XDG_CACHE_HOME, for the records")
}

/// The jobs with one of these texts in their names. Without a text, all jobs.
fn select<'a>(jobs: &'a [Job], texts: &[String]) -> anyhow::Result<Vec<&'a Job>> {
    for text in texts {
        let is_known = jobs.iter().any(|job| job.name.contains(text));
        ensure!(is_known, "no job has {text:?} in its name: `cargo xtask nightly --list` shows all");
    }
    Ok(jobs
        .iter()
        .filter(|job| texts.is_empty() || texts.iter().any(|text| job.name.contains(text)))
        .collect())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Passed,
    Failed,
    /// The job could not be built, or its tools not be installed. That says nothing about its seed.
    NotStarted,
}

/// A run of jobs on one commit.
struct Night {
    records: Records,
    failures: Failures,
    commit: String,
}

impl Night {
    /// Runs a job, and records and prints its result.
    fn perform(&self, job: &Job, seed: u64) -> anyhow::Result<Outcome> {
        let log = self.records.log(&job.name);
        eprintln!("\nnightly: {} begins with seed {seed}; its log is {}", job.name, log.display());
        let (result, outcome_of_error) = match job.prepare(seed) {
            Ok(command) => (run_as_job(command, &log), Outcome::Failed),
            Err(error) => (Err(error), Outcome::NotStarted),
        };
        let record = self.records.read(&job.name).after(&self.commit, result.as_ref().ok().copied());
        self.records.write(&job.name, &record)?;
        match result {
            Ok(took) => {
                eprintln!("nightly: {} passed in {} s", job.name, took.as_secs());
                Ok(Outcome::Passed)
            }
            Err(error) => {
                eprintln!("nightly: {} FAILED: {error:#}", job.name);
                Ok(outcome_of_error)
            }
        }
    }

    fn failure(&self, job: &Job, seed: u64) -> Failure {
        Failure { job: job.name.clone(), seed, commit: self.commit.clone() }
    }

    /// Keeps the seeds of a job that has just failed, and returns them.
    fn keep_failed_seeds(&self, job: &Job, first_seed: u64) -> anyhow::Result<BTreeSet<u64>> {
        let log = self.records.log(&job.name);
        let output = String::from_utf8_lossy(&fs::read(&log)?).into_owned();
        // A test that lacks a prerequisite names this variable. The machine is at fault then, and not the seed.
        if output.contains(" to CADOLE_SKIP") {
            return Ok(BTreeSet::new());
        }
        let mut seeds = match job.seeding {
            Seeding::None => return Ok(BTreeSet::new()),
            Seeding::Run => BTreeSet::new(),
            Seeding::Campaign => simdriver::failed_seeds_in_log(&output),
        };
        if seeds.is_empty() {
            seeds.insert(first_seed);
        }
        for seed in &seeds {
            self.failures.keep(&self.failure(job, *seed), &log)?;
        }
        Ok(seeds)
    }

    /// Repeats each kept failure that a commit declares as fixed, and forgets it if it passes now.
    fn confirm_fixes(&self, jobs: &[Job], fixed_seeds: &BTreeSet<u64>) -> anyhow::Result<()> {
        for failure in self.failures.all()? {
            if fixed_seeds.contains(&failure.seed) && self.passes_now(jobs, &failure)? {
                eprintln!("nightly: seed {} of {} is fixed", failure.seed, failure.job);
                self.failures.forget(&failure)?;
            }
        }
        Ok(())
    }

    fn passes_now(&self, jobs: &[Job], failure: &Failure) -> anyhow::Result<bool> {
        // If the job was renamed or removed, only the word of the commit is left.
        let Some(job) = jobs.iter().find(|job| job.name == failure.job) else { return Ok(true) };
        Ok(match self.perform(job, failure.seed)? {
            Outcome::Passed => true,
            // A campaign goes on with the next seeds, which can fail for other reasons.
            Outcome::Failed => {
                let failed_seeds = self.keep_failed_seeds(job, failure.seed)?;
                !failed_seeds.is_empty() && !failed_seeds.contains(&failure.seed)
            }
            Outcome::NotStarted => false,
        })
    }
}

fn run_as_job(mut command: Command, log: &Path) -> anyhow::Result<Duration> {
    // A job that has skipped its tests must not be recorded as passed, unless CADOLE_SKIP allows it.
    command.env("CADOLE_SKIP", std::env::var("CADOLE_SKIP").unwrap_or_else(|_| "simd".to_owned()));
    run_within(command.env("CI", "true"), Duration::from_mins(JOB_MINUTES_MAX), log)
}

/// Runs a command with its output in `log`, and returns its duration. An error has the end of the log.
fn run_within(command: &Command, limit: Duration, log: &Path) -> anyhow::Result<Duration> {
    let mut limited = run::command_beside_cargo("timeout");
    // In the foreground, Ctrl-C reaches the job.
    limited.args(["--foreground", "--kill-after=60", &limit.as_secs_f64().to_string()]);
    limited.arg(command.get_program()).args(command.get_args());
    limited.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
    let mark = std::process::id().to_string();
    limited.env(MARK, &mark);
    let output = File::create(log).with_context(|| format!("cannot write {}", log.display()))?;
    let began = Instant::now();
    let status = limited.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output).status()?;
    // The daemons of an aborted test have their own process groups, and would slow all later jobs.
    for pid in procfs::with_variable(MARK, &mark) {
        // This fails if the process has ended meanwhile.
        let _ = kill_process(pid, Signal::KILL);
    }
    ensure!(
        status.code() != Some(TIMED_OUT),
        "it hangs or is too long, and was ended after {} s",
        limit.as_secs()
    );
    let text = String::from_utf8_lossy(&fs::read(log)?).into_owned();
    let lines: Vec<&str> = text.lines().collect();
    ensure!(status.success(), "{status}\n{}", lines[lines.len().saturating_sub(LINES_SHOWN)..].join("\n"));
    Ok(began.elapsed())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A job gets its variables, a failure shows the end of the log, a job that hangs is ended, and no process outlives its job.
    #[test]
    fn jobs_pass_fail_or_are_ended() {
        let log = tempfile::NamedTempFile::new().expect("a file");
        let outcome = |script: &str, limit_ms| {
            let limit = Duration::from_millis(limit_ms);
            run_within(run::words("sh -c").arg(script).env("WORD", "broken"), limit, log.path())
                .map_err(|it| it.to_string())
        };
        assert!(outcome("true", 60_000).is_ok());
        assert_eq!(outcome("echo $WORD >&2; exit 3", 60_000), Err("exit status: 3\nbroken".to_owned()));
        assert!(outcome("exec sleep 600", 50).expect_err("ended").contains("hangs"));
        // A daemon holds this lock for as long as it runs.
        let lock = tempfile::NamedTempFile::new().expect("a file");
        let daemon = format!("exec 9>{}; flock 9; setsid sleep 600 & sleep 1", lock.path().display());
        assert!(outcome(&daemon, 60_000).is_ok());
        run::check(run::words("flock --wait 60").arg(lock.path()).arg("true")).expect("the daemon has ended");
    }

    /// A failed seed outlasts passes with other seeds. It goes only when a commit declares its fix, and the seed then passes.
    #[test]
    fn a_failed_seed_stays_until_its_fix_is_confirmed() -> anyhow::Result<()> {
        let records = tempfile::tempdir()?;
        let failures = tempfile::tempdir()?;
        let night = Night {
            records: Records::new(records.path().to_owned()),
            failures: Failures::new(failures.path().to_owned()),
            commit: "0a1b".to_owned(),
        };
        let job = |script: &'static str| {
            Job::new("job", move |seed| {
                let mut shell = run::words("sh -c");
                shell.arg(script).env("SEED", seed);
                Ok(shell)
            })
        };
        let kept =
            || Vec::from_iter(night.failures.all().expect("readable").iter().map(|failure| failure.seed));
        let faulty = "test $SEED != 7";
        assert_eq!(night.perform(&job(faulty), 7)?, Outcome::Failed);
        night.keep_failed_seeds(&job(faulty), 7)?;
        assert_eq!(night.perform(&job(faulty), 8)?, Outcome::Passed);
        night.confirm_fixes(&[job("true")], &BTreeSet::from([8]))?;
        assert_eq!(kept(), [7], "no commit declares the fix");
        night.confirm_fixes(&[job(faulty)], &BTreeSet::from([7]))?;
        assert_eq!(kept(), [7], "the fix does not work");
        let cannot_run = "echo 'To skip it in CI, add `root` to CADOLE_SKIP'; false";
        assert_eq!(night.perform(&job(cannot_run), 9)?, Outcome::Failed);
        night.keep_failed_seeds(&job(cannot_run), 9)?;
        night.confirm_fixes(&[job(cannot_run)], &BTreeSet::from([7]))?;
        assert_eq!(kept(), [7], "a missing prerequisite says nothing about a seed");
        night.confirm_fixes(&[job("true")], &BTreeSet::from([7]))?;
        assert!(kept().is_empty());

        let finds_two =
            job("echo 'seeds from 20'; echo 'seed 23: crash: x'; echo 'seed 41: crash: y'; exit 4");
        let campaign = Job { seeding: Seeding::Campaign, ..finds_two };
        assert_eq!(night.perform(&campaign, 20)?, Outcome::Failed);
        night.keep_failed_seeds(&campaign, 20)?;
        assert_eq!(kept(), [23, 41]);
        let finds_another = Job { seeding: Seeding::Campaign, ..job("echo 'seed 30: crash: z'; exit 4") };
        night.confirm_fixes(&[finds_another], &BTreeSet::from([23]))?;
        assert_eq!(kept(), [30, 41]);
        Ok(())
    }
}
