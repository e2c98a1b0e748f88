//! The results of a run.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use simhost::World;

use crate::world::excuse::{Excuse, NAMES};

pub use simreport::{Finding, Kind, Report};

/// The error describes a broken promise, or a call that has failed.
pub type Checked<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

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
    pub fn report(&self, world: &World, kind: Kind, checker: &str, text: impl Into<String>) {
        let finding =
            Finding { kind, checker: checker.to_owned(), text: text.into(), at_ms: millis(world.now()) };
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
        other.all().into_iter().for_each(|it| self.report(world, it.kind, &it.checker, it.text));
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
