//! The results of a run.
//!
//! Lost or wrong data is always a failure of correctness. A sequence of steps can fail for such a reason, or because a step does not
//! end. So its error carries the difference: see [`Violation`] and [`Findings::report_error`].

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use client::GetError;
use proto::text::with_causes;
use simhost::World;

use crate::world::excuse::{Excuse, NAMES};

pub use simreport::{Finding, Kind, Report};

/// The error describes a broken promise, or a call that has failed.
pub type Checked<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

/// An error that shows lost or wrong data, or a broken promise about them.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Violation(pub(crate) String);

/// Returns a [`Violation`] with this text unless the condition holds.
macro_rules! require {
    ($holds:expr, $($text:tt)+) => {{
        let holds: bool = $holds;
        if !holds {
            return Err($crate::world::verdict::Violation(format!($($text)+)).into());
        }
    }};
}

pub(crate) use require;

/// The severity of an error that has outlasted the faults, and all attempts of an operator.
pub(crate) fn severity(error: &(dyn Error + 'static)) -> Kind {
    let mut causes = std::iter::successors(Some(error), |&error| error.source());
    if causes.any(shows_lost_data) { Kind::Correctness } else { Kind::Liveness }
}

/// The steps of a run read only objects that have to exist.
fn shows_lost_data(error: &(dyn Error + 'static)) -> bool {
    match error.downcast_ref::<GetError>() {
        Some(error) => matches!(
            error,
            GetError::NoSuchObject(_)
                | GetError::NoSuchBucket(_)
                | GetError::Undecodable { .. }
                | GetError::Damaged(_)
        ),
        None => error.is::<Violation>(),
    }
}

/// All findings of a run. The first one of the worst severity is reported.
#[derive(Debug, Default)]
pub struct Findings(Mutex<Vec<Finding>>, Mutex<BTreeMap<&'static str, u64>>);

/// The name of the checker for operations that have to succeed. The load reports under it, too.
pub(crate) const AVAILABILITY: &str = "availability";
/// The name of the checker for acknowledged objects. The search for lost extents reports under it, too.
pub(crate) const DURABILITY: &str = "durability";
/// The name of the checker for the content of shards. The corrupting client of the storm reports under it, too.
pub(crate) const SHARDS: &str = "shards";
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
        // No number of milder findings may hide the one that decides the exit status.
        let is_worst = findings.iter().all(|other| kind < other.kind);
        if findings.len() < KEPT || is_worst {
            findings.push(finding);
        }
        if kind == Kind::Correctness {
            // After this violation, further results would be meaningless.
            world.stop(checker);
        }
    }

    /// Records the error of a step that had to succeed, with its [`severity`].
    pub(crate) fn report_error(&self, world: &World, checker: &str, error: &(dyn Error + 'static)) {
        self.report(world, severity(error), checker, with_causes(error));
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

#[cfg(test)]
mod tests {
    use simhost::WorldOptions;

    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("a step has failed")]
    struct Step(#[source] GetError);

    /// Lost and wrong data are failures of correctness, also as the cause of another error. Other errors are failures of liveness.
    #[test]
    fn errors_have_their_severity() {
        let is_back = |holds| -> Checked {
            require!(holds, "an object is not back");
            Ok(())
        };
        assert!(is_back(true).is_ok());
        let damaged = || GetError::Damaged("wrong checksum".to_owned());
        let cases: [(Box<dyn Error + Send + Sync>, Kind); 5] = [
            (is_back(false).unwrap_err(), Kind::Correctness),
            (damaged().into(), Kind::Correctness),
            (Step(damaged()).into(), Kind::Correctness),
            (GetError::BadRange { start: 2, end: 1, size: 0 }.into(), Kind::Liveness),
            ("a task does not end".into(), Kind::Liveness),
        ];
        for (error, kind) in cases {
            assert_eq!(severity(&*error), kind, "{error}");
        }
    }

    /// A loss decides the verdict, however many findings came before it.
    #[test]
    fn a_late_loss_is_kept() {
        let world = World::new(WorldOptions::new(1));
        let findings = Findings::default();
        for _ in 0..2 * KEPT {
            findings.report(&world, Kind::Liveness, AVAILABILITY, "late");
        }
        findings.report(&world, Kind::Correctness, RESTORED, "gone");
        assert_eq!(findings.all()[0].kind, Kind::Correctness);
        assert_eq!(findings.all().len(), KEPT + 1);
    }
}
