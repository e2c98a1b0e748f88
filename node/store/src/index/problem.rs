//! Why an index cannot be used.

use env::{StorageError, StorageErrorKind, Table};
use proto::{ClusterId, DiskUuid};

/// Why an index, or a change of it, cannot be used.
///
/// After [`Storage`](Self::Storage) the index itself may be fine: only the key-value store failed. Every other
/// problem means that the index does not match this disk's log, and has to be rebuilt from the segments.
#[derive(Debug, thiserror::Error)]
pub(crate) enum IndexProblem {
    /// The key-value store failed.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The index belongs to another disk, or to this disk before it was formatted anew.
    #[error("the index is of disk {disk} of cluster {cluster}, with segments of {segment_bytes} bytes")]
    Foreign {
        /// The cluster that the index names.
        cluster: ClusterId,
        /// The disk that the index names.
        disk: DiskUuid,
        /// Bytes of a segment on that disk.
        segment_bytes: u64,
    },
    /// A required row is missing.
    #[error("the index has no row {row}")]
    Missing {
        /// The name of the row.
        row: &'static str,
    },
    /// A row, either read or about to be written, has a value that breaks its limits or contradicts other rows.
    #[error("in the index's table {table}, {field} is {found}")]
    Row {
        /// The table.
        table: Table,
        /// The field of the row; `length` is the number of the row's bytes.
        field: &'static str,
        /// The value.
        found: u64,
    },
}

impl IndexProblem {
    /// Whether the index itself is damaged, and not only its store unavailable for a while.
    pub(crate) fn is_damage(&self) -> bool {
        match self {
            Self::Storage(error) => error.kind() == StorageErrorKind::Corrupt,
            Self::Foreign { .. } | Self::Missing { .. } | Self::Row { .. } => true,
        }
    }

    pub(super) fn row(table: Table, field: &'static str, found: impl Into<u64>) -> Self {
        Self::Row { table, field, found: found.into() }
    }

    pub(super) fn length(table: Table, bytes: &[u8]) -> Self {
        Self::row(table, "length", bytes.len() as u64)
    }
}
