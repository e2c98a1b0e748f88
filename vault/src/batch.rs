//! Collects the changes that one command makes.

use std::collections::BTreeMap;

use proto::limits::{COPY_ROWS_MAX, INLINE_BYTES_MAX};
use proto::prost::Message;
use proto::wire::{CopyRow, Removal, RowName};

/// The batches of one collection that are on their way at once.
pub(crate) const BATCHES_AT_ONCE: usize = 8;
/// A larger row has a batch of its own. The metadata service takes a command with the largest row that a source can have.
const COMMAND_BYTES_MAX: u64 = 640 << 10;
/// The versions of a batch wait for each other, so a larger version has a batch of its own.
const OBJECT_BYTES_MAX: u64 = 16 << 20;

#[derive(Debug, Default)]
pub(crate) struct Batch {
    pub(crate) added: Vec<CopyRow>,
    pub(crate) removed: Vec<RowName>,
    /// The known authors of `removed`.
    pub(crate) removals: Vec<Removal>,
    command_bytes: u64,
    object_bytes: u64,
}

/// The bytes of a row in a command, with its inline content or its extents.
fn command_bytes(row: &CopyRow) -> u64 {
    row.encoded_len() as u64 + row.object().size.min(INLINE_BYTES_MAX as u64)
}

impl Batch {
    /// Splits changes into batches.
    pub(crate) fn split(added: Vec<CopyRow>, removed: &[RowName], removals: Vec<Removal>) -> Vec<Self> {
        let (mut full, mut last) = (Vec::new(), Self::default());
        for row in added {
            full.extend((!last.has_room(Some(&row))).then(|| std::mem::take(&mut last)));
            last.add(row);
        }
        full.push(last);
        let mut by_name = BTreeMap::from_iter(removals.into_iter().map(|it| (it.name.clone(), it)));
        for names in removed.chunks(COPY_ROWS_MAX) {
            let removals = names.iter().filter_map(|name| by_name.remove(&Some(name.clone()))).collect();
            full.push(Self { removed: names.to_vec(), removals, ..Self::default() });
        }
        full
    }

    /// Whether the batch has room for this row, or for a removal.
    pub(crate) fn has_room(&self, row: Option<&CopyRow>) -> bool {
        let fits = |row: &CopyRow| {
            self.command_bytes + command_bytes(row) <= COMMAND_BYTES_MAX
                && self.object_bytes.saturating_add(row.object().size) <= OBJECT_BYTES_MAX
        };
        let rows = self.added.len() + self.removed.len();
        rows == 0 || rows < COPY_ROWS_MAX && row.is_none_or(fits)
    }

    pub(crate) fn add(&mut self, row: CopyRow) {
        self.command_bytes += command_bytes(&row);
        self.object_bytes = self.object_bytes.saturating_add(row.object().size);
        self.added.push(row);
    }
}
