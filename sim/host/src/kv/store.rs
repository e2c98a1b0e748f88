//! A store: its tables, and the data to undo the batches that a power loss may take.

use std::collections::VecDeque;

use env::kv::Change;
use env::{StorageError, Table};

use super::tables::{Reversal, Tables};
use crate::rng::Stream;

/// Size limit of the data to undo. Beyond this limit, the oldest batches become durable automatically, as when a real
/// log is written back.
const LOG_BYTES_MAX: usize = 64 << 20;
/// This many of the last batches stay in the log, whatever their size.
const REVERSIBLE_MIN: usize = 8;

/// One store.
#[derive(Debug, Default)]
pub(super) struct Store {
    tables: Tables,
    /// Number of batches so far.
    written: u64,
    /// The number of these batches that survive every fault.
    durable: u64,
    /// The data to undo the last batches, the newest last. Contains at least all batches that are not durable.
    log: VecDeque<Logged>,
    log_bytes: usize,
}

#[derive(Debug)]
struct Logged {
    reversals: Vec<Reversal>,
    bytes: usize,
}

impl Store {
    /// Creates a durable store with these tables.
    pub(super) fn with(tables: Tables) -> Self {
        Self { tables, ..Self::default() }
    }

    pub(super) fn add_tables(&mut self, tables: &[Table]) {
        self.tables.add(tables);
    }

    pub(super) fn tables(&self) -> &Tables {
        &self.tables
    }

    /// Number of batches so far.
    pub(super) fn written(&self) -> u64 {
        self.written
    }

    /// Number of batches that survive every fault.
    pub(super) fn durable(&self) -> u64 {
        self.durable
    }

    /// Writes a batch, which is not durable yet. Returns the total size of its keys and values in bytes.
    ///
    /// # Errors
    ///
    /// `Invalid` if a table does not exist. Then nothing is written.
    pub(super) fn write(&mut self, changes: Vec<Change>) -> Result<usize, StorageError> {
        let bytes = changes.iter().map(bytes).sum();
        let reversals = self.tables.apply(changes)?;
        self.written += 1;
        self.log_bytes += bytes;
        self.log.push_back(Logged { reversals, bytes });
        self.trim();
        Ok(bytes)
    }

    /// Makes the first `batches` batches durable.
    pub(super) fn synced(&mut self, batches: u64) {
        assert!(batches <= self.written, "{batches} batches synced of {}", self.written);
        self.durable = self.durable.max(batches);
        self.trim();
    }

    /// Removes the data to undo durable batches, and limits the size of the log.
    fn trim(&mut self) {
        while self.log.len() > REVERSIBLE_MIN {
            let through = self.written - self.log.len() as u64 + 1;
            if through > self.durable && self.log_bytes <= LOG_BYTES_MAX {
                return;
            }
            self.durable = self.durable.max(through);
            self.log_bytes -= self.log.pop_front().map_or(0, |oldest| oldest.bytes);
        }
    }

    /// Simulates a power loss. A random prefix of the batches remains and is durable. Often all or none of the
    /// unflushed batches are lost, because these extremes find the most bugs.
    pub(super) fn lose_power(&mut self, stream: &Stream) {
        let kept = match stream.below(4) {
            0 => self.written,
            1 | 2 => self.durable,
            _ => stream.between(self.durable, self.written),
        };
        self.keep(kept);
    }

    /// Undoes all batches after the first `kept` ones. The remaining batches are durable.
    pub(super) fn keep(&mut self, kept: u64) {
        while self.written > kept
            && let Some(last) = self.log.pop_back()
        {
            self.tables.reverse(&last.reversals);
            self.log_bytes -= last.bytes;
            self.written -= 1;
        }
        assert!(self.written == kept, "{kept} batches kept, {} left", self.written);
        self.durable = kept;
    }

    /// The data to undo all batches that a power loss may take, the newest change first.
    pub(super) fn undurable(&self) -> impl Iterator<Item = &Reversal> {
        let batches = usize::try_from(self.written - self.durable).unwrap_or(usize::MAX);
        self.log.iter().rev().take(batches).flat_map(|logged| logged.reversals.iter().rev())
    }
}

fn bytes(change: &Change) -> usize {
    match change {
        Change::Put(_, key, value) => key.len() + value.len(),
        Change::Delete(_, key) => key.len(),
        Change::DeleteRange(_, range) => range.start.len() + range.end.as_ref().map_or(0, Vec::len),
    }
}
