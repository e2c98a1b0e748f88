//! The results of a run.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use serde::Serialize;
use simhost::World;

use crate::world::excuse::{Excuse, NAMES};

/// The error describes a broken promise, or a call that has failed.
pub type Checked<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The severity of a finding. Each has its own exit status.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// Data were lost or wrong, or a promise about them was broken.
    Correctness,
    /// An operation or a repair did not end in time.
    Liveness,
    /// A process ended because of a bug.
    Crash,
}

impl Kind {
    /// The exit status of the simulator.
    pub fn exit_status(self) -> u8 {
        match self {
            Self::Crash => 101,
            Self::Liveness => 3,
            Self::Correctness => 4,
        }
    }
}

/// A broken promise.
#[derive(Clone, Debug, Serialize)]
pub struct Finding {
    /// The severity.
    pub kind: Kind,
    /// The name of the checker in its table.
    pub checker: &'static str,
    /// A description of the violation.
    pub text: String,
    /// The virtual time in milliseconds.
    pub at_ms: u64,
}

/// All findings of a run. The first one of the worst severity is reported.
#[derive(Debug, Default)]
pub struct Findings(Mutex<Vec<Finding>>, Mutex<BTreeMap<&'static str, u64>>);

/// The name of the checker for operations that have to succeed. The load reports under it, too.
pub(crate) const AVAILABILITY: &str = "availability";
/// The name of the checker for damaged disks. The oracle and the fault budget report under it, too.
pub(crate) const WRECKS: &str = "wrecks";
/// The name of the checker for restores of the metadata. Faults report under it, too.
pub(crate) const RESTORED: &str = "restored";
/// The name of the checker for slots that leave a node in maintenance. It is part of that fault.
pub(crate) const MAINTENANCE: &str = "maintenance";
/// The name of the checker for invalid requests that were not refused. Faults report under it, too.
pub(crate) const REFUSALS: &str = "refusals";

/// The most findings that are kept. The first ones are the most useful.
const KEPT: usize = 20;

impl Findings {
    /// Records a broken promise. After a violation of correctness, the run stops.
    pub fn report(&self, world: &World, kind: Kind, checker: &'static str, text: impl Into<String>) {
        let finding = Finding { kind, checker, text: text.into(), at_ms: millis(world.now()) };
        world.tell(None, || format!("BROKEN {checker}: {}", finding.text));
        let mut findings = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if findings.len() < KEPT {
            findings.push(finding);
        }
        if kind == Kind::Correctness {
            // After this violation, further results would be meaningless.
            world.stop(checker);
        }
    }

    /// Counts a case that no checker judges.
    pub(crate) fn excuse(&self, excuse: Excuse) {
        *simhost::lock(&self.1).entry(NAMES[excuse as usize]).or_default() += 1;
    }

    /// Adds the findings and the excuses of another site.
    pub(crate) fn merge(&self, world: &World, other: &Self) {
        other.all().into_iter().for_each(|it| self.report(world, it.kind, it.checker, it.text));
        for (name, count) in other.excuses() {
            *simhost::lock(&self.1).entry(name).or_default() += count;
        }
    }

    /// The uses of each excuse.
    pub fn excuses(&self) -> BTreeMap<&'static str, u64> {
        simhost::lock(&self.1).clone()
    }

    /// All findings, the worst first.
    pub fn all(&self) -> Vec<Finding> {
        let mut findings = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        findings.sort_by_key(|finding| finding.kind);
        findings
    }

    /// Returns true if there are no findings.
    pub fn is_empty(&self) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).is_empty()
    }
}

/// Converts a duration to whole milliseconds.
pub fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// The report of a run.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    /// The seed.
    pub seed: u64,
    /// The name of the planted bug, if one was enabled.
    pub planted: Option<String>,
    /// The findings, the worst first. Empty if all promises were kept.
    pub findings: Vec<Finding>,
    /// A hash of all events.
    pub trace_hash: String,
    /// Number of events.
    pub events: u64,
    /// Duration in virtual time, in milliseconds.
    pub simulated_ms: u64,
    /// Number of client operations.
    pub operations: u64,
    /// Number of acknowledged client operations.
    pub acknowledged: u64,
    /// Number of faults by class.
    pub faults: BTreeMap<String, u64>,
    /// The features of the plan.
    pub features: Vec<&'static str>,
    /// Each feature that has worked, with the features and faults that it has met on the same data.
    pub crossed: Vec<[&'static str; 2]>,
    /// Number of uses of each excuse.
    pub excuses: BTreeMap<&'static str, u64>,
    /// Number of occurrences of each rare situation.
    pub probes: BTreeMap<String, u64>,
    /// Number of task polls.
    pub polls: u64,
    /// Number of messages.
    pub messages: u64,
    /// The last events of a run with findings.
    pub last_events: Vec<String>,
}
