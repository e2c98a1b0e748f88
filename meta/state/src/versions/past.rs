//! The one lookup of the versions that a key had at a time. Undeletes, restores and their plans all ask here.
//!
//! A version exists from its arrival until it leaves its bucket. The date that clients see may be earlier than the arrival, and
//! the grace period may begin later than the departure. The history has the times during which a restored version was away.

use env::StorageError;
use proto::wire::{self, HistoryRow, ObjectRow};

use crate::db::tx::Tx;
use crate::versions::VersionLayer;

/// The state of a version at an earlier time.
pub(crate) enum Past {
    Absent,
    Unchanged,
    /// The version had the tags, the ACL and the lock of this row.
    Changed(Box<HistoryRow>),
}

/// The time at which a version has entered its bucket.
pub(crate) fn arrival_ms(row: &ObjectRow) -> u64 {
    if row.arrived_ms == 0 { row.modified_ms } else { row.arrived_ms }
}

/// 0 for a version that is in its bucket.
pub(crate) fn departure_ms(row: &ObjectRow) -> u64 {
    if row.left_ms == 0 { row.deleted_ms } else { row.left_ms }
}

/// The time of the last decision on a version: the one that has made it current, or for a deleted version its deletion.
pub(crate) fn decision_ms(row: &ObjectRow) -> u64 {
    if row.decided_ms == 0 { arrival_ms(row).max(departure_ms(row)) } else { row.decided_ms }
}

impl VersionLayer {
    /// Whether the state records when a version became current.
    pub(crate) fn records_decisions(&self) -> bool {
        self.level() >= proto::Level::EXACT_RECOVERIES
    }

    /// The value of `decided_ms` for a version that this command makes current again.
    pub(crate) fn decided_again_ms(&self, tx: &Tx<'_>) -> u64 {
        match tx.decision_ms {
            0 if self.records_decisions() => tx.now.as_millis(),
            repeated_ms => repeated_ms,
        }
    }

    /// `subject` is the version's name in the history. It may be `None` if the version is known to have no history.
    pub(crate) fn version_at(
        &self,
        tx: &Tx<'_>,
        row: &ObjectRow,
        subject: Option<&[u8]>,
        time_ms: u64,
    ) -> Result<Past, StorageError> {
        let is_earlier = |dated_ms| self.corrected_ms(dated_ms, tx.now) <= time_ms;
        let has_left = |left_ms| left_ms != 0 && is_earlier(left_ms);
        if !is_earlier(arrival_ms(row)) || has_left(departure_ms(row)) {
            return Ok(Past::Absent);
        }
        Ok(match subject.map_or(Ok(None), |subject| self.first_after(tx, subject, time_ms))? {
            Some(earlier) if has_left(earlier.deleted_ms) => Past::Absent,
            Some(earlier) => Past::Changed(Box::new(earlier)),
            None => Past::Unchanged,
        })
    }
}

/// The fields of a version that an undelete restores.
pub(crate) fn copy_of(row: &wire::ObjectRow) -> wire::ObjectRow {
    let s3 = row.s3.clone().map(|facts| wire::S3Facts { lock: None, ..facts });
    let s3 = s3.filter(|facts| *facts != wire::S3Facts::default());
    wire::ObjectRow {
        version: 0,
        modified_ms: 0,
        named: false,
        replaced_ms: 0,
        deleted_ms: 0,
        arrived_ms: 0,
        left_ms: 0,
        author: 0,
        deleted_by: 0,
        decided_ms: 0,
        s3,
        ..row.clone()
    }
}
