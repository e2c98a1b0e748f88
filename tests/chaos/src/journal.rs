//! The events and findings of a run.

use std::fs::File;
use std::io::Write;
use std::ops::Range;
use std::path::Path;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use load::{Finding, lock};

use crate::schedule::Kind;

/// The exit status if the test itself has failed.
pub(crate) const NO_VERDICT: u8 = 1;
/// The most findings that are kept for each promise. The first ones are the most useful.
const FINDINGS_MAX: usize = 5;

/// The most serious one of these exit statuses.
pub(crate) fn worst(statuses: &[u8]) -> u8 {
    let known = [4, 3, 101, NO_VERDICT].into_iter().find(|status| statuses.contains(status));
    known.or(statuses.iter().copied().max()).unwrap_or(0)
}

/// A fault as it happened.
pub(crate) struct Span {
    pub(crate) kind: Kind,
    pub(crate) text: String,
    pub(crate) time: Range<Duration>,
}

/// An operation of a client.
pub(crate) struct Sample {
    pub(crate) time: Range<Duration>,
    pub(crate) is_s3: bool,
    pub(crate) has_succeeded: bool,
}

/// The state of the cluster, as its leader reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Health {
    Whole,
    Degraded,
    Unreadable,
    NoLeader,
}

/// All times count from the start of the run.
#[derive(Default)]
pub(crate) struct Entries {
    pub(crate) faults: Vec<Span>,
    pub(crate) operations: Vec<Sample>,
    /// The changes of the health.
    pub(crate) health: Vec<(Duration, Health)>,
    pub(crate) findings: Vec<(Duration, Finding)>,
}

pub(crate) struct Journal {
    seed: u64,
    pub(crate) start: Instant,
    log: File,
    entries: Mutex<Entries>,
}

impl Journal {
    pub(crate) fn new(seed: u64, dir: &Path) -> std::io::Result<Self> {
        let log = File::options().create(true).append(true).open(dir.join("events.log"))?;
        Ok(Self { seed, start: Instant::now(), log, entries: Mutex::default() })
    }

    pub(crate) fn now(&self) -> Duration {
        self.start.elapsed()
    }

    pub(crate) fn entries(&self) -> MutexGuard<'_, Entries> {
        lock(&self.entries)
    }

    /// Writes a line to the log, with the time of day that the daemons' logs have.
    pub(crate) fn note(&self, text: &str) {
        let s = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let (hour, minute, second, now) = (s / 3600 % 24, s / 60 % 60, s % 60, self.now().as_secs_f64());
        // The verdict does not depend on the log.
        let _ =
            (&self.log).write_all(format!("{hour:02}:{minute:02}:{second:02} {now:8.3} {text}\n").as_bytes());
    }

    /// Writes a line to the log and to the terminal.
    pub(crate) fn tell(&self, text: &str) {
        self.note(text);
        eprintln!("seed {} {:4} s  {text}", self.seed, self.now().as_secs());
    }

    pub(crate) fn report(&self, finding: Finding) {
        let findings = &mut self.entries().findings;
        if findings.iter().filter(|(_, known)| known.promise == finding.promise).count() < FINDINGS_MAX {
            self.tell(&format!("BROKEN {}: {finding}", finding.promise.name));
            findings.push((self.now(), finding));
        }
    }
}
