//! Runs the checks without a fault, and records which places they reach, and where each fault would change the result.

use std::fs;
use std::path::Path;

use simdriver::pool::{self, Work};
use simdriver::program::Program;
use simdriver::progress::Progress;
use support::stop::Stop;
use support::tree;

use super::check::{Check, Ended};
use super::planted::Planted;

/// A process has reached the place.
const REACHED: u8 = 1;
/// The fault would have changed the result there.
const DIFFERS: u8 = 2;

/// The checks that were run.
#[derive(Debug, Default)]
pub(super) struct FirstPass {
    /// The checks that passed, the fastest first.
    passed: Vec<Passed>,
}

/// A check that passed without a fault.
#[derive(Debug)]
pub(super) struct Passed {
    /// The check.
    pub(super) check: Check,
    /// The result of the run.
    pub(super) ended: Ended,
    /// The marks of the run, one byte for each place.
    marks: Vec<u8>,
}

impl FirstPass {
    /// Runs the checks, each once.
    ///
    /// # Errors
    ///
    /// When a program cannot be started.
    pub(super) fn run(
        program: &Program,
        planted: &Planted,
        checks: Vec<Check>,
        jobs: usize,
    ) -> anyhow::Result<Self> {
        let dir = planted.dir.join("marks");
        tree::clear(&dir)?;
        fs::create_dir_all(&dir)?;
        let progress = Progress::new("without faults", Some(checks.len() as u64), None)?;
        let to_do = checks.into_iter().enumerate().rev().collect();
        let mut pass = Running { to_do, stop: program.stop().clone(), progress, passed: Vec::new() };
        pool::run(jobs, &mut pass, &|(number, check)| marked(program, &dir.join(number.to_string()), check))?;
        let mut passed = pass.passed;
        // A test is aimed at the code that it reaches, so it is worth the time of several seeds.
        passed.sort_by_key(|passed| passed.ended.took * if passed.check.is_seed() { 10 } else { 1 });
        fs::remove_dir_all(dir)?;
        Ok(Self { passed })
    }

    /// The seeds.
    pub(super) fn seeds(&self) -> impl Iterator<Item = &Passed> {
        self.passed.iter().filter(|passed| passed.check.is_seed())
    }

    /// The number of checks that have passed.
    pub(super) fn passed(&self) -> usize {
        self.passed.len()
    }

    /// The checks that have reached the place, the fastest first.
    pub(super) fn reaching(&self, place: usize) -> impl Iterator<Item = &Check> {
        self.passed.iter().filter(move |passed| passed.reaches(place)).map(|passed| &passed.check)
    }

    /// Returns true if any check has reached the place.
    pub(super) fn reaches(&self, place: usize) -> bool {
        self.passed.iter().any(|passed| passed.reaches(place))
    }

    /// The checks in which the fault at this place would have changed the result there.
    pub(super) fn differ(&self, place: usize) -> Vec<&Passed> {
        self.passed.iter().filter(|passed| passed.has(place, DIFFERS)).collect()
    }
}

impl Passed {
    /// Returns true if the check has reached the place.
    pub(super) fn reaches(&self, place: usize) -> bool {
        self.has(place, REACHED)
    }

    fn has(&self, place: usize, mark: u8) -> bool {
        self.marks.get(place).is_some_and(|marks| marks & mark != 0)
    }
}

/// Runs a check, and reads its marks from the file `path`.
fn marked(program: &Program, path: &Path, check: &Check) -> anyhow::Result<Option<(Ended, Vec<u8>)>> {
    let Some(ended) = check.run(program, "CADOLE_MARKS", &path.to_string_lossy())? else { return Ok(None) };
    // A unit test may reach no place at all.
    let marks = fs::read(path).unwrap_or_default();
    let _ = fs::remove_file(path);
    Ok(Some((ended, marks)))
}

struct Running {
    /// The remaining checks. The last one is the next.
    to_do: Vec<(usize, Check)>,
    stop: Stop,
    progress: Progress,
    passed: Vec<Passed>,
}

impl Work for Running {
    type Task = (usize, Check);
    type Done = (Ended, Vec<u8>);

    fn next(&mut self) -> Option<Self::Task> {
        if self.stop.is_asked() { None } else { self.to_do.pop() }
    }

    fn finished(&mut self, (_, check): Self::Task, (ended, marks): Self::Done) {
        match &ended.failure {
            Some((checker, text)) => {
                self.progress.say(&format!("{check:?} fails without a fault: {checker}: {text}"))
            }
            None => self.passed.push(Passed { check, ended, marks }),
        }
        self.progress.note(self.passed.len(), format!("{} passed", self.passed.len()));
    }
}
