//! The events and findings of a run.

use std::fs::File;
use std::io::Write;
use std::ops::Range;
use std::path::Path;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use crate::schedule::Kind;
use crate::system::lock;

/// The exit status if the test itself has failed.
pub(crate) const NO_VERDICT: u8 = 1;
/// The most findings that are kept for each promise. The first ones are the most useful.
const FINDINGS_MAX: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Promise {
    pub(crate) name: &'static str,
    pub(crate) text: &'static str,
    /// The exit status if the promise is broken, as in the simulator.
    pub(crate) status: u8,
}

impl Promise {
    pub(crate) const DURABLE: Self =
        Self::new(4, "durable", "Every acknowledged version can be read at the end, also without a rack.");
    pub(crate) const BYTES: Self =
        Self::new(4, "never wrong bytes", "A read returns the bytes of its put, or an error.");
    pub(crate) const ORDER: Self =
        Self::new(4, "linearizable", "Each key is an atomic register, for the library and for S3 together.");
    pub(crate) const RULES: Self =
        Self::new(4, "right answers", "Locks hold, and no valid request is refused as the client's mistake.");
    pub(crate) const HEALS: Self =
        Self::new(3, "heals by itself", "After the faults, all shards are intact and in legal places.");
    pub(crate) const AVAILABLE: Self =
        Self::new(3, "available", "Puts and gets succeed during a tolerated fault, and after each round.");
    pub(crate) const PROCEDURES: Self =
        Self::new(3, "procedures end", "The manual's commands succeed, if an operator repeats them.");
    pub(crate) const NO_CRASH: Self =
        Self::new(101, "no crash", "No daemon panics, ends without a cause, or ignores SIGTERM.");
    pub(crate) const COMMAND: Self = Self::new(5, "your command", "The command ends with the status 0.");
    pub(crate) const OF_CLUSTER: [Self; 8] = [
        Self::DURABLE,
        Self::BYTES,
        Self::ORDER,
        Self::HEALS,
        Self::AVAILABLE,
        Self::RULES,
        Self::PROCEDURES,
        Self::NO_CRASH,
    ];

    const fn new(status: u8, name: &'static str, text: &'static str) -> Self {
        Self { name, text, status }
    }

    pub(crate) fn broken(self, text: impl Into<String>) -> Finding {
        Finding { promise: self, text: text.into() }
    }
}

/// A broken promise. Any other error is a failure of the test itself.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{text}")]
pub(crate) struct Finding {
    pub(crate) promise: Promise,
    pub(crate) text: String,
}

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
    start: Instant,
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
