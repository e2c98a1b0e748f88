//! The report of a run, as `cadole-sim run --json` prints it.
//!
//! The simulator writes the report, and its front end in `sim/driver` reads it. The front end also runs simulators that were
//! built from other commits, so it ignores unknown fields, and a field must keep its name and its type.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

/// The end of the names under which refused faults are counted.
const REFUSED: &str = " refused";

/// The severity of a broken promise, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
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
    /// The exit status for this severity.
    pub fn exit_status(self) -> u8 {
        match self {
            Self::Crash => 101,
            Self::Liveness => 3,
            Self::Correctness => 4,
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Correctness => "correctness",
            Self::Liveness => "liveness",
            Self::Crash => "crash",
        })
    }
}

/// A broken promise.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// The severity.
    pub kind: Kind,
    /// The name of the checker.
    pub checker: String,
    /// A description of the violation.
    pub text: String,
    /// The virtual time in milliseconds.
    pub at_ms: u64,
}

/// The report of a run. Fields that another version of the simulator does not print are zero.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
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
    /// Number of faults by class. Refused faults are counted separately, under the name from [`refusals_of`].
    pub faults: BTreeMap<String, u64>,
    /// The features of the plan.
    pub features: Vec<String>,
    /// Those of these features that have done no real work.
    pub idle: Vec<String>,
    /// Each feature that has worked, with the features and faults that it has met on the same data.
    pub crossed: Vec<[String; 2]>,
    /// Number of uses of each excuse.
    pub excuses: BTreeMap<String, u64>,
    /// Number of occurrences of each rare situation.
    pub probes: BTreeMap<String, u64>,
    /// Number of task polls.
    pub polls: u64,
    /// Number of messages.
    pub messages: u64,
    /// The last events of a run with findings.
    pub last_events: Vec<String>,
}

impl Report {
    /// A report for a run that ended without one.
    pub fn crashed(seed: u64, checker: &str, text: String) -> Self {
        let finding = Finding { kind: Kind::Crash, checker: checker.to_owned(), text, at_ms: 0 };
        Self { seed, findings: vec![finding], ..Self::default() }
    }

    /// The worst finding.
    pub fn worst(&self) -> Option<&Finding> {
        self.findings.first()
    }
}

/// The name under which the refused faults of a class are counted.
pub fn refusals_of(class: impl fmt::Display) -> String {
    format!("{class}{REFUSED}")
}

/// The class whose refusals are counted under this name.
pub fn refused(name: &str) -> Option<&str> {
    name.strip_suffix(REFUSED)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The simulator's output is parsed, including unknown fields of later versions.
    #[test]
    fn reports_are_read() {
        let line = r#"{"seed":5,"planted":null,"findings":[{"kind":"liveness","checker":"convergence","text":"t","at_ms":7}],
            "trace_hash":"dd","events":3,"simulated_ms":71456,"operations":27,"acknowledged":23,
            "faults":{"pause":4,"node-lost refused":2},"probes":{"a":0},"messages":9,"later":[1]}"#;
        let report: Report = serde_json::from_str(line).expect("read");
        let worst = report.worst().expect("one");
        assert_eq!((worst.kind, worst.checker.as_str(), worst.at_ms), (Kind::Liveness, "convergence", 7));
        assert_eq!(report.faults.keys().filter_map(|name| refused(name)).collect::<Vec<_>>(), ["node-lost"]);
        assert_eq!(report.messages, 9);
    }

    /// Lost data is worse than an operation that does not end, which is worse than a crash.
    #[test]
    fn kinds_are_ordered() {
        assert!(Kind::Correctness < Kind::Liveness && Kind::Liveness < Kind::Crash);
        let statuses: Vec<u8> =
            [Kind::Correctness, Kind::Liveness, Kind::Crash].map(Kind::exit_status).into();
        assert_eq!(statuses, [4, 3, 101]);
    }
}
