//! Queries answer in pages, so that neither a reply nor its memory grows with the state.

use env::kv::successor_of_prefix;
use env::{KeyRange, KvRead, Order, Row, StorageError, Table};
use proto::limits::HEADER_BYTES_MAX;
use proto::prost::Message;

use crate::db::error::Result;

/// The most rows that a cursor reads at once, since the row of an object with many parts has hundreds of kilobytes.
pub(crate) const CHUNK_MAX: usize = 128;
/// A page ends when its entries have this many bytes. Only user metadata with hundreds of names makes them so large.
pub(crate) const PAGE_BYTES: usize = HEADER_BYTES_MAX - (128 << 10);

/// Reads the rows of a range a chunk at a time, and can skip rows.
pub(crate) struct Cursor<'a> {
    pub(crate) kv: &'a dyn KvRead,
    pub(crate) table: Table,
    /// The part of the range that has not been read.
    pub(crate) range: KeyRange,
    pub(crate) rows: std::vec::IntoIter<Row>,
}

impl Cursor<'_> {
    pub(crate) fn next(&mut self, chunk: usize) -> Result<Option<Row>, StorageError> {
        self.peek(chunk)?;
        Ok(self.rows.next())
    }

    /// The row that [`next`](Self::next) will return.
    pub(crate) fn peek(&mut self, chunk: usize) -> Result<Option<&Row>, StorageError> {
        if self.rows.as_slice().is_empty() && self.range.contains(&self.range.start) {
            let chunk = chunk.min(CHUNK_MAX);
            let rows = self.kv.scan(self.table, &self.range, Order::Ascending, chunk)?;
            match rows.last().filter(|_| rows.len() == chunk) {
                Some((last, _)) => self.range = std::mem::take(&mut self.range).after(last),
                // The rest has no rows. Each further scan would cross its tombstones again.
                None => self.range.end = Some(Vec::new()),
            }
            self.rows = rows.into_iter();
        }
        Ok(self.rows.as_slice().first())
    }

    /// Continues behind all keys that begin with `prefix`.
    pub(crate) fn skip(&mut self, prefix: &[u8]) {
        while self.rows.as_slice().first().is_some_and(|(key, _)| key.starts_with(prefix)) {
            self.rows.next();
        }
        if let Some(beyond) = successor_of_prefix(prefix) {
            self.range = std::mem::take(&mut self.range).from(&beyond);
        }
    }
}

/// The limit that the caller asks for. 0 stands for the largest allowed limit.
pub(crate) fn page_limit(asked: u32, at_most: usize) -> usize {
    match usize::try_from(asked) {
        Ok(0) | Err(_) => at_most,
        Ok(asked) => asked.min(at_most),
    }
}

/// The rows that fit into `room` bytes, at least one if there is any room, and whether rows are left.
pub fn fill_page<M: Message>(rows: impl IntoIterator<Item = M>, room: &mut usize) -> (Vec<M>, bool) {
    let mut page = Vec::new();
    for row in rows {
        if *room == 0 {
            return (page, true);
        }
        *room = room.saturating_sub(row.encoded_len());
        page.push(row);
    }
    (page, false)
}
