//! Limits on the bytes and the work of one command. All other commands wait while it is applied.
//! `docs/internals/bounds.md` says what bounds each table and each command.

use proto::limits::HEADER_BYTES_MAX;
use proto::prost::Message;
use proto::{Level, wire};
use wire::command::Action;

use crate::db::tx::Tx;
use crate::globals::GlobalLayer;

/// Largest command that is proposed. The command of the largest object has a quarter of this size.
const COMMAND_BYTES_MAX: usize = 1 << 20;
/// Largest command with rows of another cluster. Below level 4, the expiry rules and the CORS rules of a bucket can each fill a
/// command, and one row has both.
const COPY_BYTES_MAX: usize = 5 * COMMAND_BYTES_MAX / 2;
/// This many bytes of a row are as much work as one extent.
pub(crate) const ROW_BYTES_PER_EXTENT: usize = 8 << 10;
// An entry that is too large for a message to the other servers would be sent to them for ever, and block all later entries.
const _: () = assert!(COPY_BYTES_MAX + COMMAND_BYTES_MAX < HEADER_BYTES_MAX);

/// A batch deletion stops after the object with which it reaches this number of extents.
pub(crate) const EXTENTS_PER_COMMAND: usize = 4_096;

impl GlobalLayer {
    pub(crate) fn has_bounds(&self) -> bool {
        self.level() >= Level::BOUNDS
    }

    /// Whether the command has to leave further versions and uploads to the next one.
    pub(crate) fn is_spent(&self, tx: &Tx<'_>) -> bool {
        self.has_bounds() && tx.work >= EXTENTS_PER_COMMAND
    }
}

/// The size above which a command is not proposed.
pub fn command_bytes_max(command: &wire::Command) -> usize {
    let has_rows = matches!(
        command.action,
        Some(Action::CopyRows(_) | Action::ImportVersions(_) | Action::ReturnVersions(_))
    );
    if has_rows { COPY_BYTES_MAX } else { COMMAND_BYTES_MAX }
}

/// The work of handling the row of a version, in extents. It is 0 for all ordinary rows.
pub(crate) fn work_of(row: &wire::ObjectRow) -> usize {
    row.encoded_len() / ROW_BYTES_PER_EXTENT
}
