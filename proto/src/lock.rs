//! Locks of objects, and their text forms. The audit contains these texts, so they change only with a new level.

use std::fmt;

use crate::Timestamp;
use crate::time::Period;
use crate::wire::{DefaultRetention, Hold, Lock, LockMode, ObjectRow, Retention};

impl Lock {
    /// Whether a legal hold is set.
    pub fn is_held(&self) -> bool {
        matches!(self.hold(), Hold::Set | Hold::SetByOperator)
    }

    /// The retention, unless it has ended at `now`.
    pub fn retention_at(&self, now: Timestamp) -> Option<Retention> {
        self.retention.filter(|retention| now.as_millis() < retention.until_ms)
    }
}

impl ObjectRow {
    /// The lock of the version, which may be empty.
    pub fn lock(&self) -> Lock {
        self.s3.as_ref().and_then(|facts| facts.lock).unwrap_or_default()
    }
}

impl fmt::Display for LockMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::None => "none",
            Self::Governance => "GOVERNANCE",
            Self::Compliance => "COMPLIANCE",
        })
    }
}

impl fmt::Display for Retention {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.mode() {
            LockMode::None => f.write_str("none"),
            mode => write!(f, "{mode} until {}", Timestamp::from_millis(self.until_ms)),
        }
    }
}

impl fmt::Display for DefaultRetention {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.mode() {
            LockMode::None => f.write_str("none"),
            mode => write!(f, "{mode} for {}", Period(self.period_ms)),
        }
    }
}
