//! The findings and the changes of a pass.

use proto::printable;
use proto::text::quoted;

use super::error::Error;
use crate::output::{count, size};

/// Further problems are only counted.
pub(super) const PROBLEMS_MAX: usize = 1000;

#[derive(Debug, serde::Serialize)]
pub(super) struct Problem {
    key: String,
    /// The version's id at the source.
    version_id: Option<String>,
    reason: String,
}

/// Delete markers count as versions. A dry pass counts the changes that it would make.
#[derive(Debug, Default, serde::Serialize)]
pub(super) struct Counts {
    pub(super) source_versions: u64,
    pub(super) source_bytes: u64,
    pub(super) equal: u64,
    pub(super) copied: u64,
    pub(super) copied_bytes: u64,
    /// Copied versions whose bytes could not be checked against the source's ETag.
    pub(super) new_etags: u64,
    /// Versions whose tags or lock have followed.
    pub(super) updated: u64,
    pub(super) deleted: u64,
    /// Keys on which the source has won a conflict.
    pub(super) overwritten: u64,
    /// Imported versions that stay, although the source no longer has them.
    pub(super) surplus: u64,
    /// Versions of other writers.
    pub(super) foreign: u64,
    pub(super) failed: u64,
    pub(super) problems: Vec<Problem>,
    /// The problems that another pass may solve.
    #[serde(skip)]
    pub(super) raced: u64,
}

impl Counts {
    pub(super) fn changes(&self) -> u64 {
        self.copied + self.updated + self.deleted
    }

    pub(super) fn add_changes(&mut self, more: &Self) {
        self.copied += more.copied;
        self.copied_bytes = self.copied_bytes.saturating_add(more.copied_bytes);
        self.new_etags += more.new_etags;
        self.updated += more.updated;
        self.deleted += more.deleted;
        self.overwritten += more.overwritten;
    }

    pub(super) fn add(&mut self, more: Self) {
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
    pub(super) fn report(
        &mut self,
        key: &[u8],
        version_id: Option<&String>,
        error: Error,
    ) -> anyhow::Result<()> {
        if let Error::Fatal(error) = error {
            return Err(error);
        }
        self.failed += 1;
        self.raced += u64::from(matches!(error, Error::Changed));
        let (key, reason) = (String::from_utf8_lossy(key).into(), anyhow::Error::from(error).to_string());
        self.problems.push(Problem { key, version_id: version_id.cloned(), reason });
        Ok(())
    }

    pub(super) fn text(&self, is_plan: bool) -> String {
        let line = |label: &str, number, noun, rest: &str| format!("{label:12}{}{rest}", count(number, noun));
        let [copy, update, delete, overwrite] = if is_plan {
            ["copy", "update", "delete", "overwrite"]
        } else {
            ["copied", "updated", "deleted", "overwrote"]
        };
        let mut lines = vec![
            line("source", self.source_versions, "version", &format!(", {}", size(self.source_bytes))),
            line(copy, self.copied, "version", &format!(", {}", size(self.copied_bytes))),
        ];
        for (label, number, noun, rest) in [
            (
                "new ETags",
                self.new_etags,
                "version",
                " without an MD5 to check; --compare-bytes checks the copies",
            ),
            (update, self.updated, "version", " with other tags or another lock"),
            (delete, self.deleted, "version", " that the source no longer has"),
            (overwrite, self.overwritten, "key", " with a change of another writer"),
            ("equal", self.equal, "version", ""),
            (
                "only here",
                self.surplus,
                "version",
                " that the source no longer has; --delete follows the source",
            ),
            ("others", self.foreign, "version", " of other writers"),
            ("failed", self.failed, "problem", ":"),
        ] {
            lines.extend((number > 0).then(|| line(label, number, noun, rest)));
        }
        for Problem { key, version_id, reason } in &self.problems {
            let version = version_id.as_ref().map(|id| format!(", version {id}")).unwrap_or_default();
            lines.push(printable(&format!("  {}{version}: {reason}", quoted(key))).into_owned());
        }
        lines.join("\n")
    }
}
