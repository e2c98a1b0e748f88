//! The result for all keys of a ledger.

use std::fmt;

use super::ledger::Ledger;
use super::linear::{self, Explanation, Limits, Verdict};
use super::operation::{Key, Outcome};
use super::page::PageFault;

/// A violation in the history of a key.
#[derive(Clone, Debug)]
pub struct KeyFault {
    /// The key.
    pub key: Key,
    /// The explanation of the violation.
    pub explanation: Explanation,
    /// Facts from outside the history of this key, for example that a value was put under another key.
    pub notes: Vec<String>,
}

impl fmt::Display for KeyFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is not linearizable: {}", self.key, self.explanation)?;
        self.notes.iter().try_for_each(|note| write!(f, "\n  note: {note}"))
    }
}

/// The result of the checks.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// Number of checked keys.
    pub keys: usize,
    /// Number of their operations. A page counts once for each key that it covers.
    pub operations: usize,
    /// Keys with an impossible history.
    pub faults: Vec<KeyFault>,
    /// Pages that are wrong for any set of objects.
    pub page_faults: Vec<PageFault>,
    /// Keys that could not be decided within the limits. Their histories may be correct or not.
    pub too_hard: Vec<(Key, Verdict)>,
}

impl Report {
    /// Checks every key.
    pub fn of(ledger: &Ledger, limits: Limits) -> Self {
        let mut report = Self { page_faults: ledger.page_faults(), ..Self::default() };
        for (key, history) in ledger.histories() {
            report.keys += 1;
            report.operations += history.len();
            match linear::check(&history, limits) {
                Verdict::Linearizable { .. } => {}
                Verdict::Violation(explanation) => {
                    let notes = notes(ledger, &key, &explanation);
                    report.faults.push(KeyFault { key, explanation: *explanation, notes });
                }
                verdict @ Verdict::TooHard { .. } => report.too_hard.push((key, verdict)),
            }
        }
        report
    }

    /// Returns true if there are no faults and no undecided keys.
    pub fn is_clean(&self) -> bool {
        self.faults.is_empty() && self.page_faults.is_empty() && self.too_hard.is_empty()
    }
}

fn notes(ledger: &Ledger, key: &Key, explanation: &Explanation) -> Vec<String> {
    let mut notes = Vec::new();
    for operation in &explanation.operations {
        let Outcome::Read(Some(found)) = &operation.outcome else { continue };
        let Some(value) = found.value else { continue };
        match ledger.put_of(value) {
            None => notes.push(format!("{value} was never put anywhere")),
            Some(put) if put.key != *key => notes.push(format!("{value} belongs to {}: {put}", put.key)),
            Some(_) => {}
        }
    }
    notes
}
