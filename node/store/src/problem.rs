//! What can be wrong with a page of a log, or with its content.
//!
//! There are three kinds, because a reader acts on each differently:
//!
//! - A page that is not whole may be damaged, or the log ends before it.
//! - A whole page that belongs elsewhere was written at another time or for another place.
//! - A whole page in its place with an impossible value was written by no version of this software.

use proto::{ClusterId, DiskUuid};

use super::segment_id::SegmentId;
use crate::block::BlockProblem;

/// Why a page is not the expected one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RecordProblem {
    /// The page is damaged, of another kind, or of a newer version.
    #[error(transparent)]
    Block(#[from] BlockProblem),
    /// The page is whole, and belongs to another disk, place or time.
    #[error(transparent)]
    Foreign(#[from] Foreign),
    /// The page is whole and in its place, and has a value that no writer gives.
    #[error("its field {field} is {found}")]
    Field {
        /// Which field.
        field: &'static str,
        /// Its value.
        found: u64,
    },
}

impl RecordProblem {
    /// True for a page of a later version of this software. Such a page must be refused, never be taken for an empty
    /// one.
    pub(crate) fn is_newer(&self) -> bool {
        matches!(self, Self::Block(BlockProblem::NewerVersion { .. }))
    }
}

/// Why a whole page does not belong to its place: the first difference, in the order of the variants.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Foreign {
    /// The page belongs to another disk.
    #[error("it belongs to disk {disk} of cluster {cluster}")]
    Disk {
        /// The cluster that the page names.
        cluster: ClusterId,
        /// The disk that the page names.
        disk: DiskUuid,
    },
    /// The page has another salt: it was written before the disk was formatted, or by a client that does not know the
    /// salt.
    #[error("it does not carry this disk's salt")]
    Salt,
    /// The page belongs to another segment.
    #[error("it belongs to {found}, not to {expected}")]
    Segment {
        /// The segment that the page names.
        found: SegmentId,
        /// The segment that the page was read from.
        expected: SegmentId,
    },
    /// The page belongs to another offset in the segment.
    #[error("it belongs to offset {found}, not to {expected}")]
    Offset {
        /// The offset that the page names.
        found: u64,
        /// The offset that the page was read from.
        expected: u64,
    },
    /// The page belongs to another incarnation of the segment. A lower incarnation was written before the segment was
    /// freed.
    #[error("it belongs to incarnation {found} of its segment, not to {expected}")]
    Incarnation {
        /// The incarnation that the page names.
        found: u64,
        /// The incarnation of the segment's header.
        expected: u64,
    },
}

/// Returns an error for the field unless `holds`.
pub(super) fn require(holds: bool, field: &'static str, found: u64) -> Result<(), RecordProblem> {
    if holds { Ok(()) } else { Err(RecordProblem::Field { field, found }) }
}
