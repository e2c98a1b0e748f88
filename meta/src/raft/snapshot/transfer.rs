//! A snapshot as rows: chunks of rows, then the number of rows and their checksum.
//!
//! The checksum is CRC-32C over the table, key and value of each row, in the order sent. Each of the three has its length in
//! front (u32, little endian). So two different sequences of rows cannot have the same bytes.

use std::fmt::Display;
use std::sync::Arc;

use bytes::Bytes;
use env::{Batch, Kv, Kvs, Table};
use proto::{ErrorCode, Failure, InvalidInput, frame, wire};

use super::spares::{Spare, Spares};
use crate::raft::handle::Handle;
use crate::raft::replica::TABLES;
use crate::raft::snapshot::Rows;

/// A chunk is sent once it has this many bytes. Its last row may exceed the limit.
const CHUNK_BYTES: usize = 512 * 1024;

/// Number and checksum of the rows so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Sum {
    rows: u64,
    crc32c: u32,
}

impl Sum {
    fn add(&mut self, row: &wire::SnapshotRow) {
        self.rows += 1;
        for part in [row.table.as_bytes(), &row.key, &row.value] {
            let length = u32::try_from(part.len()).unwrap_or(u32::MAX);
            self.crc32c = crc32c::crc32c_append(self.crc32c, &length.to_le_bytes());
            self.crc32c = crc32c::crc32c_append(self.crc32c, part);
        }
    }
}

/// Makes the chunks of a snapshot, framed for the wire.
pub(crate) struct Chunks<K> {
    rows: Rows<K>,
    page: std::vec::IntoIter<wire::SnapshotRow>,
    sum: Sum,
    ended: bool,
}

impl<K: Kv> Chunks<K> {
    pub(crate) fn new(kv: Arc<Handle<K>>) -> Self {
        Self { rows: Rows::new(kv), page: Vec::new().into_iter(), sum: Sum::default(), ended: false }
    }

    /// Leaves out the rows that the receiver has.
    pub(crate) fn behind(self, had: &wire::RowsSoFar) -> Result<Self, InvalidInput> {
        let rows = self.rows.behind(known_table(&had.table)?, &had.key);
        Ok(Self { rows, sum: Sum { rows: had.rows, crc32c: had.crc32c }, ..self })
    }

    /// The next chunk; `None` after the chunk that is marked as the last.
    pub(crate) fn next(&mut self, bytes_max: usize) -> Result<Option<Bytes>, Failure> {
        if self.ended {
            return Ok(None);
        }
        let mut chunk = wire::SnapshotChunk::default();
        let mut bytes = 0;
        while bytes < CHUNK_BYTES.min(bytes_max) {
            let Some(row) = self.row()? else {
                self.ended = true;
                chunk.last = true;
                chunk.rows_total = self.sum.rows;
                chunk.crc32c = self.sum.crc32c;
                break;
            };
            bytes += row.key.len() + row.value.len();
            chunk.rows.push(row);
        }
        Ok(Some(frame::encode(&chunk)?))
    }

    fn row(&mut self) -> Result<Option<wire::SnapshotRow>, Failure> {
        loop {
            if let Some(row) = self.page.next() {
                self.sum.add(&row);
                return Ok(Some(row));
            }
            let Some((table, rows)) = self.rows.next().map_err(local)? else { return Ok(None) };
            let rows = rows.into_iter();
            let rows = rows.map(|(key, value)| wire::SnapshotRow { table: table.to_owned(), key, value });
            self.page = rows.collect::<Vec<_>>().into_iter();
        }
    }
}

/// Writes received chunks into a store, and checks them.
pub(crate) struct Receiver<S: Kvs> {
    spare: Spare<S>,
    sum: Sum,
    /// The table and the key of the last row.
    last: Option<(String, Bytes)>,
    complete: bool,
}

impl<S: Kvs> Receiver<S> {
    /// Starts with a fresh store.
    pub(crate) async fn start(spares: &Spares<S>) -> Result<Self, Failure> {
        let spare = spares.open().await.map_err(local)?;
        Ok(Self { spare, sum: Sum::default(), last: None, complete: false })
    }

    /// The rows that have arrived; `None` when a transfer cannot continue behind them.
    pub(crate) fn so_far(&self) -> Option<wire::RowsSoFar> {
        let (table, key) = self.last.clone().filter(|_| !self.complete)?;
        Some(wire::RowsSoFar { table, key, rows: self.sum.rows, crc32c: self.sum.crc32c })
    }

    /// Writes the next chunk. After an error the receiver is of no use.
    pub(crate) fn take(&mut self, chunk: wire::SnapshotChunk) -> Result<(), Failure> {
        if self.complete {
            return Err(InvalidInput::new("a snapshot goes on after its last chunk").into());
        }
        if let Some(row) = chunk.rows.last() {
            self.last = Some((row.table.clone(), row.key.clone()));
        }
        let mut batch = Batch::new();
        for row in chunk.rows {
            self.sum.add(&row);
            batch.put(known_table(&row.table)?, row.key, row.value);
        }
        self.spare.kv().write(batch).map_err(local)?;
        if chunk.last {
            let announced = Sum { rows: chunk.rows_total, crc32c: chunk.crc32c };
            if announced != self.sum {
                let sentence =
                    format!("a snapshot arrived damaged: {:?}, announced were {announced:?}", self.sum);
                return Err(Failure::new(ErrorCode::ChecksumMismatch, sentence));
            }
            self.complete = true;
        }
        Ok(())
    }

    /// The complete store. It is durable.
    pub(crate) async fn finish(self) -> Result<Spare<S>, Failure> {
        if !self.complete {
            return Err(InvalidInput::new("a snapshot ended without its last chunk").into());
        }
        self.spare.kv().flush().await.map_err(local)?;
        Ok(self.spare)
    }
}

pub(in crate::raft) fn known_table(name: &str) -> Result<Table, InvalidInput> {
    TABLES.into_iter().find(|table| *table == name).ok_or_else(|| {
        InvalidInput::new(format!("a snapshot has a table {name:?} that this version does not know"))
    })
}

/// The failure of a store that a transfer needs.
pub(in crate::raft) fn local(error: impl Display) -> Failure {
    Failure::new(ErrorCode::Internal, format!("the snapshot's store: {error}"))
}
