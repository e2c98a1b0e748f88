//! The cost of one command, as its rows show it. The leader learns it from the trial, before the command enters the log.

use env::{StorageError, Table};

use crate::db::tables as t;
use crate::db::tx::{Change, Tx};

/// The tables with the things that a tenant can remove.
const HOLDINGS: [Table; 5] = [t::BUCKETS, t::OBJECTS, t::VERSIONS, t::UPLOADS, t::PARTS];
/// The further tables in which a removal might leave more than it takes. The rows of deleted versions and their extents are on their
/// way out, and the allowances of the audit log bound its records.
const REMAINS: [Table; 3] = [t::COMMANDS, t::CONTENTS, t::BUCKET_SETTINGS];
/// A removal may store this many bytes more than it takes for each thing, since its reply can be longer than a short row.
const BYTES_PER_REMOVAL: i64 = 256;

/// What a command has written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cost {
    /// The number of rows that were written or removed.
    pub rows: u64,
    /// The bytes of their keys and values.
    pub bytes: u64,
    /// The lasting effect on the space.
    pub growth: Growth,
}

/// The lasting effect of a command on the space that its tenant takes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Growth {
    /// The command has stored nothing, as most refusals and all repeats.
    #[default]
    None,
    /// The command has removed versions, parts, uploads or a bucket, and has left little else.
    Frees,
    /// Any other change. That includes the delete of a missing key, whose reply is stored.
    Adds,
}

impl Cost {
    pub(crate) fn of(tx: &Tx<'_>) -> Result<Self, StorageError> {
        let (mut has_changed, mut removed, mut added_bytes) = (false, 0, 0);
        tx.for_each_changed_row(|Change { table, key, before, after }| {
            // Each command drops some expired rows of anybody. That is no merit of its own.
            if after.is_none() && [t::COMMANDS, t::AUDIT].contains(&table) {
                return Ok(());
            }
            has_changed = true;
            if HOLDINGS.contains(&table) {
                removed += i64::from(before.is_some()) - i64::from(after.is_some());
            }
            if HOLDINGS.contains(&table) || REMAINS.contains(&table) {
                let bytes = |value: Option<&bytes::Bytes>| value.map_or(0, |value| key.len() + value.len());
                added_bytes +=
                    i64::try_from(bytes(after)).unwrap_or(0) - i64::try_from(bytes(before)).unwrap_or(0);
            }
            Ok(())
        })?;
        let growth = if !has_changed {
            Growth::None
        } else if removed > 0 && added_bytes <= removed * BYTES_PER_REMOVAL {
            Growth::Frees
        } else {
            Growth::Adds
        };
        Ok(Self { rows: tx.rows_written, bytes: tx.bytes_written, growth })
    }
}
