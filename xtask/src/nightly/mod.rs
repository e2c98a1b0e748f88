//! `cargo xtask nightly` runs the slow tests as short [`jobs`]. It goes on after a failure, and keeps [`records`], so that
//! several short runs do the work of a long one.

mod fuzzers;
mod jobs;
mod records;

use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use clap::{Args, value_parser};
use rustix::process::{Signal, kill_process};

use crate::{cache, procfs, run, sim};
use jobs::Job;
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
    /// Show the jobs in the order in which they would run, with their last pass.
    #[arg(long, conflicts_with_all = ["budget", "seed"])]
    list: bool,
}

pub(crate) fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let dir =
        cache::dir("nightly").context("there is no directory for the records: set HOME or XDG_CACHE_HOME")?;
    let records = Records::new(dir);
    let mut jobs = jobs::all()?;
    for name in &arguments.names {
        let is_known = jobs.iter().any(|job| job.name.contains(name));
        ensure!(is_known, "no job has {name:?} in its name: `cargo xtask nightly --list` shows all");
    }
    jobs.retain(|job| {
        arguments.names.is_empty() || arguments.names.iter().any(|name| job.name.contains(name))
    });
    jobs.sort_by_cached_key(|job| records.read(&job.name).rank());
    if arguments.list {
        println!("{}", records.table(jobs.iter().map(|job| job.name.as_str())));
        return Ok(());
    }
    let commit = run::output(&mut run::words("git describe --always --dirty"))?;
    let budget = arguments.budget.map_or(Duration::MAX, Duration::from_mins);
    let began = Instant::now();
    let mut passed = 0;
    let mut failed = Vec::new();
    for job in &jobs {
        let record = records.read(&job.name);
        if began.elapsed().as_secs() + record.expected_s() > budget.as_secs() {
            continue;
        }
        let seed = arguments.seed.map_or_else(sim::fresh_seed, Ok)?;
        let log = records.log(&job.name);
        eprintln!("\nnightly: {} begins with seed {seed}; its log is {}", job.name, log.display());
        let result = perform(job, seed, &log);
        records.write(&job.name, &record.after(commit.trim(), result.as_ref().ok().copied()))?;
        match result {
            Ok(took) => {
                eprintln!("nightly: {} passed in {} s", job.name, took.as_secs());
                passed += 1;
            }
            Err(error) => {
                eprintln!("nightly: {} FAILED: {error:#}", job.name);
                failed.push(format!("  cargo xtask nightly {} --seed {seed}", job.name));
            }
        }
    }
    let left = jobs.len() - passed - failed.len();
    println!("nightly: {passed} passed, {} failed, {left} left for the next run", failed.len());
    ensure!(failed.is_empty(), "these commands repeat the failed jobs:\n{}", failed.join("\n"));
    Ok(())
}

fn perform(job: &Job, seed: u64, log: &Path) -> anyhow::Result<Duration> {
    let mut command = job.prepare(seed)?;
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
}
