//! Runs several commands at a time.
//!
//! Tests that start clusters mostly wait, so other commands can use the processors in the meantime.

use std::fs::File;
use std::io::{Read, Seek};
use std::process::{Command, ExitStatus};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};
use std::vec;

use anyhow::{Context, bail};
use prerequisites::SKIPPED;

use crate::sim::{cores, pool};

/// The number of jobs that mostly wait, and so need no core of their own.
const WAITING: usize = 2;

/// A command, and its name in the output.
#[derive(Debug)]
pub(super) struct Job {
    name: String,
    command: Mutex<Command>,
}

impl Job {
    pub(super) fn new(name: &str, command: Command) -> Self {
        Self { name: name.to_owned(), command: Mutex::new(command) }
    }

    /// Runs the command to its end.
    fn perform(&self) -> anyhow::Result<Done> {
        let began = Instant::now();
        let mut command = self.command.lock().unwrap_or_else(PoisonError::into_inner);
        // A file never blocks the program, and keeps the order of both outputs.
        let mut output: File = tempfile::tempfile().context("cannot make a temporary file")?;
        command.stdout(output.try_clone()?).stderr(output.try_clone()?);
        let status =
            command.status().with_context(|| format!("cannot start {}", command.get_program().display()))?;
        let mut printed = Vec::new();
        output.rewind()?;
        output.read_to_end(&mut printed)?;
        let repeat = format!("{command:?}");
        let printed = String::from_utf8_lossy(&printed).into_owned();
        Ok(Done { status, printed, repeat, took: began.elapsed() })
    }
}

/// Starts the jobs in this order, several at a time, and prints the output of each job when it has
/// ended. Returns the lines with which tests reported that they were skipped.
///
/// # Errors
///
/// The names of the failed jobs.
pub(super) fn run(jobs: Vec<Job>) -> anyhow::Result<Vec<String>> {
    let count = jobs.len();
    let mut work = Work { left: jobs.into_iter(), failed: Vec::new(), skipped: Vec::new() };
    pool::run(cores() + WAITING, &mut work, &|job: &Job| job.perform().map(Some))?;
    if !work.failed.is_empty() {
        bail!("failed: {}", work.failed.join(", "));
    }
    eprintln!("all {count} passed");
    Ok(work.skipped)
}

struct Work {
    left: vec::IntoIter<Job>,
    failed: Vec<String>,
    skipped: Vec<String>,
}

struct Done {
    status: ExitStatus,
    printed: String,
    /// The command that repeats the job.
    repeat: String,
    took: Duration,
}

impl pool::Work for Work {
    type Task = Job;
    type Done = Done;

    fn next(&mut self) -> Option<Job> {
        self.left.next()
    }

    fn finished(&mut self, job: Job, done: Done) {
        let Done { status, printed, repeat, took } = done;
        println!("\n{}: {:.1} s\n{}", job.name, took.as_secs_f64(), printed.trim());
        // The test harness may have begun the line with the name of a test.
        let skipped = printed.lines().filter_map(|line| line.get(line.find(SKIPPED)?..));
        self.skipped.extend(skipped.map(str::to_owned));
        if !status.success() {
            println!("{} failed: {status}; to repeat it: {repeat}", job.name);
            self.failed.push(job.name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All jobs run, and the error contains the names of the failed ones.
    #[test]
    fn failures_are_named() -> anyhow::Result<()> {
        let dir = tempfile::tempdir()?;
        let job = |name: &str, script: &str| {
            let mut command = Command::new("sh");
            command.args(["-c", script]).current_dir(dir.path());
            Job::new(name, command)
        };
        let failed = run(vec![job("bad", "exit 3"), job("good", ": >ran")]);
        assert_eq!(failed.expect_err("one failed").to_string(), "failed: bad");
        assert!(dir.path().join("ran").exists());
        Ok(())
    }

    /// The lines of skipped tests are collected, also from the middle of a line.
    #[test]
    fn skipped_tests_are_collected() -> anyhow::Result<()> {
        let mut command = Command::new("echo");
        command.arg(format!("test one ... {SKIPPED}one (root): no root\nok"));
        assert_eq!(run(vec![Job::new("job", command)])?, [format!("{SKIPPED}one (root): no root")]);
        Ok(())
    }
}
