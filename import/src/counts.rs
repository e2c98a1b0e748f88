//! The findings and the changes of a pass.

use crate::error::{Error, Result};

/// Further problems are only counted.
pub(crate) const PROBLEMS_MAX: usize = 1000;

/// A key or a version that has no equal copy.
#[derive(Debug, serde::Serialize)]
pub struct Problem {
    /// The key, in which invalid UTF-8 is replaced.
    pub key: String,
    /// The version's id at the source.
    pub version_id: Option<String>,
    /// The cause, and the remedy if there is one.
    pub reason: String,
}

/// Delete markers count as versions. A dry pass counts the changes that it would make. The names of the fields are released as JSON.
#[derive(Debug, Default, serde::Serialize)]
pub struct Counts {
    /// Versions that the source lists.
    pub source_versions: u64,
    /// The bytes of these versions.
    pub source_bytes: u64,
    /// Versions that already had an equal copy.
    pub equal: u64,
    /// Versions that have got a copy.
    pub copied: u64,
    /// The bytes of these versions.
    pub copied_bytes: u64,
    /// Copied versions whose bytes could not be checked against the source's ETag.
    pub new_etags: u64,
    /// Versions whose tags or lock have followed.
    pub updated: u64,
    /// Imported versions that were deleted, because the source no longer has them.
    pub deleted: u64,
    /// Keys on which the source has won a conflict.
    pub overwritten: u64,
    /// Imported versions that stay, although the source no longer has them.
    pub surplus: u64,
    /// Versions of other writers.
    pub foreign: u64,
    /// The number of all problems.
    pub failed: u64,
    /// The first thousand problems.
    pub problems: Vec<Problem>,
    /// The problems that another pass may solve.
    #[serde(skip)]
    pub(crate) raced: u64,
}

impl Counts {
    /// The versions that were copied, updated or deleted.
    pub fn changes(&self) -> u64 {
        self.copied + self.updated + self.deleted
    }

    pub(crate) fn add_changes(&mut self, more: &Self) {
        self.copied += more.copied;
        self.copied_bytes = self.copied_bytes.saturating_add(more.copied_bytes);
        self.new_etags += more.new_etags;
        self.updated += more.updated;
        self.deleted += more.deleted;
        self.overwritten += more.overwritten;
    }

    pub(crate) fn add(&mut self, more: Self) {
        self.add_changes(&more);
        self.source_versions += more.source_versions;
        self.source_bytes = self.source_bytes.saturating_add(more.source_bytes);
        self.equal += more.equal;
        self.surplus += more.surplus;
        self.foreign += more.foreign;
        self.failed += more.failed;
        self.raced += more.raced;
        self.problems.extend(more.problems);
        self.problems.truncate(PROBLEMS_MAX);
    }

    /// Counts a problem, or returns the error if it ends the import.
    pub(crate) fn report(&mut self, key: &[u8], version_id: Option<&String>, error: Error) -> Result<()> {
        if error.is_fatal() {
            return Err(error);
        }
        self.failed += 1;
        self.raced += u64::from(matches!(error, Error::Changed));
        let key = String::from_utf8_lossy(key).into();
        self.problems.push(Problem { key, version_id: version_id.cloned(), reason: error.to_string() });
        Ok(())
    }
}
